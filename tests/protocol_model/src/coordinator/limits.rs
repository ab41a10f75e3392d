//! Checks the disruption budget, cooldowns and the age of observer reports, both as the coordinator
//! sees them and against the ground truth.

use super::entries::reserves_budget;
use crate::invariant::Invariant;
use crate::ledger::EntryState;
use crate::rules::Rule;
use crate::setup::{ACTIONS_MAX, Setup, is_undo, parent_of, undo_of};
use crate::state::State;

/// How many clock ticks an agent's evidence and an observer's report stay valid.
pub const FRESHNESS_TICKS: u8 = 1;

fn has_budget_reservation(setup: &Setup, s: &State, act: u8) -> bool {
    [act, undo_of(act)].iter().any(|slot| {
        s.coordinator.entries[*slot as usize].is_some_and(|e| reserves_budget(setup, &e))
    })
}

/// Returns the actions with a budget reservation, as bits.
#[must_use]
pub fn reserved_action_bits(setup: &Setup, s: &State) -> u8 {
    (0..setup.acts.len() as u8)
        .filter(|a| has_budget_reservation(setup, s, *a))
        .fold(0, |bits, a| bits | 1 << a)
}

/// Returns the actions that are applied and wait for their grade, as bits.
#[must_use]
pub fn observed_action_bits(s: &State) -> u8 {
    let actions = s.coordinator.entries[..ACTIONS_MAX].iter().flatten();
    actions
        .filter(|e| e.state == EntryState::Observing)
        .fold(0, |bits, e| bits | 1 << e.id.slot)
}

/// Returns the number of pods that the actions in `bits` take down.
fn pods_taken_down(setup: &Setup, bits: u8) -> u8 {
    (0..setup.acts.len())
        .filter(|a| bits & (1 << a) != 0)
        .map(|a| setup.acts[a].cost)
        .sum()
}

const fn without_action(bits: u8, slot: u8) -> u8 {
    bits & !(1 << (slot as usize % ACTIONS_MAX))
}

/// Returns true if the disruption budget, as the coordinator sees it, has room for the action.
/// Always true for an undo.
#[must_use]
pub fn budget_allows(setup: &Setup, s: &State, slot: u8) -> bool {
    is_undo(slot) || fits_budget(setup, s, slot)
}

fn fits_budget(setup: &Setup, s: &State, slot: u8) -> bool {
    let cost = setup.action_spec(slot).cost;
    let counted = s
        .coordinator
        .facts
        .filter(|_| !setup.action_spec(slot).surges);
    let others = counted.map_or(0, |f| f.others);
    cost == 0
        || pods_taken_down(setup, without_action(reserved_action_bits(setup, s), slot))
            + others
            + cost
            <= setup.budget
}

/// Returns true if the budget allows a permit for a queued undo. This check is needed only if the
/// original action has finished or has returned its share.
#[must_use]
pub fn can_permit_undo(setup: &Setup, s: &State, undo: u8) -> bool {
    let needs_share = s.coordinator.entries[parent_of(undo) as usize].is_some_and(|e| {
        (e.state == EntryState::Settled && setup.rules.has(Rule::LateUndoAsksAgain))
            || (e.share_returned && setup.rules.has(Rule::UndoWaitsForShare))
    });
    !needs_share || (is_report_newer_than_budget_release(setup, s) && fits_budget(setup, s, undo))
}

/// Checks invariant I4 (the disruption budget). Adds up the pods that Picket has reserved or taken
/// down, the pods that others had taken down according to the newest observer report, and the pods
/// for this action. An action that surges is checked only against Picket's open actions.
pub fn check_budget(setup: &Setup, s: &mut State, slot: u8) {
    let cost = setup.action_spec(slot).cost;
    if cost > 0 && !is_undo(slot) {
        let (down, others) = if setup.action_spec(slot).surges {
            (s.truth.down & observed_action_bits(s), 0)
        } else {
            (s.truth.down, s.truth.newest.2)
        };
        let own = pods_taken_down(
            setup,
            without_action(reserved_action_bits(setup, s) | down, slot),
        );
        s.broken
            .record_if(Invariant::I4, own + others + cost > setup.budget);
    }
}

/// Checks invariant I4 (the disruption budget) when pods go down. Counts all pods that are reserved
/// or down.
pub fn check_disruption(setup: &Setup, s: &mut State) {
    let own = pods_taken_down(setup, reserved_action_bits(setup, s) | s.truth.down);
    s.broken.record_if(Invariant::I4, own > setup.budget);
}

/// Returns true if the newest observer report is recent and, except for an undo, was read after
/// disruption budget was last released.
#[must_use]
pub fn observer_report_is_fresh(setup: &Setup, s: &State, slot: u8) -> bool {
    if setup.bounds.readings == 0 {
        return true;
    }
    let Some(facts) = s.coordinator.facts else {
        return false;
    };
    s.coordinator.clock - facts.echo <= FRESHNESS_TICKS
        && (is_undo(slot) || is_report_newer_than_budget_release(setup, s))
}

/// Returns true if the newest observer report was read after disruption budget was last released,
/// or if this configuration does not require that.
#[must_use]
pub fn is_report_newer_than_budget_release(setup: &Setup, s: &State) -> bool {
    let read_after = s
        .coordinator
        .facts
        .is_some_and(|f| f.releases == s.coordinator.releases);
    setup.bounds.readings == 0 || !setup.rules.has(Rule::M10) || read_after
}

/// Returns true if no other action in the same cooldown group is unresolved or was resolved
/// recently.
#[must_use]
pub fn cooldown_allows(setup: &Setup, s: &State, slot: u8) -> bool {
    if !setup.bounds.cooldowns || is_undo(slot) {
        return true;
    }
    let free = s.coordinator.cooling & (1 << setup.action_spec(slot).group) == 0;
    free && (!setup.rules.has(Rule::M11) || !has_unresolved_in_group(setup, s, slot))
}

/// Returns true if another action in the same cooldown group was claimed and is not resolved.
#[must_use]
pub fn has_unresolved_in_group(setup: &Setup, s: &State, slot: u8) -> bool {
    let open =
        |e: crate::coordinator::Entry| e.state.is_unresolved() || e.state == EntryState::Observing;
    (0..setup.acts.len() as u8)
        .filter(|a| *a != slot && setup.action_spec(*a).group == setup.action_spec(slot).group)
        .any(|a| s.coordinator.entries[a as usize].is_some_and(open))
}
