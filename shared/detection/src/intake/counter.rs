//! Converts counters and cumulative histograms into increments between points.

use crate::intake::distribution::Distribution;
use crate::methods::idleness::{CounterGrowth, GaplessReportPeriod};
use picket_core::signal::{MetricValue, Temporality};
use picket_core::time::Timestamp;

/// If two points of a counter are further apart than this, their increment is discarded because it
/// does not show the current rate. The limit allows for five-minute reporting intervals.
const POINT_GAP_MAX_MS: i64 = 400_000;
/// The first point of a counter that is at most this old counts in full, so that a new pod's first
/// requests are included.
const NEW_COUNTER_AGE_MAX_MS: i64 = 30_000;
/// A new counter's first rate is computed over at least this time, so that one request right after
/// the start does not look like a surge.
const COUNTER_AGE_FOR_RATE_MIN_MS: i64 = 1_000;

/// The increase since the previous point.
#[derive(Clone, Debug, Default)]
pub struct CounterIncrement {
    /// Number of new observations of a histogram, or the increase of a sum.
    pub count: f64,
    /// New observations that are missing from `count`, because another metric counts them.
    pub counted_elsewhere: f64,
    /// The new observations by histogram bucket. Empty for a sum. If earlier points left out their
    /// buckets, it has their observations too.
    pub distribution: Distribution,
    /// The sum of the new observations.
    pub duration: f64,
    /// Time that the increment covers.
    pub dt_ms: i64,
}

impl CounterIncrement {
    /// Returns the number of new observations, whichever metric counts them.
    pub fn observed(&self) -> f64 {
        self.count + self.counted_elsewhere
    }
}

#[derive(Copy, Clone, Debug)]
struct CounterPoint<'a> {
    bounds: &'a [f64],
    counts: &'a [u64],
    sum: Option<f64>,
    total: f64,
    temporality: Temporality,
    /// Start time of the counter, if the sender reports one.
    begun: Option<Timestamp>,
}

#[derive(Clone, Debug, Default)]
struct LastPoint {
    at: Timestamp,
    begun: Option<Timestamp>,
    total: f64,
    bounds: Vec<f64>,
    /// Those of the last point that had buckets.
    counts: Vec<u64>,
    sum: Option<f64>,
    observations: u64,
    lacks_buckets: bool,
}

/// The last point of one counter.
#[derive(Clone, Debug, Default)]
pub struct Counter {
    last: Option<LastPoint>,
    reports: Option<GaplessReportPeriod>,
    growth: CounterGrowth,
}

/// Returns the start time of a counter if it precedes the point. Senders without a start time
/// repeat the point's timestamp.
pub(crate) fn start_time(at: Timestamp, value: &MetricValue) -> Option<Timestamp> {
    match value {
        MetricValue::Gauge { .. } => None,
        MetricValue::Sum { start, .. } | MetricValue::Histogram { start, .. } => {
            Some(*start).filter(|start| start.0 > 0 && *start < at)
        }
    }
}

/// Returns all that a counter has counted. The time that this took is unknown.
pub(crate) fn total_of(at: Timestamp, value: &MetricValue) -> Option<CounterIncrement> {
    CounterPoint::from_metric_value(at, value)?.total_as_increment(COUNTER_AGE_FOR_RATE_MIN_MS)
}

pub(crate) const fn has_buckets(value: &MetricValue) -> bool {
    matches!(value, MetricValue::Histogram { bounds, .. } if !bounds.is_empty())
}

/// Returns only the count and the sum of a histogram that has buckets.
pub(crate) fn without_buckets(value: &MetricValue) -> Option<MetricValue> {
    let mut reduced = has_buckets(value).then(|| value.clone());
    if let Some(MetricValue::Histogram { bounds, counts, .. }) = &mut reduced {
        (*bounds, *counts) = (Vec::new(), vec![observations(counts)]);
    }
    reduced
}

fn observations(counts: &[u64]) -> u64 {
    counts.iter().copied().fold(0, u64::saturating_add)
}

