//! Aggregates the calls that a service serves, or sends to one callee, into windows.

use crate::harm::{Answer, HarmMeter};
use crate::intake::cadence::is_due;
use crate::intake::counter::CounterIncrement;
use crate::intake::distribution::Distribution;
use crate::intake::measure::CallMetricSource;
use crate::methods::refusals::RefusalWatch;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

/// If a window has fewer calls than this, earlier windows are included when its latency and error
/// ratio are computed.
const CALLS_PER_SAMPLE_MIN: f64 = 30.0;
/// Maximum number of windows that are combined to compute one latency and error ratio.
const WINDOWS_PER_SAMPLE_MAX: usize = 6;
/// Number of windows kept for the failure trend: six minutes at one window per 5 s.
const TREND_WINDOWS_MAX: usize = 72;
/// Length of the period, in ms, that is searched for the peak error ratio. It is extended to cover
/// at least `PEAK_LOOKBACK_REPORTS_MIN` reports.
const PEAK_LOOKBACK_MS: i64 = 180_000;
const PEAK_LOOKBACK_REPORTS_MIN: i64 = 6;
/// If the most accurate source of call metrics sends nothing for this long, a less accurate one is
/// used.
const SOURCE_TIMEOUT_MS: i64 = 600_000;
/// Spans are compared with the metrics of this period. The windows of the trend cover it.
const SPAN_SHARE_LOOKBACK_MS: i64 = 270_000;
/// Ratio between adjacent bucket bounds for the durations of single calls.
const BUCKET_GROWTH_FACTOR: f64 = 1.05;

/// Counts the calls in the current window. Keeps recent windows too, which are included if the
/// current one has too few calls.
#[derive(Clone, Debug, Default)]
pub(super) struct CallAggregator {
    open: WindowCallCounts,
    before: VecDeque<WindowCallCounts>,
    last_at: Option<Timestamp>,
    /// The shortest reporting interval in the open window.
    every_ms: Option<i64>,
    closed: Option<Timestamp>,
    /// Calls and failures of the latest windows, with the end of each.
    trend: VecDeque<(Timestamp, f64, f64)>,
    /// When each source last reported these calls.
    sources: BTreeMap<CallMetricSource, Timestamp>,
    /// The shortest reporting interval in the last closed window.
    pub reported_every_ms: Option<i64>,
    /// Whether spans show nearly all of these calls, and sooner than the metrics.
    pub spans_are_ahead: bool,
    pub harm: HarmMeter,
    /// When the newest span of these calls ended.
    pub newest_span: Timestamp,
    /// When a metric of these calls last had buckets.
    pub buckets_at: Option<Timestamp>,
    refusals: RefusalWatch,
    /// The answers of 401, 403 and 404 in the open window.
    pub refused: f64,
    /// Whether such answers counted as failures in the last window.
    pub is_refusing: bool,
}

#[derive(Clone, Debug, Default)]
struct WindowCallCounts {
    latency: Distribution,
    count: f64,
    errors: f64,
}

/// The calls of one window, including those of earlier windows if it has too few.
pub(super) struct CallSample {
    pub p95_ms: Option<f64>,
    /// True if the latencies are means, because the metric has no buckets.
    pub is_mean: bool,
    pub error_ratio: Option<f64>,
    pub count: f64,
    /// The latency and the error ratio of the window alone.
    pub newest: (Option<f64>, Option<f64>),
}

impl CallAggregator {
    /// Records a report from `source`. Returns false if a better source counts the same calls.
    pub(super) fn accept_source(&mut self, source: CallMetricSource, at: Timestamp) -> bool {
        let last = self.sources.entry(source).or_insert(at);
        *last = at.max(*last);
        !self.sources.iter().any(|(other, last)| {
            source.is_less_accurate_than(*other) && at.since_ms(*last) < SOURCE_TIMEOUT_MS
        })
    }

    pub(super) fn is_measured_at_ingress(&self) -> bool {
        self.sources.keys().eq([&CallMetricSource::Ingress])
    }

    pub(super) fn forget_source(&mut self, source: CallMetricSource) {
        self.sources.remove(&source);
    }

    pub(super) fn is_silent_since(&self, at: Timestamp) -> bool {
        self.last_at.is_none()
            && self.closed < Some(at)
            && self.sources.values().all(|last| *last < at)
    }

    /// Returns true if metrics count these calls, so that spans are not needed.
    pub(super) fn is_counted_by_metrics(&self) -> bool {
        self.sources
            .keys()
            .any(|source| !source.is_less_accurate_than_spans())
    }

