//! Decides how long an observer has nothing to do, and when its watches may be long.

use super::{ActivityPublisher, ObjectPublisher, Observer};
use super::{PROBLEM_SCAN_INTERVAL_MS, TELEMETRY_AGE_MS_MAX};
use picket_core::ports::{Bus, ClusterReader, Coordinator};
use picket_core::time::Timestamp;

/// A fault that began within this time is likely to get a proposal, which should not wait for facts.
const NEW_FAULT_MS: i64 = 10 * 60_000;
/// How often the observer asks for telemetry while no action is open. Each step calls the bus and the
/// coordinator, even if there is nothing to read.
const POLL_MS: i64 = 1_000;

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Asks for fresh facts only while an action is open or likely.
    pub(super) fn pace_watches(&self, now: Timestamp) {
        let problems = self.listed_problems.iter().flatten().map(|one| one.since);
        let mut onsets = problems.chain(self.active.iter().map(|one| one.onset));
        let is_needed =
            !self.targets.is_empty() || onsets.any(|at| now.since_ms(at) < NEW_FAULT_MS);
        self.reader.set_idle(!is_needed);
    }
}

impl<B, C, R> Observer<B, C, R> {
    /// Returns for how many milliseconds the next step can wait, unless the ledger changes: until
    /// the next facts or the next scan. It is 0 during an action, and at most a second on standby
    /// and while telemetry arrives.
    #[must_use]
    pub fn idle_ms(&self, now: Timestamp) -> i64 {
        if self.is_behind || self.intake.has_more() {
            return 0;
        }
        if self.epoch.is_none() {
            return self.standby_since.map_or(0, |_| POLL_MS);
        }
        let is_busy = !self.targets.is_empty()
            || !self.watches.is_empty()
            || !self.pending_watches.is_empty()
            || !self.suspects.is_empty()
            || !self.grades.is_empty()
            || self.has_lookups()
            || self.objects.as_ref().is_some_and(ObjectPublisher::is_busy)
            || self
                .activity
                .as_ref()
                .is_some_and(ActivityPublisher::is_busy);
        if is_busy {
            return 0;
        }
        let left_ms = |last: Option<Timestamp>, period_ms: i64| {
            last.map_or(0, |last| {
                (period_ms - now.since_ms(last)).clamp(0, period_ms)
            })
        };
        let due_ms = left_ms(self.facts_at, self.settings.facts_period_ms)
            .min(left_ms(self.problems_at, PROBLEM_SCAN_INTERVAL_MS));
        match self.others_at.0 {
            Some(at) if now.since_ms(at) <= TELEMETRY_AGE_MS_MAX => due_ms.min(POLL_MS),
            _ => due_ms,
        }
    }
}
