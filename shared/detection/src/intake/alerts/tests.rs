//! Tests how alerts become incidents.

mod inherited;
mod limits;
mod outdated;
mod triggers;

use crate::tests::emitter::{MEMORY_USED, gauge_point};
use crate::{CorrelationSettings, Correlator, DetectionSettings, Detector, IncidentEvent};
use picket_core::alert::{
    ANNOTATION_ATTRIBUTE_PREFIX, ENDS_AT_ATTRIBUTE, EXPRESSION_ATTRIBUTE, FINGERPRINT_ATTRIBUTE,
    LABEL_ATTRIBUTE_PREFIX, Level, STARTS_AT_ATTRIBUTE, STATUS_ATTRIBUTE, STATUS_RESOLVED,
};
use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::severity::Severity;
use picket_core::signal::{LogRecord, Resource, Signal};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

const TICK_S: i64 = 5;

fn at_second(s: i64) -> Timestamp {
    Timestamp(1_700_000_000_000 + s * 1_000)
}

/// An alert as the gateway writes it.
#[derive(Clone)]
struct Alert {
    name: &'static str,
    service: ServiceId,
    pod: Option<String>,
    node: Option<&'static str>,
    level: Level,
    since_s: i64,
    more: Vec<(String, String)>,
}

impl Alert {
    fn new(name: &'static str, kind: &str, service: &str, since_s: i64) -> Self {
        let namespace = if kind == "Node" { "" } else { "shop" };
        let service = ServiceId::of_workload("east", namespace, kind, service);
        Self {
            name,
            service,
            pod: None,
            node: None,
            level: Level::Critical,
            since_s,
            more: Vec::new(),
        }
    }

    fn of_deployment(name: &'static str, service: &str, since_s: i64) -> Self {
        Self::new(name, "Deployment", service, since_s)
    }

    fn with_pod(self, pod: &str) -> Self {
        let pod = Some(pod.to_owned());
        Self { pod, ..self }
    }

    fn with_level(self, level: Level) -> Self {
        Self { level, ..self }
    }

    fn with_attribute(mut self, key: &str, value: &str) -> Self {
        self.more.push((key.to_owned(), value.to_owned()));
        self
    }

    fn to_signal(&self, at_s: i64, resolved_s: Option<i64>) -> Signal {
        let status = resolved_s.map_or("firing", |_| STATUS_RESOLVED);
        let fingerprint = format!("{}-{}-{:?}", self.name, self.service, self.pod);
        let time = |second| at_second(second).0.to_string();
        let name_label = format!("{LABEL_ATTRIBUTE_PREFIX}alertname");
        let mut attributes = BTreeMap::from([
            (STATUS_ATTRIBUTE.to_owned(), status.to_owned()),
            (FINGERPRINT_ATTRIBUTE.to_owned(), fingerprint),
            (STARTS_AT_ATTRIBUTE.to_owned(), time(self.since_s)),
            (name_label, self.name.to_owned()),
        ]);
        attributes.extend(resolved_s.map(|s| (ENDS_AT_ATTRIBUTE.to_owned(), time(s))));
        attributes.extend(self.more.iter().cloned());
        let resource = Resource {
            service: self.service.clone(),
            pod: self.pod.clone(),
            node: self.node.map(str::to_owned),
            ..Resource::default()
        };
        let severity = self.level.severity_number();
        Signal::Log(LogRecord {
            resource,
            at: at_second(at_s),
            severity,
            body: String::new(),
            attributes: attributes.into(),
        })
    }
}

struct AlertPipeline {
    detector: Detector,
    correlator: Correlator,
    now_s: i64,
    ids: BTreeSet<String>,
}

impl AlertPipeline {
    fn new() -> Self {
        let mut detector = Detector::new(DetectionSettings::default());
        detector.tick(at_second(-TICK_S));
        let correlator = Correlator::new(CorrelationSettings::default(), "east".into());
        Self {
            detector,
            correlator,
            now_s: 0,
            ids: BTreeSet::new(),
        }
    }

    fn send_firing(&mut self, alerts: &[Alert]) {
        alerts
            .iter()
            .for_each(|alert| self.detector.observe(&alert.to_signal(self.now_s, None)));
    }

    fn send_resolved(&mut self, alerts: &[Alert]) {
        alerts.iter().for_each(|alert| {
            self.detector
                .observe(&alert.to_signal(self.now_s, Some(self.now_s)))
        });
    }

