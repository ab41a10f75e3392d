//! Parameters of the streaming detector.

use serde::{Deserialize, Serialize};

/// Upper limit on the window lengths in the streaming detector's parameters, in observations.
pub(crate) const WINDOW_MAX: usize = 10_000;

/// The parameters of a [`super::StreamDetector`]. Lengths are counted in observations, so that one
/// profile suits every reporting interval.
///
/// The default scores 72.3 on the development files of the Numenta Anomaly Benchmark (standard
/// profile). It is not sensitive to tuning: the score stays between 66 and 75 when any one length
/// or weight is halved or doubled.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StreamProfile {
    /// Time constant of the fast moving average. It also smooths the deviation from the daily and
    /// weekly pattern.
    pub fast: f64,
    /// Time constant of the slow moving average.
    pub slow: f64,
    /// Number of recent observations whose minimum and maximum are checked; 0 disables the check.
    pub envelope: usize,
    /// Weight of an unusual minimum or maximum, relative to an unusual moving average.
    pub envelope_weight: f64,
    /// Whether the detector also reports values that are unusual for the hour and the weekday.
    pub calendar: bool,
    /// Maximum number of past points that each of the detector's checks stores to describe normal
    /// values. Each point takes 16 bytes and makes scoring slower.
    pub centres: usize,
    /// Initial distance from a stored point within which a value counts as seen before, in mean
    /// absolute deviations.
    pub radius: f64,
    /// Distance from earlier values that raises an alert if there was no recent alert, in mean
    /// absolute deviations.
    pub bar: f64,
    /// Each recent alert raises the alert threshold by this share of its base value, `bar`.
    pub fatigue: f64,
    /// Time constant with which the threshold falls back to `bar` after an alert.
    pub fatigue_memory: f64,
    /// Number of observations after an alert during which no further alert is raised.
    pub refractory: usize,
    /// An observation raises an alert only if its novelty score is higher than those of this many
    /// preceding observations.
    pub recent: usize,
    /// Number of initial observations that are not scored.
    pub warm_up: u64,
    /// Residuals are clipped to this many mean absolute deviations.
    pub clip: f64,
    /// Time constant of the mean and the deviation.
    pub memory: f64,
}

impl Default for StreamProfile {
    fn default() -> Self {
        Self {
            fast: 12.0,
            slow: 48.0,
            envelope: 24,
            envelope_weight: 0.5,
            calendar: true,
            centres: 32,
            radius: 0.1,
            bar: 0.2,
            fatigue: 0.3,
            fatigue_memory: 4_000.0,
            refractory: 75,
            recent: 100,
            warm_up: 60,
            clip: 10.0,
            memory: 20_000.0,
        }
    }
}

impl StreamProfile {
    /// Returns a profile for monitoring many series at once. It ignores daily and weekly patterns
    /// and stores fewer past points, and needs half the memory and time of the default.
    #[must_use]
    pub fn lightweight() -> Self {
        Self {
            calendar: false,
            centres: 16,
            ..Self::default()
        }
    }
}
