//! STOP, the emergency stop: blocks all actions until an operator resumes.

use crate::plan::{self, Halt};
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{
    authority, fences, ledger, permitted, phase, restore_gate, second_offer, standing, taken,
};
use picket_core::coordination::StopView;
use picket_core::ids::{EntryId, Principal};
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::playbook::ApprovalEnd;

/// Sets STOP and starts a new stop epoch, which voids earlier approvals. Entries that were not
/// claimed are cancelled, and every agent moves to Observe. Every cluster's actuator must raise the
/// fences of its targets to a new token, above all tokens that were issued before.
pub(crate) fn set_stop(state: &mut State, who: &Principal, keep_undos: bool) -> Reply {
    // A second STOP cannot allow undos that the first one forbade, because its sender may not know
    // about that.
    let keep_undos =
        keep_undos && (!state.stop.set || state.stop.keep_undos || is_planted(Fault::StopLoosened));
    let record = taken::before_stop(state);
    state.stop.keep_undos = keep_undos;
    state.stop.set = true;
    state.stop.epoch += 1;
    state.stop.by = who.to_string();
    state.stop.released_by.clear();
    state.stop.fence_token = state.next_token();
    standing::end_where(state, ApprovalEnd::Stop, |_| true);
    let open: Vec<EntryId> = state.open.iter().cloned().collect();
    for id in open {
        let goes_on = keep_undos && state.entries.get(&id).is_some_and(|e| e.is_undo());
        if !goes_on && plan::interrupt(state, &id, Halt::Stop) {
            continue;
        }
        let Some(entry) = state.entries.get(&id).filter(|e| e.is_before_claim()) else {
            continue;
        };
        if goes_on {
            reissue_undo(state, &id);
        } else if !(is_planted(Fault::ClaimWithoutStopEpoch)
            && entry.view.state == EntryState::Permitted)
        {
            second_offer::cancel(state, &id);
        }
    }
    for agent in state.agent_names() {
        let because = format!("STOP by {who}");
        if is_planted(Fault::AssistSurvivesStop) {
            phase::demote(state, agent, Phase::Observe, &because);
        } else {
            phase::return_to_observe(state, agent, &because);
        }
    }
    // Only now, because STOP's own demotions would bar it.
    state.phases.taken = record;
    Reply::Done
}

/// Lets an undo continue under the new stop epoch, because STOP was set with `keep_undos`. It gets
/// new fencing tokens, because the targets now reject the old ones.
fn reissue_undo(state: &mut State, id: &EntryId) {
    let Some(mut entry) = state.entries.get(id).cloned() else {
        return;
    };
    let Some(expires_at) = entry.permit.as_ref().map(|p| p.expires_at) else {
        return;
    };
    for scope in entry.scopes() {
        state.leases.release_if_held_by(&scope, id);
    }
    permitted::issue_permit(state, &mut entry, false);
    if let Some(permit) = &mut entry.permit {
        permit.expires_at = expires_at;
    }
    state.entries.insert(id.clone(), entry);
    ledger::append_to_change_log(state, id);
}

/// Lifts STOP at an operator's request, if the operator was shown the current stop epoch. Agents
/// stay in Observe until they are promoted again, or [`taken::restore`] is used. After a restore this also ends the restore, and
/// is refused until the restore's conditions are met.
pub(crate) fn resume(state: &mut State, who: &Principal, shown: u64) -> Reply {
    if let Err(violation) = authority::check_shown_stop_epoch(state, shown) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    if !state.stop.set {
        return Reply::Done;
    }
    if let Err(refused) = restore_gate::end_restore_on_request(state) {
        return refused;
    }
    state.stop.set = false;
    state.stop.released_by = who.to_string();
    state.stop.keep_undos = false;
    Reply::Done
}

/// Returns the state of the emergency stop for the coordinator's status.
pub(crate) fn stop_view(state: &State) -> StopView {
    let open_claims = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| e.waits_for_fence() && !e.is_plan())
        .count() as u32;
    let (fences_confirmed, fences_missing) = fences::fenced_and_unfenced_clusters(state);
    let stopping = state.stop.set && (open_claims > 0 || !fences_missing.is_empty());
    let missing = taken::still_missing(state);
    let barred = taken::barred(state).filter(|_| !missing.is_empty());
    StopView {
        taken: missing,
        not_restorable: barred.map(String::from),
        open_claims,
        stopping,
        fences_confirmed,
        fences_missing,
        ..state.stop.clone()
    }
}
