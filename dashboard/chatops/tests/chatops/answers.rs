//! Tests the replies to alerts: in Grafana and Slack with a mock, and silences with a real
//! Alertmanager.

use super::mock::{MockServer, WAIT_TIMEOUT, http_with_short_backoff};
use super::slack_shape::check_body;
use picket_adapters::clock::wall_clock;
use picket_adapters::in_memory::InMemoryBus;
use picket_chatops::answers::alertmanager::{AlertLabels, AlertmanagerClient};
use picket_chatops::answers::answer_log::AlertReplyLog;
use picket_chatops::answers::answerer::{DiagnosisNotifier, DiagnosisSender, NotifierIntervals};
use picket_chatops::answers::finding::AlertDiagnosis;
use picket_chatops::answers::grafana::GrafanaAnnotations;
use picket_chatops::answers::settings::{GrafanaSettings, SilenceSettings};
use picket_chatops::answers::silence::{
    AlertSilencer, PermissionCheck, SilenceProposal, SilenceProposer,
};
use picket_chatops::answers::silence_requests::{SilenceRequest, SilenceRequestListener};
use picket_chatops::answers::thread::SlackThreadReplier;
use picket_chatops::dashboard_link::DashboardLinks;
use picket_chatops::retry::RetryLimits;
use picket_chatops::slack::client::{SlackClient, SlackTransport};
use picket_core::action::Digest;
use picket_core::ids::{ClusterName, Principal, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus, PortError};
use picket_core::secret::Secret;
use picket_core::time::Timestamp;
use picket_test_kit::eventually_within;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// Returns the record that an agent publishes for an incident opened by an alert.
pub fn incident_from_alert(cause: &str) -> IncidentRecord {
    let anomaly = json!({
        "service": "main/shop/cart", "pod": null, "symptom": "crash_loop", "detector": "alert", "series": "KubePodCrashLooping: cart restarts",
        "score": 10.0, "direction": "up", "value": 1.0, "expected": 0.0, "onset": 1_700_000_000_000_i64, "last_seen": 1_700_000_000_000_i64,
        "peer": null, "object": "KubePodCrashLooping",
    });
    let incident = json!({
        "id": "inc-1", "agent": "sre", "fingerprint": "f", "service": "main/shop/cart", "services": ["main/shop/cart"], "severity": 2,
        "opened_at": 1_700_000_000_000_i64, "onset": 1_700_000_000_000_i64, "updated_at": 1_700_000_000_000_i64, "status": "open",
        "anomalies": [anomaly], "subgraph": [],
    });
    let release = json!({
        "id": "e1", "source": "change", "weight": 6.0, "at": 1_700_000_000_000_i64,
        "text": "cart was changed 5 s before the trouble: version v1 became <b>its</b>",
    });
    let diagnosis = json!({
        "incident": "inc-1", "at": 1_700_000_000_000_i64, "confidence": 0.97, "evidence": [release], "ranking": [], "documents": [], "reasoner": "evidence",
        "verdict": { "verdict": "cause", "cause": cause, "service": "main/shop/cart", "action": null },
        "sentence": "", "latency_ms": 1.0, "cost_usd": 0.0,
    });
    serde_json::from_value(json!({ "incident": incident, "diagnosis": diagnosis })).unwrap()
}

fn sample_diagnosis() -> AlertDiagnosis {
    AlertDiagnosis::from_incident_record(&incident_from_alert("bad_deployment")).unwrap()
}

fn slack_bot_client(mock: &MockServer) -> Arc<SlackClient> {
    Arc::new(SlackClient::new(
        http_with_short_backoff(),
        SlackTransport::bot(Secret::new("xoxb-1"), "C1AB", &mock.url("/api/")).unwrap(),
    ))
}

#[test]
fn alert_name_may_contain_a_colon() {
    let mut finding = sample_diagnosis();
    let anomaly = &mut finding.incident.anomalies[0];
    anomaly.alert = Some("Shop: cart is down".to_owned());
    anomaly.series = "Shop: cart is down: no pod is ready".to_owned();
    assert_eq!(finding.alert_names(), ["Shop: cart is down"]);
}

