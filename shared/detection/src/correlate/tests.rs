//! Tests that each cause produces one incident.

mod harm;
mod lifecycle;
mod overlapping;
mod shared;

use super::{CorrelationSettings, Correlator, IncidentEvent};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::graph::ServiceGraph;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind, Incident, IncidentStatus};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;

fn service_id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

/// web → cart → db, web → search → index, pay → db.
fn sample_call_graph() -> ServiceGraph {
    let mut graph = ServiceGraph::default();
    for (caller, callee) in [
        ("web", "cart"),
        ("cart", "db"),
        ("web", "search"),
        ("search", "index"),
        ("pay", "db"),
    ] {
        graph.observe_call(&service_id(caller), &service_id(callee), Timestamp(0), 1);
    }
    graph
}

fn at_second(s: i64) -> Timestamp {
    Timestamp(s * 1_000)
}

fn anomaly(service: &str, symptom: Symptom, onset_s: i64) -> Anomaly {
    Anomaly {
        service: service_id(service),
        pod: None,
        symptom,
        detector: DetectorKind::Baseline,
        series: "series".into(),
        score: 5.0,
        direction: Direction::Up,
        value: 1.0,
        expected: 0.0,
        onset: at_second(onset_s),
        last_seen: at_second(onset_s),
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    }
}

fn slow(service: &str, onset_s: i64) -> Anomaly {
    anomaly(service, Symptom::LatencyHigh, onset_s)
}

fn slow_calls_anomaly(caller: &str, callee: &str, onset_s: i64) -> Anomaly {
    Anomaly {
        peer: Some(service_id(callee)),
        ..anomaly(caller, Symptom::DependencyLatencyHigh, onset_s)
    }
}

fn object_anomaly(service: &str, symptom: Symptom, object: &str) -> Anomaly {
    Anomaly {
        object: Some(object.into()),
        ..anomaly(service, symptom, 0)
    }
}

fn rollout(service: ServiceId, at_s: i64) -> ChangeEvent {
    ChangeEvent {
        service,
        kind: ChangeKind::Deployment,
        at: at_second(at_s),
        what: "v2".into(),
        release: None,
    }
}

struct CorrelatorFixture {
    correlator: Correlator,
    graph: ServiceGraph,
    facts: ClusterFacts,
}

impl CorrelatorFixture {
    fn new() -> Self {
        Self::with_settings(CorrelationSettings::default())
    }

    fn with_settings(settings: CorrelationSettings) -> Self {
        let one = ServiceFacts {
            ready: 3,
            total: 3,
            desired: 3,
            tier: 2,
            ..ServiceFacts::default()
        };
        let graph = sample_call_graph();
        let services = graph.services().map(|s| (s.clone(), one.clone())).collect();
        let mut correlator = Correlator::new(settings, "east".into());
        correlator.set_monitored_services(graph.services().cloned().collect());
        Self {
            correlator,
            graph,
            facts: ClusterFacts {
                services,
                ..ClusterFacts::default()
            },
        }
    }

    /// Ingests anomalies with `last_seen` set to second `s`.
    fn ingest_as_seen_at(&mut self, s: i64, anomalies: &[Anomaly]) -> Vec<IncidentEvent> {
        let seen: Vec<_> = anomalies
            .iter()
            .map(|a| Anomaly {
                last_seen: at_second(s),
                ..a.clone()
            })
            .collect();
        self.ingest(s, &seen)
    }

    /// Ingests anomalies at second `s` without changing `last_seen`.
    fn ingest(&mut self, s: i64, anomalies: &[Anomaly]) -> Vec<IncidentEvent> {
        self.correlator.ingest(
            anomalies,
            &self.graph,
            Some(&self.facts),
            at_second(s),
            at_second(s),
        )
    }

    fn open_incidents(&self) -> Vec<&Incident> {
        self.correlator.open_incidents().collect()
    }

    /// Like `ingest_as_seen_at`, but returns the roots of the open incidents.
    fn roots_at(&mut self, s: i64, anomalies: &[Anomaly]) -> Vec<String> {
        self.ingest_as_seen_at(s, anomalies);
        let open = self.correlator.open_incidents();
        open.map(|incident| incident.service.name.clone()).collect()
    }
}

#[test]
fn a_fault_downstream_is_one_incident_rooted_at_the_callee() {
    let mut bench = CorrelatorFixture::new();
    let all = [
        slow("db", 2),
        slow_calls_anomaly("cart", "db", 2),
        slow("cart", 2),
        slow_calls_anomaly("web", "cart", 3),
        slow("web", 0),
        anomaly("web", Symptom::ErrorRateHigh, 4),
        slow_calls_anomaly("pay", "db", 2),
    ];
    let events = bench.ingest_as_seen_at(10, &all);
    let [IncidentEvent::Opened(incident)] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!(incident.service, service_id("db"));
    assert_eq!(incident.id.as_str(), "inc-east-1");
    assert_eq!(incident.agent, AgentKind::Sre);
    assert_eq!(
        incident.services,
        ["db", "web", "cart", "pay"].map(service_id)
    );
    assert_eq!(
        (incident.onset, incident.opened_at, incident.severity),
        (at_second(0), at_second(10), Severity::Two),
        "an incident that degrades four services must have severity 2"
    );
    assert_eq!(incident.fingerprint, "east/shop/db|latency_high");
    let call = (service_id("cart"), service_id("db"));
    assert!(incident.subgraph.contains(&call));
    assert_eq!(incident.anomalies.len(), 7);
}

