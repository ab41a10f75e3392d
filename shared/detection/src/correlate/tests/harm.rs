//! Tests that only harm makes an incident, and that the incident keeps all of it.

use super::*;
use Symptom::{ErrorRateHigh, LatencyHigh};
use picket_core::harm::{BACKLOG_GROWING, BUDGET_BURNING, Harm, Urgency, WORK_STOPPED};

pub(super) fn confirmed() -> Harm {
    Harm {
        urgency: Urgency::Incident,
        goes_on: true,
        bad: 10.0,
        all: 20.0,
        ..Harm::default()
    }
}

fn harmless(service: &str, symptom: Symptom, value: f64, onset_s: i64) -> Anomaly {
    Anomaly {
        value,
        harm: Some(Harm::default()),
        ..anomaly(service, symptom, onset_s)
    }
}

fn harmed(service: &str, symptom: Symptom, value: f64, onset_s: i64) -> Anomaly {
    Anomaly {
        harm: Some(confirmed()),
        ..harmless(service, symptom, value, onset_s)
    }
}

fn stopped(service: &str, onset_s: i64) -> Anomaly {
    harmed(service, WORK_STOPPED, 0.0, onset_s)
}

fn failed_calls(caller: &str, callee: &str) -> Anomaly {
    Anomaly {
        peer: Some(service_id(callee)),
        ..harmed(caller, Symptom::DependencyErrorsHigh, 1.0, 0)
    }
}

impl CorrelatorFixture {
    /// Returns the harm in the only event of this second.
    fn reported_harm(&mut self, s: i64, anomaly: Anomaly) -> Harm {
        let events = self.ingest_as_seen_at(s, &[anomaly]);
        assert_eq!(events.len(), 1, "at {s} s");
        events[0].incident().anomalies[0].harm.clone().unwrap()
    }
}

#[test]
fn deviation_without_harm_opens_nothing_and_keeps_nothing_open() {
    let direct = |symptom| Anomaly {
        detector: DetectorKind::Direct,
        ..anomaly("db", symptom, 0)
    };
    let all = [
        harmless("db", LatencyHigh, 50.0, 0),
        direct(Symptom::CpuHigh),
        direct(Symptom::ConnectionsSaturated),
    ];
    assert!(!all.iter().any(crate::correlate::needs_evidence_of_recovery));
    let mut bench = CorrelatorFixture::new();
    assert!(bench.roots_at(900, &all).is_empty());
    assert_eq!(
        bench.roots_at(905, &[harmed("db", LatencyHigh, 900.0, 900)]),
        ["db"]
    );
    assert!(bench.roots_at(930, &all).is_empty());
}

#[test]
fn harmless_callee_is_the_root_only_of_harm_that_it_can_explain() {
    for (symptom, value, root) in [
        (LatencyHigh, 900.0, "db"),
        (LatencyHigh, 9_000.0, "cart"),
        (ErrorRateHigh, 1.0, "cart"),
    ] {
        let all = [
            harmless("db", LatencyHigh, 48.0, 0),
            harmed("cart", symptom, value, 0),
        ];
        assert_eq!(CorrelatorFixture::new().roots_at(10, &all), [root]);
    }
    let lost = [
        harmless("db", LatencyHigh, 48.0, 0),
        harmed("cart", ErrorRateHigh, 1.0, 0),
        failed_calls("cart", "db"),
    ];
    assert_eq!(CorrelatorFixture::new().roots_at(10, &lost), ["cart"]);
}

#[test]
fn old_deviation_does_not_backdate_harm() {
    let mut bench = CorrelatorFixture::new();
    for slow in [
        harmless("db", LatencyHigh, 50.0, 0),
        harmed("db", LatencyHigh, 900.0, 605),
    ] {
        bench.ingest_as_seen_at(610, &[slow, harmed("db", ErrorRateHigh, 1.0, 600)]);
        assert_eq!(bench.open_incidents()[0].onset, at_second(600));
    }
}

#[test]
fn incident_adds_up_its_harm_across_relapses() {
    let mut bench = CorrelatorFixture::new();
    let fails = |onset_s| harmed("db", ErrorRateHigh, 0.5, onset_s);
    bench.reported_harm(0, fails(0));
    let ended = bench.reported_harm(5, harmless("db", ErrorRateHigh, 0.01, 0));
    assert_eq!((ended.bad, ended.goes_on), (10.0, false));
    assert_eq!(bench.reported_harm(10, fails(10)).bad, 20.0);
    assert_eq!(bench.reported_harm(25, fails(10)).bad, 20.0);
    assert!(bench.roots_at(60, &[]).is_empty());
    let again = bench.reported_harm(90, fails(90));
    assert_eq!((again.bad, again.all, again.goes_on), (30.0, 60.0, true));
}

