//! Finds out what happened to an unanswered write. The action id stamped on the target proves that
//! the write took effect ("landed"); a raised fencing token proves that it never will.

use super::writing::report_write_outcome;
use super::{ClaimStage, JournaledClaim};
use crate::id::Id;
use crate::invariant::Invariant;
use crate::message::{Message, WriteOutcome};
use crate::rules::Rule;
use crate::setup::Setup;
use crate::state::State;
use crate::work::{WriteEvidence, read_targets, unchanged_since, writes_of};

const fn applied_verdict(seen: WriteEvidence) -> WriteOutcome {
    WriteOutcome::Applied {
        by_content: seen.by_content,
    }
}

/// Returns the verdict once a raised fencing token rules out further writes. `landed` is a bitmask
/// of the writes that took effect.
const fn write_outcome_after_fencing(landed: u8) -> WriteOutcome {
    if landed == 0 {
        WriteOutcome::Absent
    } else {
        WriteOutcome::CannotTell {
            landed,
            rest_absent: true,
        }
    }
}

/// Reads the targets to find out which writes took effect. If one is missing, asks the target to
/// raise its fencing token, so that the write cannot take effect later.
pub fn determine_write_outcome(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    let Some(mut job) = s.actuators[actuator]
        .job
        .filter(|j| j.stage == ClaimStage::Proving)
    else {
        return false;
    };
    let seen = read_targets(setup, s, job.id);
    let Some(missing) = seen.missing else {
        report_write_outcome(s, actuator, applied_verdict(seen));
        return true;
    };
    if !setup.rules.has(Rule::M1) || (seen.landed != 0 && !setup.rules.has(Rule::LaterWriteFence)) {
        report_write_outcome(s, actuator, write_outcome_after_fencing(seen.landed));
        return true;
    }
    let Some((sink, precondition)) = fencing_request_precondition(setup, s, &job, missing) else {
        // Another writer has replaced the content that the previous write left, so this write can
        // no longer take effect. Whether it did before is unknown.
        report_write_outcome(
            s,
            actuator,
            WriteOutcome::CannotTell {
                landed: seen.landed,
                rest_absent: false,
            },
        );
        return true;
    };
    job.stage = ClaimStage::Fencing {
        landed: seen.landed,
        sink,
        precondition,
        again: false,
    };
    s.actuators[actuator].job = Some(job);
    s.network.send(Message::Fence {
        id: job.id,
        sink,
        token: job.token + 1,
        precondition,
    });
    true
}

/// Returns the target and the version that the missing write would replace: the version before the
/// claim, or the one that the previous write left if its content is still there.
fn fencing_request_precondition(
    setup: &Setup,
    s: &State,
    job: &JournaledClaim,
    missing: u8,
) -> Option<(u8, u8)> {
    let sink = writes_of(setup, s, job.id.slot).nth(missing as usize)?.sink;
    let target = s.sinks[sink as usize];
    match writes_of(setup, s, job.id.slot)
        .take(missing as usize)
        .filter(|w| w.sink == sink)
        .last()
    {
        None => Some((sink, job.before[sink as usize].version)),
        Some(left) => (target.content == left.content).then_some((sink, target.version)),
    }
}

/// Delivers a request to raise a target's fencing token. The response reaches the actuator if
/// `answered` is true.
pub fn deliver_fencing_request(
    setup: &Setup,
    s: &mut State,
    id: Id,
    sink: u8,
    token: u8,
    precondition: u8,
    answered: bool,
) -> bool {
    let accepted = s.sinks[sink as usize].accepts(setup.rules, token, precondition);
    let asked = |stage: ClaimStage| {
        matches!(stage, ClaimStage::Fencing { sink: s, precondition: p, .. }
            if (s, p) == (sink, precondition))
    };
    let waiting = (0..s.actuators.len()).find(|a| {
        s.actuators[*a]
            .job
            .is_some_and(|j| j.id == id && asked(j.stage))
    });
    if answered && waiting.is_none() {
        return false;
    }
    if accepted {
        s.broken
            .record_if(Invariant::I3, token < s.truth.accepted[sink as usize]);
        let target = &mut s.sinks[sink as usize];
        (target.token, target.version) = (token, target.version + 1);
        s.truth.accepted[sink as usize] = s.truth.accepted[sink as usize].max(token);
    }
    match waiting.filter(|_| answered) {
        Some(actuator) => handle_fencing_response(setup, s, actuator, sink, accepted),
        None => accepted,
    }
}

fn handle_fencing_response(
    setup: &Setup,
    s: &mut State,
    actuator: usize,
    sink: u8,
    accepted: bool,
) -> bool {
    let Some(mut job) = s.actuators[actuator].job else {
        return false;
    };
    let ClaimStage::Fencing { landed, again, .. } = job.stage else {
        return false;
    };
    if accepted {
        report_write_outcome(s, actuator, write_outcome_after_fencing(landed));
        return true;
    }
    // The target has changed, possibly by the write itself.
    let seen = read_targets(setup, s, job.id);
    if seen.missing.is_none() {
        report_write_outcome(s, actuator, applied_verdict(seen));
    } else if seen.landed != landed {
        job.stage = ClaimStage::Proving;
        s.actuators[actuator].job = Some(job);
    } else if setup.bounds.generation
        && !again
        && landed == 0
        && unchanged_since(s, sink, &job.before)
    {
        // The generation is unchanged, so the write has not taken effect. Raising the fencing token
        // on the current version ensures that it never will.
        let precondition = s.sinks[sink as usize].version;
        job.stage = ClaimStage::Fencing {
            landed,
            sink,
            precondition,
            again: true,
        };
        s.actuators[actuator].job = Some(job);
        s.network.send(Message::Fence {
            id: job.id,
            sink,
            token: job.token + 1,
            precondition,
        });
    } else {
        report_write_outcome(
            s,
            actuator,
            WriteOutcome::CannotTell {
                landed,
                rest_absent: false,
            },
        );
    }
    true
}
