//! Expires entries, leases and other deadlines by the replicated clock.

use crate::plan::{self, Halt};
use crate::state::State;
use crate::{
    approval_wait, cooldown, denials, hold, investigator, lasting, lease, ledger, obstacles, phase,
    playbook, preview, second_admin, second_offer, steering,
};
use picket_core::ids::EntryId;
use picket_core::ledger::{EntryState, LedgerEvent};

/// Expires everything whose deadline has passed. Runs before every command.
pub(crate) fn expire_overdue(state: &mut State) {
    let now = state.now();
    lease::expire(state);
    phase::expire_unjudged_diagnoses(state);
    lasting::count_due(state);
    second_admin::expire(state);
    hold::expire(state);
    steering::expire_mutes(state);
    let starvation_ms = state.settings.starvation_ms;
    state.waiting.expire(now, starvation_ms);
    let over: Vec<EntryId> = state
        .deadlines
        .iter()
        .take_while(|(at, _)| *at <= now)
        .map(|(_, id)| id.clone())
        .collect();
    // Expire entries in ledger order rather than by deadline, so that a tiny difference between two
    // deadlines does not change the order.
    let over: std::collections::BTreeSet<EntryId> = over.into_iter().collect();
    for id in over {
        // Expiring an undo may have changed the original action's entry, so check the deadline
        // again.
        let Some(at) = state
            .entries
            .get(&id)
            .filter(|e| {
                ledger::expires_at(state, e.view.state, e.view.deadline).is_some_and(|d| d <= now)
            })
            .map(|e| e.view.state)
        else {
            continue;
        };
        if preview::skip_check(state, &id)
            || investigator::end_wait(state, &id)
            || approval_wait::ask_agent_again(state, &id)
            || plan::interrupt(state, &id, Halt::Deadline)
        {
            continue;
        }
        if let Some(until) = obstacles::extended_deadline(state, &id) {
            ledger::set_deadline(state, &id, Some(until));
            ledger::append_to_change_log(state, &id);
            continue;
        }
        let event = match at {
            EntryState::Queued
            | EntryState::AwaitingApproval
            | EntryState::Approved
            | EntryState::Permitted => LedgerEvent::Expire,
            EntryState::Claimed => LedgerEvent::CannotTell,
            EntryState::Observing => LedgerEvent::GradedInconclusive,
            _ => continue,
        };
        let _ = ledger::transition(state, &id, event);
    }
}

/// Removes records whose retention period has passed. No decision depends on when they are removed,
/// so this runs only on ticks.
pub(crate) fn prune_old_records(state: &mut State) {
    let (now, retention_ms, episode_ms) = (
        state.now(),
        state.settings.request_retention_ms,
        state.settings.episode_ms,
    );
    state.dedupe.prune(now, retention_ms);
    cooldown::prune(state);
    denials::prune(state);
    second_offer::prune(state);
    steering::prune(state);
    playbook::prune(state);
    crate::restrictions::prune(state);
    state.phases.prune(now, episode_ms);
}
