//! Withdrawing an action that is allowed but will not be carried out.

use super::entries::{find_entry, transition};
use crate::id::Id;
use crate::invariant::Invariant;
use crate::ledger::{EntryState, Event};
use crate::rules::Rule;
use crate::setup::{Setup, is_undo};
use crate::state::State;

/// Handles a request to withdraw an action. `epoch` identifies the requesting actuator, which can
/// withdraw only a permitted action. `None` means that the agent withdraws its own action.
pub fn withdraw(setup: &Setup, s: &mut State, id: Id, epoch: Option<u8>) -> bool {
    let Some(entry) = find_entry(setup, s, id) else {
        return false;
    };
    let is_current = epoch.is_none_or(|epoch| epoch == s.coordinator.actuator_epoch);
    let open = match epoch {
        Some(_) => entry.state == EntryState::Permitted,
        None => entry.state.is_before_claim() && !is_undo(id.slot),
    };
    let claimed = entry.state == EntryState::Claimed && !setup.rules.has(Rule::WithdrawUnclaimed);
    if !(open || claimed) || (!is_current && setup.rules.has(Rule::WithdrawInOffice)) {
        return false;
    }
    s.broken.record_if(Invariant::Withdrawn, !is_current);
    s.truth.withdrawn[entry.id.restore_epoch as usize] |= 1 << id.slot;
    if open {
        return transition(setup, s, id.slot, Event::Cancel);
    }
    if let Some(entry) = &mut s.coordinator.entries[id.slot as usize] {
        entry.state = EntryState::Cancelled;
    }
    true
}
