//! Fits a robust line through recent points, to forecast when a limit will be reached.
//!
//! Slope: the median of all pairwise slopes (H. Theil, 1950; P. K. Sen, "Estimates of the
//! regression coefficient based on Kendall's tau", JASA 63, 1968), which tolerates 29 % of
//! outliers; its lower confidence bound is Sen's, by rank.

use crate::methods::baseline::{MAD_TO_SIGMA, median};
use picket_core::time::Timestamp;
use std::collections::VecDeque;

const POINTS_MIN: usize = 6;
/// Longer inputs are sampled evenly, because the number of pairs grows quadratically.
const POINTS_MAX: usize = 48;
/// Normal quantile of the slope's one-sided 90 % bound. It can be lenient because callers also
/// require a minimum change.
const NORMAL_QUANTILE_90: f64 = 1.28;
/// Lookback lengths in points. The short one detects fast changes early, and the long one detects
/// slow changes.
const LOOKBACK_POINT_COUNTS: [usize; 3] = [6, 24, 96];

/// Minimum change for a trend, in standard deviations of the noise. Noise alone moves the ends of a
/// line through six points by about 1.4 standard deviations.
const CHANGE_MIN_SIGMA: f64 = 6.0;

/// Maximum share of the total change that one step between points may have. A larger step is a
/// level shift, not a trend.
const SINGLE_STEP_SHARE_OF_CHANGE_MAX: f64 = 0.7;

/// A trend counts as ongoing while its slope over `TREND_POINTS` points is at least this share of
/// its overall slope.
const CONTINUED_SLOPE_SHARE_MIN: f64 = 0.33;
const TREND_POINTS: usize = 6;

/// A line's slope, per second.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct Slope {
    /// Median estimate.
    pub per_s: f64,
    /// Lower 90 % confidence bound.
    pub low_per_s: f64,
    /// Upper 90 % confidence bound.
    pub high_per_s: f64,
}

/// Returns `None` if there are too few points, or if all have the same timestamp.
#[must_use]
pub fn theil_sen_slope(points: impl ExactSizeIterator<Item = (Timestamp, f64)>) -> Option<Slope> {
    let len = points.len();
    let stride = len.div_ceil(POINTS_MAX).max(1);
    // Sample from the end, so that the newest point is always included.
    let points: Vec<_> = points
        .enumerate()
        .filter(|(i, p)| (len - 1 - i).is_multiple_of(stride) && p.1.is_finite())
        .map(|(_, p)| p)
        .collect();
    if points.len() < POINTS_MIN {
        return None;
    }
    let mut slopes = Vec::with_capacity(points.len() * points.len() / 2);
    for (i, a) in points.iter().enumerate() {
        for b in &points[i + 1..] {
            let dt_ms = b.0.since_ms(a.0);
            if dt_ms > 0 {
                slopes.push((b.1 - a.1) / (dt_ms as f64 / 1000.0));
            }
        }
    }
    let per_s = median(&mut slopes)?;
    let n = points.len() as f64;
    let spread = NORMAL_QUANTILE_90 * (n * (n - 1.0) * (2.0 * n + 5.0) / 18.0).sqrt();
    let pairs = slopes.len() as f64;
    let low = (((pairs - spread) / 2.0).floor().max(0.0)) as usize;
    let high = (((pairs + spread) / 2.0).ceil()).min(pairs - 1.0) as usize;
    Some(Slope {
        per_s,
        low_per_s: slopes[low],
        high_per_s: slopes[high],
    })
}

/// A statistically significant change.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct Trend {
    /// Absolute slope per second.
    pub per_s: f64,
    /// Start of the uninterrupted trend.
    pub since: Timestamp,
}

/// Returns the steepest significant fall of the recent points that amounts to at least `least`.
#[must_use]
pub fn find_significant_fall(points: &VecDeque<(Timestamp, f64)>, least: f64) -> Option<Trend> {
    let noise = estimate_noise(points);
    let fall = |past: usize| {
        let recent = points.range(points.len().saturating_sub(past)..);
        let first = recent.clone().next()?.0;
        let span_s = points.back()?.0.since_ms(first) as f64 / 1000.0;
        let slope = theil_sen_slope(recent.clone().copied())?;
        // A line through a step reaches beyond both of its levels.
        let values = || recent.clone().map(|point| point.1);
        let range = values().reduce(f64::max)? - values().reduce(f64::min)?;
        let depth = -slope.per_s * span_s;
        let steepest = recent
            .clone()
            .zip(recent.clone().skip(1))
            .map(|(a, b)| a.1 - b.1)
            .fold(0.0, f64::max);
        (slope.high_per_s < 0.0
            && depth >= least
            && depth >= CHANGE_MIN_SIGMA * noise
            && steepest < SINGLE_STEP_SHARE_OF_CHANGE_MAX * depth.min(range))
        .then_some(-slope.per_s)
    };
    let per_s = LOOKBACK_POINT_COUNTS
        .into_iter()
        .filter_map(fall)
        .reduce(f64::max)?;
    Some(Trend {
        per_s,
        since: fall_start_time(points, per_s).or(points.back().map(|p| p.0))?,
    })
}

