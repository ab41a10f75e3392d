//! Count, sum, extremes and quantiles of values, in a form that can be merged.
//!
//! The sketch is DDSketch (Masson, Rim, Lee 2019) with sparse buckets, because a one-minute summary
//! has only about a dozen values.

use serde::{Deserialize, Serialize};

/// The upper bound of a bucket divided by its lower bound. It keeps estimated quantiles within 2 %
/// of the true value.
const BUCKET_GROWTH_FACTOR: f64 = 1.04;
/// All values below this one share a bucket.
const SMALLEST_BUCKETED_VALUE: f64 = 1e-9;
/// `VALUE_MAX` and `COUNT_MAX` limit a one-minute summary, so that hourly totals cannot overflow.
const VALUE_MAX: f64 = 1e30;
const COUNT_MAX: u32 = 1_000_000;

/// A summary of at least one value, none of them negative.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ValueSummary {
    pub count: u32,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
    /// Pairs of bucket index and count, in ascending order. The upper bound of bucket `i` is
    /// `1.04^i`.
    pub(super) sketch: Vec<(i16, u32)>,
}

fn bucket_index(value: f64) -> i16 {
    value
        .max(SMALLEST_BUCKETED_VALUE)
        .log(BUCKET_GROWTH_FACTOR)
        .ceil() as i16
}

impl ValueSummary {
    /// Summarises the values that are between 0 and 1e30, and ignores the others. Returns `None` if
    /// no value is in that range.
    pub fn from_values(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut summary = Self {
            count: 0,
            sum: 0.0,
            min: VALUE_MAX,
            max: 0.0,
            sketch: Vec::new(),
        };
        for value in values.into_iter().filter(|v| (0.0..=VALUE_MAX).contains(v)) {
            summary.sum += value;
            (summary.min, summary.max) = (summary.min.min(value), summary.max.max(value));
            summary.add_to_bucket(bucket_index(value), 1);
        }
        (summary.count > 0).then_some(summary)
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.sum += other.sum;
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
        for &(bucket, count) in &other.sketch {
            self.add_to_bucket(bucket, count);
        }
    }

    fn add_to_bucket(&mut self, bucket: i16, count: u32) {
        self.count += count;
        match self.sketch.binary_search_by_key(&bucket, |known| known.0) {
            Ok(index) => self.sketch[index].1 += count,
            Err(index) => self.sketch.insert(index, (bucket, count)),
        }
    }

    #[must_use]
    pub fn mean(&self) -> f64 {
        self.sum / f64::from(self.count)
    }

    /// Returns the estimated quantile for `share`, 0 to 1.
    #[must_use]
    pub fn quantile(&self, share: f64) -> f64 {
        let mut missing = share * f64::from(self.count);
        let found = self.sketch.iter().find(|(_, count)| {
            missing -= f64::from(*count);
            missing <= 0.0
        });
        let estimate = match found {
            Some(&(index, _)) if index == bucket_index(0.0) => 0.0,
            Some(&(index, _)) => {
                2.0 * BUCKET_GROWTH_FACTOR.powi(index.into()) / (BUCKET_GROWTH_FACTOR + 1.0)
            }
            None => self.max,
        };
        estimate.max(self.min).min(self.max)
    }

    /// Validates a one-minute summary received from another process.
    pub(super) fn is_valid(&self) -> bool {
        let counted: u64 = self.sketch.iter().map(|(_, n)| u64::from(*n)).sum();
        (1..=COUNT_MAX).contains(&self.count)
            && counted == u64::from(self.count)
            && self.sketch.is_sorted_by(|a, b| a.0 < b.0)
            && [0.0, self.min, self.max, VALUE_MAX].is_sorted()
            && (0.0..=VALUE_MAX * f64::from(COUNT_MAX)).contains(&self.sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_quantiles_are_within_two_percent() {
        let squares = |numbers: std::ops::Range<u32>| numbers.map(|n| f64::from(n * n));
        let mut merged = ValueSummary::from_values(squares(400..1_000)).unwrap();
        merged.merge(&ValueSummary::from_values(squares(0..400)).unwrap());
        assert_eq!(
            ValueSummary::from_values(squares(0..1_000)).as_ref(),
            Some(&merged)
        );
        for (rank, exact) in squares(0..1_000).enumerate() {
            let estimate = merged.quantile((rank as f64 + 0.5) / 1_000.0);
            assert!((estimate - exact).abs() <= 0.02 * exact, "{exact}");
        }
    }

    #[test]
    fn summary_without_valid_values_is_none() {
        assert_eq!(
            ValueSummary::from_values([f64::NAN, f64::INFINITY, -1.0]),
            None
        );
    }
}
