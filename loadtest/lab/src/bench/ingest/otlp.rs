//! OTLP requests as a Collector with the `k8sattributes` processor sends them, with the attributes
//! of the simulator's emitters: `kubeletstats`, `k8s_cluster`, `filelog` and the SDK of Node.js.

use super::load::{BOUNDS_S, ITEMS_PER_POD, PODS_PER_WORKLOAD, PODS_STARTED, Pod};
use crate::bench::observer::cluster;
use flate2::{Compression, write::GzEncoder};
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, ResourceLogs, ScopeLogs};
use opentelemetry_proto::tonic::metrics::v1 as metrics;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, span::SpanKind};
use picket_core::time::Timestamp;
use picket_loadtest::store::mix_bits;
use std::io::Write as _;

const MEBIBYTE: f64 = 1_048_576.0;
/// A request passes this many workloads. The last one calls a host outside the cluster.
const CALL_CHAIN_WORKLOADS: usize = 5;
const CONTAINER_POINTS: usize = 8;
const SDK: [(&str, &str); 8] = [
    ("telemetry.sdk.language", "nodejs"),
    ("telemetry.sdk.name", "opentelemetry"),
    ("telemetry.sdk.version", "2.12.1"),
    ("process.executable.name", "node"),
    ("process.runtime.name", "nodejs"),
    ("process.runtime.version", "20.20.2"),
    ("os.type", "linux"),
    ("host.arch", "amd64"),
];

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

fn texts(pairs: &[(&str, &str)]) -> Vec<KeyValue> {
    let pairs = pairs.iter();
    pairs
        .map(|(key, text)| attribute(key, Value::StringValue((*text).to_owned())))
        .collect()
}

/// Returns the attributes of a successful HTTP request.
fn http(own: &[(&str, &str)]) -> Vec<KeyValue> {
    let mut all = texts(own);
    all.extend(texts(&[
        ("http.request.method", "GET"),
        ("network.protocol.version", "1.1"),
    ]));
    all.push(attribute("http.response.status_code", Value::IntValue(200)));
    all
}

fn resource(pod: &Pod, more: &[(&str, &str)]) -> Option<Resource> {
    let set = pod.name.rsplit_once('-').map_or("", |(set, _)| set);
    let image = format!("registry.example/team/{}", pod.workload);
    let instance = format!("{}.{}.{}", pod.namespace, pod.name, pod.workload);
    let mut attributes = texts(&[
        ("k8s.namespace.name", &pod.namespace),
        ("k8s.pod.name", &pod.name),
        ("k8s.pod.uid", &pod.uid),
        ("k8s.pod.start_time", "2026-01-05T08:00:00Z"),
        ("k8s.node.name", &format!("node-{}", pod.node)),
        ("k8s.cluster.uid", "0b6d1f0e-52a7-4c39-8e41-6f2a9d7c3b15"),
        ("k8s.deployment.name", &pod.workload),
        ("k8s.replicaset.name", set),
        ("k8s.container.name", &pod.workload),
        ("container.image.name", &image),
        ("container.image.tag", "1.42.0"),
        ("service.namespace", &pod.namespace),
        ("service.name", &pod.workload),
        ("service.instance.id", &instance),
        ("service.version", "1.42.0"),
    ]);
    attributes.extend(texts(more));
    Some(Resource {
        attributes,
        ..Resource::default()
    })
}

fn nanos(at: Timestamp) -> u64 {
    at.0.unsigned_abs() * 1_000_000
}

fn gzip(request: &impl prost::Message) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&request.encode_to_vec())?;
    encoder.finish()
}

pub fn points(pods: &[Pod], at: Timestamp) -> std::io::Result<Vec<u8>> {
    let of_pod = |pod: &Pod| {
        let senders = [
            (resource(pod, &[]), container_metrics(pod, at).into()),
            (resource(pod, &SDK), vec![request_metric(pod, at)]),
        ];
        senders.map(|(resource, metrics)| metrics::ResourceMetrics {
            resource,
            scope_metrics: vec![metrics::ScopeMetrics {
                metrics,
                ..Default::default()
            }],
            ..Default::default()
        })
    };
    gzip(&ExportMetricsServiceRequest {
        resource_metrics: pods.iter().flat_map(of_pod).collect(),
    })
}

