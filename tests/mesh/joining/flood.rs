//! What still reaches the hub while a cluster floods it with logs.

use super::{TestHub, within_a_minute};
use crate::gateways::log_request;
use picket::roles::hub::link::ClusterBus;
use picket_adapters::clock::wall_clock;
use picket_adapters::conformance::gauge_batch;
use picket_core::action::Digest;
use picket_core::ids::{Principal, ServiceId};
use picket_core::parts::Part;
use picket_core::ports::{Bus as _, PortError, Subscription};
use picket_core::signal::{LogRecord, Signal, SignalKind};
use picket_core::topics;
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
#[ignore = "needs nats-server"]
async fn fault_is_found_with_logs_at_ten_times_the_quota() {
    let mut hub = TestHub::start();
    let east = hub.join("east", "east").await;
    hub.spawn("east", &["gateway"]);
    hub.spawn("hub", &["agent", "--kind", "sre"]);
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let post = async |signal: &str, body: Value| {
        let url = format!("http://{}/v1/{signal}", east.config.mesh.otlp_http_listen);
        let request = http.post(url).bearer_auth("the-token-of-the-senders");
        Some(request.json(&body).send().await.ok()?.status().as_u16())
    };
    within_a_minute("the gateway accepts", async || {
        (post("logs", log_request(1)).await == Some(200)).then_some(())
    })
    .await;
    // The quota of a whole hour is 839 kB, and each request has 200 kB.
    let mut answer = None;
    for _ in 0..42 {
        answer = post("logs", log_request(50)).await;
    }
    assert_eq!(answer, Some(429));

    let bus = hub.wiring().connect_bus().await.unwrap();
    let (cart, began_s) = (
        ServiceId::new("east", "shop", "cart"),
        wall_clock().0 / 1_000,
    );
    within_a_minute("the incident", async || {
        post("logs", log_request(1)).await?;
        assert_eq!(post("metrics", crash_loop(began_s)).await, Some(200));
        let mut records = topics::INCIDENT.all().read(&bus).await.ok()?;
        records.find(|one| one.incident.service == cart)
    })
    .await;
    within_a_minute("the hub reports the blind spot", async || {
        let report = bus.get(&Part::Hub.topic(), 0).await.ok()??;
        let report = String::from_utf8(report.value).ok()?;
        report.contains("cluster_quota_logs_spans").then_some(())
    })
    .await;
}

/// A sender repeats all batches of a refused request.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn hub_takes_the_event_of_a_refused_request_once() {
    let hub = TestHub::start();
    let east = hub.join("east", "east").await;
    let link = ClusterBus::connect(&east, &Principal::Gateway)
        .await
        .unwrap();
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
    let gauge = gauge_batch("east", 1);
    link.publish(&gauge, &Digest::of(b"3")).await.unwrap();

    let bus = hub.wiring().connect_bus().await.unwrap();
    let all = Subscription {
        durable: "test".to_owned(),
        filter: "telemetry.east.>".to_owned(),
    };
    let stored = within_a_minute("three batches", async || {
        bus.pull(&all, 10, 1_000)
            .await
            .ok()
            .filter(|stored| stored.len() == 3)
    })
    .await;
    assert_eq!(stored[1].batch().unwrap().signals, [event]);
}