#[test]
fn diagnosis_requires_alert_and_verdict() {
    let mut record = incident_from_alert("bad_deployment");
    assert_eq!(sample_diagnosis().alert_names(), ["KubePodCrashLooping"]);
    record.incident.anomalies[0].detector = picket_core::anomaly::DetectorKind::Forecast;
    assert_eq!(AlertDiagnosis::from_incident_record(&record), None);
    let mut record = incident_from_alert("bad_deployment");
    record.diagnosis.as_mut().unwrap().verdict = picket_core::diagnosis::Verdict::Abstained {
        why: picket_core::diagnosis::Abstention::UnknownCause,
    };
    assert_eq!(
        AlertDiagnosis::from_incident_record(&record),
        None,
        "there should be no reply while the diagnosis is in progress"
    );
    record.needs_person_since = Some(Timestamp(1));
    assert!(
        AlertDiagnosis::from_incident_record(&record).is_some(),
        "an incident escalated to an operator should get a reply"
    );
}

#[tokio::test]
#[ignore = "needs alertmanager"]
async fn annotates_once_despite_failures_and_restarts() {
    let (mock, bus, folder) = (
        MockServer::start().await,
        InMemoryBus::default(),
        tempfile::tempdir().unwrap(),
    );
    let token_file = folder.path().join("token");
    std::fs::write(&token_file, "\u{feff}glsa_1\r\n").unwrap();
    let settings = GrafanaSettings {
        url: mock.url("/grafana"),
        token_file: token_file.display().to_string(),
    };
    let pace = NotifierIntervals {
        poll_interval: Duration::from_millis(10),
        settle: Duration::from_millis(20),
        failures: RetryLimits {
            base_ms: 10,
            cap_ms: 20,
            attempts: 100,
        },
    };
    let start = || {
        let answer_log =
            Arc::new(AlertReplyLog::open(folder.path().join("answered.json")).unwrap());
        let notes = GrafanaAnnotations::new(http_with_short_backoff(), &settings).unwrap();
        tokio::spawn(DiagnosisNotifier::new(bus.clone(), notes, answer_log, pace).run())
    };
    let publish = async |cause: &str| {
        bus.put(
            "incident.inc-1",
            serde_json::to_vec(&incident_from_alert(cause)).unwrap(),
        )
        .await
        .unwrap()
    };
    let notes = || {
        mock.requests_to("/grafana/api/annotations")
            .into_iter()
            .filter(|sent| sent.body.is_object())
            .collect::<Vec<_>>()
    };
    mock.set_down("/grafana", true);
    publish("bad_deployment").await;
    let first = start();
    mock.wait_for_requests("/grafana/api/annotations", 4).await;
    mock.set_down("/grafana", false);
    eventually_within(WAIT_TIMEOUT, "the annotation is written", async || {
        !notes().is_empty()
    })
    .await;
    eventually_within(WAIT_TIMEOUT, "it is on record", async || {
        folder.path().join("answered.json").exists()
    })
    .await;
    first.abort();
    let _second = start();
    publish("bad_deployment").await;
    publish("memory_leak").await;
    eventually_within(WAIT_TIMEOUT, "the other diagnosis is written", async || {
        notes().len() >= 2
    })
    .await;
    let notes = notes();
    assert_eq!(notes.len(), 2, "{notes:?}");
    assert_eq!(
        (notes[0].bearer.as_deref(), &notes[0].body["time"]),
        (Some("glsa_1"), &json!(1_700_000_000_000_i64))
    );
    let text = notes[0].body["text"].as_str().unwrap();
    assert!(
        text.contains("&lt;b&gt;its&lt;/b&gt;") && text.contains("inc-1"),
        "{text}"
    );
    let tags = notes[0].body["tags"].as_array().unwrap();
    assert!(
        ["picket", "cluster:main", "namespace:shop", "workload:cart"]
            .iter()
            .all(|tag| tags.contains(&json!(tag))),
        "{tags:?}"
    );
}

