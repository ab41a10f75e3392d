//! Undoes actions. An undo is a child entry with its own permit, token and claim [M14].

use crate::entry::{Entry, new_entry};
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{
    authority, bounds, ledger, obstacles, permitted, plan, queue, restore_gate, undo_budget,
};
use picket_core::coordination::{Resolution, StepState};
use picket_core::ids::EntryId;
use picket_core::ledger::{EntryState, ForbiddenTransition, LedgerEvent};
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::outcome::{Receipt, Report};
use picket_core::proposal::Work;

/// Checks whether an undo of this entry can start now, and returns the reason if not.
pub(crate) fn check_can_undo(state: &State, id: &EntryId) -> Result<(), Violation> {
    let Some(entry) = state.entries.get(id) else {
        return Err(authority::unknown_entry_violation(state, id));
    };
    let no = |rule, why: Message| Err(Violation::new(rule, None, why));
    if entry.undo_receipt().is_none() || plan::is_undone(entry) {
        let kind = entry.view.work.action().kind();
        return no(
            LimitRule::NotAllowed,
            state.wording().cannot_be_undone(id, kind),
        );
    }
    if entry.waits_for_fence() {
        return no(LimitRule::TargetBusy, state.wording().write_in_flight(id));
    }
    if let Some(violation) = restore_gate::blocking_violation(state) {
        return Err(violation);
    }
    if state.stop.set && !state.stop.keep_undos {
        return no(LimitRule::Stopped, state.wording().stop_blocks_undo());
    }
    if entry.view.history.len() >= ledger::ENTRY_HISTORY_LEN_MAX {
        let have = entry.view.history.len();
        return Err(bounds::capacity_violation(state.wording().history_full(
            have,
            id,
            ledger::ENTRY_HISTORY_LEN_MAX,
        )));
    }
    let child = entry.view.child.as_ref().and_then(|c| state.entries.get(c));
    if let Some(child) = child.filter(|c| {
        c.is_before_claim() || c.view.state.is_unresolved_claim() || c.waits_for_fence()
    }) {
        let (child, at, fenced) = (
            child.id(),
            child.view.state,
            if child.waits_for_fence() {
                state.wording().and_not_fenced()
            } else {
                "".into()
            },
        );
        return no(
            LimitRule::TargetBusy,
            state.wording().undo_in_progress(child, at, fenced),
        );
    }
    // An entry that has released its share of the disruption budget must reserve it again (I4).
    if !entry.reserves_budget() {
        undo_budget::check_budget_allows_undo(state, entry)?;
    }
    Ok(())
}

/// Checks whether a completed action (state Settled) can still be undone. Its entry keeps that
/// state, and the undo reserves its own disruption budget.
pub(crate) fn check_can_undo_completed_action(
    state: &State,
    id: &EntryId,
) -> Result<(), Violation> {
    let Some(entry) = state.entries.get(id) else {
        return Err(authority::unknown_entry_violation(state, id));
    };
    let child = entry
        .view
        .child
        .as_ref()
        .and_then(|child| state.entries.get(child));
    if let Some(child) =
        child.filter(|child| matches!(child.view.report, Some(Report::Applied { .. })))
    {
        return Err(Violation::new(
            LimitRule::NotAllowed,
            None,
            state.wording().already_undone(child.id(), id),
        ));
    }
    check_can_undo(state, id)
}

/// Creates the undo entry of a completed action (state Settled). The caller has checked
/// [`check_can_undo_completed_action`].
pub(crate) fn begin_undo_of_completed_action(state: &mut State, id: &EntryId) {
    let Some(parent) = state.entries.get(id).cloned() else {
        return;
    };
    let Some(receipt) = parent.undo_receipt().cloned() else {
        return;
    };
    let child_id = state.next_entry_id();
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.child = Some(child_id.clone());
    }
    ledger::append_to_change_log(state, id);
    create_undo_entry(state, &parent, receipt, child_id);
}

/// Creates the undo entry. The caller has checked [`check_can_undo`].
pub(crate) fn begin_undo(
    state: &mut State,
    id: &EntryId,
    event: LedgerEvent,
) -> Result<EntryState, ForbiddenTransition> {
    let Some(parent) = state.entries.get(id).cloned() else {
        return Err(ForbiddenTransition {
            from: EntryState::Expired,
            event,
        });
    };
    let Some(receipt) = parent.undo_receipt().cloned() else {
        return Err(ForbiddenTransition {
            from: parent.view.state,
            event,
        });
    };
    let child_id = state.next_entry_id();
    // If the original action has released its disruption budget, reserve only the pods that the
    // undo itself takes down.
    let cost = if parent.reserves_budget() {
        parent.view.cost_pods
    } else {
        undo_budget::undo_pod_cost(state, &parent)
    };
    let reached = ledger::transition_with(state, id, event, |e| {
        (e.view.child, e.view.cost_pods) = (Some(child_id.clone()), cost)
    })?;
    create_undo_entry(state, &parent, receipt, child_id);
    Ok(reached)
}

