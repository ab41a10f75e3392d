//! Measures how long a service has had no requests.
//!
//! An idle service is scaled to zero, so missing data must never count as zero requests. Idle time
//! accumulates only while every desired pod reports its requests and there are none. Other
//! observations affect it as follows:
//!
//! | Observation | Effect on the idle time |
//! |---|---|
//! | A total grew, or was reset and is above zero | Resets it and records the pause before the request |
//! | A request span, which metrics may not count | Resets it. No pause is recorded, because spans are sampled |
//! | A new counter is above zero | Resets it. No pause is recorded, because the time of the request is unknown |
//! | No points: an outage of sender, collector or gateway, or a removed series, emitter or pod | Pauses it, and resets it after ten minutes |
//! | A container restarted | Resets it, because unreported requests are lost |
//!
//! A short gap does not reset the idle time, because collectors, nodes and pods are replaced every
//! few days and two weeks would never pass without a gap. The risk is small: the totals of a
//! process that survives the gap include the requests during it. After ten minutes of silence, a
//! pod and its totals are removed, so requests would go unnoticed.
//!
//! The state is a few numbers per service and counter. Points are not stored.

use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A counter's reports have a gap if none arrives for more than this many usual intervals. Two lost
/// reports in a row are tolerated.
const INTERVALS_WITHOUT_REPORT_MAX: i64 = 3;
/// A counter's reports always have a gap if none arrives for longer than this, whatever their usual
/// interval.
const REPORT_INTERVAL_MAX_MS: i64 = 3_600_000;
/// Reporting interval that is assumed until the second report. It is the default of the
/// OpenTelemetry SDKs.
const INITIAL_REPORT_INTERVAL_MS: i64 = 60_000;
/// A longer gap in the reports resets the idle time.
const IDLE_RESET_GAP_MS: i64 = 600_000;
/// A service counts as idle only after it has had no requests for this multiple of its longest
/// earlier pause between requests.
const IDLE_TO_LONGEST_PAUSE_FACTOR: i64 = 3;

/// A period in which a counter was reported regularly, without gaps.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct GaplessReportPeriod {
    from: Timestamp,
    until: Timestamp,
    spacing_ms: i64,
}

impl GaplessReportPeriod {
    pub const fn starting_at(at: Timestamp) -> Self {
        Self {
            from: at,
            until: at,
            spacing_ms: INITIAL_REPORT_INTERVAL_MS,
        }
    }

    pub fn record_report(&mut self, at: Timestamp) {
        let (spacing_ms, tolerated_ms) = (
            at.since_ms(self.until),
            INTERVALS_WITHOUT_REPORT_MAX * self.spacing_ms,
        );
        if spacing_ms > tolerated_ms.min(REPORT_INTERVAL_MAX_MS) {
            self.from = at;
        }
        // The estimated interval grows in limited steps, so that one outage does not become the
        // usual interval. It shrinks slowly, because the containers of a pod may report in turn.
        self.spacing_ms = spacing_ms
            .min(tolerated_ms)
            .max(self.spacing_ms - self.spacing_ms / 10);
        self.until = at;
    }

    /// Moves the start of the period to `from`, because the last report covers only the time since
    /// then.
    pub const fn restart_from(&mut self, from: Timestamp) {
        self.from = from;
    }

    /// Returns the time that both periods cover.
    pub fn intersection(self, other: Self) -> Self {
        Self {
            from: self.from.max(other.from),
            until: self.until.min(other.until),
            spacing_ms: self.spacing_ms.max(other.spacing_ms),
        }
    }

    /// Returns the time of the last report.
    pub const fn last_report_time(&self) -> Timestamp {
        self.until
    }

    /// Returns true unless the next report is overdue.
    pub const fn is_current(&self, now: Timestamp) -> bool {
        now.since_ms(self.until) <= INTERVALS_WITHOUT_REPORT_MAX * self.spacing_ms
    }
}

/// How a counter changed since its previous point, regardless of that point's age.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum CounterGrowth {
    /// The counter did not increase.
    #[default]
    None,
    /// The counter increased.
    Grew,
    /// The counter's first point is already above zero, so the time of the increase is unknown.
    Unknown,
}

/// How long a service has been without requests.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Idleness {
    /// Measured time without requests since the last request.
    pub quiet_ms: i64,
    /// Time without requests after which the service counts as idle.
    pub needed_ms: i64,
    /// The longest pause between two requests that was seen.
    pub longest_pause_ms: i64,
    /// Whether requests are currently measured. If not, the other fields are from the last
    /// measurement.
    pub is_measured: bool,
}

/// Tracks the idle time of one service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct IdleTracker {
    /// End of the period that has been added to the idle time so far.
    until: Option<Timestamp>,
    quiet_ms: i64,
    /// Time of the last request, or the time at which tracking began.
    pause_since: Option<Timestamp>,
    longest_pause_ms: i64,
    /// Time of the last reset, excluding resets caused by a new counter. After a restart of the
    /// detector, every counter looks new.
    #[serde(skip)]
    interrupted: Option<Timestamp>,
}

impl IdleTracker {
    /// Records a report of a request counter.
    pub fn record_counter_growth(&mut self, growth: CounterGrowth, at: Timestamp) {
        match growth {
            CounterGrowth::None => {}
            CounterGrowth::Grew => {
                let pause_ms = self.pause_since.map_or(0, |since| at.since_ms(since));
                self.longest_pause_ms = self.longest_pause_ms.max(pause_ms);
                self.record_interruption(at);
            }
            CounterGrowth::Unknown => self.reset(at),
        }
    }

