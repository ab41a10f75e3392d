//! What programs wrote is redacted before it reaches the bus.

use super::CLOCK_START;
use super::requests::{
    gauge, key_values, metrics_request, number_point, request_with_one_log, request_with_one_span,
    resource, string_value,
};
use crate::{
    normalise_alerts, normalise_falco, normalise_logs, normalise_metrics, normalise_samples,
    normalise_traces,
};
use opentelemetry_proto::tonic::trace::v1::span::Event;
use picket_core::redact::Redacted;
use picket_core::signal::{LogRecord, Signal, SignalBatch};
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn received(body: &str, attributes: &[(&str, &str)]) -> LogRecord {
    let mut request = request_with_one_log();
    let resource = request.resource_logs[0].resource.as_mut().unwrap();
    let command = [("process.command_line", "app --password hunter2")];
    resource.attributes.extend(key_values(&command));
    let sent = &mut request.resource_logs[0].scope_logs[0].log_records[0];
    sent.body = Some(string_value(body));
    sent.attributes = key_values(attributes);
    sent.severity_number = 0;
    let (mut batches, _) = normalise_logs(&request, &"east".into(), CLOCK_START);
    let Signal::Log(log) = batches.remove(0).signals.remove(0) else {
        panic!("expected a log record")
    };
    log
}

#[test]
fn log_records_are_redacted_in_the_gateway() {
    let uid = "2a142fae-bc61-4e43-9c2e-0a08aa9e899e";
    let attributes = [
        ("db.password", "hunter2"),
        ("exception.message", "no Customer(Kim hunter, 42)"),
        ("k8s.object.uid", uid),
    ];
    let cut_off = format!("{}app:hunter{}@tcp(db)", "a ".repeat(2040), "2".repeat(50));
    for body in [
        "login failed: password=hunter2 for hunter@example.com",
        "login failed: \x1b[1mpassword\x1b[0m=hunter2",
        &cut_off,
    ] {
        let log = received(body, &attributes);
        let text = serde_json::to_string(&log).unwrap();
        assert!(!text.contains("hunter"), "{text}");
        assert!(log.body.starts_with(&body[..12]), "{text}");
        assert_eq!(log.attributes.value("k8s.object.uid"), Some(uid));
    }
}

