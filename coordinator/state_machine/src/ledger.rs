//! Changes the state of ledger entries. Every change goes through [`transition_with`]; the table of
//! transitions is `picket_core::ledger::next` (I6).

use crate::data::leases::LeaseHolder;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::waiting::WaiterId;
use crate::{
    budget, containment, cooldown, history_limits, lasting, lease, plan, planted, playbook,
};
use picket_core::ids::EntryId;
use picket_core::invariants::Invariant;
use picket_core::ledger::{EntryState, ForbiddenTransition, LedgerEvent, next_state};
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::Report;
use picket_core::scope::Scope;
use picket_core::time::Timestamp;

/// Length of an entry's history at which another undo is refused. Only repeated undos (Undoing,
/// UndoFailed, Undoing) can make a history this long.
pub(crate) const ENTRY_HISTORY_LEN_MAX: usize = 64;

/// Adds a new entry to the ledger, in the state that the caller has set.
pub(crate) fn insert(state: &mut State, mut entry: Entry) -> EntryId {
    let now = state.now();
    let id = entry.id().clone();
    let until = deadline_of_state(state, entry.view.state, now);
    entry.view.history = vec![(now, entry.view.state)];
    let cluster = entry.cluster().clone();
    let (reserves, found) = (entry.reserves_budget(), entry.was_claimed());
    if !entry.is_ended_and_fenced() {
        state.open.insert(id.clone());
    }
    state.entries.insert(id.clone(), entry);
    set_deadline(state, &id, until);
    if reserves && found {
        budget::record_journaled_reservation(state, &cluster);
    } else if reserves {
        budget::record_reservation(state, &id);
    }
    append_to_change_log(state, &id);
    evict_oldest_entries(state);
    id
}

/// Moves an entry to the next state.
pub(crate) fn transition(
    state: &mut State,
    id: &EntryId,
    event: LedgerEvent,
) -> Result<EntryState, ForbiddenTransition> {
    transition_with(state, id, event, |_| {})
}

/// Returns the reply to a command whose transition is not allowed.
pub(crate) fn refusal(state: &State, why: ForbiddenTransition) -> Reply {
    let why = state.wording().forbidden_transition(why.from, why.event);
    Reply::refused(LimitRule::NotAllowed, why)
}

/// Moves an entry to the next state. If the transition is allowed, `edit` stores the data that came
/// with the event.
///
/// A transition that the table does not contain is counted as a violation of I6 and changes
/// nothing.
pub(crate) fn transition_with(
    state: &mut State,
    id: &EntryId,
    event: LedgerEvent,
    edit: impl FnOnce(&mut Entry),
) -> Result<EntryState, ForbiddenTransition> {
    edit_and_transition(state, id, event, Box::new(edit))
}

/// Takes `edit` in a box, so that this function is not compiled again for each caller.
fn edit_and_transition(
    state: &mut State,
    id: &EntryId,
    event: LedgerEvent,
    edit: Box<dyn FnOnce(&mut Entry) + '_>,
) -> Result<EntryState, ForbiddenTransition> {
    let now = state.now();
    // A missing entry was removed. `Expired` is terminal, so `next` refuses every event for it.
    let from = state
        .entries
        .get(id)
        .map_or(EntryState::Expired, |e| e.view.state);
    let to = match next_state(from, event) {
        Ok(to) => to,
        Err(forbidden) => match planted::unchecked_next_state(event) {
            Some(to) => to,
            None => {
                state.count_violation(Invariant::I6);
                return Err(forbidden);
            }
        },
    };
    set_deadline(state, id, None);
    let until = deadline_of_state(state, to, now);
    let Some(entry) = state.entries.get_mut(id) else {
        return Err(ForbiddenTransition { from, event });
    };
    let reserved = entry.reserves_budget();
    edit(entry);
    entry.view.state = to;
    entry.view.deadline = None;
    entry.view.history.push((now, to));
    entry.view.paging = match to {
        EntryState::Inconclusive | EntryState::Indeterminate | EntryState::UndoFailed => true,
        _ if to.is_terminal() => false,
        _ => entry.view.paging && to != EntryState::Undoing,
    };
    let (cluster, parent) = (entry.cluster().clone(), entry.view.parent.clone());
    let (claimed, undo, reserves) = (
        entry.was_claimed() && !entry.is_step(),
        entry.is_undo(),
        entry.reserves_budget(),
    );
    let (agent, service, kind) = (
        entry.agent(),
        entry.view.work.action().service.clone(),
        entry.view.work.action().kind(),
    );
    set_deadline(state, id, until);
    if from == EntryState::Queued {
        state.waiting.remove_by_id(&WaiterId::Entry(id.clone()));
    }
    if from == EntryState::Permitted && to.is_terminal() {
        plan::cancel_step(state, id);
    }
    if !reserved && reserves {
        budget::record_reservation(state, id);
    }
    if claimed && !undo && cooldown::transition_starts_cooldown(from, to) {
        cooldown::start(state, agent, service, kind);
    }
    if claimed {
        history_limits::record_outcome(state, &cluster, to);
        lasting::follow_action(state, id);
    }
    append_to_change_log(state, id);
    if let Some(parent) = parent {
        update_original_action_from_undo(state, &parent, id, to);
    }
    release_resources(state, id, reserved);
    Ok(to)
}

