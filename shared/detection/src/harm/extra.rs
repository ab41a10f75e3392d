//! Tells slow requests that come on top of the usual ones from usual requests that have slowed.
//!
//! An ingress shows no routes, so a rush on a slow export looks like a slow service. But then the
//! requests that are in time arrive just as often as before.

/// The usual rate follows a change within about this time.
const LEARNING_MS: f64 = 300_000.0;
/// A count of random arrivals rarely differs from its mean by this many standard deviations.
const CHANCE_SIGMA: f64 = 2.5;
/// A report with a smaller share of late requests is an ordinary one.
const LATE_SHARE_MIN: f64 = 0.15;
/// If the timely requests grow by more than this factor, there are more users, and they wait.
const GROWTH_MAX: f64 = 1.25;

#[derive(Copy, Clone, Debug, Default)]
pub(super) struct TimelyRate {
    per_ms: f64,
    seen_ms: f64,
    /// Sums since the last ordinary report, because one report has too few requests to tell.
    rush: Rush,
}

#[derive(Copy, Clone, Debug, Default)]
struct Rush {
    timely: f64,
    late: f64,
    expected: f64,
}

impl TimelyRate {
    /// Records a report that covers `ms`, and returns true if its late requests are additional ones.
    pub fn are_extra(&mut self, all: f64, late: f64, ms: f64) -> bool {
        let (timely, expected) = (all - late, self.per_ms * ms);
        if late < LATE_SHARE_MIN * all {
            self.rush = Rush::default();
            self.seen_ms = (self.seen_ms + ms).min(LEARNING_MS);
            self.per_ms += (timely - expected) / self.seen_ms.max(ms);
            return false;
        }
        let rush = &mut self.rush;
        rush.timely += timely;
        rush.late += late;
        rush.expected += expected;
        let chance = CHANCE_SIGMA * rush.expected.sqrt();
        // A service that has slowed lacks one timely request for each late one.
        let least = rush.expected - chance.min(rush.late / 2.0);
        let most = GROWTH_MAX * rush.expected + chance;
        self.seen_ms >= LEARNING_MS && (least..=most).contains(&rush.timely)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_requests_are_extra_only_while_the_timely_ones_stay_as_they_were() {
        let are_extra = |all, late| {
            let mut rate = TimelyRate::default();
            for _ in 0..20 {
                assert!(!rate.are_extra(90.0, 1.0, 30_000.0));
            }
            [0; 30].map(|_| rate.are_extra(all, late, 30_000.0))
        };
        assert_eq!(are_extra(150.0, 60.0), [true; 30], "exports");
        assert_eq!(are_extra(90.0, 60.0), [false; 30], "a slow service");
        assert_eq!(
            are_extra(200.0, 180.0),
            [false; 30],
            "a crawler that crowds out the users"
        );
        assert_eq!(are_extra(360.0, 200.0), [false; 30], "a surge of users");
    }
}
