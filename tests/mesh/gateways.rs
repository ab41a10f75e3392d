//! Tests two gateways on one bus, up to its capacity.

use crate::scripted::http;
use picket::setup::wiring::Wiring;
use picket_adapters::clock::wall_clock;
use picket_core::parts::{Part, PartReport};
use picket_core::ports::{Bus as _, Delivery, Subscription};
use picket_nats::JetStreamBus;
use picket_nats::server::{self, NatsChild};
use picket_test_kit::{Launcher, eventually, free_address};
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};
use std::sync::LazyLock;

const STREAM_BYTES: usize = 16 << 20;
/// These lines make one batch of 400 kB. The batches of a larger request would share one deadline,
/// which a busy machine misses.
const LINES: usize = 100;
/// The stream cannot hold more requests than this.
const REQUESTS_MAX: usize = STREAM_BYTES / (LINES * 4_000);

/// Gateways of the cluster `east`, on a bus with the smallest telemetry stream.
pub struct Gateways {
    pub launcher: Launcher,
    nats: NatsChild,
}

impl Gateways {
    pub fn new() -> Self {
        picket_tls::install();
        let launcher = Launcher::default();
        let nats = server::spawn(&launcher.path("nats"), 0).unwrap();
        Self { launcher, nats }
    }

    /// Starts a gateway in a folder of this name. Its ingest token is `secret`.
    pub async fn start(&self, name: &str, options: &str) -> Wiring {
        let config = json!({"mesh": {
            "nats_url": self.nats.url(),
            "nats": {"telemetry_max_bytes": STREAM_BYTES},
            "otlp_grpc_listen": free_address(),
            "otlp_http_listen": free_address(),
            "clusters": [{"name": "east", "ingest_token_file": "token"}],
        }});
        let (launcher, file) = (&self.launcher, format!("{name}/picket.yaml"));
        launcher.write(&file, config.to_string());
        launcher.write(&format!("{name}/token"), "secret");
        let mut gateway = launcher.picket(&format!("gateway {options}"));
        launcher.start(name, gateway.current_dir(launcher.path(name)));
        let wiring = Wiring::load(&launcher.path(&file)).unwrap();
        let health = format!("http://{}/healthz", wiring.config.mesh.otlp_http_listen);
        eventually("the gateway", async || http().get(&health).send().await).await;
        wiring
    }
}

/// Sends a request to the gateway of this configuration, once it listens.
pub async fn post(to: &Wiring, token: &str, path: &str, body: &Value) -> Response {
    let url = format!("http://{}{path}", to.config.mesh.otlp_http_listen);
    let request = || http().post(&url).bearer_auth(token.trim()).json(body);
    eventually("the gateway listens", async || request().send().await).await
}

/// Returns the batches that the bus has stored for a cluster.
pub async fn stored_telemetry(bus: &JetStreamBus, cluster: &str) -> Vec<Delivery> {
    let all = Subscription {
        durable: "test".to_owned(),
        filter: format!("telemetry.{cluster}.>"),
    };
    bus.pull(&all, 1_000, 2_000).await.unwrap()
}

/// Waits until the report of a part names this blind spot.
pub async fn wait_for_report(bus: &JetStreamBus, part: Part, blind_spot: &str) -> PartReport {
    let read = async || {
        let report = String::from_utf8(bus.get(&part.topic(), 0).await.ok()??.value).ok()?;
        report.contains(blind_spot).then_some(report)
    };
    serde_json::from_str(&eventually(blind_spot, read).await).unwrap()
}

/// Returns text that neither compression nor redaction makes much shorter. Random hex would be masked.
pub fn random_line(bytes: usize) -> String {
    let ideograph = |_| rand::random_range('\u{4e00}'..='\u{9fff}');
    (0..bytes / 3).map(ideograph).collect()
}

