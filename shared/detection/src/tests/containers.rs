//! Tests that each container is evaluated separately, against its own limits.

use super::emitter::{START_MS, gauge, service_id_for};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::signal::{MetricValue, Signal, Temporality};
use picket_core::time::Timestamp;

const REPORT_INTERVAL_MS: i64 = 20_000;

fn time_of_report(report: i64) -> Timestamp {
    Timestamp(START_MS + report * REPORT_INTERVAL_MS)
}

fn container_gauge(container: &str, name: &str, at: Timestamp, value: f64) -> Signal {
    let Signal::Metric(mut point) = gauge("cart", "cart-1", name, at, value) else {
        unreachable!()
    };
    point
        .resource
        .attributes
        .insert("k8s.container.name".to_owned(), container.to_owned());
    Signal::Metric(point)
}

/// Returns the detected symptoms, each with the index of its report.
fn detect_symptoms(
    reports: i64,
    signals: impl Fn(i64) -> Vec<Signal>,
) -> (Detector, Vec<(i64, Symptom)>) {
    let (mut detector, mut reported) = (Detector::new(DetectionSettings::default()), Vec::new());
    for report in 0..reports {
        signals(report)
            .iter()
            .for_each(|signal| detector.observe(signal));
        let found = detector
            .tick(time_of_report(report))
            .into_iter()
            .filter(|a| a.symptom != Symptom::JointlyUnusual);
        reported.extend(found.map(|a| (report, a.symptom)));
    }
    (detector, reported)
}

#[test]
fn evaluates_container_separately_from_sidecar() {
    let (detector, reported) = detect_symptoms(40, |report| {
        let cpu = if report < 30 { 0.2 } else { 0.99 };
        let containers = [("cart", 1e9, 4e8, cpu), ("istio-proxy", 5e7, 2e7, 0.01)];
        let signals = containers.map(|(container, limit, memory, cores)| {
            [
                container_gauge(
                    container,
                    "k8s.container.memory_limit",
                    time_of_report(report),
                    limit,
                ),
                container_gauge(
                    container,
                    "container.memory.working_set",
                    time_of_report(report),
                    memory + 1e5 * (report % 3) as f64,
                ),
                container_gauge(
                    container,
                    "k8s.container.cpu_limit",
                    time_of_report(report),
                    1.0,
                ),
                container_gauge(
                    container,
                    "container.cpu.usage",
                    time_of_report(report),
                    cores,
                ),
            ]
        });
        signals.concat()
    });
    assert!(
        reported
            .iter()
            .all(|(report, symptom)| *report >= 30 && *symptom == Symptom::CpuHigh)
            && !reported.is_empty(),
        "{reported:?}"
    );
    let readings = detector.readings(&service_id_for("cart"), time_of_report(39));
    assert_eq!(
        (readings.container.as_deref(), readings.memory_limit_bytes),
        (Some("cart"), Some(1e9))
    );
}

#[test]
fn infers_oom_kill_from_full_memory() {
    for (share, expected) in [
        (0.98, vec![Symptom::OomKilled, Symptom::Restarts]),
        (0.5, vec![Symptom::Restarts]),
    ] {
        let (_, reported) = detect_symptoms(12, |report| {
            let memory = if report == 9 { share } else { 0.3 };
            vec![
                container_gauge(
                    "cart",
                    "k8s.container.memory_limit",
                    time_of_report(report),
                    1e9,
                ),
                container_gauge(
                    "cart",
                    "container.memory.working_set",
                    time_of_report(report),
                    memory * 1e9,
                ),
                container_gauge(
                    "cart",
                    "k8s.container.restarts",
                    time_of_report(report),
                    if report < 10 { 4.0 } else { 5.0 },
                ),
            ]
        });
        let first: Vec<_> = reported
            .iter()
            .filter(|(report, _)| *report == 10)
            .map(|(_, symptom)| *symptom)
            .collect();
        assert_eq!(first, expected, "{reported:?}");
    }
}

