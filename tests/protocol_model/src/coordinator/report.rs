//! Results of claims: reports from actuators, expired deadlines, and resolutions by a user.

use super::entries::{find_entry, release_resources, reserves_budget, transition_with};
use super::undo;
use crate::id::Id;
use crate::invariant::Invariant;
use crate::ledger::{EntryState, Event};
use crate::message::WriteOutcome;
use crate::rules::Rule;
use crate::setup::Setup;
use crate::state::State;
use crate::work::writes_of;

/// Handles a report from the current actuator. The report sets the outcome of an entry that is
/// still `Claimed`. A later report can only confirm that no write is in flight.
pub fn handle_report(
    setup: &Setup,
    s: &mut State,
    id: Id,
    epoch: u8,
    verdict: WriteOutcome,
) -> bool {
    let Some(entry) = find_entry(setup, s, id) else {
        return false;
    };
    let is_current = epoch == s.coordinator.actuator_epoch || !setup.rules.has(Rule::M13Epochs);
    if !is_current {
        return false;
    }
    if entry.state != EntryState::Claimed {
        return record_fencing_confirmed(setup, s, id);
    }
    let slot = id.slot;
    let all = (1_u8 << writes_of(setup, s, slot).count()) - 1;
    let (restore_epoch, place) = (entry.id.restore_epoch as usize, slot as usize);
    if !setup.rules.has(Rule::JournalKept) {
        s.actuators
            .iter_mut()
            .for_each(|a| a.journal &= !(1 << slot));
    }
    match verdict {
        WriteOutcome::Applied { by_content } => {
            s.broken.record_if(
                Invariant::I6,
                s.truth.landed[restore_epoch][place] != all && !by_content,
            );
            transition_with(setup, s, slot, Event::Applied, |e| {
                (e.landed, e.by_content, e.fenced) = (all, by_content, true);
            })
        }
        WriteOutcome::Absent => {
            s.broken
                .record_if(Invariant::I6, s.truth.landed[restore_epoch][place] != 0);
            s.truth.absent[restore_epoch][place] = all;
            transition_with(setup, s, slot, Event::Absent, |e| e.fenced = true)
        }
        WriteOutcome::CannotTell {
            landed,
            rest_absent,
        } => {
            if rest_absent {
                s.broken.record_if(
                    Invariant::I6,
                    s.truth.landed[restore_epoch][place] != landed,
                );
                s.truth.absent[restore_epoch][place] = all & !landed;
            }
            if let Some(entry) = &mut s.coordinator.entries[place] {
                (entry.landed, entry.fenced) = (landed, true);
            }
            if undo::can_begin_undo(setup, s, slot) {
                undo::begin_undo(setup, s, slot, Event::PartlyLanded)
            } else {
                transition_with(setup, s, slot, Event::CannotTell, |_| {})
            }
        }
    }
}

/// Records that none of the action's writes can still take effect. The entry's state does not
/// change.
fn record_fencing_confirmed(setup: &Setup, s: &mut State, id: Id) -> bool {
    let reserved =
        s.coordinator.entries[id.slot as usize].is_some_and(|e| reserves_budget(setup, &e));
    match &mut s.coordinator.entries[id.slot as usize] {
        Some(entry) if entry.claim.is_some() && !entry.fenced => entry.fenced = true,
        _ => return false,
    }
    release_resources(setup, s, id.slot, reserved);
    true
}

/// Handles a claim whose `act_deadline` has passed without a report.
pub fn expire_claim(setup: &Setup, s: &mut State, slot: u8) -> bool {
    s.coordinator.entries[slot as usize].is_some_and(|e| e.state == EntryState::Claimed)
        && transition_with(setup, s, slot, Event::CannotTell, |_| {})
}

/// A user resolves an unknown outcome.
pub fn resolve_unknown_outcome(setup: &Setup, s: &mut State, slot: u8, settled: bool) -> bool {
    let event = if settled {
        Event::ResolveSettled
    } else {
        Event::ResolveFailed
    };
    s.coordinator.entries[slot as usize]
        .is_some_and(|e| matches!(e.state, EntryState::Indeterminate | EntryState::UndoFailed))
        && transition_with(setup, s, slot, event, |e| e.resolved = true)
}
