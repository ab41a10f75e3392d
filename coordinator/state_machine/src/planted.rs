//! Faults that tests inject, one at a time, to show that the checks find them.
//!
//! Without the cargo feature `planted-faults`, `is_planted` is false at compile time. No released
//! program enables the feature.

#[cfg(not(feature = "planted-faults"))]
pub(crate) use off::is_planted;
#[cfg(feature = "planted-faults")]
pub(crate) use on::is_planted;
#[cfg(feature = "planted-faults")]
pub use on::plant;

use picket_core::ledger::{EntryState, LedgerEvent, next_state};

/// The faults that can be injected.
#[cfg_attr(
    not(feature = "planted-faults"),
    allow(
        dead_code,
        reason = "some are asked about only where they can be planted"
    )
)]
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Fencing tokens come from a counter of the local node, which snapshots do not contain.
    TokenOfThisNode,
    /// `apply` uses a local clock in addition to the proposed time. The number of commands applied
    /// since the start stands in for that clock.
    ClockOfThisNode,
    /// Snapshots omit the stored answers, so a retry is executed again.
    AnswersNotInSnapshot,
    /// Snapshots omit the queue, as if only the leader kept it.
    LineNotInSnapshot,
    /// A tick from a former leader still expires entries and leases.
    ExpiryByDeposed,
    /// The disruption budget is checked against outdated reservations, so concurrent reservations
    /// are missed.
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
    /// A scope is leased again with its previous fencing token.
    TokenNotRaised,
    /// A resume, a promotion or an undo is accepted although its sender was shown an outdated stop
    /// epoch.
    ConsentWithoutStopEpoch,
    /// A second STOP allows undos that the first one forbade.
    StopLoosened,
    /// When an operator resolves an action, its scopes and disruption budget are released although
    /// its write may still take effect.
    FenceNotAwaited,
    /// An undo makes a new reservation based on cluster facts that were collected before disruption
    /// budget was last released.
    UndoAnewOnOldFacts,
    /// After a restore, a claim that is found only in an actuator's journal is listed, but no
    /// operator has to resolve it.
    JournalOnlyListed,
    /// A change freeze is checked when an action is proposed, but not when it is claimed.
    FreezeOnlyAtProposal,
    /// The circuit breaker closes by itself after a minute.
    BreakerClosesWithTime,
    /// An approval is accepted even if the operator was shown a different action digest.
    ApprovalOfAnotherDigest,
    /// The cooldown starts when an action is claimed instead of when it is resolved.
    CooldownFromClaim,
    /// The age of cluster facts is measured from when they arrived instead of when they were
    /// collected.
    FactsAgedByArrival,
    /// A permit can be claimed more than once.
    PermitReused,
    /// Actions on protected workloads (I13) need no approval.
    GuardIgnored,
    /// Whether a workload is protected (I13) is checked when an action is proposed, but not when it
    /// is claimed.
    GuardOnlyAtProposal,
    /// A role applies outside its scope.
    RoleScopeIgnored,
    /// A second approver or admin needs only a token, which the dashboard could replay.
    SecondPersonUnconfirmed,
    /// The notifier can vouch for both approvers.
    BothApproversInChat,
    /// A change that needs a second admin takes effect at once.
    SecondAdminSkipped,
    /// A grant of Assist outlasts STOP.
    AssistSurvivesStop,
    /// A hold is checked when an action is proposed, but not when it is claimed.
    HoldOnlyAtProposal,
    /// The observer must offer a revert when it is proposed, but not when it is claimed.
    OfferOnlyAtProposal,
    /// A model's proposal needs no more approval than the agent's own.
    ModelTrusted,
    /// A mitigation needs no more approval than the remedy for a known cause.
    MitigationTrusted,
    /// An agent's proposal counts as a person's request if it says that it is one.
    AgentPassesAsPerson,
    /// A standing approval also covers other workloads.
    StandingForOtherTarget,
    /// The agent chooses the replicas or the revision of a playbook's action.
    StandingForOtherValue,
    /// Any attested trigger starts any playbook.
    StandingForOtherTrigger,
    /// A standing approval still counts after it has expired or ended.
    StandingAfterItsEnd,
    /// A suggestion counts as its sender's approval, as a request does.
    SuggestionApproves,
    /// An action that erases a workload's data (I13) needs no approval.
    ErasureIgnored,
    /// A general change needs no more approval than other actions.
    ChangeTrusted,
    /// The observer must attest only the first step of a change.
    StepUnattested,
    /// A step whose result is unknown is tried again.
    StepRepeated,
    /// STOP only pauses a plan, which goes on after a resume.
    PlanOutlastsStop,
    /// A plan that halts counts as failed, whatever has landed.
    HalfPlanSilent,
    /// A step's share of the budget leaves out the rollouts of earlier steps.
    StepsAtOnce,
    /// The undo of a plan also covers the steps that never landed.
    UnwrittenStepUndone,
}

#[cfg(feature = "planted-faults")]
impl Fault {
    pub const ALL: [Self; 48] = [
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
        Self::RoleScopeIgnored,
        Self::SecondPersonUnconfirmed,
        Self::BothApproversInChat,
        Self::SecondAdminSkipped,
        Self::AssistSurvivesStop,
        Self::HoldOnlyAtProposal,
        Self::OfferOnlyAtProposal,
        Self::ModelTrusted,
        Self::MitigationTrusted,
        Self::AgentPassesAsPerson,
        Self::StandingForOtherTarget,
        Self::StandingForOtherValue,
        Self::StandingForOtherTrigger,
        Self::StandingAfterItsEnd,
        Self::SuggestionApproves,
        Self::ErasureIgnored,
        Self::ChangeTrusted,
        Self::StepUnattested,
        Self::StepRepeated,
        Self::PlanOutlastsStop,
        Self::HalfPlanSilent,
        Self::StepsAtOnce,
        Self::UnwrittenStepUndone,
    ];
}

/// Returns a target state of the event, ignoring the entry's current state. Implements
/// [`Fault::TransitionUnchecked`].
pub(crate) fn unchecked_next_state(event: LedgerEvent) -> Option<EntryState> {
    if !is_planted(Fault::TransitionUnchecked) {
        return None;
    }
    EntryState::ALL
        .into_iter()
        .find_map(|from| next_state(from, event).ok())
}

#[cfg(not(feature = "planted-faults"))]
mod off {
    use super::Fault;

    pub(crate) const fn is_planted(_: Fault) -> bool {
        false
    }
}

#[cfg(feature = "planted-faults")]
mod on {
    use super::Fault;
    use std::cell::Cell;

    thread_local! {
        static PLANTED_FAULT: Cell<Option<Fault>> = const { Cell::new(None) };
    }

    /// Injects a fault in this thread and removes the previous one. `None` only removes it.
    pub fn plant(fault: Option<Fault>) {
        PLANTED_FAULT.set(fault);
    }

    pub(crate) fn is_planted(fault: Fault) -> bool {
        PLANTED_FAULT.get() == Some(fault)
    }
}
