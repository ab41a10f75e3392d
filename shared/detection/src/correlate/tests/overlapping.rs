//! Tests that faults which overlap in time get separate incidents.

use super::*;

#[test]
fn two_faults_are_two_incidents_even_under_one_caller() {
    let mut bench = CorrelatorFixture::new();
    let all = [
        slow("db", 0),
        slow_calls_anomaly("cart", "db", 0),
        anomaly("index", Symptom::ErrorRateHigh, 3),
        slow_calls_anomaly("search", "index", 3),
        slow_calls_anomaly("web", "cart", 1),
        slow_calls_anomaly("web", "search", 4),
    ];
    let events = bench.ingest_as_seen_at(10, &all);
    let roots: Vec<_> = events
        .iter()
        .map(|e| e.incident().service.name.as_str())
        .collect();
    assert_eq!(roots, ["db", "index"]);
    assert!(
        bench
            .open_incidents()
            .iter()
            .all(|i| i.services.contains(&service_id("web"))),
        "both incidents must include the common caller"
    );
}

#[test]
fn caller_gets_own_incident_only_after_quiet_period() {
    let mut bench = CorrelatorFixture::new();
    let caller = [
        slow_calls_anomaly("cart", "db", 0),
        slow("cart", 0),
        slow("web", 0),
    ];
    bench.ingest_as_seen_at(10, &[&caller[..], &[slow("db", 0)]].concat());
    for s in [15, 20, 25, 30] {
        assert_eq!(
            bench.roots_at(s, &caller).len(),
            1,
            "the caller must not have its own incident yet at {s} s"
        );
    }
    assert_eq!(bench.roots_at(35, &caller), ["db", "cart"]);
    assert_eq!(
        bench.open_incidents()[1].services,
        [service_id("cart"), service_id("web")]
    );
}

#[test]
fn callee_is_not_blamed_for_callers_own_or_earlier_fault() {
    let mut bench = CorrelatorFixture::new();
    // cart is OOM-killed while db happens to be slow. web's anomaly begins long before db's.
    let all = [
        anomaly("cart", Symptom::OomKilled, 0),
        slow("cart", 0),
        slow("db", 5),
    ];
    assert_eq!(bench.roots_at(10, &all), ["cart", "db"]);
    assert_eq!(
        bench.open_incidents()[0].fingerprint,
        "east/shop/cart|oom_killed"
    );
    let late = [slow("cart", 0), slow("db", 50)];
    assert_eq!(CorrelatorFixture::new().roots_at(60, &late).len(), 2);
}

#[test]
fn later_callee_fault_is_separate_incident() {
    let mut bench = CorrelatorFixture::new();
    bench.ingest_as_seen_at(10, &[anomaly("cart", Symptom::CrashLoop, 5)]);
    bench.ingest_as_seen_at(30, &[anomaly("cart", Symptom::CrashLoop, 5)]);
    // The crash loop has ended. Now the database is slow, which slows down its caller.
    let later = [slow("db", 55), slow_calls_anomaly("cart", "db", 55)];
    for s in [60, 65, 70] {
        bench.ingest_as_seen_at(s, &later);
    }
    let mut of_db = bench.open_incidents();
    of_db.retain(|incident| incident.service == service_id("db"));
    assert!(!of_db.is_empty());
    let mut anomalies = of_db.iter().flat_map(|incident| &incident.anomalies);
    assert!(anomalies.all(|a| a.symptom != Symptom::CrashLoop));
}

#[test]
fn sibling_fault_is_separate_incident() {
    let mut bench = CorrelatorFixture::new();
    let cause = [
        anomaly("cart", Symptom::CrashLoop, 5),
        slow("web", 6),
        anomaly("search", Symptom::CpuHigh, 8),
    ];
    bench.ingest_as_seen_at(10, &cause);
    bench.ingest_as_seen_at(15, &cause);
    // The crash loop ends. The service `search`, which so far only had high CPU use, now has a
    // fault of its own.
    let later = [
        slow("search", 15),
        anomaly("search", Symptom::TrafficHigh, 15),
    ];
    assert!(bench.roots_at(20, &later).contains(&"search".to_owned()));
}

