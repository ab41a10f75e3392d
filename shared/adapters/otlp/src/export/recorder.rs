//! Records the metrics of this process and converts them to OTLP.

use super::string_attribute;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_util::registry::{AtomicStorage, Registry};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::{
    self as otlp, AggregationTemporality, HistogramDataPoint, Metric, NumberDataPoint,
    metric::Data, number_data_point::Value,
};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

/// Upper bounds of the buckets. All of Picket's histograms measure seconds.
const BUCKET_BOUNDS_S: [f64; 12] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0,
];
const CUMULATIVE_TEMPORALITY: i32 = AggregationTemporality::Cumulative as i32;

/// A `metrics` recorder whose values can be exported over OTLP. Clones share the values.
#[derive(Clone)]
pub struct OtlpRecorder {
    registry: Arc<Registry<Key, AtomicStorage>>,
    /// Running totals of each histogram. The registry keeps individual observations only until they
    /// are added to these totals.
    distributions: Arc<Mutex<BTreeMap<String, HistogramTotals>>>,
}

#[derive(Default)]
struct HistogramTotals {
    counts: [u64; BUCKET_BOUNDS_S.len() + 1],
    sum: f64,
}

impl HistogramTotals {
    fn add(&mut self, values: &[f64]) {
        for value in values {
            self.counts[BUCKET_BOUNDS_S.partition_point(|bound| bound < value)] += 1;
            self.sum += value;
        }
    }
}

impl Default for OtlpRecorder {
    fn default() -> Self {
        Self {
            registry: Arc::new(Registry::atomic()),
            distributions: Arc::default(),
        }
    }
}

impl OtlpRecorder {
    /// Returns all metrics. The times are in nanoseconds since the Unix epoch.
    pub(super) fn collect(&self, start: u64, now: u64) -> Vec<Metric> {
        let point = |key: &Key, value| NumberDataPoint {
            attributes: label_attributes(key),
            start_time_unix_nano: start,
            time_unix_nano: now,
            value: Some(value),
            ..NumberDataPoint::default()
        };
        let (mut sums, mut gauges) = (PointsByName::default(), PointsByName::default());
        self.registry.visit_counters(|key, count| {
            sums.add(
                key,
                point(key, Value::AsInt(count.load(Ordering::Relaxed) as i64)),
            );
        });
        self.registry.visit_gauges(|key, bits| {
            let value = f64::from_bits(bits.load(Ordering::Relaxed));
            gauges.add(key, point(key, Value::AsDouble(value)));
        });
        let sums = sums.into_metrics(|data_points| {
            Data::Sum(otlp::Sum {
                data_points,
                aggregation_temporality: CUMULATIVE_TEMPORALITY,
                is_monotonic: true,
            })
        });
        let gauges = gauges.into_metrics(|data_points| Data::Gauge(otlp::Gauge { data_points }));
        [sums, gauges, self.collect_histograms(start, now)].concat()
    }

    fn collect_histograms(&self, start: u64, now: u64) -> Vec<Metric> {
        let mut distributions = self
            .distributions
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let mut points = PointsByName::default();
        self.registry.visit_histograms(|key, values| {
            let distribution = distributions.entry(key.to_string()).or_default();
            values.clear_with(|values| distribution.add(values));
            let point = HistogramDataPoint {
                attributes: label_attributes(key),
                start_time_unix_nano: start,
                time_unix_nano: now,
                count: distribution.counts.iter().sum(),
                sum: Some(distribution.sum),
                bucket_counts: distribution.counts.to_vec(),
                explicit_bounds: BUCKET_BOUNDS_S.to_vec(),
                ..HistogramDataPoint::default()
            };
            points.add(key, point);
        });
        points.into_metrics(|data_points| {
            Data::Histogram(otlp::Histogram {
                data_points,
                aggregation_temporality: CUMULATIVE_TEMPORALITY,
            })
        })
    }
}

#[derive(Default)]
struct PointsByName<P>(BTreeMap<String, Vec<P>>);

impl<P> PointsByName<P> {
    fn add(&mut self, key: &Key, point: P) {
        self.0.entry(key.name().to_owned()).or_default().push(point);
    }

    fn into_metrics(self, data: impl Fn(Vec<P>) -> Data) -> Vec<Metric> {
        let metric = |(name, points)| Metric {
            name,
            data: Some(data(points)),
            ..Metric::default()
        };
        self.0.into_iter().map(metric).collect()
    }
}

fn label_attributes(key: &Key) -> Vec<KeyValue> {
    key.labels()
        .map(|label| string_attribute(label.key(), label.value()))
        .collect()
}

impl Recorder for OtlpRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.registry.get_or_create_counter(key, Arc::clone))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.registry.get_or_create_gauge(key, Arc::clone))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.registry.get_or_create_histogram(key, Arc::clone))
    }
}
