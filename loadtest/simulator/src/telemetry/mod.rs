//! Generates the telemetry of a simulated cluster: metrics every five seconds, sampled traces,
//! logs, and Falco's findings.

mod attributes;
mod exposition;
mod falco;
pub(crate) mod history;
mod logs;
mod metrics;
pub(crate) mod traces;

use crate::cluster::SimCluster;
use crate::emitters::{CpuTimes, ScrapedSample};
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The state of a cluster's telemetry after the last export.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExportState {
    /// End of the last interval.
    pub until: Option<Timestamp>,
    /// Time of the last security finding of each fault, by the fault's index.
    pub falco_at: BTreeMap<usize, Timestamp>,
    /// How often each Kubernetes event has occurred, by its object and message and by its reason.
    pub events: BTreeMap<(String, &'static str), u32>,
    pub cpu_times: CpuTimes,
}

/// The last values exposed to Prometheus.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpositionState {
    pub at: Option<Timestamp>,
    /// CPU time that each pod has used, in seconds.
    pub cpu_s: BTreeMap<String, f64>,
}

/// Telemetry of one interval.
#[derive(Clone, Debug, PartialEq)]
pub struct Telemetry {
    pub metrics: ExportMetricsServiceRequest,
    pub traces: ExportTraceServiceRequest,
    /// Logs and Kubernetes events.
    pub logs: ExportLogsServiceRequest,
    /// Findings in Falco's JSON format.
    pub falco: Vec<serde_json::Value>,
    /// Prometheus samples. Empty if the monitoring setup uses OpenTelemetry.
    pub samples: Vec<ScrapedSample>,
}

impl SimCluster {
    /// Returns the telemetry since the last call. Call this every `metric_interval_s` of event
    /// time, because gauges contain the current values.
    pub fn export_telemetry(&mut self) -> Telemetry {
        if let Some(emitter) = self.parameters.emitter {
            return self.next_batch(emitter);
        }
        let since = self.exported.until.unwrap_or(self.started_at);
        let telemetry = Telemetry {
            metrics: self.export_metrics(since),
            traces: self.export_traces(since),
            logs: self.export_logs(),
            falco: self.export_falco(),
            samples: Vec::new(),
        };
        self.exported.until = Some(self.now);
        telemetry
    }

    /// Returns true if the current interval has ended.
    #[must_use]
    pub fn telemetry_is_due(&self) -> bool {
        if let Some(emitter) = self.parameters.emitter {
            return self.batch_is_due(emitter);
        }
        self.now
            .since_ms(self.exported.until.unwrap_or(self.started_at))
            >= self.parameters.metric_interval_s * 1000
    }
}

fn unix_nanos(at: Timestamp) -> u64 {
    at.0.max(0).unsigned_abs() * 1_000_000
}
