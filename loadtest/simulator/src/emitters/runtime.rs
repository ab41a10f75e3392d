//! Metrics of the Node.js runtime.

use super::measured::jitter;
use super::points::{
    MeasurementPeriod, cumulative_sum, gauge, histogram, string_attribute, unix_nanos,
};
use crate::cluster::histogram::{BUCKET_BOUNDS_S, Histogram};
use crate::cluster::pod::Pod;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1 as otlp;

/// Heap spaces with their typical size and the used share of it.
const HEAP_SPACES: [(&str, f64, f64); 9] = [
    ("read_only_space", 0.0, 0.0),
    ("new_space", 16_777_216.0, 0.4),
    ("old_space", 0.0, 0.95),
    ("code_space", 1_835_008.0, 0.93),
    ("shared_space", 0.0, 0.0),
    ("new_large_object_space", 0.0, 0.0),
    ("large_object_space", 1_937_408.0, 0.99),
    ("code_large_object_space", 155_648.0, 0.89),
    ("shared_large_object_space", 0.0, 0.0),
];
/// The old space's share of the working set.
const OLD_SPACE_SHARE: f64 = 0.55;

pub(super) fn nodejs_runtime_metrics(process: &Pod, span: MeasurementPeriod) -> Vec<otlp::Metric> {
    let of = |what: u64| jitter(&process.uid, span.at, what);
    let spaces = |value: fn(f64, f64) -> f64, change: f64| -> Vec<(Vec<KeyValue>, f64)> {
        let all = HEAP_SPACES
            .iter()
            .zip(10..)
            .map(|((name, size, used), what)| {
                let size = if *name == "old_space" {
                    OLD_SPACE_SHARE * process.memory_bytes
                } else {
                    *size
                };
                (
                    vec![string_attribute("v8js.heap.space.name", *name)],
                    (value(size, *used) * (1.0 + change * of(what))).round(),
                )
            });
        all.collect()
    };
    let alive_s = span.at.since_ms(span.from) as f64 / 1000.0;
    let active_s = process.cpu_s.min(alive_s);
    let state = |name: &str| vec![string_attribute("nodejs.eventloop.state", name)];
    let delay = |name: &str, seconds: f64, what: u64| {
        gauge(
            &format!("nodejs.eventloop.delay.{name}"),
            "s",
            span.double_points(vec![(Vec::new(), seconds * (1.0 + 0.05 * of(what)))]),
        )
    };
    let mut collections = Histogram::default();
    collections.observe(1.0 + alive_s / 15.0, 0.022);
    let collected = otlp::HistogramDataPoint {
        attributes: vec![string_attribute("v8js.gc.type", "minor")],
        start_time_unix_nano: unix_nanos(span.from),
        time_unix_nano: unix_nanos(span.at),
        count: collections.count(),
        sum: Some(collections.sum_s),
        bucket_counts: collections.counts.to_vec(),
        explicit_bounds: BUCKET_BOUNDS_S.to_vec(),
        min: Some(0.005),
        max: Some(0.1),
        ..otlp::HistogramDataPoint::default()
    };
    let resources = [("TCPServerWrap", 1.0), ("Timeout", 4.0)]
        .map(|(name, count)| (vec![string_attribute("v8js.resource.type", name)], count));
    let mut metrics = vec![
        gauge(
            "nodejs.eventloop.utilization",
            "1",
            span.double_points(vec![(Vec::new(), process.cpu.min(1.0))]),
        ),
        cumulative_sum(
            "nodejs.eventloop.time",
            "s",
            true,
            span.double_points(vec![
                (state("active"), active_s),
                (state("idle"), alive_s - active_s),
            ]),
        ),
        delay("min", 0.009, 1),
        delay("max", 0.06 + 0.03 * of(2).abs(), 3),
        delay("mean", 0.0104, 4),
        delay("stddev", 0.0025, 5),
        delay("p50", 0.0101, 6),
        delay("p90", 0.0101, 7),
        delay("p99", 0.02, 8),
    ];
    metrics.extend(histogram("v8js.gc.duration", "s", vec![collected]));
    metrics.extend([
        cumulative_sum(
            "v8js.memory.heap.space.size",
            "By",
            false,
            span.double_points(spaces(|size, _| size, 0.0)),
        ),
        gauge(
            "v8js.memory.heap.used",
            "By",
            span.double_points(spaces(|size, used| size * used, 0.04)),
        ),
        gauge(
            "v8js.memory.heap.space.available_size",
            "By",
            span.double_points(spaces(|size, used| size * (1.0 - used), 0.5)),
        ),
        gauge(
            "v8js.memory.heap.space.physical_size",
            "By",
            span.double_points(spaces(|size, _| size, 0.0)),
        ),
        gauge(
            "v8js.resource.active",
            "{resource}",
            span.double_points(resources.to_vec()),
        ),
    ]);
    metrics
}
