//! Finds a backlog that grows while its consumers do less.

use super::{MEMORY_MS, Mean, Shortfall, Step, WARM_UP_MS, is_same_time_on_later_day};
use picket_core::time::{DAY_MS, MINUTE_MS, Timestamp};
use serde::{Deserialize, Serialize};

/// Consumers do less below this share of their pace.
const SLOWED_SHARE: f64 = 0.7;
/// At least this share of the new messages must be left waiting.
const WAITING_SHARE_MIN: f64 = 0.25;
/// A queue counts as drained if it stays at the first length, or falls to the second.
const EMPTY_LENGTH: f64 = 5.0;
const SHORT_LENGTH: f64 = 100.0;
const RISES_PER_DAY_MAX: usize = 4;

/// A rise that has ended.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PastRise {
    onset: Timestamp,
    growth: f64,
}

#[derive(Clone, Debug, Default)]
struct Rise {
    found: Shortfall,
    ms: i64,
    done: f64,
    /// The consumers' work per second before it.
    pace: f64,
    /// Whether the queue was usually served before it.
    was_served: bool,
    first_length: f64,
    growing_steps: u32,
    grew_at: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct BacklogWatch {
    /// The greatest rises of the week, greatest first.
    pub past: Vec<PastRise>,
    length: Option<f64>,
    pace: Mean<30>,
    /// The share of the time in which the queue was drained or worked on.
    served: Mean<360>,
    rise: Option<Rise>,
}

impl BacklogWatch {
    pub fn shortfall(&self) -> Option<&Shortfall> {
        let found = &self.rise.as_ref()?.found;
        found.is_confirmed().then_some(found)
    }

    pub fn inherit(&mut self, found: Shortfall) {
        self.rise = Some(Rise {
            ms: found.last_seen.since_ms(found.onset),
            done: found.harm.all - found.harm.bad,
            found,
            ..Rise::default()
        });
    }

    /// Takes the growth as intended.
    pub fn accept(&mut self) {
        self.end_rise();
        (self.pace, self.served) = Default::default();
    }

    /// Records that a queue which is new here has been empty for `ms`.
    pub fn was_empty_for(&mut self, ms: i64) {
        self.length = Some(0.0);
        self.served.add(1.0, ms);
    }

    /// Forgets the growth so far, because other telemetry shows that the consumers keep their pace.
    pub fn excuse_rise(&mut self) {
        self.rise = None;
    }

    /// `is_counted` says whether the queue has a counter of its consumers' work.
    pub fn observe(&mut self, step: Step, length: f64, is_counted: bool, sigma: f64) {
        let before = self.length.replace(length).unwrap_or(length);
        if self.rise.is_none() && length > before {
            // A length that wavers falls in only half of the steps.
            let share_min = if is_counted { 0.7 } else { 0.3 };
            self.rise = Some(Rise {
                found: Shortfall::beginning_with(step, before),
                pace: self.pace.value,
                was_served: self.served.seen_ms >= WARM_UP_MS && self.served.value >= share_min,
                first_length: length,
                ..Rise::default()
            });
        }
        if self.shortfall().is_none_or(|found| step.at <= found.onset) {
            let is_served = step.done > 0.0
                || length <= before.min(EMPTY_LENGTH)
                || length < before.min(SHORT_LENGTH);
            self.served.add(f64::from(is_served), step.ms);
            self.pace.add(step.done / step.seconds(), step.ms);
        }
        let Some(rise) = (self.rise.as_mut()).filter(|rise| step.at > rise.found.last_seen) else {
            return;
        };
        let found = &mut rise.found;
        rise.ms += step.ms;
        rise.done += step.done;
        if length > before {
            (rise.growing_steps, rise.grew_at) = (rise.growing_steps + 1, step.at);
        }
        let (growth, due) = (
            length - found.expected,
            rise.pace * rise.ms as f64 / 1_000.0,
        );
        let is_over = if found.is_confirmed() {
            growth <= 0.1 * found.harm.bad
        } else {
            length < before
                || rise.done > SLOWED_SHARE * due
                || step.at.since_ms(rise.grew_at) >= 5 * MINUTE_MS
        };
        if is_over {
            return self.end_rise();
        }
        (found.value, found.last_seen) = (length, step.at);
        if growth > found.harm.bad {
            (found.harm.bad, found.harm.all) = (growth, growth + rise.done);
        }
        let keeps_pace = rise.pace > 0.0 && step.done >= 0.9 * rise.pace * step.seconds();
        found.harm.goes_on = length >= before && !keeps_pace;
        let is_stalled = if is_counted {
            due - rise.done > sigma * due.sqrt() && found.harm.share() >= WAITING_SHARE_MIN
        } else {
            // A batch arrives at once.
            rise.growing_steps >= 3 && length >= 2.0 * rise.first_length
        };
        let is_unusual = || growth > 2.0 * usual_growth(&self.past, found.onset, is_counted);
        if found.harm.goes_on
            && (found.is_confirmed() || (rise.was_served && is_stalled && is_unusual()))
        {
            found.escalate(rise.ms, sigma);
        }
    }

    fn end_rise(&mut self) {
        let Some(Rise { found, .. }) = self.rise.take() else {
            return;
        };
        let (onset, growth) = (found.onset, found.harm.bad);
        if growth > EMPTY_LENGTH {
            self.past
                .retain(|one| onset.since_ms(one.onset) < MEMORY_MS);
            // A greater rise of an earlier day must not keep out all of today's.
            let today = |one: &PastRise| one.onset.0 / DAY_MS == onset.0 / DAY_MS;
            let place = self.past.partition_point(|one| one.growth > growth);
            self.past.insert(place, PastRise { onset, growth });
            let mut count = 0;
            self.past.retain(|one| {
                count += usize::from(today(one));
                !today(one) || count <= RISES_PER_DAY_MAX
            });
        }
    }
}

/// Returns the growth that recurs at this time of day, or several times a day. Without a counter,
/// a nightly batch looks like a stall, so one earlier night is enough.
fn usual_growth(past: &[PastRise], at: Timestamp, is_counted: bool) -> f64 {
    let mut daily = (past.iter()).filter(|one| is_same_time_on_later_day(one.onset, at));
    let mut recent = (past.iter()).filter(|one| at.since_ms(one.onset) < 2 * DAY_MS);
    let usual = [daily.nth(usize::from(is_counted)), recent.nth(2)];
    (usual.into_iter().flatten()).fold(0.0, |most, one| one.growth.max(most))
}
