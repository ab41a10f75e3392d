//! Finds a backlog that has grown for an hour to many times its usual size, while its consumers keep
//! working.

use super::{MEMORY_MS, Mean, Shortfall, Step, WARM_UP_MS};
use picket_core::harm::Urgency;
use picket_core::time::{DAY_MS, HOUR_MS, MINUTE_MS, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The length must be this many times the usual one, and at least `SHORT_LENGTH`.
const UNUSUAL_FACTOR: f64 = 4.0;
const SHORT_LENGTH: f64 = 100.0;
/// A length that is at most this far above the usual one is usual too.
const WAVERING_LENGTH: f64 = 5.0;
/// Growth shows in the lowest length of each period, because consumers may work in bursts.
const PERIOD_MS: i64 = 10 * MINUTE_MS;
const PERIODS_KEPT: usize = 7;
/// Each third of the last hour must have added this share of the growth. Steady growth does so for
/// over a day, and a batch that has come at once does not.
const THIRD_SHARE_MIN: f64 = 0.01;
/// A daily batch may begin this much earlier or later, and be this many times as large.
const BATCH_SLACK_MS: i64 = 2 * HOUR_MS;
const BATCH_FACTOR: f64 = 2.0;

/// A backlog that grew for at least half an hour, and has ended.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PastCreep {
    onset: Timestamp,
    growth: f64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct CreepWatch {
    /// Those of the last week, oldest first.
    pub past: Vec<PastCreep>,
    usual: Mean<360>,
    /// The lowest length in each period, by periods since 1970, newest first.
    lows: VecDeque<(i64, f64)>,
    /// Set while the length is above the usual one.
    rise: Option<Shortfall>,
    /// When the rise was at its highest.
    peaked_at: Timestamp,
    /// Whether the usual length was known before the rise.
    is_comparable: bool,
    /// When the consumers last did something.
    served_at: Timestamp,
}

impl CreepWatch {
    pub fn shortfall(&self) -> Option<&Shortfall> {
        self.rise.as_ref().filter(|rise| rise.is_confirmed())
    }

    pub fn inherit(&mut self, found: Shortfall) {
        self.rise = Some(found);
    }

    /// Takes the growth so far as intended.
    pub fn accept(&mut self) {
        self.end_rise();
        self.usual = Mean::default();
    }

    /// Records that a queue which is new here has been empty for `ms`.
    pub fn was_empty_for(&mut self, ms: i64) {
        self.usual.add(0.0, ms);
    }

    /// `is_counted` says whether the queue has a counter of its consumers' work.
    pub fn observe(&mut self, step: Step, length: f64, is_counted: bool) {
        if step.done > 0.0 || !is_counted {
            self.served_at = step.at;
        }
        self.record_low(step.at, length);
        self.learn_usual(step, length);
        // After a restart, older telemetry is read first.
        let Some(rise) = self.rise.as_mut().filter(|rise| step.at > rise.last_seen) else {
            return;
        };
        let growth = length - rise.expected;
        (rise.value, rise.last_seen) = (length, step.at);
        rise.harm.all += step.done + (growth - rise.harm.bad).max(0.0);
        if growth > rise.harm.bad {
            rise.harm.bad = growth;
            self.peaked_at = step.at;
        }
        let is_over = if rise.is_confirmed() {
            // Once it has been worked off by half, the consumers are catching up.
            growth <= rise.harm.bad / 2.0
        } else {
            growth <= WAVERING_LENGTH || step.at.since_ms(self.peaked_at) >= HOUR_MS
        };
        if is_over {
            self.end_rise();
        } else if self.is_creeping(step.at)
            && let Some(rise) = &mut self.rise
        {
            rise.harm.urgency = Urgency::Page;
            rise.harm.goes_on = true;
        }
    }

    fn record_low(&mut self, at: Timestamp, length: f64) {
        let period = at.0 / PERIOD_MS;
        match self.lows.front_mut() {
            Some((last, low)) if *last == period => *low = low.min(length),
            Some((last, _)) if *last + 1 == period => self.lows.push_front((period, length)),
            // A gap in the reports is no evidence of growth.
            _ => self.lows = VecDeque::from([(period, length)]),
        }
        self.lows.truncate(PERIODS_KEPT);
    }

    /// Begins a rise if the length is above the usual one. Only the start of a rise becomes usual.
    fn learn_usual(&mut self, step: Step, length: f64) {
        if self.usual.seen_ms == 0 {
            return self.usual.add(length, step.ms);
        }
        if self.rise.is_none() && length > self.usual.value + WAVERING_LENGTH {
            self.rise = Some(Shortfall {
                is_slow: true,
                ..Shortfall::beginning_with(step, self.usual.value)
            });
            self.is_comparable = self.usual.seen_ms >= WARM_UP_MS;
        }
        if self
            .rise
            .as_ref()
            .is_none_or(|rise| step.at.since_ms(rise.onset) < PERIOD_MS)
        {
            // One batch must not make a long queue usual.
            self.usual
                .add(length.min(2.0 * self.usual.value + SHORT_LENGTH), step.ms);
        }
    }

    fn is_creeping(&self, now: Timestamp) -> bool {
        let Some(rise) = self.rise.as_ref().filter(|_| self.is_comparable) else {
            return false;
        };
        let thirds = self.lows.iter().zip(self.lows.iter().skip(2)).step_by(2);
        let growing = thirds
            .filter(|(later, earlier)| later.1 - earlier.1 >= THIRD_SHARE_MIN * rise.harm.bad);
        let is_same_batch = |past: &PastCreep| {
            let ms = rise.onset.since_ms(past.onset) + BATCH_SLACK_MS;
            ms >= DAY_MS
                && ms % DAY_MS <= 2 * BATCH_SLACK_MS
                && rise.harm.bad <= BATCH_FACTOR * past.growth
        };
        now.since_ms(rise.onset) >= HOUR_MS
            && now == self.peaked_at
            && now.since_ms(self.served_at) < PERIOD_MS
            && rise.value >= SHORT_LENGTH.max(UNUSUAL_FACTOR * rise.expected)
            && growing.count() == PERIODS_KEPT / 2
            && !self.past.iter().any(is_same_batch)
    }

    fn end_rise(&mut self) {
        let lasted = self
            .rise
            .take()
            .filter(|rise| self.peaked_at.since_ms(rise.onset) >= HOUR_MS / 2);
        if let Some(Shortfall { onset, harm, .. }) =
            lasted.filter(|rise| rise.harm.bad >= SHORT_LENGTH / BATCH_FACTOR)
        {
            self.past
                .retain(|past| onset.since_ms(past.onset) < MEMORY_MS);
            self.past.push(PastCreep {
                onset,
                growth: harm.bad,
            });
        }
    }
}
