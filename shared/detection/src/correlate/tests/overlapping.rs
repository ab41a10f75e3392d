//! Tests that faults which overlap in time get separate incidents.

use super::*;

#[test]
fn two_faults_are_two_incidents_even_under_one_caller() {
    let mut bench = CorrelatorFixture::new();
    let all = [
        anomaly("db", Symptom::LatencyHigh, 0),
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
        anomaly("cart", Symptom::LatencyHigh, 0),
        anomaly("web", Symptom::LatencyHigh, 0),
    ];
    bench.ingest_as_seen_at(
        10,
        &[&caller[..], &[anomaly("db", Symptom::LatencyHigh, 0)]].concat(),
    );
    for s in [15, 20, 25, 30] {
        bench.ingest_as_seen_at(s, &caller);
        assert_eq!(
            bench.open_incidents().len(),
            1,
            "the caller must not have its own incident yet at {s} s"
        );
    }
    bench.ingest_as_seen_at(35, &caller);
    assert_eq!(
        bench
            .open_incidents()
            .iter()
            .map(|i| i.service.name.as_str())
            .collect::<Vec<_>>(),
        ["db", "cart"]
    );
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
        anomaly("cart", Symptom::LatencyHigh, 0),
        anomaly("db", Symptom::LatencyHigh, 5),
    ];
    bench.ingest_as_seen_at(10, &all);
    assert_eq!(
        bench
            .open_incidents()
            .iter()
            .map(|i| i.service.name.as_str())
            .collect::<Vec<_>>(),
        ["cart", "db"]
    );
    assert_eq!(
        bench.open_incidents()[0].fingerprint,
        "east/shop/cart|oom_killed"
    );
    let mut late = CorrelatorFixture::new();
    late.ingest_as_seen_at(
        60,
        &[
            anomaly("cart", Symptom::LatencyHigh, 0),
            anomaly("db", Symptom::LatencyHigh, 50),
        ],
    );
    assert_eq!(late.open_incidents().len(), 2);
}

#[test]
fn later_callee_fault_is_separate_incident() {
    let mut bench = CorrelatorFixture::new();
    bench.ingest_as_seen_at(10, &[anomaly("cart", Symptom::CrashLoop, 5)]);
    bench.ingest_as_seen_at(30, &[anomaly("cart", Symptom::CrashLoop, 5)]);
    // The crash loop has ended. Now the database is slow, which slows down its caller.
    for s in [60, 65, 70] {
        bench.ingest_as_seen_at(
            s,
            &[
                anomaly("db", Symptom::LatencyHigh, 55),
                slow_calls_anomaly("cart", "db", 55),
            ],
        );
    }
    let roots: Vec<_> = bench
        .correlator
        .open_incidents()
        .map(|i| i.service.name.clone())
        .collect();
    assert!(roots.contains(&"db".to_owned()), "{roots:?}");
    assert!(
        !bench
            .correlator
            .open_incidents()
            .any(|i| i.service == service_id("db")
                && i.anomalies.iter().any(|a| a.symptom == Symptom::CrashLoop))
    );
}

#[test]
fn sibling_fault_is_separate_incident() {
    let mut bench = CorrelatorFixture::new();
    let cause = [
        anomaly("cart", Symptom::CrashLoop, 5),
        anomaly("web", Symptom::LatencyHigh, 6),
        anomaly("search", Symptom::CpuHigh, 8),
    ];
    bench.ingest_as_seen_at(10, &cause);
    bench.ingest_as_seen_at(15, &cause);
    // The crash loop ends. The service `search`, which so far only had high CPU use, now has a
    // fault of its own.
    bench.ingest_as_seen_at(
        20,
        &[
            anomaly("search", Symptom::LatencyHigh, 15),
            anomaly("search", Symptom::TrafficHigh, 15),
        ],
    );
    assert!(
        bench
            .correlator
            .open_incidents()
            .any(|i| i.service == service_id("search"))
    );
}

