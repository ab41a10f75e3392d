//! Converts metrics to signals.

use super::attributes::{convert_attributes, insert_text, sanitize, signal_attributes};
use super::batches::{Rejected, SignalBatcher};
use super::decoded_size::MAP_ENTRY_BYTES;
use super::flows::FlowNormaliser;
use super::names;
use super::points::{
    convert_exponential_histogram, convert_histogram, convert_sum, number_value,
    timestamp_from_nanos,
};
use super::resource::convert_resource;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, DataPointFlags, HistogramDataPoint, Metric, NumberDataPoint,
    ResourceMetrics, SummaryDataPoint,
};
use picket_core::ids::ClusterName;
use picket_core::signal::{
    MetricPoint, MetricValue, Resource, SharedAttributes, Signal, SignalBatch, SignalKind,
};
use picket_core::time::Timestamp;

const NAME_BYTES_MAX: usize = 255;
const UNIT_BYTES_MAX: usize = 63;

/// Converts all kinds of metrics. Exponential histograms get explicit bounds, summaries become one
/// gauge per quantile and a histogram without bounds, and flow counters become flow signals. Counter
/// resets pass through unchanged, because detection recognizes them from `start` and the value.
#[must_use]
pub fn normalise_metrics(
    request: &ExportMetricsServiceRequest,
    cluster: &ClusterName,
    received_at: Timestamp,
) -> (Vec<SignalBatch>, Rejected) {
    let mut batches = SignalBatcher::new(cluster);
    add_metrics(request, cluster, received_at, &mut batches);
    batches.finish()
}

pub(super) fn add_metrics(
    request: &ExportMetricsServiceRequest,
    cluster: &ClusterName,
    received_at: Timestamp,
    batches: &mut SignalBatcher,
) {
    for sent in &request.resource_metrics {
        if crate::export::is_own_telemetry(sent.resource.as_ref()) {
            continue;
        }
        let mut resource = convert_resource(sent.resource.as_ref(), cluster);
        copy_status_reasons(sent, &mut resource);
        let mut flows = FlowNormaliser::new(&resource, received_at);
        for metric in sent.scope_metrics.iter().flat_map(|scope| &scope.metrics) {
            if flows.take(metric, batches) {
                continue;
            }
            MetricNormaliser {
                resource: &resource,
                metric,
                received_at,
                batches,
            }
            .convert_metric();
        }
        flows.finish(batches);
    }
}

/// Copies a container's status reasons to resource attributes, as collectors do. The semantic
/// conventions send one point per reason instead.
fn copy_status_reasons(sent: &ResourceMetrics, resource: &mut Resource) {
    for metric in sent
        .scope_metrics
        .iter()
        .flat_map(|scope| &scope.metrics)
        .filter(|metric| metric.name == names::STATUS_REASON_METRIC)
    {
        for point in number_points(metric)
            .iter()
            .filter(|point| number_value(point).is_ok_and(|value| value > 0.0))
        {
            if let Some(reason) =
                convert_attributes(&point.attributes).get(names::STATUS_REASON_METRIC)
            {
                insert_text(
                    &mut resource.attributes,
                    names::reason_attribute(reason),
                    reason,
                );
            }
        }
    }
}

fn number_points(metric: &Metric) -> &[NumberDataPoint] {
    match &metric.data {
        Some(Data::Gauge(gauge)) => &gauge.data_points,
        Some(Data::Sum(sum)) => &sum.data_points,
        _ => &[],
    }
}

/// The flag "no recorded value" marks the end of a series. Such points are skipped and do not count
/// as rejected.
pub(super) fn is_staleness_marker(flags: u32) -> bool {
    flags & (DataPointFlags::NoRecordedValueMask as u32) != 0
}

struct MetricNormaliser<'a> {
    resource: &'a Resource,
    metric: &'a Metric,
    received_at: Timestamp,
    batches: &'a mut SignalBatcher,
}

