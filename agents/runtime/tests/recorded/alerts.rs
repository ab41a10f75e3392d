//! Sends recorded alerts and security events of other systems to a gateway.

use super::incidents::DetectionPipeline;
use super::read_data_file;
use picket_adapters::clock::RunClock;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::anomaly::Symptom;
use picket_core::ports::{Bus as _, Subscription};
use picket_core::severity::Severity;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_files::TokenFile;
use picket_otlp::{BusIngestor, GatewayConfig, TokenGrant, serve};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// 2026-12-01T09:00:00Z, the time at which the cases start.
const NOW: Timestamp = Timestamp(1_796_115_600_000);
/// The bearer token from the data of recorded case 23, without its byte-order mark.
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// Posts a body to a gateway and returns the signals that the gateway publishes on the bus.
async fn post_to_gateway(path: &str, body: &str) -> Vec<Signal> {
    let folder = crate::FIXTURES;
    let token = TokenFile::open(format!(
        "{folder}/cases/23-token-saved-with-a-mark/ingest.token"
    ))
    .unwrap();
    let (bus, clock) = (Arc::new(InMemoryBus::default()), RunClock::new(NOW, 1.0));
    let token_files = vec![(
        Arc::new(token),
        TokenGrant {
            cluster: "east".into(),
            replay: false,
            may_alert: true,
        },
    )];
    let config = GatewayConfig {
        token_files,
        ..GatewayConfig::local(BTreeMap::new(), clock)
    };
    let gateway = serve(config, Arc::new(BusIngestor::new(Arc::clone(&bus), 16)))
        .await
        .unwrap();
    let mut stream = tokio::net::TcpStream::connect(gateway.http_addr)
        .await
        .unwrap();
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: picket\r\nAuthorization: Bearer {TOKEN}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    stream
        .write_all(&[head.as_bytes(), body.as_bytes()].concat())
        .await
        .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    gateway.shutdown().await;
    let all = Subscription {
        durable: "test".into(),
        filter: "telemetry.east.>".into(),
    };
    bus.pull(&all, 100, 1_000)
        .await
        .unwrap()
        .into_iter()
        .flat_map(|delivery| delivery.batch().unwrap().signals.clone())
        .collect()
}

#[tokio::test]
async fn alert_opens_incident_for_its_subject() {
    for (case, service, symptom) in [
        (
            "01-alert-about-a-nodes-disk",
            "/Node/10.0.0.21",
            Symptom::DiskFilling,
        ),
        (
            "02-alert-with-exported-labels",
            "alerts-c/checkout",
            Symptom::CrashLoop,
        ),
        (
            "03-alert-with-null-annotations",
            "alerts-e/cart",
            Symptom::AlertFiring,
        ),
        (
            "05-critical-alert-without-effect",
            "alerts-a/cart",
            Symptom::AlertFiring,
        ),
    ] {
        let alert = read_data_file(&format!("cases/{case}/alert.json"));
        let watch = DetectionPipeline::after(post_to_gateway("/alertmanager", &alert).await);
        let expected = (service.to_owned(), vec![symptom]);
        assert_eq!(watch.opened, [expected], "{case}");
    }
}

#[tokio::test]
async fn deduplicates_and_resolves_alert() {
    let alert = read_data_file("cases/05-critical-alert-without-effect/alert.json");
    let mut watch = DetectionPipeline::new();
    for _ in 0..3 {
        watch.replay_signals(post_to_gateway("/alertmanager", &alert).await);
    }
    assert_eq!(
        (watch.opened.len(), watch.open_incident_severities()),
        (1, vec![Severity::Two])
    );
    let over = alert
        .replace("\"firing\"", "\"resolved\"")
        .replace("0001-01-01T00:00:00Z", "2026-12-01T09:00:00Z");
    watch.replay_signals(post_to_gateway("/alertmanager", &over).await);
    watch.advance_time(60_000);
    assert_eq!(
        (watch.opened.len(), watch.services_with_open_incidents()),
        (1, Vec::new())
    );
}

#[tokio::test]
async fn attributes_event_with_null_tags() {
    let signals = post_to_gateway(
        "/falco",
        &read_data_file("cases/24-falco-event-with-null-tags/event.json"),
    )
    .await;
    let [Signal::Event(event)] = &signals[..] else {
        panic!("{signals:?}")
    };
    assert_eq!(event.resource.service.to_string(), "east/falco-a/cart");
}
