//! Tests how incidents are updated, resolved, reopened and limited in number.

use super::*;
use picket_core::alert::Level;

#[test]
fn severity_only_rises() {
    let mut bench = CorrelatorFixture::new();
    let all = [
        slow("db", 0),
        slow_calls_anomaly("cart", "db", 5),
        slow_calls_anomaly("pay", "db", 5),
    ];
    for (s, seen, severity) in [
        (0, &all[..1], Severity::Three),
        (5, &all[..], Severity::Two),
        (10, &all[..1], Severity::Two),
    ] {
        bench.ingest_as_seen_at(s, seen);
        assert_eq!(bench.open_incidents()[0].severity, severity, "at {s} s");
    }
}

#[test]
fn emits_updates_and_resolves_after_quiet_period() {
    let mut bench = CorrelatorFixture::new();
    let one = [slow("db", 0)];
    assert_eq!(bench.ingest_as_seen_at(0, &one).len(), 1);
    assert!(bench.ingest_as_seen_at(5, &one).is_empty());
    assert!(bench.ingest_as_seen_at(10, &one).is_empty());
    assert!(matches!(
        &bench.ingest_as_seen_at(15, &one)[..],
        [IncidentEvent::Updated(_)]
    ));
    assert!(bench.ingest_as_seen_at(35, &[]).is_empty());
    assert!(matches!(
        &bench.ingest_as_seen_at(40, &[])[..],
        [IncidentEvent::Resolved(_)]
    ));
    assert!(bench.open_incidents().is_empty());
}

#[test]
fn reopens_only_within_dedup_window() {
    let mut bench = CorrelatorFixture::new();
    let one = |onset| [slow("db", onset)];
    bench.ingest_as_seen_at(0, &one(0));
    bench.ingest_as_seen_at(30, &[]);
    let events = bench.ingest_as_seen_at(100, &one(100));
    assert!(
        matches!(&events[..], [IncidentEvent::Opened(i)] if i.id.as_str() == "inc-east-1" && i.onset == at_second(0)),
        "{events:?}"
    );
    bench.ingest_as_seen_at(130, &[]);
    let other = bench.ingest_as_seen_at(135, &[anomaly("db", Symptom::CrashLoop, 135)]);
    assert_eq!(
        other[0].incident().id.as_str(),
        "inc-east-2",
        "a different symptom must open a new incident"
    );
    bench.ingest_as_seen_at(200, &[]);
    let late = bench.ingest_as_seen_at(400, &one(400));
    assert_eq!(late[0].incident().id.as_str(), "inc-east-3");
}

#[test]
fn number_of_open_incidents_is_limited() {
    let mut bench = CorrelatorFixture::with_settings(CorrelationSettings {
        max_incidents: 8,
        ..CorrelationSettings::default()
    });
    let volumes: Vec<_> = (0..50)
        .map(|i| object_anomaly("db", Symptom::DiskFilling, &format!("data-{i:02}")))
        .collect();
    assert_eq!(
        bench.ingest_as_seen_at(0, &volumes).len(),
        5,
        "one service must have at most five open incidents"
    );
    let spots = bench.correlator.blind_spots(at_second(0));
    assert_eq!(spots[0].kind, "incidents_of_service");
    let others: Vec<_> = (0..50)
        .map(|i| object_anomaly(&format!("s{i}"), Symptom::DiskFilling, "data"))
        .collect();
    bench.ingest_as_seen_at(5, &others);
    assert_eq!(
        bench.open_incidents().len(),
        8,
        "the cluster must have at most eight open incidents"
    );
}

fn alert_of_level(service: &str, name: &str, level: Level) -> Anomaly {
    Anomaly {
        score: level.score(),
        ..alert_anomaly(service, Symptom::AlertFiring, name, 0)
    }
}

