use super::platt::PlattCurve;
use super::*;
use proptest::prelude::*;

/// SplitMix64 (Steele, Lea, Flood 2014): uniform numbers in 0..1 that are the same for the same
/// seed.
struct SeededRng(u64);

impl SeededRng {
    fn next_fraction(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Simulates a reasoner that states uniform confidences from `low` to 1 and is right with
    /// probability `truth(stated)`.
    fn simulate_judgements(
        &mut self,
        n: usize,
        low: f64,
        truth: impl Fn(f64) -> f64,
    ) -> Vec<JudgedConfidence> {
        let one = |_| {
            let confidence = low + (1.0 - low) * self.next_fraction();
            JudgedConfidence {
                confidence,
                right: self.next_fraction() < truth(confidence),
            }
        };
        (0..n).map(one).collect()
    }
}

fn judgements_with_counts(confidence: f64, right: usize, wrong: usize) -> Vec<JudgedConfidence> {
    let of = |right| JudgedConfidence { confidence, right };
    std::iter::repeat_n(of(true), right)
        .chain(std::iter::repeat_n(of(false), wrong))
        .collect()
}

fn calibrate_all_confidences(
    calibrator: &Calibrator,
    judged: &[JudgedConfidence],
) -> Vec<JudgedConfidence> {
    judged
        .iter()
        .map(|j| JudgedConfidence {
            confidence: calibrator.apply(j.confidence),
            right: j.right,
        })
        .collect()
}

/// Returns the true probability for a reasoner that is overconfident by a factor of three in the
/// odds: it states 0.9 where 0.75 is right.
fn accuracy_if_overconfident(stated: f64) -> f64 {
    logistic(log_odds(stated) - 3.0_f64.ln())
}

#[test]
fn calibrated_data_has_small_error() {
    for (n, most) in [(1_000, 0.05), (100_000, 0.006)] {
        let points = SeededRng(7).simulate_judgements(n, 0.0, |stated| stated);
        let error = expected_calibration_error(&points).unwrap();
        assert!(error < most, "{error} of {n}");
        // The mean of p(1-p) over 0..1.
        assert!((brier_score(&points).unwrap() - 1.0 / 6.0).abs() < most);
    }
}

#[test]
fn every_method_corrects_overconfidence() {
    let fresh = SeededRng(99).simulate_judgements(20_000, 0.5, accuracy_if_overconfident);
    let before = (
        expected_calibration_error(&fresh).unwrap(),
        brier_score(&fresh).unwrap(),
    );
    assert!(before.0 > 0.18, "{before:?}");
    for (n, method, most) in [
        (25, CalibrationMethod::Shift, 0.14),
        (300, CalibrationMethod::Platt, 0.05),
        (5_000, CalibrationMethod::Isotonic, 0.025),
    ] {
        let calibrator = Calibrator::fit(&SeededRng(n as u64).simulate_judgements(
            n,
            0.5,
            accuracy_if_overconfident,
        ));
        assert_eq!(
            (calibrator.method(), calibrator.judged_count()),
            (method, n)
        );
        let after = calibrate_all_confidences(&calibrator, &fresh);
        let after = (
            expected_calibration_error(&after).unwrap(),
            brier_score(&after).unwrap(),
        );
        assert!(
            after.0 < most && after.1 < before.1,
            "{method:?}: {before:?} became {after:?}"
        );
    }
}

#[test]
fn cross_fit_uses_held_out_data() {
    // The confidence is unrelated to the outcome here, but a fit to the same points would still
    // find a pattern in the noise.
    let coin = SeededRng(11).simulate_judgements(1_200, 0.5, |_| 0.5);
    let own = calibrate_all_confidences(&Calibrator::fit(&coin), &coin);
    let crossed = cross_fit(&coin, 5);
    assert!(
        brier_score(&own).unwrap() < 0.25 && brier_score(&crossed).unwrap() > 0.249,
        "{:?}",
        brier_score(&crossed)
    );
    // The wrong diagnosis is held out, so its calibrator is fitted only to correct ones.
    let mut points = judgements_with_counts(0.9, 9, 0);
    points.push(JudgedConfidence {
        confidence: 0.9,
        right: false,
    });
    let crossed = cross_fit(&points, 10);
    assert!(
        crossed[9].confidence > 0.9 && crossed[0].confidence < crossed[9].confidence,
        "{crossed:?}"
    );
    assert_eq!(
        (
            cross_fit(&points, 0),
            cross_fit(&points, 1),
            cross_fit(&[], 5)
        ),
        (points.clone(), points, vec![])
    );
}

#[test]
fn confidence_correction_grows_with_sample_size() {
    assert_eq!(Calibrator::fit(&[]), Calibrator::default());
    assert!((Calibrator::default().apply(0.37) - 0.37).abs() < f64::EPSILON);
    let after = |n| Calibrator::fit(&judgements_with_counts(0.9, 0, n)).apply(0.9);
    assert!(after(1) < 0.9 && after(1) > 0.85, "{}", after(1));
    assert!(
        after(4) < after(1) && after(29) < after(4) && after(29) < 0.5,
        "{} {}",
        after(4),
        after(29)
    );
    // The reasoner is right as often as it states, so nothing is corrected.
    let honest = Calibrator::fit(&judgements_with_counts(0.9, 18, 2));
    assert!(
        (honest.apply(0.9) - 0.9).abs() < 1e-9 && honest.method() == CalibrationMethod::Shift,
        "{honest:?}"
    );
    // Even a thousand correct diagnoses without a wrong one must not give a fitted curve or a
    // confidence of 1.
    let lucky = Calibrator::fit(&judgements_with_counts(0.9, 1_000, 0));
    assert!(
        lucky.method() == CalibrationMethod::Shift
            && lucky.apply(0.9) > 0.97
            && lucky.apply(0.9) < 1.0,
        "{lucky:?}"
    );
}

#[test]
fn never_raises_confidence_outside_fitted_range() {
    // The reasoner states 0.85 to 1 and is nearly always right.
    for n in [10, 200, 2_000] {
        let calibrator = Calibrator::fit(&SeededRng(3).simulate_judgements(n, 0.85, |_| 0.97));
        for stated in [0.0, 0.3, 0.6, 0.8, 0.84] {
            assert!(
                calibrator.apply(stated) <= stated,
                "{n}: {stated} became {}",
                calibrator.apply(stated)
            );
        }
    }
    let calibrator = Calibrator::fit(
        &SeededRng(3)
            .simulate_judgements(500, 0.0, |stated| (stated * 2.0).min(1.0))
            .into_iter()
            .filter(|j| j.confidence < 0.5)
            .collect::<Vec<_>>(),
    );
    assert!(
        calibrator.apply(0.4) > 0.6,
        "calibration must be able to raise a confidence inside the fitted range"
    );
    assert!(calibrator.apply(0.99) <= 0.99_f64.max(calibrator.apply(0.499)));
}

#[test]
fn platt_recovers_generating_curve() {
    let truth = PlattCurve {
        slope: 0.6,
        offset: -0.4,
    };
    let points = SeededRng(1).simulate_judgements(20_000, 0.02, |stated| truth.apply(stated));
    let found = platt::fit(&points);
    assert!(
        (found.slope - truth.slope).abs() < 0.05 && (found.offset - truth.offset).abs() < 0.05,
        "{found:?}"
    );
    // Cross-entropy against the smoothed targets, in its plain form.
    let right = points.iter().filter(|j| j.right).count();
    let (hit, miss) = smoothed_targets(right, points.len() - right);
    let loss = |curve: PlattCurve| {
        let one = |j: &JudgedConfidence| {
            let (p, t) = (curve.apply(j.confidence), if j.right { hit } else { miss });
            -(t * p.ln() + (1.0 - t) * (1.0 - p).ln())
        };
        points.iter().map(one).sum::<f64>()
    };
    for (slope, offset) in [
        (0.01, 0.0),
        (-0.01, 0.0),
        (0.0, 0.01),
        (0.0, -0.01),
        (0.01, -0.01),
        (-0.01, 0.01),
    ] {
        assert!(
            loss(PlattCurve {
                slope: found.slope + slope,
                offset: found.offset + offset
            }) > loss(found)
        );
    }
}

#[test]
fn curve_is_flat_if_higher_confidence_is_less_accurate() {
    let points = SeededRng(5).simulate_judgements(400, 0.5, |stated| 1.5 - stated);
    let calibrator = Calibrator::fit(&points);
    let share = points.iter().filter(|j| j.right).count() as f64 / 400.0;
    assert_eq!(calibrator.method(), CalibrationMethod::Platt);
    let lowest = points.iter().map(|j| j.confidence).fold(1.0, f64::min);
    for stated in [lowest, 0.8, 0.99] {
        assert!(
            (calibrator.apply(stated) - share).abs() < 0.01,
            "{stated}: {} not {share}",
            calibrator.apply(stated)
        );
    }
}

/// Returns the smallest squared error of all ways to divide the values into blocks
/// with non-decreasing means.
fn brute_force_least_squared_error(values: &[(f64, f64)]) -> f64 {
    let mean = |block: &[(f64, f64)]| {
        block.iter().map(|(v, w)| v * w).sum::<f64>() / block.iter().map(|(_, w)| w).sum::<f64>()
    };
    let mut best = f64::INFINITY;
    for cuts in 0_u32..1 << (values.len() - 1) {
        let (mut error, mut from, mut before, mut falls) = (0.0, 0, f64::NEG_INFINITY, false);
        for to in 1..=values.len() {
            if to == values.len() || cuts & (1 << (to - 1)) != 0 {
                let m = mean(&values[from..to]);
                falls |= m < before;
                error += values[from..to]
                    .iter()
                    .map(|(v, w)| w * (v - m).powi(2))
                    .sum::<f64>();
                (from, before) = (to, m);
            }
        }
        if !falls {
            best = best.min(error);
        }
    }
    best
}

proptest! {
    #[test]
    fn isotonic_fit_matches_exhaustive_search(values in prop::collection::vec((-2.0..2.0_f64, 0.1..5.0_f64), 1..9)) {
        let fitted = isotonic::pool_adjacent_violators(&values);
        prop_assert_eq!(fitted.len(), values.len());
        prop_assert!(fitted.windows(2).all(|w| w[0] <= w[1]), "{:?}", fitted);
        let error: f64 = fitted.iter().zip(&values).map(|(f, (v, w))| w * (v - f).powi(2)).sum();
        prop_assert!(error <= brute_force_least_squared_error(&values) + 1e-9);
    }

    #[test]
    fn calibrator_is_monotone_and_stays_within_0_and_1(
        points in prop::collection::vec((any::<f64>(), any::<bool>()), 0..80),
        plain in prop::collection::vec((0.0..=1.0_f64, any::<bool>()), 0..80),
        repeat in 1..30_usize,
        mut stated in prop::collection::vec(-0.1..1.1_f64, 2..20),
    ) {
        let one = |(confidence, right): &(f64, bool)| JudgedConfidence { confidence: *confidence, right: *right };
        // Repeat the samples, so that the test reaches the sample size of every calibration method.
        let judged: Vec<_> = std::iter::repeat_n(points.iter().chain(&plain).map(one), repeat).flatten().collect();
        let calibrator = Calibrator::fit(&judged);
        stated.sort_by(f64::total_cmp);
        stated.extend([1.0, f64::INFINITY]);
        let applied: Vec<_> = stated.iter().map(|s| calibrator.apply(*s)).collect();
        prop_assert!(applied.iter().all(|c| (0.0..=1.0).contains(c)), "{:?}", applied);
        prop_assert!(applied.windows(2).all(|w| w[0] <= w[1] + 1e-12), "{:?} by {:?}", applied, calibrator);
        prop_assert!(calibrator.apply(f64::NAN) == 0.0);
    }
}
