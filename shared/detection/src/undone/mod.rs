//! Finds work that is left undone: steady work that ends, and backlogs that grow.

mod backlog;
mod creep;
mod hours;
mod meter;
mod queue;
mod stop;
#[cfg(test)]
mod tests;
mod watch;

pub(crate) use watch::{Circumstances, WorkHabits, WorkWatch};

use picket_core::harm::{Harm, Urgency};
use picket_core::time::{DAY_MS, MINUTE_MS, Timestamp};

const MEMORY_MS: i64 = 8 * DAY_MS;
/// Nothing is usual before it was seen for this long.
const WARM_UP_MS: i64 = 8 * MINUTE_MS;
/// What happens daily may be this early or late.
const SLACK_MS: i64 = 30 * MINUTE_MS;

/// What was reported for the `ms` up to `at`.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Step {
    pub at: Timestamp,
    pub ms: i64,
    /// The requests or messages that were handled.
    pub done: f64,
}

impl Step {
    fn seconds(self) -> f64 {
        self.ms as f64 / 1_000.0
    }
}

/// The figures of an anomaly.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shortfall {
    pub onset: Timestamp,
    pub last_seen: Timestamp,
    pub value: f64,
    pub expected: f64,
    pub harm: Harm,
    /// True for a backlog whose consumers keep working.
    pub is_slow: bool,
}

impl Shortfall {
    fn beginning_with(step: Step, expected: f64) -> Self {
        Self {
            onset: step.at.plus_ms(-step.ms),
            expected,
            ..Self::default()
        }
    }

    fn is_confirmed(&self) -> bool {
        self.harm.urgency >= Urgency::Incident
    }

    /// Raises the urgency after `ms` of evidence. At three sigma, an incident takes 27 pieces of
    /// work and about a minute, and a page 36 and about two.
    fn escalate(&mut self, ms: i64, sigma: f64) {
        for (urgency, work, wait_ms) in [
            (Urgency::Incident, 3.0, 18_000.0),
            (Urgency::Page, 4.0, 38_000.0),
        ] {
            if self.harm.bad >= work * sigma * sigma && ms as f64 >= wait_ms * sigma {
                self.harm.urgency = self.harm.urgency.max(urgency);
            }
        }
    }
}

/// A mean over about the last `MINUTES`, or over all there is.
#[derive(Copy, Clone, Debug, Default)]
struct Mean<const MINUTES: i64> {
    value: f64,
    seen_ms: i64,
}

impl<const MINUTES: i64> Mean<MINUTES> {
    fn add(&mut self, value: f64, ms: i64) {
        let weight = ms as f64 / (self.seen_ms.min(MINUTES * MINUTE_MS) + ms).max(1) as f64;
        self.value += weight * (value - self.value);
        self.seen_ms += ms;
    }
}

fn is_same_time_on_later_day(earlier: Timestamp, at: Timestamp) -> bool {
    let ms = at.since_ms(earlier) + SLACK_MS;
    ms >= DAY_MS && ms % DAY_MS <= 2 * SLACK_MS
}
