//! What every process of Picket needs: options, logs, metrics, health reports and elections.

#[macro_use]
mod printing;

pub(crate) mod bus_marker;
pub(crate) mod certificates;
pub mod counted;
pub mod election;
pub mod fail_fast;
pub mod local_mesh;
pub mod log_limit;
pub mod metrics_endpoint;
pub mod output;
pub mod own_telemetry;
pub mod parts;
pub mod programs;
pub mod startup;
