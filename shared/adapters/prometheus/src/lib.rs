//! Reads a cluster's existing Prometheus server and publishes the metrics that detection uses.
//!
//! Thanos, Mimir and VictoriaMetrics serve the same API. Missing or stale series are never reported
//! as zero.

mod answer;
mod follow;
mod follower;
mod histogram;
mod http;
mod measures;
mod request_sources;
mod server;
mod signals;
mod survey;
#[cfg(test)]
mod tests;

pub use answer::Series;
pub use follow::poll_prometheus;
pub use follower::PrometheusPoller;
pub use http::HttpTransport;
pub use server::{Prometheus, QueryRange, Reply, Transport};
