use super::super::normalise_metrics;
use super::CLOCK_START;
use super::requests::{
    SIGNAL_TIME_NANOS, gauge, key_values, metric, metrics_request, number_point, sum,
};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{Histogram, HistogramDataPoint, Metric};
use picket_core::signal::Signal;
use serde_json::{Value, json};

const FAILED: &str = "obi.stat.tcp.failed.connections";
const ENDS: [(&str, &str); 4] = [
    ("src.address", "::ffff:10.1.0.1"),
    ("dst.address", "10.96.0.1"),
    ("dst.port", "80"),
    ("picket.flow.side", "client"),
];

/// Returns the signals as JSON, and the message about rejected points.
fn convert(metrics: Vec<Metric>) -> (Vec<Value>, String) {
    let request = metrics_request(metrics);
    let (batches, rejected) = normalise_metrics(&request, &"east".into(), CLOCK_START);
    let signals = batches.iter().flat_map(|batch| &batch.signals);
    let as_json = |signal: &Signal| serde_json::to_value(signal).unwrap();
    (signals.map(as_json).collect(), rejected.message())
}

#[test]
fn a_report_of_the_probe_becomes_one_signal_per_flow() {
    let bytes =
        |value, direction| number_point(value, &[&ENDS[..], &[("direction", direction)]].concat());
    let round_trips = Histogram {
        data_points: vec![HistogramDataPoint {
            attributes: key_values(&ENDS),
            time_unix_nano: SIGNAL_TIME_NANOS,
            count: 4,
            sum: Some(0.5),
            ..HistogramDataPoint::default()
        }],
        aggregation_temporality: 1,
    };
    let both_ways = vec![bytes(100.0, "request"), bytes(900.0, "response")];
    let (signals, rejected) = convert(vec![
        gauge("picket.flow.probe.up", vec![number_point(1.0, &[])]),
        sum("obi.network.flow.bytes", 1, true, both_ways),
        sum(
            "picket.flow.connections",
            1,
            true,
            vec![number_point(3.0, &ENDS)],
        ),
        gauge(
            "picket.flow.open.connections",
            vec![number_point(2.0, &ENDS)],
        ),
        sum(FAILED, 1, true, vec![number_point(1.0, &ENDS)]),
        metric("obi.stat.tcp.rtt", Data::Histogram(round_trips)),
        sum(FAILED, 1, true, vec![number_point(1.0, &ENDS[1..])]),
        sum(FAILED, 2, true, vec![number_point(1.0, &ENDS)]),
    ]);
    assert_eq!(rejected, "1 cumulative_probe_flow, 1 flow_without_sides");
    let [heartbeat, flow] = signals.as_slice() else {
        panic!("{signals:?}")
    };
    assert_eq!(heartbeat["is_heartbeat"], true);
    assert_eq!(flow["bytes"], 100.0);
    assert_eq!(
        flow["addresses"],
        json!({"client": "10.1.0.1", "server": "10.96.0.1", "port": 80, "side": "client"})
    );
    assert_eq!(
        flow["tcp"],
        json!({"opened": 3, "open": 2, "failed": 1, "response_bytes": 900.0, "rtt_sum": 0.5, "rtt_count": 4})
    );
}

#[test]
fn obis_failed_connections_are_flows_if_they_name_their_ends() {
    let owners = [
        ("k8s.src.owner.name", "web"),
        ("k8s.dst.owner.name", "cart"),
    ];
    let (signals, _) = convert(vec![
        sum(FAILED, 2, true, vec![number_point(7.0, &owners)]),
        sum(FAILED, 2, true, vec![number_point(7.0, &[])]),
    ]);
    let [flow, metric] = signals.as_slice() else {
        panic!("{signals:?}")
    };
    assert_eq!(metric["type"], "metric");
    assert_eq!(flow["tcp"]["failed"], 7);
    assert!(!flow["total_since"].is_null());
}
