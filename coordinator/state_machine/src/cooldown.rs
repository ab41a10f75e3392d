//! Prevents two actions of the same kind on one service within the cooldown. It starts when the
//! earlier action is resolved (I5, [M11]).

use crate::agent_limits;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::action::RemediationKind;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::{STEPS_PER_HOUR_MAX, is_further_step};
use picket_core::time::Timestamp;

const fn is_unresolved(state: EntryState) -> bool {
    state.is_unresolved_claim() || matches!(state, EntryState::Observing)
}

/// Returns true if the transition ends the period in which a claimed action is unresolved or under
/// observation. That includes a move to Inconclusive, because no further result will arrive.
pub(crate) fn transition_starts_cooldown(from: EntryState, to: EntryState) -> bool {
    if is_planted(Fault::CooldownFromClaim) {
        return to == EntryState::Claimed;
    }
    is_unresolved(from) && !is_unresolved(to)
}

pub(crate) fn start(
    state: &mut State,
    agent: AgentKind,
    service: ServiceId,
    kind: RemediationKind,
) {
    agent_limits::start_cooldown(state, agent, &service, kind);
    let until = state.now().plus_ms(state.settings.limits.cooldown_ms);
    if state.cooldowns.len() >= state.settings.cooldowns_max {
        prune(state);
    }
    // Store the cooldown even if `cooldowns_max` is reached: dropping it would let the action
    // repeat too early (I5). No new permits are issued while the table is full.
    state
        .cooldowns
        .entry(service)
        .or_default()
        .insert(kind, until);
}

/// Returns when the cooldown that applies to the entry ends. While an earlier action of its kind on
/// the service is still unresolved, this is the largest timestamp.
pub(crate) fn ends_at(state: &State, entry: &Entry) -> Option<Timestamp> {
    let action = entry.view.work.action();
    let (service, kind) = (&action.service, action.kind());
    let is_it = |e: &Entry| {
        e.id() != entry.id()
            && !e.is_undo()
            && !e.is_step()
            && is_unresolved(e.view.state)
            && e.view.work.action().kind() == kind
            && e.view.work.action().service == *service
    };
    let unresolved = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .any(is_it)
        && !is_planted(Fault::CooldownFromClaim);
    if unresolved {
        return Some(Timestamp(i64::MAX));
    }
    let until = *state.cooldowns.get(service)?.get(&kind)?;
    let is_exempt = until > state.now()
        && state.rule_level() >= RuleLevel::NEXT_STEPS
        && is_next_step(
            state,
            entry,
            until.plus_ms(-state.settings.limits.cooldown_ms),
        );
    (!is_exempt).then_some(until)
}

/// Returns true if the entry continues the action that started a cooldown at `resolved_at`: that
/// action is still in effect, and the entry goes further for the same incident.
pub(crate) fn is_next_step(state: &State, entry: &Entry, resolved_at: Timestamp) -> bool {
    let action = entry.view.work.action();
    let settled = (resolved_at, EntryState::Settled);
    let is_previous = |e: &Entry| {
        let earlier = e.view.work.action();
        e.view.history.last() == Some(&settled)
            && !e.is_undo()
            && !e.is_step()
            && e.view.child.is_none()
            && state.is_for_incident(e, entry.agent(), &entry.view.proposal.incident)
            && earlier.service == action.service
            && is_further_step(&action.remediation, &earlier.remediation)
    };
    let hour_ago = state.now().plus_ms(-state.settings.hour_ms);
    let recent = state.clusters.get(entry.cluster()).into_iter();
    let steps = recent.flat_map(|book| &book.recent.acts).filter(|act| {
        act.at > hour_ago
            && act.service == action.service
            && act.remediation.kind() == action.kind()
    });
    steps.count() < STEPS_PER_HOUR_MAX && state.entries.values().any(is_previous)
}

/// Removes cooldowns that have ended.
pub(crate) fn prune(state: &mut State) {
    agent_limits::prune(state);
    let now = state.now();
    state.cooldowns.retain(|_, kinds| {
        kinds.retain(|_, until| *until > now);
        !kinds.is_empty()
    });
}
