//! Converts native histograms into the cumulative buckets of classic ones, which detection reads.
//!
//! The bounds are always the same powers of two, because a native histogram can change its
//! resolution at any time, and a bucket that appears late would look like new observations. At
//! every resolution from schema 0 on, each power of two is the bound of a bucket.

use super::messages::{BucketSpan, Count, NativeHistogram, ZeroCount};

/// The schema of histograms with custom bounds.
const CUSTOM_BOUNDS_SCHEMA: i32 = -53;
const EXPONENTIAL_SCHEMAS: std::ops::RangeInclusive<i32> = -4..=8;
/// Exponents of the bounds for durations in seconds (1 ms to 64 s) and in milliseconds (1 ms to 65
/// s).
const SECOND_EXPONENTS: std::ops::RangeInclusive<i32> = -10..=6;
const MILLISECOND_EXPONENTS: std::ops::RangeInclusive<i32> = 0..=16;

/// Value of `sum` that marks the end of a series.
const STALE_MARKER: u64 = 0x7ff0_0000_0000_0002;

/// The histogram's fields contradict each other.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct InconsistentHistogram;

impl NativeHistogram {
    pub(super) const fn is_stale(&self) -> bool {
        self.sum.to_bits() == STALE_MARKER
    }

    /// Returns the upper bounds of the buckets, each with the cumulative count of observations. The
    /// last bound is infinite. `name` is the histogram's name, which indicates its unit.
    pub(super) fn cumulative_buckets(
        &self,
        name: &str,
    ) -> Result<Vec<(f64, f64)>, InconsistentHistogram> {
        let all = match self.count {
            Some(Count::Whole(count)) => count as f64,
            Some(Count::Float(count)) => count,
            None => 0.0,
        };
        let at_zero = match self.zero_count {
            Some(ZeroCount::Whole(count)) => count as f64,
            Some(ZeroCount::Float(count)) => count,
            None => 0.0,
        };
        let below: f64 = absolute_bucket_counts(&self.negative_deltas, &self.negative_counts)?
            .iter()
            .sum();
        let buckets = index_buckets(
            &self.positive_spans,
            &absolute_bucket_counts(&self.positive_deltas, &self.positive_counts)?,
        )?;
        let lowest = at_zero + below;
        // NaN observations are included in `count` but not in any bucket.
        let counted = lowest + buckets.iter().map(|(_, count)| count).sum::<f64>();
        if !all.is_finite() || !(0.0..=all * (1.0 + 1e-9)).contains(&counted) {
            return Err(InconsistentHistogram);
        }
        // The upper bound of each bucket as an exponent of two, or as an index of the custom
        // bounds.
        let (bounds, scale) = match self.schema {
            CUSTOM_BOUNDS_SCHEMA => {
                if !self.custom_values.is_sorted_by(|a, b| a < b) {
                    return Err(InconsistentHistogram);
                }
                (
                    (0..)
                        .zip(&self.custom_values)
                        .map(|(index, bound)| (f64::from(index), *bound))
                        .collect::<Vec<_>>(),
                    1.0,
                )
            }
            schema if EXPONENTIAL_SCHEMAS.contains(&schema) => {
                let exponents = if name.ends_with("_milliseconds") || name.ends_with("_ms") {
                    MILLISECOND_EXPONENTS
                } else {
                    SECOND_EXPONENTS
                };
                (
                    exponents
                        .map(|exponent| (f64::from(exponent), f64::from(exponent).exp2()))
                        .collect(),
                    f64::from(-schema).exp2(),
                )
            }
            _ => return Err(InconsistentHistogram),
        };
        let mut buckets = buckets.into_iter().peekable();
        let mut up_to = lowest;
        let mut cumulative = Vec::with_capacity(bounds.len() + 1);
        for (place, bound) in bounds {
            while let Some((_, count)) =
                buckets.next_if(|(index, _)| *index as f64 * scale <= place)
            {
                up_to += count;
            }
            cumulative.push((bound, up_to));
        }
        cumulative.push((f64::INFINITY, all));
        Ok(cumulative)
    }
}

/// Returns the number of observations in each bucket.
fn absolute_bucket_counts(
    deltas: &[i64],
    counts: &[f64],
) -> Result<Vec<f64>, InconsistentHistogram> {
    let mut last = 0_i64;
    let of_deltas = deltas.iter().map(|delta| {
        last = last.checked_add(*delta)?;
        Some(last as f64)
    });
    let all: Option<Vec<f64>> = if deltas.is_empty() {
        Some(counts.to_vec())
    } else {
        of_deltas.collect()
    };
    all.filter(|all| all.iter().all(|count| *count >= 0.0))
        .ok_or(InconsistentHistogram)
}

