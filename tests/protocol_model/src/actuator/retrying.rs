//! Sends a refused write again if only the status of its target has changed.

use super::ClaimStage;
use crate::message::Message;
use crate::rules::Rule;
use crate::setup::Setup;
use crate::state::State;
use crate::work::{unchanged_since, writes_of};

/// Takes the next step of a retry: first the read of the target, then the check of the epoch.
/// Anything may happen in between, and before the write arrives.
pub fn retry_refused_write(setup: &Setup, s: &mut State, actuator: usize) -> bool {
    let Some(mut job) = s.actuators[actuator].job else {
        return false;
    };
    let Some(write) = writes_of(setup, s, job.id.slot).next() else {
        return false;
    };
    let target = s.sinks[write.sink as usize];
    let is_unchanged = unchanged_since(s, write.sink, &job.before) && target.token <= job.token;
    let is_current = job.epoch == s.coordinator.actuator_epoch;
    job.stage = match job.stage {
        ClaimStage::Refused if is_unchanged || !setup.rules.has(Rule::RetryUnchanged) => {
            ClaimStage::ReadAgain {
                version: target.version,
            }
        }
        ClaimStage::ReadAgain { version }
            if is_current || !setup.rules.has(Rule::RetryCurrentEpoch) =>
        {
            s.network.send(Message::Write {
                id: job.id,
                write: 0,
                sink: write.sink,
                token: job.token,
                precondition: version,
                content: write.content,
            });
            ClaimStage::Writing { write: 0 }
        }
        _ => return false,
    };
    s.actuators[actuator].job = Some(job);
    true
}
