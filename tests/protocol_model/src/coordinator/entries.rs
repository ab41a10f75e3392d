//! State changes of entries, with their effects on budget, cooldown, scopes and the parent entry.

use super::admission::is_workload_protected;
use super::{Entry, LeaseHolder};
use crate::id::Id;
use crate::invariant::Invariant;
use crate::ledger::{EntryState, Event, state_after};
use crate::rules::Rule;
use crate::setup::{SCOPES, Setup, is_undo, parent_of};
use crate::state::State;

/// Number of fencing tokens reserved for each restore epoch. Leases get even tokens, and an
/// actuator uses the next odd one to block delayed writes under that lease.
pub const TOKENS_PER_RESTORE: u8 = 32;

/// Creates a ledger entry that has no approval, permit or claim yet.
#[must_use]
pub const fn new_entry(id: Id, state: EntryState) -> Entry {
    Entry {
        id,
        state,
        token: 0,
        stop_epoch: 0,
        approval: None,
        severe_at_permit: false,
        guarded_at_permit: false,
        evidence: 0,
        evidence_read_at: 0,
        claim: None,
        landed: 0,
        by_content: false,
        fenced: false,
        share_returned: false,
        graded: false,
        regressed: false,
        resolved: false,
        pages: false,
    }
}

/// Returns the entry that currently has this id.
#[must_use]
pub fn find_entry(setup: &Setup, s: &State, id: Id) -> Option<Entry> {
    s.coordinator.entries[id.slot as usize]
        .filter(|e| e.id.is_indistinguishable_from(id, setup.rules))
}

/// Returns true if the entry is permitted, or if its writes may still reach their targets.
#[must_use]
pub const fn may_take_effect(entry: &Entry) -> bool {
    matches!(entry.state, EntryState::Permitted) || (entry.claim.is_some() && !entry.fenced)
}

/// Returns true if the entry still needs the leases on its scopes.
fn keeps_scopes(setup: &Setup, entry: &Entry) -> bool {
    match entry.state {
        EntryState::Permitted
        | EntryState::Claimed
        | EntryState::Undoing
        | EntryState::UndoFailed
        | EntryState::Observing => true,
        EntryState::Indeterminate if setup.rules.has(Rule::M12) => true,
        _ => is_waiting_for_fence(setup, entry),
    }
}

/// Returns true if the entry was claimed and no raised fencing token rules out delayed writes yet.
/// Until then, it keeps its leases and its disruption budget.
#[must_use]
pub const fn is_waiting_for_fence(setup: &Setup, entry: &Entry) -> bool {
    setup.rules.has(Rule::Succession) && entry.claim.is_some() && !entry.fenced
}

/// Returns true if the coordinator counts the entry's pods as reserved.
#[must_use]
pub fn reserves_budget(setup: &Setup, entry: &Entry) -> bool {
    let inherited = matches!(entry.state, EntryState::Undoing | EntryState::UndoFailed)
        || is_undo(entry.id.slot);
    if entry.share_returned || (inherited && !setup.rules.has(Rule::M14Budget)) {
        return false;
    }
    entry.state.holds_budget_reservation() || is_waiting_for_fence(setup, entry)
}

/// Returns true if the scopes of `slot` are free, or held by the entry `heir_of`, from which `slot`
/// inherits them.
#[must_use]
pub fn scopes_free(setup: &Setup, s: &State, slot: u8, heir_of: Option<u8>) -> bool {
    let wanted = setup.action_spec(slot).scopes;
    (0..SCOPES)
        .filter(|i| wanted & (1 << i) != 0)
        .all(|i| match s.coordinator.leases[i] {
            None => true,
            Some(LeaseHolder::Entry(holder)) => Some(holder) == heir_of,
            Some(LeaseHolder::Other(_)) => false,
        })
}

/// Returns the next fencing token of this restore epoch.
pub fn next_token(setup: &Setup, s: &mut State) -> u8 {
    s.coordinator.tokens += 1;
    let restore_epoch = if setup.rules.has(Rule::M13Epochs) {
        s.coordinator.restore_epoch
    } else {
        0
    };
    restore_epoch * TOKENS_PER_RESTORE + 2 * s.coordinator.tokens
}