#[test]
fn new_urgency_or_route_is_reported_at_once() {
    let mut bench = CorrelatorFixture::new();
    for (s, urgency, route) in [
        (0, Urgency::Incident, None),
        (1, Urgency::Page, None),
        (2, Urgency::Page, Some("/pay".to_owned())),
    ] {
        let harm = Harm {
            urgency,
            route,
            ..confirmed()
        };
        let fails = Anomaly {
            harm: Some(harm.clone()),
            ..anomaly("db", ErrorRateHigh, 0)
        };
        assert_eq!(bench.reported_harm(s, fails), harm);
    }
}

#[test]
fn rollout_of_a_caller_before_or_during_an_outage_gives_one_incident() {
    let all = [
        harmed("web", ErrorRateHigh, 1.0, 0),
        failed_calls("web", "cart"),
        harmed("cart", ErrorRateHigh, 1.0, 0),
    ];
    for (released_s, root) in [(0, "web"), (300, "cart")] {
        let mut bench = CorrelatorFixture::new();
        for s in (0..400).step_by(5) {
            if s == released_s {
                let release = rollout(service_id("web"), s);
                bench.correlator.record_rollouts(&[release], at_second(s));
            }
            assert_eq!(bench.roots_at(s, &all), [root], "at {s} s");
        }
    }
}

#[test]
fn undone_work_and_burning_budgets_are_incidents_of_the_sre_agent() {
    for symptom in [BACKLOG_GROWING, WORK_STOPPED, BUDGET_BURNING] {
        let events = CorrelatorFixture::new().ingest(0, &[harmed("db", symptom, 20.0, 0)]);
        let incident = events[0].incident();
        assert_eq!(
            (incident.agent, incident.severity),
            (AgentKind::Sre, Severity::Three)
        );
    }
}

#[test]
fn work_that_stops_behind_a_fault_joins_it_until_it_should_have_resumed() {
    // The graph does not know the worker.
    for name in ["db", "worker"] {
        let mut bench = CorrelatorFixture::new();
        let all = [harmed("web", ErrorRateHigh, 1.0, 0), stopped(name, 0)];
        assert_eq!(bench.roots_at(60, &all), ["web"]);
        let incident = bench.open_incidents()[0];
        assert!(incident.services.contains(&service_id(name)));
        assert_eq!(bench.roots_at(200, &all[1..]), ["web"]);
        assert_eq!(bench.roots_at(300, &all[1..]), [name]);
    }
}

#[test]
fn work_that_stops_together_is_one_incident() {
    let elsewhere = Anomaly {
        service: ServiceId::new("east", "bank", "api"),
        ..stopped("", 20)
    };
    let all = [
        stopped("db", 0),
        stopped("cart", 0),
        stopped("web", 5),
        elsewhere,
    ];
    let mut bench = CorrelatorFixture::new();
    assert_eq!(bench.roots_at(60, &all), ["web"]);
    assert_eq!(bench.roots_at(120, &all[3..]), ["web"]);
}

#[test]
fn stopped_worker_is_the_root_of_its_brokers_incident() {
    for symptom in [BACKLOG_GROWING, WORK_STOPPED] {
        let queue = Anomaly {
            object: Some("jobs".into()),
            ..harmed("broker", symptom, 90.0, 0)
        };
        let all = [queue, stopped("worker", 10)];
        let mut bench = CorrelatorFixture::new();
        assert_eq!(bench.roots_at(60, &all[..1]), ["broker"]);
        assert_eq!(bench.roots_at(90, &all), ["worker"]);
        assert_eq!(bench.roots_at(200, &all[..1]), ["worker"]);
        assert_eq!(bench.open_incidents()[0].id.as_str(), "inc-east-1");
    }
}

#[test]
fn work_that_stops_long_after_a_neighbours_trouble_has_its_own_incident() {
    let backlog = |consumer: &str, onset_s| Anomaly {
        object: Some(format!("{consumer}/topic")),
        ..harmed(consumer, BACKLOG_GROWING, 900.0, onset_s)
    };
    for (first, second, incidents) in [
        (backlog("indexer", 0), backlog("sender", 10), 1),
        (backlog("indexer", 0), backlog("sender", 60), 2),
        (backlog("indexer", 0), stopped("sender", 600), 2),
        (stopped("indexer", 0), stopped("sender", 600), 2),
        (stopped("indexer", 0), backlog("sender", 600), 2),
        (stopped("cart", 0), backlog("db", 600), 1),
        (
            harmed("web", ErrorRateHigh, 0.3, 0),
            stopped("sender", 600),
            2,
        ),
    ] {
        let (mut bench, all) = (CorrelatorFixture::new(), [first, second]);
        bench.ingest_as_seen_at(700, &all[..1]);
        assert_eq!(bench.roots_at(705, &all).len(), incidents, "{all:?}");
    }
}