fn create_undo_entry(state: &mut State, parent: &Entry, receipt: Receipt, child_id: EntryId) {
    let id = parent.id();
    let mut child = new_entry(
        child_id,
        Work::Undo {
            action: parent.view.work.action().clone(),
            receipt: plan::without_undone_steps(parent, receipt),
        },
        parent.view.proposal.clone(),
    );
    child.view.steps = vec![StepState::NotStarted; parent.view.steps.len()];
    child.view.parent = Some(id.clone());
    child.view.severity = parent.view.severity;
    child.view.cost_pods = undo_budget::undo_pod_cost(state, parent);
    // An undo follows the observer's grade or an operator's request, so its evidence is current.
    child.evidence_echo = state.now();
    // The undo takes over the original action's scopes, with new fencing tokens, in the same
    // command, so that no other action can run between the two.
    for scope in child.scopes() {
        state.leases.release_if_held_by(&scope, id);
    }
    if state.leases.are_all_scopes_free(&child.scopes())
        && undo_budget::budget_violation(state, &child).is_none()
    {
        undo_budget::reserve_share(state, &mut child);
        permitted::issue_permit(state, &mut child, false);
        child.view.state = EntryState::Permitted;
    } else {
        obstacles::record_first_reasons(state, &mut child, Vec::new());
        child.view.state = EntryState::Queued;
    }
    let queued = child.view.state == EntryState::Queued;
    let child = ledger::insert(state, child);
    if queued {
        queue::enqueue(state, &child);
    }
}

fn begin_undo_if_stop_epoch_is_current(state: &mut State, id: &EntryId, shown: u64) -> Reply {
    if let Err(violation) =
        authority::check_shown_stop_epoch(state, shown).and_then(|()| check_can_undo(state, id))
    {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    begin_undo(state, id, LedgerEvent::BeginUndo)
        .map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done)
}

/// Undoes an entry at an operator's request. `shown` is the stop epoch that the operator saw.
pub(crate) fn begin_undo_on_request(state: &mut State, id: &EntryId, shown: u64) -> Reply {
    match state.entries.get(id).map(|e| e.view.state) {
        None => Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        },
        Some(EntryState::Observing | EntryState::Inconclusive) => {
            begin_undo_if_stop_epoch_is_current(state, id, shown)
        }
        Some(EntryState::Settled) if state.rule_level() >= RuleLevel::LATE_UNDO => {
            if let Err(violation) = authority::check_shown_stop_epoch(state, shown)
                .and_then(|()| check_can_undo_completed_action(state, id))
            {
                return Reply::Refused {
                    violations: vec![violation],
                };
            }
            begin_undo_of_completed_action(state, id);
            Reply::Done
        }
        Some(other) => Reply::refused(
            LimitRule::NotAllowed,
            state.wording().wrong_state_for_undo(id, other),
        ),
    }
}

/// Returns true if the entry waits for this decision.
pub(crate) fn can_resolve(state: &State, entry: &Entry, resolution: Resolution) -> bool {
    match entry.view.state {
        EntryState::Indeterminate | EntryState::UndoFailed => true,
        // It has not failed, and its undo is a command of its own.
        EntryState::Inconclusive => {
            state.rule_level() >= RuleLevel::KEPT_ACTIONS && resolution == Resolution::Settled
        }
        EntryState::Settled => state.rule_level() >= RuleLevel::LATE_PAGES && entry.view.paging,
        _ => false,
    }
}

/// Applies an operator's decision on an action whose result is unclear or whose undo failed.
pub(crate) fn resolve_entry(state: &mut State, id: &EntryId, resolution: Resolution) -> Reply {
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    let (at, wording) = (entry.view.state, state.wording());
    if !can_resolve(state, entry, resolution) {
        let why = if can_resolve(state, entry, Resolution::Settled) {
            wording.keep_or_undo(id)
        } else {
            wording.nothing_to_resolve(id, at)
        };
        return Reply::refused(LimitRule::NotAllowed, why);
    }
    if at == EntryState::Settled {
        return resolve_completed_action(state, id, resolution);
    }
    let event = match resolution {
        Resolution::Settled => LedgerEvent::ResolveSettled,
        Resolution::Failed => LedgerEvent::ResolveFailed,
        Resolution::Undo { stop_epoch } => {
            return begin_undo_if_stop_epoch_is_current(state, id, stop_epoch);
        }
    };
    ledger::transition(state, id, event)
        .map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done)
}

/// Resolves a completed action (state Settled) that pages an operator: starts its undo if
/// requested, and otherwise only stops the paging.
fn resolve_completed_action(state: &mut State, id: &EntryId, resolution: Resolution) -> Reply {
    if let Resolution::Undo { stop_epoch } = resolution {
        return begin_undo_on_request(state, id, stop_epoch);
    }
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.paging = false;
    }
    ledger::append_to_change_log(state, id);
    Reply::Done
}