impl LastPoint {
    /// Returns the observations since this point and their sum, or `None` if there are fewer.
    fn observations_until(&self, point: &CounterPoint<'_>) -> Option<(Distribution, f64)> {
        let in_buckets =
            || Distribution::increase_since(point.bounds, point.counts, &self.bounds, &self.counts);
        let has_buckets = !point.bounds.is_empty();
        let sum = point.sum.zip(self.sum).map(|(sum, before)| sum - before);
        if has_buckets && !self.lacks_buckets {
            let added = in_buckets()?;
            let duration = sum
                .filter(|sum| *sum >= 0.0)
                .unwrap_or_else(|| added.total());
            return Some((added, duration));
        }
        let more = observations(point.counts).checked_sub(self.observations);
        if more.is_none() && sum.is_some_and(|sum| sum < 0.0) {
            return None;
        }
        let mean = sum
            .zip(more)
            .map(|(sum, more)| Distribution::from_sum(sum, more));
        let added = (has_buckets && !self.bounds.is_empty())
            .then(in_buckets)
            .flatten();
        Some((
            added.or(mean).unwrap_or_default(),
            sum.unwrap_or(0.0).max(0.0),
        ))
    }
}

impl<'a> CounterPoint<'a> {
    fn from_metric_value(at: Timestamp, value: &'a MetricValue) -> Option<Self> {
        let begun = start_time(at, value);
        let point = match value {
            MetricValue::Gauge { .. } => return None,
            MetricValue::Sum {
                value, temporality, ..
            } => Self {
                bounds: &[],
                counts: &[],
                sum: None,
                total: *value,
                temporality: *temporality,
                begun,
            },
            MetricValue::Histogram {
                bounds,
                counts,
                sum,
                count,
                temporality,
                ..
            } => {
                if counts.len() != bounds.len() + 1 && !counts.is_empty() {
                    return None;
                }
                Self {
                    bounds,
                    counts,
                    sum: Some(*sum)
                        .filter(|sum| sum.is_finite() && (counts.len() == 1 || *sum > 0.0)),
                    total: *count as f64,
                    temporality: *temporality,
                    begun,
                }
            }
        };
        (point.total.is_finite() && point.total >= 0.0).then_some(point)
    }

    /// Treats the whole total as an increment over `dt_ms`.
    fn total_as_increment(&self, dt_ms: i64) -> Option<CounterIncrement> {
        let distribution = match (self.sum, self.counts) {
            (Some(sum), [count]) => Distribution::from_sum(sum, *count),
            _ => Distribution::from_buckets(self.bounds, self.counts),
        };
        let duration = self
            .sum
            .map_or_else(|| distribution.total(), |sum| sum.max(0.0));
        self.increment_since(&LastPoint::default(), (distribution, duration), dt_ms)
    }

    /// Returns `None` if `dt_ms` is no valid interval.
    fn increment_since(
        &self,
        last: &LastPoint,
        (distribution, duration): (Distribution, f64),
        dt_ms: i64,
    ) -> Option<CounterIncrement> {
        // A histogram that only gives the latency has observations, but the count 0.
        let counted_elsewhere = if self.total > 0.0 {
            0
        } else {
            observations(self.counts).saturating_sub(last.observations)
        };
        (1..=POINT_GAP_MAX_MS)
            .contains(&dt_ms)
            .then_some(CounterIncrement {
                count: self.total - last.total,
                counted_elsewhere: counted_elsewhere as f64,
                distribution,
                duration,
                dt_ms,
            })
    }
}

impl Counter {
    /// Returns the latest period in which the counter was reported without a gap or a reset.
    pub const fn gapless_report_period(&self) -> Option<GaplessReportPeriod> {
        self.reports
    }

    /// Returns whether the last point showed an increase, even if [`Self::advance`] returned no
    /// increment.
    pub const fn growth(&self) -> CounterGrowth {
        self.growth
    }

    pub fn last_point_time(&self) -> Option<Timestamp> {
        self.last.as_ref().map(|last| last.at)
    }

    pub fn start_time(&self) -> Option<Timestamp> {
        self.last.as_ref().and_then(|last| last.begun)
    }

    /// Records a point and returns the increment. Returns `None` for the first point, after a long
    /// gap, and for out-of-order points, invalid values and gauges.
    ///
    /// A later start time, a lower total or a far lower bucket count indicates a reset. The
    /// increment is then the count since the reset.
    ///
    /// `sibling` is the previous report time of other counters with the same metric and sender. A
    /// counter that was absent then, such as that of a service's first HTTP 500, counts in full.
    pub fn advance(
        &mut self,
        at: Timestamp,
        value: &MetricValue,
        sibling: Option<Timestamp>,
    ) -> Option<CounterIncrement> {
        self.growth = CounterGrowth::None;
        let point = CounterPoint::from_metric_value(at, value)?;
        if self.last_point_time().is_some_and(|last| at <= last) {
            return None;
        }
        self.reports
            .get_or_insert(GaplessReportPeriod::starting_at(at))
            .record_report(at);
        match point.temporality {
            Temporality::Cumulative => self.advance_total(at, &point, sibling),
            Temporality::Delta => self.advance_delta(at, &point),
        }
    }

