//! Cross-validation: measures the calibration on incidents that it was not fitted to.

use super::Calibrator;
use picket_core::calibration::JudgedConfidence;

/// Calibrates each confidence with a calibrator that was fitted to the other folds (M. Stone,
/// "Cross-validatory choice and assessment of statistical predictions", JRSS B 36, 1974).
/// Consecutive incidents are often of the same kind, so each fold takes every `folds`-th incident.
/// With fewer than two folds, the confidences are returned unchanged.
#[must_use]
pub fn cross_fit(judged: &[JudgedConfidence], folds: usize) -> Vec<JudgedConfidence> {
    let fit = |fold: usize| {
        let others: Vec<_> = judged
            .iter()
            .enumerate()
            .filter(|(i, _)| i % folds != fold)
            .map(|(_, j)| *j)
            .collect();
        Calibrator::fit(&others)
    };
    let calibrators: Vec<_> = if folds < 2 {
        vec![Calibrator::default()]
    } else {
        (0..folds).map(fit).collect()
    };
    let calibrated = |(i, j): (usize, &JudgedConfidence)| JudgedConfidence {
        confidence: calibrators[i % calibrators.len()].apply(j.confidence),
        right: j.right,
    };
    judged.iter().enumerate().map(calibrated).collect()
}
