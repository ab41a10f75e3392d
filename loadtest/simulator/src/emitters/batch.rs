//! One batch of telemetry, and the state that the next batch starts from.

use super::ScrapedSample;
use super::cpu_time::CpuTimes;
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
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

/// Telemetry of one interval.
#[derive(Clone, Debug, Default, PartialEq)]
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

impl Telemetry {
    /// Moves the times of the points, spans and log records.
    pub(crate) fn postpone_by_a_millisecond(&mut self) {
        let postpone = |nanos: &mut u64| *nanos += 1_000_000;
        let resources = self.metrics.resource_metrics.iter_mut();
        let scopes = resources.flat_map(|one| &mut one.scope_metrics);
        for metric in scopes.flat_map(|one| &mut one.metrics) {
            let (numbers, histograms) = match &mut metric.data {
                Some(Data::Gauge(gauge)) => (&mut gauge.data_points[..], &mut [][..]),
                Some(Data::Sum(sum)) => (&mut sum.data_points[..], &mut [][..]),
                Some(Data::Histogram(all)) => (&mut [][..], &mut all.data_points[..]),
                _ => continue,
            };
            let times = numbers.iter_mut().map(|one| &mut one.time_unix_nano);
            let more = histograms.iter_mut().map(|one| &mut one.time_unix_nano);
            times.chain(more).for_each(postpone);
        }
        let resources = self.traces.resource_spans.iter_mut();
        let scopes = resources.flat_map(|one| &mut one.scope_spans);
        for span in scopes.flat_map(|one| &mut one.spans) {
            postpone(&mut span.start_time_unix_nano);
            postpone(&mut span.end_time_unix_nano);
        }
        let resources = self.logs.resource_logs.iter_mut();
        let scopes = resources.flat_map(|one| &mut one.scope_logs);
        for record in scopes.flat_map(|one| &mut one.log_records) {
            // Kubernetes events have only the time at which they were observed.
            postpone(match record.time_unix_nano {
                0 => &mut record.observed_time_unix_nano,
                _ => &mut record.time_unix_nano,
            });
        }
    }
}