/// Takes the scopes and issues the permit. The caller has checked that the scopes are free.
pub fn issue_permit(setup: &Setup, s: &mut State, entry: &mut Entry) {
    let token = next_token(setup, s);
    entry.token = token;
    if is_undo(entry.id.slot)
        && let Some(parent) = &mut s.coordinator.entries[parent_of(entry.id.slot) as usize]
    {
        // The original action keeps the undo's share if the undo fails.
        parent.share_returned = false;
    }
    entry.stop_epoch = s.coordinator.stop_epoch;
    entry.severe_at_permit =
        s.coordinator.severe & (1 << (entry.id.slot as usize % crate::setup::ACTIONS_MAX)) != 0;
    entry.guarded_at_permit = is_workload_protected(setup, s, entry.id.slot);
    for scope in 0..SCOPES {
        if setup.action_spec(entry.id.slot).scopes & (1 << scope) != 0 {
            grant_lease(s, scope, LeaseHolder::Entry(entry.id.slot), token);
        }
    }
}

pub fn grant_lease(s: &mut State, scope: usize, holder: LeaseHolder, token: u8) {
    s.broken
        .record_if(Invariant::I2, s.truth.granted[scope] >= token);
    s.truth.granted[scope] = token;
    s.coordinator.leases[scope] = Some(holder);
}

/// Applies an event to an entry. If the transition table has no such row, returns `false` and
/// records a violation of I6.
pub fn transition(setup: &Setup, s: &mut State, slot: u8, event: Event) -> bool {
    transition_with(setup, s, slot, event, |_| {})
}

/// Same as [`transition`]; `edit` also changes other fields of the entry.
pub fn transition_with(
    setup: &Setup,
    s: &mut State,
    slot: u8,
    event: Event,
    edit: impl FnOnce(&mut Entry),
) -> bool {
    let Some(mut entry) = s.coordinator.entries[slot as usize] else {
        return false;
    };
    let Some(to) = state_after(entry.state, event) else {
        s.broken.record_if(Invariant::I6, true);
        return false;
    };
    let before = entry;
    edit(&mut entry);
    entry.state = to;
    entry.share_returned &= to.is_unresolved();
    s.coordinator.entries[slot as usize] = Some(entry);
    start_cooldown_if_resolved(setup, s, &before, &entry);
    if is_undo(slot) {
        update_parent(setup, s, parent_of(slot), to);
    }
    release_resources(setup, s, slot, reserves_budget(setup, &before));
    true
}

const fn is_open_claim(state: EntryState) -> bool {
    state.is_unresolved() || matches!(state, EntryState::Observing)
}

/// Starts the cooldown of the action's group when the action is no longer executing or being
/// graded.
fn start_cooldown_if_resolved(setup: &Setup, s: &mut State, before: &Entry, after: &Entry) {
    let bit = 1 << setup.action_spec(after.id.slot).group;
    if setup.bounds.cooldowns
        && !is_undo(after.id.slot)
        && is_open_claim(before.state)
        && !is_open_claim(after.state)
    {
        s.truth.cooling |= bit;
        if setup.rules.has(Rule::M11) {
            s.coordinator.cooling |= bit;
        }
    }
}

/// Releases the leases and the disruption budget that an entry no longer needs.
pub fn release_resources(setup: &Setup, s: &mut State, slot: u8, reserved: bool) {
    let Some(entry) = s.coordinator.entries[slot as usize] else {
        return;
    };
    if reserved
        && !reserves_budget(setup, &entry)
        && entry.claim.is_some()
        && setup.action_spec(slot).cost > 0
        && setup.bounds.readings > 0
    {
        s.coordinator.releases += 1;
    }
    if keeps_scopes(setup, &entry) {
        return;
    }
    let heir = if is_undo(slot) {
        Some(parent_of(slot))
    } else {
        None
    };
    let heir = heir
        .filter(|p| s.coordinator.entries[*p as usize].is_some_and(|p| p.state.is_unresolved()))
        .map(LeaseHolder::Entry);
    for lease in &mut s.coordinator.leases {
        if *lease == Some(LeaseHolder::Entry(slot)) {
            *lease = heir;
        }
    }
}

/// Updates the state of the original action with the result of its undo.
fn update_parent(setup: &Setup, s: &mut State, parent: u8, child: EntryState) {
    let ended = matches!(
        child,
        EntryState::Denied
            | EntryState::Expired
            | EntryState::Cancelled
            | EntryState::Failed
            | EntryState::Indeterminate
    );
    match &mut s.coordinator.entries[parent as usize] {
        Some(settled) if settled.state == EntryState::Settled => {
            settled.pages |= ended && setup.rules.has(Rule::LateHarmPages);
            return;
        }
        Some(undone) if undone.state == EntryState::Undoing => {}
        _ => return,
    }
    if child == EntryState::Observing {
        transition(setup, s, parent, Event::ChildApplied);
    } else if ended && setup.rules.has(Rule::M14End) {
        transition(setup, s, parent, Event::ChildEnded);
    }
}
