//! The rules for Picket's own model. They exist from [`RuleLevel::INVESTIGATOR`] on, and none of
//! them permits anything.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::{admission, ledger, obstacles, origin, phase, preview, propose};
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Violation};
use picket_core::phase::Phase;
use picket_core::rules::Ruled;

/// The agent ends a wait for the model after 45 s. This covers an agent that does not.
pub(crate) const MODEL_WAIT_TTL_MS: i64 = 60_000;

/// Returns false if the proposal would reach a person or be denied, because neither may wait for a
/// model. A preview may turn it into a pull request, so [`wait_after_preview`] decides in that case.
pub(crate) fn would_run_unattended(state: &State, entry: &Entry, rules: Option<&Ruled>) -> bool {
    let proposal = &entry.view.proposal;
    if state.rule_level() < RuleLevel::INVESTIGATOR || state.stop.set || proposal.replay {
        return false;
    }
    let broken = admission::limit_violations(state, entry);
    (broken.is_empty() || obstacles::will_pass(state, entry, &broken))
        && propose::check_user_rules(state, proposal, rules).is_none()
        && propose::check_duplicate(state, entry).is_none()
        && phase::effective_phase(state, entry) != Phase::Observe
        && !admission::lacks_approval(state, entry)
        && !preview::is_needed(state, entry)
}

/// Marks a new entry that a model must judge, unless its preview sends it to a person.
pub(crate) fn wait_after_preview(state: &State, entry: &mut Entry) {
    entry.view.proposal.awaits_model =
        state.rule_level() >= RuleLevel::JUDGED_PREVIEWS && preview::is_needed(state, entry);
}

/// Returns true if an entry that has just got its preview waits for the model. An offer never does.
pub(crate) fn begin_wait(state: &State, entry: &mut Entry) -> bool {
    if admission::lacks_approval(state, entry) {
        entry.view.proposal.awaits_model = false;
    }
    let waits = entry.view.awaits_model();
    if waits {
        let why = state.wording().awaits_model();
        let reason = Violation::new(LimitRule::StaleFacts, None, why);
        obstacles::set_reasons(entry, vec![reason]);
    }
    waits
}

/// Lets an entry go on after its wait for the model. Returns false if it does not wait for one.
pub(crate) fn end_wait(state: &mut State, id: &EntryId) -> bool {
    let until = state.now().plus_ms(state.settings.queue_ttl_ms);
    let Some(entry) = state.entries.get_mut(id).filter(|e| e.view.awaits_model()) else {
        return false;
    };
    entry.view.proposal.awaits_model = false;
    obstacles::set_reasons(entry, Vec::new());
    ledger::set_deadline(state, id, Some(until));
    ledger::append_to_change_log(state, id);
    true
}

/// The rules' offer and the model's suggestion answer the same question, so a person picks one.
pub(crate) fn end_other_steps(state: &mut State, approved: &EntryId) {
    let Some(chosen) = state.entries.get(approved) else {
        return;
    };
    if state.rule_level() < RuleLevel::INVESTIGATOR {
        return;
    }
    let owner = Principal::Agent(AgentKind::Sre).to_string();
    let is_of_model = |entry: &Entry| {
        let suggestion = entry.view.suggestion.as_ref();
        suggestion.is_some_and(|suggestion| suggestion.by.owner == owner)
    };
    let is_of_rules = |entry: &Entry| origin::rules(state, entry).is_from_agent && !entry.is_undo();
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    let others = open.filter(|other| {
        let are_rivals = (is_of_model(chosen) && is_of_rules(other))
            || (is_of_rules(chosen) && is_of_model(other));
        let waits = other.view.state == EntryState::AwaitingApproval
            || (other.view.state == EntryState::Queued && other.view.is_only_suggested());
        are_rivals
            && waits
            && other.view.proposal.incident == chosen.view.proposal.incident
            && other.view.pull_request().is_none()
    });
    let others: Vec<_> = others.map(|other| other.id().clone()).collect();
    for id in others {
        let why = state.wording().other_step_approved(approved);
        _ = ledger::transition_with(state, &id, LedgerEvent::Cancel, |other| {
            other.view.violations = vec![Violation::new(LimitRule::NotNeeded, None, why)];
        });
    }
}
