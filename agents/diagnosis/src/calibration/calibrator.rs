//! The calibrator, which corrects the reasoner's confidences. It can be saved and restored.

use super::platt::PlattCurve;
use super::{isotonic, platt, shift};
use picket_core::calibration::JudgedConfidence;
use serde::{Deserialize, Serialize};

/// Minimum number of graded diagnoses for Platt scaling. With fewer, the calibrator only adds a
/// constant to the log-odds.
pub const PLATT_SAMPLES_MIN: usize = 30;
/// Minimum number of graded diagnoses for isotonic regression (Niculescu-Mizil and Caruana 2005).
pub const ISOTONIC_SAMPLES_MIN: usize = 1000;
/// Fitting a curve requires at least this many correct and this many wrong diagnoses.
pub const SAMPLES_PER_OUTCOME_MIN: usize = 5;

/// How a calibrator was fitted.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CalibrationMethod {
    /// No diagnosis has been graded yet, so confidences are not changed.
    Identity,
    /// All log-odds are shifted by the same amount, with a prior that limits the shift.
    Shift,
    Platt,
    Isotonic,
}

/// A stored calibrator is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the calibration snapshot is invalid: {0}")]
pub struct InvalidSnapshot(&'static str);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "method", rename_all = "snake_case", deny_unknown_fields)]
enum FittedFunction {
    Identity,
    Shift { shift: f64 },
    Platt { slope: f64, offset: f64 },
    Isotonic { corners: Vec<(f64, f64)> },
}

/// The serialised form of a [`Calibrator`]: the fitted function and a summary of its input data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct CalibratorSnapshot {
    map: FittedFunction,
    judged: usize,
    lowest: f64,
    highest: f64,
}

/// Converts the reasoner's raw confidence into a calibrated one. The function is monotone and maps
/// 0..1 to 0..1.
///
/// Only diagnoses that name a cause are judged, so the fit mostly covers high confidences. Outside
/// the fitted range, calibration may lower a confidence but never raises it. Otherwise a weak
/// candidate could pass the threshold only because stronger ones were correct.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "CalibratorSnapshot", into = "CalibratorSnapshot")]
pub struct Calibrator(CalibratorSnapshot);

impl Default for Calibrator {
    fn default() -> Self {
        Self(CalibratorSnapshot {
            map: FittedFunction::Identity,
            judged: 0,
            lowest: 0.0,
            highest: 1.0,
        })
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
        Self(CalibratorSnapshot {
            map,
            judged: judged.len(),
            lowest: bound(f64::min, 1.0),
            highest: bound(f64::max, 0.0),
        })
    }

    /// Returns the calibrated confidence, 0 to 1. NaN becomes 0.
    #[must_use]
    pub fn apply(&self, stated: f64) -> f64 {
        if stated.is_nan() {
            return 0.0;
        }
        let stated = stated.clamp(0.0, 1.0);
        let CalibratorSnapshot {
            lowest, highest, ..
        } = self.0;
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
        match &self.0.map {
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
        match self.0.map {
            FittedFunction::Identity => CalibrationMethod::Identity,
            FittedFunction::Shift { .. } => CalibrationMethod::Shift,
            FittedFunction::Platt { .. } => CalibrationMethod::Platt,
            FittedFunction::Isotonic { .. } => CalibrationMethod::Isotonic,
        }
    }

    /// Returns the number of graded diagnoses that the calibrator was fitted to.
    #[must_use]
    pub const fn judged_count(&self) -> usize {
        self.0.judged
    }
}

impl From<Calibrator> for CalibratorSnapshot {
    fn from(calibrator: Calibrator) -> Self {
        calibrator.0
    }
}

impl TryFrom<CalibratorSnapshot> for Calibrator {
    type Error = InvalidSnapshot;

    /// Checks the values, because a stored calibrator may be damaged or edited by hand.
    fn try_from(snapshot: CalibratorSnapshot) -> Result<Self, InvalidSnapshot> {
        let ratio = |x: f64| (0.0..=1.0).contains(&x);
        if !ratio(snapshot.lowest) || !ratio(snapshot.highest) || snapshot.lowest > snapshot.highest
        {
            return Err(InvalidSnapshot(
                "the confidence range must be ordered and within 0 to 1",
            ));
        }
        let sound = match &snapshot.map {
            FittedFunction::Identity => true,
            FittedFunction::Shift { shift } => shift.is_finite(),
            FittedFunction::Platt { slope, offset } => {
                slope.is_finite() && *slope >= 0.0 && offset.is_finite()
            }
            FittedFunction::Isotonic { corners } => {
                !corners.is_empty()
                    && corners.iter().all(|(x, y)| ratio(*x) && ratio(*y))
                    && corners
                        .windows(2)
                        .all(|w| w[0].0 < w[1].0 && w[0].1 <= w[1].1)
            }
        };
        if sound {
            Ok(Self(snapshot))
        } else {
            Err(InvalidSnapshot(
                "the curve must be finite and non-decreasing",
            ))
        }
    }
}
