//! Learns the normal range of one series and measures how far a window deviates from it.

use super::series::{IncidentWindowSize, MetricKind};

/// A deviation is significant if it exceeds this quantile of the deviations in normal windows.
const SIGNIFICANCE_QUANTILE: f64 = 0.98;
/// Minimum size of a significant deviation, even for a constant series. This log ratio corresponds
/// to about 5 %.
const EFFECT_MIN: f64 = 0.05;
/// Replaces `EFFECT_MIN` for availability, where even a drop of 1 % matters.
const AVAILABILITY_EFFECT_MIN: f64 = 0.005;
/// Offset that is added to values before taking logarithms, because they may be 0. It is a share of
/// the series' usual level.
const LOG_OFFSET_SHARE: f64 = 0.05;
/// With fewer normal windows than this, the series is ignored.
const WINDOWS_MIN: usize = 30;
/// Minimum number of rows for the linear regression of a metric on traffic.
const REGRESSION_ROWS_MIN: usize = 50;

/// How far a series deviates from its normal range during one time window.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub(crate) struct WindowDeviation {
    /// Rise above the higher of two baselines: the usual level and the level just before the
    /// incident. It is a log ratio; for availability, a share of the usual level.
    pub up: f64,
    /// `up` divided by the limit that 98 % of normal windows stay below.
    pub up_sigma: f64,
    /// Fall below the lower of the two baselines, in the same unit as `up`.
    pub down: f64,
    /// `down` divided by the limit that 98 % of normal windows stay below.
    pub down_sigma: f64,
}

/// How much one series varies in a period without faults.
#[derive(Clone, Debug)]
pub(crate) struct NormalRange {
    kind: MetricKind,
    /// Median of the positive values, in the series' unit.
    level: f64,
    /// Intercept and slope of the line that predicts the value from the traffic.
    line: Option<(f64, f64)>,
    usual: f64,
    up_unit: f64,
    down_unit: f64,
}

fn median(values: &mut [f64]) -> Option<f64> {
    if values.is_empty() {
        return None;
    }
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    Some(if values.len() % 2 == 1 {
        values[middle]
    } else {
        f64::midpoint(values[middle - 1], values[middle])
    })
}

fn finite_values(values: &[f64]) -> Vec<f64> {
    values.iter().copied().filter(|v| v.is_finite()).collect()
}

/// Fits a line by least squares. Returns `None` if the values do not rise with the traffic.
fn fit_line(
    readings: &[f64],
    traffic: &[f64],
    usable: &dyn Fn(usize) -> bool,
) -> Option<(f64, f64)> {
    let pairs: Vec<_> = (0..readings.len())
        .filter(|row| usable(*row))
        .filter_map(|row| Some((*traffic.get(row)?, readings[row])))
        .filter(|(x, y)| x.is_finite() && y.is_finite())
        .collect();
    if pairs.len() < REGRESSION_ROWS_MIN {
        return None;
    }
    let n = pairs.len() as f64;
    let (mx, my) = (
        pairs.iter().map(|p| p.0).sum::<f64>() / n,
        pairs.iter().map(|p| p.1).sum::<f64>() / n,
    );
    let spread: f64 = pairs.iter().map(|p| (p.0 - mx).powi(2)).sum();
    let together: f64 = pairs.iter().map(|p| (p.0 - mx) * (p.1 - my)).sum();
    let slope = together / spread;
    (spread > 0.0 && slope > 0.0).then_some((my - slope * mx, slope))
}

fn quantile(sorted: &[f64], share: f64) -> f64 {
    let at = share * (sorted.len() - 1) as f64;
    let (low, high) = (sorted[at.floor() as usize], sorted[at.ceil() as usize]);
    low + (high - low) * at.fract()
}

