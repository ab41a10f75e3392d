//! Faults that tests inject, one at a time, to show that the checks find them.
//!
//! Without the cargo feature `planted-faults`, `is_planted` is false at compile time. No released
//! program enables the feature.

#[cfg(not(feature = "planted-faults"))]
pub(crate) use off::{clock_of_this_node, is_planted, remember_for_stale_reads, stale, token_of_this_node};
#[cfg(feature = "planted-faults")]
pub use on::plant;
#[cfg(feature = "planted-faults")]
pub(crate) use on::{Local, clock_of_this_node, is_planted, remember_for_stale_reads, stale, token_of_this_node};

use crate::dedupe::Dedupe;
use crate::entry::Entry;
use crate::waiting::WaitQueue;
use picket_core::claim::{ClaimBody, ClaimRequest};
use picket_core::ledger::{EntryState, LedgerEvent, next};
use serde::{Serialize, Serializer};

/// The faults that can be injected.
#[cfg_attr(not(feature = "planted-faults"), allow(dead_code, reason = "some are asked about only where they can be planted"))]
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Tokens come from a counter of the local node, which snapshots do not contain.
    TokenOfThisNode,
    /// `apply` uses a local clock in addition to the proposed time. The number of commands applied
    /// since the start stands in for that clock.
    ClockOfThisNode,
    /// Snapshots omit the stored answers, so a retry is executed again.
    AnswersNotInSnapshot,
    /// Snapshots omit the queue, as if only the leader kept it.
    LineNotInSnapshot,
    /// The tick of a deposed leader expires entries and leases.
    ExpiryByDeposed,
    /// The budget is checked before the command, so reservations made at the same moment are
    /// missed.
    BudgetOutsideCommand,
    /// Reads return the state before the newest command.
    StaleRead,
    /// An event moves an entry from any state, whether or not the table allows it.
    TransitionUnchecked,
    /// STOP does not cancel permits, and claims do not check STOP.
    ClaimWithoutStopEpoch,
    /// Permits survive a restore from a backup, and claims do not check for one.
    OldPermitAfterRestore,
    /// A scope is granted while another holder has it.
    LeaseGrantedWhileHeld,
    /// A scope is granted again with its previous token.
    TokenNotRaised,
    /// A release, a promotion or an undo counts although its sender was shown another stop epoch.
    ConsentWithoutStopEpoch,
    /// A second STOP allows undos that the first one forbade.
    StopLoosened,
    /// A person's decision releases the scopes and the budget of an action whose write may still
    /// land.
    FenceNotAwaited,
    /// An undo reserves budget again, based on facts from before the last release.
    UndoAnewOnOldFacts,
    /// After a restore, an action that the ledger does not know as claimed is only listed. No
    /// person must resolve it.
    JournalOnlyListed,
    /// A freeze is checked when an action is proposed, but not when it is claimed.
    FreezeOnlyAtProposal,
    /// The breaker closes by itself after a minute.
    BreakerClosesWithTime,
    /// An approval counts for an action whatever digest the person was shown.
    ApprovalOfAnotherDigest,
    /// A cooldown starts with the claim instead of its resolution.
    CooldownFromClaim,
    /// The age of facts is counted from their arrival instead of their reading.
    FactsAgedByArrival,
    /// A permit can be claimed more than once.
    PermitReused,
    /// Actions that only a person may approve (I13) need no approval.
    GuardIgnored,
    /// Whether only a person may approve an action (I13) is checked when it is proposed, but not
    /// when it is claimed.
    GuardOnlyAtProposal,
}

#[cfg(feature = "planted-faults")]
impl Fault {
    pub const ALL: [Self; 25] = [
        Self::TokenOfThisNode,
        Self::ClockOfThisNode,
        Self::AnswersNotInSnapshot,
        Self::LineNotInSnapshot,
        Self::ExpiryByDeposed,
        Self::BudgetOutsideCommand,
        Self::StaleRead,
        Self::TransitionUnchecked,
        Self::ClaimWithoutStopEpoch,
        Self::OldPermitAfterRestore,
        Self::LeaseGrantedWhileHeld,
        Self::TokenNotRaised,
        Self::ConsentWithoutStopEpoch,
        Self::StopLoosened,
        Self::FenceNotAwaited,
        Self::UndoAnewOnOldFacts,
        Self::JournalOnlyListed,
        Self::FreezeOnlyAtProposal,
        Self::BreakerClosesWithTime,
        Self::ApprovalOfAnotherDigest,
        Self::CooldownFromClaim,
        Self::FactsAgedByArrival,
        Self::PermitReused,
        Self::GuardIgnored,
        Self::GuardOnlyAtProposal,
    ];
}

