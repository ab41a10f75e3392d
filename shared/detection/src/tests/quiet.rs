//! Tests that healthy services and normal load swings raise no alarms, even over long runs.

use super::emitter::{DetectorFixture, ServiceBehaviour, USUAL};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::severity::has_impact;
use std::collections::BTreeMap;
use std::ops::Range;

fn count_user_facing_anomalies(anomalies: &[Anomaly]) -> usize {
    anomalies.iter().filter(|a| has_impact(a.symptom)).count()
}

fn count_anomalies_of_steady_service(
    seed: u64,
    shape: ServiceBehaviour,
    steps: usize,
) -> BTreeMap<Symptom, usize> {
    let mut bench = DetectorFixture::new(seed);
    let mut raised = BTreeMap::new();
    for _ in 0..steps {
        for anomaly in bench.run_interval(shape) {
            *raised.entry(anomaly.symptom).or_insert(0) += 1;
        }
    }
    raised
}

#[test]
fn steady_services_raise_no_user_facing_anomaly_for_hours() {
    assert_steady_services_are_quiet(0..1);
}

#[test]
#[ignore = "needs --thorough"]
fn steady_services_are_quiet_with_other_seeds() {
    assert_steady_services_are_quiet(1..3);
}

fn assert_steady_services_are_quiet(seeds: Range<u64>) {
    // Covers a busy, a small and a noisy service, with lognormal latencies, Poisson arrivals and
    // failures, and Gaussian gauges.
    let shapes = [
        USUAL,
        USUAL.with_rate(4.0),
        USUAL.with_rate(0.8).with_median_ms(120.0),
        USUAL.with_error_ratio(0.02).with_rate(15.0),
        USUAL
            .with_median_ms(400.0)
            .with_cpu(0.7)
            .with_memory(0.8)
            .with_error_logs(4.0),
    ];
    for (i, shape) in shapes.into_iter().enumerate() {
        for seed in seeds.clone() {
            let raised = count_anomalies_of_steady_service(100 * i as u64 + seed, shape, 2_000);
            let wrong: usize = raised
                .iter()
                .filter(|(s, _)| **s != Symptom::JointlyUnusual)
                .map(|(_, n)| n)
                .sum();
            assert_eq!(
                wrong, 0,
                "false alarms in 2000 windows (service {i}, seed {seed}): {raised:?}"
            );
            assert!(
                raised.get(&Symptom::JointlyUnusual).is_none_or(|n| *n < 20),
                "too many multivariate anomalies (service {i}, seed {seed}): {raised:?}"
            );
        }
    }
}

#[test]
fn cold_start_raises_no_anomaly() {
    for seed in 0..60 {
        let mut bench = DetectorFixture::new(seed);
        for step in 0..40 {
            let rate = 3.0 + 10.0 * (seed % 4) as f64;
            let raised = bench.run_interval(USUAL.with_rate(rate));
            assert!(raised.is_empty(), "seed {seed}, step {step}: {raised:?}");
        }
    }
}

#[test]
fn load_swing_raises_no_user_facing_anomaly() {
    for seed in 0..8 {
        let mut bench = DetectorFixture::new(seed);
        bench.warm_up(16);
        let mut seen = BTreeMap::new();
        for step in 0..36 {
            // Load rises to 1.8 times the usual within a minute, stays there for a minute, then
            // falls back.
            let swell = (f64::from(step) / 12.0)
                .min(1.0)
                .min((36.0 - f64::from(step)) / 12.0)
                * 0.8;
            let shape = USUAL
                .with_rate(USUAL.rate * (1.0 + swell))
                .with_cpu(USUAL.cpu * (1.0 + swell))
                .with_median_ms(USUAL.median_ms * (1.0 + 0.25 * swell));
            let raised = bench.run_interval(shape);
            assert_eq!(
                count_user_facing_anomalies(&raised),
                0,
                "seed {seed}, step {step}: {raised:?}"
            );
            for a in raised {
                *seen.entry(a.symptom).or_insert(0) += 1;
            }
        }
        assert!(
            seen.keys()
                .all(|s| matches!(s, Symptom::TrafficHigh | Symptom::CpuHigh)),
            "{seen:?}"
        );
    }
}

#[test]
fn tolerates_flapping_and_single_spikes() {
    let mut bench = DetectorFixture::new(5);
    bench.warm_up(20);
    for step in 0..60 {
        let spike = step % 4 == 0;
        let shape = USUAL.with_median_ms(if spike { 400.0 } else { 30.0 });
        assert_eq!(
            count_user_facing_anomalies(&bench.run_interval(shape)),
            0,
            "step {step}"
        );
    }
}
