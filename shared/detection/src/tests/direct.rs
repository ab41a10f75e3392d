//! Tests faults that are detected directly from a signal, without a baseline.

use super::emitter::{
    AVAILABLE, CPU_USAGE, DESIRED, DetectorFixture, INTERVAL_MS, MEMORY_LIMIT, MEMORY_USED,
    RESTARTS, USUAL, at_step, gauge, gauge_point, kubernetes_event, resource, security_event,
    service_id_for, with_attribute,
};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_core::incident::ChangeKind;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;

const POOL_USED: &str = "db.client.connection.count";
const POOL_MAX: &str = "db.client.connection.max";

fn symptoms(anomalies: &[Anomaly]) -> Vec<Symptom> {
    anomalies.iter().map(|a| a.symptom).collect()
}

fn restart_count_signal(count: f64, step: i64, reason: &str) -> Signal {
    let restarts = gauge("cart", "p0", RESTARTS, at_step(step), count);
    with_attribute(
        restarts,
        "k8s.container.status.last_terminated_reason",
        reason,
    )
}

/// Passes the gauges of one pod of `cart` to the detector.
fn report(detector: &mut Detector, pod: &str, step: i64, gauges: &[(&str, f64)]) {
    for (name, value) in gauges {
        detector.observe(&gauge("cart", pod, name, at_step(step), *value));
    }
}

fn certificate(at: Timestamp, secret: &str, left_s: f64) -> Signal {
    let time_left = gauge("web", "p0", "tlscheck.time_left", at, left_s);
    with_attribute(time_left, "k8s.secret.name", secret)
}

#[test]
fn only_new_oom_kills_count() {
    let mut detector = Detector::new(DetectionSettings::default());
    detector.observe(&restart_count_signal(7.0, 0, "OOMKilled"));
    assert!(
        detector.tick(at_step(0)).is_empty(),
        "OOM kills from before the first report must not be reported"
    );
    for step in 1..5 {
        detector.observe(&restart_count_signal(7.0, step, "OOMKilled"));
        assert!(detector.tick(at_step(step)).is_empty());
    }
    detector.observe(&restart_count_signal(9.0, 5, "OOMKilled"));
    let raised = detector.tick(at_step(5));
    assert_eq!(symptoms(&raised), [Symptom::OomKilled, Symptom::Restarts]);
    assert_eq!((raised[0].value, raised[0].score), (2.0, 10.0));
    assert_eq!(raised[0].detector, DetectorKind::Direct);
    assert_eq!(raised[0].pod.as_deref(), Some("p0"));
    detector.observe(&restart_count_signal(10.0, 6, "Error"));
    assert!(
        detector
            .tick(at_step(6))
            .iter()
            .any(|a| a.symptom == Symptom::Restarts && a.value == 3.0)
    );
    detector.observe(&restart_count_signal(0.0, 7, ""));
    assert!(
        detector.tick(at_step(20)).is_empty(),
        "the OOM kill must expire, and a counter reset must not count as a new one"
    );
}

#[test]
fn detects_crash_loops_and_missing_replicas() {
    let mut detector = Detector::new(DetectionSettings::default());
    let mut first_short = None;
    for step in 0..14 {
        let available = if step < 4 { 3.0 } else { 1.0 };
        let replicas = [(DESIRED, 3.0), (AVAILABLE, available)];
        report(&mut detector, "", step, &replicas);
        let mut ready = gauge("cart", "p0", "k8s.container.ready", at_step(step), 0.0);
        if step >= 6 {
            let key = "k8s.container.status.waiting_reason";
            ready = with_attribute(ready, key, "CrashLoopBackOff");
        }
        detector.observe(&ready);
        let raised = symptoms(&detector.tick(at_step(step)));
        assert_eq!(
            raised.contains(&Symptom::CrashLoop),
            step >= 6,
            "step {step}"
        );
        if raised.contains(&Symptom::ReplicasUnavailable) {
            first_short.get_or_insert(step);
        }
    }
    assert_eq!(
        first_short,
        Some(8),
        "missing replicas must be reported 20 s after step 4"
    );
    report(&mut detector, "", 14, &[(DESIRED, 6.0), (AVAILABLE, 3.0)]);
    detector.tick(at_step(14));
    report(&mut detector, "", 15, &[(AVAILABLE, 3.0)]);
    assert!(
        !symptoms(&detector.tick(at_step(15))).contains(&Symptom::ReplicasUnavailable),
        "replicas that are missing during a scale-up must not be reported"
    );
}