fn metric(name: &str, unit: &str, data: metrics::metric::Data) -> metrics::Metric {
    metrics::Metric {
        name: name.to_owned(),
        unit: unit.to_owned(),
        data: Some(data),
        ..Default::default()
    }
}

fn container_metrics(pod: &Pod, at: Timestamp) -> [metrics::Metric; CONTAINER_POINTS] {
    let point = |value| metrics::NumberDataPoint {
        start_time_unix_nano: nanos(PODS_STARTED),
        time_unix_nano: nanos(at),
        value: Some(metrics::number_data_point::Value::AsDouble(value)),
        ..Default::default()
    };
    let gauge = |name: &str, unit: &str, value: f64| {
        let data_points = vec![point(value)];
        let data = metrics::metric::Data::Gauge(metrics::Gauge { data_points });
        metric(name, unit, data)
    };
    let cpu_time = metrics::metric::Data::Sum(metrics::Sum {
        data_points: vec![point(pod.counter(at, 0.07))],
        aggregation_temporality: metrics::AggregationTemporality::Cumulative as i32,
        is_monotonic: true,
    });
    let (memory, limit) = (pod.gauge(at, 110.0 * MEBIBYTE).round(), 256.0 * MEBIBYTE);
    [
        metric("container.cpu.time", "s", cpu_time),
        gauge("container.cpu.usage", "{cpu}", pod.gauge(at, 0.07)),
        gauge("container.memory.working_set", "By", memory),
        gauge("container.memory.available", "By", limit - memory),
        gauge("k8s.container.restarts", "{restart}", 0.0),
        gauge("k8s.container.ready", "", 1.0),
        gauge("k8s.container.cpu_request", "{cpu}", 0.1),
        gauge("k8s.container.memory_limit", "By", limit),
    ]
}

/// Returns a histogram for each of the pod's routes.
fn request_metric(pod: &Pod, at: Timestamp) -> metrics::Metric {
    let counts = pod.requests(at);
    let count: u64 = counts.iter().sum();
    let data_points = (0..ITEMS_PER_POD - CONTAINER_POINTS).map(|route| {
        let route = format!("/items-{route}/:id");
        metrics::HistogramDataPoint {
            attributes: http(&[("url.scheme", "http"), ("http.route", &route)]),
            start_time_unix_nano: nanos(PODS_STARTED),
            time_unix_nano: nanos(at),
            count,
            sum: Some(count as f64 * 0.035),
            bucket_counts: counts.to_vec(),
            explicit_bounds: BOUNDS_S.to_vec(),
            ..Default::default()
        }
    });
    let data = metrics::metric::Data::Histogram(metrics::Histogram {
        data_points: data_points.collect(),
        aggregation_temporality: metrics::AggregationTemporality::Cumulative as i32,
    });
    metric("http.server.request.duration", "s", data)
}

/// Returns the time of an item, so that a pod's items fill the interval that ends at `end`.
fn spread(item: usize, end: Timestamp, interval_ms: i64) -> Timestamp {
    end.plus_ms(-interval_ms * (ITEMS_PER_POD - 1 - item) as i64 / ITEMS_PER_POD as i64)
}

