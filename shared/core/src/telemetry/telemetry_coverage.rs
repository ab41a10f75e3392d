//! Which services of a cluster send which telemetry, as an agent publishes it on the bus.

use crate::ids::{ClusterName, ServiceId};
use crate::ports::Readings;
use crate::time::Timestamp;
use crate::topics;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// With names of usual length, this many services fit into one message of the bus.
const SERVICES_MAX: usize = 6_500;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TelemetryCoverage {
    pub cluster: ClusterName,
    pub at: Timestamp,
    pub services: BTreeMap<ServiceId, ServiceCoverage>,
}

#[derive(Copy, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceCoverage {
    /// True if metrics or spans show the requests that the service serves.
    pub requests: bool,
    /// True if its memory or CPU use is measured.
    pub usage: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_s: Option<f32>,
    /// The share of its requests that fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<f32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p95_ms: Option<f32>,
}

impl TelemetryCoverage {
    /// Prefix of the topics of all clusters.
    pub const TOPIC_PREFIX: &'static str = topics::TELEMETRY_COVERAGE.prefix;

    #[must_use]
    pub fn new<'a>(
        cluster: &ClusterName,
        measured: impl Iterator<Item = (&'a ServiceId, Readings)>,
        at: Timestamp,
    ) -> Self {
        let services = measured.take(SERVICES_MAX).map(|(service, readings)| {
            let coverage = ServiceCoverage {
                requests: readings.request_rate.is_some() || readings.requests_reported.is_some(),
                usage: readings.memory_working_set_max_bytes.is_some()
                    || readings.cpu_p95_cores.is_some(),
                per_s: readings.request_rate.map(|rate| rate as f32),
                ..ServiceCoverage::default()
            };
            (service.clone(), coverage)
        });
        Self {
            cluster: cluster.clone(),
            at,
            services: services.collect(),
        }
    }

    #[must_use]
    pub fn topic(&self) -> String {
        topics::TELEMETRY_COVERAGE.of(&self.cluster).name
    }
}