/// Releases the disruption budget and the leases that an entry no longer needs. `reserved` is true
/// if it had reserved budget before the transition.
fn release_resources(state: &mut State, id: &EntryId, reserved: bool) {
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    let (cluster, acted) = (
        entry.cluster().clone(),
        entry.was_claimed() && entry.view.cost_pods > 0,
    );
    let (released, over, kept) = (
        reserved && !entry.reserves_budget(),
        entry.is_ended_and_fenced(),
        lease::is_needed_by(state, entry),
    );
    if over {
        state.open.remove(id);
    }
    if released {
        // An action that never started disrupted nothing, so the stored cluster facts remain valid.
        budget::record_budget_release(state, &cluster, acted);
    }
    if !kept {
        release_scopes(state, id);
    }
}

/// Records that the target now rejects delayed writes for this entry, and releases the leases and
/// budget that were held only to guard against them.
pub(crate) fn confirm_fence(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get_mut(id) else {
        return;
    };
    let reserved = entry.reserves_budget();
    entry.view.fenced = true;
    let plan = entry.view.step_of.clone();
    append_to_change_log(state, id);
    release_resources(state, id, reserved);
    if let Some(plan) = plan {
        confirm_fence(state, &plan);
    }
}

/// Updates the entry of the original action when its undo changes state [M14].
fn update_original_action_from_undo(
    state: &mut State,
    parent: &EntryId,
    child: &EntryId,
    at: EntryState,
) {
    if state
        .entries
        .get(parent)
        .is_some_and(|p| p.view.state == EntryState::Settled)
    {
        update_completed_action_from_undo(state, parent, child, at);
        return;
    }
    if state
        .entries
        .get(parent)
        .is_none_or(|p| p.view.state != EntryState::Undoing)
    {
        return;
    }
    let left = plan::unknown_step(state, parent).filter(|_| at == EntryState::Observing);
    let event = match at {
        EntryState::Observing if left.is_some() => LedgerEvent::ChildEndedOtherwise,
        EntryState::Observing => LedgerEvent::ChildApplied,
        EntryState::Denied
        | EntryState::Expired
        | EntryState::Cancelled
        | EntryState::Failed
        | EntryState::Indeterminate => LedgerEvent::ChildEndedOtherwise,
        _ => return,
    };
    // State Undoing accepts both events. If that changes, `transition` counts a violation.
    let _ = transition_with(state, parent, event, |original| {
        let reason = left.map(|why| Violation::new(LimitRule::NotPossible, None, why));
        original.view.violations.extend(reason);
    });
}

/// Sets the time at which the entry times out in its current state.
pub(crate) fn set_deadline(state: &mut State, id: &EntryId, until: Option<Timestamp>) {
    let Some((of, before)) = state
        .entries
        .get(id)
        .map(|e| (e.view.state, e.view.deadline))
    else {
        return;
    };
    if let Some(at) = expires_at(state, of, before) {
        state.deadlines.remove(&(at, id.clone()));
    }
    if let Some(at) = expires_at(state, of, until) {
        state.deadlines.insert((at, id.clone()));
    }
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.deadline = until;
    }
}

/// Returns when an entry times out if it enters state `of` at `now`.
fn deadline_of_state(state: &State, of: EntryState, now: Timestamp) -> Option<Timestamp> {
    let s = &state.settings;
    let ms = match of {
        EntryState::Queued => s.queue_ttl_ms,
        EntryState::AwaitingApproval => s.approval_ttl_ms,
        EntryState::Approved => s.refresh_ttl_ms,
        EntryState::Permitted => s.permit_ttl_ms,
        EntryState::Claimed => s.act_deadline_ms,
        EntryState::Observing => s
            .sync_ttl_ms
            .saturating_add(s.monitor_window_ms)
            .saturating_add(s.limits.facts_ttl_ms),
        _ => return None,
    };
    Some(now.plus_ms(ms))
}

