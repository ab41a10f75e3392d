//! Tests the complete streaming detector.

use super::{StreamDetector, StreamProfile, StreamScore};
use picket_core::time::Timestamp;
use proptest::prelude::*;

const STEP_MS: i64 = 300_000;
const STEPS_PER_DAY: usize = 288;

fn scores(values: &[f64]) -> Vec<StreamScore> {
    scores_starting_at(0, values)
}

fn scores_starting_at(start: i64, values: &[f64]) -> Vec<StreamScore> {
    let mut detector = StreamDetector::new(&StreamProfile::default());
    values
        .iter()
        .enumerate()
        .map(|(i, v)| detector.observe(Timestamp(start + i as i64 * STEP_MS), *v))
        .collect()
}

fn alert_indexes(count: usize, value: impl Fn(usize) -> f64) -> Vec<usize> {
    let scores = scores(&(0..count).map(value).collect::<Vec<_>>());
    (0..count).filter(|i| scores[*i].is_alert()).collect()
}

/// Maps an index to the value of a series.
type SeriesGenerator = fn(usize) -> f64;

/// Noise in -0.5..0.5, the same in every run.
fn noise(i: usize) -> f64 {
    ((i as u32).wrapping_mul(2_654_435_761) >> 8) as f64 / f64::from(1 << 24) - 0.5
}

fn daily_cycle_value(i: usize) -> f64 {
    10.0 + 5.0 * (i as f64 / STEPS_PER_DAY as f64 * std::f64::consts::TAU).sin() + noise(i)
}

#[test]
fn normal_series_of_many_kinds_raise_few_alerts() {
    let kinds: [(&str, SeriesGenerator); 5] = [
        ("constant", |_| 42.0),
        ("noise", noise),
        ("daily", daily_cycle_value),
        (
            "square",
            |i| if i % STEPS_PER_DAY < 100 { 80.0 } else { 20.0 },
        ),
        ("sparse", |i| if i % 50 == 0 { 1.0 } else { 0.0 }),
    ];
    for (kind, value) in kinds {
        let mut late = alert_indexes(14 * STEPS_PER_DAY, value);
        late.retain(|i| *i > 2 * STEPS_PER_DAY);
        assert!(late.len() <= 3, "{kind}: {late:?}");
    }
}

#[test]
fn a_spike_alerts_at_once() {
    let value = |i| {
        if i == 2_000 {
            60.0
        } else {
            daily_cycle_value(i)
        }
    };
    let all = alert_indexes(10 * STEPS_PER_DAY, value);
    assert!(all.contains(&2_000), "{all:?}");
}

#[test]
fn level_shift_alerts_and_then_becomes_normal() {
    let value = |i| daily_cycle_value(i) + if i >= 2_000 { 20.0 } else { 0.0 };
    let mut after = alert_indexes(10 * STEPS_PER_DAY, value);
    after.retain(|i| *i >= 2_000);
    assert!((2_000..2_005).contains(&after[0]), "{after:?}");
    let a_day_later = after.iter().filter(|i| **i >= 2_000 + STEPS_PER_DAY);
    assert!(a_day_later.count() <= 2, "{after:?}");
}

#[test]
fn missing_daily_peak_raises_alert() {
    let all = alert_indexes(14 * STEPS_PER_DAY, |i| {
        let is_peak = (101..200).contains(&(i % STEPS_PER_DAY)) && i / STEPS_PER_DAY != 10;
        noise(i) + if is_peak { 80.0 } else { 20.0 }
    });
    let missed = 10 * STEPS_PER_DAY + 100..11 * STEPS_PER_DAY;
    assert!(all.iter().any(|i| missed.contains(i)), "{all:?}");
}

#[test]
fn a_series_that_flattens_out_alerts() {
    let flat = 2_000..2_200;
    let value = |i| {
        if flat.contains(&i) {
            0.0
        } else {
            noise(i) * 10.0
        }
    };
    let all = alert_indexes(10 * STEPS_PER_DAY, value);
    assert!(all.iter().any(|i| flat.contains(i)), "{all:?}");
}

#[test]
fn few_alerts_when_constant_becomes_noisy() {
    let all = alert_indexes(4_000, |i| if i < 2_000 { 0.0 } else { noise(i) });
    assert!(all.first() == Some(&2_000) && all.len() <= 6, "{all:?}");
}

#[test]
fn ignores_non_finite_values() {
    let mut detector = StreamDetector::new(&StreamProfile::default());
    for i in 0..1_000 {
        let at = Timestamp(i as i64 * STEP_MS);
        for nonsense in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert_eq!(detector.observe(at, nonsense), StreamScore::default());
        }
        detector.observe(at, daily_cycle_value(i));
    }
    for extreme in [f64::MAX, f64::MIN, 1e300] {
        let reported = detector.observe(Timestamp(1_000 * STEP_MS), extreme);
        assert!(
            (0.0..=1.0).contains(&reported.score) && reported.novelty.is_finite(),
            "{reported:?}"
        );
    }
    let after: Vec<StreamScore> = (1_003..3_000)
        .map(|i| {
            detector.observe(
                Timestamp(i as i64 * STEP_MS),
                daily_cycle_value(i) + if i == 2_500 { 60.0 } else { 0.0 },
            )
        })
        .collect();
    assert!(
        after.iter().all(|s| s.novelty.is_finite()) && after[2_500 - 1_003].is_alert(),
        "the detector must still find a spike after extreme values"
    );
}

#[test]
fn memory_is_bounded() {
    for (profile, most) in [
        (StreamProfile::default(), 4_096),
        (StreamProfile::lightweight(), 2_048),
    ] {
        let mut detector = StreamDetector::new(&profile);
        for i in 0..20_000 {
            detector.observe(
                Timestamp(i as i64 * STEP_MS),
                noise(i) * daily_cycle_value(i),
            );
        }
        assert!(
            detector.memory_bytes() < most,
            "{} bytes",
            detector.memory_bytes()
        );
    }
}

#[test]
fn lightweight_profile_finds_level_shift() {
    let mut detector = StreamDetector::new(&StreamProfile::lightweight());
    let found = (0..3_000).any(|i| {
        let shift = if i >= 2_000 { 30.0 } else { 0.0 };
        detector
            .observe(Timestamp(i as i64 * STEP_MS), daily_cycle_value(i) + shift)
            .is_alert()
            && i >= 2_000
    });
    assert!(found);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn scaling_and_shifting_do_not_change_scores(power in -20_i32..20, offset in -1e6..1e6_f64, weeks in 0_i64..500, at in 600_usize..1_900) {
        let mut values: Vec<f64> = (0..2_000).map(daily_cycle_value).collect();
        values[at] += 25.0;
        let factor = 2.0_f64.powi(power);
        let moved: Vec<f64> = values.iter().map(|v| factor * (v + offset)).collect();
        let (plain, moved) = (scores(&values), scores_starting_at(weeks * 7 * 86_400_000, &moved));
        for (i, (a, b)) in plain.iter().zip(&moved).enumerate() {
            prop_assert!((a.score - b.score).abs() < 1e-6, "row {i}: {a:?} {b:?}");
            prop_assert!((0.0..=1.0).contains(&a.score));
        }
    }

    #[test]
    fn later_values_change_no_earlier_score(cut in 100_usize..900, other in -100.0..100.0_f64) {
        let values: Vec<f64> = (0..1_000).map(daily_cycle_value).collect();
        let mut changed = values.clone();
        changed[cut..].iter_mut().for_each(|v| *v = other);
        prop_assert_eq!(&scores(&values)[..cut], &scores(&changed)[..cut]);
    }
}
