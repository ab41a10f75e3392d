//! A seeded simulation of clusters with services and faults. It sends OTLP and serves the
//! Kubernetes API. This crate also defines the scenarios and scores runs against the ground truth.
//!
//! Architecture invariant: this crate depends only on `picket-core` (plain data) and wire formats,
//! so that fault injection shares no code with detection. The simulation takes time and randomness
//! as arguments.

pub mod approvals;
pub mod bench;
pub mod bootstrap;
pub mod cluster;
pub mod disturbance;
pub mod emitters;
pub mod faults;
pub mod kubernetes_api;
pub mod objects;
pub mod otlp_out;
pub mod parameters;
pub mod process;
pub mod report;
pub mod scenario;
pub mod showcase;
pub mod store;
pub mod topology;
pub mod truth;

pub use cluster::SimCluster;
