//! Calibration for small samples: adds one fitted constant to the log-odds of every confidence.

use super::{log_odds, logistic};
use picket_core::calibration::JudgedConfidence;

/// Standard deviation of the normal prior on the log-odds shift. Its mean is 0, so confidences are
/// unchanged without data. The prior gives a 5 % chance that the odds are off by a factor above
/// 2.7.
const PRIOR_SIGMA: f64 = 0.5;

/// Returns the maximum a posteriori estimate of the constant to add to the log-odds.
pub(super) fn fit(judged: &[JudgedConfidence]) -> f64 {
    let precision = 1.0 / (PRIOR_SIGMA * PRIOR_SIGMA);
    // The derivative of the log-posterior. It decreases strictly and is zero
    // between `low` and `high`.
    let slope = |shift: f64| {
        let pull: f64 = judged
            .iter()
            .map(|j| j.outcome_as_number() - apply(shift, j.clamped_confidence()))
            .sum();
        pull - precision * shift
    };
    let (mut low, mut high) = (
        -(judged.len() as f64) / precision,
        judged.len() as f64 / precision,
    );
    // 80 halvings narrow the interval down to the precision of an f64.
    for _ in 0..80 {
        let middle = f64::midpoint(low, high);
        if slope(middle) > 0.0 {
            low = middle
        } else {
            high = middle
        }
    }
    f64::midpoint(low, high)
}

pub(super) fn apply(shift: f64, stated: f64) -> f64 {
    logistic(log_odds(stated) + shift)
}
