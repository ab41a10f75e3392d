//! The rolling baseline of a series: an exponentially weighted mean and variance that are robust
//! against outliers.
//!
//! Sources: exponential smoothing of unevenly spaced points (D. M. Wright, "Forecasting data
//! published at irregular time intervals", Management Science 32, 1986: weight
//! `1 - exp(-dt / tau)`); incremental weighted variance (T. Finch, "Incremental calculation of
//! weighted mean and variance", 2009); residuals are clipped before the update (Gelper, Fried,
//! Croux, "Robust forecasting with exponential and Holt-Winters smoothing", J. Forecasting 29,
//! 2010); the start is median and MAD, so that a fault in under half of the warm-up does not become
//! the norm.

use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Residuals are clipped to this many standard deviations.
const CLIP_SIGMA: f64 = 3.0;
/// Converts the median absolute deviation (MAD) of normal data to a standard deviation.
pub(crate) const MAD_TO_SIGMA: f64 = 1.4826;
/// The standard deviation of `n` points is multiplied by `1 + SMALL_SAMPLE_CORRECTION / n`, because
/// a small sample is uncertain.
const SMALL_SAMPLE_CORRECTION: f64 = 4.0;

/// A stored baseline is valid for this many time constants. After that, its values would have
/// almost no weight in a running baseline.
const STORED_BASELINE_MAX_AGE_IN_TIME_CONSTANTS: f64 = 4.0;

/// The mean and variance of a baseline that has completed its warm-up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BaselineSnapshot {
    at: Timestamp,
    mean: f64,
    variance: f64,
}

/// Mean and deviation of one series as of its last point.
#[derive(Clone, Debug)]
pub struct Baseline {
    tau_ms: f64,
    warmup_points: usize,
    warmup_ms: i64,
    start: Vec<f64>,
    first: Option<Timestamp>,
    last: Option<Timestamp>,
    mean: f64,
    variance: f64,
    points: u64,
}

impl Baseline {
    #[must_use]
    pub fn new(tau_ms: i64, warmup_points: u32, warmup_ms: i64) -> Self {
        Self {
            tau_ms: tau_ms.max(1) as f64,
            warmup_points: warmup_points.max(2) as usize,
            warmup_ms,
            start: Vec::new(),
            first: None,
            last: None,
            mean: 0.0,
            variance: 0.0,
            points: 0,
        }
    }

    /// Raises the time constant to at least `tau_ms`, for series that report rarely.
    pub(crate) fn extend_time_constant(&mut self, tau_ms: i64) {
        self.tau_ms = self.tau_ms.max(tau_ms as f64);
    }

    /// Returns true once the warm-up is complete.
    #[must_use]
    pub const fn is_warm(&self) -> bool {
        self.points > 0
    }

    /// Returns the mean, or the median during warm-up. Returns `None` before the first point.
    #[must_use]
    pub fn expected(&self) -> Option<f64> {
        if self.is_warm() {
            Some(self.mean)
        } else {
            median(&mut self.start.clone())
        }
    }

    /// The standard deviation, at least `floor`, widened while few points are known.
    #[must_use]
    pub fn sigma(&self, floor: f64) -> f64 {
        let widen = 1.0
            + SMALL_SAMPLE_CORRECTION / (self.points.max(self.start.len() as u64).max(1) as f64);
        (self.variance.sqrt() * widen).max(floor)
    }

    /// Returns the memory use in bytes, including the warm-up buffer.
    #[must_use]
    pub const fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.start.capacity() * size_of::<f64>()
    }

    /// Adds a value. Ignores non-finite values and points that are not newer than the last one.
    pub fn add_value(&mut self, at: Timestamp, value: f64, floor: f64) {
        if !value.is_finite() || self.last.is_some_and(|last| at <= last) {
            return;
        }
        let first = *self.first.get_or_insert(at);
        let dt_ms = self.last.replace(at).map_or(0, |last| at.since_ms(last));
        if !self.is_warm() {
            self.add_warm_up_value(value, at.since_ms(first));
            return;
        }
        self.points += 1;
        // The first points get equal weights (1/n). Later ones get the exponential weight.
        let weight = (1.0 - (-(dt_ms as f64) / self.tau_ms).exp())
            .max(1.0 / self.points as f64)
            .min(0.5);
        let reach = CLIP_SIGMA * self.sigma(floor);
        let residual = (value - self.mean).clamp(-reach, reach);
        self.mean += weight * residual;
        self.variance = (1.0 - weight) * (self.variance + weight * residual * residual);
    }

    pub(crate) fn snapshot(&self) -> Option<BaselineSnapshot> {
        Some(BaselineSnapshot {
            at: self.last.filter(|_| self.is_warm())?,
            mean: self.mean,
            variance: self.variance,
        })
    }

    /// Skips the rest of the warm-up by adopting a stored mean and variance, if they are recent.
    pub(crate) fn resume_from_snapshot(&mut self, level: &BaselineSnapshot) {
        let lifetime = 0.0..STORED_BASELINE_MAX_AGE_IN_TIME_CONSTANTS * self.tau_ms;
        let is_recent = |last: Timestamp| lifetime.contains(&(last.since_ms(level.at) as f64));
        if !self.is_warm() && self.last.is_some_and(is_recent) {
            (self.mean, self.variance) = (level.mean, level.variance.max(0.0));
            (self.start, self.points) = (Vec::new(), self.warmup_points as u64);
        }
    }

    /// Replaces the mean, and ends the warm-up.
    pub(crate) fn move_to(&mut self, mean: f64, at: Timestamp) {
        (self.mean, self.last) = (mean, Some(at));
        self.points = self.points.max(self.warmup_points as u64);
        self.start = Vec::new();
    }

    fn add_warm_up_value(&mut self, value: f64, span_ms: i64) {
        self.start.push(value);
        if self.start.len() < self.warmup_points || span_ms < self.warmup_ms {
            // Bound the warm-up buffer of a fast sender by dropping the oldest value.
            if self.start.len() > self.warmup_points * 8 {
                self.start.remove(0);
            }
            return;
        }
        let mut values = std::mem::take(&mut self.start);
        let centre = median(&mut values).unwrap_or(value);
        let mut distance: Vec<f64> = values.iter().map(|v| (v - centre).abs()).collect();
        let sigma = MAD_TO_SIGMA * median(&mut distance).unwrap_or(0.0);
        self.mean = centre;
        self.variance = sigma * sigma;
        self.points = values.len() as u64;
    }
}

