//! Telemetry, and what detection derives from it.

pub mod alert;
pub mod alert_signature;
pub mod anomaly;
pub mod blind_spot;
pub mod clues;
pub mod graph;
pub mod harm;
pub mod keys;
pub mod log_patterns;
pub mod lookup;
pub mod request_metrics;
pub mod route;
pub mod signal;
pub mod store_state;
pub mod telemetry_coverage;
pub mod usage_history;
pub mod workload_names;
