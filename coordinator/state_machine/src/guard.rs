//! Protects critical workloads (invariant I13): some actions need an operator's approval in every
//! autonomy phase. The newest cluster facts determine which.

use crate::containment;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::guard::{Guard, check_guard};
use picket_core::ids::EntryId;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::limits::Violation;

/// Returns why an operator must approve the action; empty if no approval is needed. An undo is
/// exempt, because it restores the previous state.
pub(crate) fn approval_reasons(state: &State, entry: &Entry) -> Vec<Violation> {
    if state.rule_level() < RuleLevel::SECOND || entry.is_undo() {
        return Vec::new();
    }
    let action = entry.view.work.action();
    let facts = state
        .clusters
        .get(entry.cluster())
        .and_then(|book| book.facts.as_ref());
    // A service that is missing from the cluster facts needs no approval here, because the limit
    // checks deny the action.
    facts
        .and_then(|facts| facts.services.get(&action.service))
        .map(|known| state.worded(check_guard(action, known)))
        .unwrap_or_default()
}

/// Returns true if the workload is protected, so that an operator must approve the action (I13).
pub(crate) fn needs_approval(state: &State, entry: &Entry) -> bool {
    let forgotten = is_planted(Fault::GuardIgnored)
        || (is_planted(Fault::GuardOnlyAtProposal) && entry.view.state == EntryState::Permitted);
    !forgotten && !approval_reasons(state, entry).is_empty()
}

/// Adds the reasons for an approval that lie in the workload or the remedy to the entry's
/// violations, without duplicates, so that the approver sees them.
pub(crate) fn attach_approval_reasons(state: &State, entry: &mut Entry) {
    let reasons = approval_reasons(state, entry).into_iter();
    for reason in reasons.chain(containment::approval_reasons(state, entry)) {
        if !entry.view.violations.iter().any(|v| v.repeats(&reason)) {
            entry.view.violations.push(reason);
        }
    }
}

/// Counts a violation if an action on a protected workload was claimed without approval.
pub(crate) fn count_unapproved_protected_claim(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    if !entry.is_approved_in_stop_epoch(state.stop.epoch)
        && !approval_reasons(state, entry).is_empty()
    {
        state.count_violation(Invariant::I13);
    }
}

/// Below rule level 2, clears the fields of the cluster facts that older releases do not know, so
/// that old and new nodes store the same state.
pub(crate) fn strip_facts_unknown_at_rule_level(
    level: RuleLevel,
    facts: ClusterFacts,
) -> ClusterFacts {
    if level >= RuleLevel::SECOND {
        return facts;
    }
    let older = |facts: ServiceFacts| ServiceFacts {
        guard: Guard::Unknown,
        kept_ready: None,
        ..facts
    };
    ClusterFacts {
        services: facts
            .services
            .into_iter()
            .map(|(service, facts)| (service, older(facts)))
            .collect(),
        ..facts
    }
}
