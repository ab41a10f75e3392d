//! Tests two gateways on one bus, up to its capacity.

use crate::run::{free_port, program_path};
use picket::commands::local_mesh::Supervisor;
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_adapters::clock::{RunClock, wall_clock};
use picket_core::parts::{Part, PartReport};
use picket_core::ports::{Bus as _, Subscription};
use picket_test_kit::eventually;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::path::Path;

const STREAM_BYTES: usize = 16 << 20;
/// These lines make one batch of 400 kB. The batches of a larger request would share one deadline,
/// which a busy machine misses.
const LINES: usize = 100;
/// The stream cannot hold more requests than this.
const REQUESTS_MAX: usize = STREAM_BYTES / (LINES * 4_000);

/// Starts a gateway whose bus has the smallest telemetry stream. Returns its HTTP address.
fn start_gateway(dir: &Path, nats_url: &str) -> (Supervisor, String) {
    for folder in ["logs", "pids"] {
        std::fs::create_dir_all(dir.join(folder)).unwrap();
    }
    let address = format!("127.0.0.1:{}", free_port());
    std::fs::write(dir.join("token"), "secret").unwrap();
    let config = json!({"mesh": {
        "nats_url": nats_url,
        "nats": {"telemetry_max_bytes": STREAM_BYTES},
        "otlp_grpc_listen": format!("127.0.0.1:{}", free_port()),
        "otlp_http_listen": address,
        "clusters": [{"name": "east", "ingest_token_file": dir.join("token")}],
    }});
    std::fs::write(dir.join("picket.yaml"), config.to_string()).unwrap();
    let clock = (CLOCK_VARIABLE, RunClock::real().to_env_string());
    let mut supervisor = Supervisor::with_program(program_path("picket"), dir, clock);
    supervisor.start("gateway", &["gateway"]).unwrap();
    (supervisor, address)
}

/// Returns text that neither compression nor redaction makes much shorter. Random hex would be masked.
pub fn random_line(bytes: usize) -> String {
    let ideograph = |_| rand::random_range('\u{4e00}'..='\u{9fff}');
    (0..bytes / 3).map(ideograph).collect()
}

/// Returns a request with random lines of 4 kB.
pub fn log_request(lines: usize) -> Value {
    let record = |_| {
        let line = random_line(4_000);
        json!({"timeUnixNano": format!("{}000000", wall_clock().0), "body": {"stringValue": line}})
    };
    let service = json!({"key": "service.name", "value": {"stringValue": "web"}});
    let records: Vec<_> = (0..lines).map(record).collect();
    json!({"resourceLogs": [{"resource": {"attributes": [service]}, "scopeLogs": [{"logRecords": records}]}]})
}

#[tokio::test]
#[ignore = "needs nats-server"]
async fn gateways_store_a_retry_once_and_keep_room_in_a_flood_of_logs() {
    picket_tls::install();
    let folder = tempfile::tempdir().unwrap();
    let nats = picket_nats::server::spawn(&folder.path().join("nats"), 0).unwrap();
    let gateways = ["a", "b"].map(|name| start_gateway(&folder.path().join(name), &nats.url()));
    let client = reqwest::Client::new();
    let post = async |address: &str, request: &Value| {
        let post = client.post(format!("http://{address}/v1/logs"));
        post.bearer_auth("secret").json(request).send().await
    };

    let request = log_request(1);
    for (_, address) in &gateways {
        let answer = eventually("a gateway", async || post(address, &request).await.ok()).await;
        assert_eq!(answer.status(), StatusCode::OK);
    }
    let wiring = Wiring::load(&folder.path().join("a/picket.yaml")).unwrap();
    let bus = wiring.connect_bus().await.unwrap();
    let all = Subscription {
        durable: "test".to_owned(),
        filter: "telemetry.east.>".to_owned(),
    };
    assert_eq!(bus.pull(&all, 10, 1_000).await.unwrap().len(), 1);

    for (_, address) in &gateways {
        let mut answers = 0;
        let refusal = loop {
            let answer = post(address, &log_request(LINES)).await.unwrap();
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
        let answer = post(&gateways[0].1, &events).await.unwrap();
        assert_eq!(answer.status(), StatusCode::OK);
    }
    let report = eventually("the report from which the page learns it", async || {
        let report = bus.get(&Part::Gateway.topic(), 0).await.ok()??;
        let report = String::from_utf8(report.value).ok()?;
        report.contains("bus_full_logs_spans").then_some(report)
    });
    let report: PartReport = serde_json::from_str(&report.await).unwrap();
    assert!(report.failure.is_none(), "{report:?}");
}

#[tokio::test]
#[ignore = "needs nats-server"]
async fn only_the_webhook_token_sends_alerts_and_security_events() {
    picket_tls::install();
    let folder = tempfile::tempdir().unwrap();
    let nats = picket_nats::server::spawn(&folder.path().join("nats"), 0).unwrap();
    let (new, upgraded) = (folder.path().join("new"), folder.path().join("upgraded"));
    std::fs::create_dir(&new).unwrap();
    std::fs::write(new.join("token.webhook"), "hook").unwrap();
    let gateways = [new, upgraded].map(|dir| start_gateway(&dir, &nats.url()));
    let post = async |address: &str, token: &str, path: &str, body: &Value| {
        let send = async || {
            let request = reqwest::Client::new().post(format!("http://{address}{path}"));
            request.bearer_auth(token).json(body).send().await.ok()
        };
        let answer = eventually("a gateway", send).await;
        (answer.status().as_u16(), answer.text().await.unwrap())
    };

    let alerts = json!({"alerts": [{"status": "firing", "labels": {"alertname": "Down"}}]});
    let event = json!({"rule": "Shell", "priority": "Critical", "output": "a shell", "output_fields": {},
        "time": wall_clock().to_rfc3339()});
    let mut logs = log_request(3);
    let records = &mut logs["resourceLogs"][0]["scopeLogs"][0]["logRecords"];
    records[0]["body"]["stringValue"] = event.to_string().into();
    records[1]["attributes"] = json!([{"key": "alert.status", "value": {"stringValue": "firing"}}]);
    for (address, token, may_alert) in [
        (&gateways[0].1, "secret", false),
        (&gateways[0].1, "hook", true),
        (&gateways[1].1, "secret", true),
    ] {
        for (path, body) in [
            ("/alertmanager", &alerts),
            ("/grafana", &alerts),
            ("/falco", &event),
        ] {
            let (status, why) = post(address, token, path, body).await;
            assert_eq!(status, if may_alert { 200 } else { 401 }, "{token} {path}");
            assert_eq!(why.contains("ingest.token.webhook"), !may_alert, "{why}");
        }
        let (status, answer) = post(address, token, "/v1/logs", &logs).await;
        assert_eq!(status, 200);
        assert_eq!(
            answer.contains("2 alert_needs_webhook_token"),
            !may_alert,
            "{answer}"
        );
    }
}
