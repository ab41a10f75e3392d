//! Reads a cluster's existing Prometheus server and publishes the metrics that detection uses,
//! and the history of usage that sizing needs.
//!
//! Thanos, Mimir and VictoriaMetrics serve the same API. Missing or stale series are never reported
//! as zero.

mod answer;
mod attention;
mod blind_spots;
mod clusters;
mod follow;
mod follower;
mod http;
mod intervals;
mod lookups;
mod measures;
mod past;
mod reader;
mod requests;
mod routes;
mod scrapes;
mod server;
mod shard;
mod signals;
mod survey;
#[cfg(test)]
mod tests;
mod usage;

pub use answer::Series;
pub use clusters::require_one_cluster;
pub use follow::poll_prometheus;
pub use follower::PrometheusPoller;
pub use http::HttpTransport;
pub use lookups::series_source;
pub use past::{PastReader, RequestSurvey};
pub use server::{Prometheus, QueryRange, Reply, Transport};
pub use usage::{HISTORY_MS, PastNode, UsageReader, read_past_nodes, read_past_pods};