    /// Counts a failure that only a span shows. HTTP metrics count a failed gRPC call as a success.
    pub(super) fn add_failure_hidden_from_http(&mut self) {
        let is_http = |source: &CallMetricSource| {
            matches!(
                source,
                CallMetricSource::Http | CallMetricSource::HttpOld | CallMetricSource::ScrapedHttp
            )
        };
        let mut own = self
            .sources
            .keys()
            .filter(|source| **source != CallMetricSource::Ingress)
            .peekable();
        if own.peek().is_some() && own.all(is_http) {
            self.open.errors += 1.0;
        }
    }

    /// Returns the calls of the windows that ended after `from`, and the end of the window before
    /// them. The oldest window is left out, because its start is unknown.
    fn calls_after(&self, from: Timestamp) -> Option<(f64, Timestamp)> {
        let mut windows = self.trend.iter().skip_while(|(at, ..)| *at < from);
        let (start, ..) = windows.next()?;
        let count = windows.map(|(_, count, _)| *count).reduce(|a, b| a + b)?;
        Some((count, *start))
    }

    /// Returns the calls per second in about the last `period_ms`.
    pub(super) fn rate(&self, now: Timestamp, period_ms: i64) -> Option<f64> {
        let (count, start) = self.calls_after(now.plus_ms(-period_ms))?;
        Some(count * 1_000.0 / now.since_ms(start) as f64)
    }

    /// Returns the share of these calls that `spans` has seen too. Call this when a window closes.
    pub(super) fn share_with_spans(&self, spans: &Self, now: Timestamp) -> Option<f64> {
        let (count, start) = self.calls_after(now.plus_ms(-SPAN_SHARE_LOOKBACK_MS))?;
        let traced = spans.trend.iter().filter(|(at, ..)| *at > start);
        let traced: f64 = traced.map(|(_, count, _)| count).sum();
        // Without spans in the last two windows, earlier ones say nothing about the present.
        let (before_last, ..) = self.trend.iter().rev().take(3).next_back()?;
        let is_current = spans.closed.is_some_and(|at| at > *before_last);
        (count > 0.0).then(|| if is_current { traced / count } else { 0.0 })
    }

    pub(super) fn add_increment(
        &mut self,
        at: Timestamp,
        route: &str,
        step: &CounterIncrement,
        to_ms: f64,
        answer: Answer,
    ) {
        // Only some reports of a large cluster have buckets, and a mean is no percentile.
        let wait_ms = SOURCE_TIMEOUT_MS.max(8 * step.dt_ms);
        let awaits_buckets = self
            .buckets_at
            .is_some_and(|last| at.since_ms(last) < wait_ms);
        let is_timed = !awaits_buckets || step.distribution.mean_without_buckets().is_none();
        if is_timed {
            self.open.latency.merge_scaled(&step.distribution, to_ms);
        }
        if awaits_buckets {
            self.harm.expect_tail();
        }
        if step.observed() > 0.0 {
            let durations = step
                .distribution
                .estimates(step.observed(), step.duration)
                .filter(|_| is_timed);
            let durations = durations.map(|(value, count)| (value * to_ms, count));
            self.harm.add(route, step.count, answer, durations);
        }
        self.open.count += step.count;
        if answer == Answer::Failed {
            self.open.errors += step.count;
        }
        self.last_at = self.last_at.max(Some(at));
        self.every_ms = Some(
            self.every_ms
                .map_or(step.dt_ms, |every_ms| every_ms.min(step.dt_ms)),
        );
    }

    /// Adds a single call.
    pub(super) fn add_single_call(&mut self, at: Timestamp, route: &str, ms: f64, answer: Answer) {
        self.harm.expect_tail();
        self.harm.add(route, 1.0, answer, [(ms, 1.0)]);
        let near =
            BUCKET_GROWTH_FACTOR.powf((ms.max(0.01).ln() / BUCKET_GROWTH_FACTOR.ln()).ceil());
        self.open.latency.add(near, 1);
        self.open.count += 1.0;
        self.open.errors += f64::from(u8::from(answer == Answer::Failed));
        self.last_at = self.last_at.max(Some(at));
    }

