//! Estimates the metric delay and the clock offset of a service.
//!
//! Metrics may arrive late while logs and events of the same service are on time. Both estimates
//! are medians over the last reports, so one bad timestamp affects neither.

use picket_core::time::Timestamp;
use std::collections::VecDeque;

/// Number of reports over which the median is taken.
const DELAY_SAMPLES_KEPT: usize = 12;
/// Delays are clamped to this in both directions. A larger one comes from a broken timestamp.
const DELAY_MAX_MS: i64 = 7 * 86_400_000;

/// The delay of one delivery path: metrics, or all other signals.
#[derive(Clone, Debug, Default)]
struct DeliveryPathDelay {
    /// The newest timestamp since the last tick.
    newest: Option<Timestamp>,
    delays_ms: VecDeque<i64>,
    /// Median of `delays_ms`.
    delay_ms: Option<i64>,
}

impl DeliveryPathDelay {
    fn close_window(&mut self, now: Timestamp) {
        let Some(newest) = self.newest.take() else {
            return;
        };
        if self.delays_ms.len() >= DELAY_SAMPLES_KEPT {
            self.delays_ms.pop_front();
        }
        self.delays_ms
            .push_back(now.since_ms(newest).clamp(-DELAY_MAX_MS, DELAY_MAX_MS));
        self.delay_ms = median(self.delays_ms.iter().copied().collect());
    }
}

/// The timing of a service's telemetry.
#[derive(Clone, Debug, Default)]
pub(crate) struct TelemetryTiming {
    metrics: DeliveryPathDelay,
    others: DeliveryPathDelay,
    /// Offset that converts the sender's timestamps to local time.
    clock_ms: i64,
    /// Delay of metrics, corrected for the clock offset. It is 0 if they arrive promptly.
    late_ms: i64,
}

impl TelemetryTiming {
    /// Records the sender's timestamp of a signal.
    pub fn record(&mut self, is_metric: bool, at: Timestamp) {
        let path = if is_metric {
            &mut self.metrics
        } else {
            &mut self.others
        };
        path.newest = path.newest.max(Some(at));
    }

    /// Ends the current window and returns the delay of metrics or of other signals, whichever is
    /// smaller.
    pub fn close_window(&mut self, now: Timestamp) -> Option<i64> {
        self.metrics.close_window(now);
        self.others.close_window(now);
        self.shortest_delay_ms()
    }

    fn shortest_delay_ms(&self) -> Option<i64> {
        self.metrics
            .delay_ms
            .into_iter()
            .chain(self.others.delay_ms)
            .min()
    }

    /// Estimates clock offset and delay. `usual_ms` is the cluster's median of
    /// [`Self::close_window`]. The delay that all services share is attributed to transport, and
    /// the rest to this service's clock. Differences of up to one interval are noise.
    pub fn estimate_offset_and_delay(&mut self, usual_ms: i64, interval_ms: i64) {
        let Some(least) = self.shortest_delay_ms() else {
            return;
        };
        let off_ms = least - usual_ms;
        // If a service sends only metrics, a long delay is more likely due to transport than to its
        // clock.
        let is_clock = off_ms.abs() > interval_ms && (off_ms < 0 || self.others.delay_ms.is_some());
        self.clock_ms = if is_clock { off_ms } else { 0 };
        let late_ms = self.metrics.delay_ms.unwrap_or(0) - self.clock_ms;
        self.late_ms = if late_ms >= 2 * interval_ms {
            late_ms
        } else {
            0
        };
    }

    pub const fn metric_delay_ms(&self) -> i64 {
        self.late_ms
    }

    pub const fn has_metrics(&self) -> bool {
        self.metrics.delay_ms.is_some()
    }

    /// Returns the delay of spans, logs and events, which no scrape holds back.
    pub const fn other_delay_ms(&self) -> Option<i64> {
        self.others.delay_ms
    }

    /// Converts a sender's timestamp to local time.
    pub const fn local_time(&self, at: Timestamp) -> Timestamp {
        at.plus_ms(self.clock_ms)
    }

    /// Returns the sender's timestamp of metrics that arrive at `now`.
    pub const fn sender_time(&self, now: Timestamp) -> Timestamp {
        now.plus_ms(-self.late_ms - self.clock_ms)
    }

    /// Returns the local time at which metrics that arrive at `now` were measured.
    pub const fn measured_at(&self, now: Timestamp) -> Timestamp {
        now.plus_ms(-self.late_ms)
    }
}

/// Returns the lower median, so that the result is a measured delay and not an average of two
/// delivery paths.
pub(crate) fn median(mut values: Vec<i64>) -> Option<i64> {
    values.sort_unstable();
    values.get(values.len().checked_sub(1)? / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL_MS: i64 = 5_000;

    fn timing_with_delays(
        metrics_ms: i64,
        others_ms: Option<i64>,
        usual_ms: i64,
    ) -> TelemetryTiming {
        let mut arrival = TelemetryTiming::default();
        for report in 1..=20 {
            let now = Timestamp(report * INTERVAL_MS);
            arrival.record(true, now.plus_ms(-metrics_ms));
            if let Some(others_ms) = others_ms {
                arrival.record(false, now.plus_ms(-others_ms));
            }
            arrival.close_window(now);
            arrival.estimate_offset_and_delay(usual_ms, INTERVAL_MS);
        }
        arrival
    }

    #[test]
    fn prompt_telemetry_needs_no_correction() {
        let prompt = timing_with_delays(4_000, Some(1_000), 2_000);
        assert_eq!((prompt.clock_ms, prompt.late_ms), (0, 0));
    }

    #[test]
    fn distinguishes_delay_from_clock_offset() {
        let late = timing_with_delays(60_000, Some(0), 0);
        assert_eq!((late.clock_ms, late.late_ms), (0, 60_000));
        // The sender's clock is twelve seconds behind.
        let behind = timing_with_delays(72_000, Some(12_000), 0);
        assert_eq!((behind.clock_ms, behind.late_ms), (12_000, 60_000));
        let ahead = timing_with_delays(-14_000, Some(-14_000), 0);
        assert_eq!((ahead.clock_ms, ahead.late_ms), (-14_000, 0));
        let now = Timestamp(200_000);
        assert_eq!(behind.sender_time(now), Timestamp(128_000));
        assert_eq!(
            (
                behind.measured_at(now),
                behind.local_time(Timestamp(128_000))
            ),
            (Timestamp(140_000), Timestamp(140_000))
        );
    }

    #[test]
    fn assumes_delay_for_metrics_only_service() {
        let metrics_only = timing_with_delays(60_000, None, 0);
        assert_eq!((metrics_only.clock_ms, metrics_only.late_ms), (0, 60_000));
    }

    #[test]
    fn ignores_one_bad_timestamp() {
        let mut arrival = timing_with_delays(0, Some(0), 0);
        let now = Timestamp(1_000_000);
        arrival.record(true, Timestamp(now.0 + 86_400_000 * 365));
        arrival.close_window(now);
        arrival.estimate_offset_and_delay(0, INTERVAL_MS);
        assert_eq!((arrival.clock_ms, arrival.late_ms), (0, 0));
    }
}
