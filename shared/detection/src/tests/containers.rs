//! Tests that each container is evaluated separately, against its own limits.

use super::emitter::{
    CPU_LIMIT, CPU_USAGE, MEMORY_LIMIT, MEMORY_USED, RESTARTS, START_MS, gauge_point,
    service_id_for,
};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::signal::{MetricPoint, MetricValue, Signal, Temporality};
use picket_core::time::Timestamp;

const REPORT_INTERVAL_MS: i64 = 20_000;

fn time_of_report(report: i64) -> Timestamp {
    Timestamp(START_MS + report * REPORT_INTERVAL_MS)
}

fn container_point(container: &str, name: &str, report: i64, value: f64) -> MetricPoint {
    let mut point = gauge_point("cart", "cart-1", name, time_of_report(report), value);
    let attributes = &mut point.resource.attributes;
    attributes.insert("k8s.container.name".to_owned(), container.to_owned());
    point
}

/// Returns one report of a container, with these gauges.
fn report_of(container: &str, report: i64, gauges: &[(&str, f64)]) -> Vec<Signal> {
    let points = gauges.iter();
    points
        .map(|(name, value)| Signal::Metric(container_point(container, name, report, *value)))
        .collect()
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
            let gauges = [
                (MEMORY_LIMIT, limit),
                (MEMORY_USED, memory + 1e5 * (report % 3) as f64),
                (CPU_LIMIT, 1.0),
                (CPU_USAGE, cores),
            ];
            report_of(container, report, &gauges)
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
            let gauges = [
                (MEMORY_LIMIT, 1e9),
                (MEMORY_USED, memory * 1e9),
                (RESTARTS, if report < 10 { 4.0 } else { 5.0 }),
            ];
            report_of("cart", report, &gauges)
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
                let mut ended = container_point(container, RESTARTS, report, restarts);
                let key = "k8s.container.status.last_terminated_reason".to_owned();
                ended
                    .attributes
                    .extend(reason.map(|reason| (key, reason.to_owned())));
                let memory = [(MEMORY_LIMIT, 5e7), (MEMORY_USED, 4.9e7)];
                for signal in report_of(container, report, &memory) {
                    detector.observe(&signal);
                }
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
        let mut point = container_point("cart", "container.cpu.time", report, 0.0);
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
        report_of("cart", report, &[(RESTARTS, (report / 2) as f64)])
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
            let sizes = [
                ("container.filesystem.capacity", 1e11),
                ("container.filesystem.available", free * 1e11),
                ("container.filesystem.usage", used * 1e11),
            ];
            report_of("cart", report, &sizes)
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
