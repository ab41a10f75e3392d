//! What a gateway receives.

use crate::network::{DEADLINE, Node};
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use opentelemetry_proto::tonic::metrics::v1::{NumberDataPoint, metric::Data, number_data_point};
use picket_flows::{Gateway, report_until};
use prost::Message as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn describe_attributes(attributes: &[KeyValue]) -> String {
    let describe = |pair: &KeyValue| match pair.value.clone().unwrap().value.unwrap() {
        Value::StringValue(text) => format!(" {}={text}", pair.key),
        Value::IntValue(number) => format!(" {}={number}", pair.key),
        other => panic!("{other:?}"),
    };
    attributes.iter().map(describe).collect()
}

/// Returns a line for the resource, and one for each point.
fn describe(body: &[u8]) -> Vec<String> {
    let mut request = ExportMetricsServiceRequest::decode(body).unwrap();
    let mut resource = request.resource_metrics.remove(0);
    let mut lines = vec![describe_attributes(&resource.resource.unwrap().attributes)];
    for metric in resource.scope_metrics.remove(0).metrics {
        let line = |kind: &str, value: u64, attributes: &[KeyValue]| {
            let attributes = describe_attributes(attributes);
            format!("{} {kind} {value}{attributes}", metric.name)
        };
        let number = |kind, point: &NumberDataPoint| match point.value.unwrap() {
            number_data_point::Value::AsInt(value) => line(kind, value as u64, &point.attributes),
            other => panic!("{other:?}"),
        };
        match metric.data.as_ref().unwrap() {
            Data::Gauge(gauge) => lines.extend(gauge.data_points.iter().map(|p| number("now", p))),
            Data::Sum(sum) if sum.aggregation_temporality == 1 => {
                lines.extend(sum.data_points.iter().map(|point| number("delta", point)));
            }
            Data::Histogram(rtt) if rtt.aggregation_temporality == 1 => {
                for point in &rtt.data_points {
                    assert!((1e-6..30.0).contains(&point.sum.unwrap()), "{point:?}");
                    assert_eq!(point.bucket_counts.len(), point.explicit_bounds.len() + 1);
                    lines.push(line("samples", point.count, &point.attributes));
                }
            }
            other => panic!("{other:?}"),
        }
    }
    lines
}

#[test]
#[ignore = "needs root, iproute2"]
fn delivers_reports_in_order_through_overload_and_a_renewed_token() {
    let node = Node::new();
    let pod = node.pod(1);
    let probe = node.probe(&[node.0.path()]);
    let mut connection = node.0.connect("10.0.0.1:80", &pod.listen("0.0.0.0:80"));
    connection.exchange(3, 4);
    node.0
        .run(|| std::net::TcpStream::connect("10.0.0.1:81").unwrap_err());

    let folder = tempfile::tempdir().unwrap();
    let token_file = folder.path().join("token");
    std::fs::write(&token_file, "old").unwrap();
    // The gateway is inside the filter, so both sides of the probe's connection could be seen.
    let listener = node.0.listen("10.0.0.100:4318");
    listener.set_nonblocking(true).unwrap();
    let gateway = Gateway::new("http://10.0.0.100:4318/", Some(&token_file), None).unwrap();
    let refusals = Arc::new(Mutex::new(vec![503, 429]));
    let (accept, mut accepted) = tokio::sync::mpsc::unbounded_channel();
    let answer = async move |headers: HeaderMap, body: Bytes| {
        if let Some(status) = refusals.lock().unwrap().pop() {
            std::fs::write(&token_file, "renewed").unwrap();
            return StatusCode::from_u16(status).unwrap();
        }
        if headers["authorization"] != "Bearer renewed" {
            return StatusCode::UNAUTHORIZED;
        }
        accept.send(describe(&body)).unwrap();
        StatusCode::OK
    };
    let mut reports = Vec::new();
    let run = async {
        let routes = axum::Router::new().route("/v1/metrics", axum::routing::post(answer));
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        tokio::spawn(axum::serve(listener, routes).into_future());
        let first_report = async { reports.extend(accepted.recv().await) };
        let interval = Duration::from_millis(200);
        let reporting = report_until(probe, gateway, "n1".into(), interval, first_report);
        tokio::time::timeout(DEADLINE, reporting).await
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    node.0.run(|| runtime.block_on(run)).unwrap().unwrap();
    reports.extend(std::iter::from_fn(|| accepted.try_recv().ok()));

    let flow = |port| {
        format!(
            "src.address=10.0.0.100 dst.address=10.0.0.1 dst.port={port} picket.flow.side=client"
        )
    };
    let (served, refused) = (flow(80), flow(81));
    let first = [
        " service.name=picket-flows k8s.node.name=n1".to_owned(),
        "picket.flow.probe.up now 1".to_owned(),
        format!("obi.network.flow.bytes delta 3 {served} direction=request"),
        format!("obi.network.flow.bytes delta 4 {served} direction=response"),
        format!("obi.stat.tcp.failed.connections delta 1 {refused}"),
        format!("obi.stat.tcp.rtt samples 1 {served}"),
        format!("picket.flow.connections delta 1 {served}"),
        format!("picket.flow.open.connections now 1 {served}"),
    ];
    assert_eq!(reports[0], first);
    assert!(reports.len() > 1);
    for later in &reports[1..] {
        assert_eq!(*later, [0, 1, 7].map(|line| first[line].clone()));
    }
}