#[tokio::test]
#[ignore = "needs alertmanager"]
async fn replies_in_alert_thread() {
    let mock = MockServer::start().await;
    mock.script_response(
        "/api/auth.test",
        200,
        None,
        r#"{"ok":true,"bot_id":"B0PICKET"}"#,
    );
    let of_alertmanager = |ts: &str, title: &str| json!({ "ts": ts, "bot_id": "B1", "text": "", "attachments": [{ "title": title }] });
    let messages = json!([
        { "ts": "9.0", "bot_id": "B0PICKET", "text": "cart has a firing alert, KubePodCrashLooping" },
        of_alertmanager("8.0", "[RESOLVED] KubePodCrashLooping (cart shop)"),
        of_alertmanager("7.0", "[FIRING:1] KubePodCrashLooping (search shop)"),
        of_alertmanager("6.0", "[FIRING:1] KubePodCrashLooping (cart shop)"),
        of_alertmanager("5.0", "[FIRING:1] KubePodCrashLoopingOften (cart shop)"),
    ]);
    let replies = SlackThreadReplier::new(
        slack_bot_client(&mock),
        "C9AB",
        DashboardLinks::new("https://picket.example").unwrap(),
    );
    mock.script_response(
        "/api/conversations.history",
        200,
        None,
        r#"{"ok":true,"messages":[]}"#,
    );
    assert!(
        matches!(
            replies.answer(&sample_diagnosis()).await,
            Err(PortError::NotFound { .. })
        ),
        "a missing alert message should be `NotFound`, so that the reply is retried"
    );
    mock.script_response(
        "/api/conversations.history",
        200,
        None,
        &json!({ "ok": true, "messages": messages }).to_string(),
    );
    replies.answer(&sample_diagnosis()).await.unwrap();
    let reply = mock.requests_to("/api/chat.postMessage").remove(0);
    check_body(&reply.body);
    assert_eq!(
        (&reply.body["channel"], &reply.body["thread_ts"]),
        (&json!("C9AB"), &json!("6.0"))
    );
    assert!(
        reply
            .body
            .to_string()
            .contains("https://picket.example/#/incident/inc-1")
    );
}

/// Returns the service of an alert about the first pod of a workload.
pub fn service_for_alert(labels: &AlertLabels, cluster: &ClusterName) -> ServiceId {
    ServiceId::new(
        cluster.clone(),
        "shop",
        labels["pod"].trim_end_matches("-1"),
    )
}

/// A real Alertmanager on loopback.
pub struct AlertmanagerProcess {
    child: Child,
    port: u16,
    _folder: tempfile::TempDir,
}

impl AlertmanagerProcess {
    pub async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("alertmanager.yml");
        std::fs::write(
            &config,
            r#"{"route":{"receiver":"none"},"receivers":[{"name":"none"}]}"#,
        )
        .unwrap();
        let port = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let child = Command::new("prometheus-alertmanager")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!(
                "--storage.path={}",
                folder.path().join("data").display()
            ))
            .args([
                &format!("--web.listen-address=127.0.0.1:{port}"),
                "--cluster.listen-address=",
            ])
            .stderr(Stdio::null())
            .spawn()
            .expect("Debian's prometheus-alertmanager is installed");
        let server = Self {
            child,
            port,
            _folder: folder,
        };
        let until = tokio::time::Instant::now() + WAIT_TIMEOUT;
        while server.get("/-/ready").await.is_none() {
            assert!(
                tokio::time::Instant::now() < until,
                "Alertmanager does not start"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        server
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", self.port)
    }

    /// Fires one alert for each pod.
    pub async fn fire_alerts(&self, pods: &[&str]) {
        let alert = |pod: &&str| json!({ "labels": { "alertname": "KubePodCrashLooping", "namespace": "shop", "pod": pod, "dsn": "db://app:hunter2@db" } });
        let alerts = json!(pods.iter().map(alert).collect::<Vec<_>>()).to_string();
        let post = reqwest::Client::new()
            .post(self.url("/api/v2/alerts"))
            .header("content-type", "application/json")
            .body(alerts);
        assert!(post.send().await.unwrap().status().is_success());
    }

    pub async fn get(&self, path: &str) -> Option<Value> {
        let text = reqwest::get(self.url(path)).await.ok()?.text().await.ok()?;
        Some(serde_json::from_str(&text).unwrap_or_default())
    }
}

