//! Tests all routes by which Falco events reach the gateway.

use super::client::{AUTH, JSON, post_with};
use super::{CLOCK_START, config_with, published_signals, serve_on_bus, start_gateway_on_bus};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use picket_core::signal::{SecurityEvent, Signal};
use picket_core::time::Timestamp;
use serde_json::{Value, json};

async fn published_events(
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<reqwest::Body>,
) -> Vec<SecurityEvent> {
    let (gateway, bus) = start_gateway_on_bus().await;
    let answer = post_with(&gateway, path, headers, body).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    let got = published_signals(&bus, "telemetry.east.*.events")
        .await
        .into_iter();
    got.map(|signal| {
        if let Signal::Event(event) = signal {
            event
        } else {
            panic!("{signal:?}")
        }
    })
    .collect()
}

fn sample_event() -> Value {
    json!({
        "uuid": "b6f6c1a5", "hostname": "worker-3", "priority": "Notice", "rule": "Terminal shell in container", "source": "syscall",
        "output": "12:00:00.123456789: Notice A shell was spawned in a container with an attached terminal | proc_exepath=/bin/bash",
        "tags": ["T1059", "container", "maturity_stable", "mitre_execution", "shell"], "time": "2024-02-29T12:00:00.123456789Z",
        "output_fields": {
            "container.id": "4c79f2d1ee3b", "container.image.repository": "shop/cart", "container.name": "cart", "evt.time": 1_709_208_000_123_456_789_u64,
            "k8s.ns.name": "shop", "k8s.pod.name": "cart-7d4b9c6f5-x2x9k", "proc.tty": 34816, "user.loginuid": -1, "fd.name": null,
        },
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_any_content_type_and_priority() {
    for priority in [
        "Emergency",
        "Alert",
        "Critical",
        "Error",
        "Warning",
        "Notice",
        "Informational",
        "Debug",
    ] {
        let mut sent = sample_event();
        sent["priority"] = priority.into();
        // The content types of newer Falco, older Falco, and libcurl's default.
        for content_type in [
            Some("application/json"),
            Some("text/plain"),
            Some("application/x-www-form-urlencoded"),
            None,
        ] {
            let headers: Vec<_> = [AUTH]
                .into_iter()
                .chain(content_type.map(|name| ("content-type", name)))
                .collect();
            let got = published_events("/falco", &headers, sent.to_string()).await;
            assert_eq!(
                (
                    got.len(),
                    got[0].priority.as_str(),
                    got[0].resource.service.to_string().as_str()
                ),
                (1, priority, "east/shop/cart")
            );
            assert_eq!(got[0].resource.attributes["container.id"], "4c79f2d1ee3b");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn text_output_is_read_line_by_line() {
    let body = "13:53:31.726060287: Warning Sensitive file opened for reading (user=root \
                container=4c79f2d1ee3b k8s.ns=shop k8s.pod=db-0)\n13:53:32.000000001: Notice A \
                shell was spawned | k8s_ns_name=shop k8s_pod_name=cart-7d4b9c6f5-x2x9k\n";
    let got = published_events("/falco", &[AUTH, ("content-type", "text/plain")], body).await;
    let said: Vec<_> = got
        .iter()
        .map(|e| {
            (
                e.rule.as_str(),
                e.priority.as_str(),
                e.resource.service.name.as_str(),
            )
        })
        .collect();
    assert_eq!(
        said,
        [
            (
                "Sensitive file opened for reading",
                "Warning",
                "StatefulSet/db"
            ),
            ("A shell was spawned", "Notice", "cart")
        ]
    );
    assert!(got[0].at >= CLOCK_START);
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_token_as_basic_auth_password() {
    let (gateway, _bus) = start_gateway_on_bus().await;
    for (pair, status) in [
        ("falco:east-token", 200),
        (":east-token", 200),
        ("east-token:", 401),
        ("falco:wrong", 401),
        ("east-token", 401),
    ] {
        let value = format!("Basic {}", STANDARD.encode(pair));
        let (headers, body) = ([("authorization", &*value)], sample_event().to_string());
        let answer = post_with(&gateway, "/falco", &headers, body).await;
        assert_eq!(answer.status, status, "{pair}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ignores_byte_order_mark_in_token() {
    let (gateway, _bus) = serve_on_bus(config_with("\u{feff}0123456789abcdef")).await;
    let headers = [("authorization", "Bearer 0123456789abcdef")];
    let answer = post_with(&gateway, "/falco", &headers, sample_event().to_string()).await;
    assert_eq!(answer.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn extracts_events_from_collector_logs() {
    let logs = |record: Value| {
        let resource = json!({ "attributes": [{ "key": "k8s.pod.name", "value": { "stringValue": "falco-x2x9k" } }] });
        json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": [record] }] }] }).to_string()
    };
    let headers = [AUTH, ("content-type", JSON)];
    let string = |text: &str| json!({ "stringValue": text });
    let pair = |key: &str, value: Value| json!({ "key": key, "value": value });
    // The output of the Collector's `json_parser`.
    let parsed = [
        pair("rule", string("Terminal shell in container")),
        pair("priority", string("Notice")),
        pair("time", string("2024-02-29T12:00:00.123456789Z")),
        pair(
            "output",
            string("12:00:00.123456789: Notice A shell was spawned"),
        ),
        pair(
            "tags",
            json!({ "arrayValue": { "values": [string("shell"), string("mitre_execution")] } }),
        ),
        pair(
            "output_fields",
            json!({ "kvlistValue": { "values": [pair("k8s.ns.name", string("shop")), pair("k8s.pod.name", string("cart-7d4b9c6f5-x2x9k"))] } }),
        ),
    ];
    for record in [
        json!({ "body": string(&sample_event().to_string()) }),
        json!({ "body": string("a line"), "attributes": parsed }),
        json!({ "body": { "kvlistValue": { "values": parsed } } }),
        json!({ "body": string("12:00:00.123456789: Notice Terminal shell in container (k8s.ns=shop k8s.pod=cart-7d4b9c6f5-x2x9k)") }),
    ] {
        let is_line = record["body"]["stringValue"]
            .as_str()
            .is_some_and(|line| line.starts_with("12:"));
        let got = published_events("/v1/logs", &headers, logs(record.clone())).await;
        let [event] = &got[..] else {
            panic!("{record}: {got:?}")
        };
        assert_eq!(
            (
                event.resource.service.to_string().as_str(),
                event.rule.as_str()
            ),
            ("east/shop/cart", "Terminal shell in container"),
            "{record}"
        );
        assert!(
            is_line
                || (event.at == Timestamp(1_709_208_000_123)
                    && event.fields["tags"].contains("mitre_execution")),
            "{event:?}"
        );
    }
    for line in [
        "a rule has a priority and an output",
        r#"{"rule":1}"#,
        "12:00:00: Error in a log",
        r#"{"rule":"","priority":"x","output":""}"#,
    ] {
        let body = logs(json!({ "body": string(line) }));
        let got = published_events("/v1/logs", &headers, body).await;
        assert!(got.is_empty(), "{line}");
    }
    let _: ExportLogsServiceRequest = serde_json::from_str(&logs(json!({}))).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn ignores_null_tags() {
    let data = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures");
    let got = published_events(
        "/falco",
        &[AUTH],
        std::fs::read(data.join("cases/24-falco-event-with-null-tags/event.json")).unwrap(),
    )
    .await;
    assert_eq!(
        (
            got[0].resource.service.to_string().as_str(),
            got[0].fields.get("tags")
        ),
        ("east/falco-a/cart", None)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn error_response_explains_invalid_event() {
    let (gateway, _bus) = start_gateway_on_bus().await;
    for (body, cause) in [
        ("", "the body is empty"),
        ("hello", "`TIME: PRIORITY TEXT`"),
        ("{\"rule\": }", "line 1 column 10"),
        (r#"{"priority":"Warning"}"#, "has no `rule`"),
        (r#"{"rule":"r","time":"soon"}"#, "`time` is `soon`"),
    ] {
        let answer = post_with(&gateway, "/falco", &[AUTH], body).await;
        answer.assert_says(400, cause);
    }
}
