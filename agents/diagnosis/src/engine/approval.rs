//! Lists why a person must decide about the chosen action. The proposal carries this list as it is.

use super::Inquiry;
use super::choice::{Choice, Decision, Source};
use crate::circumstances::risks_of;
use crate::mitigation::erases_data;
use picket_core::action::{Action, Remediation};
use picket_core::agent_notes::Plan;
use picket_core::approval::ApprovalReason;
use picket_core::cause::Cause;
use picket_core::change::WayBack;
use picket_core::cluster_problem::SuspectedFailure;
use picket_core::ids::AgentKind;
use picket_core::incident::Incident;
use picket_core::investigation::is_same_step;
use picket_core::mitigation::MITIGATION;
use picket_core::ports::DiagnosisContext;
use picket_core::revert::BAD_CHANGE;

impl Inquiry<'_> {
    /// `whole` is the incident with all its anomalies, outdated ones included.
    pub(super) fn approval_reasons(
        &self,
        choice: &Choice,
        whole: &Incident,
    ) -> Vec<ApprovalReason> {
        let (source, context) = (&choice.candidate.source, self.context);
        let Some(action) = &choice.candidate.action else {
            return Vec::new();
        };
        let mut reasons = risks_of(action, context);
        let mut warned = context.notes.warned.iter();
        let is_warned = warned.any(|other| is_same_step(other, action));
        reasons.extend(is_warned.then_some(ApprovalReason::ModelWarns));
        let profile = match (source, &choice.decision) {
            (Source::Playbook(_), _) => {
                reasons.extend(erases_data(action, context).then_some(ApprovalReason::ErasesData));
                return reasons;
            }
            (Source::Cause(finding), Decision::Offer(doubts)) => {
                let strongest = doubts.first().cloned();
                reasons.extend(strongest.map(|why| ApprovalReason::Doubt { why }));
                Some(finding.cause.profile)
            }
            (Source::Cause(finding), _) => Some(finding.cause.profile),
            (Source::Mitigation(..) | Source::NoCause(_), _) => None,
        };
        let cause = profile.map_or(MITIGATION, |profile| profile.cause);
        // Only the workload of the best suspect has the incident's failure.
        let mut readings = context.readings.values();
        let failure = readings.find_map(|known| known.failure.as_deref());
        reasons.extend(failure.and_then(|failure| reason_of_suspects(failure, cause, action)));
        reasons.extend(profile.and_then(|profile| (profile.approval_reason)(whole)));
        if plan_of(action, context).is_some_and(|plan| plan.needs_approval) {
            reasons.push(ApprovalReason::Planned);
        }
        if action.only_raises_requests() && context.notes.near_incident.contains(&action.service) {
            reasons.push(ApprovalReason::OpenIncident);
        }
        reasons
    }
}

/// Returns the plan whose next step the action is.
pub(super) fn plan_of<'a>(action: &Action, context: &'a DiagnosisContext) -> Option<&'a Plan> {
    let plan = context.notes.plans.get(&action.service)?;
    (plan.next.as_ref() == Ok(&action.remediation)).then_some(plan)
}

/// Returns why the changes that the observer suspects leave a remedy to a person.
#[must_use]
pub fn reason_of_suspects(
    failure: &SuspectedFailure,
    cause: Cause,
    action: &Action,
) -> Option<ApprovalReason> {
    let mut suspects = failure.suspects.iter();
    let is_of_sre = cause == BAD_CHANGE || (cause.is_built_in() && cause.agent() == AgentKind::Sre);
    match action.remediation {
        _ if is_of_sre && failure.suspects.iter().any(|suspect| suspect.is_hinted) => {
            Some(ApprovalReason::LikelyDependency)
        }
        Remediation::RevertChange { .. } | Remediation::Change { .. }
            if !suspects.next()?.is_certain =>
        {
            Some(ApprovalReason::UnprovenChange)
        }
        Remediation::Rollback { .. } if cause == BAD_CHANGE => {
            Some(ApprovalReason::UnprovenRelease)
        }
        Remediation::Rollback { .. } if suspects.any(|s| s.way_back != WayBack::OwnRemedy) => {
            Some(ApprovalReason::RivalChange)
        }
        _ => None,
    }
}
