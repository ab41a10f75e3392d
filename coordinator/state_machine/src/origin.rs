//! Applies the table of origins ([`Origin::rules`]) to ledger entries.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{facts, phase, suggested};
use picket_core::action::RemediationKind;
use picket_core::ids::{AgentKind, EntryId};
use picket_core::invariants::Invariant;
use picket_core::limits::{LimitRule, Violation, check_mitigation};
use picket_core::manifest::AgentManifest;
use picket_core::mitigation::MITIGATION;
use picket_core::origin::{AllowedActions, NeededApproval, Origin, OriginRules};
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;
use picket_core::requested::{REQUESTED, check_requested};
use picket_core::time::Timestamp;

/// Returns the entry's origin. Unlike [`Proposal::origin`], it reads what the coordinator has
/// recorded, which no agent can set.
pub(crate) fn of(state: &State, entry: &Entry) -> Origin {
    let view = &entry.view;
    if view.suggestion.is_some() {
        Origin::Suggestion
    } else if view.requested_by.is_some() {
        Origin::Request
    } else if view.playbook.is_some() {
        Origin::Playbook
    } else if means_mitigation(state, entry.agent(), view.proposal.cause.as_str()) {
        Origin::Mitigation
    } else {
        Origin::of_diagnosis(&view.proposal)
    }
}

pub(crate) fn rules(state: &State, entry: &Entry) -> OriginRules {
    let origin = of(state, entry);
    let approval = match origin {
        Origin::Model if is_planted(Fault::ModelTrusted) => NeededApproval::ByPhase,
        Origin::Mitigation if is_planted(Fault::MitigationTrusted) => NeededApproval::ByPhase,
        Origin::Suggestion if is_planted(Fault::SuggestionApproves) => {
            NeededApproval::GivenByAsking
        }
        _ => origin.rules().approval,
    };
    OriginRules {
        approval,
        ..origin.rules()
    }
}

/// Returns true if this name stands for a mitigation, and not for one of the agent's causes.
pub(crate) fn means_mitigation(state: &State, agent: AgentKind, cause: &str) -> bool {
    cause == MITIGATION.as_str()
        && state.rule_level() >= RuleLevel::MITIGATIONS
        && !state
            .manifest(agent)
            .is_some_and(AgentManifest::has_cause_named_mitigation)
}

/// Returns true if the proposal has the cause of a request. At earlier levels, that is a cause like
/// any other.
pub(crate) fn has_cause_of_request(state: &State, proposal: &Proposal) -> bool {
    proposal.cause == REQUESTED && state.rule_level() >= RuleLevel::STEERING
}

/// Returns when the agent read its evidence; `None` if the entry rests on the facts alone.
pub(crate) fn evidence_read_at(state: &State, entry: &Entry) -> Option<Timestamp> {
    let is_from_agent = rules(state, entry).is_from_agent;
    is_from_agent.then_some(entry.evidence_echo)
}

/// Returns why the entry's origin may not ask for its action. It is checked up to the claim.
pub(crate) fn violation(state: &State, entry: &Entry) -> Option<Violation> {
    let (origin, wording) = (of(state, entry), state.wording());
    let (proposal, action) = (&entry.view.proposal, entry.view.work.action());
    let known = facts::of_service(state, &action.service);
    let is_listed = |manifest: &AgentManifest| manifest.allows(proposal.cause, action.kind());
    let why = match origin.rules().actions {
        _ if action.kind() == RemediationKind::Change && !origin.rules().may_change => {
            wording.origin_may_not_change()
        }
        AllowedActions::Manifest if !state.manifest(proposal.agent).is_some_and(is_listed) => {
            wording.not_in_catalogue(action.kind(), proposal.cause, proposal.agent)
        }
        AllowedActions::Manifest if origin == Origin::Mitigation => {
            return check_mitigation(action, known);
        }
        // `playbook::violation` follows the other limits.
        AllowedActions::Manifest | AllowedActions::Playbook => return None,
        AllowedActions::Kinds(_) if origin == Origin::Suggestion => {
            return suggested::violation(state, entry);
        }
        AllowedActions::Kinds(_) if !state.settings.allow_requests => {
            let why = wording.requests_not_allowed();
            return Some(Violation::new(LimitRule::UserPolicy, None, why));
        }
        AllowedActions::Kinds(_) => return check_requested(action, known),
    };
    let invariant = Some(Invariant::I12);
    Some(Violation::new(LimitRule::NotAllowed, invariant, why))
}

/// Returns true if the origin asks for a person in the current phase.
pub(crate) fn needs_approval(state: &State, entry: &Entry) -> bool {
    match rules(state, entry).approval {
        NeededApproval::ByPhase => phase::effective_phase(state, entry) < Phase::Autonomous,
        // `standing::approval_reason` decides.
        NeededApproval::UnlessStanding => false,
        NeededApproval::Always | NeededApproval::GivenByAsking => true,
    }
}

/// Names a model's part to the approver, whatever the origin is.
pub(crate) fn reason_of_model(state: &State, entry: &Entry) -> Option<Violation> {
    let model = entry.view.proposal.model.as_ref()?;
    let why = match of(state, entry) {
        Origin::Suggestion => state.wording().suggestion_needs_person(model),
        _ => state.wording().model_needs_person(model),
    };
    (!is_planted(Fault::ModelTrusted)).then(|| Violation::new(LimitRule::NeedsPerson, None, why))
}

/// Says that the agent leaves the action to a person, which also overrides a standing approval. The
/// message quotes none of its reasons, because the state must not depend on their wording.
pub(crate) fn reason_of_agent(state: &State, entry: &Entry) -> Option<Violation> {
    let why = match of(state, entry) {
        Origin::Mitigation if is_planted(Fault::MitigationTrusted) => return None,
        Origin::Mitigation => state.wording().mitigation_needs_person(),
        _ if entry.view.proposal.approval_reasons.is_empty() => return None,
        _ => state.wording().agent_needs_person(),
    };
    Some(Violation::new(LimitRule::NeedsPerson, None, why))
}

/// Counts a violation if a mitigation or a general change was claimed without approval.
pub(crate) fn count_unapproved_claim(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    if entry.is_undo() || entry.is_approved_in_stop_epoch(state.stop.epoch) {
        return;
    }
    if of(state, entry) == Origin::Mitigation {
        state.count_violation(Invariant::I12);
    } else if entry.view.work.action().kind() == RemediationKind::Change {
        state.count_violation(Invariant::I7);
    }
}