/// Appends the current version of an entry to the change log.
pub(crate) fn append_to_change_log(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    state.log.revision += 1;
    state
        .log
        .kept
        .push_back((state.log.revision, entry.view.clone()));
    while state.log.kept.len() > state.settings.changes_max {
        state.log.kept.pop_front();
    }
    state.changed.push(id.clone());
    playbook::follow_entry(state, id);
}

/// Removes the oldest ended entry if there are too many, and likewise the oldest entry that could
/// not be graded. The audit log keeps all of them.
fn evict_oldest_entries(state: &mut State) {
    let ended = state.entries.len().saturating_sub(state.open.len());
    if ended > state.settings.entries_ended_max {
        let ended = state.entries.values().filter(|e| e.is_ended_and_fenced());
        let kept_max = state.settings.entries_ended_max / 2;
        if let Some(id) = containment::choose_for_eviction(state, ended, kept_max) {
            state.entries.remove(&id);
        }
    }
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    let ungraded = open.filter(|e| e.view.state == EntryState::Inconclusive);
    let max = state.settings.entries_open_max / 2;
    if ungraded.clone().count() > max
        && let Some(id) = containment::choose_for_eviction(state, ungraded, max / 2)
    {
        state.entries.remove(&id);
        state.open.remove(&id);
    }
}

/// Releases the scopes of an entry. After a failed undo they return to the original action, which
/// is still unresolved [M12].
fn release_scopes(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    let (scopes, parent) = (entry.scopes(), entry.view.parent.clone());
    // An undo that waited for the budget kept its scopes free by its place in the queue.
    let kept_free = state.rule_level() >= RuleLevel::QUEUEING
        && entry.is_undo()
        && entry.permit.is_none()
        && !entry.was_claimed()
        && state.leases.are_all_scopes_free(&scopes);
    let held: Vec<Scope> = scopes
        .into_iter()
        .filter(|s| kept_free || state.leases.is_held_by(s, id))
        .collect();
    if held.is_empty() {
        return;
    }
    let heir = parent.filter(|p| {
        state
            .entries
            .get(p)
            .is_some_and(|e| e.view.state.is_unresolved_claim())
    });
    for scope in &held {
        state.leases.release_if_held_by(scope, id);
    }
    if let Some(heir) = heir {
        let terms = lease::terms_for_entry(state, false);
        let tokens = lease::grant(state, LeaseHolder::Entry(heir.clone()), &held, terms);
        if let Some(parent) = state.entries.get_mut(&heir) {
            parent.view.tokens = tokens;
        }
        append_to_change_log(state, &heir);
    }
}

/// Updates the original action, which is in the terminal state Settled, when its undo changes
/// state. The action keeps that state, and pages an operator if the undo did not succeed [M14].
fn update_completed_action_from_undo(
    state: &mut State,
    id: &EntryId,
    child: &EntryId,
    at: EntryState,
) {
    use EntryState as S;
    let left = plan::unknown_step(state, id);
    let pages = match at {
        S::Observing => left.is_some(),
        S::Denied | S::Expired | S::Cancelled | S::Failed | S::Indeterminate => true,
        _ => return,
    };
    if state.rule_level() < RuleLevel::LATE_PAGES {
        return;
    }
    let why = state
        .entries
        .get(child)
        .and_then(|child| match &child.view.report {
            Some(Report::CannotTell { why, .. }) => Some(why.into()),
            _ => child.view.message_why_not_done(),
        })
        .or(left);
    let wording = state.wording();
    let Some(entry) = state.entries.get_mut(id) else {
        return;
    };
    let reason = Violation::new(
        LimitRule::NotPossible,
        None,
        why.map_or_else(
            || wording.undo_without_effect(child),
            |why| wording.stored(why),
        ),
    );
    (entry.view.paging, entry.view.violations) =
        (pages, if pages { vec![reason] } else { Vec::new() });
    append_to_change_log(state, id);
}

/// Returns when an entry in state `of` times out. A Claimed entry gets an additional grace period,
/// in which its actuator can still report the result.
pub(crate) fn expires_at(
    state: &State,
    of: EntryState,
    deadline: Option<Timestamp>,
) -> Option<Timestamp> {
    let grace_ms = if of == EntryState::Claimed {
        state.settings.report_grace_ms
    } else {
        0
    };
    deadline.map(|at| at.plus_ms(grace_ms))
}
