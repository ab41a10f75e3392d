//! Tests Alertmanager and Grafana webhook messages taken from their documentation and from bug
//! reports.

use super::client::{AUTH, JSON, post, post_with, send};
use super::{CLOCK_START, published_signals, start_gateway_on_bus, start_gateway_on_full_bus};
use crate::RejectionReason;
use picket_core::signal::{LogRecord, Signal};
use reqwest::Method;
use serde_json::json;

/// Sends a message and returns the resulting log records.
async fn post_and_read_records(path: &str, body: impl Into<Vec<u8>>) -> Vec<LogRecord> {
    let (gateway, bus) = start_gateway_on_bus().await;
    let body: Vec<u8> = body.into();
    let answer = post(&gateway, path, JSON, body).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    let got = published_signals(&bus, "telemetry.east.>")
        .await
        .into_iter();
    got.map(|signal| {
        if let Signal::Log(log) = signal {
            log
        } else {
            panic!("{signal:?}")
        }
    })
    .collect()
}

fn service_ids(records: &[LogRecord]) -> Vec<String> {
    records
        .iter()
        .map(|record| record.resource.service.to_string())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn parses_alerts_from_bug_reports() {
    let cases =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/cases");
    for (case, service) in [
        ("01-alert-about-a-nodes-disk", "east//Node/10.0.0.21"),
        ("02-alert-with-exported-labels", "east/alerts-c/checkout"),
        ("03-alert-with-null-annotations", "east/alerts-e/cart"),
        ("05-critical-alert-without-effect", "east/alerts-a/cart"),
    ] {
        let got = post_and_read_records(
            "/alertmanager",
            std::fs::read(cases.join(case).join("alert.json")).unwrap(),
        )
        .await;
        assert_eq!(service_ids(&got), [service], "{case}");
        assert_eq!(
            (got[0].severity, got[0].attributes["alert.status"].as_str()),
            (21, "firing"),
            "{case}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parses_alertmanager_group() {
    let alert = |status: &str, pod: &str, severity: &str| {
        json!({
            "status": status,
            "labels": { "alertname": "KubePodNotReady", "namespace": "shop", "pod": pod, "severity": severity, "prometheus": "monitoring/k8s" },
            "annotations": { "summary": "Pod is not ready", "description": "", "runbook_url": "https://runbooks.example/kubepodnotready" },
            "startsAt": "2023-11-14T22:10:00.123Z",
            "endsAt": if status == "firing" { "0001-01-01T00:00:00Z" } else { "2023-11-14T22:12:00Z" },
            "generatorURL": "http://prometheus:9090/graph?g0.expr=sum+by%28pod%29+%28kube_pod_status_ready%29+%3C+1&g0.tab=1",
            "fingerprint": format!("f-{pod}"),
        })
    };
    let message = json!({
        "receiver": "picket", "status": "firing", "groupLabels": { "namespace": "shop" }, "commonLabels": {}, "commonAnnotations": {},
        "externalURL": "http://alertmanager:9093", "version": "4", "groupKey": "{}:{namespace=\"shop\"}", "truncatedAlerts": 0,
        "alerts": [alert("firing", "cart-7d4b9c6f5-x2x9k", "warning"), alert("resolved", "db-0", "critical")],
    });
    let got = post_and_read_records("/alertmanager", message.to_string()).await;
    assert_eq!(
        service_ids(&got),
        ["east/shop/cart", "east/shop/StatefulSet/db"]
    );
    assert_eq!(
        got.iter().map(|record| record.severity).collect::<Vec<_>>(),
        [13, 9]
    );
    let runbook = "https://runbooks.example/kubepodnotready";
    let expression = "sum by(pod) (kube_pod_status_ready) < 1";
    for (record, key, value) in [
        (&got[0], "alert.expression", Some(expression)),
        (&got[0], "alert.annotation.runbook_url", Some(runbook)),
        (&got[0], "alert.starts_at", Some("1699999800123")),
        (&got[0], "alert.ends_at", None),
        (&got[1], "alert.ends_at", Some("1699999920000")),
        (&got[1], "alert.status", Some("resolved")),
    ] {
        assert_eq!(record.attributes.value(key), value, "{key}");
    }
    assert_eq!(got[0].body, "Pod is not ready");
    assert_eq!(got[0].at, CLOCK_START, "should be timestamped on arrival");
}

#[tokio::test(flavor = "multi_thread")]
async fn parses_grafana_message() {
    let message = json!({
        "receiver": "picket", "status": "firing", "orgId": 1, "version": "1", "groupKey": "{}:{}", "truncatedAlerts": 0,
        "title": "[FIRING:2]", "state": "alerting", "message": "**Firing**",
        "alerts": [
            {
                "status": "firing", "labels": { "alertname": "High memory usage", "team": "blue", "grafana_folder": "Shop" },
                "annotations": { "summary": "Memory is high" }, "startsAt": "2021-10-12T09:51:03.157076+02:00", "endsAt": "0001-01-01T00:00:00Z",
                "generatorURL": "https://grafana.example/alerting/1afz29v7z/edit", "fingerprint": "c6eadffa33fcdf37", "dashboardURL": "",
                "panelURL": "", "values": { "B": 44.2, "C": 1 }, "valueString": "[ var='B' labels={} value=44.2 ]",
            },
            { "status": "firing", "labels": { "alertname": "Slow", "k8s_namespace_name": "shop", "k8s_deployment_name": "cart", "priority": "P1" } },
        ],
    });
    for path in ["/grafana", "/alertmanager"] {
        let got = post_and_read_records(path, message.to_string()).await;
        assert_eq!(
            service_ids(&got),
            ["east//Alert/High memory usage", "east/shop/cart"],
            "{path}"
        );
        assert_eq!(
            (got[0].severity, got[1].severity),
            (17, 21),
            "the default severity, and one from the label `priority`"
        );
    }
    let (gateway, bus) = start_gateway_on_bus().await;
    let body = message.to_string();
    let answer = send(&gateway, Method::PUT, "/grafana", &[AUTH], body).await;
    assert_eq!(answer.status, 200);
    assert_eq!(published_signals(&bus, "telemetry.east.>").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_null_missing_and_unknown_fields() {
    let got = post_and_read_records(
        "/alertmanager",
        r#"{"version":4,"groupKey":null,"alerts":[
            {"status":null,"labels":{"alertname":"A","deployment":"cart","namespace":null,"shard":7},"annotations":null,"startsAt":null,"endsAt":null},
            {"labels":{"alertname":"A","deployment":"cart"},"startsAt":"2023-11-14T22:00:00Z","endsAt":"2023-11-14T22:01:00Z","new":{"x":[1]}},
            {"labels":null}]}"#,
    )
    .await;
    let status: Vec<_> = got
        .iter()
        .map(|record| record.attributes["alert.status"].as_str())
        .collect();
    assert_eq!(
        (service_ids(&got), status),
        (
            vec!["east//cart".into(), "east//cart".into(), "east//".into()],
            vec!["firing", "resolved", "firing"]
        )
    );
    assert_eq!(got[0].attributes["alert.label.shard"], "7");
    assert_ne!(
        got[0].attributes["alert.fingerprint"], got[1].attributes["alert.fingerprint"],
        "alerts with different labels should get different fingerprints"
    );
    for empty in [
        r#"{"version":"4","alerts":null}"#,
        r#"{"version":"4","alerts":[]}"#,
    ] {
        assert!(
            post_and_read_records("/alertmanager", empty)
                .await
                .is_empty()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn error_response_explains_invalid_webhook() {
    let (gateway, _bus) = start_gateway_on_bus().await;
    for (body, cause) in [
        ("", "the body is not valid JSON"),
        ("{\"version\":\"4\",\n \"alerts\": [}", "line 2 column 13"),
        ("[]", "expected one message"),
        (r#"{"version":"4"}"#, "`alerts` is missing"),
        (
            r#"{"version":"3","alerts":[]}"#,
            "version `3` is not supported",
        ),
        (r#"{"alerts":7}"#, "`alerts` is not a list"),
        (r#"{"alerts":[{},7]}"#, "alert 2 of the message"),
    ] {
        let answer = post_with(&gateway, "/alertmanager", &[AUTH], body).await;
        answer.assert_says(400, cause);
    }
    let answer = post_with(&gateway, "/alertmanager", &[], "{}").await;
    answer.assert_says(401, "basic authentication");
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_gateway_asks_sender_to_retry() {
    let busy = start_gateway_on_full_bus().await;
    for path in ["/alertmanager", "/grafana"] {
        let body = r#"{"alerts":[{"labels":{"alertname":"A"}}]}"#;
        let answer = post_with(&busy, path, &[AUTH], body).await;
        assert_eq!(answer.status, 503, "{path}");
        assert_eq!(answer.header("retry-after"), Some("3"), "{path}");
    }
    assert_eq!(busy.rejections().count_for(RejectionReason::Full), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_other_text_encodings() {
    let text = r#"{"alerts":[{"labels":{"alertname":"Überlast","deployment":"cart"}}]}"#;
    let clean = post_and_read_records("/alertmanager", text).await;
    let wide: Vec<u8> = "\u{feff}"
        .encode_utf16()
        .chain(text.encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    let old_ends = text.replace(',', ",\r");
    for body in [
        format!("\u{feff}{text}").into_bytes(),
        wide,
        old_ends.into_bytes(),
    ] {
        assert_eq!(post_and_read_records("/alertmanager", body).await, clean);
    }
}

#[test]
fn rules_of_a_failing_data_source_are_one_incident_until_all_are_resolved() {
    use picket_detection::{Correlator, Detector};
    let case = include_str!(
        "../../../../../tests/fixtures/cases/74-grafana-loses-its-data-source/alert.json"
    );
    let case: serde_json::Value = serde_json::from_str(case).unwrap();
    for (name, text) in [
        ("DatasourceError", "connection refused"),
        ("DatasourceNoData", "no result for the rule"),
    ] {
        let mut detector = Detector::new(Default::default());
        let mut correlator = Correlator::new(Default::default(), "east".into());
        let mut now = CLOCK_START;
        let mut send = |status: &str, services: &[serde_json::Value]| {
            let alert = |service: &serde_json::Value| {
                let alert = case["alert"].to_string();
                let alert = alert.replace("SERVICE", service.as_str().unwrap());
                let mut alert: serde_json::Value = serde_json::from_str(&alert).unwrap();
                alert["labels"]["alertname"] = name.into();
                if name == "DatasourceNoData" {
                    alert["annotations"]["Error"].take();
                }
                alert
            };
            let alerts: Vec<_> = services.iter().map(alert).collect();
            let body = json!({ "status": status, "alerts": alerts }).to_string();
            for batch in crate::normalise_alerts(body.as_bytes(), &"east".into(), now).unwrap() {
                batch
                    .signals
                    .iter()
                    .for_each(|signal| detector.observe(signal));
            }
            for _ in 0..240 {
                now = now.plus_ms(5_000);
                correlator.ingest(&detector.tick(now), &Default::default(), None, now, now);
            }
            correlator.open_incidents().cloned().collect::<Vec<_>>()
        };
        let services = case["services"].as_array().unwrap();
        let open = send("firing", services);
        let [incident] = &open[..] else {
            panic!("{open:?}")
        };
        assert_eq!(incident.service.to_string(), "east//DataSource/prom-main");
        assert_eq!(incident.services.len(), 1);
        assert_eq!(incident.severity, picket_core::severity::Severity::Two);
        let told = &incident.anomalies[0].series;
        assert!(
            told.contains(text) && !told.contains("fails more"),
            "{told}"
        );

        assert_eq!(send("resolved", &services[1..]).len(), 1);
        assert!(send("resolved", &services[..1]).is_empty());
    }
}