#[test]
fn certificates_name_their_secret() {
    let mut detector = Detector::new(DetectionSettings::default());
    for (secret, left_s) in [("web-tls", 86_400.0), ("api-tls", 80.0 * 86_400.0)] {
        detector.observe(&certificate(at_step(0), secret, left_s));
    }
    detector.tick(at_step(0));
    let raised = detector.tick(at_step(1));
    assert_eq!(
        raised
            .iter()
            .map(|a| (a.symptom, a.object.as_deref()))
            .collect::<Vec<_>>(),
        [(Symptom::CertificateExpiring, Some("web-tls"))]
    );
    let readings = detector.readings(&service_id_for("web"), at_step(1));
    assert_eq!(readings.certificates.len(), 2);
}

#[test]
fn expired_certificate_recovers_only_by_a_better_reading() {
    let mut detector = Detector::new(DetectionSettings::default());
    detector.observe(&certificate(at_step(0), "web-tls", -60.0));
    detector.tick(at_step(0));
    let raised = detector.tick(at_step(1));
    assert_eq!(detector.tick(at_step(100)), []);
    assert!(!detector.has_recovered(&raised, at_step(100)));
    detector.observe(&certificate(at_step(101), "web-tls", 80.0 * 86_400.0));
    assert!(detector.has_recovered(&raised, at_step(101)));
}

#[test]
fn expired_certificate_ends_once_it_is_replaced_or_long_unread() {
    let mut detector = Detector::new(DetectionSettings::default());
    detector.observe(&certificate(at_step(0), "old", -60.0));
    detector.tick(at_step(0));
    let raised = detector.tick(at_step(1));
    let later = at_step(1).plus_ms(600_000);
    assert!(!detector.has_recovered(&raised, later));
    assert!(detector.has_recovered(&raised, later.plus_ms(86_400_000)));
    detector.observe(&certificate(later, "new", 80.0 * 86_400.0));
    assert!(detector.has_recovered(&raised, later));
}

#[test]
fn forecasts_filling_volume_but_not_steady_one() {
    let mut detector = Detector::new(DetectionSettings::default());
    let mut found = None;
    for step in 0..60 {
        for (claim, free) in [
            ("data-0", 0.6 - 0.004 * (step - 30).max(0) as f64),
            ("data-1", 0.5 + 0.0005 * ((step * 7919) % 7) as f64),
        ] {
            let of = |name: &str, value: f64| {
                with_attribute(
                    gauge("db", "p0", name, at_step(step), value),
                    "k8s.persistentvolumeclaim.name",
                    claim,
                )
            };
            detector.observe(&of("k8s.volume.capacity", 1e10));
            detector.observe(&of("k8s.volume.available", 1e10 * free));
        }
        for anomaly in detector.tick(at_step(step)) {
            assert_eq!(
                (anomaly.symptom, anomaly.object.as_deref(), anomaly.detector),
                (Symptom::DiskFilling, Some("data-0"), DetectorKind::Forecast)
            );
            found.get_or_insert(step);
        }
    }
    assert!(
        found.is_some_and(|step| (31..=36).contains(&step)),
        "{found:?}"
    );
    let volumes = detector
        .readings(&service_id_for("db"), at_step(60))
        .volumes;
    let (claim, capacity, available, growth) = volumes[0].clone();
    assert_eq!((claim.as_str(), capacity), ("data-0", 1e10));
    assert!(
        available < 0.5e10 && (growth - 0.004e10 / 5.0).abs() < 1e5,
        "{growth}"
    );
    assert_eq!(volumes[1].3, 0.0);
}

#[test]
fn forecasts_growing_memory_before_it_reaches_limit() {
    let mut bench = DetectorFixture::new(2);
    bench.warm_up(20);
    let mut found = None;
    for step in 0..40 {
        let memory = 0.5 + 0.012 * f64::from(step);
        let raised = bench.run_interval(USUAL.with_memory(memory));
        let forecast = raised
            .iter()
            .find(|a| a.symptom == Symptom::MemoryHigh && a.detector == DetectorKind::Forecast);
        if let Some(forecast) = forecast {
            found.get_or_insert((
                memory,
                i64::from(step) * INTERVAL_MS,
                forecast.last_seen.since_ms(forecast.onset),
            ));
        }
    }
    let (memory, rising_ms, said_ms) = found.unwrap();
    assert!(memory < 0.8, "{memory}");
    assert!(
        (said_ms - rising_ms).abs() <= 15_000,
        "memory has risen for {rising_ms} ms, but the anomaly reports {said_ms} ms"
    );
}

