//! The Prometheus that a model's tools query. It holds the whole recording, and shows only its past.

use super::super::file::{Frame, Recording};
use super::with_clock_stopped;
use picket_core::config::Cluster;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::{Clock, Timestamp};
use picket_prometheus::{HttpTransport, Reply, Transport};
use std::sync::Arc;
use tokio::runtime::Handle;

pub struct PastSeries {
    http: Arc<HttpTransport>,
    outside: Handle,
    clock: Clock,
    /// When the recorded Prometheus stopped or started, and whether it ran afterwards.
    switches: Vec<(Timestamp, bool)>,
}

impl PastSeries {
    pub fn new(
        url: &str,
        recording: &Recording,
        outside: Handle,
        clock: Clock,
    ) -> anyhow::Result<Self> {
        let switches = recording
            .frames
            .iter()
            .filter_map(|(at, frame)| match frame {
                Frame::Prometheus { is_running } => Some((*at, *is_running)),
                _ => None,
            });
        let cluster = Cluster {
            prometheus_url: url.to_owned(),
            ..Cluster::default()
        };
        Ok(Self {
            http: Arc::new(HttpTransport::new(&cluster)?),
            outside,
            clock,
            switches: switches.collect(),
        })
    }
}

/// Only a query is bound to its time. A list of series or labels would show the future.
pub fn is_of_past(path: &str, parameters: &[(&str, String)], now: Timestamp) -> bool {
    let key = match path.rsplit('/').next() {
        Some("query") => "time",
        Some("query_range") => "end",
        _ => return false,
    };
    let is_past = |text: &str| {
        text.parse::<f64>()
            .is_ok_and(|s| (s * 1e3).round() as i64 <= now.0)
    };
    let mut parameters = parameters.iter();
    parameters.any(|(name, value)| *name == key && is_past(value))
}

impl Transport for PastSeries {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        let now = (self.clock)();
        let switch = self.switches.iter().rfind(|(at, _)| *at <= now);
        if switch.is_some_and(|(_, is_running)| !is_running) {
            return Err(PortError::Unavailable {
                what: "Prometheus".to_owned(),
                why: "connection refused".to_owned(),
            });
        }
        if !is_of_past(path, parameters, now) {
            let why = "the request has no time, or one in the future";
            return Err(PortError::refused("Prometheus", why));
        }
        let (http, path) = (self.http.clone(), path.to_owned());
        let owned = parameters
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()));
        let (names, values): (Vec<_>, Vec<_>) = owned.unzip();
        let query = async move {
            let parameters = Vec::from_iter(names.iter().map(String::as_str).zip(values));
            http.get(&path, &parameters).await
        };
        with_clock_stopped(&self.outside, query).await
    }
}
