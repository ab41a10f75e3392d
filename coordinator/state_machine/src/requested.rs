//! Decides on the actions that people ask for. They exist from [`RuleLevel::STEERING`] on,
//! and follow the SRE agent's phase, limits and rules.

use crate::entry::{Approval, Entry, new_entry};
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{
    admission, authority, confinement, facts, obstacles, permission, propose, second_offer,
    validation,
};
use picket_core::action::Action;
use picket_core::ids::{EntryId, Principal};
use picket_core::ledger::{EntryState, Obstacle};
use picket_core::limits::{LimitRule, Violation};
use picket_core::proposal::{Proposal, Work};
use picket_core::requested::{ActionRequest, REQUESTED, RequestCheck, check_requested};
use picket_core::rules::Ruled;

impl State {
    /// Returns what would become of this user's request now. `ruled` is the result of the user's rules.
    #[must_use]
    pub fn check_request(
        &self,
        who: &Principal,
        request: &ActionRequest,
        ruled: Option<&Ruled>,
    ) -> RequestCheck {
        let command = request.clone().into_command(self.stop.epoch);
        let checked = validation::check_command(&command, self.rule_level())
            .and_then(|()| permission::check(self, who, &permission::need_of_request(request)));
        match checked {
            Ok(()) => {
                let entry = draft(self, who, request.to_proposal(self.now()));
                examine(self, who, &entry, ruled)
            }
            Err(violation) => RequestCheck {
                refusals: vec![violation],
                ..RequestCheck::default()
            },
        }
    }
}

/// Like an approval, a request needs the current stop epoch [M7].
pub(crate) fn request_action(
    state: &mut State,
    who: &Principal,
    request: &ActionRequest,
    stop_epoch: u64,
    ruled: Option<&Ruled>,
) -> Reply {
    if let Err(violation) = authority::check_shown_stop_epoch(state, stop_epoch) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let proposal = request.to_proposal(state.now());
    decide(state, who, proposal, ruled)
}

/// Returns true if the proposal has the cause of a request. At earlier levels, that is a cause like
/// any other.
pub(crate) fn has_reserved_cause(state: &State, proposal: &Proposal) -> bool {
    proposal.cause == REQUESTED && state.rule_level() >= RuleLevel::STEERING
}

/// Answers an agent whose proposal looks like a request.
pub(crate) fn refuse_agent(state: &mut State, proposal: &Proposal, ruled: Option<&Ruled>) -> Reply {
    if is_planted(Fault::AgentPassesAsPerson) {
        return decide(
            state,
            &Principal::Agent(proposal.agent),
            proposal.clone(),
            ruled,
        );
    }
    Reply::refused(LimitRule::NotAllowed, state.wording().only_people_request())
}

fn decide(state: &mut State, who: &Principal, proposal: Proposal, ruled: Option<&Ruled>) -> Reply {
    let mut entry = draft(state, who, proposal);
    let check = examine(state, who, &entry, ruled);
    if !check.refusals.is_empty() {
        return Reply::Refused {
            violations: check.refusals,
        };
    }
    entry.view.id = state.next_entry_id();
    entry.view.asked = ruled.map(|ruled| Box::new(ruled.question.clone()));
    if check.needs_second_approver {
        entry.view.first_approved_by = Some(who.to_string());
    } else {
        entry.view.approved_by = Some(who.to_string());
        entry.approval = Some(Approval {
            digest: entry.view.digest.clone(),
            stop_epoch: state.stop.epoch,
        });
    }
    propose::admit(state, entry, check.waits_for)
}

fn draft(state: &State, who: &Principal, proposal: Proposal) -> Entry {
    let action = proposal.action.clone();
    let mut entry = new_entry(EntryId::default(), Work::Do { action }, proposal);
    entry.view.requested_by = Some(who.to_string());
    entry.view.severity = admission::current_severity(state, &entry);
    entry.view.cost_pods = admission::current_pod_cost(state, &entry);
    entry
}

/// An earlier denial does not count, because a request is how a person asks again.
pub(crate) fn examine(
    state: &State,
    who: &Principal,
    entry: &Entry,
    ruled: Option<&Ruled>,
) -> RequestCheck {
    let (waits_for, mut refusals): (Vec<_>, Vec<_>) = admission::limit_violations(state, entry)
        .into_iter()
        .partition(|one| obstacles::will_pass(state, entry, std::slice::from_ref(one)));
    refusals.extend(phase_violation(state, entry));
    refusals.extend(propose::check_user_rules(
        state,
        &entry.view.proposal,
        ruled,
    ));
    refusals.extend(propose::capacity_violation(state));
    refusals.extend(confinement::share_violation(state, entry.cluster()));
    refusals.extend(busy_violation(state, entry));
    // The reasons can name callers and clusters outside the person's role.
    let (access, mut refused, mut objected) = (state.access_of(who), entry.clone(), entry.clone());
    refused.view.violations = refusals;
    propose::attach_reasons_for_approval(state, &mut objected);
    access.filter_entry(&mut refused.view);
    access.filter_entry(&mut objected.view);
    let known = facts::of_service(state, &entry.view.work.action().service);
    RequestCheck {
        refusals: refused.view.violations,
        objections: objected.view.violations,
        waits_for,
        needs_second_approver: admission::approvers_needed(state, entry) > 1,
        needs_preview: known.is_some_and(|known| known.needs_preview),
        replicas: known.map(|known| known.desired),
        stop_epoch: state.stop.epoch,
    }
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

/// An offer or a suggestion that awaits approval does not count, because the person may know a
/// better repair.
fn busy_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let service = &entry.view.work.action().service;
    let mut open = state.open.iter().filter_map(|id| state.entries.get(id));
    let other = open.find(|e| {
        let is_under_way = match e.view.state {
            _ if e.view.is_only_suggested() => false,
            EntryState::AwaitingApproval => e.is_requested() || e.view.merged_request().is_some(),
            other => other != EntryState::Inconclusive,
        };
        is_under_way && e.agent() == entry.agent() && e.view.work.action().service == *service
    })?;
    let why = state
        .wording()
        .request_meets_open_action(other.id(), service);
    Some(Violation::new(LimitRule::TargetBusy, None, why))
}

/// Takes the place of the manifest in every check of the limits, up to the claim.
pub(crate) fn violation(state: &State, action: &Action) -> Option<Violation> {
    if !state.settings.allow_requests {
        let why = state.wording().requests_not_allowed();
        return Some(Violation::new(LimitRule::UserPolicy, None, why));
    }
    check_requested(action, facts::of_service(state, &action.service))
}
