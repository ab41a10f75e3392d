//! Leases. A scope has at most one lease (I1), and its tokens only increase (I2).
//!
//! The scopes acquired in one command form one lease, which is renewed, released and preempted as a
//! whole. All lookups use an index, so a command takes the same time with ten leases as with a
//! hundred thousand.

use crate::data::leases::{Lease, LeaseHolder, LeaseId, LeaseTerms};
use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::scope::{FencingToken, Scope};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns true while an entry needs its lease: while it is permitted, while the result of its
/// action is unknown [M12], and while a delayed write may still reach the target, even if an
/// operator has resolved the entry.
pub(crate) fn is_needed_by(state: &State, entry: &Entry) -> bool {
    let at = entry.view.state;
    matches!(at, EntryState::Permitted)
        || at.is_unresolved_claim()
        || (state.settings.lease_through_observing && matches!(at, EntryState::Observing))
        || entry.waits_for_fence()
}

/// Leases the scopes to a holder with new fencing tokens. The caller has checked that they are
/// free.
pub(crate) fn grant(
    state: &mut State,
    holder: LeaseHolder,
    scopes: &[Scope],
    terms: LeaseTerms,
) -> BTreeMap<Scope, FencingToken> {
    let mut taken = Vec::with_capacity(scopes.len());
    for scope in scopes {
        let last = state.leases.last_token(scope);
        let token = next_token(state, last);
        if last.is_some_and(|last| last >= token) {
            state.count_violation(Invariant::I2);
        }
        taken.push((scope.clone(), token));
    }
    let Some((_, first)) = taken.first() else {
        return BTreeMap::new();
    };
    let id = first.0;
    let tokens = taken.iter().cloned().collect();
    state.leases.insert(
        id,
        Arc::new(Lease {
            holder,
            scopes: taken,
            terms,
            preempt_at: None,
        }),
    );
    tokens
}

fn next_token(state: &mut State, last: Option<FencingToken>) -> FencingToken {
    match last {
        Some(last) if is_planted(Fault::TokenNotRaised) => last,
        _ => state.next_token(),
    }
}

/// Returns the expiry and preemption protection for a new lease held by a ledger entry.
pub(crate) fn terms_for_entry(state: &State, starved: bool) -> LeaseTerms {
    let now = state.now();
    LeaseTerms {
        expires_at: now.plus_ms(state.settings.lease_ttl_ms),
        ttl_ms: state.settings.lease_ttl_ms,
        priority: 0,
        protected_until: starved.then(|| now.plus_ms(state.settings.permit_ttl_ms)),
        offered: None,
    }
}

/// Gives new tokens to all leases after a restore, because higher tokens may have been issued after
/// the backup was taken (I2). External clients do not know the new tokens, so their leases expire.
pub(crate) fn reissue_tokens(state: &mut State) {
    let held: Vec<LeaseId> = state.leases.iter().map(|(id, _)| id).collect();
    let held: Vec<Lease> = held
        .into_iter()
        .filter_map(|id| state.leases.remove(id))
        .collect();
    for Lease {
        holder,
        scopes,
        terms,
        ..
    } in held
    {
        let scopes: Vec<Scope> = scopes.into_iter().map(|(scope, _)| scope).collect();
        let tokens = grant(
            state,
            holder.clone(),
            &scopes,
            LeaseTerms {
                offered: None,
                ..terms
            },
        );
        if let LeaseHolder::Entry(id) = holder
            && let Some(entry) = state.entries.get_mut(&id)
        {
            entry.view.tokens = tokens;
        }
    }
}

/// Removes the expired leases of external clients, and extends those of ledger entries.
pub(crate) fn expire(state: &mut State) {
    let now = state.now();
    let prolonged = now.plus_ms(state.settings.lease_ttl_ms);
    while let Some((_, id)) = state.leases.first_expiry().filter(|(at, _)| *at <= now) {
        match state.leases.get(id).map(Lease::is_held_by_automation) {
            Some(false) => state.leases.set_expiry(id, prolonged),
            _ => drop(state.leases.remove(id)),
        }
    }
}