    /// Ticks every five seconds for the given time.
    fn run_for_seconds(&mut self, seconds: i64) -> Vec<IncidentEvent> {
        let mut events = Vec::new();
        for _ in 0..seconds / TICK_S {
            let now = at_second(self.now_s);
            let anomalies = self.detector.tick(now);
            self.correlator.check_recoveries(&self.detector, now);
            let graph = ServiceGraph::default();
            events.extend(self.correlator.ingest(&anomalies, &graph, None, now, now));
            self.now_s += TICK_S;
        }
        self.ids
            .extend(events.iter().map(|event| event.incident().id.to_string()));
        events
    }

    fn open_incidents(&self) -> Vec<&Incident> {
        self.correlator.open_incidents().collect()
    }

    /// Returns the names of the services of the open incidents.
    fn roots(&self) -> Vec<&str> {
        let open = self.correlator.open_incidents();
        open.map(|incident| incident.service.name.as_str())
            .collect()
    }

    #[track_caller]
    fn only_incident(&self) -> &Incident {
        assert_eq!(self.roots().len(), 1, "{:?}", self.roots());
        self.open_incidents()[0]
    }

    fn anomalies(&mut self) -> Vec<Anomaly> {
        self.now_s += TICK_S;
        self.detector.tick(at_second(self.now_s))
    }
}

#[test]
fn alert_opens_and_resolves_one_incident() {
    let mut bench = AlertPipeline::new();
    let alert = Alert::of_deployment("HighErrorRate", "cart", -30);
    for _ in 0..10 {
        bench.send_firing(std::slice::from_ref(&alert));
        bench.run_for_seconds(300);
    }
    let incident = bench.only_incident();
    assert_eq!(incident.service.to_string(), "east/shop/cart");
    assert_eq!(incident.severity, Severity::Two);
    assert_eq!(incident.anomalies[0].symptom, Symptom::AlertFiring);
    assert_eq!(
        incident.anomalies[0].object.as_deref(),
        Some("HighErrorRate")
    );
    assert_eq!(
        bench.ids.len(),
        1,
        "repeated notifications of an alert must belong to one incident"
    );
    bench.send_resolved(std::slice::from_ref(&alert));
    let events = bench.run_for_seconds(60);
    assert!(
        matches!(&events[..], [IncidentEvent::Resolved(i)] if i.status == IncidentStatus::Resolved && i.anomalies.len() == 1),
        "{events:?}"
    );
    bench.send_firing(std::slice::from_ref(&alert));
    assert!(
        bench.run_for_seconds(60).is_empty(),
        "a late notification opens no incident"
    );
    bench.send_firing(&[Alert {
        since_s: bench.now_s,
        ..alert
    }]);
    bench.run_for_seconds(10);
    assert_eq!(
        bench.open_incidents().len(),
        1,
        "an alert that fires again must open an incident"
    );
}

#[test]
fn alert_level_determines_incident_severity() {
    for (level, severity) in [
        (Level::Critical, Severity::Two),
        (Level::Error, Severity::Three),
        (Level::Warning, Severity::Three),
        (Level::Info, Severity::Four),
    ] {
        let mut bench = AlertPipeline::new();
        bench.send_firing(&[Alert::of_deployment("Custom", "cart", 0).with_level(level)]);
        bench.run_for_seconds(10);
        assert_eq!(bench.open_incidents()[0].severity, severity, "{level:?}");
    }
    let mut bench = AlertPipeline::new();
    let risk = Alert::new("NodeFilesystemAlmostOutOfSpace", "Node", "10.0.0.21", 0)
        .with_attribute("alert.label.mountpoint", "/");
    bench.send_firing(&[risk]);
    bench.run_for_seconds(10);
    let incident = bench.open_incidents()[0];
    assert_eq!(incident.service.to_string(), "east//Node/10.0.0.21");
    assert_eq!(incident.severity, Severity::Two);
    assert_eq!(incident.anomalies[0].symptom, Symptom::DiskFilling);
    assert_eq!(incident.anomalies[0].object.as_deref(), Some("/"));
}

#[test]
fn groups_alerts_by_workload() {
    let mut bench = AlertPipeline::new();
    let crashing = |since_s| Alert::of_deployment("KubePodCrashLooping", "cart", since_s);
    let alerts = [
        crashing(-60).with_pod("cart-1").with_level(Level::Warning),
        crashing(-40).with_pod("cart-2"),
        Alert::of_deployment("KubeDeploymentReplicasMismatch", "cart", -20)
            .with_level(Level::Warning),
        Alert::of_deployment("CartOrdersStuck", "cart", -20),
    ];
    bench.send_firing(&alerts);
    bench.run_for_seconds(10);
    let incident = bench.only_incident();
    assert_eq!(
        incident.symptoms(),
        [
            Symptom::CrashLoop,
            Symptom::ReplicasUnavailable,
            Symptom::AlertFiring
        ]
    );
    let looping = incident
        .anomalies
        .iter()
        .find(|a| a.symptom == Symptom::CrashLoop)
        .unwrap();
    assert_eq!(
        (looping.value, looping.score),
        (2.0, Level::Critical.score())
    );
    assert_eq!(looping.pod, None);
    assert_eq!(looping.onset, at_second(-60));
    bench.send_resolved(&alerts[..3]);
    bench.run_for_seconds(60);
    assert_eq!(
        bench.open_incidents()[0].symptoms(),
        [Symptom::AlertFiring],
        "resolved alerts must be removed from the incident's symptoms"
    );
    assert_eq!(bench.ids.len(), 1);
}

