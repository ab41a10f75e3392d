//! The replicated clock. It never runs backwards, and a change of leader shortens a lease by at
//! most `clock_jump_ms` (ε).
//!
//! Measured by the leaders' clocks, a lease lasts at least its TTL minus ε, and at most its TTL
//! plus the time without a leader:
//!
//! - If the clock of a new leader is behind, the replicated clock continues from its last value. It
//!   does not stand still, because that would lengthen every lease.
//! - If it is ahead, the replicated clock jumps forward, because permits, evidence and facts must
//!   never look newer than they are. Leases of external clients are extended by the part of the
//!   jump that exceeds ε.
//! - The same holds if the clock of one leader jumps, unless the jump only takes back an earlier one.

use picket_core::coordination::{Command, Proposer};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Ticks follow each other much faster, so a step of this size is a jump or a stall of the leader.
const STEP_MAX_MS: i64 = 10_000;
/// A step that is this close to the offset is the correction of a clock that was behind.
const CORRECTION_TOLERANCE_MS: u64 = 3_000;
/// A smaller offset could equal the length of a stall by chance, and does little harm.
const CORRECTED_OFFSET_MIN_MS: i64 = 60_000;

/// A monotonic clock, driven by the times that the leaders propose.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicatedClock {
    now: Timestamp,
    /// Raft term of the newest leader that has proposed a command; 0 before the first.
    term: u64,
    /// Offset that converts the current leader's timestamps to the replicated clock.
    offset_ms: i64,
    /// Time of the leader's last tick. Ticks arrive in order, so an earlier time means that the
    /// leader's clock was set back.
    ticked_at: Option<Timestamp>,
}

impl ReplicatedClock {
    pub(crate) const fn now(self) -> Timestamp {
        self.now
    }

    /// Returns true if a newer leader has taken over from this proposer.
    pub(crate) fn is_deposed(self, proposer: Option<Proposer>) -> bool {
        proposer.is_some_and(|p| p.term < self.term)
    }

    /// Advances the clock to a leader's timestamp. Returns the milliseconds by which leases must be
    /// extended to compensate for a jump; this is 0 except at a change of leader.
    pub(crate) fn advance(
        &mut self,
        proposer: Option<Proposer>,
        command: &Command,
        proposed: Timestamp,
        jump_ms: i64,
    ) -> i64 {
        let Some(proposer) = proposer else {
            self.now = self.now.max(proposed);
            return 0;
        };
        if proposer.term > self.term {
            let extension_ms = self.switch_to_new_leader(proposer.term, proposed, jump_ms);
            self.ticked_at = matches!(command, Command::Tick).then_some(proposed);
            return extension_ms;
        }
        if matches!(command, Command::Tick) {
            let back_ms = self
                .ticked_at
                .map_or(0, |last| last.since_ms(proposed))
                .max(0);
            self.offset_ms = self.offset_ms.saturating_add(back_ms);
            self.ticked_at = Some(proposed);
        }
        self.now = self.now.max(proposed.plus_ms(self.offset_ms));
        0
    }

    /// Allows for a jump ahead under the same leader. Call it before [`Self::advance`], and extend
    /// leases by the result too.
    pub(crate) fn allow_for_jump(
        &mut self,
        proposer: Option<Proposer>,
        proposed: Timestamp,
        jump_ms: i64,
    ) -> i64 {
        let step_ms = proposed.plus_ms(self.offset_ms).since_ms(self.now);
        if proposer.is_none_or(|proposer| proposer.term != self.term) || step_ms < STEP_MAX_MS {
            return 0;
        }
        if self.offset_ms >= CORRECTED_OFFSET_MIN_MS
            && step_ms.abs_diff(self.offset_ms) <= CORRECTION_TOLERANCE_MS
        {
            // Otherwise the replicated clock would stay ahead by the offset for ever.
            self.offset_ms = self.now.since_ms(proposed).max(0);
        }
        let step_ms = proposed.plus_ms(self.offset_ms).since_ms(self.now);
        step_ms.saturating_sub(jump_ms).max(0)
    }