#[test]
fn detects_full_pools_failed_scheduling_and_security_findings() {
    let mut detector = Detector::new(DetectionSettings::default());
    let security = |rule: &str, priority: &str| {
        Signal::Event(security_event(resource("web", "p0"), 3, priority, rule))
    };
    let mut raised = Vec::new();
    for step in 0..4 {
        let used = gauge("cart", "p0", POOL_USED, at_step(step), 10.0);
        detector.observe(&with_attribute(used, "db.client.connection.state", "used"));
        report(&mut detector, "p0", step, &[(POOL_MAX, 10.0)]);
        if step == 3 {
            for reason in ["FailedScheduling", "OOMKilling"] {
                detector.observe(&kubernetes_event("cart", reason, at_step(3), &[]));
            }
            detector.observe(&security("Terminal shell in container", "Warning"));
            detector.observe(&security("Outbound connection", "Critical"));
            detector.observe(&security("Chatty", "Notice"));
        }
        raised = detector.tick(at_step(step));
    }
    let found: Vec<_> = raised
        .iter()
        .map(|a| (a.service.name.as_str(), a.symptom, a.object.as_deref()))
        .collect();
    assert_eq!(
        found,
        [
            ("cart", Symptom::ConnectionsSaturated, None),
            ("cart", Symptom::OomKilled, None),
            ("cart", Symptom::FailedScheduling, None),
            ("web", Symptom::SecurityFinding, Some("Outbound connection")),
            (
                "web",
                Symptom::SecurityFinding,
                Some("Terminal shell in container")
            ),
        ]
    );
}

#[test]
fn reports_changes_once() {
    let mut detector = Detector::new(DetectionSettings::default());
    for step in 0..4 {
        for (pod, version) in [("a-1", "v1"), ("a-2", if step < 2 { "v1" } else { "v2" })] {
            // The new version comes with new pods.
            let name = if step < 2 {
                pod.to_owned()
            } else {
                format!("{pod}-{version}")
            };
            let mut point = gauge_point("cart", &name, CPU_USAGE, at_step(step), 0.1);
            point.resource.version = Some(version.to_owned());
            detector.observe(&Signal::Metric(point));
        }
        let desired = if step < 3 { 3.0 } else { 5.0 };
        report(&mut detector, "", step, &[(DESIRED, desired)]);
        detector.observe(&kubernetes_event(
            "cart",
            "ScalingReplicaSet",
            at_step(step),
            &[("k8s.deployment.revision", if step < 2 { "4" } else { "5" })],
        ));
    }
    let changes = detector.changes_since(at_step(0));
    let reported: Vec<_> = changes.iter().map(|c| (c.kind, c.what.as_str())).collect();
    let expected = [
        (ChangeKind::Deployment, "revision 4 rolled out"),
        (ChangeKind::Deployment, "version v1 became v2"),
        (ChangeKind::Deployment, "revision 5 rolled out"),
        (ChangeKind::Scaling, "desired replicas 3 became 5"),
    ];
    assert_eq!(reported, expected);
    assert_eq!(detector.changes_since(at_step(3)).len(), 1);
    let readings = detector.readings(&service_id_for("cart"), at_step(4));
    assert_eq!(readings.revision, Some((5, 4)));
}

fn report_pool(detector: &mut Detector, pod: &str, step: i64, used: f64) {
    let mut point = gauge_point("cart", pod, POOL_USED, at_step(step), used);
    point.resource.node = Some(format!("node-{pod}"));
    detector.observe(&Signal::Metric(point));
    report(detector, pod, step, &[(POOL_MAX, 10.0)]);
}

