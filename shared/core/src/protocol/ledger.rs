//! The transition table of ledger entries (docs/internals/protocol.md, "Ledger"). No other
//! transitions exist (I6).

use crate::limits::{Message, Wording};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The state of a ledger entry.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum EntryState {
    /// The proposal violates a limit. Terminal.
    Denied,
    /// Recorded but not executed, because the agent may only observe. Terminal; the diagnosis is
    /// reviewed later.
    Shadowed,
    /// Waits for a lease, for room in the disruption budget, or for another obstacle to pass.
    Queued,
    /// Waits for approval.
    AwaitingApproval,
    /// Approved; the agent must refresh its evidence.
    Approved,
    /// May be claimed.
    Permitted,
    /// An actuator is executing the action.
    Claimed,
    /// The action was applied, and the observer monitors the result.
    Observing,
    /// The result could not be graded. Pages an operator, who may keep or undo the action, until its
    /// fault has ended.
    Inconclusive,
    /// A separate ledger entry is undoing the action.
    Undoing,
    /// It is unknown whether the action took effect. The entry keeps its share of the disruption
    /// budget and pages an operator.
    Indeterminate,
    /// The undo failed. The entry keeps its share of the disruption budget and pages an operator.
    UndoFailed,
    /// The action stays in effect: the observer graded it, or an operator accepted it. Terminal.
    Settled,
    /// The action had no effect. Terminal.
    Failed,
    /// The action was undone. Terminal.
    RolledBack,
    /// A deadline passed before an actuator claimed the action. Terminal.
    Expired,
    /// STOP was set, the agent was demoted, or a more urgent action took the lease. Terminal.
    Cancelled,
}

impl EntryState {
    pub const ALL: [Self; 17] = [
        Self::Denied,
        Self::Shadowed,
        Self::Queued,
        Self::AwaitingApproval,
        Self::Approved,
        Self::Permitted,
        Self::Claimed,
        Self::Observing,
        Self::Inconclusive,
        Self::Undoing,
        Self::Indeterminate,
        Self::UndoFailed,
        Self::Settled,
        Self::Failed,
        Self::RolledBack,
        Self::Expired,
        Self::Cancelled,
    ];

    /// Returns true if no event leads out of this state.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        matches!(
            self,
            Self::Denied
                | Self::Shadowed
                | Self::Settled
                | Self::Failed
                | Self::RolledBack
                | Self::Expired
                | Self::Cancelled
        )
    }

    /// Returns true if an actuator started the action and its final result is still open. Meanwhile
    /// no other entry can lease its scopes [M12], and its cooldown stays in force [M11].
    #[must_use]
    pub const fn is_unresolved_claim(self) -> bool {
        matches!(
            self,
            Self::Claimed | Self::Indeterminate | Self::UndoFailed | Self::Undoing
        )
    }

    /// Returns true if this state alone makes an entry reserve disruption budget. An entry in
    /// another state also reserves it while one of its writes may still arrive.
    #[must_use]
    pub const fn holds_budget(self) -> bool {
        matches!(
            self,
            Self::Permitted
                | Self::Claimed
                | Self::Observing
                | Self::Undoing
                | Self::Indeterminate
                | Self::UndoFailed
        )
    }
}

/// What keeps an action from running although it breaks no limit. If several apply, the first counts.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    Stop,
    /// The cluster has no actuator.
    ReadOnly,
    /// The whole cluster is capped at Observe.
    ClusterCap,
    /// The agent is in Observe, and has no grant of Assist in the cluster.
    Observe,
    /// The policy or a team caps the action at Observe.
    Cap,
}

impl Obstacle {
    /// Returns the reason in the past tense, because an entry outlasts its obstacle.
    #[must_use]
    pub fn message(self) -> Message {
        let wording = Wording::Current;
        match self {
            Self::Stop => wording.was_stopped(),
            Self::ReadOnly => wording.was_read_only(),
            Self::ClusterCap => wording.cluster_was_capped(),
            Self::Observe => wording.was_in_observe(),
            Self::Cap => wording.was_capped(),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from(self.message()))
    }
}

/// Events that change the state of an entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LedgerEvent {
    /// No limit is violated, and the scopes are free.
    Permit,
    /// The action is allowed, but has to wait.
    Queue,
    /// A limit is violated, or a user denied the action.
    Deny,
    /// The action needs human approval.
    NeedApproval,
    /// A user approved the action.
    Approve,
    /// A deadline has passed (`queue_ttl`, `approval_ttl`, `permit_ttl`), or the agent did not
    /// refresh its evidence in time.
    Expire,
    /// STOP was set, the agent was demoted, or the entry was preempted.
    Cancel,
    /// An actuator claimed the permit.
    Claim,
    /// The actuator reported the action as applied, or found it applied when it checked the
    /// cluster.
    Applied,
    /// The actuator verified that the action's write did not take effect and never can.
    ProvenAbsent,
    /// The actuator could not determine whether the action took effect.
    CannotTell,
    /// Only some writes were applied, and they can be undone.
    PartlyLanded,
    /// The observer graded the action as recovered or without effect.
    Graded,
    /// The observer could not grade the action, or did not do so in time.
    GradedInconclusive,
    /// The observer graded the action as a regression, or a user requested an undo.
    BeginUndo,
    /// The undo was applied.
    ChildApplied,
    /// The undo ended without being applied [M14].
    ChildEndedOtherwise,
    /// A user decided that the action took effect and should be kept.
    ResolveSettled,
    /// A user decided that the action did not take effect.
    ResolveFailed,
}

