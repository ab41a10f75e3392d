//! Tests how alerts become incidents.

mod inherited;
mod limits;
mod outdated;
mod triggers;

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
use picket_core::signal::{LogRecord, MetricPoint, MetricValue, Resource, Signal};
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

    fn with_level(self, level: Level) -> Self {
        Self { level, ..self }
    }

    fn with_attribute(mut self, key: &str, value: &str) -> Self {
        self.more.push((key.to_owned(), value.to_owned()));
        self
    }

    fn to_signal(&self, at_s: i64, resolved_s: Option<i64>) -> Signal {
        let mut attributes = BTreeMap::from([
            (
                STATUS_ATTRIBUTE.to_owned(),
                if resolved_s.is_some() {
                    STATUS_RESOLVED
                } else {
                    "firing"
                }
                .to_owned(),
            ),
            (
                FINGERPRINT_ATTRIBUTE.to_owned(),
                format!("{}-{}-{:?}", self.name, self.service, self.pod),
            ),
            (
                STARTS_AT_ATTRIBUTE.to_owned(),
                at_second(self.since_s).0.to_string(),
            ),
            (
                format!("{LABEL_ATTRIBUTE_PREFIX}alertname"),
                self.name.to_owned(),
            ),
        ]);
        attributes
            .extend(resolved_s.map(|s| (ENDS_AT_ATTRIBUTE.to_owned(), at_second(s).0.to_string())));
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
            events.extend(self.correlator.ingest(
                &anomalies,
                &ServiceGraph::default(),
                None,
                now,
                now,
            ));
            self.now_s += TICK_S;
        }
        self.ids
            .extend(events.iter().map(|event| event.incident().id.to_string()));
        events
    }

    fn open_incidents(&self) -> Vec<&Incident> {
        self.correlator.open_incidents().collect()
    }

    fn anomalies(&mut self) -> Vec<Anomaly> {
        self.now_s += TICK_S;
        self.detector.tick(at_second(self.now_s))
    }
}

#[test]
fn alert_opens_and_resolves_one_incident() {
    let mut bench = AlertPipeline::new();
    let alert = Alert::new("HighErrorRate", "Deployment", "cart", -30);
    for _ in 0..10 {
        bench.send_firing(std::slice::from_ref(&alert));
        bench.run_for_seconds(300);
    }
    let [incident] = &bench.open_incidents()[..] else {
        panic!("{:?}", bench.open_incidents())
    };
    assert_eq!(
        (incident.service.to_string().as_str(), incident.severity),
        ("east/shop/cart", Severity::Two)
    );
    assert_eq!(
        (
            incident.anomalies[0].symptom,
            incident.anomalies[0].object.as_deref()
        ),
        (Symptom::AlertFiring, Some("HighErrorRate"))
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
        bench.send_firing(&[Alert::new("Custom", "Deployment", "cart", 0).with_level(level)]);
        bench.run_for_seconds(10);
        assert_eq!(bench.open_incidents()[0].severity, severity, "{level:?}");
    }
    let mut bench = AlertPipeline::new();
    let risk = Alert::new("NodeFilesystemAlmostOutOfSpace", "Node", "10.0.0.21", 0)
        .with_attribute("alert.label.mountpoint", "/");
    bench.send_firing(&[risk]);
    bench.run_for_seconds(10);
    let incident = bench.open_incidents()[0];
    assert_eq!(
        (incident.service.to_string().as_str(), incident.severity),
        ("east//Node/10.0.0.21", Severity::Two)
    );
    assert_eq!(
        (
            incident.anomalies[0].symptom,
            incident.anomalies[0].object.as_deref()
        ),
        (Symptom::DiskFilling, Some("/"))
    );
}

#[test]
fn groups_alerts_by_workload() {
    let mut bench = AlertPipeline::new();
    let alerts = [
        Alert {
            pod: Some("cart-1".into()),
            ..Alert::new("KubePodCrashLooping", "Deployment", "cart", -60)
        }
        .with_level(Level::Warning),
        Alert {
            pod: Some("cart-2".into()),
            ..Alert::new("KubePodCrashLooping", "Deployment", "cart", -40)
        },
        Alert::new("KubeDeploymentReplicasMismatch", "Deployment", "cart", -20)
            .with_level(Level::Warning),
        Alert::new("CartOrdersStuck", "Deployment", "cart", -20),
    ];
    bench.send_firing(&alerts);
    bench.run_for_seconds(10);
    let [incident] = &bench.open_incidents()[..] else {
        panic!("{:?}", bench.open_incidents())
    };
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
        (
            looping.value,
            looping.score,
            looping.pod.as_deref(),
            looping.onset
        ),
        (2.0, Level::Critical.score(), None, at_second(-60))
    );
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
        bench.send_firing(&[Alert::new("Backlog", "Deployment", "cart", 0)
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
        &names.map(|name| Alert::new(name, "Deployment", "db", 0).with_attribute(&claim, "data")),
    );
    let anomalies = bench.anomalies();
    let found: Vec<_> = anomalies.iter().filter_map(Anomaly::alert_name).collect();
    assert_eq!(found, names);
}