#[test]
fn recent_rollout_can_give_caller_its_own_incident() {
    let failing = |service: &str, ratio: f64, onset_s: i64| Anomaly {
        value: ratio,
        ..anomaly(service, Symptom::ErrorRateHigh, onset_s)
    };
    let incidents = |own_ratio: f64, changed_at_s: Option<i64>| {
        let mut bench = CorrelatorFixture::new();
        let change = |s: i64| ChangeEvent {
            service: service_id("cart"),
            kind: ChangeKind::Deployment,
            at: at_second(s),
            what: "v2".into(),
            release: None,
        };
        for s in [90, 95, 100, 105, 110] {
            bench.correlator.record_rollouts(
                &changed_at_s.map(change).into_iter().collect::<Vec<_>>(),
                at_second(s),
            );
            let mut seen = vec![failing("db", 0.3, 90)];
            if s >= 100 {
                seen.push(failing("cart", own_ratio, 100));
            }
            bench.ingest_as_seen_at(s, &seen);
        }
        bench
            .open_incidents()
            .into_iter()
            .map(|i| i.service.name.clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        incidents(0.33, None),
        ["db"],
        "without a rollout, the caller's errors must be attributed to the callee"
    );
    assert_eq!(incidents(0.33, Some(98)), ["db", "cart"]);
    assert_eq!(
        incidents(0.05, Some(98)),
        ["db"],
        "a caller with far fewer errors than its callee must not get its own incident"
    );
    assert_eq!(
        incidents(0.33, Some(-60)),
        ["db"],
        "an old rollout must not give the caller its own incident"
    );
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
    let calls_fail = |ratio: f64, s: i64| {
        value(
            ratio,
            0.0,
            Anomaly {
                symptom: Symptom::DependencyErrorsHigh,
                ..slow_calls_anomaly("cart", "db", s)
            },
        )
    };
    let incidents = |later: Vec<Anomaly>| {
        let mut bench = CorrelatorFixture::new();
        let first = vec![slow("db", 45.0, 0), waits(45.0, 0)];
        bench.ingest_as_seen_at(10, &first);
        bench.ingest_as_seen_at(45, &[first, later].concat());
        bench
            .open_incidents()
            .into_iter()
            .map(|i| i.service.name.clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        incidents(vec![slow("cart", 60.0, 40)]),
        ["db"],
        "the caller's latency must be attributed to the slow callee"
    );
    assert_eq!(
        incidents(vec![failing("cart", 0.3, 40)]),
        ["db", "cart"],
        "a slightly slow callee must not explain the caller's errors"
    );
    assert_eq!(
        incidents(vec![failing("db", 0.2, 35), failing("cart", 0.3, 40)]),
        ["db"],
        "the callee's errors must explain a similar error ratio in the caller"
    );
    assert_eq!(
        incidents(vec![calls_fail(0.5, 40), failing("cart", 0.3, 40)]),
        ["db", "cart"],
        "failed calls that the callee does not report must be blamed on the caller"
    );
    assert_eq!(
        incidents(vec![
            anomaly("db", Symptom::Restarts, 40),
            calls_fail(0.5, 40),
            failing("cart", 0.3, 40)
        ]),
        ["db"],
        "a callee that restarted must explain failed calls to it"
    );
    // The callee is so slow that calls to it time out.
    let mut stuck = CorrelatorFixture::new();
    let all = [
        slow("db", 900.0, 0),
        waits(900.0, 0),
        calls_fail(0.4, 5),
        failing("cart", 0.4, 5),
    ];
    stuck.ingest_as_seen_at(10, &all);
    assert_eq!(stuck.open_incidents().len(), 1);
    let mut lossy = CorrelatorFixture::new();
    lossy.ingest_as_seen_at(
        10,
        &[slow("db", 45.0, 0), waits(600.0, 0), slow("cart", 600.0, 0)],
    );
    assert_eq!(
        lossy
            .open_incidents()
            .iter()
            .map(|i| i.service.name.as_str())
            .collect::<Vec<_>>(),
        ["cart", "db"],
        "a caller that waits far longer than its callee measures must get its own incident"
    );
}
