//! Validates a model's answer with the rules and evidence weights of the built-in reasoner.

use super::answer::ModelAnswer;
use super::question::ModelQuestion;
use crate::reason::ScoredCause;
use crate::remedy::choose_remedy;
use crate::validate::{HypothesisRejection, validate_hypothesis};
use picket_core::cause::Cause;
use picket_core::diagnosis::Hypothesis;
use picket_core::evidence::Evidence;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::opinion::UnusableReason;
use picket_core::ports::DiagnosisContext;

/// Returns the cause and service of a valid answer, or `None` if the model knows no cause.
///
/// The cited evidence must support the cause according to the built-in reasoner's weights, whatever
/// the model says. A named remedy must be the one that Picket computes for this cause, and a cited
/// passage must support it.
pub(super) fn check_answer(
    model: &str,
    answer: &ModelAnswer,
    question: &ModelQuestion,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Result<Option<(Cause, ServiceId)>, UnusableReason> {
    let Some(cause) = answer.cause else {
        return Ok(None);
    };
    // The built-in reasoner dropped this cause as too improbable, so no evidence supports it.
    let weighed = find_scored_cause(&question.weighed, cause, &answer.service)
        .ok_or(UnusableReason::Uncited)?;
    let remedy = choose_remedy(weighed, incident, context);
    let action = match answer.action {
        None => None,
        Some(kind) if remedy.as_ref().is_some_and(|r| r.kind() == kind) => remedy,
        Some(kind) => {
            return Err(UnusableReason::OffCatalogue {
                why: format!("{kind} is not the remedy for {cause} here"),
            });
        }
    };
    let evidence: Vec<Evidence> = question
        .evidence
        .iter()
        .map(|e| Evidence {
            weight: evidence_weight(weighed, &e.text),
            ..e.clone()
        })
        .collect();
    let cited = answer
        .citations
        .iter()
        .filter(|id| question.evidence.iter().any(|e| &&e.id == id))
        .cloned();
    let hypothesis = Hypothesis {
        cause: Some(cause),
        service: answer.service.clone(),
        probability: answer.probability,
        citations: cited.collect(),
        reasoner: model.to_owned(),
        tokens: 0,
        cost_usd: 0.0,
    };
    let passages: Vec<_> = answer
        .passages
        .iter()
        .filter_map(|i| question.passages.get(*i).cloned())
        .collect();
    match validate_hypothesis(
        &question.catalogue,
        &hypothesis,
        action.as_ref(),
        &evidence,
        &passages,
        incident,
        context,
    ) {
        Ok(_) => Ok(Some((cause, answer.service.clone()))),
        Err(HypothesisRejection::Contradicted(why)) => Err(UnusableReason::Contradicted { why }),
        Err(
            HypothesisRejection::NoCause
            | HypothesisRejection::Uncited
            | HypothesisRejection::Rivalled(_),
        ) => Err(UnusableReason::Uncited),
    }
}

pub(super) fn find_scored_cause<'a>(
    weighed: &'a [ScoredCause],
    cause: Cause,
    service: &ServiceId,
) -> Option<&'a ScoredCause> {
    weighed
        .iter()
        .find(|w| w.cause == cause && &w.service == service)
}

fn evidence_weight(weighed: &ScoredCause, text: &str) -> f64 {
    weighed
        .evidence
        .iter()
        .find(|e| e.text == text)
        .map_or(0.0, |e| e.weight)
}
