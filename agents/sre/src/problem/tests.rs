//! Tests with complete clusters, as the API server presents them.

mod blocked;
mod causes;
mod cluster;
mod config;
mod cron_jobs;
mod deleted_namespaces;
mod drains;
mod gateways;
mod jobs;
mod listing;
mod merged;
mod openshift;
mod pods;
mod random;
mod relations;
