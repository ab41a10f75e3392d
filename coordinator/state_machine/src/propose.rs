//! Decides on the proposals of agents.

use crate::entry::{Entry, new_entry};
use crate::level::RuleLevel;
use crate::reply::{Reply, UnsignedDecision};
use crate::state::State;
use crate::{
    admission, bounds, confinement, denials, first_cluster, guard, history_limits, investigator,
    lasting, ledger, obstacles, permitted, phase, playbook, preview, queue, requested, sample,
    second_offer,
};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::phase::Phase;
use picket_core::proposal::{Proposal, Work};
use picket_core::rules::{RuleQuestion, Ruled};

/// Builds the input for evaluating the user's Cedar rules on a proposal, from the current state.
#[must_use]
pub fn build_rule_question(state: &State, proposal: &Proposal) -> RuleQuestion {
    let mut entry = new_entry(
        EntryId::from("asked"),
        Work::Do {
            action: proposal.action.clone(),
        },
        proposal.clone(),
    );
    entry.view.severity = admission::current_severity(state, &entry);
    let cost_pods = admission::current_pod_cost(state, &entry);
    let facts = state
        .clusters
        .get(entry.cluster())
        .and_then(|book| book.facts.as_ref());
    let facts = facts.and_then(|facts| facts.services.get(&proposal.action.service));
    let phase = phase::phase_under_policy(state, &entry);
    let own = phase::uncapped_phase(state, &entry);
    let is_recorded = own != phase && state.rule_level() >= RuleLevel::AGENT_POLICIES;
    RuleQuestion {
        uncapped_phase: is_recorded.then_some(own),
        ..RuleQuestion::for_proposal(
            proposal,
            entry.view.policy_severity(),
            phase,
            cost_pods,
            facts,
            state.now(),
        )
    }
}

/// Returns the reason if the user's rules refuse the proposal. A proposal that was not evaluated
/// against the current rules is refused too.
pub(crate) fn check_user_rules(
    state: &State,
    proposal: &Proposal,
    ruled: Option<&Ruled>,
) -> Option<Violation> {
    if !state.settings.rules.contains_key(&proposal.agent) {
        return None;
    }
    match ruled {
        Some(ruled) if ruled.policy_version != state.policy_version => Some(Violation::new(
            LimitRule::StaleEvidence,
            None,
            state.wording().rules_changed(),
        )),
        Some(Ruled {
            answer: Some(answer),
            ..
        }) => answer.violation().map(|v| v.in_wording(state.wording())),
        _ => Some(Violation::new(
            LimitRule::UserPolicy,
            None,
            state.wording().rules_not_evaluated(),
        )),
    }
}

/// Decides on a proposal and records it. The checks follow the order of the table in
/// docs/internals/protocol.md.
pub(crate) fn propose(state: &mut State, proposal: &Proposal, rules: Option<&Ruled>) -> Reply {
    if requested::has_reserved_cause(state, proposal) {
        return requested::refuse_agent(state, proposal, rules);
    }
    let same = state.entries.values().rev().find(|e| {
        e.agent() == proposal.agent
            && e.view.proposal.id == proposal.id
            && !e.is_undo()
            && !e.is_requested()
    });
    if let Some(entry) = same {
        // The proposal was recorded before, under another request id.
        return decision_reply(state, &entry.id().clone());
    }
    let awaits_model = proposal.awaits_model;
    // The state must equal that of a node which does not know the field.
    let proposal = &Proposal {
        awaits_model: false,
        ..proposal.clone()
    };
    if awaits_model && investigator::would_run_unattended(state, proposal, rules) {
        return Reply::AwaitsModel;
    }
    let due = if proposal.is_playbook() && state.rule_level() >= RuleLevel::PLAYBOOKS {
        let Some(due) = playbook::find_due(state, &proposal.action) else {
            // The agent can get the observer's facts before the coordinator does, and then tries again.
            let why = state.wording().no_playbook_due(&proposal.action.service);
            return Reply::refused(LimitRule::StaleFacts, why);
        };
        Some(Box::new(due))
    } else {
        sample::queue_if_sampled(state, proposal);
        None
    };
    lasting::follow_proposal(state, proposal);
    second_offer::follow_proposal(state, &proposal.action);
    let id = state.next_entry_id();
    let mut entry = new_entry(
        id,
        Work::Do {
            action: proposal.action.clone(),
        },
        proposal.clone(),
    );
    entry.view.severity = admission::current_severity(state, &entry);
    entry.view.cost_pods = admission::current_pod_cost(state, &entry);
    entry.view.playbook = due;
    let mut broken = if state.stop.set {
        Vec::new()
    } else {
        admission::limit_violations(state, &entry)
    };
    playbook::suspend_if_past_rate(state, &entry);
    let waits_for = if obstacles::will_pass(state, &entry, &broken) {
        std::mem::take(&mut broken)
    } else {
        Vec::new()
    };
    broken.extend(check_user_rules(state, proposal, rules));
    entry.view.asked = rules.map(|ruled| Box::new(ruled.question.clone()));
    broken.extend(capacity_violation(state));
    broken.extend(confinement::share_violation(state, entry.cluster()));
    broken.extend(check_duplicate(state, &entry));
    broken.extend(denials::check_denial_and_extend_retention(
        state,
        &proposal.incident,
        &proposal.action,
    ));
    if proposal.model.is_some() {
        broken.extend(denials::violation_of_denied_suggestion(
            state,
            &proposal.action,
        ));
    }
    let phase = if proposal.replay {
        Phase::Observe
    } else {
        phase::effective_phase(state, &entry)
    };
    entry.view.state = if !broken.is_empty() {
        entry.view.violations = broken;
        EntryState::Denied
    } else if phase == Phase::Observe || state.stop.set {
        entry.view.obstacle = second_offer::find_obstacle(state, &entry);
        EntryState::Shadowed
    } else {
        if awaits_model {
            investigator::wait_after_preview(state, &mut entry);
        }
        return admit(state, entry, waits_for);
    };
    let id = ledger::insert(state, entry);
    decision_reply(state, &id)
}