impl LedgerEvent {
    pub const ALL: [Self; 19] = [
        Self::Permit,
        Self::Queue,
        Self::Deny,
        Self::NeedApproval,
        Self::Approve,
        Self::Expire,
        Self::Cancel,
        Self::Claim,
        Self::Applied,
        Self::ProvenAbsent,
        Self::CannotTell,
        Self::PartlyLanded,
        Self::Graded,
        Self::GradedInconclusive,
        Self::BeginUndo,
        Self::ChildApplied,
        Self::ChildEndedOtherwise,
        Self::ResolveSettled,
        Self::ResolveFailed,
    ];
}

/// An event that the table does not allow in this state.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no transition from {from:?} on {event:?}")]
pub struct ForbiddenTransition {
    pub from: EntryState,
    pub event: LedgerEvent,
}

/// Returns the next state of an entry.
///
/// A new entry starts in Denied, Shadowed, AwaitingApproval, Permitted or Queued. After a restore,
/// a claim that only an actuator's journal knows starts in Indeterminate.
///
/// # Errors
/// Returns [`ForbiddenTransition`] for every pair that docs/internals/protocol.md does not list.
pub const fn next_state(
    from: EntryState,
    event: LedgerEvent,
) -> Result<EntryState, ForbiddenTransition> {
    use EntryState as S;
    use LedgerEvent as E;
    Ok(match (from, event) {
        (S::Queued, E::Permit) | (S::Approved, E::Permit) => S::Permitted,
        (S::Queued, E::Deny) | (S::AwaitingApproval, E::Deny) | (S::Approved, E::Deny) => S::Denied,
        (S::Queued, E::NeedApproval) => S::AwaitingApproval,
        (S::Approved, E::Queue) => S::Queued,
        (S::Queued | S::AwaitingApproval | S::Approved | S::Permitted, E::Expire) => S::Expired,
        (S::Queued | S::AwaitingApproval | S::Approved | S::Permitted, E::Cancel) => S::Cancelled,
        (S::AwaitingApproval, E::Approve) => S::Approved,
        (S::Permitted, E::Claim) => S::Claimed,
        (S::Claimed, E::Applied) => S::Observing,
        (S::Claimed, E::ProvenAbsent) => S::Failed,
        (S::Claimed, E::CannotTell) => S::Indeterminate,
        (S::Claimed, E::PartlyLanded) => S::Undoing,
        // The second is the grade of a pull request that a person has merged.
        (S::Observing | S::AwaitingApproval, E::Graded) => S::Settled,
        // Its fault has ended.
        (S::Inconclusive, E::Graded) => S::Settled,
        (S::Observing, E::GradedInconclusive) => S::Inconclusive,
        (S::Observing | S::Inconclusive | S::Indeterminate | S::UndoFailed, E::BeginUndo) => {
            S::Undoing
        }
        (S::Undoing, E::ChildApplied) => S::RolledBack,
        (S::Undoing, E::ChildEndedOtherwise) => S::UndoFailed,
        (S::Inconclusive | S::Indeterminate | S::UndoFailed, E::ResolveSettled) => S::Settled,
        (S::Indeterminate | S::UndoFailed, E::ResolveFailed) => S::Failed,
        _ => return Err(ForbiddenTransition { from, event }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_leaves_a_terminal_state() {
        for from in EntryState::ALL.into_iter().filter(|s| s.is_terminal()) {
            for event in LedgerEvent::ALL {
                assert_eq!(
                    next_state(from, event),
                    Err(ForbiddenTransition { from, event })
                );
            }
        }
    }

    #[test]
    fn non_terminal_states_have_a_transition() {
        for from in EntryState::ALL.into_iter().filter(|s| !s.is_terminal()) {
            assert!(
                LedgerEvent::ALL
                    .into_iter()
                    .any(|e| next_state(from, e).is_ok()),
                "{from:?}"
            );
        }
    }

    #[test]
    fn only_permitted_entries_can_be_claimed() {
        for from in EntryState::ALL {
            assert_eq!(
                next_state(from, LedgerEvent::Claim).is_ok(),
                from == EntryState::Permitted
            );
        }
    }

    #[test]
    fn claimed_entry_never_returns_to_an_unclaimed_state() {
        for event in LedgerEvent::ALL {
            if let Ok(to) = next_state(EntryState::Claimed, event) {
                assert!(matches!(
                    to,
                    EntryState::Observing
                        | EntryState::Failed
                        | EntryState::Indeterminate
                        | EntryState::Undoing
                ));
            }
        }
    }
}