impl Drop for AlertmanagerProcess {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

#[tokio::test]
#[ignore = "needs alertmanager"]
async fn silences_only_confirmed_alerts() {
    picket_tls::install();
    let (server, mock, bus, folder) = (
        AlertmanagerProcess::start().await,
        MockServer::start().await,
        InMemoryBus::default(),
        tempfile::tempdir().unwrap(),
    );
    server.fire_alerts(&["cart-1", "search-1"]).await;

    let settings = SilenceSettings {
        cluster: "main".into(),
        url: server.url(""),
        ..SilenceSettings::default()
    };
    let servers = BTreeMap::from([(
        ClusterName::from("main"),
        AlertmanagerClient::new(http_with_short_backoff(), &settings).unwrap(),
    )]);
    let silences = Arc::new(
        AlertSilencer::open(
            folder.path().join("silences.json"),
            servers,
            Arc::new(wall_clock),
        )
        .unwrap(),
    );
    silences.require(Box::new(|by: &str, _: &ServiceId| -> PermissionCheck {
        Box::pin(std::future::ready(match by {
            "human:lee" => Err(PortError::refused("the silence", "lee has no role")),
            _ => Ok(()),
        }))
    }));
    let proposals = SilenceProposer {
        bus: bus.clone(),
        silences: silences.clone(),
        service_of: Arc::new(service_for_alert),
        slack: Some((slack_bot_client(&mock), None)),
        dashboard: DashboardLinks::default(),
        clock: Arc::new(wall_clock),
    };
    proposals.answer(&sample_diagnosis()).await.unwrap();
    check_body(&mock.requests_to("/api/chat.postMessage").remove(0).body);
    let published = || async {
        serde_json::from_slice::<SilenceProposal>(
            &bus.latest("silence.inc-1", 0).await.unwrap()[0].value,
        )
        .unwrap()
    };
    let proposal = published().await;
    let posted = mock.requests_to("/api/chat.postMessage").remove(0).body;
    assert!(!format!("{proposal:?} {posted}").contains("hunter2"));
    assert_eq!(
        proposal
            .alerts
            .iter()
            .map(|labels| labels["pod"].as_str())
            .collect::<Vec<_>>(),
        ["cart-1"]
    );
    assert_eq!(
        server.get("/api/v2/silences").await.unwrap(),
        json!([]),
        "no silence should exist before a user confirms it"
    );

    // In this test, a fake signature consists of the signer's name and the statement.
    let signer_of = |statement: &[u8], signature: &str| -> Result<Principal, String> {
        let (name, signed) = signature.split_once(' ').ok_or("it has another format")?;
        if signed.as_bytes() == statement {
            name.parse()
        } else {
            Err("it is of another statement".to_owned())
        }
    };
    let requests = SilenceRequestListener {
        bus: bus.clone(),
        silences: silences.clone(),
        wall: Arc::new(wall_clock),
        signer_of: Arc::new(signer_of),
    };
    let _follows = tokio::spawn(requests.run());
    let ask = async |digest: Digest, signer: Option<&str>| {
        let at = wall_clock().0;
        let mut request = SilenceRequest {
            incident: "inc-1".into(),
            digest,
            by: "human:max".into(),
            at,
            signature: String::new(),
        };
        let statement = String::from_utf8(request.bytes_to_sign()).unwrap();
        request.signature = signer
            .map(|signer| format!("{signer} {statement}"))
            .unwrap_or_default();
        bus.put(
            "silence-confirmed.inc-1",
            serde_json::to_vec(&request).unwrap(),
        )
        .await
        .unwrap();
    };
    let until = tokio::time::Instant::now() + WAIT_TIMEOUT;
    for (digest, signer, why) in [
        (proposal.digest.clone(), None, "it is not signed"),
        (
            proposal.digest.clone(),
            Some("agent:sre"),
            "agent:sre is not a person",
        ),
        (
            proposal.digest.clone(),
            Some("human:lee"),
            "lee has no role",
        ),
        (
            Digest::of(b"others"),
            Some("human:kim"),
            "the alerts have changed",
        ),
    ] {
        ask(digest, signer).await;
        while !published()
            .await
            .failed
            .is_some_and(|failed| failed.contains(why))
        {
            assert!(
                tokio::time::Instant::now() < until,
                "`{why}` was not reported: {:?}",
                published().await
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(
            server.get("/api/v2/silences").await.unwrap(),
            json!([]),
            "{why}"
        );
    }
    ask(proposal.digest.clone(), Some("human:kim")).await;
    while published().await.silenced_by.as_deref() != Some("human:kim") {
        assert!(
            tokio::time::Instant::now() < until,
            "{:?}",
            published().await
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let silenced = server.get("/api/v2/silences").await.unwrap();
    assert_eq!(
        (
            silenced.as_array().unwrap().len(),
            &silenced[0]["createdBy"]
        ),
        (1, &json!("human:kim")),
        "{silenced}"
    );
    let alerts = server.get("/api/v2/alerts").await.unwrap();
    for alert in alerts.as_array().unwrap() {
        let is_silenced = !alert["status"]["silencedBy"].as_array().unwrap().is_empty();
        assert_eq!(is_silenced, alert["labels"]["pod"] == "cart-1", "{alert}");
    }
    let again = silences
        .confirm(&"inc-1".into(), &proposal.digest, "human:lee")
        .await;
    assert!(matches!(again, Err(PortError::Refused { .. })), "{again:?}");
}
