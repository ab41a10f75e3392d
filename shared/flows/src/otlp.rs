//! Turns a report into OTLP requests, under the names that OpenTelemetry eBPF Instrumentation uses.

use crate::layout::{Flow, RTT_BOUNDS_US, Side, Totals};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint,
    ResourceMetrics, ScopeMetrics, Sum, metric::Data, number_data_point,
};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message as _;
use std::collections::BTreeMap;
use std::ops::Range;

/// A flow takes up to 1.5 kB, so a request stays well below the gateway's default limit.
const FLOWS_PER_REQUEST_MAX: usize = 500;
const DELTA: i32 = AggregationTemporality::Delta as i32;

/// Returns at least one request. The first says that the probe is up.
pub fn encode(node: &str, unix_ns: &Range<u64>, flows: &BTreeMap<Flow, Totals>) -> Vec<Vec<u8>> {
    let up = gauge(vec![point(Vec::new(), unix_ns, 1)]);
    let mut up = Some(metric("picket.flow.probe.up", "1", up));
    let flows: Vec<_> = flows.iter().collect();
    let mut parts: Vec<_> = flows.chunks(FLOWS_PER_REQUEST_MAX).collect();
    if parts.is_empty() {
        parts.push(&[]);
    }
    let encode_part = |part| {
        let metrics = up.take().into_iter().chain(metrics(part, unix_ns));
        request(node, metrics.collect()).encode_to_vec()
    };
    parts.into_iter().map(encode_part).collect()
}

/// Leaves out points that are zero, and metrics without points.
fn metrics(flows: &[(&Flow, &Totals)], unix_ns: &Range<u64>) -> Vec<Metric> {
    let points = |direction: Option<&str>, value: fn(&Totals) -> u64| -> Vec<_> {
        let counted = flows.iter().filter(|(_, totals)| value(totals) > 0);
        let to_point = |(flow, totals): &(&Flow, &Totals)| {
            let mut attributes = attributes(flow);
            attributes.extend(direction.map(|direction| text("direction", direction)));
            point(attributes, unix_ns, value(totals))
        };
        counted.map(to_point).collect()
    };
    let mut bytes = points(Some("request"), |totals| totals.request_bytes);
    bytes.extend(points(Some("response"), |totals| totals.response_bytes));
    let opened = points(None, |totals| totals.opened);
    let failed = points(None, |totals| totals.failed);
    let open = points(None, |totals| totals.open);
    let rtt = Data::Histogram(Histogram {
        data_points: flows
            .iter()
            .filter_map(|(flow, totals)| rtt_point(flow, totals, unix_ns))
            .collect(),
        aggregation_temporality: DELTA,
    });
    [
        ("obi.network.flow.bytes", "By", sum(bytes)),
        ("obi.stat.tcp.failed.connections", "1", sum(failed)),
        ("obi.stat.tcp.rtt", "s", rtt),
        ("picket.flow.connections", "1", sum(opened)),
        ("picket.flow.open.connections", "1", gauge(open)),
    ]
    .into_iter()
    .filter(|(_, _, data)| match data {
        Data::Sum(Sum { data_points, .. }) | Data::Gauge(Gauge { data_points }) => {
            !data_points.is_empty()
        }
        Data::Histogram(histogram) => !histogram.data_points.is_empty(),
        _ => true,
    })
    .map(|(name, unit, data)| metric(name, unit, data))
    .collect()
}

fn rtt_point(flow: &Flow, totals: &Totals, unix_ns: &Range<u64>) -> Option<HistogramDataPoint> {
    let count = totals.rtt_buckets.iter().sum();
    (count > 0).then(|| HistogramDataPoint {
        attributes: attributes(flow),
        start_time_unix_nano: unix_ns.start,
        time_unix_nano: unix_ns.end,
        count,
        sum: Some(totals.rtt_sum_us as f64 / 1e6),
        bucket_counts: totals.rtt_buckets.to_vec(),
        explicit_bounds: RTT_BOUNDS_US.map(|us| f64::from(us) / 1e6).to_vec(),
        ..HistogramDataPoint::default()
    })
}

fn attributes(flow: &Flow) -> Vec<KeyValue> {
    let side = match flow.side {
        Side::Client => "client",
        Side::Server => "server",
    };
    vec![
        text("src.address", flow.client),
        text("dst.address", flow.server),
        attribute("dst.port", any_value::Value::IntValue(flow.port.into())),
        text("picket.flow.side", side),
    ]
}

fn text(key: &str, value: impl ToString) -> KeyValue {
    attribute(key, any_value::Value::StringValue(value.to_string()))
}

fn attribute(key: &str, value: any_value::Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

fn point(attributes: Vec<KeyValue>, unix_ns: &Range<u64>, value: u64) -> NumberDataPoint {
    NumberDataPoint {
        attributes,
        start_time_unix_nano: unix_ns.start,
        time_unix_nano: unix_ns.end,
        value: Some(number_data_point::Value::AsInt(value.cast_signed())),
        ..NumberDataPoint::default()
    }
}

const fn sum(data_points: Vec<NumberDataPoint>) -> Data {
    Data::Sum(Sum {
        data_points,
        aggregation_temporality: DELTA,
        is_monotonic: true,
    })
}

const fn gauge(data_points: Vec<NumberDataPoint>) -> Data {
    Data::Gauge(Gauge { data_points })
}

fn metric(name: &str, unit: &str, data: Data) -> Metric {
    Metric {
        name: name.to_owned(),
        unit: unit.to_owned(),
        data: Some(data),
        ..Metric::default()
    }
}

fn request(node: &str, metrics: Vec<Metric>) -> ExportMetricsServiceRequest {
    let attributes = vec![
        text("service.name", "picket-flows"),
        text("k8s.node.name", node),
    ];
    ExportMetricsServiceRequest {
        resource_metrics: vec![ResourceMetrics {
            resource: Some(Resource {
                attributes,
                ..Resource::default()
            }),
            scope_metrics: vec![ScopeMetrics {
                metrics,
                ..ScopeMetrics::default()
            }],
            ..ResourceMetrics::default()
        }],
    }
}
