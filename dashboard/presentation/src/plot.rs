//! The geometry of a chart: scales, ticks and SVG paths.
//!
//! Positions are percentages of the chart's width and height, so a chart fits any screen.

use std::fmt::Write as _;

/// Maps a range of values to 0 to 100.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct Scale {
    pub low: f64,
    pub high: f64,
}

impl Scale {
    /// Returns the narrowest scale that holds all finite values. It is never empty.
    #[must_use]
    pub fn over(values: &[f64]) -> Self {
        let finite = || values.iter().copied().filter(|value| value.is_finite());
        let low = finite().reduce(f64::min).unwrap_or(0.0);
        let high = finite().fold(low, f64::max);
        Self {
            low,
            high: if high > low { high } else { low + 1.0 },
        }
    }

    /// Widens the scale to include zero and to end at round values, and returns it with its ticks.
    /// `unit` is the value that the reader sees as 1, such as 1,048,576 for bytes in MiB.
    #[must_use]
    pub fn with_ticks(self, unit: f64) -> (Self, Vec<f64>) {
        let (low, high) = (self.low.min(0.0), self.high.max(0.0));
        let rough = (high - low) / unit / 4.0;
        let power = 10_f64.powf(rough.log10().floor());
        let factor = [1.0_f64, 2.0, 2.5, 5.0]
            .into_iter()
            .find(|factor| factor * power >= rough)
            .unwrap_or(10.0);
        let step = factor * power * unit;
        let (first, last) = ((low / step).floor(), (high / step).ceil());
        let ticks = (first as i32..=last as i32).take(8);
        let scale = Self {
            low: first * step,
            high: last * step,
        };
        (scale, ticks.map(|n| f64::from(n) * step).collect())
    }

    /// Returns the distance from the left edge.
    #[must_use]
    pub fn x(self, value: f64) -> f64 {
        ((value - self.low) / (self.high - self.low) * 100.0).clamp(0.0, 100.0)
    }

    /// Returns the distance from the top edge.
    #[must_use]
    pub fn y(self, value: f64) -> f64 {
        100.0 - self.x(value)
    }
}

/// Returns the path of a line through points that are sorted by x. The line is interrupted between
/// points that are more than `gap` apart, because it would claim values that nobody measured.
#[must_use]
pub fn line(points: &[(f64, f64)], gap: f64, x: Scale, y: Scale) -> String {
    let (mut path, mut previous) = (String::new(), None);
    for &(at, value) in points {
        if !value.is_finite() {
            previous = None;
            continue;
        }
        let (left, top) = (x.x(at), y.y(value));
        // `h0` draws a dot, so a point between two gaps is visible.
        _ = if previous.is_some_and(|before: f64| at - before <= gap) {
            write!(path, "L{left:.2} {top:.2}")
        } else {
            write!(path, "M{left:.2} {top:.2}h0")
        };
        previous = Some(at);
    }
    path
}

/// Returns the outline of a band. A point is its x with the band's lower and upper edge.
#[must_use]
pub fn band(points: &[(f64, f64, f64)], x: Scale, y: Scale) -> String {
    let known = || {
        points
            .iter()
            .filter(|(_, low, high)| low.is_finite() && high.is_finite())
    };
    let upper = known().map(|&(at, _, high)| (at, high));
    let lower = known().rev().map(|&(at, low, _)| (at, low));
    let mut path = String::new();
    for (at, value) in upper.chain(lower) {
        let command = if path.is_empty() { 'M' } else { 'L' };
        _ = write!(path, "{command}{:.2} {:.2}", x.x(at), y.y(value));
    }
    path
}

/// Labels that are closer than this would overlap on a phone.
const LABEL_DISTANCE_MIN: f64 = 12.0;

/// Numbers the marks at the sorted positions, from 1. Marks that are close together share a label,
/// such as `2–4`. Returns each label with its position.
#[must_use]
pub fn mark_labels(positions: &[f64]) -> Vec<(f64, String)> {
    let mut labels: Vec<(f64, String)> = Vec::new();
    let mut first = 1;
    for (number, &position) in (1_usize..).zip(positions) {
        match labels.last_mut() {
            Some((at, label)) if position - *at < LABEL_DISTANCE_MIN => {
                *label = format!("{first}–{number}");
            }
            _ => {
                first = number;
                labels.push((position, number.to_string()));
            }
        }
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERCENT: Scale = Scale {
        low: 0.0,
        high: 100.0,
    };

    #[test]
    fn ticks_are_round_in_the_unit_that_is_shown() {
        let (scale, ticks) = Scale::over(&[30.0, 170.0]).with_ticks(1.0);
        assert_eq!(ticks, [0.0, 50.0, 100.0, 150.0, 200.0]);
        assert_eq!((scale.y(0.0), scale.y(200.0)), (100.0, 0.0));
        let (_, ticks) = Scale::over(&[0.0, 7.0 * 1024.0]).with_ticks(1024.0);
        assert_eq!(ticks, [0.0, 2048.0, 4096.0, 6144.0, 8192.0]);
    }

    #[test]
    fn odd_values_give_a_usable_scale() {
        let cases: [&[f64]; 5] = [&[], &[0.0], &[f64::NAN], &[-3.0, -3.0], &[1e-9, 3e-9]];
        for values in cases {
            let (scale, ticks) = Scale::over(values).with_ticks(1.0);
            assert!(scale.high > scale.low, "{values:?}");
            assert!((2..=6).contains(&ticks.len()), "{values:?}: {ticks:?}");
        }
    }

    #[test]
    fn a_line_is_interrupted_where_data_are_missing() {
        let at = [0.0, 1.0, 2.0, 50.0, 51.0, 52.0, 53.0];
        let mut points = at.map(|at| (at, 10.0));
        assert_eq!(line(&points, 3.0, PERCENT, PERCENT).matches('M').count(), 2);
        points[5].1 = f64::NAN;
        assert_eq!(line(&points, 3.0, PERCENT, PERCENT).matches('M').count(), 3);
    }

    #[test]
    fn a_band_returns_along_its_lower_edge() {
        assert_eq!(
            band(&[(0.0, 10.0, 20.0), (50.0, 30.0, 40.0)], PERCENT, PERCENT),
            "M0.00 80.00L50.00 60.00L50.00 70.00L0.00 90.00"
        );
    }

    #[test]
    fn close_marks_share_a_label() {
        let labels = mark_labels(&[5.0, 50.0, 51.0, 53.0, 90.0]);
        let texts: Vec<_> = labels.iter().map(|(_, text)| text.as_str()).collect();
        assert_eq!(texts, ["1", "2–4", "5"]);
    }
}
