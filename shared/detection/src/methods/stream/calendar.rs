//! Removes daily and weekly patterns from a series.
//!
//! Two profiles, of 24 hours and of 7 days, hold the mean deviations from the series' mean. A slot
//! is updated only after it ends, so a profile is always evaluated on unseen data. It is weighted
//! by how much it improves the prediction.

use super::scale::RobustMeanDeviation;
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};

/// Minimum weight of the latest day in the learned mean for an hour of the day.
const NEWEST_HOUR_WEIGHT_MIN: f64 = 0.1;
const NEWEST_DAY_WEIGHT_MIN: f64 = 0.25;
/// Converts a profile's reduction of the prediction error into its weight. A profile that reduces
/// the error by a third gets full weight.
const WEIGHT_PER_ERROR_REDUCTION: f64 = 3.0;
/// Prevents division by zero.
const DIVISOR_MIN: f64 = 1e-300;

/// The mean deviation for each slot of a cycle: each hour of a day, or each day of a week.
#[derive(Clone, Debug)]
struct CycleProfile<const N: usize> {
    slots: [f64; N],
    seen: [u32; N],
    length_ms: i64,
    least: f64,
    open: Option<i64>,
    sum: f64,
    count: u32,
}

impl<const N: usize> CycleProfile<N> {
    const fn new(length_ms: i64, least: f64) -> Self {
        Self {
            slots: [0.0; N],
            seen: [0; N],
            length_ms,
            least,
            open: None,
            sum: 0.0,
            count: 0,
        }
    }

    /// If `at` lies in another hour or day than the current slot, adds that slot's values to its
    /// learned mean and moves on.
    fn advance_slot(&mut self, at: Timestamp) {
        let now = at.0.div_euclid(self.length_ms);
        if let Some(open) = self
            .open
            .replace(now)
            .filter(|open| *open != now && self.count > 0)
        {
            let slot = open.rem_euclid(N as i64) as usize;
            self.seen[slot] = self.seen[slot].saturating_add(1);
            let weight = (1.0 / f64::from(self.seen[slot])).max(self.least);
            self.slots[slot] += weight * (self.sum / f64::from(self.count) - self.slots[slot]);
            (self.sum, self.count) = (0.0, 0);
        }
    }

    fn record_deviation(&mut self, deviation: f64) {
        self.sum += deviation;
        self.count = self.count.saturating_add(1);
    }

    /// The mean of the slot that `at` lies in.
    fn slot_mean(&self, at: Timestamp) -> f64 {
        self.slots[at.0.div_euclid(self.length_ms).rem_euclid(N as i64) as usize]
    }

    /// Interpolates between the midpoints of the two slots around `at`.
    fn interpolate(&self, at: Timestamp) -> f64 {
        let early = at.0.saturating_sub(self.length_ms / 2);
        let (slot, into) = (
            early.div_euclid(self.length_ms),
            early.rem_euclid(self.length_ms) as f64 / self.length_ms as f64,
        );
        let (from, to) = (
            slot.rem_euclid(N as i64) as usize,
            (slot + 1).rem_euclid(N as i64) as usize,
        );
        self.slots[from] + into * (self.slots[to] - self.slots[from])
    }
}

/// The usual deviations of one series from its mean, by hour of the day and by weekday.
#[derive(Clone, Debug)]
pub(crate) struct DailyWeeklyPattern {
    scale: RobustMeanDeviation,
    hours: CycleProfile<24>,
    days: CycleProfile<7>,
    /// Mean absolute error when predicting with the mean alone, with hours, and with hours and
    /// days.
    left: [f64; 3],
}

fn profile_weight(without: f64, with: f64) -> f64 {
    ((1.0 - with / without.max(DIVISOR_MIN)) * WEIGHT_PER_ERROR_REDUCTION).clamp(0.0, 1.0)
}

impl DailyWeeklyPattern {
    pub fn new(scale: RobustMeanDeviation) -> Self {
        Self {
            scale,
            hours: CycleProfile::new(HOUR_MS, NEWEST_HOUR_WEIGHT_MIN),
            days: CycleProfile::new(DAY_MS, NEWEST_DAY_WEIGHT_MIN),
            left: [0.0; 3],
        }
    }

    /// Records a value and returns its deviation from the expected value at this time, in the
    /// series' unit.
    pub fn record_and_get_residual(&mut self, at: Timestamp, value: f64) -> f64 {
        self.hours.advance_slot(at);
        self.days.advance_slot(at);
        let (hour, day) = (self.hours.interpolate(at), self.days.slot_mean(at));
        let hours = profile_weight(self.left[0], self.left[1]);
        let days = profile_weight(self.left[0].min(self.left[1]), self.left[2]);
        let residual = value - self.scale.mean() - hours * hour - days * day;

        let (clipped, weight) = (
            self.scale.clipped_residual(value),
            self.scale.next_observation_weight(),
        );
        let base = if self.left[1] < self.left[0] {
            clipped - hour
        } else {
            clipped
        };
        for (left, deviation) in self
            .left
            .iter_mut()
            .zip([clipped, clipped - hour, base - day])
        {
            *left += weight * (deviation.abs() - *left);
        }
        self.hours.record_deviation(clipped - days * day);
        self.days.record_deviation(clipped - hour);
        self.scale.add_value(value);
        residual
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn residuals(days: i64, value: impl Fn(i64) -> f64) -> Vec<f64> {
        let mut calendar = DailyWeeklyPattern::new(RobustMeanDeviation::new(8.0, 20_000.0));
        (0..days * 96)
            .map(|i| i * 900_000)
            .map(|ms| calendar.record_and_get_residual(Timestamp(ms), value(ms)))
            .collect()
    }

    fn mean_magnitude(values: &[f64]) -> f64 {
        values.iter().map(|v| v.abs()).sum::<f64>() / values.len() as f64
    }

    #[test]
    fn learns_daily_pattern() {
        let swing = |ms: i64| (ms as f64 / DAY_MS as f64 * std::f64::consts::TAU).sin() * 10.0;
        let left = residuals(10, swing);
        assert!(mean_magnitude(&left[..96]) > 4.0);
        assert!(
            mean_magnitude(&left[5 * 96..]) < 1.0,
            "{}",
            mean_magnitude(&left[5 * 96..])
        );
    }

    #[test]
    fn learns_quiet_weekends() {
        let week = |ms: i64| {
            if ms.div_euclid(DAY_MS).rem_euclid(7) >= 5 {
                0.0
            } else {
                10.0
            }
        };
        let left = residuals(8 * 7, week);
        assert!(mean_magnitude(&left[..7 * 96]) > 2.0);
        assert!(
            mean_magnitude(&left[6 * 7 * 96..]) < 1.0,
            "{}",
            mean_magnitude(&left[6 * 7 * 96..])
        );
    }

    #[test]
    fn learns_no_pattern_from_noise() {
        let noise = |ms: i64| f64::from(((ms / 900_000) as u32).wrapping_mul(2_654_435_761) >> 8);
        let mut plain = RobustMeanDeviation::new(8.0, 20_000.0);
        let mut left = Vec::new();
        for i in 0..20 * 96 {
            left.push(noise(i * 900_000) - plain.mean());
            plain.add_value(noise(i * 900_000));
        }
        let seasonal = residuals(20, noise);
        assert!(
            mean_magnitude(&seasonal) < 1.1 * mean_magnitude(&left),
            "seasonal profiles must not increase the error on noise: {} with, {} without",
            mean_magnitude(&seasonal),
            mean_magnitude(&left)
        );
    }
}
