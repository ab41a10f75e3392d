//! Converts Prometheus' cumulative buckets to a histogram.

use picket_core::signal::{MetricValue, Temporality};
use picket_core::time::Timestamp;

/// Returns `None` if the `+Inf` bucket is missing.
///
/// Counts that are summed over senders with different bounds can decrease from one bucket to the
/// next. They are made monotonic, as in `histogram_quantile`.
pub(super) fn from_cumulative_buckets(mut buckets: Vec<(f64, f64)>) -> Option<MetricValue> {
    buckets.retain(|(bound, count)| !bound.is_nan() && count.is_finite() && *count >= 0.0);
    buckets.sort_by(|a, b| a.0.total_cmp(&b.0).then(b.1.total_cmp(&a.1)));
    buckets.dedup_by_key(|(bound, _)| *bound);
    if buckets.last()?.0 != f64::INFINITY {
        return None;
    }
    let mut total = 0;
    let counts = buckets
        .iter()
        .map(|(_, up_to)| {
            let before = total;
            total = total.max(up_to.round() as u64);
            total - before
        })
        .collect();
    buckets.pop();
    let bounds = buckets.into_iter().map(|(bound, _)| bound).collect();
    // The start time and the sum are unknown. No component reads the sum.
    Some(MetricValue::Histogram {
        bounds,
        counts,
        sum: 0.0,
        count: total,
        temporality: Temporality::Cumulative,
        start: Timestamp(0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(buckets: &[(f64, f64)]) -> Option<(Vec<f64>, Vec<u64>, u64)> {
        match from_cumulative_buckets(buckets.to_vec())? {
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
    fn converts_unordered_cumulative_buckets() {
        let sent = [(f64::INFINITY, 10.0), (0.1, 4.0), (1.0, 9.0)];
        assert_eq!(convert(&sent), Some((vec![0.1, 1.0], vec![4, 5, 1], 10)));
    }

    #[test]
    fn makes_counts_monotonic() {
        let sent = [(0.1, 4.0), (0.5, 3.0), (1.0, 9.0), (f64::INFINITY, 9.0)];
        assert_eq!(
            convert(&sent),
            Some((vec![0.1, 0.5, 1.0], vec![4, 0, 5, 0], 9))
        );
    }

    #[test]
    fn requires_infinite_bucket() {
        assert_eq!(convert(&[(0.1, 4.0), (f64::INFINITY, f64::NAN)]), None);
        assert_eq!(convert(&[]), None);
    }
}