    fn switch_to_new_leader(&mut self, term: u64, proposed: Timestamp, jump_ms: i64) -> i64 {
        let first = self.term == 0;
        let ahead_ms = proposed.since_ms(self.now);
        self.term = term;
        self.offset_ms = ahead_ms.saturating_neg().max(0);
        self.now = self.now.max(proposed);
        // Under the first leader the clock only starts, so no lease needs to be extended.
        if first {
            0
        } else {
            ahead_ms.saturating_sub(jump_ms).max(0)
        }
    }

    /// Returns the clock for a group that is restored from a backup. Its Raft terms start again,
    /// and its leaders' clocks are not compared with those of the original group.
    pub(crate) fn for_restored_group(self, at: Timestamp) -> Self {
        Self {
            now: self.now.max(at),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NON_TICK_COMMAND: Command = Command::Resume { stop_epoch: 0 };

    fn proposer_in_term(term: u64) -> Option<Proposer> {
        Some(Proposer {
            node: term % 3 + 1,
            term,
        })
    }

    #[test]
    fn clock_continues_when_new_leader_is_behind() {
        let mut clock = ReplicatedClock::default();
        assert_eq!(
            clock.advance(
                proposer_in_term(1),
                &NON_TICK_COMMAND,
                Timestamp(100_000),
                2_000
            ),
            0
        );
        assert_eq!(
            clock.advance(
                proposer_in_term(2),
                &NON_TICK_COMMAND,
                Timestamp(40_000),
                2_000
            ),
            0
        );
        assert_eq!(clock.now(), Timestamp(100_000));
        clock.advance(
            proposer_in_term(2),
            &Command::Tick,
            Timestamp(41_000),
            2_000,
        );
        assert_eq!(
            clock.now(),
            Timestamp(101_000),
            "the clock advances at the leader's rate"
        );
    }

    #[test]
    fn clock_jumps_and_extends_leases_when_new_leader_is_ahead() {
        let mut clock = ReplicatedClock::default();
        clock.advance(
            proposer_in_term(1),
            &NON_TICK_COMMAND,
            Timestamp(100_000),
            2_000,
        );
        assert_eq!(
            clock.advance(
                proposer_in_term(2),
                &NON_TICK_COMMAND,
                Timestamp(160_000),
                2_000
            ),
            58_000
        );
        assert_eq!(clock.now(), Timestamp(160_000));
        assert_eq!(
            clock.advance(
                proposer_in_term(2),
                &NON_TICK_COMMAND,
                Timestamp(260_000),
                2_000
            ),
            0,
            "a clock jump under the same leader should not extend leases"
        );
    }

    #[test]
    fn clock_keeps_advancing_when_leader_clock_is_set_back() {
        let mut clock = ReplicatedClock::default();
        clock.advance(
            proposer_in_term(1),
            &Command::Tick,
            Timestamp(100_000),
            2_000,
        );
        clock.advance(
            proposer_in_term(1),
            &Command::Tick,
            Timestamp(10_000),
            2_000,
        );
        clock.advance(
            proposer_in_term(1),
            &Command::Tick,
            Timestamp(11_000),
            2_000,
        );
        assert_eq!(clock.now(), Timestamp(101_000));
        // A delayed command does not mean that the clock was set back.
        clock.advance(
            proposer_in_term(1),
            &NON_TICK_COMMAND,
            Timestamp(3_000),
            2_000,
        );
        clock.advance(
            proposer_in_term(1),
            &Command::Tick,
            Timestamp(12_000),
            2_000,
        );
        assert_eq!(clock.now(), Timestamp(102_000));
    }

    #[test]
    fn proposers_from_older_terms_are_deposed() {
        let mut clock = ReplicatedClock::default();
        clock.advance(proposer_in_term(7), &NON_TICK_COMMAND, Timestamp(1), 0);
        assert!(
            clock.is_deposed(proposer_in_term(6))
                && !clock.is_deposed(proposer_in_term(7))
                && !clock.is_deposed(proposer_in_term(8))
                && !clock.is_deposed(None)
        );
        assert!(
            !clock
                .for_restored_group(Timestamp(5))
                .is_deposed(proposer_in_term(1))
        );
    }
}