#[test]
fn root_moves_to_callee_that_reports_later() {
    let mut bench = CorrelatorFixture::new();
    let mut all = vec![slow("web", 0), slow_calls_anomaly("web", "cart", 0)];
    assert_eq!(bench.roots_at(5, &all), ["web"]);
    all.push(slow("cart", 5));
    let events = bench.ingest_as_seen_at(10, &all);
    let [IncidentEvent::Updated(incident)] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!(incident.service, service_id("cart"));
    assert_eq!(incident.id.as_str(), "inc-east-1");
    assert_eq!(incident.fingerprint, "east/shop/cart|latency_high");
}

#[test]
fn incidents_of_one_cause_are_merged() {
    let mut bench = CorrelatorFixture::new();
    // Two callers show anomalies before their common cause does.
    let all = [slow("cart", 0), slow("pay", 0), slow("db", 4)];
    assert_eq!(bench.roots_at(5, &all[..2]).len(), 2);
    let events = bench.ingest_as_seen_at(10, &all);
    assert_eq!(bench.open_incidents().len(), 1);
    assert_eq!(bench.open_incidents()[0].service, service_id("db"));
    let merged: Vec<_> = events
        .iter()
        .filter(|e| matches!(e, IncidentEvent::Resolved(_)))
        .map(|e| e.incident().merged_into.clone())
        .collect();
    assert_eq!(merged, [Some(bench.open_incidents()[0].id.clone())]);
}

#[test]
fn one_caller_implicates_unmonitored_callee() {
    let named = |monitored: &[&str], complaints: &[Anomaly]| {
        let mut bench = CorrelatorFixture::new();
        let monitored = monitored.iter().map(|name| service_id(name)).collect();
        bench.correlator.set_monitored_services(monitored);
        assert!(
            bench.roots_at(0, complaints).is_empty(),
            "no incident must open while the callee's own metrics may still arrive"
        );
        bench.roots_at(5, complaints)
    };
    let calls_to_db = [slow_calls_anomaly("cart", "db", 0)];
    assert_eq!(named(&["cart"], &calls_to_db), ["db"]);
    assert_eq!(
        named(&["cart", "db"], &calls_to_db),
        ["cart"],
        "a callee that reports normal latency must not be blamed for slow calls"
    );
    let calls_to_two = ["cart", "search"].map(|callee| slow_calls_anomaly("web", callee, 0));
    assert_eq!(
        named(&["web"], &calls_to_two),
        ["web"],
        "the caller must be blamed if its calls to two callees are slow"
    );
    let outside = Anomaly {
        peer: Some(ServiceId::new("east", "", "api.partner.example")),
        ..slow_calls_anomaly("cart", "db", 0)
    };
    assert_eq!(named(&["cart"], &[outside]), ["cart"]);
}

#[test]
fn two_callers_implicate_any_callee() {
    let mut bench = CorrelatorFixture::new();
    let both = ["cart", "pay"].map(|caller| slow_calls_anomaly(caller, "db", 0));
    bench.ingest_as_seen_at(0, &both);
    assert_eq!(bench.roots_at(5, &both), ["db"]);
}

#[test]
fn context_anomalies_join_incidents_but_never_open_or_prolong_them() {
    let mut bench = CorrelatorFixture::new();
    let context = [
        Symptom::TrafficHigh,
        Symptom::CpuLow,
        Symptom::JointlyUnusual,
        Symptom::MemoryHigh,
    ]
    .map(|s| anomaly("cart", s, 0));
    assert!(bench.ingest_as_seen_at(0, &context).is_empty());
    let events = bench.ingest_as_seen_at(5, &[&context[..], &[slow("cart", 5)]].concat());
    assert_eq!(events.len(), 1);
    assert_eq!(bench.open_incidents()[0].anomalies.len(), 5);
    bench.ingest_as_seen_at(20, &context);
    let events = bench.ingest_as_seen_at(40, &context);
    assert!(
        matches!(&events[..], [IncidentEvent::Resolved(i)] if i.status == IncidentStatus::Resolved),
        "{events:?}"
    );
    let forecast = Anomaly {
        detector: DetectorKind::Forecast,
        ..anomaly("search", Symptom::MemoryHigh, 0)
    };
    let events = bench.ingest_as_seen_at(45, &[forecast]);
    assert!(
        matches!(&events[..], [IncidentEvent::Opened(_)]),
        "forecast exhaustion opens an incident"
    );
}