impl MetricNormaliser<'_> {
    fn convert_metric(&mut self) {
        let metric = self.metric;
        let named = !metric.name.is_empty() && metric.name.len() <= NAME_BYTES_MAX;
        match &metric.data {
            None => self.batches.rejected.add("no_data"),
            Some(_) if !named => {
                (0..count_points(metric)).for_each(|_| self.batches.rejected.add("bad_name"))
            }
            Some(Data::Gauge(_) | Data::Sum(_)) if metric.name == names::STATUS_REASON_METRIC => {
                self.convert_status_reasons()
            }
            Some(Data::Gauge(_) | Data::Sum(_)) if metric.name == "k8s.pod.status.phase" => {
                self.convert_pod_phases()
            }
            Some(Data::Gauge(gauge)) => {
                for point in gauge
                    .data_points
                    .iter()
                    .filter(|point| !is_staleness_marker(point.flags))
                {
                    self.convert_point(
                        &point.attributes,
                        point.time_unix_nano,
                        number_value(point).map(|value| MetricValue::Gauge { value }),
                    );
                }
            }
            Some(Data::Sum(data)) => {
                for point in data
                    .data_points
                    .iter()
                    .filter(|point| !is_staleness_marker(point.flags))
                {
                    let value = convert_sum(
                        point,
                        data.aggregation_temporality,
                        data.is_monotonic,
                        self.received_at,
                    );
                    self.convert_point(&point.attributes, point.time_unix_nano, value);
                }
            }
            Some(Data::Histogram(data)) => {
                for point in data
                    .data_points
                    .iter()
                    .filter(|point| !is_staleness_marker(point.flags))
                {
                    let value =
                        convert_histogram(point, data.aggregation_temporality, self.received_at);
                    self.convert_point(&point.attributes, point.time_unix_nano, value);
                }
            }
            Some(Data::ExponentialHistogram(data)) => {
                for point in data
                    .data_points
                    .iter()
                    .filter(|point| !is_staleness_marker(point.flags))
                {
                    let value = convert_exponential_histogram(
                        point,
                        data.aggregation_temporality,
                        self.received_at,
                    );
                    self.convert_point(&point.attributes, point.time_unix_nano, value);
                }
            }
            Some(Data::Summary(summary)) => summary
                .data_points
                .iter()
                .filter(|point| !is_staleness_marker(point.flags))
                .for_each(|point| self.convert_summary(point)),
        }
    }

    fn convert_point(
        &mut self,
        sent: &[KeyValue],
        nanos: u64,
        value: Result<MetricValue, &'static str>,
    ) {
        match value {
            Ok(value) => self.push(
                names::collector_metric_name(&self.metric.name),
                signal_attributes(sent, &[]),
                nanos,
                value,
            ),
            Err(reason) => self.batches.rejected.add(reason),
        }
    }

    fn push(&mut self, name: &str, attributes: SharedAttributes, nanos: u64, value: MetricValue) {
        let point = MetricPoint {
            resource: self.resource.clone(),
            name: sanitize(name, NAME_BYTES_MAX),
            unit: sanitize(&self.metric.unit, UNIT_BYTES_MAX),
            attributes,
            at: timestamp_from_nanos(nanos, self.received_at),
            value,
        };
        self.batches
            .push(SignalKind::Metrics, Signal::Metric(point));
    }

    /// Converts a point with a container's waiting reason, such as `CrashLoopBackOff`, to
    /// `k8s.container.ready` = 0. Points with a termination reason keep their metric name.
    fn convert_status_reasons(&mut self) {
        for point in number_points(self.metric)
            .iter()
            .filter(|point| !is_staleness_marker(point.flags))
        {
            let value = match number_value(point) {
                Ok(value) if value > 0.0 => value,
                Ok(_) => continue,
                Err(reason) => {
                    self.batches.rejected.add(reason);
                    continue;
                }
            };
            let attributes = signal_attributes(&point.attributes, &[]);
            let waits = attributes
                .get(names::STATUS_REASON_METRIC)
                .is_some_and(|reason| names::reason_attribute(reason) == names::WAITING_REASON);
            let (name, value) = if waits {
                ("k8s.container.ready", 0.0)
            } else {
                (names::STATUS_REASON_METRIC, value)
            };
            let attributes = if waits {
                SharedAttributes::default()
            } else {
                attributes
            };
            self.push(
                name,
                attributes,
                point.time_unix_nano,
                MetricValue::Gauge { value },
            );
        }
    }

    /// Converts `k8s.pod.status.phase`, which has one point per pod phase with 1 for the current
    /// one, to the Collector's `k8s.pod.phase`, whose value encodes the phase.
    fn convert_pod_phases(&mut self) {
        for point in number_points(self.metric)
            .iter()
            .filter(|point| !is_staleness_marker(point.flags))
        {
            let mut attributes = signal_attributes(&point.attributes, &[]);
            match (
                number_value(point),
                attributes.remove("k8s.pod.status.phase"),
            ) {
                (Ok(value), Some(phase)) if value > 0.0 => {
                    let value = MetricValue::Gauge {
                        value: names::pod_phase_number(&phase),
                    };
                    self.push("k8s.pod.phase", attributes, point.time_unix_nano, value);
                }
                (Ok(_), Some(_)) => {}
                (Err(reason), _) => self.batches.rejected.add(reason),
                (_, None) => self.batches.rejected.add("no_phase"),
            }
        }
    }

    fn convert_summary(&mut self, point: &SummaryDataPoint) {
        if point.count > 0 {
            let totals = HistogramDataPoint {
                start_time_unix_nano: point.start_time_unix_nano,
                time_unix_nano: point.time_unix_nano,
                count: point.count,
                sum: Some(point.sum),
                ..HistogramDataPoint::default()
            };
            let cumulative = AggregationTemporality::Cumulative.into();
            let value = convert_histogram(&totals, cumulative, self.received_at);
            self.convert_point(&point.attributes, point.time_unix_nano, value);
        }
        for quantile in &point.quantile_values {
            // A summary without observations reports NaN.
            if !quantile.value.is_finite() || !quantile.quantile.is_finite() {
                self.batches.rejected.add("not_finite");
                continue;
            }
            // Each quantile gets its own copy of the attributes.
            let copy_bytes = point.attributes.len() * MAP_ENTRY_BYTES;
            if self.batches.room.reserve(copy_bytes).is_err() {
                return;
            }
            let more = [("quantile", quantile.quantile.to_string())];
            let attributes = signal_attributes(&point.attributes, &more);
            self.push(
                names::collector_metric_name(&self.metric.name),
                attributes,
                point.time_unix_nano,
                MetricValue::Gauge {
                    value: quantile.value,
                },
            );
        }
    }
}

fn count_points(metric: &Metric) -> usize {
    match &metric.data {
        None => 0,
        Some(Data::Gauge(data)) => data.data_points.len(),
        Some(Data::Sum(data)) => data.data_points.len(),
        Some(Data::Histogram(data)) => data.data_points.len(),
        Some(Data::ExponentialHistogram(data)) => data.data_points.len(),
        Some(Data::Summary(data)) => data.data_points.len(),
    }
}