/// Returns the earliest time from which the points have fallen without interruption.
fn fall_start_time(points: &VecDeque<(Timestamp, f64)>, per_s: f64) -> Option<Timestamp> {
    let falls = |i: &usize| {
        let ((then, before), (at, value)) = (points[i - TREND_POINTS], points[*i]);
        before - value >= CONTINUED_SLOPE_SHARE_MIN * per_s * at.since_ms(then) as f64 / 1_000.0
    };
    let first = (TREND_POINTS..points.len())
        .rev()
        .take_while(falls)
        .last()?;
    Some(points[first].0)
}

/// Estimates the standard deviation of a point from the differences between neighbours, so that a
/// trend or its onset does not inflate it.
fn estimate_noise(points: &VecDeque<(Timestamp, f64)>) -> f64 {
    let recent = points.range(points.len().saturating_sub(LOOKBACK_POINT_COUNTS[2])..);
    let mut steps: Vec<f64> = recent
        .clone()
        .zip(recent.skip(1))
        .map(|(a, b)| b.1 - a.1)
        .collect();
    let Some(centre) = median(&mut steps) else {
        return 0.0;
    };
    steps.iter_mut().for_each(|s| *s = (*s - centre).abs());
    let widen = 1.0 + 4.0 / steps.len() as f64;
    MAD_TO_SIGMA * median(&mut steps).unwrap_or(0.0) / std::f64::consts::SQRT_2 * widen
}

/// Like [`find_significant_fall`], but for a rise.
#[must_use]
pub fn find_significant_rise(points: &VecDeque<(Timestamp, f64)>, least: f64) -> Option<Trend> {
    let turned = points
        .range(points.len().saturating_sub(LOOKBACK_POINT_COUNTS[2])..)
        .map(|(at, v)| (*at, -v))
        .collect();
    find_significant_fall(&turned, least)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn points_from_fn(n: i64, f: impl Fn(i64) -> f64) -> Vec<(Timestamp, f64)> {
        (0..n).map(|i| (Timestamp(i * 5_000), f(i))).collect()
    }

    #[test]
    fn slope_is_robust_to_outliers() {
        let points = points_from_fn(40, |i| {
            if i % 7 == 3 {
                1e9
            } else {
                100.0 - 10.0 * i as f64
            }
        });
        let slope = theil_sen_slope(points.into_iter()).unwrap();
        assert!((slope.per_s + 2.0).abs() < 0.01, "{slope:?}");
        assert!(slope.high_per_s < 0.0);
    }

    #[test]
    fn noise_has_no_significant_slope() {
        let points = points_from_fn(40, |i| ((i * 7919) % 13) as f64);
        let slope = theil_sen_slope(points.into_iter()).unwrap();
        assert!(
            slope.low_per_s <= 0.0 && slope.high_per_s >= 0.0,
            "{slope:?}"
        );
    }

    #[test]
    fn downward_trend_is_detected_within_a_few_points() {
        let points: VecDeque<_> = points_from_fn(60, |i| {
            if i < 56 {
                1_000.0
            } else {
                1_000.0 - 10.0 * (i - 55) as f64
            }
        })
        .into();
        let fall = find_significant_fall(&points, 10.0).unwrap();
        assert!(
            fall.per_s > 1.0 && (54..=57).contains(&(fall.since.0 / 5_000)),
            "{fall:?}"
        );
        let noisy: VecDeque<_> = points_from_fn(60, |i| 1_000.0 + ((i * 7919) % 5) as f64).into();
        assert_eq!(find_significant_fall(&noisy, 10.0), None);
        assert_eq!(find_significant_rise(&points, 10.0), None);
    }

    #[test]
    fn level_shift_is_not_a_trend() {
        for after in 1..30 {
            let points: VecDeque<_> = points_from_fn(
                60,
                |i| if i < 60 - after { 0.45 } else { 0.98 } + 0.001 * ((i * 7919) % 5) as f64,
            )
            .into();
            assert_eq!(
                find_significant_rise(&points, 0.02),
                None,
                "a level shift followed by {after} points must not count as a trend"
            );
        }
    }

    /// The share of a raised limit that new pods used, modelled on a real node. The 0.25 is made up.
    #[test]
    fn level_shift_in_uneven_steps_is_not_a_trend() {
        let mut shares = vec![0.193; 30];
        shares.extend([0.25, 0.707, 0.778, 0.782, 0.782, 0.782, 0.782, 0.782]);
        shares.extend([0.782, 0.778, 0.778, 0.769, 0.765, 0.765]);
        for len in 32..=shares.len() {
            let points = points_from_fn(len as i64, |i| shares[i as usize]).into();
            assert_eq!(find_significant_rise(&points, 0.02), None, "{len} points");
        }
    }

    #[test]
    fn needs_enough_finite_points() {
        assert_eq!(
            theil_sen_slope(points_from_fn(5, |i| i as f64).into_iter()),
            None
        );
        assert_eq!(
            theil_sen_slope(points_from_fn(20, |_| f64::NAN).into_iter()),
            None
        );
    }
}
