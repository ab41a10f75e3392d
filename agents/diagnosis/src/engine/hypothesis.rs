//! Decides from the measurements alone whether a cause that a model names may lead to a proposal.

use super::{
    AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN, EvidenceEngine, assign_evidence_ids, build_diagnosis,
    is_protected,
};
use crate::calibration::Calibrator;
use crate::experience::reject_repeated_failure;
use crate::mitigation::Objection;
use crate::reason::ScoredCause;
use crate::remedy::choose_remedy;
use crate::self_healing::self_healing_reason;
use crate::validate::{HypothesisRejection, validate_hypothesis};
use picket_core::cause::Cause;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::mitigation::MITIGATION;
use picket_core::ports::{DiagnosisContext, PortResult};

/// Returns true if the reasoner has no explanation. With other abstentions it waits, or offers the
/// remedy of a cause.
pub(crate) fn is_unexplained(verdict: &Verdict) -> bool {
    verdict
        .remedy()
        .is_some_and(|(cause, _)| cause == MITIGATION)
        || matches!(
            verdict,
            Verdict::Abstained {
                why: Abstention::UnknownCause
                    | Abstention::LowConfidence { .. }
                    | Abstention::Ambiguous { .. }
                    | Abstention::Contradicted { .. }
            }
        )
}

impl EvidenceEngine {
    /// Returns the offer of the cause's remedy, or why there is none. A model may settle a choice
    /// between causes that the measurements both support, so rivals are no reason to refuse.
    pub(crate) fn offer_for_hypothesis(
        &self,
        (cause, service): &(Cause, ServiceId),
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Result<Diagnosis, String>> {
        let refuse = |why: &str| Ok(Err(why.to_owned()));
        let mut analysis = self.analyse_incident(incident, context)?;
        let (incident, weighed) = (&analysis.fresh, &mut analysis.weighed);
        if !is_unexplained(&analysis.diagnosis.verdict) {
            return refuse("the reasoner has a result of its own");
        }
        if self.catalogue.agent_of(*cause) != Some(incident.agent) {
            return refuse("another agent handles this cause");
        }
        let is_it = |one: &ScoredCause| one.cause == *cause && one.service == *service;
        let Some(index) = weighed
            .iter()
            .position(|one| is_it(one) && one.is_confirmed)
        else {
            return refuse("the measurements lack evidence that this cause requires");
        };
        assign_evidence_ids(&mut weighed[index].evidence);
        let chosen = &weighed[index];
        let confidence =
            Calibrator::fit(&context.reliability.to_samples()).apply(chosen.probability);
        if confidence.min(chosen.probability) < AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN {
            return refuse("the other measurements speak against this cause");
        }
        let profile = Some(chosen.profile);
        if let Some(why) = self_healing_reason(incident, context, profile, &self.settings) {
            return refuse(&why);
        }
        let action = choose_remedy(chosen, incident, context)
            .filter(|_| !is_protected(&chosen.service, context));
        let passages = self.search_passages(incident, chosen, action.as_ref())?;
        let checked = reject_repeated_failure(chosen, action.as_ref(), context).and_then(|()| {
            validate_hypothesis(
                &self.catalogue,
                &chosen.to_hypothesis(),
                action.as_ref(),
                &chosen.evidence,
                &passages,
                incident,
                context,
            )
        });
        let documents = match checked {
            Ok(documents) => documents,
            Err(HypothesisRejection::Contradicted(why)) => return refuse(&why),
            Err(_) => return refuse("no measurement speaks for this cause"),
        };
        let found = build_diagnosis(
            incident, context, weighed, index, action, false, documents, &passages,
        );
        let Some((cause, action)) = found.verdict.remedy() else {
            return refuse("no remedy for this cause applies");
        };
        if let (Some(Objection::Veto(why) | Objection::Wait(why)), _) =
            self.review((cause, action), (incident, context))?
        {
            return refuse(&why);
        }
        let why = Abstention::Offered {
            cause,
            action: action.clone(),
            by_model: true,
        };
        Ok(Ok(Diagnosis {
            verdict: Verdict::Abstained { why },
            confidence,
            sentence: format!(
                "Two models suggest that {} It needs approval.",
                found.sentence
            ),
            ..found
        }))
    }
}