    /// Returns the error ratio of the last two reports divided by the highest error ratio of two
    /// consecutive earlier reports. The result is reduced by the sampling error, which is large if
    /// there were few calls. Returns `None` if there were no calls.
    pub(super) fn errors_relative_to_peak(&self, now: Timestamp, every_ms: i64) -> Option<f64> {
        let reports = PEAK_LOOKBACK_REPORTS_MIN.max(PEAK_LOOKBACK_MS / every_ms.max(1_000));
        let share = |reports_ago: i64| {
            let ages_ms = reports_ago * every_ms..(reports_ago + 2) * every_ms;
            let windows = self
                .trend
                .iter()
                .filter(|(at, ..)| ages_ms.contains(&now.since_ms(*at)));
            let (count, errors) = windows.fold((0.0, 0.0), |(count, errors), (_, c, e)| {
                (count + c, errors + e)
            });
            let share = (errors + 0.5) / (count + 1.0);
            (count > 0.0).then(|| {
                (
                    share,
                    (share * (1.0 - share) / (count + 1.0)).max(0.0).sqrt(),
                )
            })
        };
        let (late, late_sigma) = share(0)?;
        let highest = (2..=reports - 2)
            .filter_map(share)
            .map(|(early, early_sigma)| early + early_sigma)
            .reduce(f64::max)?;
        Some(((late - late_sigma) / highest).clamp(0.0, 1.0))
    }

    pub(super) fn newest_failures(&self) -> f64 {
        self.trend.back().map_or(0.0, |(.., failures)| *failures)
    }

    pub(super) fn has_two_windows(&self) -> bool {
        self.trend.len() >= 2
    }

    /// Closes the window and returns its calls. Returns `None` if the interval is not over yet, or
    /// if no report arrived in it. A missing report does not mean that there were no calls.
    pub(super) fn close_window(&mut self, now: Timestamp) -> Option<CallSample> {
        self.last_at?;
        if !is_due(self.closed, now, self.every_ms.unwrap_or(0)) {
            return None;
        }
        self.reported_every_ms = self.every_ms.take();
        let refused = std::mem::take(&mut self.refused);
        if let Some(closed) = self.closed {
            let ms = now.since_ms(closed) as f64;
            let failures = self.refusals.failures(self.open.count, refused, ms);
            self.open.errors += failures;
            self.is_refusing = failures > 0.0;
        }
        (self.last_at, self.closed) = (None, Some(now));
        if self.trend.len() >= TREND_WINDOWS_MAX {
            self.trend.pop_front();
        }
        self.trend
            .push_back((now, self.open.count, self.open.errors));
        self.before.push_front(std::mem::take(&mut self.open));
        self.before.truncate(WINDOWS_PER_SAMPLE_MAX);
        let mut latency = Distribution::default();
        let (mut count, mut errors) = (0.0, 0.0);
        for WindowCallCounts {
            latency: l,
            count: c,
            errors: e,
        } in &self.before
        {
            latency.merge(l);
            count += c;
            errors += e;
            if count >= CALLS_PER_SAMPLE_MIN {
                break;
            }
        }
        // A window without calls has no new latency or error ratio.
        let newest = self.before.front().filter(|t| t.count > 0.0);
        let alive = newest.is_some();
        let newest_p95_ms = newest.and_then(|t| t.latency.quantile(0.95));
        Some(CallSample {
            newest: (newest_p95_ms, newest.map(|t| t.errors / t.count)),
            is_mean: latency.mean_without_buckets().is_some(),
            p95_ms: newest_p95_ms.and(latency.quantile(0.95)),
            error_ratio: (alive && count > 0.0).then(|| (errors / count).clamp(0.0, 1.0)),
            count,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the trend after reports of one minute each, in which the given shares of calls
    /// failed.
    fn errors_relative_to_peak_after(calls_each: u32, failed: &[f64]) -> Option<f64> {
        let mut calls = CallAggregator::default();
        let mut now = Timestamp(0);
        for share in failed {
            now = now.plus_ms(60_000);
            for n in 0..calls_each {
                calls.add_single_call(
                    now,
                    "",
                    20.0,
                    Answer::of(f64::from(n) < share * f64::from(calls_each), false),
                );
            }
            assert!(calls.close_window(now).is_some());
        }
        calls.errors_relative_to_peak(now, 60_000)
    }

    #[test]
    fn distinguishes_declining_from_steady_failures() {
        let fewer = errors_relative_to_peak_after(300, &[0.3, 0.22, 0.16, 0.12]).unwrap();
        let steady = errors_relative_to_peak_after(300, &[0.3; 6]).unwrap();
        assert!(fewer < 0.55 && steady > 0.8, "{fewer} {steady}");
        // The failures decline slowly, so the last two reports are only slightly lower than the two
        // before.
        let slowly =
            errors_relative_to_peak_after(3000, &[0.30, 0.26, 0.23, 0.20, 0.17, 0.15]).unwrap();
        assert!(slowly < 0.6, "{slowly}");
        let few_calls = errors_relative_to_peak_after(5, &[0.2; 4]).unwrap();
        assert!(
            few_calls < 0.5,
            "the ratio must be reduced if there are few calls, but is {few_calls}"
        );
        assert_eq!(
            CallAggregator::default().errors_relative_to_peak(Timestamp(0), 60_000),
            None
        );
    }
}