/// Sorts `values` and returns their median.
pub(crate) fn median(values: &mut [f64]) -> Option<f64> {
    quantile(values, 0.5)
}

/// Sorts `values` and returns a linearly interpolated quantile.
pub(crate) fn quantile(values: &mut [f64], q: f64) -> Option<f64> {
    if values.is_empty() {
        return None;
    }
    values.sort_by(f64::total_cmp);
    let place = q.clamp(0.0, 1.0) * (values.len() - 1) as f64;
    let below = place.floor() as usize;
    let above = place.ceil() as usize;
    Some(values[below] + (values[above] - values[below]) * (place - below as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn baseline_of(values: impl IntoIterator<Item = f64>) -> Baseline {
        let mut baseline = Baseline::new(450_000, 12, 50_000);
        for (i, value) in values.into_iter().enumerate() {
            baseline.add_value(Timestamp(i as i64 * 5_000), value, 0.01);
        }
        baseline
    }

    #[test]
    fn warm_up_needs_enough_points_and_time() {
        assert!(!baseline_of([1.0; 11]).is_warm());
        assert!(baseline_of([1.0; 12]).is_warm());
        let mut quick = Baseline::new(450_000, 12, 50_000);
        for i in 0..200 {
            quick.add_value(Timestamp(i * 100), 1.0, 0.01);
        }
        assert!(!quick.is_warm(), "20 s is shorter than the warm-up");
    }

    #[test]
    fn baseline_uses_little_memory_after_warm_up() {
        assert!(
            baseline_of([1.0; 30]).memory_bytes() <= 120,
            "{}",
            baseline_of([1.0; 30]).memory_bytes()
        );
        assert!(baseline_of([1.0; 11]).memory_bytes() > baseline_of([1.0; 30]).memory_bytes());
    }

    #[test]
    fn outliers_during_warm_up_do_not_shift_baseline() {
        let baseline = baseline_of([
            10.0, 11.0, 9.0, 10.0, 500.0, 500.0, 500.0, 10.0, 10.5, 9.5, 10.0, 10.0,
        ]);
        assert!((baseline.expected().unwrap() - 10.0).abs() < 0.5);
        assert!(baseline.sigma(0.01) < 3.0);
    }

    #[test]
    fn clips_outliers_and_ignores_invalid_points() {
        let mut baseline = baseline_of((0..200).map(|i| 10.0 + f64::from(i % 3)));
        let before = baseline.expected().unwrap();
        baseline.add_value(Timestamp(1_000_000), 1e9, 0.01);
        baseline.add_value(Timestamp(1_005_000), f64::NAN, 0.01);
        baseline.add_value(Timestamp(1_010_000), f64::INFINITY, 0.01);
        baseline.add_value(Timestamp(5), 1e9, 0.01);
        assert!((baseline.expected().unwrap() - before).abs() < 0.2);
    }

    #[test]
    fn point_after_gap_has_more_weight() {
        let (mut near, mut far) = (
            baseline_of((0..400).map(|_| 10.0)),
            baseline_of((0..400).map(|_| 10.0)),
        );
        near.add_value(Timestamp(400 * 5_000), 10.02, 0.01);
        far.add_value(Timestamp(400 * 5_000 + 600_000), 10.02, 0.01);
        assert!(far.expected() > near.expected());
    }

    #[test]
    fn quantiles_interpolate() {
        assert_eq!(quantile(&mut [4.0, 1.0, 3.0, 2.0], 0.5), Some(2.5));
        assert_eq!(quantile(&mut [], 0.5), None);
    }
}
