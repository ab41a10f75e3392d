//! The invariants and the states that must be reachable, as properties for the checker. Most
//! invariants are checked in the step that could violate them, and two after every step.

use crate::actuator::writing::check_scopes_are_exclusive;
use crate::coordinator::Entry;
use crate::invariant::Invariant;
use crate::ledger::EntryState;
use crate::setup::{LEDGER_SLOTS, Setup, undo_of};
use crate::state::State;
use stateright::Property;

macro_rules! holds {
    ($model:ty: $($invariant:ident),*) => {
        vec![$(Property::<$model>::always(Invariant::$invariant.as_str(), |_, s| !s.broken.has(Invariant::$invariant))),*]
    };
}
pub(crate) use holds;

/// Returns every invariant, and the states that the configuration must reach.
#[must_use]
pub fn all_properties(setup: &Setup) -> Vec<Property<Setup>> {
    let mut properties = holds!(
        Setup: I1, I2, I3, I4, I5, I6, I7, I8, I9, I10, I11, I12, I13, Stop, Undo, Withdrawn, Revert
    );
    properties.extend(setup.witnesses.iter().map(|w| w.property()));
    properties
}

/// Checks the invariants that depend on the whole state.
pub fn check_state(setup: &Setup, s: &mut State) {
    check_scopes_are_exclusive(setup, s);
    let broken = s
        .coordinator
        .entries
        .iter()
        .flatten()
        .any(|e| lacks_follow_up(s, e));
    s.broken.record_if(Invariant::I10, broken);
}

/// Returns true if an action took effect, but neither Picket nor a user follows up on it. This
/// violates invariant I10.
fn lacks_follow_up(s: &State, entry: &Entry) -> bool {
    let child = || {
        let place = undo_of(entry.id.slot) as usize;
        if place < LEDGER_SLOTS {
            s.coordinator.entries[place]
        } else {
            None
        }
    };
    let harm = entry.regressed && !entry.resolved;
    match entry.state {
        EntryState::Settled => {
            !entry.resolved
                && !entry.pages
                && (!entry.graded || (entry.regressed && child().is_none_or(ended_without_effect)))
        }
        EntryState::Undoing => {
            child().is_none_or(|c| !c.state.is_before_claim() && c.state != EntryState::Claimed)
        }
        EntryState::RolledBack => child().is_none_or(|c| {
            s.truth.landed[c.id.restore_epoch as usize][c.id.slot as usize] == 0 && !c.by_content
        }),
        EntryState::UndoFailed | EntryState::Inconclusive => false,
        _ => harm,
    }
}

const fn ended_without_effect(undo: Entry) -> bool {
    matches!(
        undo.state,
        EntryState::Denied | EntryState::Expired | EntryState::Cancelled | EntryState::Failed
    )
}