/// Returns a request with up to [`LINES`] random lines of 4 kB. Drawing them takes long, so only the
/// first is new.
pub fn log_request(lines: usize) -> Value {
    static DRAWN: LazyLock<[String; LINES]> = LazyLock::new(|| [4_000; LINES].map(random_line));
    let now = format!("{}000000", wall_clock().0);
    let record = |line: &String| json!({"timeUnixNano": now, "body": {"stringValue": line}});
    let service = json!({"key": "service.name", "value": {"stringValue": "web"}});
    let mut records: Vec<_> = DRAWN[..lines].iter().map(record).collect();
    records[0] = record(&random_line(4_000));
    json!({"resourceLogs": [{"resource": {"attributes": [service]}, "scopeLogs": [{"logRecords": records}]}]})
}

#[tokio::test]
#[ignore = "needs nats-server"]
async fn gateways_store_a_retry_once_and_keep_room_in_a_flood_of_logs() {
    let run = Gateways::new();
    let gateways = [run.start("a", "").await, run.start("b", "").await];
    let send = async |to: &Wiring, logs: &Value| post(to, "secret", "/v1/logs", logs).await;

    let request = log_request(1);
    for gateway in &gateways {
        assert_eq!(send(gateway, &request).await.status(), StatusCode::OK);
    }
    let bus = gateways[0].connect_bus().await.unwrap();
    assert_eq!(stored_telemetry(&bus, "east").await.len(), 1);

    for gateway in &gateways {
        let mut answers = 0;
        let refusal = loop {
            let answer = send(gateway, &log_request(LINES)).await;
            if answer.status() != StatusCode::OK {
                break answer;
            }
            answers += 1;
            assert!(answers <= REQUESTS_MAX, "the bus never became full");
        };
        assert_eq!(refusal.status(), StatusCode::TOO_MANY_REQUESTS);
        assert!(refusal.headers().contains_key("retry-after"));
    }
    // Kubernetes events still have room, even 2 MB of them.
    let reason = json!([{"key": "k8s.event.reason", "value": {"stringValue": "x"}}]);
    for _ in 0..5 {
        let mut events = log_request(LINES);
        let records = &mut events["resourceLogs"][0]["scopeLogs"][0]["logRecords"];
        for record in records.as_array_mut().unwrap() {
            record["attributes"] = reason.clone();
        }
        assert_eq!(send(&gateways[0], &events).await.status(), StatusCode::OK);
    }
    let report = wait_for_report(&bus, Part::Gateway, "bus_full_logs_spans").await;
    assert!(report.failure.is_none(), "{report:?}");
}

#[tokio::test]
#[ignore = "needs nats-server"]
async fn only_the_webhook_token_sends_alerts_and_security_events() {
    let run = Gateways::new();
    run.launcher.write("new/token.webhook", "hook");
    let (new, upgraded) = (run.start("new", "").await, run.start("upgraded", "").await);
    let post = async |to: &Wiring, token: &str, path: &str, body: &Value| {
        let answer = post(to, token, path, body).await;
        (answer.status().as_u16(), answer.text().await.unwrap())
    };

    let alerts = json!({"alerts": [{"status": "firing", "labels": {"alertname": "Down"}}]});
    let event = json!({"rule": "Shell", "priority": "Critical", "output": "a shell", "output_fields": {},
        "time": wall_clock().to_rfc3339()});
    let mut logs = log_request(3);
    let records = &mut logs["resourceLogs"][0]["scopeLogs"][0]["logRecords"];
    records[0]["body"]["stringValue"] = event.to_string().into();
    records[1]["attributes"] = json!([{"key": "alert.status", "value": {"stringValue": "firing"}}]);
    for (gateway, token, may_alert) in [
        (&new, "secret", false),
        (&new, "hook", true),
        (&upgraded, "secret", true),
    ] {
        for (path, body) in [
            ("/alertmanager", &alerts),
            ("/grafana", &alerts),
            ("/falco", &event),
        ] {
            let (status, why) = post(gateway, token, path, body).await;
            assert_eq!(status, if may_alert { 200 } else { 401 }, "{token} {path}");
            assert_eq!(why.contains("ingest.token.webhook"), !may_alert, "{why}");
        }
        let (status, answer) = post(gateway, token, "/v1/logs", &logs).await;
        assert_eq!(status, 200);
        let has_dropped = answer.contains("2 alert_needs_webhook_token");
        assert_eq!(has_dropped, !may_alert, "{answer}");
    }
}
