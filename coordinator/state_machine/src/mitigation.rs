//! Mitigations: proposals for harm whose cause is not known (I12).

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::ids::{AgentKind, EntryId};
use picket_core::invariants::Invariant;
use picket_core::limits::{LimitRule, Violation};
use picket_core::manifest::AgentManifest;
use picket_core::mitigation::MITIGATION;
use picket_core::proposal::Proposal;

/// Returns true if this name stands for a mitigation, and not for one of the agent's causes.
pub(crate) fn is_meant_by(state: &State, agent: AgentKind, cause: &str) -> bool {
    cause == MITIGATION.as_str()
        && state.rule_level() >= RuleLevel::MITIGATIONS
        && !state
            .manifest(agent)
            .is_some_and(AgentManifest::has_cause_named_mitigation)
}

pub(crate) fn is_mitigation(state: &State, proposal: &Proposal) -> bool {
    is_meant_by(state, proposal.agent, proposal.cause.as_str())
}

/// No phase and no policy lets a mitigation run without approval.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let asks = is_mitigation(state, &entry.view.proposal) && !is_planted(Fault::MitigationTrusted);
    asks.then(|| {
        let why = state.wording().mitigation_needs_person();
        Violation::new(LimitRule::NeedsPerson, None, why)
    })
}

/// Counts a violation if a mitigation was claimed without approval.
pub(crate) fn count_unapproved_claim(state: &mut State, id: &EntryId) {
    let is_unapproved = state.entries.get(id).is_some_and(|entry| {
        !entry.is_undo()
            && is_mitigation(state, &entry.view.proposal)
            && !entry.is_approved_in_stop_epoch(state.stop.epoch)
    });
    if is_unapproved {
        state.count_violation(Invariant::I12);
    }
}