#[test]
fn recent_rollout_can_give_caller_its_own_incident() {
    let failing = |service: &str, ratio: f64, onset_s: i64| Anomaly {
        value: ratio,
        ..anomaly(service, Symptom::ErrorRateHigh, onset_s)
    };
    let incidents = |own_ratio: f64, changed_at_s: Option<i64>| {
        let mut bench = CorrelatorFixture::new();
        let change = changed_at_s.map(|s| rollout(service_id("cart"), s));
        let all = [failing("db", 0.3, 90), failing("cart", own_ratio, 100)];
        let mut roots = Vec::new();
        for s in [90, 95, 100, 105, 110] {
            bench
                .correlator
                .record_rollouts(change.as_slice(), at_second(s));
            roots = bench.roots_at(s, if s < 100 { &all[..1] } else { &all });
        }
        roots
    };
    for (own_ratio, changed_at_s, roots) in [
        (0.33, None, &["db"][..]),
        (0.33, Some(98), &["db", "cart"]),
        // The caller has far fewer errors than its callee.
        (0.05, Some(98), &["db"]),
        // The rollout is old.
        (0.33, Some(-60), &["db"]),
    ] {
        let found = incidents(own_ratio, changed_at_s);
        assert_eq!(found, roots, "{own_ratio} {changed_at_s:?}");
    }
}

#[test]
fn caller_worse_than_callee_gets_own_incident() {
    let value = |value: f64, expected: f64, a: Anomaly| Anomaly {
        value,
        expected,
        ..a
    };
    let failing = |service: &str, ratio: f64, s: i64| {
        value(ratio, 0.0, anomaly(service, Symptom::ErrorRateHigh, s))
    };
    let slow =
        |service: &str, ms: f64, s: i64| value(ms, 20.0, anomaly(service, Symptom::LatencyHigh, s));
    let waits = |ms: f64, s: i64| value(ms, 20.0, slow_calls_anomaly("cart", "db", s));
    let calls_fail = |ratio: f64, s: i64| Anomaly {
        symptom: Symptom::DependencyErrorsHigh,
        ..value(ratio, 0.0, slow_calls_anomaly("cart", "db", s))
    };
    let errors = || failing("cart", 0.3, 40);
    let restart = anomaly("db", Symptom::Restarts, 40);
    for (later, roots) in [
        (vec![slow("cart", 60.0, 40)], &["db"][..]),
        // A slightly slow callee does not explain errors, but its own errors do.
        (vec![errors()], &["db", "cart"]),
        (vec![failing("db", 0.2, 35), errors()], &["db"]),
        // Failed calls that the callee does not report are the caller's, unless it has restarted.
        (vec![calls_fail(0.5, 40), errors()], &["db", "cart"]),
        (vec![restart, calls_fail(0.5, 40), errors()], &["db"]),
    ] {
        let mut bench = CorrelatorFixture::new();
        let mut all = vec![slow("db", 45.0, 0), waits(45.0, 0)];
        bench.ingest_as_seen_at(10, &all);
        all.extend(later);
        assert_eq!(bench.roots_at(45, &all), roots, "{all:?}");
    }
    // The callee is so slow that calls to it time out.
    let all = [
        slow("db", 900.0, 0),
        waits(900.0, 0),
        calls_fail(0.4, 5),
        failing("cart", 0.4, 5),
    ];
    assert_eq!(CorrelatorFixture::new().roots_at(10, &all).len(), 1);
    let lossy = [slow("db", 45.0, 0), waits(600.0, 0), slow("cart", 600.0, 0)];
    assert_eq!(
        CorrelatorFixture::new().roots_at(10, &lossy),
        ["cart", "db"],
        "a caller that waits far longer than its callee measures must get its own incident"
    );
}
