//! Measures how well the confidence of diagnoses matches their actual accuracy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Number of bins for the calibration error.
pub const CONFIDENCE_BINS: usize = 10;

/// The confidence of a diagnosis, and whether the diagnosis was correct.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JudgedConfidence {
    /// The confidence that the diagnosis reported, 0..1.
    pub confidence: f64,
    /// Whether the diagnosis was correct, according to a reviewer or the ground truth.
    pub right: bool,
}

impl JudgedConfidence {
    /// Returns the confidence, limited to 0..1. NaN counts as 0.
    #[must_use]
    pub const fn clamped_confidence(&self) -> f64 {
        if self.confidence.is_nan() {
            0.0
        } else {
            self.confidence.clamp(0.0, 1.0)
        }
    }

    /// Returns 1 if the diagnosis was correct, and 0 otherwise.
    #[must_use]
    pub const fn outcome_as_number(&self) -> f64 {
        if self.right { 1.0 } else { 0.0 }
    }
}

/// Lower bounds of the histogram buckets of [`Reliability`]. The buckets are narrower at high
/// confidence, because Picket only acts there.
const BUCKET_LOWER_BOUNDS: [f64; 18] = [
    0.0, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.75, 0.8, 0.85, 0.875, 0.9, 0.925, 0.95, 0.965, 0.98,
    0.99,
];
/// When a histogram bucket reaches this count, its counts are halved, so that recent results weigh
/// more than old ones.
const BUCKET_COUNT_MAX: u32 = 200;

/// A histogram of stated confidences and their outcomes, used for calibration. Its size is bounded,
/// and it is identical on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reliability {
    /// The (total, correct) counts of each bucket. Empty until the first diagnosis is reviewed.
    classes: Vec<(u32, u32)>,
}

impl Reliability {
    /// Records the confidence of a diagnosis and whether it was correct. NaN counts as 0.
    pub fn record_outcome(&mut self, stated: f64, right: bool) {
        let stated = JudgedConfidence {
            confidence: stated,
            right,
        }
        .clamped_confidence();
        let class = BUCKET_LOWER_BOUNDS
            .partition_point(|low| *low <= stated)
            .saturating_sub(1);
        self.classes.resize(BUCKET_LOWER_BOUNDS.len(), (0, 0));
        let (all, good) = &mut self.classes[class];
        if *all >= BUCKET_COUNT_MAX {
            (*all, *good) = (*all / 2, *good / 2);
        }
        (*all, *good) = (*all + 1, *good + u32::from(right));
    }

    /// Expands the histogram into one sample per diagnosis, at the midpoint of its bucket.
    #[must_use]
    pub fn to_samples(&self) -> Vec<JudgedConfidence> {
        let ends = BUCKET_LOWER_BOUNDS.iter().skip(1).chain(&[1.0]);
        let middles = BUCKET_LOWER_BOUNDS
            .iter()
            .zip(ends)
            .map(|(low, high)| f64::midpoint(*low, *high));
        let of_class = |(confidence, (all, good)): (f64, &(u32, u32))| {
            let (all, good) = ((*all).min(BUCKET_COUNT_MAX), (*good).min(BUCKET_COUNT_MAX));
            (0..all).map(move |n| JudgedConfidence {
                confidence,
                right: n < good,
            })
        };
        middles.zip(&self.classes).flat_map(of_class).collect()
    }
}

/// Returns the expected calibration error, 0..1, or `None` without data. It is the mean distance
/// between confidence and actual accuracy over ten bins of equal width, weighted by the number of
/// diagnoses in each (Guo, Pleiss, Sun, Weinberger, "On calibration of modern neural networks",
/// ICML 2017, eq. 3).
#[must_use]
pub fn expected_calibration_error(judged: &[JudgedConfidence]) -> Option<f64> {
    // For each bin, the sum of the confidences minus the number of correct diagnoses. Divided by
    // the total number of diagnoses, it is the bin's weighted calibration error.
    let mut excess = [0.0_f64; CONFIDENCE_BINS];
    for one in judged {
        let bin =
            ((one.clamped_confidence() * CONFIDENCE_BINS as f64) as usize).min(CONFIDENCE_BINS - 1);
        excess[bin] += one.clamped_confidence() - one.outcome_as_number();
    }
    (!judged.is_empty()).then(|| excess.iter().map(|e| e.abs()).sum::<f64>() / judged.len() as f64)
}