impl NormalRange {
    /// Learns the normal range from a sliding window over the series, skipping positions where the
    /// incident part contains an unusable row. Returns `None` if too few positions remain.
    pub fn learn(
        kind: MetricKind,
        readings: &[f64],
        traffic: Option<&[f64]>,
        shape: IncidentWindowSize,
        usable: &dyn Fn(usize) -> bool,
    ) -> Option<Self> {
        let here = |keep: &dyn Fn(f64) -> bool| -> Vec<f64> {
            readings
                .iter()
                .enumerate()
                .filter(|(row, v)| usable(*row) && v.is_finite() && keep(**v))
                .map(|(_, v)| *v)
                .collect()
        };
        let level = median(&mut here(&|v| v > 0.0)).unwrap_or(1.0);
        let line = traffic
            .filter(|_| kind.grows_with_traffic())
            .and_then(|traffic| fit_line(readings, traffic, usable));
        let mut learned = Self {
            kind,
            level,
            line,
            usual: 0.0,
            up_unit: 0.0,
            down_unit: 0.0,
        };
        let scaled = learned.normalise_values(readings, traffic);
        let mut usual: Vec<_> = (0..scaled.len())
            .filter(|row| usable(*row) && scaled[*row].is_finite())
            .map(|row| scaled[row])
            .collect();
        learned.usual = median(&mut usual)?;
        let (mut ups, mut downs) = (Vec::new(), Vec::new());
        for from in 0..(readings.len() + 1).saturating_sub(shape.length()) {
            if !(from + shape.before..from + shape.length()).all(usable) {
                continue;
            }
            if let Some((up, down)) =
                learned.rise_and_fall(&scaled[from..from + shape.length()], shape)
            {
                ups.push(up);
                downs.push(down);
            }
        }
        if ups.len() < WINDOWS_MIN {
            return None;
        }
        let floor = if kind == MetricKind::Availability {
            AVAILABILITY_EFFECT_MIN
        } else {
            EFFECT_MIN
        };
        for list in [&mut ups, &mut downs] {
            list.sort_by(f64::total_cmp);
        }
        learned.up_unit = quantile(&ups, SIGNIFICANCE_QUANTILE).max(floor);
        learned.down_unit = quantile(&downs, SIGNIFICANCE_QUANTILE).max(floor);
        Some(learned)
    }

    /// Returns the values without a unit: logarithms relative to the expected value, or for
    /// availability, shares of the usual level.
    fn normalise_values(&self, readings: &[f64], traffic: Option<&[f64]>) -> Vec<f64> {
        if self.kind == MetricKind::Availability {
            return readings.iter().map(|v| v / self.level).collect();
        }
        let offset = LOG_OFFSET_SHARE * self.level;
        let one = |(row, v): (usize, &f64)| {
            let expected = self
                .expected_from_traffic(row, traffic)
                .map_or(1.0, |e| e.max(0.0) + offset);
            // Without a traffic value, the result is NaN.
            ((v.max(0.0) + offset) / expected).ln()
        };
        readings
            .iter()
            .enumerate()
            .map(|(row, v)| if v.is_nan() { f64::NAN } else { one((row, v)) })
            .collect()
    }

    fn expected_from_traffic(&self, row: usize, traffic: Option<&[f64]>) -> Option<f64> {
        let (intercept, slope) = self.line?;
        Some(
            intercept
                + slope
                    * traffic
                        .and_then(|t| t.get(row))
                        .copied()
                        .unwrap_or(f64::NAN),
        )
    }

    /// Returns the largest rise and fall of the two-step moving average during the incident,
    /// relative to the usual level and the level just before the incident.
    fn rise_and_fall(&self, scaled: &[f64], shape: IncidentWindowSize) -> Option<(f64, f64)> {
        let (before, during) = scaled.split_at(shape.before.min(scaled.len()));
        let during = finite_values(during);
        if during.is_empty() {
            return None;
        }
        let just_before = median(&mut finite_values(before)).unwrap_or(self.usual);
        let pairs: Vec<f64> = if during.len() == 1 {
            during
        } else {
            during
                .windows(2)
                .map(|pair| f64::midpoint(pair[0], pair[1]))
                .collect()
        };
        let peak = pairs.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let trough = pairs.iter().copied().fold(f64::INFINITY, f64::min);
        Some((
            (peak - self.usual.max(just_before)).max(0.0),
            (self.usual.min(just_before) - trough).max(0.0),
        ))
    }

    /// Measures how far a window deviates. Returns `None` if the incident has no values.
    pub fn measure_deviation(
        &self,
        readings: &[f64],
        traffic: Option<&[f64]>,
        shape: IncidentWindowSize,
    ) -> Option<WindowDeviation> {
        let scaled = self.normalise_values(readings, traffic);
        let (up, down) = self.rise_and_fall(&scaled, shape)?;
        Some(WindowDeviation {
            up,
            up_sigma: up / self.up_unit,
            down,
            down_sigma: down / self.down_unit,
        })
    }
}
