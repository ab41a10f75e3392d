//! Combines the series of a histogram, a summary or a counter into one value.

use crate::signal::{MetricValue, Temporality};
use crate::time::Timestamp;

/// What one series of a metric holds.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SeriesPart {
    /// With the bits of the upper bound, which sort like the positive numbers themselves.
    Bucket(u64),
    Count,
    Sum,
}

impl SeriesPart {
    /// Returns true for a bucket other than `+Inf`. Requests can be counted without these.
    #[must_use]
    pub const fn is_detail(self) -> bool {
        matches!(self, Self::Bucket(bits) if f64::from_bits(bits).is_finite())
    }

    /// Reads the label `le`.
    #[must_use]
    pub fn bucket(le: &str) -> Option<Self> {
        let bound = le.parse::<f64>().ok().filter(|bound| *bound >= 0.0)?;
        Some(Self::Bucket(bound.abs().to_bits()))
    }
}

/// The cumulative values of the requests with one status, route and callee, ordered by part.
#[derive(Clone, Debug, Default)]
pub struct RequestTotals(Vec<(SeriesPart, f64)>);

impl RequestTotals {
    /// Adds to a part, unless `value` cannot be a total.
    pub fn add(&mut self, part: SeriesPart, value: f64) {
        if value.is_finite() && value >= 0.0 {
            let place = self.position(part).unwrap_or_else(|place| {
                self.0.insert(place, (part, 0.0));
                place
            });
            self.0[place].1 += value;
        }
    }

    fn position(&self, part: SeriesPart) -> Result<usize, usize> {
        self.0.binary_search_by_key(&part, |(known, _)| *known)
    }

    fn get(&self, part: SeriesPart) -> Option<f64> {
        Some(self.0[self.position(part).ok()?].1)
    }

    pub fn forget_detail(&mut self) {
        self.0.retain(|(part, _)| !part.is_detail());
    }

    /// Returns a histogram, which has no bounds if there are only a count and a sum, or a counter
    /// if there is only a count. Returns `None` without the bucket `+Inf` and the count.
    ///
    /// Counts that are summed over series with different bounds can decrease from one bucket to the
    /// next. They are made monotonic, as in `histogram_quantile`.
    #[must_use]
    pub fn value(&self) -> Option<MetricValue> {
        let (temporality, start) = (Temporality::Cumulative, Timestamp(0));
        let mut bounds = Vec::with_capacity(self.0.len());
        let (mut counts, mut count) = (Vec::with_capacity(self.0.len()), 0);
        for (part, up_to) in &self.0 {
            if let SeriesPart::Bucket(bits) = part {
                let more = (up_to.round() as u64).saturating_sub(count);
                bounds.push(f64::from_bits(*bits));
                counts.push(more);
                count += more;
            }
        }
        let sum = self.get(SeriesPart::Sum);
        let in_buckets = (bounds.pop() == Some(f64::INFINITY)).then_some(count as f64);
        // Some routes may have no buckets.
        let counted = self.get(SeriesPart::Count);
        let value = in_buckets.into_iter().chain(counted).reduce(f64::max)?;
        let count = value.round() as u64;
        if in_buckets.is_none() || bounds.is_empty() {
            if sum.is_none() {
                return Some(MetricValue::Sum {
                    value,
                    monotonic: true,
                    temporality,
                    start,
                });
            }
            (bounds, counts) = (Vec::new(), vec![count]);
        }
        let sum = sum.unwrap_or(0.0);
        Some(MetricValue::Histogram {
            bounds,
            counts,
            sum,
            count,
            temporality,
            start,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(buckets: &[(&str, f64)]) -> Option<(Vec<f64>, Vec<u64>, u64)> {
        let mut totals = RequestTotals::default();
        for (le, count) in buckets {
            totals.add(SeriesPart::bucket(le).unwrap(), *count);
        }
        match totals.value()? {
            MetricValue::Histogram {
                bounds,
                counts,
                count,
                ..
            } => Some((bounds, counts, count)),
            _ => None,
        }
    }

    #[test]
    fn sorts_buckets_and_makes_their_counts_monotonic() {
        let sent = [("+Inf", 10.0), ("0.1", 4.0), ("1", 9.0), ("0.5", 3.0)];
        assert_eq!(
            convert(&sent),
            Some((vec![0.1, 0.5, 1.0], vec![4, 0, 5, 1], 10))
        );
    }

    #[test]
    fn requires_infinite_bucket() {
        assert_eq!(convert(&[("0.1", 4.0), ("+Inf", f64::NAN)]), None);
        assert_eq!(convert(&[]), None);
    }
}