#[test]
fn anomaly_describes_every_alert_of_its_group() {
    let mut bench = AlertPipeline::new();
    let summary = format!("{ANNOTATION_ATTRIBUTE_PREFIX}summary");
    for (queue, level) in [
        ("a", Level::Warning),
        ("b", Level::Warning),
        ("b", Level::Error),
        ("c", Level::Warning),
        ("d", Level::Warning),
        ("e", Level::Critical),
    ] {
        bench.send_firing(&[Alert::of_deployment("Backlog", "cart", 0)
            .with_level(level)
            .with_attribute(FINGERPRINT_ATTRIBUTE, &format!("{queue}{level:?}"))
            .with_attribute(&summary, queue)]);
    }
    let [anomaly] = &bench.anomalies()[..] else {
        panic!()
    };
    assert_eq!(
        (anomaly.value, anomaly.score),
        (6.0, Level::Critical.score())
    );
    assert_eq!(
        anomaly.series,
        "Backlog: e; also Backlog: b; also Backlog: a; and 2 more"
    );
}

#[test]
fn each_rule_about_one_volume_is_reported() {
    let mut bench = AlertPipeline::new();
    let claim = format!("{LABEL_ATTRIBUTE_PREFIX}persistentvolumeclaim");
    let names = ["VolumeFullInFourDays", "VolumeOutOfDiskSpace"];
    bench.send_firing(
        &names.map(|name| Alert::of_deployment(name, "db", 0).with_attribute(&claim, "data")),
    );
    let anomalies = bench.anomalies();
    let found: Vec<_> = anomalies.iter().filter_map(Anomaly::alert_name).collect();
    assert_eq!(found, names);
}

#[test]
fn anomaly_includes_annotations() {
    let mut bench = AlertPipeline::new();
    let annotation = |name| format!("{ANNOTATION_ATTRIBUTE_PREFIX}{name}");
    let alert = Alert::of_deployment("HighErrorRate", "cart", 0)
        .with_attribute(&annotation("summary"), "Checkout fails")
        .with_attribute(&annotation("description"), "5 % of orders are lost")
        .with_attribute(&annotation("runbook_url"), "https://wiki.example/cart")
        .with_attribute(EXPRESSION_ATTRIBUTE, "rate(errors[5m]) > 0.05");
    bench.send_firing(&[alert]);
    let [anomaly] = &bench.anomalies()[..] else {
        panic!()
    };
    assert_eq!(anomaly.detector, DetectorKind::Alert);
    assert_eq!(anomaly.alert.as_deref(), Some("HighErrorRate"));
    let said = anomaly.alert.clone().unwrap().annotations.unwrap();
    assert_eq!(
        [said.summary, said.description, said.runbook_url],
        [
            "Checkout fails",
            "5 % of orders are lost",
            "https://wiki.example/cart"
        ]
    );
    assert_eq!(
        anomaly.series,
        "HighErrorRate: Checkout fails; 5 % of orders are lost; rule: rate(errors[5m]) > 0.05; runbook: https://wiki.example/cart"
    );
}

/// Returns forty alerts: for the node by name and by address, for pods, for workloads, and from
/// unknown rules.
fn node_failure_alerts() -> Vec<Alert> {
    let mut alerts = vec![
        Alert::new("KubeNodeNotReady", "Node", "worker-3", 0).with_level(Level::Warning),
        Alert::new("InstanceDown", "Node", "10.0.0.23", -120),
    ];
    let warning = |name, service: &str, since_s| {
        Alert::of_deployment(name, service, since_s).with_level(Level::Warning)
    };
    for n in 0..30 {
        let alert = warning("KubePodNotReady", &format!("service-{n}"), 10 * n - 100);
        alerts.push(alert.with_pod(&format!("service-{n}-7d4b9c6f5-x2x9k")));
    }
    for n in 0..4 {
        let service = format!("service-{n}");
        alerts.push(warning("KubeDeploymentReplicasMismatch", &service, 60));
        alerts.push(warning("QueueGrows", &format!("worker-{n}"), 90));
    }
    alerts
}