/// Returns a state that the event leads to from some state, for [`Fault::TransitionUnchecked`].
pub(crate) fn unchecked(event: LedgerEvent) -> Option<EntryState> {
    if !is_planted(Fault::TransitionUnchecked) {
        return None;
    }
    EntryState::ALL.into_iter().find_map(|from| next(from, event).ok())
}

/// Returns a second claim of the same permit, for [`Fault::PermitReused`].
pub(crate) fn claimed_before(known: &Entry, claim: &ClaimRequest) -> Option<ClaimBody> {
    if !is_planted(Fault::PermitReused) {
        return None;
    }
    let permit = known.permit.as_ref().filter(|_| known.view.claim.is_some())?;
    Some(ClaimBody {
        entry: claim.entry.clone(),
        digest: claim.digest.clone(),
        actuator_epoch: claim.actuator_epoch,
        claimed_at: permit.issued_at,
        act_deadline: permit.expires_at,
        token: known.view.tokens.values().max().copied().unwrap_or_default(),
    })
}

/// Serialises the stored answers for a snapshot.
pub(crate) fn answers_in_snapshot<S: Serializer>(answers: &Dedupe, to: S) -> Result<S::Ok, S::Error> {
    if is_planted(Fault::AnswersNotInSnapshot) { Dedupe::default().serialize(to) } else { answers.serialize(to) }
}

/// Serialises the queue for a snapshot.
pub(crate) fn queue_in_snapshot<S: Serializer>(queue: &WaitQueue, to: S) -> Result<S::Ok, S::Error> {
    if is_planted(Fault::LineNotInSnapshot) { WaitQueue::default().serialize(to) } else { queue.serialize(to) }
}

#[cfg(not(feature = "planted-faults"))]
mod off {
    use super::Fault;
    use crate::state::State;
    use picket_core::scope::FencingToken;
    use picket_core::time::Timestamp;

    pub(crate) const fn is_planted(_: Fault) -> bool {
        false
    }
    pub(crate) const fn token_of_this_node(_: &mut State) -> Option<FencingToken> {
        None
    }
    pub(crate) const fn clock_of_this_node(_: &mut State, at: Timestamp) -> Timestamp {
        at
    }
    pub(crate) const fn remember_for_stale_reads(_: &mut State) {}
    pub(crate) const fn stale(_: &State) -> Option<&State> {
        None
    }
}

#[cfg(feature = "planted-faults")]
mod on {
    use super::Fault;
    use crate::state::State;
    use picket_core::scope::FencingToken;
    use picket_core::time::Timestamp;
    use std::cell::Cell;

    thread_local! {
        static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
    }

    /// Injects a fault in this thread and removes the previous one. `None` only removes it.
    pub fn plant(fault: Option<Fault>) {
        PLANTED.set(fault);
    }

    pub(crate) fn is_planted(fault: Fault) -> bool {
        PLANTED.get() == Some(fault)
    }

    /// Data of the local node only. Snapshots do not contain it, and comparisons of states ignore
    /// it.
    #[derive(Clone, Debug, Default)]
    pub(crate) struct Local {
        tokens: u64,
        applied: i64,
        before: Option<Box<State>>,
    }

    impl PartialEq for Local {
        fn eq(&self, _: &Self) -> bool {
            true
        }
    }

    pub(crate) fn token_of_this_node(state: &mut State) -> Option<FencingToken> {
        if !is_planted(Fault::TokenOfThisNode) {
            return None;
        }
        state.local.tokens += 1;
        Some(FencingToken::new(state.tokens.restore_epoch(), state.local.tokens))
    }

    pub(crate) fn clock_of_this_node(state: &mut State, at: Timestamp) -> Timestamp {
        state.local.applied += 1;
        if is_planted(Fault::ClockOfThisNode) { at.plus_ms(state.local.applied % 1_000) } else { at }
    }

    pub(crate) fn remember_for_stale_reads(state: &mut State) {
        if is_planted(Fault::StaleRead) {
            state.local.before = None;
            let before = state.clone();
            state.local.before = Some(Box::new(before));
        }
    }

    pub(crate) fn stale(state: &State) -> Option<&State> {
        state.local.before.as_deref().filter(|_| is_planted(Fault::StaleRead))
    }
}