pub fn spans(pods: &[Pod], end: Timestamp, interval_ms: i64) -> std::io::Result<Vec<u8>> {
    let of_pod = |pod: &Pod| {
        let requests = (1..ITEMS_PER_POD).step_by(2);
        let spans = requests.flat_map(|item| request_spans(pod, spread(item, end, interval_ms)));
        ResourceSpans {
            resource: resource(pod, &SDK),
            scope_spans: vec![ScopeSpans {
                spans: spans.collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    };
    gzip(&ExportTraceServiceRequest {
        resource_spans: pods.iter().map(of_pod).collect(),
    })
}

/// Returns the spans of a request that a pod serves, and of its call to the next workload.
fn request_spans(pod: &Pod, end: Timestamp) -> [Span; 2] {
    let workload = pod.number / PODS_PER_WORKLOAD;
    let depth = workload % CALL_CHAIN_WORKLOADS;
    let first_pod = pod.number - depth * PODS_PER_WORKLOAD;
    let trace = mix_bits(mix_bits(first_pod as u64) ^ end.0.unsigned_abs());
    // The spans of a trace are numbered from 1, and each is the parent of the next.
    let id = |number: usize| match number {
        0 => Vec::new(),
        _ => mix_bits(trace ^ number as u64).to_be_bytes().to_vec(),
    };
    let span = |number: usize, name: &str, kind: SpanKind, attributes| {
        let took_ms = (60.0 - 5.0 * number as f64) * (1.0 + 0.2 * pod.noise(end, number));
        Span {
            trace_id: [trace, mix_bits(!trace)].map(u64::to_be_bytes).concat(),
            span_id: id(number),
            parent_span_id: id(number - 1),
            name: name.to_owned(),
            kind: kind as i32,
            start_time_unix_nano: nanos(end) - (took_ms * 1e6) as u64,
            end_time_unix_nano: nanos(end),
            attributes,
            ..Default::default()
        }
    };
    let callee = if depth + 1 == CALL_CHAIN_WORKLOADS {
        "payments.example".to_owned()
    } else {
        format!("{}.{}", cluster::workload_name(workload + 1), pod.namespace)
    };
    let path = format!("/orders/{}", trace % 100_000);
    let served = http(&[
        ("url.scheme", "http"),
        ("url.path", &path),
        ("http.route", "/orders/:id"),
        ("server.address", &pod.workload),
        ("client.address", "10.0.0.1"),
        ("network.peer.address", "10.0.0.1"),
    ]);
    let sent = http(&[
        ("server.address", &callee),
        ("url.full", &format!("http://{callee}{path}")),
        ("network.peer.address", "10.0.0.2"),
    ]);
    [
        span(2 * depth + 1, "GET /orders/:id", SpanKind::Server, served),
        span(2 * depth + 2, "GET", SpanKind::Client, sent),
    ]
}

/// Returns access logs. One line of each pod is an error.
pub fn logs(pods: &[Pod], end: Timestamp, interval_ms: i64) -> std::io::Result<Vec<u8>> {
    let of_pod = |pod: &Pod| {
        let path = format!(
            "/var/log/pods/{}_{}_{}/{}/0.log",
            pod.namespace, pod.name, pod.uid, pod.workload
        );
        let log_records = (0..ITEMS_PER_POD).map(|item| {
            let at = spread(item, end, interval_ms);
            let (order, took_ms) = (1e5 * pod.noise(at, 2), pod.gauge(at, 40.0));
            let (stream, line) = match item {
                0 => ("stderr", format!("ERROR order {order:.0} does not exist")),
                _ => (
                    "stdout",
                    format!("INFO  GET /orders/{order:.0} 200 {took_ms:.0}ms"),
                ),
            };
            LogRecord {
                time_unix_nano: nanos(at),
                observed_time_unix_nano: nanos(at),
                body: Some(AnyValue {
                    value: Some(Value::StringValue(line)),
                }),
                attributes: texts(&[
                    ("log.file.path", &path),
                    ("log.iostream", stream),
                    ("logtag", "F"),
                ]),
                ..Default::default()
            }
        });
        ResourceLogs {
            resource: resource(pod, &[]),
            scope_logs: vec![ScopeLogs {
                log_records: log_records.collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    };
    gzip(&ExportLogsServiceRequest {
        resource_logs: pods.iter().map(of_pod).collect(),
    })
}