/// Returns the Brier score, 0 (best) to 1: the mean squared distance between stated confidence and
/// truth (Brier, "Verification of forecasts expressed in terms of probability", Monthly Weather
/// Review 78, 1950; the form for two outcomes). `None` without data.
#[must_use]
pub fn brier_score(judged: &[JudgedConfidence]) -> Option<f64> {
    let squares: f64 = judged
        .iter()
        .map(|one| (one.clamped_confidence() - one.outcome_as_number()).powi(2))
        .sum();
    (!judged.is_empty()).then(|| squares / judged.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn samples_from(points: &[(f64, bool)]) -> Vec<JudgedConfidence> {
        points
            .iter()
            .map(|(confidence, right)| JudgedConfidence {
                confidence: *confidence,
                right: *right,
            })
            .collect()
    }

    #[test]
    fn calibration_scores_match_worked_example() {
        // Bins: 0.95 (right) alone; 0.85 (wrong) alone; 0.31 (right) and 0.39 (wrong) together.
        let points = samples_from(&[(0.95, true), (0.85, false), (0.31, true), (0.39, false)]);
        let ece = (0.05 + 0.85 + (0.70_f64 - 1.0).abs()) / 4.0;
        assert!((expected_calibration_error(&points).unwrap() - ece).abs() < 1e-12);
        let brier = (0.0025 + 0.7225 + 0.4761 + 0.1521) / 4.0;
        assert!((brier_score(&points).unwrap() - brier).abs() < 1e-12);
        assert_eq!(
            (expected_calibration_error(&[]), brier_score(&[])),
            (None, None)
        );
    }

    #[test]
    fn histogram_halves_the_counts_of_a_full_bucket() {
        let mut reliability = Reliability::default();
        assert!(reliability.to_samples().is_empty());
        for n in 0..10 {
            reliability.record_outcome(0.97, n < 8);
        }
        reliability.record_outcome(f64::NAN, false);
        reliability.record_outcome(1.0, true);
        let judged = reliability.to_samples();
        assert_eq!(judged.len(), 12);
        let high: Vec<_> = judged
            .iter()
            .filter(|j| (0.965..0.98).contains(&j.confidence))
            .collect();
        assert_eq!(
            (high.len(), high.iter().filter(|j| j.right).count()),
            (10, 8)
        );
        assert!(
            judged.contains(&JudgedConfidence {
                confidence: 0.05,
                right: false
            }) && judged.contains(&JudgedConfidence {
                confidence: 0.995,
                right: true
            })
        );
        for _ in 0..100_000 {
            reliability.record_outcome(0.97, true);
        }
        assert!((100..=210).contains(&reliability.to_samples().len()));
        let text = serde_json::to_string(&reliability).unwrap();
        assert_eq!(
            serde_json::from_str::<Reliability>(&text).unwrap(),
            reliability
        );
    }

    #[test]
    fn clamps_invalid_confidences() {
        let points = samples_from(&[
            (f64::NAN, false),
            (7.0, true),
            (-1.0, false),
            (f64::INFINITY, true),
        ]);
        assert_eq!(
            (expected_calibration_error(&points), brier_score(&points)),
            (Some(0.0), Some(0.0))
        );
    }

    proptest! {
        #[test]
        fn calibration_error_and_brier_score_stay_between_zero_and_one(points in prop::collection::vec((any::<f64>(), any::<bool>()), 1..60)) {
            let points = samples_from(&points);
            for measure in [expected_calibration_error(&points), brier_score(&points)] {
                prop_assert!(measure.is_some_and(|m| (0.0..=1.0).contains(&m)), "{measure:?}");
            }
        }
    }
}
