//! Calibration: learns from judged incidents how often the reasoner is right when it
//! states a certain confidence.
//!
//! With few judged incidents, [`shift`] moves all odds by the same factor, and a prior keeps the
//! change small. With more, [`platt`] fits a curve. With many, [`isotonic`] assumes only that the
//! order is right. Niculescu-Mizil and Caruana ("Predicting good probabilities with supervised
//! learning", ICML 2005) found that Platt's curve is better below about a thousand cases and
//! isotonic regression above. The measures (expected calibration error, Brier score) are in
//! [`picket_core::calibration`], where the scorer uses them too.

mod calibrator;
mod cross_fit;
mod isotonic;
mod platt;
mod shift;

pub use calibrator::{
    CalibrationMethod, Calibrator, ISOTONIC_SAMPLES_MIN, PLATT_SAMPLES_MIN, SAMPLES_PER_OUTCOME_MIN,
};
pub use cross_fit::cross_fit;
pub use picket_core::calibration::{JudgedConfidence, brier_score, expected_calibration_error};

/// Probabilities are kept this far from 0 and 1, where the log-odds would be infinite.
const PROBABILITY_EPSILON: f64 = 1e-6;

fn log_odds(p: f64) -> f64 {
    let p = p.clamp(PROBABILITY_EPSILON, 1.0 - PROBABILITY_EPSILON);
    (p / (1.0 - p)).ln()
}

fn logistic(x: f64) -> f64 {
    // Both branches keep the exponential at or below 1, so it cannot overflow.
    if x >= 0.0 {
        1.0 / (1.0 + (-x).exp())
    } else {
        x.exp() / (1.0 + x.exp())
    }
}

/// Returns the values that replace 1 (correct) and 0 (wrong) as fitting targets, so that a fitted
/// probability never reaches either extreme (Platt 1999, section 2.2).
fn smoothed_targets(right: usize, wrong: usize) -> (f64, f64) {
    (
        (right as f64 + 1.0) / (right as f64 + 2.0),
        1.0 / (wrong as f64 + 2.0),
    )
}

#[cfg(test)]
mod tests;
