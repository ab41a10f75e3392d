//! Prevents two actions of the same kind on one service within the cooldown. It starts when the
//! earlier action is resolved (I5, [M11]).

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::action::RemediationKind;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ledger::EntryState;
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

pub(crate) fn start(state: &mut State, service: ServiceId, kind: RemediationKind) {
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

/// Returns when this kind of action is allowed on the service again. While an earlier one is still
/// unresolved, this is the largest timestamp.
pub(crate) fn ends_at(
    state: &State,
    service: &ServiceId,
    kind: RemediationKind,
    except: &EntryId,
) -> Option<Timestamp> {
    let is_it = |e: &Entry| {
        e.id() != except
            && !e.is_undo()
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
    state.cooldowns.get(service)?.get(&kind).copied()
}

/// Removes cooldowns that have ended.
pub(crate) fn prune(state: &mut State) {
    let now = state.now();
    state.cooldowns.retain(|_, kinds| {
        kinds.retain(|_, until| *until > now);
        !kinds.is_empty()
    });
}