#[test]
fn node_failure_is_one_incident() {
    let alerts = node_failure_alerts();
    assert_eq!(alerts.len(), 40);
    // The node's own alert arrives either with the others or minutes later.
    for late in [false, true] {
        let mut bench = AlertPipeline::new();
        if late {
            bench.send_firing(&alerts[1..]);
            bench.run_for_seconds(300);
        }
        bench.send_firing(&alerts);
        bench.run_for_seconds(30);
        assert_eq!(bench.roots(), ["Node/worker-3"], "delayed: {late}");
        let incident = bench.only_incident();
        assert_eq!(incident.service.to_string(), "east//Node/worker-3");
        assert_eq!(incident.services.len(), 36, "delayed: {late}");
        assert_eq!(incident.severity, Severity::Two);
        assert_eq!(incident.fingerprint, "east//Node/worker-3|node_unavailable");

        // The node recovers first, and the workloads follow. The last alert ends the incident.
        for (resolved, seconds, open) in [(0..1, 120, 1), (1..20, 120, 1), (0..40, 60, 0)] {
            bench.send_resolved(&alerts[resolved.clone()]);
            bench.run_for_seconds(seconds);
            assert_eq!(bench.roots().len(), open, "{resolved:?}, delayed: {late}");
        }
    }
}

#[test]
fn unrelated_alerts_keep_own_incidents() {
    let mut bench = AlertPipeline::new();
    let elsewhere = Alert {
        node: Some("worker-1"),
        ..Alert::of_deployment("KubePodNotReady", "search", 5)
    };
    bench.send_firing(&[
        Alert::new("KubeNodeNotReady", "Node", "worker-3", 0),
        Alert::of_deployment("KubePodNotReady", "cart", 5),
        elsewhere,
        Alert::of_deployment("PaymentsFail", "pay", 5),
        Alert::of_deployment("KubePodNotReady", "old", -86_400),
    ]);
    bench.run_for_seconds(10);
    let mut roots = bench.roots();
    roots.sort_unstable();
    assert_eq!(roots, ["Node/worker-3", "old", "pay", "search"]);
}

#[test]
fn finds_node_and_claim_owner_from_telemetry() {
    let mut bench = AlertPipeline::new();
    let claim = ("k8s.persistentvolumeclaim.name", "data-db-0");
    for (name, attribute) in [(MEMORY_USED, None), ("k8s.volume.capacity", Some(claim))] {
        let mut point = gauge_point("db", "db-0", name, at_second(0), 1e9);
        point.resource.node = Some("worker-3".into());
        let attribute = attribute.map(|(key, value)| (key.to_owned(), value.to_owned()));
        point.attributes.extend(attribute);
        bench.detector.observe(&Signal::Metric(point));
    }
    bench.send_firing(&[
        Alert::new("KubeNodeNotReady", "Node", "worker-3", 0),
        Alert::of_deployment("OrdersLost", "db", 5),
        Alert::new(
            "KubePersistentVolumeFillingUp",
            "PersistentVolumeClaim",
            "data-db-0",
            5,
        )
        .with_attribute("alert.label.persistentvolumeclaim", "data-db-0"),
    ]);
    bench.run_for_seconds(10);
    let found: Vec<_> = bench
        .open_incidents()
        .iter()
        .map(|i| (i.service.name.as_str(), i.services.len()))
        .collect();
    assert_eq!(found, [("Node/worker-3", 2), ("db", 1)]);
}

#[test]
fn missing_heartbeat_opens_incident() {
    let mut bench = AlertPipeline::new();
    let watchdog = Alert::new("Watchdog", "Alert", "Watchdog", 0).with_level(Level::Info);
    for _ in 0..5 {
        bench.send_firing(std::slice::from_ref(&watchdog));
        assert!(bench.run_for_seconds(300).is_empty());
    }
    bench.run_for_seconds(900);
    let incident = bench.only_incident();
    assert_eq!(incident.anomalies[0].symptom, Symptom::AlertsSilent);
    assert_eq!(incident.severity, Severity::Three);
    bench.send_firing(&[watchdog]);
    bench.run_for_seconds(60);
    assert!(bench.open_incidents().is_empty());
}

#[test]
fn ignores_inhibitor_and_test_alerts() {
    let mut bench = AlertPipeline::new();
    bench.send_firing(&[
        Alert::of_deployment("InfoInhibitor", "cart", 0)
            .with_attribute("alert.label.severity", "none"),
        Alert::new("TestAlert", "Alert", "TestAlert", 0)
            .with_attribute("alert.label.instance", "Grafana"),
        Alert::of_deployment("", "", 0),
    ]);
    assert!(bench.anomalies().is_empty());
}
