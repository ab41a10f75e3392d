//! Writes of an actuator: each is one compare-and-set on a version that the actuator has read.

use super::{ClaimStage, JournaledClaim};
use crate::coordinator::entries::may_take_effect;
use crate::coordinator::limits::check_disruption;
use crate::coordinator::stop::is_shown_stopped;
use crate::coordinator::{Entry, LeaseHolder};
use crate::id::Id;
use crate::invariant::Invariant;
use crate::message::{Message, WriteOutcome};
use crate::rules::Rule;
use crate::setup::{ACTIONS_MAX, LEDGER_SLOTS, SCOPES, Setup, is_undo, parent_of};
use crate::state::State;
use crate::work::{content_after_parent_writes, writes_of};

/// The actuator learns that its claim was granted and sends the first write.
pub fn send_first_write(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    let Some(job) = s.actuators[actuator]
        .job
        .filter(|j| j.stage == ClaimStage::Sent)
    else {
        return false;
    };
    let granted =
        s.truth.claimed_by[job.id.restore_epoch as usize][job.id.slot as usize] == job.epoch;
    if granted {
        send_write(setup, s, actuator, job, 0);
    }
    granted
}

pub(super) fn send_write(
    setup: &Setup,
    s: &mut State,
    actuator: usize,
    mut job: JournaledClaim,
    write: u8,
) {
    let Some(work) = writes_of(setup, s, job.id.slot).nth(write as usize) else {
        return;
    };
    let follows = write > 0
        && writes_of(setup, s, job.id.slot)
            .nth(write as usize - 1)
            .is_some_and(|w| w.sink == work.sink);
    let precondition = if !setup.rules.has(Rule::M3) {
        s.sinks[work.sink as usize].version
    } else if follows {
        job.returned
    } else {
        job.before[work.sink as usize].version
    };
    job.stage = ClaimStage::Writing { write };
    s.actuators[actuator].job = Some(job);
    let (id, token) = (job.id, job.token);
    s.network.send(Message::Write {
        id,
        write,
        sink: work.sink,
        token,
        precondition,
        content: work.content,
    });
}

/// A write in flight.
#[derive(Copy, Clone, Debug)]
pub struct InFlightWrite {
    /// The ledger entry that the write belongs to.
    pub id: Id,
    /// Its index among the entry's writes.
    pub write: u8,
    pub sink: u8,
    pub token: u8,
    /// The version that the target must have for the write to succeed.
    pub precondition: u8,
    /// The target's new content.
    pub content: u8,
}

/// Delivers a write to its target. The answer reaches the actuator if `answered` is true.
pub fn deliver_write(setup: &Setup, s: &mut State, write: InFlightWrite, answered: bool) -> bool {
    let accepted =
        s.sinks[write.sink as usize].accepts(setup.rules, write.token, write.precondition);
    let waiting = (0..s.actuators.len()).find(|a| {
        s.actuators[*a].job.is_some_and(|j| {
            j.id == write.id && j.stage == ClaimStage::Writing { write: write.write }
        })
    });
    if answered && waiting.is_none() {
        return false;
    }
    if accepted {
        check_invariants(setup, s, &write);
        apply_write(setup, s, &write);
    }
    match waiting.filter(|_| answered) {
        Some(actuator) => handle_write_response(setup, s, actuator, &write, accepted),
        None => accepted,
    }
}

fn apply_write(setup: &Setup, s: &mut State, write: &InFlightWrite) {
    let target = &mut s.sinks[write.sink as usize];
    target.overwrite_content(write.content);
    (target.token, target.stamp) = (write.token, Some(write.id));
    let accepted = &mut s.truth.accepted[write.sink as usize];
    *accepted = (*accepted).max(write.token);
    s.truth.landed[write.id.restore_epoch as usize][write.id.slot as usize] |= 1 << write.write;
    let action = setup.action_spec(write.id.slot);
    if action.cost > 0 && !action.surges {
        s.truth.down |= 1 << (write.id.slot as usize % ACTIONS_MAX);
        check_disruption(setup, s);
    }
}

