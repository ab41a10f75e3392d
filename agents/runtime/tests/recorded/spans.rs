//! Tests the call graph and the service health that are derived from spans.

use super::incidents::DetectionPipeline;
use super::{detector, read_signals, short_name, workload_name};
use picket_core::anomaly::Symptom;
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricValue, Signal, Temporality};
use picket_core::workload_names::{PodNames, WorkloadNames};
use picket_detection::edges::CallEdgeFinder;
use std::collections::BTreeMap;

fn call_graph_edges(files: &[&str]) -> Vec<String> {
    let mut detector = detector();
    let mut finder = CallEdgeFinder::default();
    let mut graph = ServiceGraph::default();
    for signal in files.iter().flat_map(|file| read_signals(file)) {
        detector.observe(&signal);
        finder.observe(&signal, &mut graph, &detector);
    }

    graph
        .snapshot()
        .calls
        .iter()
        .map(|call| {
            format!(
                "{} → {}",
                short_name(&call.caller),
                short_name(&call.callee)
            )
        })
        .collect()
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn the_traces_of_five_programs_join_into_one_graph() {
    let files = [
        "node-express",
        "node-grpc-server",
        "python-flask",
        "python-fastapi",
        "python-grpc-server",
    ];
    let files = files.map(|file| format!("otel/traces/{file}.json"));
    let expected = [
        "/catalog → /pricing",
        "/gateway → /shipping",
        "/gateway → /storefront",
        "/storefront → /catalog",
    ];
    assert_eq!(
        call_graph_edges(&files.each_ref().map(String::as_str)),
        expected
    );
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn builds_graph_from_flows_and_connectors() {
    let expected = [
        "shop/checkout → shop/StatefulSet/orders-db",
        "shop/gateway → kube-system/coredns",
        "shop/gateway → shop/checkout",
    ];
    assert_eq!(
        call_graph_edges(&["otel/metrics/built-obi-flows.json"]),
        expected
    );
    assert_eq!(
        call_graph_edges(&["otel/metrics/servicegraph.json"]),
        ["/foo-server → /bar-requester"]
    );
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn attributes_spans_by_container_id() {
    let mut detector = detector();
    let all = read_signals("otel/traces/node-express.json");
    let sent = all[0].resource().attributes["container.id"].clone();
    let pod = PodNames {
        containers: vec![sent],
        ..PodNames::default()
    };
    let pods = BTreeMap::from([("edge-7d4b9c6f5-x2x9k".to_owned(), pod)]);
    detector.register_workload(WorkloadNames {
        workload: ServiceId::new("east", "shop", "edge"),
        pods,
        ..WorkloadNames::default()
    });
    assert!(
        all.iter()
            .all(|signal| workload_name(&detector, signal) == "shop/edge"),
        "the container id must take precedence over the reported service name"
    );
}

/// Replays the spans of a gRPC server without metrics once a minute, then slows them down.
#[test]
#[ignore = "needs PICKET_DATA"]
fn a_slow_service_without_metrics_is_found_by_its_spans() {
    let recorded = read_signals("otel/traces/python-grpc-server.json");
    let mut watch = DetectionPipeline::new();
    let minute = |minute: i64, slower: i64| {
        let again = recorded.iter().cloned().map(move |mut signal| {
            if let Signal::Span(span) = &mut signal {
                let took_ms = span.end.since_ms(span.start) * slower;
                span.start = span.start.plus_ms(minute * 60_000);
                span.end = span.start.plus_ms(took_ms);
            }
            signal
        });
        again.collect::<Vec<_>>()
    };
    watch.replay_signals((0..30).flat_map(|n| minute(n, 1)).collect());
    assert!(watch.seen.is_empty(), "{:?}", watch.seen);
    watch.replay_signals((30..36).flat_map(|n| minute(n, 40)).collect());
    assert_eq!(
        watch.seen.into_iter().collect::<Vec<_>>(),
        [("/pricing".to_owned(), Symptom::LatencyHigh)]
    );
}

/// Replays a worker's spans and its metric once a minute, then lets every task fail.
#[test]
#[ignore = "needs PICKET_DATA"]
fn finds_failing_celery_tasks_although_their_metric_has_no_status() {
    let mut recorded = read_signals("otel/traces/python-celery-worker.json");
    recorded.extend(read_signals("otel/metrics/python-celery-worker.json"));
    let minute = |minute: i64, fails: bool| {
        let shift_ms = minute * 60_000;
        recorded.iter().cloned().map(move |mut signal| {
            match &mut signal {
                Signal::Span(span) => {
                    span.start = span.start.plus_ms(shift_ms);
                    span.end = span.end.plus_ms(shift_ms);
                    span.error = fails;
                }
                Signal::Metric(point) => {
                    point.at = point.at.plus_ms(shift_ms);
                    if let MetricValue::Histogram { temporality, .. } = &mut point.value {
                        *temporality = Temporality::Delta;
                    }
                }
                _ => {}
            }
            signal
        })
    };
    let has_errors = |watch: &DetectionPipeline| {
        watch
            .seen
            .iter()
            .any(|(_, symptom)| *symptom == Symptom::ErrorRateHigh)
    };
    let mut watch = DetectionPipeline::new();
    watch.replay_signals((0..30).flat_map(|n| minute(n, false)).collect());
    assert!(!has_errors(&watch));
    watch.replay_signals((30..40).flat_map(|n| minute(n, true)).collect());
    assert!(has_errors(&watch), "{:?}", watch.seen);
}
