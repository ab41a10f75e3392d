//! Tests the detection of anomalies in unrecognised gauges.

use super::emitter::{at_step, gauge, service_id_for};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::{Direction, Symptom};

/// Deterministic uniform noise in -1..1.
fn noise(n: i64) -> f64 {
    let z = (n as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (z >> 11) as f64 / (1_u64 << 52) as f64 - 1.0
}

#[test]
fn reports_level_shift_and_then_treats_it_as_normal() {
    let mut detector = Detector::new(DetectionSettings::default());
    let mut reported = Vec::new();
    for step in 0..900 {
        let level = if step >= 600 { 400.0 } else { 100.0 };
        let depth = level + 5.0 * noise(step);
        detector.observe(&gauge("cart", "p0", "queue.depth", at_step(step), depth));
        for anomaly in detector.tick(at_step(step)) {
            assert_eq!(
                (&anomaly.service, anomaly.symptom),
                (&service_id_for("cart"), Symptom::MetricUnusual)
            );
            reported.push((step, anomaly));
        }
    }
    let (first, anomaly) = reported
        .iter()
        .find(|(step, _)| *step >= 600)
        .expect("a fourfold level shift must be reported");
    assert!(
        *first < 612,
        "the level shift was reported too late, at step {first}"
    );
    assert_eq!(anomaly.direction, Direction::Up);
    assert!(
        anomaly.value > 300.0 && (anomaly.expected - 100.0).abs() < 40.0,
        "{anomaly:?}"
    );
    assert!(anomaly.object.as_deref() == Some("queue.depth") && anomaly.score >= 3.0);
    assert!(
        reported.iter().all(|(step, _)| *step < 640),
        "the new level must become normal, but is still reported: {:?}",
        reported.last()
    );
}

#[test]
fn many_volatile_gauges_raise_few_anomalies() {
    let mut detector = Detector::new(DetectionSettings::default());
    let mut reported = 0;
    let mut before = std::collections::BTreeSet::new();
    for step in 0..1_500 {
        for n in 0..60 {
            // Each gauge drifts and occasionally jumps to a new level.
            let jumps = (step + 37 * n) / 211;
            let value = 50.0 + 20.0 * noise(1_000 * n + jumps) + noise(7_919 * n + step);
            let name = format!("own.{n}");
            detector.observe(&gauge("cart", "p0", &name, at_step(step), value));
        }
        let now: std::collections::BTreeSet<_> = detector
            .tick(at_step(step))
            .into_iter()
            .filter_map(|a| a.object)
            .collect();
        reported += now.difference(&before).count();
        before = now;
    }
    // The 60 gauges have 7 level shifts each in two hours, and only a few of them should be
    // reported.
    assert!(
        reported <= 10,
        "too many of the 400 level shifts were reported: {reported}"
    );
}
