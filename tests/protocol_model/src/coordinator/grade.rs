//! Grades from the observer.

use super::entries::{find_entry, transition_with};
use super::{Entry, undo};
use crate::id::Id;
use crate::invariant::Invariant;
use crate::ledger::{EntryState, Event};
use crate::message::Grade;
use crate::rules::Rule;
use crate::setup::{Setup, is_undo};
use crate::state::State;

/// Handles an observer's grade of an action. A grade from a replaced observer is only recorded in
/// the audit log.
pub fn handle_grade(setup: &Setup, s: &mut State, id: Id, epoch: u8, grade: Grade) -> bool {
    let is_current = epoch == s.coordinator.observer_epoch;
    let Some(entry) =
        find_entry(setup, s, id).filter(|_| is_current || !setup.rules.has(Rule::M13Epochs))
    else {
        return false;
    };
    let late_harm =
        entry.state == EntryState::Inconclusive && grade == Grade::Regressed && !entry.regressed;
    if entry.state == EntryState::Settled && grade == Grade::Regressed && setup.bounds.late {
        return handle_late_regression(setup, s, &entry, is_current);
    }
    if entry.state != EntryState::Observing && !late_harm {
        return false;
    }
    let slot = id.slot;
    match grade {
        Grade::Good => transition_with(setup, s, slot, Event::Graded, |e| e.graded = is_current),
        Grade::Inconclusive => transition_with(setup, s, slot, Event::Inconclusive, |e| {
            e.graded = is_current
        }),
        Grade::Regressed => {
            if let Some(entry) = &mut s.coordinator.entries[slot as usize] {
                (entry.graded, entry.regressed) = (is_current, true);
            }
            if undo::can_begin_undo(setup, s, slot) {
                undo::begin_undo(setup, s, slot, Event::BeginUndo)
            } else {
                late_harm || transition_with(setup, s, slot, Event::Inconclusive, |_| {})
            }
        }
    }
}

/// Handles a regression that is found after a good grade. If the action cannot be undone yet, the
/// observer repeats the grade.
fn handle_late_regression(setup: &Setup, s: &mut State, entry: &Entry, is_current: bool) -> bool {
    let slot = entry.id.slot;
    let reversible = setup.action_spec(slot).reversible;
    if is_undo(slot)
        || entry.regressed
        || entry.resolved
        || (reversible && !undo::can_begin_undo(setup, s, slot))
    {
        return false;
    }
    s.broken.record_if(
        Invariant::Undo,
        reversible && !setup.action_spec(slot).saving,
    );
    if let Some(entry) = &mut s.coordinator.entries[slot as usize] {
        (entry.graded, entry.regressed) = (is_current, true);
        entry.pages |= !reversible && setup.rules.has(Rule::LateHarmPages);
    }
    !reversible || undo::begin_undo_of_finished_action(setup, s, slot)
}

/// Ends an action's monitoring window when no grade has arrived in time.
pub fn end_monitoring_window(setup: &Setup, s: &mut State, slot: u8) -> bool {
    s.coordinator.entries[slot as usize].is_some_and(|e| e.state == EntryState::Observing)
        && transition_with(setup, s, slot, Event::Inconclusive, |_| {})
}