    /// Resets the idle time, because there was, or may have been, a request before `at`.
    pub fn record_interruption(&mut self, at: Timestamp) {
        self.interrupted = self.interrupted.max(Some(at));
        self.reset(at);
    }

    fn reset(&mut self, at: Timestamp) {
        self.quiet_ms = 0;
        self.until = self.until.max(Some(at));
        self.pause_since = self.pause_since.max(Some(at));
    }

    /// Adds a period in which all pods reported and served no requests to the idle time. Time after
    /// `now` is excluded, because a sender's clock may be wrong.
    pub fn add_idle_period(&mut self, reported: GaplessReportPeriod, now: Timestamp) {
        let counted = *self.until.get_or_insert(reported.from);
        self.pause_since.get_or_insert(counted);
        let (from, until) = (reported.from.max(counted), reported.until.min(now));
        if until <= from {
            return;
        }
        if from.since_ms(counted) > IDLE_RESET_GAP_MS {
            self.record_interruption(from);
        }
        self.quiet_ms += until.since_ms(from);
        self.until = Some(until);
    }

    /// Returns true once this tracker has measured up to the time at which `earlier` stopped.
    pub fn has_caught_up_with(&self, earlier: &Self) -> bool {
        self.until >= earlier.until
    }

    /// Adds the idle time of a tracker from before a restart, if this tracker's measurements
    /// overlap with it and show no request since. Counter totals are not stored, so a gap between
    /// the two could hide a request.
    pub fn resume_from(&mut self, earlier: &Self) {
        let has_seen_request = self.longest_pause_ms > 0;
        self.longest_pause_ms = self.longest_pause_ms.max(earlier.longest_pause_ms);
        let (Some(since), Some(until), Some(own_since)) =
            (earlier.pause_since, earlier.until, self.pause_since)
        else {
            return;
        };
        if own_since <= until && self.interrupted <= Some(since) {
            let later_ms = (self.quiet_ms - until.since_ms(own_since)).max(0);
            let earlier_ms = earlier
                .quiet_ms
                .min(until.since_ms(since.max(Timestamp(0))));
            self.quiet_ms = self.quiet_ms.max(earlier_ms + later_ms);
            self.pause_since = Some(since.min(own_since));
        } else if has_seen_request {
            self.longest_pause_ms = self.longest_pause_ms.max(until.since_ms(since));
        }
    }

    /// `window_ms` is the minimum time after which a service is idle.
    pub fn idleness(&self, window_ms: i64, is_measured: bool) -> Idleness {
        let needed_ms =
            window_ms.max(IDLE_TO_LONGEST_PAUSE_FACTOR.saturating_mul(self.longest_pause_ms));
        Idleness {
            quiet_ms: self.quiet_ms,
            needed_ms,
            longest_pause_ms: self.longest_pause_ms,
            is_measured,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn at_minute(minute: i64) -> Timestamp {
        Timestamp(1_700_000_000_000 + minute * MINUTE_MS)
    }

    fn reports_at_minutes(minutes: impl IntoIterator<Item = i64>) -> GaplessReportPeriod {
        let mut minutes = minutes.into_iter();
        let mut stretch = GaplessReportPeriod::starting_at(at_minute(minutes.next().unwrap()));
        minutes.for_each(|minute| stretch.record_report(at_minute(minute)));
        stretch
    }

    #[test]
    fn detects_gaps_from_usual_interval() {
        for (minutes, from, case) in [
            (vec![0, 1, 2, 5, 6], 0, "two lost reports are no gap"),
            (vec![0, 1, 2, 6, 7], 6, "three lost reports are a gap"),
            (vec![0, 1, 2, 32, 33, 63, 64], 63, "a second outage"),
            ((0..500).step_by(5).collect(), 5, "a learned interval"),
            ((0..9_000).step_by(90).collect(), 99 * 90, "always too long"),
        ] {
            assert_eq!(reports_at_minutes(minutes).from, at_minute(from), "{case}");
        }
    }

    #[test]
    fn short_gap_pauses_and_long_gap_resets() {
        let mut watch = IdleTracker::default();
        watch.add_idle_period(reports_at_minutes(0..=100), at_minute(100));
        for (reports, now, idle_minutes, case) in [
            (108..=120, 120, 112, "a gap of eight minutes pauses"),
            (120..=130, 125, 117, "future timestamps do not count"),
            (136..=146, 146, 10, "a gap of eleven minutes resets"),
        ] {
            watch.add_idle_period(reports_at_minutes(reports), at_minute(now));
            let quiet_ms = watch.idleness(0, true).quiet_ms;
            assert_eq!(quiet_ms, idle_minutes * MINUTE_MS, "{case}");
        }
    }

    #[test]
    fn idle_time_must_reach_three_times_longest_pause() {
        let mut watch = IdleTracker::default();
        watch.record_counter_growth(CounterGrowth::Unknown, at_minute(0));
        for minute in [10, 50, 60] {
            watch.record_counter_growth(CounterGrowth::Grew, at_minute(minute));
        }
        watch.add_idle_period(reports_at_minutes(60..=90), at_minute(90));
        let minutes = |ms: i64| ms / MINUTE_MS;
        let of = |window| watch.idleness(window * MINUTE_MS, true);
        assert_eq!(minutes(of(100).quiet_ms), 30);
        assert_eq!(minutes(of(100).needed_ms), 120);
        assert_eq!(minutes(of(500).needed_ms), 500);
    }
}