#[test]
fn the_container_that_was_killed_for_memory_is_named() {
    for reason in [Some("OOMKilled"), None] {
        let mut detector = Detector::new(DetectionSettings::default());
        let mut found = Vec::new();
        for report in 0..12 {
            for (container, restarts) in [
                ("cart", 0.0),
                ("istio-proxy", if report < 10 { 0.0 } else { 1.0 }),
            ] {
                let Signal::Metric(mut ended) = container_gauge(
                    container,
                    "k8s.container.restarts",
                    time_of_report(report),
                    restarts,
                ) else {
                    unreachable!()
                };
                let key = "k8s.container.status.last_terminated_reason".to_owned();
                ended
                    .attributes
                    .extend(reason.map(|reason| (key, reason.to_owned())));
                detector.observe(&container_gauge(
                    container,
                    "k8s.container.memory_limit",
                    time_of_report(report),
                    5e7,
                ));
                detector.observe(&container_gauge(
                    container,
                    "container.memory.working_set",
                    time_of_report(report),
                    4.9e7,
                ));
                detector.observe(&Signal::Metric(ended));
            }
            found = detector.tick(time_of_report(report));
        }
        let killed: Vec<_> = found
            .iter()
            .filter(|a| a.symptom == Symptom::OomKilled)
            .map(|a| a.object.as_deref())
            .collect();
        assert_eq!(
            killed,
            [Some("istio-proxy")],
            "the OOM-killed container must be named (termination reason: {reason:?})"
        );
        assert!(
            found
                .iter()
                .any(|a| a.symptom == Symptom::Restarts && a.object.is_none())
        );
    }
}

#[test]
fn infers_restart_from_cpu_time_reset() {
    let (_, reported) = detect_symptoms(12, |report| {
        let Signal::Metric(mut point) =
            container_gauge("cart", "container.cpu.time", time_of_report(report), 0.0)
        else {
            unreachable!()
        };
        let start = if report < 10 {
            Timestamp(START_MS - 500_000)
        } else {
            time_of_report(10).plus_ms(-3_000)
        };
        point.value = MetricValue::Sum {
            value: report as f64,
            monotonic: true,
            temporality: Temporality::Cumulative,
            start,
        };
        vec![Signal::Metric(point)]
    });
    assert_eq!(reported, [(10, Symptom::Restarts), (11, Symptom::Restarts)]);
}

#[test]
fn repeated_restarts_are_a_crash_loop() {
    let (_, reported) = detect_symptoms(12, |report| {
        vec![container_gauge(
            "cart",
            "k8s.container.restarts",
            time_of_report(report),
            (report / 2) as f64,
        )]
    });
    let first = |symptom| {
        reported
            .iter()
            .find(|(_, reported)| *reported == symptom)
            .map(|(report, _)| *report)
    };
    assert_eq!(
        (first(Symptom::Restarts), first(Symptom::CrashLoop)),
        (Some(2), Some(6)),
        "a crash loop must be reported at the third restart"
    );
}

#[test]
fn blames_full_node_disk_on_pod_that_uses_much_of_it() {
    for (used, is_reported) in [(0.4, true), (0.01, false)] {
        let (_, reported) = detect_symptoms(10, |report| {
            let free = if report < 5 { 0.5 } else { 0.06 };
            let sizes = [("capacity", 1.0), ("available", free), ("usage", used)];
            sizes
                .map(|(part, share)| {
                    container_gauge(
                        "cart",
                        &format!("container.filesystem.{part}"),
                        time_of_report(report),
                        share * 1e11,
                    )
                })
                .to_vec()
        });
        assert_eq!(
            reported
                .iter()
                .any(|(_, symptom)| *symptom == Symptom::DiskFilling),
            is_reported,
            "{reported:?}"
        );
        assert!(reported.iter().all(|(report, _)| *report >= 5));
    }
}
