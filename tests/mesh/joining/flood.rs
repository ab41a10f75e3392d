//! What still reaches the hub while a cluster floods it with logs.

use super::{TestHub, link, publish_gauge, send, send_logs_until};
use crate::gateways::{log_request, stored_telemetry, wait_for_report};
use picket_adapters::clock::wall_clock;
use picket_adapters::conformance::gauge_batch;
use picket_core::action::Digest;
use picket_core::ids::{Principal, ServiceId};
use picket_core::parts::Part;
use picket_core::ports::{Bus as _, PortError};
use picket_core::signal::{LogRecord, Signal, SignalKind};
use picket_core::topics;
use picket_test_kit::eventually;
use serde_json::{Value, json};

/// Returns the metrics of a container that has restarted every second since `began_s`.
fn crash_loop(began_s: i64) -> Value {
    let now_s = wall_clock().0 / 1_000;
    let attributes = [
        ("k8s.namespace.name", "shop"),
        ("k8s.deployment.name", "cart"),
        ("k8s.pod.name", "cart-7d4b9c6f5-x2x9k"),
        ("k8s.container.name", "app"),
    ]
    .map(|(key, value)| json!({ "key": key, "value": { "stringValue": value } }));
    let (at, restarts) = (format!("{now_s}000000000"), (now_s - began_s) as f64);
    let point = json!({ "timeUnixNano": at, "asDouble": restarts });
    let metric = json!({ "name": "k8s.container.restarts", "gauge": { "dataPoints": [point] } });
    json!({ "resourceMetrics": [{
        "resource": { "attributes": attributes }, "scopeMetrics": [{ "metrics": [metric] }],
    }] })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn fault_is_found_with_logs_at_ten_times_the_quota() {
    let hub = TestHub::start();
    let east = hub.join("east").await;
    hub.start_gateway("east");
    hub.launcher
        .start("agent", &mut hub.picket("agent --kind sre"));
    send_logs_until(200, &east, &log_request(1)).await;
    // The quota of a whole hour is 839 kB, and each request has 200 kB.
    let mut status = 0;
    for _ in 0..42 {
        status = send(&east, "logs", &log_request(50)).await;
    }
    assert_eq!(status, 429);

    let bus = hub.bus().await;
    let cart = ServiceId::new("east", "shop", "cart");
    let began_s = wall_clock().0 / 1_000;
    eventually("the incident", async || {
        send(&east, "logs", &log_request(1)).await;
        assert_eq!(send(&east, "metrics", &crash_loop(began_s)).await, 200);
        let mut records = topics::INCIDENT.all().read(&bus).await.ok()?;
        records.find(|one| one.incident.service == cart)
    })
    .await;
    wait_for_report(&bus, Part::Hub, "cluster_quota_logs_spans").await;
}

/// A sender repeats all batches of a refused request.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn hub_takes_the_event_of_a_refused_request_once() {
    let hub = TestHub::start();
    let link = link(&hub.join("east").await, &Principal::Gateway).await;
    let mut batch = gauge_batch("east", 1);
    let resource = batch.signals[0].resource().clone();
    let log = |key: &str| {
        Signal::Log(LogRecord {
            resource: resource.clone(),
            at: wall_clock(),
            severity: 17,
            body: hex::encode(rand::random::<[u8; 2_000]>()),
            attributes: [(key.to_owned(), "BackOff".to_owned())].into(),
        })
    };
    batch.kind = SignalKind::Logs;
    batch.signals = (0..50).map(|_| log("a")).collect();
    link.publish(&batch, &Digest::of(b"1")).await.unwrap();
    let event = log("k8s.event.reason");
    let mut events = batch.clone();
    events.signals = vec![event.clone()];
    batch.signals = vec![log("a")];
    // If each retry counted, these would use up the room for metrics.
    for _ in 0..100 {
        link.publish(&events, &Digest::of(b"e")).await.unwrap();
        let error = link.publish(&batch, &Digest::of(b"2")).await.unwrap_err();
        assert!(matches!(error, PortError::Full { .. }), "{error}");
    }
    publish_gauge(&link, "east", 3).await.unwrap();

    let bus = hub.bus().await;
    let read = async || Some(stored_telemetry(&bus, "east").await).filter(|all| all.len() == 3);
    let stored = eventually("three batches", read).await;
    assert_eq!(stored[1].batch().unwrap().signals, [event]);
}
