//! Tests request metrics from recordings of SDKs and connectors.

use super::{detector, read_signals, workload_name};
use picket_core::signal::{MetricValue, Signal};
use picket_detection::measure::{MetricMeaning, Peer, interpret_metric};

/// Returns the calls in a file: workload, side, peer, count, total milliseconds, and whether they
/// failed.
fn summarise_calls_in_file(file: &str) -> Vec<String> {
    let detector = detector();
    let mut rows = Vec::new();
    for signal in read_signals(&format!("otel/metrics/{file}.json")) {
        let Signal::Metric(point) = &signal else {
            continue;
        };
        let (MetricMeaning::Calls(calls), MetricValue::Histogram { sum, count, .. }) =
            (interpret_metric(point), &point.value)
        else {
            continue;
        };
        let peer = match calls.peer {
            None => String::new(),
            Some(Peer::Service(name)) => format!(" to {name}"),
            Some(Peer::Host(host, port)) => format!(" to {host}:{port}"),
        };
        let failed = if calls.failed { ", failed" } else { "" };
        let row = format!(
            "{} {:?}{peer} {count} in {:.0} ms{failed}",
            workload_name(&detector, &signal),
            calls.side,
            sum * calls.to_ms
        );
        if !rows.contains(&row) {
            rows.push(row);
        }
    }
    rows
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn reads_old_and_new_semantic_conventions() {
    assert_eq!(
        summarise_calls_in_file("python-flask")[..6],
        [
            "/storefront Served 18 in 1069 ms",
            "/storefront Served 6 in 280 ms, failed",
            "/storefront Served 6 in 6 ms",
            "/storefront Served 6 in 85 ms, failed",
            "/storefront Sent to 127.0.0.1:8102 18 in 885 ms",
            "/storefront Sent to 127.0.0.1:8102 6 in 264 ms, failed",
        ]
    );
    assert_eq!(
        summarise_calls_in_file("python-fastapi")[..4],
        [
            "/catalog Served 18 in 653 ms",
            "/catalog Served 6 in 186 ms, failed",
            "/catalog Served 6 in 38 ms",
            "/catalog Served 6 in 13 ms",
        ],
        "a 404 response must not count as a server failure"
    );
    assert_eq!(
        summarise_calls_in_file("node-express")[..7],
        [
            "/gateway Served 12 in 1312 ms",
            "/gateway Served 6 in 512 ms, failed",
            "/gateway Served 6 in 572 ms, failed",
            "/gateway Served 6 in 17 ms, failed",
            "/gateway Sent to 127.0.0.1:4319 4 in 26 ms",
            "/gateway Sent to 127.0.0.1:8101 18 in 1471 ms",
            "/gateway Sent to 127.0.0.1:8101 6 in 406 ms, failed",
        ]
    );
    assert_eq!(
        summarise_calls_in_file("python-celery-worker"),
        ["/mailer Served 8 in 7 ms"]
    );
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn a_refused_connection_is_a_failed_call() {
    let expected = [
        "/storefront Served 3 in 74 ms, failed",
        "/storefront Sent to 127.0.0.1:8109 3 in 1 ms, failed",
    ];
    assert_eq!(
        summarise_calls_in_file("python-flask-dependency-down"),
        expected
    );
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn reads_calls_from_proxies_and_connectors() {
    assert_eq!(
        summarise_calls_in_file("prometheus-envoy"),
        ["default/envoy Sent to service_envoyproxy_io 5 in 445 ms"]
    );
    assert_eq!(
        summarise_calls_in_file("built-spanmetrics"),
        [
            "/gateway Served 429 in 20109 ms",
            "/gateway Served 6 in 585 ms, failed",
            "/gateway Sent 414 in 16028 ms"
        ]
    );
    assert_eq!(
        summarise_calls_in_file("servicegraph"),
        [
            "/bar-requester Served 1 in 0 ms",
            "/foo-server Sent to bar-requester 1 in 0 ms"
        ]
    );
}
