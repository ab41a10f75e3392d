//! Drafts, examines and admits the proposals of every origin.

use crate::entry::{Approval, Entry, new_entry};
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::reply::{Reply, UnsignedDecision};
use crate::state::State;
use crate::{
    admission, authority, bounds, change, confinement, denials, facts, first_cluster, guard,
    history_limits, investigator, lasting, ledger, obstacles, origin, permission, permitted, phase,
    playbook, preview, queue, sample, second_offer, suggested, suggesters, validation,
};
use picket_core::action::Action;
use picket_core::coordination::Command;
use picket_core::ids::{EntryId, Principal};
use picket_core::ledger::{EntryState, Obstacle};
use picket_core::limits::{LimitRule, Message, RolloutCost, Violation, cost_pods};
use picket_core::origin::{NeededApproval, Origin};
use picket_core::phase::Phase;
use picket_core::proposal::{Proposal, Work};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::rules::{RuleQuestion, Ruled};
use picket_core::suggested::SuggestionRequest;

/// What a command asks for.
#[derive(Copy, Clone)]
pub(crate) enum Ask<'a> {
    Proposal(&'a Proposal),
    /// With the stop epoch that the person saw.
    Request(&'a ActionRequest, u64),
    Suggestion(&'a SuggestionRequest),
}

impl State {
    /// Returns what would become of this user's request now. `ruled` is the result of the user's rules.
    #[must_use]
    pub fn check_request(
        &self,
        who: &Principal,
        request: &ActionRequest,
        ruled: Option<&Ruled>,
    ) -> RequestCheck {
        let ask = Ask::Request(request, self.stop.epoch);
        let command = request.clone().into_command(self.stop.epoch);
        foresee(self, who, &command, ask, ruled)
    }

    /// The same for a suggestion.
    #[must_use]
    pub fn check_suggestion(
        &self,
        who: &Principal,
        suggestion: &SuggestionRequest,
        ruled: Option<&Ruled>,
    ) -> RequestCheck {
        let command = suggestion.clone().into_command();
        foresee(self, who, &command, Ask::Suggestion(suggestion), ruled)
    }
}

fn foresee(
    state: &State,
    who: &Principal,
    command: &Command,
    ask: Ask<'_>,
    ruled: Option<&Ruled>,
) -> RequestCheck {
    let checked = authority::authorize(state, who, command)
        .and_then(|()| validation::check_command(command, state.rule_level()))
        .and_then(
            |()| match (who, permission::needed_for(state, who, command)) {
                (Principal::Agent(_), _) | (_, None) => Ok(()),
                (_, Some(need)) => permission::check(state, who, &need),
            },
        );
    if let Err(violation) = checked {
        return RequestCheck {
            refusals: vec![violation],
            ..RequestCheck::default()
        };
    }
    let mut entry = draft(state, who, ask);
    let (refusals, waits_for) = examine(state, who, &entry, ruled);
    attach_reasons_for_approval(state, &mut entry);
    let known = facts::of_service(state, &entry.view.work.action().service);
    RequestCheck {
        refusals,
        objections: shown_to(state, who, &entry, entry.view.violations.clone()),
        waits_for,
        needs_second_approver: admission::approvers_needed(state, &entry) > 1,
        needs_preview: known.is_some_and(|known| known.needs_preview),
        replicas: known.map(|known| known.desired),
        stop_epoch: state.stop.epoch,
    }
}

/// A limit's reason can name callers and clusters outside the person's role.
pub(crate) fn shown_to(
    state: &State,
    who: &Principal,
    entry: &Entry,
    violations: Vec<Violation>,
) -> Vec<Violation> {
    let mut view = entry.view.clone();
    view.violations = violations;
    state.access_of(who).filter_entry(&mut view);
    view.violations
}

/// Builds the input for evaluating the user's Cedar rules on a proposal, from the current state.
#[must_use]
pub fn build_rule_question(state: &State, proposal: &Proposal) -> RuleQuestion {
    let entry = assessed(state, proposal.clone());
    let phase = phase::phase_under_policy(state, &entry);
    let own = phase::uncapped_phase(state, &entry);
    let is_recorded = own != phase && state.rule_level() >= RuleLevel::AGENT_POLICIES;
    let about = |action: Action| {
        let known = facts::of_service(state, &action.service);
        // A plan reserves only its lightest rollout at first.
        let own_pods = known
            .filter(|_| !action.remediation.steps().is_empty())
            .map_or(0, |known| cost_pods(RolloutCost::Strategy, &action, known));
        let pods = entry.view.cost_pods.max(own_pods);
        let proposal = Proposal {
            action,
            ..proposal.clone()
        };
        let severity = entry.view.policy_severity();
        RuleQuestion::for_proposal(&proposal, severity, phase, pods, known, state.now())
    };
    let others = change::other_parts(&proposal.action).into_iter();
    RuleQuestion {
        uncapped_phase: is_recorded.then_some(own),
        others: others.map(about).collect(),
        ..about(proposal.action.clone())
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

fn assessed(state: &State, proposal: Proposal) -> Entry {
    let action = proposal.action.clone();
    let mut entry = new_entry(EntryId::default(), Work::Do { action }, proposal);
    entry.view.severity = admission::current_severity(state, &entry);
    entry.view.cost_pods = admission::current_pod_cost(state, &entry);
    entry
}

/// Returns the entry without an id, and with the fields that establish its origin.
fn draft(state: &State, who: &Principal, ask: Ask<'_>) -> Entry {
    let proposal = match ask {
        Ask::Proposal(proposal) => proposal.clone(),
        Ask::Request(request, _) => request.to_proposal(state.now()),
        Ask::Suggestion(suggestion) => suggestion.to_proposal(state.now()),
    };
    let mut entry = assessed(state, proposal);
    let view = &mut entry.view;
    // The state must equal that of a node which does not know the field.
    view.proposal.awaits_model = false;
    match ask {
        Ask::Proposal(proposal) if calls_on_playbook(state, proposal) => {
            view.playbook = playbook::find_due(state, &proposal.action).map(Box::new);
        }
        Ask::Proposal(proposal) if !passes_as_person(state, proposal) => {}
        Ask::Proposal(_) | Ask::Request(..) => view.requested_by = Some(who.to_string()),
        Ask::Suggestion(sent) => {
            let suggestion = suggested::attribute(who, sent);
            view.proposal.model = Some(format!("{:.200}", suggestion.by.to_string()));
            view.suggestion = Some(Box::new(suggestion));
        }
    }
    entry
}

fn calls_on_playbook(state: &State, proposal: &Proposal) -> bool {
    proposal.is_playbook() && state.rule_level() >= RuleLevel::PLAYBOOKS
}

fn passes_as_person(state: &State, proposal: &Proposal) -> bool {
    is_planted(Fault::AgentPassesAsPerson) && origin::has_cause_of_request(state, proposal)
}

/// Returns what refuses the entry, and the limits for which it would wait.
fn examine(
    state: &State,
    who: &Principal,
    entry: &Entry,
    ruled: Option<&Ruled>,
) -> (Vec<Violation>, Vec<Violation>) {
    // STOP and Observe shadow an agent's proposal, and refuse the others.
    let is_from_agent = origin::rules(state, entry).is_from_agent;
    let mut refusals = if is_from_agent && state.stop.set {
        Vec::new()
    } else {
        admission::limit_violations(state, entry)
    };
    let passes = |one: &Violation| obstacles::will_pass(state, entry, std::slice::from_ref(one));
    let mut waits_for = Vec::new();
    if !is_from_agent || refusals.iter().all(passes) {
        (waits_for, refusals) = refusals.into_iter().partition(passes);
    }
    if !is_from_agent {
        refusals.extend(phase_violation(state, entry));
    }
    refusals.extend(check_user_rules(state, &entry.view.proposal, ruled));
    refusals.extend(capacity_violation(state));
    refusals.extend(confinement::share_violation(state, entry.cluster()));
    refusals.extend(check_duplicate(state, entry));
    if origin::of(state, entry) == Origin::Suggestion {
        suggested::examine(state, entry, &mut refusals);
    }
    if !is_from_agent {
        refusals = shown_to(state, who, entry, refusals);
    }
    (refusals, waits_for)
}

/// Decides on a proposal and records it. The checks follow the order of the table in
/// docs/internals/protocol.md.
pub(crate) fn propose(
    state: &mut State,
    who: &Principal,
    ask: Ask<'_>,
    ruled: Option<&Ruled>,
) -> Reply {
    let mut entry = draft(state, who, ask);
    let rules = origin::rules(state, &entry);
    let answer = match ask {
        Ask::Proposal(sent) if rules.is_from_agent => answer_agent(state, sent, &entry, ruled),
        // Like an approval, a request needs the current stop epoch [M7].
        Ask::Request(_, shown) => {
            authority::check_shown_stop_epoch(state, shown)
                .err()
                .map(|violation| Reply::Refused {
                    violations: vec![violation],
                })
        }
        _ => None,
    };
    if let Some(answer) = answer {
        return answer;
    }
    let (mut violations, waits_for) = examine(state, who, &entry, ruled);
    if rules.is_from_agent {
        violations.extend(follow_agent(state, &entry));
    } else if !violations.is_empty() {
        return Reply::Refused { violations };
    }
    entry.view.id = state.next_entry_id();
    entry.view.asked = ruled.map(|ruled| Box::new(ruled.question.clone()));
    suggesters::count_suggestion(state, &entry);
    let observes =
        entry.view.proposal.replay || phase::effective_phase(state, &entry) == Phase::Observe;
    entry.view.state = if !violations.is_empty() {
        entry.view.violations = violations;
        EntryState::Denied
    } else if rules.is_from_agent && (observes || state.stop.set) {
        entry.view.obstacle = second_offer::find_obstacle(state, &entry);
        EntryState::Shadowed
    } else {
        if rules.approval == NeededApproval::GivenByAsking {
            approve_by_asking(state, who, &mut entry);
        } else if matches!(ask, Ask::Proposal(sent) if sent.awaits_model) {
            investigator::wait_after_preview(state, &mut entry);
        }
        return admit(state, entry, waits_for);
    };
    let id = ledger::insert(state, entry);
    decision_reply(state, &id)
}

/// Returns the answer to an agent's proposal that makes no new entry.
fn answer_agent(
    state: &State,
    sent: &Proposal,
    entry: &Entry,
    ruled: Option<&Ruled>,
) -> Option<Reply> {
    if origin::has_cause_of_request(state, sent) {
        let why = state.wording().only_people_request();
        return Some(Reply::refused(LimitRule::NotAllowed, why));
    }
    let same = state.entries.values().rfind(|e| {
        e.agent() == sent.agent
            && e.view.proposal.id == sent.id
            && !e.is_undo()
            && !e.is_step()
            && origin::rules(state, e).is_from_agent
    });
    if let Some(same) = same {
        // The proposal was recorded before, under another request id.
        return Some(decision_reply(state, same.id()));
    }
    if sent.awaits_model && investigator::would_run_unattended(state, entry, ruled) {
        return Some(Reply::AwaitsModel);
    }
    // The agent can get the observer's facts before the coordinator does, and then tries again.
    (calls_on_playbook(state, sent) && entry.view.playbook.is_none()).then(|| {
        let why = state.wording().no_playbook_due(&sent.action.service);
        Reply::refused(LimitRule::StaleFacts, why)
    })
}

/// Updates the records that follow an agent's proposal, and returns the earlier denials that refuse
/// it. They do not bind a request, which is how a person asks again.
fn follow_agent(state: &mut State, entry: &Entry) -> Vec<Violation> {
    let proposal = &entry.view.proposal;
    let (incident, action) = (&proposal.incident, &proposal.action);
    sample::queue_if_sampled(state, entry);
    lasting::follow_proposal(state, proposal);
    second_offer::follow_proposal(state, action);
    playbook::suspend_if_past_rate(state, entry);
    let mut denied = Vec::new();
    denied.extend(denials::check_denial_and_extend_retention(
        state, incident, action,
    ));
    if proposal.model.is_some() {
        denied.extend(denials::violation_of_denied_suggestion(state, action));
    }
    denied
}

fn approve_by_asking(state: &State, who: &Principal, entry: &mut Entry) {
    if admission::approvers_needed(state, entry) > 1 {
        entry.view.first_approved_by = Some(who.to_string());
    } else {
        entry.view.approved_by = Some(who.to_string());
        entry.approval = Some(Approval {
            digest: entry.view.digest.clone(),
            stop_epoch: state.stop.epoch,
        });
    }
}

/// Records a new entry that nothing forbids. `waits_for` are the limits that will pass.
fn admit(state: &mut State, mut entry: Entry, waits_for: Vec<Violation>) -> Reply {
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

fn phase_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let (wording, cluster) = (state.wording(), entry.cluster());
    let why = match second_offer::find_obstacle(state, entry)? {
        // The limits name it.
        Obstacle::Stop => return None,
        Obstacle::ReadOnly => wording.request_in_read_only_cluster(cluster),
        Obstacle::ClusterCap => wording.request_in_capped_cluster(cluster),
        Obstacle::Observe => wording.request_in_observe(cluster),
        Obstacle::Cap => wording.request_capped(&entry.view.work.action().service),
    };
    Some(Violation::new(LimitRule::NotAllowed, None, why))
}

fn capacity_violation(state: &State) -> Option<Violation> {
    let (open, max) = (state.open.len(), state.settings.entries_open_max);
    (open >= max).then(|| bounds::capacity_violation(state.wording().ledger_full(open, max)))
}

/// Refuses a second open entry of the same agent on one service. Entries of other agents are queued
/// behind the first. A request may stand beside an offer, because it may name a better repair.
pub(crate) fn check_duplicate(state: &State, entry: &Entry) -> Option<Violation> {
    let (service, wording) = (&entry.view.work.action().service, state.wording());
    let is_from_agent = |e: &Entry| origin::rules(state, e).is_from_agent;
    let is_in_the_way = |e: &Entry| match e.view.state {
        _ if e.view.is_only_suggested() || e.is_step() => false,
        EntryState::AwaitingApproval if !is_from_agent(entry) => {
            !is_from_agent(e) || e.view.merged_request().is_some()
        }
        other => other != EntryState::Inconclusive,
    };
    let mut open = state.open.iter().filter_map(|id| state.entries.get(id));
    let other = open.find(|e| {
        e.agent() == entry.agent() && e.view.work.action().service == *service && is_in_the_way(e)
    })?;
    let why = if is_from_agent(entry) {
        wording.duplicate_proposal(other.id(), service, other.view.state)
    } else {
        wording.request_meets_open_action(other.id(), service)
    };
    Some(Violation::new(LimitRule::TargetBusy, None, why))
}

/// Returns the current decision on an entry, as the answer to its proposal.
pub(crate) fn decision_reply(state: &State, id: &EntryId) -> Reply {
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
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