/// Returns the index and the count of each bucket.
fn index_buckets(
    spans: &[BucketSpan],
    counts: &[f64],
) -> Result<Vec<(i64, f64)>, InconsistentHistogram> {
    let mut counts = counts.iter();
    let mut buckets = Vec::with_capacity(counts.len());
    let mut index = 0_i64;
    for (number, span) in spans.iter().enumerate() {
        if number > 0 && span.offset < 0 {
            return Err(InconsistentHistogram);
        }
        index += i64::from(span.offset);
        // The number of counts bounds this loop, even if the span declares a huge length.
        for _ in 0..span.length {
            buckets.push((index, *counts.next().ok_or(InconsistentHistogram)?));
            index += 1;
        }
    }
    if counts.next().is_some() {
        Err(InconsistentHistogram)
    } else {
        Ok(buckets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a histogram whose buckets start at index `first`.
    fn native_histogram(schema: i32, first: i32, deltas: &[i64], count: u64) -> NativeHistogram {
        NativeHistogram {
            count: Some(Count::Whole(count)),
            schema,
            positive_spans: vec![BucketSpan {
                offset: first,
                length: deltas.len() as u32,
            }],
            positive_deltas: deltas.to_vec(),
            ..NativeHistogram::default()
        }
    }

    fn count_up_to(histogram: &NativeHistogram, bound: f64) -> f64 {
        let all = histogram
            .cumulative_buckets("http_request_duration_seconds")
            .unwrap();
        all.iter().find(|(known, _)| *known == bound).unwrap().1
    }

    #[test]
    fn converts_every_resolution_to_powers_of_two() {
        // Schema 0: (0.5, 1] has 3 observations, (1, 2] has 5 and (2, 4] has 4.
        let coarse = native_histogram(0, 0, &[3, 2, -1], 12);
        assert_eq!(
            [0.5, 1.0, 2.0, 4.0, f64::INFINITY].map(|bound| count_up_to(&coarse, bound)),
            [0.0, 3.0, 8.0, 12.0, 12.0]
        );
        // Schema 1 has two buckets in each power of two: (0.5, 0.71], (0.71, 1], (1, 1.41], (1.41,
        // 2] …
        let fine = native_histogram(1, -1, &[1, 1, 1, -1, 2], 12);
        assert_eq!(
            [0.5, 1.0, 2.0, 4.0].map(|bound| count_up_to(&fine, bound)),
            [0.0, 3.0, 8.0, 12.0]
        );
        // Schema -1 has only the bounds 1 and 4, so observations in (1, 4] are counted at bound 4.
        let rough = native_histogram(-1, 0, &[3, 6], 12);
        assert_eq!(
            [1.0, 2.0, 4.0].map(|bound| count_up_to(&rough, bound)),
            [3.0, 3.0, 12.0]
        );
    }

    #[test]
    fn converts_sparse_zero_and_custom_buckets() {
        let mut histogram = native_histogram(0, 0, &[3], 10);
        histogram.positive_spans.push(BucketSpan {
            offset: 1,
            length: 1,
        });
        histogram.positive_deltas.push(1);
        histogram.zero_count = Some(ZeroCount::Whole(2));
        assert_eq!(
            [0.5, 1.0, 2.0, 4.0, f64::INFINITY].map(|bound| count_up_to(&histogram, bound)),
            [2.0, 5.0, 5.0, 9.0, 10.0]
        );
        let custom = NativeHistogram {
            custom_values: vec![0.1, 0.5],
            ..native_histogram(CUSTOM_BOUNDS_SCHEMA, 0, &[4, -1, -1], 9)
        };
        assert_eq!(
            custom.cumulative_buckets(""),
            Ok(vec![(0.1, 4.0), (0.5, 7.0), (f64::INFINITY, 9.0)])
        );
    }

    #[test]
    fn rejects_inconsistent_histograms() {
        let endless = NativeHistogram {
            positive_spans: vec![BucketSpan {
                offset: 0,
                length: u32::MAX,
            }],
            ..native_histogram(0, 0, &[1], 1)
        };
        let unsorted = NativeHistogram {
            custom_values: vec![0.5, 0.1],
            ..native_histogram(CUSTOM_BOUNDS_SCHEMA, 0, &[1], 1)
        };
        let without_spans = NativeHistogram {
            positive_spans: Vec::new(),
            ..native_histogram(0, 0, &[1], 1)
        };
        for wrong in [
            native_histogram(0, 0, &[3], 2),
            native_histogram(0, 0, &[1, -2], 9),
            native_histogram(9, 0, &[1], 1),
            native_histogram(0, 0, &[i64::MAX, 1], 1),
            endless,
            unsorted,
            without_spans,
        ] {
            assert_eq!(
                wrong.cumulative_buckets(""),
                Err(InconsistentHistogram),
                "{wrong:?}"
            );
        }
    }
}
