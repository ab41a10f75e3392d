//! Tests the replies to alerts: in Grafana and Slack with a mock, and silences with a real
//! Alertmanager.

use super::entries::dashboard_links;
use super::mock::{POSTS, SHORT_BACKOFF, http_with_short_backoff, local_client, mock_channels};
use super::notifier::Setup;
use super::slack_shape::{assert_says, check_body};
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
use picket_test_kit::http::{HttpMock, response};
use picket_test_kit::{eventually, free_address};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

pub const QUICK_PACE: NotifierIntervals = NotifierIntervals {
    poll_interval: Duration::from_millis(10),
    settle: Duration::from_millis(20),
    failures: RetryLimits {
        attempts: 100,
        ..SHORT_BACKOFF
    },
};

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

pub async fn publish(bus: &InMemoryBus, record: &IncidentRecord) {
    let topic = format!("incident.{}", record.incident.id);
    let json = serde_json::to_vec(record).unwrap();
    bus.put(&topic, json).await.unwrap();
}

fn sample_diagnosis() -> AlertDiagnosis {
    AlertDiagnosis::from_incident_record(&incident_from_alert("bad_deployment")).unwrap()
}

fn slack_bot_client(mock: &HttpMock) -> Arc<SlackClient> {
    Arc::new(SlackClient::new(
        http_with_short_backoff(),
        SlackTransport::bot(Secret::new("xoxb-1"), "C1AB", &mock.url("/api/")).unwrap(),
    ))
}

