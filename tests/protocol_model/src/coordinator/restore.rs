//! Restores the coordinator from a backup. Decisions after the backup are lost,
//! but their effects remain.

use super::entries::{TOKENS_PER_RESTORE, new_entry};
use super::{Claim, LeaseHolder, RestoreConditions};
use crate::id::Id;
use crate::ledger::EntryState;
use crate::rules::Rule;
use crate::setup::{ACTIONS_MAX, Setup};
use crate::state::State;

/// Restores the backup: a new restore epoch begins with STOP set, and without the earlier autonomy
/// phases and approvals.
pub fn restore(setup: &Setup, s: &mut State) -> bool {
    let Some(backup) = s.backup.take() else {
        return false;
    };
    let restore_epoch = s.coordinator.restore_epoch + 1;
    let stop_epoch = s.coordinator.stop_epoch;
    s.coordinator = *backup;
    s.coordinator.restore_epoch = restore_epoch;
    s.coordinator.gates = Some(RestoreConditions::default());
    if setup.rules.has(Rule::M13Epochs) {
        // Epochs contain the restore epoch, so all epochs issued after the backup are invalid. (In
        // this model, this also represents a stop epoch above all earlier ones.)
        (s.coordinator.actuator_epoch, s.coordinator.stop_epoch) = (0, stop_epoch);
    }
    super::stop::stop(setup, s, false);
    true
}

fn has_current_actuator(s: &State) -> bool {
    s.coordinator.actuator_epoch != 0
        && s.actuators
            .iter()
            .any(|a| a.epoch == s.coordinator.actuator_epoch)
}

/// The current actuator raises the fencing token of a target to the new restore epoch, without
/// checking the target's version.
pub fn raise_fencing_token(setup: &Setup, s: &mut State, sink: usize) -> bool {
    let Some(mut gates) = s.coordinator.gates.filter(|g| !g.fenced[sink]) else {
        return false;
    };
    if !has_current_actuator(s) {
        return false;
    }
    let restore_epoch = if setup.rules.has(Rule::M13Epochs) {
        s.coordinator.restore_epoch
    } else {
        0
    };
    let target = &mut s.sinks[sink];
    target.token = target.token.max(restore_epoch * TOKENS_PER_RESTORE);
    target.version += 1;
    s.truth.accepted[sink] = s.truth.accepted[sink].max(target.token);
    gates.fenced[sink] = true;
    s.coordinator.gates = Some(gates);
    if gates.fenced.iter().all(|f| *f) {
        for entry in s
            .coordinator
            .entries
            .iter_mut()
            .flatten()
            .filter(|e| e.claim.is_some())
        {
            entry.fenced = true;
        }
    }
    true
}

/// An actuator uploads its journal. Claims made after the backup have an unknown
/// outcome, so a user is paged.
pub fn upload_journal(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    let Some(mut gates) = s.coordinator.gates.filter(|g| !g.uploaded[actuator]) else {
        return false;
    };
    for slot in
        (0..ACTIONS_MAX as u8).filter(|slot| s.actuators[actuator].journal & (1 << slot) != 0)
    {
        if s.coordinator.entries[slot as usize].is_some_and(|e| e.claim.is_some()) {
            continue;
        }
        let mut entry = new_entry(
            Id {
                restore_epoch: s.coordinator.restore_epoch - 1,
                slot,
            },
            EntryState::Indeterminate,
        );
        entry.claim = Some(Claim {
            epoch: 0,
            before: Default::default(),
        });
        entry.fenced = gates.fenced.iter().all(|f| *f);
        s.coordinator.entries[slot as usize] = Some(entry);
        for (scope, lease) in s.coordinator.leases.iter_mut().enumerate() {
            if setup.action_spec(slot).scopes & (1 << scope) != 0 && lease.is_none() {
                *lease = Some(LeaseHolder::Entry(slot));
            }
        }
    }
    gates.uploaded[actuator] = true;
    s.coordinator.gates = Some(gates);
    true
}

/// A user allows the restore to finish without the journal of an actuator whose disk was lost.
pub fn waive_journal(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    let Some(mut gates) = s
        .coordinator
        .gates
        .filter(|g| setup.bounds.waivers && !g.uploaded[actuator])
    else {
        return false;
    };
    (gates.uploaded[actuator], gates.waived) = (true, true);
    s.coordinator.gates = Some(gates);
    true
}

/// Lets the waiting time after a restore pass: the longest cooldown and `act_deadline`.
pub fn pass_restore_delay(s: &mut State) -> bool {
    let Some(mut gates) = s.coordinator.gates.filter(|g| !g.waited) else {
        return false;
    };
    gates.waited = true;
    s.coordinator.gates = Some(gates);
    (s.coordinator.cooling, s.truth.cooling) = (0, 0);
    true
}
