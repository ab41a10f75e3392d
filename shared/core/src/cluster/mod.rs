//! What a cluster's API shows about its workloads.

pub mod autopilot;
pub mod autoscaler;
pub mod change;
pub mod cluster_problem;
pub mod facts;
pub mod foreign;
pub mod guard;
pub mod kept_data;
pub mod owner;
pub mod owner_reference;
pub mod pod_inspection;
pub mod pods;
pub mod revisions;
pub mod wiring;
pub mod workload;
