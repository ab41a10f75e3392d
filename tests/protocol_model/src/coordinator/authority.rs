//! Registers actuators and observers, promotes agents, and stores the cluster state that observers
//! report.

use super::admission::is_stop_enforced;
use crate::message::ObserverReport;
use crate::rules::Rule;
use crate::setup::{AutonomyPhase, Setup};
use crate::state::State;

/// Number of actuator epochs reserved for each restore epoch, so that epochs after a restore are
/// higher than all earlier ones.
const ACTUATOR_EPOCHS_PER_RESTORE: u8 = 16;

/// Registers a new current actuator and returns its epoch, which encodes the restore epoch.
pub fn register_actuator(setup: &Setup, s: &mut State) -> u8 {
    s.coordinator.actuator_epochs += 1;
    let restore_epoch = if setup.rules.has(Rule::M13Epochs) {
        s.coordinator.restore_epoch
    } else {
        0
    };
    s.coordinator.actuator_epoch =
        restore_epoch * ACTUATOR_EPOCHS_PER_RESTORE + s.coordinator.actuator_epochs;
    s.coordinator.actuator_epoch
}

/// Returns the next observer epoch.
pub const fn register_observer(s: &mut State) -> u8 {
    s.coordinator.observer_epoch += 1;
    s.coordinator.observer_epoch
}

/// Handles a user's request to promote an agent to the next autonomy phase. Has no effect while
/// STOP is set.
pub fn promote(setup: &Setup, s: &mut State, agent: u8, to: AutonomyPhase, stop_epoch: u8) -> bool {
    let phase = s.coordinator.phases[agent as usize];
    let one_step = matches!(
        (phase, to),
        (AutonomyPhase::Observe, AutonomyPhase::Assist)
            | (AutonomyPhase::Assist, AutonomyPhase::Autonomous)
    );
    let void = stop_epoch != s.coordinator.stop_epoch && setup.rules.has(Rule::M7);
    if is_stop_enforced(setup, s) || void || !one_step {
        return false;
    }
    s.coordinator.phases[agent as usize] = to;
    s.truth.consent[agent as usize] = stop_epoch;
    true
}

/// Stores the cluster state that an observer reported, unless a newer report is already stored.
pub fn store_observer_report(setup: &Setup, s: &mut State, mut facts: ObserverReport) -> bool {
    let order = (facts.epoch, facts.seq);
    if order > (s.truth.newest.0, s.truth.newest.1) {
        s.truth.newest = (facts.epoch, facts.seq, facts.foreign);
    }
    let older = s
        .coordinator
        .facts
        .is_some_and(|known| (known.epoch, known.seq) >= order);
    if older && setup.rules.has(Rule::M9Order) {
        return false;
    }
    if !setup.rules.has(Rule::M9Echo) {
        (facts.echo, facts.releases) = (s.coordinator.clock, s.coordinator.releases);
    }
    s.coordinator.facts = Some(facts);
    let complete = facts.rolled_out & super::limits::observed_action_bits(s);
    for entry in s.coordinator.entries.iter_mut().flatten() {
        if complete & (1 << entry.id.slot) != 0 && !entry.share_returned {
            entry.share_returned = true;
            s.coordinator.releases += 1;
        }
    }
    true
}
