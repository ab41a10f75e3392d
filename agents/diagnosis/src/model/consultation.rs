//! Tracks the calls to language models for one incident, and their answers.

use super::answer::ModelAnswer;
use super::cache::QuestionKey;
use super::judge::find_scored_cause;
use super::question::ModelQuestion;
use crate::reason::ScoredCause;
use picket_core::action::Digest;
use picket_core::cause::Cause;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::ServiceId;
use picket_core::opinion::{ModelAgreement, UnusableReason};
use picket_core::time::Timestamp;
use std::sync::Arc;

/// The cause and service that the built-in reasoner named when the models were asked.
pub(super) type DiagnosedCause = Option<(Cause, ServiceId)>;

/// The state of a call to one model.
#[derive(Clone, Debug)]
pub(super) enum ModelCallState {
    /// The call is running.
    Running { key: Digest },
    /// The call is finished. The answer is checked again at each diagnosis, because the
    /// incident may have changed.
    Finished(Result<ModelAnswer, UnusableReason>),
}

/// What one model has cost for an incident.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct ModelCost {
    pub tokens: u64,
    pub micro_usd: u64,
}

/// The latest question about an incident, and the costs of all questions so far.
#[derive(Clone, Debug)]
pub(super) struct ModelConsultation {
    pub subject: DiagnosedCause,
    pub question: Arc<ModelQuestion>,
    pub cache_key: Arc<QuestionKey>,
    /// Whether an answer came from the cache.
    pub is_reused: bool,
    /// The state of the call to each configured model.
    pub calls: Vec<ModelCallState>,
    pub bills: Vec<ModelCost>,
    /// How many times the models were asked about this incident.
    pub rounds: u32,
    pub asked_at: Timestamp,
}

impl ModelConsultation {
    /// Returns true if the answers still apply to `subject`: either the models were asked about it,
    /// or every answer names it.
    pub(super) fn applies_to(&self, subject: &DiagnosedCause) -> bool {
        let mut answers = self.calls.iter().filter_map(|call| match call {
            ModelCallState::Finished(Ok(answer)) => Some(answer),
            _ => None,
        });
        let names = |answer: &ModelAnswer| {
            subject.as_ref().is_some_and(|(cause, service)| {
                answer.cause == Some(*cause) && &answer.service == service
            })
        };
        &self.subject == subject || (answers.clone().next().is_some() && answers.all(names))
    }

    pub(super) fn is_running(&self) -> bool {
        self.calls
            .iter()
            .any(|call| matches!(call, ModelCallState::Running { .. }))
    }
}

/// Returns the cause and service that the built-in reasoner names.
pub(super) fn diagnosed_cause(diagnosis: &Diagnosis) -> DiagnosedCause {
    let (cause, service) = diagnosis.verdict.certain_cause()?;
    Some((cause, service.clone()))
}

/// Compares a model's answer with the built-in reasoner's result.
pub(super) fn compare_with_diagnosis(
    subject: &DiagnosedCause,
    answered: Option<(Cause, ServiceId)>,
    weighed: &[ScoredCause],
) -> ModelAgreement {
    match (subject, answered) {
        (_, None) => ModelAgreement::Unknown,
        (None, Some((cause, service))) => ModelAgreement::Suggests { cause, service },
        (Some((named, on)), Some((cause, service))) if *named == cause && *on == service => {
            ModelAgreement::Agrees
        }
        (Some((named, on)), Some((cause, service))) => {
            // The probabilities of mutually exclusive causes add up to at most 1. A larger sum
            // means that there are two separate faults.
            let together = find_scored_cause(weighed, *named, on).map_or(0.0, |w| w.probability)
                + find_scored_cause(weighed, cause, &service).map_or(0.0, |w| w.probability);
            if together > 1.0 {
                ModelAgreement::Compatible { cause, service }
            } else {
                ModelAgreement::Disagrees { cause, service }
            }
        }
    }
}