#[test]
fn anomaly_includes_annotations() {
    let mut bench = AlertPipeline::new();
    let alert = Alert::new("HighErrorRate", "Deployment", "cart", 0)
        .with_attribute(
            &format!("{ANNOTATION_ATTRIBUTE_PREFIX}summary"),
            "Checkout fails",
        )
        .with_attribute(
            &format!("{ANNOTATION_ATTRIBUTE_PREFIX}description"),
            "5 % of orders are lost",
        )
        .with_attribute(
            &format!("{ANNOTATION_ATTRIBUTE_PREFIX}runbook_url"),
            "https://wiki.example/cart",
        )
        .with_attribute(EXPRESSION_ATTRIBUTE, "rate(errors[5m]) > 0.05");
    bench.send_firing(&[alert]);
    let [anomaly] = &bench.anomalies()[..] else {
        panic!()
    };
    assert_eq!(anomaly.detector, DetectorKind::Alert);
    assert_eq!(anomaly.alert.as_deref(), Some("HighErrorRate"));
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
    for n in 0..30 {
        let name = format!("service-{n}");
        let alert = Alert::new("KubePodNotReady", "Deployment", &name, 10 * n - 100)
            .with_level(Level::Warning);
        alerts.push(Alert {
            pod: Some(format!("{name}-7d4b9c6f5-x2x9k")),
            ..alert
        });
    }
    for n in 0..4 {
        alerts.push(
            Alert::new(
                "KubeDeploymentReplicasMismatch",
                "Deployment",
                &format!("service-{n}"),
                60,
            )
            .with_level(Level::Warning),
        );
        alerts.push(
            Alert::new("QueueGrows", "Deployment", &format!("worker-{n}"), 90)
                .with_level(Level::Warning),
        );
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
        let [incident] = &bench.open_incidents()[..] else {
            panic!(
                "expected one incident (node alert delayed: {late}), got {:?}",
                bench
                    .open_incidents()
                    .iter()
                    .map(|i| &i.service)
                    .collect::<Vec<_>>()
            )
        };
        assert_eq!(
            (
                incident.service.to_string().as_str(),
                incident.services.len()
            ),
            ("east//Node/worker-3", 36),
            "the incident must be attributed to the node (node alert delayed: {late})"
        );
        assert_eq!(
            (incident.severity, incident.fingerprint.as_str()),
            (Severity::Two, "east//Node/worker-3|node_unavailable")
        );

        // The node recovers first, and the workloads follow.
        bench.send_resolved(&alerts[..1]);
        bench.run_for_seconds(120);
        assert_eq!(
            bench.open_incidents().len(),
            1,
            "one incident must stay open after the node recovers (node alert delayed: {late})"
        );
        bench.send_resolved(&alerts[1..20]);
        bench.run_for_seconds(120);
        assert_eq!(
            bench.open_incidents().len(),
            1,
            "one incident must stay open while some alerts fire (node alert delayed: {late})"
        );
        bench.send_resolved(&alerts);
        bench.run_for_seconds(60);
        assert!(
            bench.open_incidents().is_empty(),
            "the incident must be resolved with its last alert (node alert delayed: {late})"
        );
    }
}

#[test]
fn unrelated_alerts_keep_own_incidents() {
    let mut bench = AlertPipeline::new();
    let elsewhere = Alert {
        node: Some("worker-1"),
        ..Alert::new("KubePodNotReady", "Deployment", "search", 5)
    };
    bench.send_firing(&[
        Alert::new("KubeNodeNotReady", "Node", "worker-3", 0),
        Alert::new("KubePodNotReady", "Deployment", "cart", 5),
        elsewhere,
        Alert::new("PaymentsFail", "Deployment", "pay", 5),
        Alert::new("KubePodNotReady", "Deployment", "old", -86_400),
    ]);
    bench.run_for_seconds(10);
    let mut roots: Vec<_> = bench
        .open_incidents()
        .iter()
        .map(|i| i.service.name.as_str())
        .collect();
    roots.sort_unstable();
    assert_eq!(roots, ["Node/worker-3", "old", "pay", "search"]);
}

#[test]
fn finds_node_and_claim_owner_from_telemetry() {
    let mut bench = AlertPipeline::new();
    let point = |name: &str, pairs: &[(&str, &str)]| {
        Signal::Metric(MetricPoint {
            resource: Resource {
                service: ServiceId::new("east", "shop", "db"),
                pod: Some("db-0".into()),
                node: Some("worker-3".into()),
                ..Resource::default()
            },
            name: name.into(),
            unit: String::new(),
            attributes: pairs
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                .collect(),
            at: at_second(0),
            value: MetricValue::Gauge { value: 1e9 },
        })
    };
    bench
        .detector
        .observe(&point("container.memory.working_set", &[]));
    bench.detector.observe(&point(
        "k8s.volume.capacity",
        &[("k8s.persistentvolumeclaim.name", "data-db-0")],
    ));
    bench.send_firing(&[
        Alert::new("KubeNodeNotReady", "Node", "worker-3", 0),
        Alert::new("OrdersLost", "Deployment", "db", 5),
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
    let [incident] = &bench.open_incidents()[..] else {
        panic!("{:?}", bench.open_incidents())
    };
    assert_eq!(
        (incident.anomalies[0].symptom, incident.severity),
        (Symptom::AlertsSilent, Severity::Three)
    );
    bench.send_firing(&[watchdog]);
    bench.run_for_seconds(60);
    assert!(bench.open_incidents().is_empty());
}

#[test]
fn ignores_inhibitor_and_test_alerts() {
    let mut bench = AlertPipeline::new();
    bench.send_firing(&[
        Alert::new("InfoInhibitor", "Deployment", "cart", 0)
            .with_attribute("alert.label.severity", "none"),
        Alert::new("TestAlert", "Alert", "TestAlert", 0)
            .with_attribute("alert.label.instance", "Grafana"),
        Alert::new("", "Deployment", "", 0),
    ]);
    assert!(bench.anomalies().is_empty());
}
