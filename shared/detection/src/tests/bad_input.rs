//! Tests that invalid, excessive and disordered input is harmless and uses bounded memory.

use super::emitter::{
    CPU_USAGE, DESIRED, DetectorFixture, INTERVAL_MS, MEMORY_USED, RESTARTS, START_MS, USUAL,
    gauge, request_counter, resource, service_id_for, with_attribute,
};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::signal::{MetricPoint, MetricValue, Signal, Temporality};
use picket_core::time::Timestamp;
use proptest::prelude::*;

#[test]
fn ignores_non_finite_values() {
    let (mut plain, mut fouled) = (DetectorFixture::new(1), DetectorFixture::new(1));
    let names = [CPU_USAGE, MEMORY_USED, RESTARTS, DESIRED, "no.such.metric"];
    for step in 0..60 {
        for name in names {
            for value in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
                let signal = gauge("cart", "p0", name, fouled.now(), value);
                fouled.detector.observe(&signal);
            }
        }
        let slow = USUAL.with_median_ms(500.0);
        let shape = if step > 50 { slow } else { USUAL };
        assert_eq!(plain.run_interval(shape), fouled.run_interval(shape));
    }
}

#[test]
fn the_same_signals_give_the_same_anomalies() {
    let run = || {
        let mut bench = DetectorFixture::new(12);
        let ill = USUAL.with_error_ratio(0.2).with_cpu(0.97);
        (0..200)
            .flat_map(|step| bench.run_interval(if step % 50 > 40 { ill } else { USUAL }))
            .collect::<Vec<_>>()
    };
    assert_eq!(run(), run());
}

#[test]
fn services_pods_and_series_are_bounded() {
    let mut detector = Detector::new(DetectionSettings {
        services_max: 10,
        series_max: 5,
        ..DetectionSettings::default()
    });
    let at = Timestamp(START_MS);
    for i in 0..100 {
        detector.observe(&gauge(&format!("s{i}"), "p0", CPU_USAGE, at, 0.1));
        let counter = request_counter("s0", "p0", at, 1.0, Temporality::Cumulative, at);
        detector.observe(&with_attribute(counter, "http.route", &format!("/{i}")));
    }
    assert_eq!(detector.services().count(), 10);
    detector.tick(at);
    detector.tick(at.plus_ms(INTERVAL_MS));
    let kinds = detector.blind_spots().into_iter().map(|spot| spot.kind);
    assert_eq!(Vec::from_iter(kinds), ["services", "request_counters"]);
    // Silent services are evicted.
    detector.observe(&gauge("late", "p0", CPU_USAGE, at.plus_ms(3_600_000), 0.1));
    assert_eq!(
        detector.services().collect::<Vec<_>>(),
        [&service_id_for("late")]
    );
}

#[test]
fn a_clock_set_back_does_not_stop_detection() {
    let mut bench = DetectorFixture::new(1);
    bench.warm_up(20);
    bench.detector.tick(bench.now().plus_ms(3_600_000));
    bench.detector.tick(bench.now());
    let busy = USUAL.with_cpu(0.99);
    let intervals = bench.intervals_until_symptom(Symptom::CpuHigh, 6, busy);
    assert!(intervals.is_some());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn tolerates_arbitrary_input(points in prop::collection::vec(
        (0usize..14, any::<f64>(), -50i64..50, prop::collection::vec(any::<u64>(), 0..6), any::<i64>(), any::<bool>()), 1..200)) {
        const NAMES: [&str; 14] = [
            "http.server.request.duration", "http.client.request.duration", "k8s.container.restarts", "k8s.container.ready", "container.memory.working_set",
            "k8s.container.memory_limit", "container.cpu.usage", "k8s.container.cpu_limit", "k8s.deployment.desired", "k8s.deployment.available",
            "k8s.volume.available", "k8s.volume.capacity", "tlscheck.time_left", "db.client.connection.max",
        ];
        let mut detector = Detector::new(DetectionSettings { warmup_points: 2, warmup_ms: 0, ..DetectionSettings::default() });
        for (i, (name, value, step, counts, start, delta)) in points.into_iter().enumerate() {
            let at = Timestamp(if start % 17 == 0 { start } else { START_MS + step * INTERVAL_MS });
            let temporality = if delta { Temporality::Delta } else { Temporality::Cumulative };
            let bounds: Vec<f64> = (1..counts.len()).map(|b| b as f64 * value).collect();
            let value = if name < 2 {
                MetricValue::Histogram { bounds, count: counts.iter().fold(0, |a, b| a ^ b), counts, sum: value, temporality, start: Timestamp(start) }
            } else {
                MetricValue::Gauge { value }
            };
            let attributes = ["peer.service", "k8s.persistentvolumeclaim.name", "k8s.secret.name"].map(|k| (k.to_owned(), "x".to_owned()));
            let point = MetricPoint { resource: resource("cart", "p0"), name: NAMES[name].into(), unit: "s".into(), attributes: attributes.into(), at, value };
            detector.observe(&Signal::Metric(point));
            for anomaly in detector.tick(Timestamp(START_MS + i as i64 * INTERVAL_MS)) {
                prop_assert!(!anomaly.score.is_nan() && anomaly.service == service_id_for("cart"));
            }
            let _ = detector.readings(&service_id_for("cart"), at);
            let _ = detector.long_window_usage(&service_id_for("cart"));
            let _ = detector.series_of(&service_id_for("cart"));
        }
    }
}
