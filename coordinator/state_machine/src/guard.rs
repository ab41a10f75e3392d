//! Protects critical workloads and data (invariant I13): some actions need an operator's approval in every
//! autonomy phase. The newest cluster facts determine which.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{admission, change, containment, facts, shared_revert};
use picket_core::action::Action;
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::guard::{Guard, check_guard};
use picket_core::ids::EntryId;
use picket_core::invariants::Invariant;
use picket_core::kept_data::check_data;
use picket_core::ledger::EntryState;
use picket_core::limits::Violation;

/// Returns why an operator must approve the action; empty if no approval is needed. An undo is
/// exempt, because it restores the previous state.
pub(crate) fn approval_reasons(state: &State, entry: &Entry) -> Vec<Violation> {
    if state.rule_level() < RuleLevel::PROTECTED_WORKLOADS || entry.is_undo() {
        return Vec::new();
    }
    // The dashboard leads with the first reason, and lost data cannot be brought back.
    let mut reasons = check_workloads(state, entry, check_data);
    reasons.retain(|_| !is_planted(Fault::ErasureIgnored));
    reasons.extend(check_workloads(state, entry, check_guard));
    state.worded(reasons)
}

/// Checks each workload that the action writes. One that is missing from the facts needs no
/// approval here, because the limits deny the action.
fn check_workloads(
    state: &State,
    entry: &Entry,
    check: fn(&Action, &ServiceFacts) -> Vec<Violation>,
) -> Vec<Violation> {
    let action = entry.view.work.action();
    let others = change::other_parts(action);
    let all = std::iter::once(action).chain(&others);
    all.filter_map(|part| Some(check(part, facts::of_service(state, &part.service)?)))
        .flatten()
        .collect()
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
    let reasons = reasons
        .chain(containment::approval_reasons(state, entry))
        .chain(shared_revert::note_for_approver(state, entry));
    attach(entry, reasons);
}

/// Adds what the reviewer of a pull request must read, because its merge is the approval. The
/// actuator writes the request before the entry gets its other reasons.
pub(crate) fn attach_warnings_for_reviewer(state: &State, entry: &mut Entry) {
    let mut warnings = check_workloads(state, entry, check_data);
    let note = shared_revert::note_for_approver(state, entry);
    warnings.extend(note.filter(|_| admission::needs_approval(state, entry)));
    attach(entry, warnings);
}

fn attach(entry: &mut Entry, reasons: impl IntoIterator<Item = Violation>) {
    for reason in reasons {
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
    if level >= RuleLevel::PROTECTED_WORKLOADS {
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