#[test]
fn each_risk_gets_own_incident_with_responsible_agent() {
    let mut bench = CorrelatorFixture::new();
    let all = [
        slow("db", 0),
        object_anomaly("db", Symptom::DiskFilling, "data-0"),
        object_anomaly("db", Symptom::DiskFilling, "data-1"),
        object_anomaly("db", Symptom::CertificateExpiring, "db-tls"),
        object_anomaly(
            "cart",
            Symptom::SecurityFinding,
            "Terminal shell in container",
        ),
        object_anomaly("cart", Symptom::SecurityFinding, "Read sensitive file"),
    ];
    let events = bench.ingest_as_seen_at(10, &all);
    assert_eq!(events.len(), 5);
    let sec: Vec<_> = events
        .iter()
        .map(IncidentEvent::incident)
        .filter(|i| i.agent == AgentKind::SecOps)
        .collect();
    assert_eq!(sec.len(), 2);
    assert!(sec.iter().all(|i| i.severity == Severity::Four
        && i.anomalies.len() == 1 + usize::from(i.service.name == "cart")));
    let mut filtered = CorrelatorFixture::with_settings(CorrelationSettings {
        agent: Some(AgentKind::SecOps),
        ..CorrelationSettings::default()
    });
    assert_eq!(filtered.ingest_as_seen_at(10, &all).len(), 2);
}

#[test]
fn handles_cycles_and_other_clusters() {
    let mut bench = CorrelatorFixture::new();
    for (a, b) in [("a", "b"), ("b", "c"), ("c", "a")] {
        bench
            .graph
            .observe_call(&service_id(a), &service_id(b), Timestamp(0), 1);
    }
    let circle = [
        slow_calls_anomaly("a", "b", 3),
        slow_calls_anomaly("b", "c", 1),
        slow_calls_anomaly("c", "a", 2),
        Anomaly {
            service: ServiceId::new("west", "n", "x"),
            ..slow("a", 0)
        },
    ];
    bench.ingest_as_seen_at(5, &circle);
    assert_eq!(
        bench.roots_at(10, &circle),
        ["b"],
        "in a call cycle, the service with the earliest anomaly must be blamed"
    );
}

#[test]
fn stale_dependency_anomaly_opens_no_incident() {
    let mut bench = CorrelatorFixture::new();
    let complaint = [slow_calls_anomaly("cart", "db", 0)];
    for s in [5, 10, 15] {
        assert!(
            bench.ingest(s, &complaint).is_empty(),
            "an anomaly last seen at 0 s must not open an incident at {s} s"
        );
    }
    assert_eq!(
        bench.roots_at(20, &complaint).len(),
        1,
        "an anomaly that is seen again must open an incident"
    );
}

fn alert_anomaly(service: &str, symptom: Symptom, name: &str, onset_s: i64) -> Anomaly {
    Anomaly {
        detector: DetectorKind::Alert,
        object: Some(name.into()),
        ..anomaly(service, symptom, onset_s)
    }
}

#[test]
fn alert_joins_incident_of_cause() {
    let mut bench = CorrelatorFixture::new();
    let measured = [
        slow("db", 0),
        slow_calls_anomaly("cart", "db", 0),
        slow("cart", 0),
    ];
    bench.ingest_as_seen_at(10, &measured);
    // The alert rule fires after five minutes, so the alert's onset is that much later than the
    // fault's.
    let alerts = [
        alert_anomaly("cart", Symptom::AlertFiring, "CartSlow", 300),
        alert_anomaly("cart", Symptom::CpuHigh, "CPUThrottlingHigh", 300),
    ];
    bench.ingest_as_seen_at(310, &[&measured[..], &alerts].concat());
    let [incident] = &bench.open_incidents()[..] else {
        panic!("{:?}", bench.open_incidents())
    };
    assert_eq!(
        (incident.service.clone(), incident.anomalies.len()),
        (service_id("db"), 5)
    );
}

#[test]
fn old_alert_stays_separate_from_new_cause() {
    let mut bench = CorrelatorFixture::new();
    let old = alert_anomaly("cart", Symptom::AlertFiring, "CartSlow", -90_000);
    let all = [old, slow("db", 600), slow_calls_anomaly("cart", "db", 600)];
    bench.ingest_as_seen_at(0, &all[..1]);
    bench.ingest_as_seen_at(500, &all[..1]);
    for s in [605, 610, 640, 670] {
        bench.ingest_as_seen_at(s, &all);
    }
    let open: Vec<_> = bench
        .open_incidents()
        .iter()
        .map(|i| (i.service.name.as_str(), i.id.as_str()))
        .collect();
    assert_eq!(open, [("cart", "inc-east-1"), ("db", "inc-east-2")]);
}

#[test]
fn unknown_gauge_does_not_open_an_incident() {
    let mut bench = CorrelatorFixture::new();
    let unusual = object_anomaly("cart", Symptom::MetricUnusual, "cache.entries");
    let all = [unusual, slow("cart", 600)];
    for s in [0, 30, 600] {
        assert!(bench.ingest_as_seen_at(s, &all[..1]).is_empty());
    }
    bench.ingest_as_seen_at(605, &all);
    assert_eq!(bench.open_incidents()[0].anomalies.len(), 2);
}