#[test]
fn a_structured_line_keeps_its_level_and_message() {
    for (level, message) in [("level", "msg"), ("levelname", "message"), ("lvl", "event")] {
        let body = format!(r#"{{"{level}":"error","user":"Kim","{message}":"out of stock"}}"#);
        let log = received(&body, &[]);
        assert!(
            picket_detection::measure::is_error_log(&log),
            "{}",
            log.body
        );
        assert!(log.body.contains("out of stock") && !log.body.contains("Kim"));
    }
}

/// Returns texts in all forms that logs mask, each with the secret in it. All are made up.
fn planted_secrets() -> Vec<(&'static str, &'static str)> {
    let mut planted = vec![
        ("key AKIAQYLPMN5HHHFPZAM2", "QYLPMN5HHHFPZAM2"),
        ("ghp_0123456789abcdefABCDEF012345", "abcdefABCDEF"),
        (
            "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxMjM0In0.dozjgNry",
            "eyJzdWIi",
        ),
        ("https://api.example/v1?api_key=hunter2", "hunter"),
        ("https://blob.example/a?sv=1&sig=Zm9vYmFy", "Zm9vYmFy"),
        (
            "https://hooks.slack.com/services/T0001/B0001/XXXX",
            "T0001/B0001",
        ),
        ("-----BEGIN RSA PRIVATE KEY-----\nMIIEow\nIBAAKC", "MIIEow"),
        ("Set-Cookie: sid=hunter2; HttpOnly", "hunter"),
        ("q7Zk2LxV9wRb4TnY", "q7Zk2LxV"),
        ("jane@example.com", "jane"),
        ("card 4111 1111 1111 1111", "1111 1111"),
        ("client 203.0.113.7", "203.0.113.7"),
        ("pass\u{200b}word=hun\u{202e}ter2", "ter2"),
    ];
    let samples = include_str!("../../../../core/src/basics/redact/samples.txt");
    for (text, _) in samples.lines().filter_map(|line| line.split_once("  =>  ")) {
        let secrets = ["hun", "Anna", "swordfish", "9f86d081", "8.8.8.8"].into_iter();
        planted.extend(secrets.filter(|s| text.contains(s)).map(|s| (text, s)));
    }
    assert!(planted.len() > 40, "the samples have moved");
    planted
}

/// `send` plants a text, and returns what the gateway would publish.
fn assert_no_secret_leaves(send: impl Fn(&str) -> Vec<SignalBatch>) {
    let mut leaks = Vec::new();
    // The second round meets what the first has cached.
    for (text, secret) in planted_secrets().repeat(2) {
        assert!(!Redacted::new(text).contains(secret), "logs keep {text}");
        let batches = send(text);
        assert!(!batches.is_empty(), "{text}");
        let published = serde_json::to_string(&batches).unwrap();
        if let Some(at) = published.find(secret) {
            let start = published.floor_char_boundary(at.saturating_sub(80));
            leaks.push(published[start..at + secret.len()].to_owned());
        }
    }
    assert!(leaks.is_empty(), "{leaks:#?}");
}

fn signals(batches: Vec<SignalBatch>) -> Vec<Signal> {
    batches
        .into_iter()
        .flat_map(|batch| batch.signals)
        .collect()
}

fn alerts(alerts: &Value) -> Vec<SignalBatch> {
    let body = json!({ "alerts": alerts }).to_string();
    normalise_alerts(body.as_bytes(), &"east".into(), CLOCK_START).unwrap()
}

#[test]
fn no_secret_leaves_in_a_span() {
    let keys = [
        "db.query.text",
        "url.full",
        "url.query",
        "url.path",
        "http.target",
        "http.route",
        "rpc.method",
        "error.type",
        "server.address",
        "messaging.destination.name",
        "http.request.header.authorization",
        "user_agent.original",
        "otel.status_description",
    ];
    let of_resource = ["process.command_line", "k8s.pod.label.note", "deploy.note"];
    // A server's span with a status message, and a client's with an exception.
    for kind in [2, 3] {
        assert_no_secret_leaves(|text| {
            let mut request = request_with_one_span();
            request.resource_spans[0].resource = resource(&of_resource.map(|key| (key, text)));
            let span = &mut request.resource_spans[0].scope_spans[0].spans[0];
            span.kind = kind;
            span.name = text.to_owned();
            span.attributes = key_values(&keys.map(|key| (key, text)));
            span.events = vec![Event {
                name: "exception".into(),
                attributes: key_values(&[("exception.message", text)]),
                ..Event::default()
            }];
            if kind == 2 {
                span.status.as_mut().unwrap().message = text.to_owned();
            }
            normalise_traces(&request, &"east".into(), CLOCK_START).0
        });
    }
}

#[test]
fn a_span_keeps_only_what_picket_reads() {
    let sent = [
        ("db.query.text", "SELECT 1"),
        ("http.response.status_code", "503"),
        ("network.peer.address", "203.0.113.7"),
        ("url.full", "https://stock:8443/items/12345?q=1"),
        ("user_agent.original", "kube-probe/1.35"),
    ];
    let server = [sent[1], ("url.full", "/items/{id}"), sent[4]];
    let client = [
        sent[1],
        sent[2],
        ("url.full", "https://stock:8443"),
        sent[4],
    ];
    for (kind, kept) in [(2, &server[..]), (3, &client[..])] {
        let mut request = request_with_one_span();
        let span = &mut request.resource_spans[0].scope_spans[0].spans[0];
        span.kind = kind;
        span.attributes = key_values(&sent);
        let found = signals(normalise_traces(&request, &"east".into(), CLOCK_START).0);
        let [Signal::Span(span)] = &found[..] else {
            panic!("{found:?}")
        };
        assert_eq!(span.attributes.pairs().collect::<Vec<_>>(), kept);
    }
}

#[test]
fn no_secret_leaves_in_an_alert() {
    assert_no_secret_leaves(|text| {
        let link = "http://prometheus/graph";
        let link = reqwest::Url::parse_with_params(link, [("g0.expr", "up{password=\"hunter\"}")]);
        let annotations = json!({
            "summary": text, "description": text, "runbook_url": text, "Error": text, "other": text,
        });
        alerts(&json!([
            {
                "labels": { "alertname": "Down", "service": text, "instance": text, "note": text },
                "annotations": annotations, "generatorURL": link.unwrap().as_str(),
            },
            { "labels": { "alertname": "DatasourceError" }, "annotations": annotations },
        ]))
    });
}

#[test]
fn alerts_that_differ_only_in_a_secret_stay_two_and_keep_their_workload() {
    let alert = |password: &str| {
        json!({ "labels": {
            "alertname": "Api5xxErrorRateAbove10PercentProd", "db_password": password,
            "namespace": "shop", "pod": "global-config-7d9c5b6f9d-x2x7q",
        }})
    };
    let found = signals(alerts(&json!([alert("hunter1"), alert("hunter2")])));
    assert!(!format!("{found:?}").contains("hunter"));
    let mut detector = picket_detection::Detector::new(Default::default());
    found.iter().for_each(|signal| detector.observe(signal));
    detector.tick(CLOCK_START);
    let anomalies = detector.tick(CLOCK_START.plus_ms(60_000));
    let [anomaly] = &anomalies[..] else {
        panic!("{anomalies:?}")
    };
    assert_eq!(anomaly.service.to_string(), "east/shop/global-config");
    assert_eq!(
        anomaly.alert_name(),
        Some("Api5xxErrorRateAbove10PercentProd")
    );
    assert_eq!(anomaly.value, 2.0, "the number of alerts that fire");
}

#[test]
fn no_secret_leaves_in_an_event_of_falco() {
    let falco =
        |body: String| normalise_falco(body.as_bytes(), &"east".into(), CLOCK_START).unwrap();
    let event = |text: &str| {
        json!({
            "rule": "Basic Interactive Reconnaissance", "priority": "Critical", "output": text,
            "output_fields": {
                "proc.cmdline": text, "proc.env": text, "fd.name": text, "proc.args": "-phunter",
                "k8s.ns.name": "shop", "k8s.pod.name": "global-config-7d9c5b6f9d-x2x7q",
            },
        })
        .to_string()
    };
    assert_no_secret_leaves(|text| falco(event(text)));
    assert_no_secret_leaves(|text| {
        let line = text.replace('\n', " ");
        falco(format!(
            "13:53:31.726060287: Warning A shell | k8s.ns=shop command= {line}"
        ))
    });
    assert_no_secret_leaves(|text| {
        let mut request = request_with_one_log();
        request.resource_logs[0].scope_logs[0].log_records[0].body =
            Some(string_value(&event(text)));
        normalise_logs(&request, &"east".into(), CLOCK_START).0
    });

    let found = signals(falco(event("mysql -phunter2")));
    let [Signal::Event(event)] = &found[..] else {
        panic!("{found:?}")
    };
    assert_eq!(event.rule, "Basic Interactive Reconnaissance");
    assert_eq!(
        event.resource.pod.as_deref(),
        Some("global-config-7d9c5b6f9d-x2x7q")
    );
    assert_eq!(event.fields["proc.cmdline"], "mysql -p[redacted: password]");
}

fn samples(name: &str, key: &str, values: &[&str]) -> Vec<SignalBatch> {
    let sample = |value: &&str| {
        let labels = [("__name__", name), (key, *value)].map(|(k, v)| (k.to_owned(), v.to_owned()));
        (BTreeMap::from(labels), CLOCK_START, 1.0)
    };
    normalise_samples(values.iter().map(sample), &"east".into())
}

#[test]
fn no_secret_leaves_in_a_label_of_a_metric() {
    assert_no_secret_leaves(|text| samples("up", "note", &[text]));
    assert_no_secret_leaves(|text| {
        let points = vec![number_point(1.0, &[("note", text)])];
        let request = metrics_request(vec![gauge("queue.length", points)]);
        normalise_metrics(&request, &"east".into(), CLOCK_START).0
    });
}

#[test]
fn series_that_differ_only_in_a_secret_stay_two_and_ids_stay() {
    let values = |name: &str, key: &str, sent: &[&str]| -> Vec<String> {
        let value = |signal: Signal| match signal {
            Signal::Metric(point) => point.attributes[key].clone(),
            other => panic!("{other:?}"),
        };
        signals(samples(name, key, sent))
            .into_iter()
            .map(value)
            .collect()
    };
    let found = values("up", "secret", &["hunter1", "hunter2", "hunter1"]);
    assert!(found[0] != found[1] && found[0] == found[2], "{found:?}");
    assert!(!found.concat().contains("hunter"), "{found:?}");

    assert_eq!(values("kube_secret_info", "secret", &["db"]), ["db"]);
    let ids = [
        "2a142fae-bc61-4e43-9c2e-0a08aa9e899e",
        "containerd://9f86d081884c7d659a2feaa0c55ad015",
        "ghcr.io/shop/global-payments:1.2@sha256:9f86d081884c7d659a2feaa0c55ad015",
        "/oteldemo.v1.CartService/GetCartItemsV2",
        "203.0.113.7:9100",
    ];
    assert_eq!(values("up", "id", &ids), ids);
}
