//! Decides how long an observer has nothing to do.

use super::{ActivityPublisher, ObjectPublisher, Observer};
use super::{PROBLEM_SCAN_INTERVAL_MS, TELEMETRY_AGE_MS_MAX};
use picket_core::time::Timestamp;

impl<B, C, R> Observer<B, C, R> {
    /// Returns for how many milliseconds the next step can wait, unless the ledger changes: until
    /// the next facts or the next scan. It is 0 during an action and while telemetry arrives.
    #[must_use]
    pub fn idle_ms(&self, now: Timestamp) -> i64 {
        let is_receiving = |at: Timestamp| now.since_ms(at) <= TELEMETRY_AGE_MS_MAX;
        let is_busy = self.epoch.is_none()
            || self.is_behind
            || self.others_at.0.is_some_and(is_receiving)
            || !self.targets.is_empty()
            || !self.watches.is_empty()
            || !self.pending_watches.is_empty()
            || !self.suspects.is_empty()
            || !self.grades.is_empty()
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
        left_ms(self.facts_at, self.settings.facts_period_ms)
            .min(left_ms(self.problems_at, PROBLEM_SCAN_INTERVAL_MS))
    }
}
