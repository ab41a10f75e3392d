//! The standing approval of a playbook. It exists from the start, and its rate allows one run.

use crate::rules::Rule;
use crate::setup::{PlaybookUse, Setup, is_undo};
use crate::state::State;

#[must_use]
pub fn is_playbook(setup: &Setup, slot: u8) -> bool {
    !is_undo(slot) && setup.action_spec(slot).playbook.is_some()
}

/// Returns true if the coordinator lets this action of a playbook run without a person.
#[must_use]
pub fn covers(setup: &Setup, s: &State, slot: u8) -> bool {
    s.coordinator.standing
        && (setup.action_spec(slot).playbook == Some(PlaybookUse::AsApproved)
            || !setup.rules.has(Rule::StandingExact))
}

/// Ends the approval. Without its rule, the coordinator does not notice.
pub const fn end(s: &mut State, is_noticed: bool) {
    s.truth.standing = false;
    s.coordinator.standing &= !is_noticed;
}
