//! Decides when a fence is effective, based only on what was read and on AWS's clock.
//!
//! An action notes its start time D, compares the resource with what was read before the
//! claim, and signs its writes with D. Suppose that a read showed a fence above the action's
//! token at time d on AWS's clock.
//! - An action with D after d sees the fence when it compares, and stops.
//! - AWS refuses the writes of an action with D before d from D + lifetime on, and therefore from
//!   d + lifetime on.
//!
//! In both cases, nothing of the action lands after d + lifetime + margin. The lifetime is that of
//! a signature. The margin covers the difference between the two clocks, which each action checks,
//! and reads that return slightly outdated data.

use picket_core::scope::FencingToken;

/// Maximum difference between this machine's clock and AWS's, in seconds. Actions check it.
pub(super) const CLOCK_SKEW_MAX_S: i64 = 60;
/// Extra wait before a fence counts as effective: the maximum clock skew, plus the same time again
/// for requests in flight and outdated reads.
const FENCE_SAFETY_MARGIN_S: i64 = 2 * CLOCK_SKEW_MAX_S;

/// How far a fence on an AWS resource is from blocking all earlier writes.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum FenceState {
    /// The fence's tag is missing. It must be set.
    Missing,
    /// The fence tag is set, but no tag records when a read first showed it. The caller must record
    /// the time of this read.
    Unseen(FencingToken),
    /// The tag is set, but writes signed earlier may still land for this many seconds.
    Pending(u64),
    /// No earlier write can land any more.
    Passed,
}

/// Returns the state of the fence at `needed` or above, for a read at `now_s` on AWS's clock.
pub(super) fn fence_state(
    needed: FencingToken,
    current: Option<FencingToken>,
    seen: Option<(FencingToken, i64)>,
    now_s: i64,
    lifetime_s: u64,
) -> FenceState {
    let Some(current) = current.filter(|current| *current >= needed) else {
        return FenceState::Missing;
    };
    // The recorded time may belong to a higher fence. That is safe, because a higher fence was set
    // later, so the wait only gets longer.
    let Some((_, since_s)) = seen.filter(|(fence, at)| {
        *fence >= needed && *at <= now_s.saturating_add(FENCE_SAFETY_MARGIN_S)
    }) else {
        return FenceState::Unseen(current);
    };
    let lifetime_s = i64::try_from(lifetime_s).unwrap_or(i64::MAX);
    let left = since_s
        .saturating_add(lifetime_s)
        .saturating_add(FENCE_SAFETY_MARGIN_S)
        .saturating_sub(now_s);
    u64::try_from(left)
        .ok()
        .filter(|left| *left > 0)
        .map_or(FenceState::Passed, FenceState::Pending)
}

/// Returns true if this machine's clock is within `CLOCK_SKEW_MAX_S` of AWS's.
pub(super) fn is_clock_skew_acceptable(local_time_s: i64, server_time_s: i64) -> bool {
    local_time_s.abs_diff(server_time_s) <= CLOCK_SKEW_MAX_S.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: fn(u64) -> FencingToken = FencingToken;

    #[test]
    fn fence_becomes_effective_only_if_it_is_equal_or_higher_and_old_enough() {
        use FenceState::{Missing, Passed, Pending, Unseen};
        for (wanted, tag, seen, now_s, expected) in [
            (8, None, None, 1000, Missing),
            (8, Some(7), Some((7, 0)), 1000, Missing),
            (8, Some(8), None, 1000, Unseen(T(8))),
            (8, Some(8), Some((8, 1000)), 1000, Pending(1020)),
            (8, Some(8), Some((8, 1000)), 2019, Pending(1)),
            (8, Some(8), Some((8, 1000)), 2020, Passed),
            (8, Some(9), Some((9, 1000)), 5000, Passed),
            (9, Some(9), Some((8, 1000)), 5000, Unseen(T(9))),
            // A record of when fence 9 was first read does not count if the fence tag is now lower.
            (9, Some(8), Some((9, 1000)), 5000, Missing),
            // A future time is ignored.
            (8, Some(8), Some((8, 9000)), 1000, Unseen(T(8))),
        ] {
            let seen = seen.map(|(token, at_s)| (T(token), at_s));
            let state = fence_state(T(wanted), tag.map(T), seen, now_s, 900);
            assert_eq!(state, expected, "{wanted} {tag:?} {seen:?} at {now_s}");
        }
    }

    #[test]
    fn detects_clock_skew() {
        assert!(is_clock_skew_acceptable(1000, 1060) && is_clock_skew_acceptable(1060, 1000));
        assert!(!is_clock_skew_acceptable(1000, 1061) && !is_clock_skew_acceptable(1061, 1000));
    }
}
