//! Processes the observer's grades of actions (I10).

use crate::authority;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{ledger, phase, preview, undo};
use picket_core::ids::EntryId;
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::LimitRule;
use picket_core::outcome::Outcome;

/// Records the observer's grade for an entry in state Observing. An entry that is already
/// Inconclusive or Settled keeps its grade, unless it has regressed.
pub(crate) fn record_grade(
    state: &mut State,
    id: &EntryId,
    observer_epoch: u64,
    outcome: &Outcome,
) -> Reply {
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    if let Err(refused) = check_observer_epoch(state, entry, observer_epoch) {
        return refused;
    }
    let at = entry.view.state;
    if at == EntryState::AwaitingApproval && entry.view.merged_request().is_some() {
        return preview::grade_merge(state, id, outcome);
    }
    let regressed = matches!(outcome, Outcome::Regressed { .. });
    if at == EntryState::Settled
        && regressed
        && state.rule_level() >= RuleLevel::LATE_UNDO
        && !entry.is_undo()
    {
        return handle_late_regression(state, id, outcome);
    }
    if state.rule_level() >= RuleLevel::SETTLED_BY_RECOVERY
        && entry.view.ends_with_its_fault()
        && matches!(outcome, Outcome::NoEffect { .. })
    {
        let done = ledger::transition(state, id, LedgerEvent::Graded);
        return done.map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done);
    }
    if at != EntryState::Observing && !(at == EntryState::Inconclusive && regressed) {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().cannot_be_graded(id, at),
        );
    }
    let keep = outcome.clone();
    let done = match outcome {
        Outcome::Recovered { .. } | Outcome::NoEffect { .. } => {
            ledger::transition_with(state, id, LedgerEvent::Graded, |e| {
                e.view.outcome = Some(keep)
            })
        }
        Outcome::Inconclusive { .. } => {
            ledger::transition_with(state, id, LedgerEvent::GradedInconclusive, |e| {
                e.view.outcome = Some(keep)
            })
        }
        Outcome::Regressed { .. } => return handle_regression(state, id, keep, at),
    };
    done.map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done)
}

/// Processes a regression of an action that was already graded as recovered or as having no effect.
/// The action is undone, or else it pages. If an undo is not possible yet, the observer sends the
/// grade again. The regression does not lower the agent's accuracy, because after a recovery it may
/// come from another fault.
fn handle_late_regression(state: &mut State, id: &EntryId, outcome: &Outcome) -> Reply {
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    if !matches!(
        entry.view.outcome,
        Some(Outcome::Recovered { .. } | Outcome::NoEffect { .. })
    ) {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().cannot_be_graded_again(id),
        );
    }
    let is_left_to_a_person =
        state.rule_level() >= RuleLevel::OFFERED_UNDOS && entry.view.outlasts_late_harm();
    // A person has asked for the undo already, and is paged if it fails.
    if is_left_to_a_person && entry.view.child.is_some() {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().cannot_be_graded_again(id),
        );
    }
    let undoes = entry.undo_receipt().is_some() && !is_left_to_a_person;
    if undoes && let Err(violation) = undo::check_can_undo_completed_action(state, id) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let pages = !undoes && state.rule_level() >= RuleLevel::LATE_PAGES;
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.outcome = Some(outcome.clone());
        entry.view.paging |= pages;
    }
    if undoes {
        undo::begin_undo_of_completed_action(state, id);
    } else {
        ledger::append_to_change_log(state, id);
    }
    Reply::Done
}

/// Refuses a message unless it comes from the current observer [M13].
pub(crate) fn check_observer_epoch(
    state: &State,
    entry: &Entry,
    observer_epoch: u64,
) -> Result<(), Reply> {
    let current = state
        .clusters
        .get(entry.cluster())
        .map_or(0, |b| b.observer_epoch);
    if current != 0 && observer_epoch == current {
        return Ok(());
    }
    let why = state.wording().stale_observation(observer_epoch, current);
    Err(Reply::refused(LimitRule::NotAllowed, why))
}

/// Processes a regression. The action is undone if possible. Otherwise the entry becomes
/// Inconclusive, which pages an operator and never counts as recovered. This also happens if an
/// undo itself regressed.
fn handle_regression(state: &mut State, id: &EntryId, outcome: Outcome, at: EntryState) -> Reply {
    let first_time = state.entries.get(id).is_some_and(|e| {
        e.view
            .outcome
            .as_ref()
            .is_none_or(|o| !matches!(o, Outcome::Regressed { .. }))
    });
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.outcome = Some(outcome);
    }
    let undone = undo::check_can_undo(state, id).is_ok()
        && undo::begin_undo(state, id, LedgerEvent::BeginUndo).is_ok();
    if !undone {
        if at == EntryState::Observing {
            let _ = ledger::transition(state, id, LedgerEvent::GradedInconclusive);
        } else {
            ledger::append_to_change_log(state, id);
        }
    }
    if first_time {
        phase::count_regression(state, id);
    }
    Reply::Done
}
