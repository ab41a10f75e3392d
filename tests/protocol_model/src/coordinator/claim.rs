//! Handles claims. An actuator claims a permit right before it writes, and the coordinator checks
//! all conditions once more.

use super::admission::{
    is_approved, is_blocked_by_stop, is_severe, is_workload_protected, needs_approval,
};
use super::entries::{find_entry, transition_with};
use super::limits::{
    FRESHNESS_TICKS, budget_allows, check_budget, cooldown_allows, has_unresolved_in_group,
    observer_report_is_fresh,
};
use super::{Claim, Entry, LeaseHolder, standing};
use crate::id::Id;
use crate::invariant::Invariant;
use crate::ledger::{EntryState, Event};
use crate::rules::Rule;
use crate::setup::{AutonomyPhase, PlaybookUse, SCOPES, Setup, TARGET_COUNT, is_undo};
use crate::sink::ObservedTargetState;
use crate::state::State;

/// Handles an actuator's request to execute a permitted entry.
pub fn handle_claim(
    setup: &Setup,
    s: &mut State,
    id: Id,
    epoch: u8,
    token: u8,
    before: [ObservedTargetState; TARGET_COUNT],
) -> bool {
    let Some(entry) =
        find_entry(setup, s, id).filter(|e| e.state == EntryState::Permitted && e.token == token)
    else {
        return false;
    };
    if epoch != s.coordinator.actuator_epoch || !is_claim_allowed(setup, s, &entry) {
        return false;
    }
    check_invariants(setup, s, &entry, id);
    if standing::is_playbook(setup, id.slot) {
        // The rate allows one run.
        standing::end(s, true);
    }
    s.truth.claimed_by[id.restore_epoch as usize][id.slot as usize] = epoch;
    let done = transition_with(setup, s, entry.id.slot, Event::Claim, |e| {
        e.claim = Some(Claim { epoch, before })
    });
    if setup.bounds.cooldowns && !setup.rules.has(Rule::M11) && !is_undo(id.slot) {
        s.coordinator.cooling |= 1 << setup.action_spec(id.slot).group;
    }
    done
}

fn holds_scopes(setup: &Setup, s: &State, slot: u8) -> bool {
    let wanted = setup.action_spec(slot).scopes;
    (0..SCOPES)
        .filter(|i| wanted & (1 << i) != 0)
        .all(|i| s.coordinator.leases[i] == Some(LeaseHolder::Entry(slot)))
}

/// Returns true if the conditions for the entry's permit still hold.
fn is_claim_allowed(setup: &Setup, s: &State, entry: &Entry) -> bool {
    let (slot, rules) = (entry.id.slot, setup.rules);
    let stop = !is_blocked_by_stop(setup, s, slot)
        && (!rules.has(Rule::M8) || entry.stop_epoch == s.coordinator.stop_epoch);
    let severe = if rules.has(Rule::M6) {
        is_severe(s, slot)
    } else {
        entry.severe_at_permit
    };
    let guarded = if rules.has(Rule::GuardAtClaim) {
        is_workload_protected(setup, s, slot)
    } else {
        entry.guarded_at_permit
    };
    let consent = is_undo(slot)
        || (s.coordinator.phases[setup.action_spec(slot).agent as usize] > AutonomyPhase::Observe
            && (!needs_approval(setup, s, slot, severe || guarded)
                || is_approved(setup, s, entry)));
    let young = is_undo(slot) || s.coordinator.clock - entry.evidence <= FRESHNESS_TICKS;
    stop && consent
        && young
        && (s.coordinator.attested
            || !standing::is_playbook(setup, slot)
            || !rules.has(Rule::TriggerAtClaim))
        && holds_scopes(setup, s, slot)
        && observer_report_is_fresh(setup, s, slot)
        && budget_allows(setup, s, slot)
        && cooldown_allows(setup, s, slot)
}

/// Checks the invariants against the ground truth.
fn check_invariants(setup: &Setup, s: &mut State, entry: &Entry, id: Id) {
    let slot = id.slot;
    let (clock, stop_epoch) = (s.coordinator.clock, s.coordinator.stop_epoch);
    check_budget(setup, s, slot);
    s.broken.record_if(
        Invariant::I8,
        s.truth.audited[id.restore_epoch as usize] & (1 << slot) == 0,
    );
    let twice = s.truth.claimed_by[id.restore_epoch as usize][slot as usize] != 0;
    let undo_allowed = is_undo(slot) && s.coordinator.keep_undos;
    s.broken.record_if(
        Invariant::Stop,
        is_undo(slot) && s.coordinator.stopped && s.truth.undos_withheld,
    );
    let stopped = (s.coordinator.stopped && !undo_allowed) || entry.stop_epoch != stop_epoch;
    s.broken.record_if(
        Invariant::I9,
        twice
            || stopped
            || entry.id.restore_epoch != id.restore_epoch
            || entry.state != EntryState::Permitted,
    );
    if setup.bounds.readings > 0 {
        s.broken.record_if(
            Invariant::I11,
            s.coordinator
                .facts
                .is_none_or(|f| clock - f.read_at > FRESHNESS_TICKS),
        );
    }
    if is_undo(slot) {
        return;
    }
    let agent = setup.action_spec(slot).agent as usize;
    let (phase, approved) = (
        s.coordinator.phases[agent],
        entry.approval == Some(stop_epoch),
    );
    let is_trusted = match setup.action_spec(slot).playbook {
        Some(used) => used == PlaybookUse::AsApproved && s.truth.standing && s.coordinator.attested,
        None => phase == AutonomyPhase::Autonomous && !setup.action_spec(slot).suggested,
    };
    let alone = is_trusted && !is_severe(s, slot);
    s.broken.record_if(
        Invariant::I7,
        phase == AutonomyPhase::Observe
            || !(alone || approved)
            || s.truth.consent[agent] != stop_epoch,
    );
    s.broken.record_if(
        Invariant::I12,
        setup.action_spec(slot).mitigates && !approved,
    );
    s.broken.record_if(
        Invariant::I13,
        s.truth.guarded & (1 << slot) != 0 && !approved,
    );
    s.broken.record_if(
        Invariant::I11,
        clock - entry.evidence_read_at > FRESHNESS_TICKS,
    );
    if setup.bounds.cooldowns {
        let cooling = s.truth.cooling & (1 << setup.action_spec(slot).group) != 0;
        s.broken.record_if(
            Invariant::I5,
            cooling || has_unresolved_in_group(setup, s, slot),
        );
    }
}
