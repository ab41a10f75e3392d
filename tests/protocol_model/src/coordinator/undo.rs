//! Undoing an action: a child entry with its own permit, token and claim.

use super::entries::{
    find_entry, issue_permit, new_entry, reserves_budget, scopes_free, transition,
};
use super::limits::{budget_allows, can_permit_undo, is_report_newer_than_budget_release};
use crate::id::Id;
use crate::invariant::Invariant;
use crate::ledger::{EntryState, Event};
use crate::rules::Rule;
use crate::setup::{Setup, is_undo, undo_of};
use crate::state::State;

/// Returns true if the action took effect, can be undone, was not undone before, and STOP allows
/// the undo.
#[must_use]
pub fn can_begin_undo(setup: &Setup, s: &State, slot: u8) -> bool {
    let Some(entry) = s.coordinator.entries[slot as usize] else {
        return false;
    };
    let landed = entry.landed != 0;
    (reserves_budget(setup, &entry)
        || entry.share_returned
        || can_reserve_own_budget(setup, s, slot))
        && !is_undo(slot)
        && setup.action_spec(slot).reversible
        && landed
        && (!s.coordinator.stopped || s.coordinator.keep_undos)
        && s.coordinator.entries[undo_of(slot) as usize].is_none()
}

/// Returns true if the disruption budget has room for the undo. The undo needs its own reservation,
/// because the original action has released its reservation.
fn can_reserve_own_budget(setup: &Setup, s: &State, slot: u8) -> bool {
    let fresh =
        !setup.rules.has(Rule::UndoAsksFresh) || is_report_newer_than_budget_release(setup, s);
    !setup.rules.has(Rule::UndoAsksAnew) || (fresh && budget_allows(setup, s, slot))
}

/// Creates the undo's ledger entry. The original action's leases pass to it with a new fencing
/// token. The caller has checked [`can_begin_undo`].
pub fn begin_undo(setup: &Setup, s: &mut State, slot: u8, event: Event) -> bool {
    transition(setup, s, slot, event) && create_undo_entry(setup, s, slot)
}

/// Creates the undo of an action that has already finished and stays in the state `Settled`. The
/// undo reserves its own disruption budget. The caller has checked [`can_begin_undo`].
pub fn begin_undo_of_finished_action(setup: &Setup, s: &mut State, slot: u8) -> bool {
    create_undo_entry(setup, s, slot)
}

fn create_undo_entry(setup: &Setup, s: &mut State, slot: u8) -> bool {
    let child = undo_of(slot);
    let mut entry = new_entry(
        Id {
            restore_epoch: s.coordinator.restore_epoch,
            slot: child,
        },
        EntryState::Queued,
    );
    let waits_for_share = s.coordinator.entries[slot as usize].is_some_and(|e| e.share_returned)
        && !can_permit_undo(setup, s, child);
    if scopes_free(setup, s, child, Some(slot)) && !waits_for_share {
        entry.state = EntryState::Permitted;
        issue_permit(setup, s, &mut entry);
    }
    s.coordinator.entries[child as usize] = Some(entry);
    true
}

/// Handles a user's request to undo an action.
pub fn handle_undo_request(setup: &Setup, s: &mut State, id: Id, stop_epoch: u8) -> bool {
    let Some(entry) = find_entry(setup, s, id) else {
        return false;
    };
    let void = stop_epoch != s.coordinator.stop_epoch;
    let late = entry.state == EntryState::Settled && setup.bounds.late;
    let undoable = matches!(
        entry.state,
        EntryState::Observing | EntryState::Inconclusive
    ) || late;
    if !undoable || (void && setup.rules.has(Rule::M7)) || !can_begin_undo(setup, s, id.slot) {
        return false;
    }
    s.broken.record_if(Invariant::Stop, void);
    if late {
        begin_undo_of_finished_action(setup, s, id.slot)
    } else {
        begin_undo(setup, s, id.slot, Event::BeginUndo)
    }
}
