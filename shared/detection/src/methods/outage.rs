//! Notices that calls which used to succeed now fail, which needs no baseline.

use picket_core::time::Timestamp;

/// Calls are out if this share of them fails.
pub(crate) const FAILING_SHARE_MIN: f64 = 0.9;
/// Calls work if at most this share of them fails.
const WORKING_SHARE_MAX: f64 = 0.1;
/// Either state must last for this many windows with calls, and this many calls. A sample of
/// traces that prefers failed calls then never looks as if they worked.
const WINDOWS_MIN: u32 = 3;
const CALLS_MIN: f64 = 10.0;
/// After this long without a call, the caller no longer needs the callee.
const SILENCE_MAX_MS: i64 = 60_000;

#[derive(Copy, Clone, Debug)]
struct Streak {
    is_failing: bool,
    since: Timestamp,
    windows: u32,
    calls: f64,
}

/// The state of the calls to one callee.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutageWatch {
    streak: Option<Streak>,
    has_worked: bool,
    /// The first and the last window of the outage, and the share of failures in the last one.
    pub outage: Option<(Timestamp, Timestamp, f64)>,
}

impl OutageWatch {
    pub fn lasts(&self, now: Timestamp) -> bool {
        self.outage
            .is_some_and(|(_, last, _)| now.since_ms(last) <= SILENCE_MAX_MS)
    }

    /// Records a window with at least one call. An outage begins only if `may_begin`, and ends when
    /// the calls work again.
    pub fn record_window(&mut self, at: Timestamp, calls: f64, failures: f64, may_begin: bool) {
        let share = failures / calls;
        let is_failing = share >= FAILING_SHARE_MIN;
        if share <= WORKING_SHARE_MAX {
            self.outage = None;
        } else if let Some((since, ..)) = self.outage {
            self.outage = Some((since, at, share));
        }
        let earlier = self.streak.take().filter(|s| s.is_failing == is_failing);
        if !is_failing && share > WORKING_SHARE_MAX {
            return;
        }
        let streak = Streak {
            is_failing,
            since: earlier.map_or(at, |s| s.since),
            windows: earlier.map_or(1, |s| s.windows.saturating_add(1)),
            calls: calls + earlier.map_or(0.0, |s| s.calls),
        };
        self.streak = Some(streak);
        if streak.windows >= WINDOWS_MIN && streak.calls >= CALLS_MIN {
            self.has_worked |= !is_failing;
            if is_failing && self.has_worked && may_begin {
                self.outage.get_or_insert((streak.since, at, share));
            }
        }
    }
}
