//! The observer's timers, and what it does about clocks that jump or differ.

use super::logs::LogSchedule;
use super::lookups::Lookups;
use super::{Observer, ObserverSettings};
use picket_core::blind_spot::BlindSpot;
use picket_core::ports::{Bus, ClusterReader, Coordinator};
use picket_core::time::{CLOCK_SKEW_MAX_MS, Timestamp, format_duration_ms};

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Forgets everything, as a new process would. Call this when the clock has jumped: that voids
    /// every timer and baseline, and must not end the monitoring of an action. `name` must be new.
    #[must_use]
    pub fn start_over(self, name: String) -> Self {
        let settings = ObserverSettings {
            name,
            ..self.settings
        };
        let mut new = Self::new(settings, self.bus, self.coordinator, self.reader)
            .with_objects(self.objects.map(|objects| objects.source));
        if let Some(activity) = self.activity {
            new = new.with_activity(activity.source);
        }
        new.logs = self.logs.map(|logs| LogSchedule::new(logs.source));
        new.lookups = self.lookups.map(Lookups::start_over);
        new
    }
}

/// `ahead_ms` is how far the coordinator's time is ahead of the observer's.
pub(super) fn coordinator_skew(ahead_ms: i64) -> Option<BlindSpot> {
    let skew_ms = ahead_ms.saturating_abs();
    (skew_ms > 2 * CLOCK_SKEW_MAX_MS).then(|| BlindSpot {
        // The coordinator's time never goes back, so an alert about it might never end.
        is_notice: ahead_ms > 0,
        ..BlindSpot::new(
            "coordinator_clock",
            format!(
                "The coordinator's time is {} {} the observer's, so freezes and schedules may apply at the wrong time.",
                format_duration_ms(skew_ms),
                if ahead_ms > 0 { "ahead of" } else { "behind" }
            ),
            "Synchronise the clocks of Picket's nodes. If the coordinator stays ahead, add the difference to the times of freezes.",
        )
    })
}

/// Returns true, and sets `last` to `now`, if `last` is unset or at least `period_ms` ago.
pub(super) fn mark_if_due(last: &mut Option<Timestamp>, now: Timestamp, period_ms: i64) -> bool {
    let is_due = last.is_none_or(|last| now.since_ms(last) >= period_ms);
    if is_due {
        *last = Some(now);
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_coordinator_with_another_time() {
        let is_notice = |ahead_ms| coordinator_skew(ahead_ms).map(|spot| spot.is_notice);
        let found = [-3_600_000, -30_000, 30_000, 3_600_000].map(is_notice);
        assert_eq!(found, [Some(false), None, None, Some(true)]);
    }
}
