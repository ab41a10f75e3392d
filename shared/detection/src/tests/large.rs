//! Tests that neither size nor a limit hides an outage.

use super::emitter::{CPU_USAGE, START_MS, gauge, resource, service_id_for};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::signal::{MetricPoint, MetricValue, Signal, Temporality};
use picket_core::time::Timestamp;

fn time_of(report: u64) -> Timestamp {
    Timestamp(START_MS + 30_000 * report as i64)
}

/// Cumulative requests of 50 ms each.
fn requests(
    pod: u64,
    [route, status]: [u64; 2],
    report: u64,
    count: u64,
    has_buckets: bool,
) -> Signal {
    let attributes = [("http.response.status_code", status), ("http.route", route)];
    Signal::Metric(MetricPoint {
        resource: resource("cart", &format!("p{pod}")),
        name: "http.server.request.duration".into(),
        unit: "s".into(),
        attributes: attributes
            .map(|(key, n)| (key.to_owned(), n.to_string()))
            .into(),
        at: time_of(report),
        value: MetricValue::Histogram {
            bounds: Vec::from_iter(has_buckets.then_some(0.1)),
            counts: [count, 0][..=usize::from(has_buckets)].to_vec(),
            sum: 0.05 * count as f64,
            count,
            temporality: Temporality::Cumulative,
            start: Timestamp(0),
        },
    })
}

fn latest(detector: &Detector, symptom: Symptom, report: u64) -> Option<f64> {
    detector.latest_value(&service_id_for("cart"), symptom, time_of(report))
}

#[test]
fn a_new_status_counts_in_full_after_a_rollout_and_past_the_limit() {
    for (pods, series_max, limits) in [(500, 2_000, &[][..]), (3, 50, &["request_buckets"])] {
        let mut detector = Detector::new(DetectionSettings {
            series_max,
            ..DetectionSettings::default()
        });
        detector.tick(time_of(0));
        for (report, first_pod, totals) in [(1, 0, [2, 0]), (2, pods, [2, 0]), (3, pods, [5, 3])] {
            for (pod, route) in (0..pods * 200).map(|n| (first_pod + n / 200, n % 200)) {
                for (status, total) in [200, 503].into_iter().zip(totals).filter(|(_, n)| *n > 0) {
                    detector.observe(&requests(pod, [route, status], report, total, true));
                }
            }
            detector.tick(time_of(report));
        }
        assert_eq!(latest(&detector, Symptom::ErrorRateHigh, 3), Some(0.5));
        let rate = latest(&detector, Symptom::TrafficHigh, 3).unwrap();
        assert_eq!(rate.round() as u64, pods * 200 * 6 / 30);
        assert_eq!(
            Vec::from_iter(detector.blind_spots().into_iter().map(|spot| spot.kind)),
            limits
        );
        detector.tick(time_of(24));
        assert_eq!(detector.blind_spots(), []);
    }
}

#[test]
fn buckets_in_some_reports_give_percentiles_and_never_a_mean() {
    let mut detector = Detector::new(DetectionSettings::default());
    for report in 0..14 {
        // The process restarts between two reports with buckets.
        let total = 60 * if report < 10 { report + 1 } else { report - 9 };
        detector.observe(&requests(0, [0, 200], report, total, report % 4 == 0));
        detector.tick(time_of(report));
        if report > 0 {
            let p95 = latest(&detector, Symptom::LatencyHigh, report).map(f64::round);
            assert_eq!(p95, (report % 4 == 0).then_some(95.0), "{report}");
            assert_eq!(latest(&detector, Symptom::TrafficHigh, report), Some(2.0));
            let clues = detector.clues(
                &service_id_for("cart"),
                &Default::default(),
                time_of(report),
            );
            assert_eq!(clues.pods[0].recent.mean_ms().round(), 50.0, "{report}");
        }
    }
}

#[test]
fn forgets_a_deleted_workload_but_not_a_silent_one() {
    let mut detector = Detector::new(DetectionSettings::default());
    let readings = picket_core::ports::Readings {
        pods: Some(Default::default()),
        ..Default::default()
    };
    for name in ["deleted", "silent"] {
        detector.observe(&gauge(name, "p0", CPU_USAGE, time_of(0), 0.1));
    }
    for seq in [0, 30] {
        let facts = picket_core::facts::ClusterFacts {
            seq,
            ..Default::default()
        };
        detector.observe_workloads(
            &facts,
            |id| (seq == 0 || id.name == "silent").then_some(&readings),
            time_of(seq),
        );
        detector.tick(time_of(seq));
    }
    assert_eq!(
        Vec::from_iter(detector.services()),
        [&service_id_for("silent")]
    );
}
