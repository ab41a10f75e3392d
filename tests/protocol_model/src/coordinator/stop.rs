//! The emergency stop (STOP), which stays set until a user releases it.

use super::entries::{is_waiting_for_fence, transition};
use crate::invariant::Invariant;
use crate::ledger::Event;
use crate::rules::Rule;
use crate::setup::{AGENTS, AutonomyPhase, LEDGER_SLOTS, RESTORE_EPOCHS, Setup, is_undo};
use crate::state::State;

/// Cancels all entries that are not claimed, except undos if `keep_undos` is true, and returns
/// every agent to phase Observe.
pub fn stop(setup: &Setup, s: &mut State, keep_undos: bool) {
    let withheld = s.coordinator.stopped && !s.coordinator.keep_undos;
    s.truth.undos_withheld = (s.coordinator.stopped && s.truth.undos_withheld) || !keep_undos;
    s.coordinator.keep_undos = keep_undos && !(withheld && setup.rules.has(Rule::StopOnlyTightens));
    s.coordinator.stopped = true;
    s.coordinator.stop_epoch += 1;
    super::standing::end(s, setup.rules.has(Rule::StopEndsStanding));
    for slot in 0..LEDGER_SLOTS as u8 {
        let stop_epoch = s.coordinator.stop_epoch;
        match &mut s.coordinator.entries[slot as usize] {
            // STOP allows undos, so the permit moves to the new stop epoch.
            Some(entry)
                if entry.state.is_before_claim() && is_undo(slot) && s.coordinator.keep_undos =>
            {
                entry.stop_epoch = stop_epoch
            }
            Some(entry) if entry.state.is_before_claim() => {
                transition(setup, s, slot, Event::Cancel);
            }
            _ => {}
        }
    }
    s.coordinator.phases = [AutonomyPhase::Observe; AGENTS];
}

/// Handles a user's request to release STOP.
pub fn release_stop(setup: &Setup, s: &mut State, stop_epoch: u8) -> bool {
    let meant = stop_epoch == s.coordinator.stop_epoch;
    let open = s.coordinator.gates.is_none_or(|g| g.are_met(setup.rules));
    if !s.coordinator.stopped || !open || (setup.rules.has(Rule::ReleaseNamesStop) && !meant) {
        return false;
    }
    s.broken.record_if(Invariant::Stop, !meant);
    if s.coordinator.gates.is_some_and(|g| !g.waived) {
        check_recovery(s);
    }
    (
        s.coordinator.stopped,
        s.coordinator.keep_undos,
        s.truth.undos_withheld,
    ) = (false, false, false);
    s.coordinator.gates = None;
    true
}

/// Checks invariant I10 after a restore: the ledger must contain every action that took effect
/// before the restore. Otherwise such an action would never be graded or undone.
fn check_recovery(s: &mut State) {
    let restore_epoch = s.coordinator.restore_epoch as usize;
    for earlier in 0..restore_epoch.min(RESTORE_EPOCHS) {
        for slot in 0..LEDGER_SLOTS {
            let landed = s.truth.landed[earlier][slot] != 0;
            let known = s.coordinator.entries[slot].is_some_and(|e| e.claim.is_some());
            s.broken.record_if(Invariant::I10, landed && !known);
        }
    }
}

/// Returns true if the dashboard would show "stopped" instead of "stopping".
#[must_use]
pub fn is_shown_stopped(setup: &Setup, s: &State) -> bool {
    s.coordinator.stopped
        && s.coordinator.gates.is_none()
        && s.coordinator
            .entries
            .iter()
            .flatten()
            .all(|e| !e.state.is_unresolved() && !is_waiting_for_fence(setup, e))
}
