//! The calibrator, which corrects the reasoner's confidences.

use super::platt::PlattCurve;
use super::{isotonic, platt, shift};
use picket_core::calibration::JudgedConfidence;
use serde::Serialize;

/// Minimum number of graded diagnoses for Platt scaling. With fewer, the calibrator only adds a
/// constant to the log-odds.
pub const PLATT_SAMPLES_MIN: usize = 30;
/// Minimum number of graded diagnoses for isotonic regression (Niculescu-Mizil and Caruana 2005).
pub const ISOTONIC_SAMPLES_MIN: usize = 1000;
/// Fitting a curve requires at least this many correct and this many wrong diagnoses.
pub const SAMPLES_PER_OUTCOME_MIN: usize = 5;

/// How a calibrator was fitted.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CalibrationMethod {
    /// No diagnosis has been graded yet, so confidences are not changed.
    Identity,
    /// All log-odds are shifted by the same amount, with a prior that limits the shift.
    Shift,
    Platt,
    Isotonic,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "method", rename_all = "snake_case")]
enum FittedFunction {
    Identity,
    Shift { shift: f64 },
    Platt { slope: f64, offset: f64 },
    Isotonic { corners: Vec<(f64, f64)> },
}

/// Converts the reasoner's raw confidence into a calibrated one. The function is monotone and maps
/// 0..1 to 0..1.
///
/// Only diagnoses that name a cause are judged, so the fit mostly covers high confidences. Outside
/// the fitted range, calibration may lower a confidence but never raises it. Otherwise a weak
/// candidate could pass the threshold only because stronger ones were correct.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Calibrator {
    map: FittedFunction,
    /// The number of graded diagnoses that `map` was fitted to.
    judged: usize,
    lowest: f64,
    highest: f64,
}

impl Default for Calibrator {
    fn default() -> Self {
        Self {
            map: FittedFunction::Identity,
            judged: 0,
            lowest: 0.0,
            highest: 1.0,
        }
    }
}

impl Calibrator {
    /// Fits a calibrator to graded diagnoses. Their number determines the [`CalibrationMethod`].
    #[must_use]
    pub fn fit(judged: &[JudgedConfidence]) -> Self {
        let right = judged.iter().filter(|j| j.right).count();
        let rarer = right.min(judged.len() - right);
        let map = match judged.len() {
            0 => return Self::default(),
            n if n < PLATT_SAMPLES_MIN || rarer < SAMPLES_PER_OUTCOME_MIN => {
                FittedFunction::Shift {
                    shift: shift::fit(judged),
                }
            }
            n if n < ISOTONIC_SAMPLES_MIN => {
                let PlattCurve { slope, offset } = platt::fit(judged);
                FittedFunction::Platt { slope, offset }
            }
            _ => FittedFunction::Isotonic {
                corners: isotonic::fit(judged),
            },
        };
        let bound = |pick: fn(f64, f64) -> f64, start: f64| {
            judged
                .iter()
                .map(JudgedConfidence::clamped_confidence)
                .fold(start, pick)
        };
        Self {
            map,
            judged: judged.len(),
            lowest: bound(f64::min, 1.0),
            highest: bound(f64::max, 0.0),
        }
    }

    /// Returns the calibrated confidence, 0 to 1. NaN becomes 0.
    #[must_use]
    pub fn apply(&self, stated: f64) -> f64 {
        if stated.is_nan() {
            return 0.0;
        }
        let stated = stated.clamp(0.0, 1.0);
        let (lowest, highest) = (self.lowest, self.highest);
        let calibrated = if stated < lowest {
            self.apply_fitted_map(lowest).min(stated)
        } else if stated > highest {
            self.apply_fitted_map(stated)
                .min(stated)
                .max(self.apply_fitted_map(highest))
        } else {
            self.apply_fitted_map(stated)
        };
        calibrated.clamp(0.0, 1.0)
    }

    fn apply_fitted_map(&self, stated: f64) -> f64 {
        match &self.map {
            FittedFunction::Identity => stated,
            FittedFunction::Shift { shift } => shift::apply(*shift, stated),
            FittedFunction::Platt { slope, offset } => PlattCurve {
                slope: *slope,
                offset: *offset,
            }
            .apply(stated),
            FittedFunction::Isotonic { corners } => isotonic::apply(corners, stated),
        }
    }

    #[must_use]
    pub const fn method(&self) -> CalibrationMethod {
        match self.map {
            FittedFunction::Identity => CalibrationMethod::Identity,
            FittedFunction::Shift { .. } => CalibrationMethod::Shift,
            FittedFunction::Platt { .. } => CalibrationMethod::Platt,
            FittedFunction::Isotonic { .. } => CalibrationMethod::Isotonic,
        }
    }

    /// Returns the number of graded diagnoses that the calibrator was fitted to.
    #[must_use]
    pub const fn judged_count(&self) -> usize {
        self.judged
    }
}