    fn advance_delta(
        &mut self,
        at: Timestamp,
        point: &CounterPoint<'_>,
    ) -> Option<CounterIncrement> {
        self.growth = growth_from_increase(point.total);
        let before = self
            .last
            .replace(LastPoint {
                at,
                begun: point.begun,
                ..LastPoint::default()
            })
            .map(|last| last.at);
        // A delta was lost between the two points, and its count is unknown.
        if let Some(start) = point
            .begun
            .filter(|start| before.is_some_and(|last_at| *start > last_at))
        {
            self.restart_report_period(start);
        }
        point.total_as_increment(at.since_ms(point.begun.or(before)?))
    }

    fn advance_total(
        &mut self,
        at: Timestamp,
        point: &CounterPoint<'_>,
        sibling: Option<Timestamp>,
    ) -> Option<CounterIncrement> {
        let taken = LastPoint {
            at,
            begun: point.begun,
            total: point.total,
            bounds: point.bounds.to_vec(),
            counts: point.counts.to_vec(),
            sum: point.sum,
            observations: observations(point.counts),
            lacks_buckets: point.bounds.is_empty()
                && (point.total > 0.0 || observations(point.counts) > 0),
        };
        let Some(mut last) = self.last.replace(taken) else {
            self.growth = if point.total > 0.0 {
                CounterGrowth::Unknown
            } else {
                CounterGrowth::None
            };
            if let Some(absent) = sibling.filter(|s| *s < at) {
                return point.total_as_increment(at.since_ms(absent));
            }
            let age_ms = at.since_ms(point.begun?);
            return if age_ms <= NEW_COUNTER_AGE_MAX_MS {
                point.total_as_increment(age_ms.max(COUNTER_AGE_FOR_RATE_MIN_MS))
            } else {
                None
            };
        };
        let restarted = point
            .begun
            .is_some_and(|begun| begun > last.begun.unwrap_or(last.at));
        let added = last
            .observations_until(point)
            .filter(|_| !restarted && point.total >= last.total);
        if let Some(taken) = self.last.as_mut().filter(|taken| taken.lacks_buckets) {
            taken.bounds = std::mem::take(&mut last.bounds);
            taken.counts = std::mem::take(&mut last.counts);
            if added.is_none() {
                taken.counts.fill(0);
            }
        }
        let Some(added) = added else {
            self.restart_report_period(point.begun.filter(|begun| *begun >= last.at).unwrap_or(at));
            self.growth = growth_from_increase(point.total);
            let since = point.begun.map_or(last.at, |begun| begun.max(last.at));
            return point.total_as_increment(at.since_ms(since).max(1));
        };
        self.growth = growth_from_increase(point.total - last.total);
        point.increment_since(&last, added, at.since_ms(last.at))
    }

    fn restart_report_period(&mut self, from: Timestamp) {
        if let Some(reports) = &mut self.reports {
            reports.restart_from(from);
        }
    }
}