fn check_invariants(setup: &Setup, s: &mut State, write: &InFlightWrite) {
    let (restore_epoch, slot, bit) = (
        write.id.restore_epoch as usize,
        write.id.slot as usize,
        1 << write.write,
    );
    s.broken.record_if(
        Invariant::I3,
        write.token < s.truth.accepted[write.sink as usize],
    );
    s.broken.record_if(
        Invariant::I6,
        s.truth.landed[restore_epoch][slot] & bit != 0
            || s.truth.absent[restore_epoch][slot] & bit != 0,
    );
    let entry = s.coordinator.entries[slot].filter(|e| e.id == write.id);
    let forgotten = s.coordinator.gates.is_none() && entry.is_none_or(|e| e.claim.is_none());
    s.broken.record_if(Invariant::I6, forgotten);
    s.broken
        .record_if(Invariant::I1, scope_has_new_holder(setup, s, write.id.slot));
    s.broken
        .record_if(Invariant::Stop, is_shown_stopped(setup, s));
    s.broken.record_if(
        Invariant::Withdrawn,
        s.truth.withdrawn[restore_epoch] & (1 << slot) != 0,
    );
    if is_undo(write.id.slot) {
        let parent = parent_of(write.id.slot);
        let target = s.sinks[write.sink as usize];
        let parents = target.stamp.is_some_and(|stamp| {
            stamp.slot == parent && stamp.restore_epoch == write.id.restore_epoch
        });
        s.broken.record_if(
            Invariant::Undo,
            !parents
                || content_after_parent_writes(setup, s, parent, write.sink)
                    != Some(target.content),
        );
    } else if setup.action_spec(write.id.slot).reverts {
        let has_changed_again = s.sinks[write.sink as usize].content != 0;
        s.broken.record_if(Invariant::Revert, has_changed_again);
    }
}

/// Returns true if one of the action's scopes is held by anything except the
/// action itself and its undo.
fn scope_has_new_holder(setup: &Setup, s: &State, slot: u8) -> bool {
    let scopes = setup.action_spec(slot).scopes;
    (0..SCOPES)
        .filter(|i| scopes & (1 << i) != 0)
        .any(|i| match s.coordinator.leases[i] {
            Some(LeaseHolder::Entry(holder)) => {
                holder as usize % ACTIONS_MAX != slot as usize % ACTIONS_MAX
            }
            Some(LeaseHolder::Other(_)) => true,
            None => false,
        })
}

/// Checks invariant I1: no two actions that may still take effect share a lease scope.
pub fn check_scopes_are_exclusive(setup: &Setup, s: &mut State) {
    let live = |slot: usize| {
        s.coordinator.entries[slot]
            .filter(may_take_effect)
            .map(|e: Entry| e.id.slot)
    };
    let mut broken = false;
    for one in (0..LEDGER_SLOTS).filter_map(live) {
        for other in (0..one as usize).filter_map(live) {
            broken |= setup.action_spec(one).scopes & setup.action_spec(other).scopes != 0;
        }
    }
    s.broken.record_if(Invariant::I1, broken);
}

fn handle_write_response(
    setup: &Setup,
    s: &mut State,
    actuator: usize,
    write: &InFlightWrite,
    accepted: bool,
) -> bool {
    let Some(mut job) = s.actuators[actuator].job else {
        return false;
    };
    if accepted {
        job.returned = s.sinks[write.sink as usize].version;
        if writes_of(setup, s, job.id.slot).count() > write.write as usize + 1 {
            send_write(setup, s, actuator, job, write.write + 1);
        } else {
            report_write_outcome(s, actuator, WriteOutcome::Applied { by_content: false });
        }
    } else if setup.bounds.retries && write.write == 0 {
        job.stage = ClaimStage::Refused;
        s.actuators[actuator].job = Some(job);
    } else if setup.rules.has(Rule::M2) {
        job.stage = ClaimStage::Proving;
        s.actuators[actuator].job = Some(job);
    } else {
        report_write_outcome(s, actuator, WriteOutcome::Absent);
    }
    true
}

/// The actuator stops waiting for an answer, or does not send a refused write again.
pub fn time_out(s: &mut State, actuator: usize) -> bool {
    match &mut s.actuators[actuator].job {
        Some(job)
            if matches!(
                job.stage,
                ClaimStage::Writing { .. } | ClaimStage::Refused | ClaimStage::ReadAgain { .. }
            ) =>
        {
            job.stage = ClaimStage::Proving;
            true
        }
        _ => false,
    }
}

/// Stores the outcome of the writes in the journal and reports it to the coordinator.
pub(super) fn report_write_outcome(s: &mut State, actuator: usize, verdict: WriteOutcome) {
    if let Some(job) = s.actuators[actuator].job.take() {
        let epoch = s.actuators[actuator].epoch;
        s.network.send(Message::Report {
            id: job.id,
            epoch,
            verdict,
        });
    }
}