#[test]
fn least_severe_incident_gives_way_until_there_is_room_again() {
    let mut bench = CorrelatorFixture::with_settings(CorrelationSettings {
        max_incidents: 2,
        ..CorrelationSettings::default()
    });
    let mut changes = |second, alerts: &[(&str, Level)]| {
        let alerts = Vec::from_iter(
            alerts
                .iter()
                .map(|(service, level)| alert_of_level(service, "Rule", *level)),
        );
        let events = bench.ingest_as_seen_at(second, &alerts).into_iter();
        Vec::from_iter(events.filter_map(|event| match event {
            IncidentEvent::Opened(new) => Some(format!("{} opens", new.service.name)),
            IncidentEvent::Resolved(old) if old.has_given_way => {
                Some(format!("{} gives way", old.service.name))
            }
            IncidentEvent::Resolved(old) => Some(format!("{} ends", old.service.name)),
            IncidentEvent::Updated(_) => None,
        }))
    };
    let mut alerts = vec![
        ("a", Level::Info),
        ("b", Level::Info),
        ("c", Level::Warning),
    ];
    assert_eq!(changes(0, &alerts), ["a opens", "c opens"]);
    alerts.push(("d", Level::Critical));
    assert_eq!(changes(5, &alerts), ["a gives way", "d opens"]);
    alerts.push(("e", Level::Warning));
    assert_eq!(changes(10, &alerts), [""; 0]);
    alerts.truncate(3);
    assert_eq!(changes(40, &alerts), ["d ends"]);
    assert_eq!(changes(45, &alerts), ["a opens"]);
    let open = bench.open_incidents();
    assert!(open.iter().all(|incident| !incident.has_given_way));
    let spots = bench.correlator.blind_spots(at_second(45));
    assert_eq!(spots[0].kind, "incidents");
}

#[test]
fn lesser_problems_of_a_service_keep_out_no_graver_one() {
    let volumes = (0..5).map(|i| object_anomaly("db", Symptom::DiskFilling, &format!("data-{i}")));
    let hints = (0..300).map(|i| alert_of_level("db", &format!("Hint{i}"), Level::Info));
    for mut anomalies in [Vec::from_iter(volumes), Vec::from_iter(hints)] {
        let mut bench = CorrelatorFixture::new();
        bench.ingest_as_seen_at(0, &anomalies);
        anomalies.push(alert_of_level("db", "Outage", Level::Critical));
        let events = bench.ingest_as_seen_at(5, &anomalies);
        assert!(
            events
                .iter()
                .any(|event| event.incident().severity == Severity::Two)
        );
    }
}

/// The caller reports once a minute, and its callee 30 seconds after it.
#[test]
fn timeouts_adapt_to_reporting_interval() {
    let incidents = |interval_ms: i64| {
        let mut bench = CorrelatorFixture::new();
        bench.correlator.set_reporting_interval(interval_ms);
        let caller = [slow("cart", 0), slow_calls_anomaly("cart", "db", 0)];
        bench.ingest_as_seen_at(0, &caller);
        let callee = slow("db", 45);
        bench.ingest_as_seen_at(45, &[&caller[..], &[callee]].concat());
        bench.roots_at(100, &[])
    };
    assert_eq!(incidents(60_000), ["db"]);
    assert_eq!(
        incidents(5_000),
        [""; 0],
        "with a reporting interval of 5 s, the incident must already be resolved"
    );
}

#[test]
fn caller_that_still_waits_for_the_cause_opens_no_second_incident() {
    let mut bench = CorrelatorFixture::new();
    let both = ["cart", "db"].map(service_id);
    bench.correlator.set_monitored_services(both.into());
    let all = [
        slow("db", 0),
        slow("cart", 0),
        slow_calls_anomaly("cart", "db", 0),
        anomaly("db", Symptom::TrafficHigh, 0),
    ];
    bench.ingest_as_seen_at(0, &all);
    for second in (5..=120).step_by(5) {
        assert_eq!(bench.roots_at(second, &all[1..]), ["db"], "at {second} s");
    }
}