fn growth_from_increase(added: f64) -> CounterGrowth {
    if added > 0.0 {
        CounterGrowth::Grew
    } else {
        CounterGrowth::None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram_with(bounds: &[f64], counts: &[u64], start: i64) -> MetricValue {
        MetricValue::Histogram {
            bounds: bounds.to_vec(),
            counts: counts.to_vec(),
            sum: 0.0,
            count: counts.iter().sum(),
            temporality: Temporality::Cumulative,
            start: Timestamp(start),
        }
    }

    fn histogram(counts: [u64; 3], start: i64) -> MetricValue {
        histogram_with(&[0.1, 1.0], &counts, start)
    }

    fn cumulative_sum(value: f64, start: i64) -> MetricValue {
        MetricValue::Sum {
            value,
            monotonic: true,
            temporality: Temporality::Cumulative,
            start: Timestamp(start),
        }
    }

    /// Passes points, each with its second, to a new counter. Returns the increment of the last.
    fn last_increment(points: &[(i64, MetricValue)]) -> Option<CounterIncrement> {
        let (mut counter, mut last) = (Counter::default(), None);
        for (at_s, value) in points {
            last = counter.advance(Timestamp(at_s * 1_000), value, None);
        }
        last
    }

    #[test]
    fn computes_increments_and_handles_resets() {
        let points = [
            (100, histogram([5, 5, 5], 1)),
            (105, histogram([7, 6, 5], 1)),
            (110, histogram([2, 0, 0], 107_000)),
            (115, histogram([1, 0, 0], 107_000)),
        ];
        assert!(last_increment(&points[..1]).is_none(), "an old counter");
        let step = last_increment(&points[..2]).unwrap();
        assert_eq!((step.count, step.dt_ms), (3.0, 5_000));
        assert_eq!(step.distribution.count(), 3);
        let reset = last_increment(&points[..3]).unwrap();
        assert_eq!((reset.count, reset.dt_ms), (2.0, 3_000));
        let silent_reset = last_increment(&points).unwrap();
        assert_eq!((silent_reset.count, silent_reset.dt_ms), (1.0, 5_000));
    }

    #[test]
    fn a_reset_hidden_by_a_higher_total_is_seen_in_the_buckets() {
        let points = [
            (100, histogram([9, 1, 0], 0)),
            (105, histogram([3, 8, 0], 0)),
        ];
        assert_eq!(last_increment(&points).unwrap().count, 11.0);
    }

    #[test]
    fn a_lagging_bucket_is_no_reset() {
        let mut counter = Counter::default();
        counter.advance(Timestamp(100_000), &histogram([3_000, 1_000, 0], 0), None);
        for (at, counts, added) in [
            (105_000, [3_000, 1_001, 0], 1),
            (110_000, [3_001, 1_000, 0], 0),
            (115_000, [3_000, 1_003, 0], 2),
        ] {
            let step = counter.advance(Timestamp(at), &histogram(counts, 0), None);
            let step = step.unwrap();
            assert_eq!(
                (step.count as u64, step.distribution.count()),
                (added, added)
            );
        }
    }

    #[test]
    fn start_equal_to_timestamp_is_not_a_reset() {
        // A scraper may use the time of its first point as the start time, which is not a reset
        // either.
        for start in [105_000, 100_000] {
            let first = (100, cumulative_sum(500.0, 100_000));
            let step = last_increment(&[first, (105, cumulative_sum(503.0, start))]);
            assert_eq!(step.unwrap().count, 3.0, "{start}");
        }
    }

    #[test]
    fn handles_histogram_rescaling() {
        let first = histogram_with(&[0.0, 1.0, 2.0, 4.0], &[0, 0, 5, 5, 0], 1);
        // As many buckets at half the resolution, and one observation of 10.
        let coarser = histogram_with(&[0.0, 1.0, 4.0, 16.0], &[0, 0, 10, 1, 0], 1);
        // A new maximum adds a bucket.
        let wider = histogram_with(&[0.0, 1.0, 4.0, 16.0, 64.0], &[0, 0, 12, 1, 1, 0], 1);
        let points = [(100, first), (105, coarser), (110, wider)];
        let step = last_increment(&points[..2]).unwrap();
        assert_eq!((step.count, step.distribution.count()), (1.0, 1));
        assert_eq!(step.distribution.quantile(1.0), Some(16.0));
        let step = last_increment(&points).unwrap();
        assert_eq!((step.count, step.distribution.count()), (3.0, 3));
        assert!(step.distribution.quantile(0.5).unwrap() <= 4.0);
    }

    #[test]
    fn first_point_of_new_pod_yields_an_increment() {
        let step = last_increment(&[(105, cumulative_sum(8.0, 100_000))]);
        assert_eq!(step.unwrap().count, 8.0);
    }

    #[test]
    fn new_counter_of_known_sender_counts_in_full() {
        let (failures, sibling) = (cumulative_sum(4.0, 1), Some(Timestamp(100_000)));
        let step = Counter::default()
            .advance(Timestamp(105_000), &failures, sibling)
            .unwrap();
        assert_eq!((step.count, step.dt_ms), (4.0, 5_000));
    }

    #[test]
    fn ignores_disorder_gaps_and_invalid_points() {
        let mut counter = Counter::default();
        counter.advance(Timestamp(100_000), &cumulative_sum(1.0, 1), None);
        let torn = MetricValue::Histogram {
            bounds: vec![1.0],
            counts: vec![1, 2, 3],
            sum: 0.0,
            count: 6,
            temporality: Temporality::Delta,
            start: Timestamp(0),
        };
        for (at_s, value, count) in [
            (95, cumulative_sum(2.0, 1), None),
            (105, cumulative_sum(f64::NAN, 1), None),
            // This one follows a long gap.
            (1_000, cumulative_sum(90.0, 1), None),
            (1_005, cumulative_sum(95.0, 1), Some(5.0)),
            (1_010, MetricValue::Gauge { value: 3.0 }, None),
            (1_015, torn, None),
        ] {
            let step = counter.advance(Timestamp(at_s * 1_000), &value, None);
            assert_eq!(step.map(|step| step.count), count, "at {at_s} s");
        }
    }
}
