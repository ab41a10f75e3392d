//! Follows calls through their spans while the metrics about them are a minute away.
//!
//! Such calls have two series per measure, each with its own baseline: a histogram's coarse buckets
//! give another percentile than the exact durations of spans, and no call counts twice.

use super::calls::{CallAggregator, CallSample};
use super::{SeriesKey, ServiceState};
use crate::methods::series::{Series, SeriesPoint};
use crate::settings::DetectionSettings;
use picket_core::time::Timestamp;

/// Spans are used once this share of the calls has one. A sample may prefer slow and failed calls,
/// and would then overstate both.
const SPAN_SHARE_TO_START: f64 = 0.8;
/// Spans stay in use down to this share, because the metrics lag behind when the load falls.
const SPAN_SHARE_TO_CONTINUE: f64 = 0.5;
/// The request rate is the mean of this period. Each pod sends its spans in batches, so a single
/// window may get two of them or none.
const RATE_PERIOD_MS: i64 = 30_000;

impl CallAggregator {
    /// Decides whether spans run ahead of these metrics, whose window has just closed.
    pub(super) fn compare_with_spans(
        &mut self,
        spans: &Self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) {
        let is_slow = self
            .reported_every_ms
            .is_some_and(|every_ms| every_ms > settings.interval_ms * 3 / 2);
        if self.spans_are_ahead {
            // A new pod's first report covers a short time, so only the share can end their use.
            let share = self.share_with_spans(spans, now);
            self.spans_are_ahead = share.is_none_or(|share| share >= SPAN_SHARE_TO_CONTINUE);
        } else if is_slow {
            let share = self.share_with_spans(spans, now);
            self.spans_are_ahead = share.is_some_and(|share| share >= SPAN_SHARE_TO_START);
        }
    }
}

impl ServiceState {
    /// Returns the series from spans that replaces the metric's series `name` in readings.
    pub(super) fn span_series_in_use(&self, name: &str) -> Option<&Series> {
        self.span_series.get(name).filter(|series| {
            let calls = match &series.peer {
                Some(peer) => self.sent.get(peer),
                None => Some(&self.served),
            };
            series.is_warm() && calls.is_some_and(|calls| calls.spans_are_ahead)
        })
    }

    /// Adds the spans of one window to the series of latency and errors in `keys`.
    pub(super) fn add_span_points(
        &mut self,
        keys: [SeriesKey<'_>; 2],
        sample: Option<&CallSample>,
        now: Timestamp,
        settings: &DetectionSettings,
    ) {
        let Some(sample) = sample else { return };
        let values = [
            (sample.p95_ms, sample.newest.0),
            (sample.error_ratio, sample.newest.1),
        ];
        for (key, (value, newest_spans)) in keys.into_iter().zip(values) {
            if let Some(value) = value {
                let point = SeriesPoint {
                    value,
                    samples: sample.count,
                    newest_spans,
                };
                self.add_span_point(key, point, now, settings);
            }
        }
        // Without the rate, slow requests would be diagnosed minutes before their load is known.
        let rate = self.traced.served.rate(now, RATE_PERIOD_MS);
        if let Some(value) = rate.filter(|_| keys[0] == SeriesKey::Latency) {
            let point = SeriesPoint {
                value,
                samples: value * RATE_PERIOD_MS as f64 / 1_000.0,
                newest_spans: None,
            };
            self.add_span_point(SeriesKey::Rate, point, now, settings);
        }
    }

    fn add_span_point(
        &mut self,
        key: SeriesKey<'_>,
        point: SeriesPoint,
        now: Timestamp,
        settings: &DetectionSettings,
    ) {
        let name = key.name();
        let series = self
            .span_series
            .entry(name.to_string())
            .or_insert_with(|| key.new_series(format!("{name} from spans"), settings));
        let was_harmed = series.is_harmed();
        series.observe(now, point, self.is_in_incident, settings);
        if was_harmed
            && !series.is_harmed()
            && let Some(of_metric) = self.series.get_mut(&*name)
        {
            of_metric.end_anomaly_ahead_of_reports(now);
        }
    }

    /// Drops the series of calls whose spans are no longer complete. One with an anomaly stays
    /// until the metric shows a recovery.
    pub(super) fn retire_span_series(
        &mut self,
        keys: [SeriesKey<'_>; 2],
        now: Timestamp,
        settings: &DetectionSettings,
    ) {
        if self.span_series.is_empty() {
            return;
        }
        let rate = (keys[0] == SeriesKey::Latency).then_some(SeriesKey::Rate);
        for name in keys.into_iter().chain(rate).map(SeriesKey::name) {
            let is_healthy = self.series.get(&*name).is_some_and(|of_metric| {
                of_metric.is_monitored(now, settings) && !of_metric.has_recent_breach()
            });
            if is_healthy || !self.span_series.get(&*name).is_some_and(Series::is_harmed) {
                self.span_series.remove(&*name);
            }
        }
    }
}
