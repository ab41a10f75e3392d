//! End-to-end tests of actions on a single workload, from its telemetry to the change in the
//! cluster.

mod approvals;
mod hardening;
mod lost_node;
mod mesh;
mod models;
mod reported_cases;
mod workloads;
