//! The intervals in UTC that a weekly freeze in a time zone stands for. Nodes decide with these
//! alone, because their time zone databases may differ.

use crate::time::{Timestamp, WEEK_MS};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An interval that repeats every seven days, until the time zone changes its offset.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UtcInterval {
    /// Start of the first occurrence, inclusive.
    pub from: Timestamp,
    /// End of the first occurrence, exclusive.
    pub until: Timestamp,
    /// Number of occurrences; at least 1.
    pub weeks: u16,
}

impl UtcInterval {
    /// Adds an occurrence if it is exactly a week after the last one. Returns false otherwise.
    pub fn try_extend(&mut self, from: Timestamp, until: Timestamp) -> bool {
        let is_next =
            from == self.last_start().plus_ms(WEEK_MS) && until.since_ms(from) == self.length_ms();
        self.weeks = self.weeks.saturating_add(u16::from(is_next));
        is_next
    }

    const fn length_ms(&self) -> i64 {
        self.until.since_ms(self.from)
    }

    fn last_start(&self) -> Timestamp {
        self.from.plus_ms((i64::from(self.weeks) - 1) * WEEK_MS)
    }

    fn last_end(&self) -> Timestamp {
        self.last_start().plus_ms(self.length_ms())
    }

    /// Returns the end of the occurrence that contains `at`.
    fn end_after(&self, at: Timestamp) -> Option<Timestamp> {
        let week = (at.since_ms(self.from) / WEEK_MS).min(i64::from(self.weeks) - 1);
        let end = self.until.plus_ms(week * WEEK_MS);
        (self.from <= at && at < end).then_some(end)
    }

    /// Returns true if every occurrence of `other` that has not ended lies within one of `self`.
    /// Both repeat weekly, so the first and the last decide.
    fn includes(&self, other: &Self, now: Timestamp) -> bool {
        let ended = (now.since_ms(other.until).div_euclid(WEEK_MS) + 1).max(0);
        let first = other.from.plus_ms(ended.saturating_mul(WEEK_MS));
        [first, other.last_start()].into_iter().all(|start| {
            self.end_after(start)
                .is_some_and(|end| end >= start.plus_ms(other.length_ms()))
        })
    }
}

/// Returns the end of the last interval.
pub(super) fn exact_until(intervals: &[UtcInterval]) -> Option<Timestamp> {
    intervals.iter().map(UtcInterval::last_end).max()
}

/// Returns true if an interval contains `now`. Outside the period that was computed, all of them
/// repeat, so the freeze covers the hours of both summer and winter and never runs out.
pub(super) fn is_active(intervals: &[UtcInterval], now: Timestamp) -> bool {
    let is_computed = intervals.iter().any(|one| one.from <= now)
        && exact_until(intervals).is_some_and(|end| now < end);
    intervals.iter().any(|one| {
        if is_computed {
            one.end_after(now).is_some()
        } else {
            now.since_ms(one.from).rem_euclid(WEEK_MS) < one.length_ms()
        }
    })
}

/// Returns true if `later` has all of `earlier` from `now` on. If less than a year of `earlier` is
/// left, too little can be compared.
pub(super) fn include(later: &[UtcInterval], earlier: &[UtcInterval], now: Timestamp) -> bool {
    let mut left = earlier.iter().filter(|old| old.last_end() > now);
    exact_until(earlier).is_some_and(|end| end > now.plus_ms(52 * WEEK_MS))
        && left.all(|old| later.iter().any(|new| new.includes(old, now)))
}