/// Records a new entry that nothing forbids. `waits_for` are the limits that will pass.
pub(crate) fn admit(state: &mut State, mut entry: Entry, waits_for: Vec<Violation>) -> Reply {
    let mut is_parked = !waits_for.is_empty();
    let is_held =
        preview::hold_if_needed(state, &mut entry) || preview::hold_for_check(state, &mut entry);
    entry.view.state = if is_held {
        is_parked = true;
        EntryState::Queued
    } else if admission::lacks_approval(state, &entry) {
        attach_reasons_for_approval(state, &mut entry);
        EntryState::AwaitingApproval
    } else if !is_parked && queue::can_start(state, &entry) {
        permitted::issue_permit(state, &mut entry, false);
        EntryState::Permitted
    } else {
        obstacles::record_first_reasons(state, &mut entry, waits_for);
        EntryState::Queued
    };
    let queued = entry.view.state == EntryState::Queued;
    let id = ledger::insert(state, entry);
    preview::limit_check(state, &id);
    if queued && !is_parked {
        queue::enqueue(state, &id);
    }
    decision_reply(state, &id)
}

/// These violations do not deny the action. They tell the operator why an approval is needed.
pub(crate) fn attach_reasons_for_approval(state: &State, entry: &mut Entry) {
    let oscillation = history_limits::oscillation_violation(state, entry);
    entry.view.violations.extend(oscillation);
    guard::attach_approval_reasons(state, entry);
    let elsewhere = first_cluster::approval_reason(state, entry);
    entry.view.violations.extend(elsewhere);
    let waived = admission::waived_violations(state, entry);
    entry.view.violations.extend(waived);
}

pub(crate) fn capacity_violation(state: &State) -> Option<Violation> {
    let (open, max) = (state.open.len(), state.settings.entries_open_max);
    (open >= max).then(|| bounds::capacity_violation(state.wording().ledger_full(open, max)))
}

/// Refuses a second open entry of the same agent on one service. Entries of other agents are queued
/// behind the first.
pub(crate) fn check_duplicate(state: &State, entry: &Entry) -> Option<Violation> {
    let service = &entry.view.work.action().service;
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    let other = open
        .filter(|e| e.view.state != EntryState::Inconclusive && e.agent() == entry.agent())
        .filter(|e| !e.view.is_only_suggested())
        .find(|e| e.view.work.action().service == *service)?;
    let (id, at) = (other.id(), other.view.state);
    Some(Violation::new(
        LimitRule::TargetBusy,
        None,
        state.wording().duplicate_proposal(id, service, at),
    ))
}

/// Returns the current decision on an entry, as the answer to its proposal.
pub(crate) fn decision_reply(state: &State, id: &EntryId) -> Reply {
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![crate::authority::unknown_entry_violation(state, id)],
        };
    };
    let over = |why: Message| UnsignedDecision::Denied {
        violations: vec![Violation::new(LimitRule::NotAllowed, None, why)],
    };
    let ruling = match entry.view.state {
        EntryState::Denied => UnsignedDecision::Denied {
            violations: entry.view.violations.clone(),
        },
        EntryState::Shadowed => UnsignedDecision::Shadowed,
        EntryState::AwaitingApproval | EntryState::Approved => UnsignedDecision::AwaitingApproval,
        EntryState::Queued => UnsignedDecision::Queued {
            position: queue::position(state, id),
        },
        EntryState::Expired => over(state.wording().expired(id)),
        EntryState::Cancelled => over(state.wording().cancelled(id)),
        _ => UnsignedDecision::Permitted,
    };
    Reply::Decided {
        entry: id.clone(),
        ruling,
    }
}