#[test]
fn alert_name_may_contain_a_colon() {
    let mut finding = sample_diagnosis();
    let anomaly = &mut finding.incident.anomalies[0];
    anomaly.alert = Some("Shop: cart is down".into());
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
async fn annotates_once_despite_failures_and_restarts() {
    const ANNOTATIONS: &str = "/grafana/api/annotations";
    let (setup, bus) = (Setup::new().await, InMemoryBus::default());
    let mock = &setup.mock;
    let settings = GrafanaSettings {
        url: mock.url("/grafana"),
        token_file: setup.write("token", "\u{feff}glsa_1\r\n"),
    };
    let log = setup.path("answered.json");
    let start = || {
        let log = Arc::new(AlertReplyLog::open(log.clone()).unwrap());
        let notes = GrafanaAnnotations::new(http_with_short_backoff(), &settings).unwrap();
        tokio::spawn(DiagnosisNotifier::new(bus.clone(), notes, log, QUICK_PACE).run())
    };
    let wait_for_notes = async |count: usize| {
        eventually("the annotations are written", async || {
            let mut notes = mock.requests(ANNOTATIONS).await;
            notes.retain(|sent| sent.body.is_object());
            (notes.len() >= count).then_some(notes)
        })
        .await
    };
    mock.set_down("/grafana", true);
    publish(&bus, &incident_from_alert("bad_deployment")).await;
    let first = start();
    mock.wait_for(ANNOTATIONS, 4).await;
    mock.set_down("/grafana", false);
    wait_for_notes(1).await;
    eventually("it is on record", async || log.exists()).await;
    first.abort();
    let _second = start();
    publish(&bus, &incident_from_alert("bad_deployment")).await;
    publish(&bus, &incident_from_alert("memory_leak")).await;
    let notes = wait_for_notes(2).await;
    assert_eq!(notes.len(), 2, "{notes:?}");
    assert_eq!(notes[0].headers["authorization"], "Bearer glsa_1");
    let note = &notes[0].body;
    assert_eq!(note["time"], 1_700_000_000_000_i64);
    assert_says(&note["text"], &["&lt;b&gt;its&lt;/b&gt;", "inc-1"]);
    let tags = note["tags"].as_array().unwrap();
    for tag in ["picket", "cluster:main", "namespace:shop", "workload:cart"] {
        assert!(tags.contains(&json!(tag)), "{tags:?}");
    }
}

#[tokio::test]
async fn replies_in_alert_thread() {
    let mock = mock_channels().await;
    let own = response(200, json!({ "ok": true, "bot_id": "B0PICKET" }));
    mock.answer_once("/api/auth.test", own).await;
    let of_alertmanager = |ts: &str, title: &str| json!({ "ts": ts, "bot_id": "B1", "text": "", "attachments": [{ "title": title }] });
    let messages = json!([
        { "ts": "9.0", "bot_id": "B0PICKET", "text": "cart has a firing alert, KubePodCrashLooping" },
        of_alertmanager("8.0", "[RESOLVED] KubePodCrashLooping (cart shop)"),
        of_alertmanager("7.0", "[FIRING:1] KubePodCrashLooping (search shop)"),
        of_alertmanager("6.0", "[FIRING:1] KubePodCrashLooping (cart shop)"),
        of_alertmanager("5.0", "[FIRING:1] KubePodCrashLoopingOften (cart shop)"),
    ]);
    for messages in [json!([]), messages] {
        let history = response(200, json!({ "ok": true, "messages": messages }));
        mock.answer_once("/api/conversations.history", history)
            .await;
    }
    let replies = SlackThreadReplier::new(slack_bot_client(&mock), "C9AB", dashboard_links());
    let early = replies.answer(&sample_diagnosis()).await;
    assert!(
        matches!(early, Err(PortError::NotFound { .. })),
        "a missing alert message should be `NotFound`, so that the reply is retried"
    );
    replies.answer(&sample_diagnosis()).await.unwrap();
    let reply = mock.nth_body(POSTS, 1).await;
    check_body(&reply);
    assert_eq!([&reply["channel"], &reply["thread_ts"]], ["C9AB", "6.0"]);
    assert_says(&reply, &["https://picket.example/#/incident/inc-1"]);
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
    address: String,
    _folder: tempfile::TempDir,
}

impl AlertmanagerProcess {
    /// Starts it with one alert about the pod `cart-1`, and one about `search-1`.
    pub async fn with_alerts() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = r#"{"route":{"receiver":"none"},"receivers":[{"name":"none"}]}"#;
        std::fs::write(folder.path().join("alertmanager.yml"), config).unwrap();
        let address = free_address();
        let child = Command::new("prometheus-alertmanager")
            .current_dir(folder.path())
            .args(["--config.file=alertmanager.yml", "--storage.path=data"])
            .arg(format!("--web.listen-address={address}"))
            .arg("--cluster.listen-address=")
            .stderr(Stdio::null())
            .spawn()
            .expect("Debian's prometheus-alertmanager is installed");
        let server = Self {
            child,
            address,
            _folder: folder,
        };
        let alert = |pod| json!({ "labels": { "alertname": "KubePodCrashLooping", "namespace": "shop", "pod": pod, "dsn": "db://app:hunter2@db" } });
        let alerts = ["cart-1", "search-1"].map(alert);
        eventually("Alertmanager takes the alerts", async || {
            let post = local_client().post(server.url("/api/v2/alerts"));
            post.json(&alerts).send().await?.error_for_status()
        })
        .await;
        server
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Returns the `alerts` or the `silences`.
    pub async fn list(&self, what: &str) -> Value {
        let request = local_client().get(self.url(&format!("/api/v2/{what}")));
        request.send().await.unwrap().json().await.unwrap()
    }

    pub async fn assert_only_cart_is_silenced(&self, by: &str) {
        let silences = self.list("silences").await;
        assert_eq!(silences.as_array().unwrap().len(), 1, "{silences}");
        assert_eq!(silences[0]["createdBy"], by);
        let mut alerts = self.list("alerts").await.as_array().unwrap().clone();
        alerts.retain(|alert| alert["status"]["silencedBy"] != json!([]));
        let pods: Vec<_> = alerts.iter().map(|alert| &alert["labels"]["pod"]).collect();
        assert_eq!(pods, ["cart-1"]);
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
    let server = AlertmanagerProcess::with_alerts().await;
    let (setup, bus) = (Setup::new().await, InMemoryBus::default());
    let settings = SilenceSettings {
        cluster: "main".into(),
        url: server.url(""),
        ..SilenceSettings::default()
    };
    let client = AlertmanagerClient::new(http_with_short_backoff(), &settings).unwrap();
    let servers = BTreeMap::from([(ClusterName::from("main"), client)]);
    let silences = AlertSilencer::open(setup.path("silences.json"), servers, Arc::new(wall_clock));
    let silences = Arc::new(silences.unwrap());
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
        slack: Some((slack_bot_client(&setup.mock), None)),
        dashboard: DashboardLinks::default(),
        clock: Arc::new(wall_clock),
    };
    proposals.answer(&sample_diagnosis()).await.unwrap();
    let posted = setup.mock.nth_body(POSTS, 1).await;
    check_body(&posted);
    let published = async || {
        let stored = bus.latest("silence.inc-1", 0).await.unwrap();
        serde_json::from_slice::<SilenceProposal>(&stored[0].value).unwrap()
    };
    let proposal = published().await;
    assert!(!format!("{proposal:?} {posted}").contains("hunter2"));
    assert_eq!(proposal.alerts.len(), 1);
    assert_eq!(proposal.alerts[0]["pod"], "cart-1");
    assert_eq!(server.list("silences").await, json!([]));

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
    let ask = async |digest: &Digest, signer: Option<&str>| {
        let mut request = SilenceRequest {
            incident: "inc-1".into(),
            digest: digest.clone(),
            by: "human:max".into(),
            at: wall_clock().0,
            signature: String::new(),
        };
        if let Some(signer) = signer {
            let statement = String::from_utf8(request.bytes_to_sign()).unwrap();
            request.signature = format!("{signer} {statement}");
        }
        let json = serde_json::to_vec(&request).unwrap();
        bus.put("silence-confirmed.inc-1", json).await.unwrap();
    };
    let (shown, other) = (&proposal.digest, &Digest::of(b"others"));
    for (digest, signer, why) in [
        (shown, None, "it is not signed"),
        (shown, Some("agent:sre"), "agent:sre is not a person"),
        (shown, Some("human:lee"), "lee has no role"),
        (other, Some("human:kim"), "the alerts have changed"),
    ] {
        ask(digest, signer).await;
        eventually(&format!("`{why}` is reported"), async || {
            published().await.failed.unwrap_or_default().contains(why)
        })
        .await;
        assert_eq!(server.list("silences").await, json!([]), "{why}");
    }
    ask(shown, Some("human:kim")).await;
    eventually("the silence is confirmed", async || {
        published().await.silenced_by.as_deref() == Some("human:kim")
    })
    .await;
    server.assert_only_cart_is_silenced("human:kim").await;
    let again = silences
        .confirm(&"inc-1".into(), &proposal.digest, "human:lee")
        .await;
    assert!(matches!(again, Err(PortError::Refused { .. })), "{again:?}");
}