#[test]
fn pod_is_ignored_once_it_misses_a_report_that_other_pods_made() {
    let mut detector = Detector::new(DetectionSettings::default());
    for step in 0..6 {
        for (pod, used) in [("p0", 2.0), ("p1", 10.0), ("p2", 2.0)] {
            report_pool(&mut detector, pod, step, used);
        }
        detector.tick(at_step(step));
    }
    assert!(symptoms(&detector.tick(at_step(6))).contains(&Symptom::ConnectionsSaturated));
    let readings = detector.readings(&service_id_for("cart"), at_step(6));
    assert_eq!(
        readings.pools_full,
        Some((1, 3, Some("node-p1".into()))),
        "one of three pods must have a full pool, and its node must be named"
    );
    // The pod with the full pool is replaced, so its last report no longer counts.
    for step in 7..11 {
        for pod in ["p0", "p2", "p3"] {
            report_pool(&mut detector, pod, step, 2.0);
        }
        detector.tick(at_step(step));
    }
    let readings = detector.readings(&service_id_for("cart"), at_step(10));
    assert_eq!(readings.pools_full, Some((0, 3, None)));
    assert!(!symptoms(&detector.tick(at_step(11))).contains(&Symptom::ConnectionsSaturated));
}

#[test]
fn new_memory_limit_resets_baseline() {
    let mut detector = Detector::new(DetectionSettings::default());
    let mut raised = Vec::new();
    for step in 0..60 {
        // The working set is constant. Halfway through, new pods have an eighth of the limit.
        let (pod, limit) = if step < 30 {
            ("old", 800e6)
        } else {
            ("new", 100e6)
        };
        let used = 80e6 + (step % 3) as f64 * 1e5;
        let memory = [(MEMORY_USED, used), (MEMORY_LIMIT, limit)];
        report(&mut detector, pod, step, &memory);
        raised.extend(symptoms(&detector.tick(at_step(step))));
    }
    assert!(!raised.contains(&Symptom::MemoryHigh), "{raised:?}");
}

#[test]
fn memory_rise_is_still_reported_after_oom_kill() {
    const OOM_KILL_STEP: i64 = 54;
    let mut detector = Detector::new(DetectionSettings::default());
    let mut last = None;
    for step in 0..60 {
        let used = match step {
            0..30 => 400e6 + (step % 3) as f64 * 1e5,
            30..OOM_KILL_STEP => 400e6 + 16e6 * (step - 30) as f64,
            _ => 100e6,
        };
        let memory = [(MEMORY_USED, used), (MEMORY_LIMIT, 800e6)];
        report(&mut detector, "p0", step, &memory);
        let raised = detector.tick(at_step(step));
        last = raised
            .iter()
            .find(|a| a.symptom == Symptom::MemoryHigh)
            .map(|a| (step, a.detector))
            .or(last);
    }
    assert_eq!(last, Some((OOM_KILL_STEP, DetectorKind::Forecast)));
}

#[test]
fn compares_latest_values_with_recent_peak() {
    let mut bench = DetectorFixture::new(5);
    bench.warm_up(30);
    for _ in 0..4 {
        bench.run_interval(USUAL.with_error_ratio(0.4));
    }
    let errors = |bench: &DetectorFixture| bench.readings().receding.errors.unwrap();
    assert!(errors(&bench) > 0.7, "{}", errors(&bench));
    bench.run_interval(USUAL.with_error_ratio(0.1));
    assert!(errors(&bench) < 0.5, "{}", errors(&bench));
}

#[test]
fn event_about_non_workload_object_creates_no_service() {
    let mut detector = Detector::new(DetectionSettings::default());
    let about = |kind: &str, name: &str| {
        kubernetes_event(
            "",
            "FailedScheduling",
            at_step(0),
            &[("k8s.object.kind", kind), ("k8s.object.name", name)],
        )
    };
    detector.observe(&about("PersistentVolumeClaim", "data-cart-0"));
    assert_eq!(detector.services().count(), 0);
    detector.observe(&about("Pod", "cart-7d4b9c6f5-x2x9k"));
    detector.observe(&about("HorizontalPodAutoscaler", "cart"));
    assert_eq!(
        detector.services().collect::<Vec<_>>(),
        [&service_id_for("cart")]
    );
    let lost: Vec<_> = detector
        .unattributed_signals()
        .map(|lost| (lost.sender, lost.reason.as_str(), lost.signals))
        .collect();
    assert_eq!(lost, [("data-cart-0".to_owned(), "nameless", 1)]);
}
