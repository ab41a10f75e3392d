//! Steps of an actuator before the write: reading the targets, recording, claiming,
//! registering and taking over.

use super::{ClaimStage, JournaledClaim};
use crate::coordinator::authority;
use crate::coordinator::entries::find_entry;
use crate::id::Id;
use crate::ledger::EntryState;
use crate::message::Message;
use crate::rules::Rule;
use crate::setup::{Setup, TARGET_COUNT, is_undo, parent_of};
use crate::sink::ObservedTargetState;
use crate::state::State;
use crate::work::{content_after_parent_writes, writes_of};

/// Reads the targets, writes the journal and the audit record, and sends the claim.
pub fn record_and_send_claim(setup: &Setup, s: &mut State, actuator: usize, slot: u8) -> bool {
    let (epoch, idle) = (
        s.actuators[actuator].epoch,
        s.actuators[actuator].job.is_none(),
    );
    let Some(entry) =
        s.coordinator.entries[slot as usize].filter(|e| e.state == EntryState::Permitted)
    else {
        return false;
    };
    if epoch == 0 || !idle || !is_applicable(setup, s, slot) {
        return false;
    }
    let before: [ObservedTargetState; TARGET_COUNT] = std::array::from_fn(|i| s.sinks[i].read());
    let job = JournaledClaim {
        id: entry.id,
        epoch,
        token: entry.token,
        before,
        returned: 0,
        stage: ClaimStage::Sent,
    };
    s.actuators[actuator].job = Some(job);
    if entry.id.restore_epoch == 0 && setup.bounds.restores > 0 && !is_undo(slot) {
        s.actuators[actuator].journal |= 1 << slot;
    }
    if setup.rules.has(Rule::AuditFirst) {
        s.truth.audited[entry.id.restore_epoch as usize] |= 1 << slot;
    }
    s.network.send(Message::Claim {
        id: entry.id,
        epoch,
        token: entry.token,
        before,
    });
    true
}

/// Returns true if the entry can run. An action must have something to change. An undo requires
/// that the targets are still as the original action left them; otherwise a user must handle it.
fn is_applicable(setup: &Setup, s: &State, slot: u8) -> bool {
    let mut writes = writes_of(setup, s, slot);
    if !is_undo(slot) {
        if setup.action_spec(slot).reverts && setup.rules.has(Rule::RevertUnchanged) {
            return writes.all(|w| s.sinks[w.sink as usize].content == 0);
        }
        return writes.any(|w| s.sinks[w.sink as usize].content != w.content);
    }
    let parent = s.coordinator.entries[parent_of(slot) as usize].map(|p| p.id);
    let left = |sink: u8| {
        let target = s.sinks[sink as usize];
        let stamped = target
            .stamp
            .zip(parent)
            .is_some_and(|(stamp, p)| stamp.is_indistinguishable_from(p, setup.rules));
        stamped
            && Some(target.content) == content_after_parent_writes(setup, s, parent_of(slot), sink)
    };
    !setup.rules.has(Rule::M5) || writes.all(|w| left(w.sink))
}

/// Writes the audit record after the claim was sent. Only possible if the rule `AuditFirst` is off.
pub fn write_audit_record_late(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    let Some(job) = s.actuators[actuator]
        .job
        .filter(|_| !setup.rules.has(Rule::AuditFirst))
    else {
        return false;
    };
    s.truth.audited[job.id.restore_epoch as usize] |= 1 << job.id.slot;
    true
}

/// Drops a claim that can no longer be granted.
pub fn drop_stale_claim(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    let Some(job) = s.actuators[actuator]
        .job
        .filter(|j| j.stage == ClaimStage::Sent)
    else {
        return false;
    };
    let granted = s.truth.claimed_by[job.id.restore_epoch as usize][job.id.slot as usize] != 0;
    let hopeless = find_entry(setup, s, job.id)
        .is_none_or(|e| e.state != EntryState::Permitted || e.token != job.token);
    if granted || !hopeless {
        return false;
    }
    s.actuators[actuator].job = None;
    s.actuators[actuator].journal &= !(1 << job.id.slot);
    true
}

/// Crashes the actuator: it loses its memory but keeps its journal.
pub fn crash(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    if s.counts.crashes == setup.bounds.crashes || s.actuators[actuator].job.is_none() {
        return false;
    }
    s.counts.crashes += 1;
    s.actuators[actuator].epoch = 0;
    if let Some(job) = &mut s.actuators[actuator].job {
        job.stage = ClaimStage::Crashed;
    }
    true
}

/// Returns true if a write of the entry may still be in flight, as far as the ledger knows.
fn may_have_write_in_flight(setup: &Setup, s: &State, id: Id) -> bool {
    let unfenced = |e: crate::coordinator::Entry| e.claim.is_some() && !e.fenced;
    find_entry(setup, s, id).is_some_and(|e| {
        unfenced(e) && (e.state == EntryState::Claimed || setup.rules.has(Rule::Succession))
    })
}

/// Registers a new or restarted process as the current actuator. If its journal holds a claim, it
/// finds out whether the writes landed and never sends them again.
pub fn register(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    if s.counts.registrations == setup.bounds.registrations
        || s.actuators[actuator].epoch == s.coordinator.actuator_epoch
    {
        return false;
    }
    s.counts.registrations += 1;
    let epoch = authority::register_actuator(setup, s);
    s.actuators[actuator].epoch = epoch;
    if let Some(mut job) = s.actuators[actuator].job.take() {
        let granted = find_entry(setup, s, job.id)
            .and_then(|e| e.claim)
            .filter(|c| c.epoch != job.epoch);
        if let Some(other) = granted.filter(|_| setup.rules.has(Rule::ProveGranted)) {
            job.before = other.before;
        }
        job.epoch = epoch;
        recover_claim(setup, s, actuator, job);
    }
    true
}

/// The current actuator takes over an entry that a replaced actuator had claimed, to find out
/// whether its writes took effect.
pub fn take_over(setup: &Setup, s: &mut State, actuator: usize, slot: u8) -> bool {
    let epoch = s.actuators[actuator].epoch;
    let Some(entry) = s.coordinator.entries[slot as usize] else {
        return false;
    };
    let Some(claim) = entry.claim.filter(|c| c.epoch != epoch) else {
        return false;
    };
    let busy = s.actuators[actuator].job.is_some() || s.network.has_report(entry.id, epoch);
    if epoch != s.coordinator.actuator_epoch || busy {
        return false;
    }
    let job = JournaledClaim {
        id: entry.id,
        epoch,
        token: entry.token,
        before: claim.before,
        returned: 0,
        stage: ClaimStage::Crashed,
    };
    recover_claim(setup, s, actuator, job)
}

fn recover_claim(setup: &Setup, s: &mut State, actuator: usize, mut job: JournaledClaim) -> bool {
    if !may_have_write_in_flight(setup, s, job.id) {
        return false;
    }
    if setup.rules.has(Rule::M4) {
        job.stage = ClaimStage::Proving;
        s.actuators[actuator].job = Some(job);
    } else {
        super::writing::send_write(setup, s, actuator, job, 0);
    }
    true
}
