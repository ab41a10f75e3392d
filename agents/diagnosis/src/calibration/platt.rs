//! Platt's curve: an answer is right with probability `logistic(slope · log-odds + offset)`.
//!
//! J. Platt, "Probabilistic outputs for support vector machines", 1999, with his smoothed
//! targets. It is fitted by Newton's method with backtracking as in H.-T. Lin, C.-J. Lin, R.
//! Weng, "A note on Platt's probabilistic outputs for support vector machines", Machine
//! Learning 68, 2007, and with their form of the loss, which neither overflows nor cancels. The
//! score is the stated log-odds.

use super::{log_odds, logistic, smoothed_targets};
use picket_core::calibration::JudgedConfidence;

/// Maximum number of Newton steps; about ten are usually enough.
const NEWTON_STEPS_MAX: usize = 100;
/// Maximum number of times that the line search halves one Newton step.
const STEP_HALVINGS_MAX: u32 = 40;
/// The fit has converged when the gradient, divided by the number of samples, is below this.
const GRADIENT_TOLERANCE: f64 = 1e-10;
/// Added to the Hessian's diagonal, so that it can be inverted even if all scores are equal.
const HESSIAN_RIDGE: f64 = 1e-12;
/// The line search accepts a step that lowers the loss by at least this share of the predicted
/// amount (the Armijo condition).
const SUFFICIENT_DESCENT_SHARE: f64 = 1e-4;

#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct PlattCurve {
    /// The factor applied to the log-odds. It is never negative, so the curve never decreases.
    pub slope: f64,
    pub offset: f64,
}

impl PlattCurve {
    pub(super) fn apply(self, stated: f64) -> f64 {
        logistic(self.slope * log_odds(stated) + self.offset)
    }
}

struct PlattFitter {
    /// For each graded diagnosis: the log-odds of its confidence, and its smoothed outcome.
    points: Vec<(f64, f64)>,
}

impl PlattFitter {
    /// Returns the negative log-likelihood.
    fn loss(&self, curve: PlattCurve) -> f64 {
        let one = |(score, target): &(f64, f64)| {
            let x = curve.slope * score + curve.offset;
            // ln(1 + e^x) - target x, in the form that is stable for the sign of x.
            if x >= 0.0 {
                (1.0 - target) * x + (-x).exp().ln_1p()
            } else {
                x.exp().ln_1p() - target * x
            }
        };
        self.points.iter().map(one).sum()
    }

    /// Returns the gradient (slope, offset) and the Hessian (slope-slope,
    /// slope-offset, offset-offset).
    fn derivatives(&self, curve: PlattCurve) -> ((f64, f64), (f64, f64, f64)) {
        let (mut g, mut h) = ((0.0, 0.0), (HESSIAN_RIDGE, 0.0, HESSIAN_RIDGE));
        for (score, target) in &self.points {
            let p = logistic(curve.slope * score + curve.offset);
            let (miss, spread) = (p - target, p * (1.0 - p));
            g = (g.0 + miss * score, g.1 + miss);
            h = (
                h.0 + spread * score * score,
                h.1 + spread * score,
                h.2 + spread,
            );
        }
        (g, h)
    }

    /// Returns the direction of the next Newton step and the descent that it predicts, or `None`
    /// if the fit is finished.
    fn newton_step(&self, curve: PlattCurve) -> Option<(PlattCurve, f64)> {
        let (g, h) = self.derivatives(curve);
        if g.0.abs().max(g.1.abs()) < GRADIENT_TOLERANCE * self.points.len() as f64 {
            return None;
        }
        let determinant = h.0 * h.2 - h.1 * h.1;
        let direction = if determinant > 0.0 {
            (
                (h.1 * g.1 - h.2 * g.0) / determinant,
                (h.1 * g.0 - h.0 * g.1) / determinant,
            )
        } else {
            (-g.0, -g.1)
        };
        Some((
            PlattCurve {
                slope: direction.0,
                offset: direction.1,
            },
            g.0 * direction.0 + g.1 * direction.1,
        ))
    }

    fn minimise_loss(&self, start: PlattCurve) -> PlattCurve {
        let mut curve = start;
        let mut loss = self.loss(curve);
        for _ in 0..NEWTON_STEPS_MAX {
            let Some((direction, descent)) = self.newton_step(curve) else {
                break;
            };
            let better = (0..STEP_HALVINGS_MAX)
                .map(|n| 0.5_f64.powi(n as i32))
                .find_map(|length| {
                    let to = PlattCurve {
                        slope: curve.slope + length * direction.slope,
                        offset: curve.offset + length * direction.offset,
                    };
                    let reached = self.loss(to);
                    (reached < loss + SUFFICIENT_DESCENT_SHARE * length * descent)
                        .then_some((to, reached))
                });
            let Some((to, reached)) = better else { break };
            (curve, loss) = (to, reached);
        }
        curve
    }
}

/// Fits the curve. If higher confidences were right less often, the best
/// non-decreasing curve is a constant.
pub(super) fn fit(judged: &[JudgedConfidence]) -> PlattCurve {
    let right = judged.iter().filter(|j| j.right).count();
    let (hit, miss) = smoothed_targets(right, judged.len() - right);
    let points: Vec<_> = judged
        .iter()
        .map(|j| {
            (
                log_odds(j.clamped_confidence()),
                if j.right { hit } else { miss },
            )
        })
        .collect();
    let mean = points.iter().map(|(_, target)| target).sum::<f64>() / points.len().max(1) as f64;
    let flat = PlattCurve {
        slope: 0.0,
        offset: log_odds(mean),
    };
    let curve = PlattFitter { points }.minimise_loss(flat);
    if curve.slope > 0.0 && curve.offset.is_finite() && curve.slope.is_finite() {
        curve
    } else {
        flat
    }
}
