//! Finds the cause that explains an incident best, and sizes its remedy.

use super::Inquiry;
use super::choice::{Candidate, Source};
use super::report::assign_evidence_ids;
use crate::catalogue::{CauseProfile, Lead};
use crate::circumstances::{is_protected, reason_to_wait, unsupported_workload_kind_reason};
use crate::experience::reject_repeated_failure;
use crate::mitigation::Force;
use crate::reason::ScoredCause;
use crate::remedy::{choose_remedy, why_no_remedy};
use crate::self_healing::self_healing_reason;
use crate::signs::{DiagnosticSignEvaluator, describe_idle_time};
use crate::validate::{HypothesisRejection, check_no_competing_cause, validate};
use picket_core::action::Action;
use picket_core::anomaly::Anomaly;
use picket_core::diagnosis::Abstention;
use picket_core::ids::DocumentId;
use picket_core::knowledge::Passage;
use picket_core::ports::PortResult;

/// Maximum number of causes that are validated.
const VALIDATED_CAUSES_MAX: usize = 3;
/// If the best cause is less probable than this, the cause counts as unknown.
const KNOWN_CAUSE_PROBABILITY_MIN: f64 = 0.5;
/// Two causes are ambiguous if the second is at least this probable and both together
/// reach `AMBIGUOUS_PAIR_PROBABILITY_MIN`.
pub(super) const AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN: f64 = 0.2;
const AMBIGUOUS_PAIR_PROBABILITY_MIN: f64 = 0.75;

/// A cause that has passed validation.
pub(super) struct Finding {
    pub cause: ScoredCause,
    pub documents: Vec<DocumentId>,
    pub passages: Vec<Passage>,
    /// Why its remedy does not apply.
    pub obstacle: Option<String>,
    /// A sentence that says how to prevent the fault.
    pub advice: Option<String>,
}

impl Inquiry<'_> {
    /// Causes compete for the same evidence, so only the best one that holds is a candidate.
    pub(super) fn best_cause(&mut self) -> PortResult<Candidate> {
        let (incident, context) = (self.incident, self.context);
        if !incident
            .anomalies
            .iter()
            .any(Anomaly::is_observed_long_enough)
        {
            let idle = incident.anomalies.first().map(describe_idle_time);
            let why = idle.map_or(Abstention::Stale, |why| Abstention::TooEarly { why });
            return Ok(Candidate::no_cause(why));
        }
        let sure = self.sure_causes();
        let leading = sure.first().map(|cause| cause.profile);
        // A lead with a doubt counts only where the weighed evidence offers no remedy.
        let accepts: fn(&Lead) -> bool = match leading {
            _ if self.weighed.iter().any(ScoredCause::is_suspect) => |_| false,
            Some(cause) if !cause.remedies.is_empty() => |lead| lead.doubt.is_none(),
            _ => |_| true,
        };
        if let Some(lead) = self.find_lead(accepts) {
            return self.follow_lead(lead);
        }
        if let Some((rule, why)) =
            self_healing_reason(incident, context, leading, &self.engine.settings)
        {
            return Ok(Candidate::wait(rule, why));
        }
        let (mut against, mut suspicion) = (None, None);
        for cause in sure {
            let checked = match check_no_competing_cause(&cause) {
                Ok(()) => {
                    let action = choose_remedy(&cause, incident, context);
                    self.validate_cause(&cause, cause.profile, action)?
                }
                Err(rejection) => Err(rejection),
            };
            match checked {
                Ok(candidate)
                    if candidate.action.is_none()
                        && (cause.is_suspect() || suspicion.is_some()) =>
                {
                    suspicion.get_or_insert(candidate);
                }
                Ok(mut candidate) => {
                    let why = "a recent change may be the cause instead";
                    let rival = suspicion.map(|_| Force::Doubt.raise("change_is_suspect", why));
                    candidate.objections.extend(rival);
                    let signs = DiagnosticSignEvaluator::new(&cause.service, incident, context);
                    let doubt = (cause.profile.doubt)(&signs);
                    let doubt =
                        doubt.map(|why| Force::Doubt.raise(cause.profile.cause.as_str(), why));
                    candidate.objections.extend(doubt);
                    return Ok(candidate);
                }
                Err(HypothesisRejection::Contradicted(why)) => {
                    against.get_or_insert(Abstention::Contradicted { why });
                }
                Err(HypothesisRejection::Rivalled(rival)) => {
                    let between = [cause.cause, rival];
                    against.get_or_insert(Abstention::Ambiguous { between });
                }
                Err(HypothesisRejection::Uncited) => {}
            }
        }
        if let Some(suspicion) = suspicion {
            return Ok(suspicion);
        }
        Ok(Candidate::no_cause(
            against.unwrap_or_else(|| self.why_none_is_sure()),
        ))
    }

    /// If faults overlap, several causes can be true. Those that this agent handles come first, then a
    /// suspect, then those on the service with the main symptom.
    fn sure_causes(&self) -> Vec<ScoredCause> {
        let order = |cause: &ScoredCause| {
            (
                self.engine.catalogue.agent_of(cause.cause) != Some(self.incident.agent),
                !cause.is_suspect(),
                cause.service != self.incident.service,
            )
        };
        let mut sure: Vec<_> = self
            .weighed
            .iter()
            .filter(|cause| self.is_sure(cause))
            .collect();
        sure.sort_by(|a, b| order(a).cmp(&order(b)).then(b.score.total_cmp(&a.score)));
        sure.into_iter()
            .take(VALIDATED_CAUSES_MAX)
            .cloned()
            .collect()
    }

    /// Checks a cause and its remedy against the evidence that `profile` requires, the runbooks and
    /// earlier results.
    pub(super) fn validate_cause(
        &self,
        cause: &ScoredCause,
        profile: &CauseProfile,
        action: Option<Action>,
    ) -> PortResult<Result<Candidate, HypothesisRejection>> {
        let (incident, context) = (self.incident, self.context);
        let mut cause = cause.clone();
        assign_evidence_ids(&mut cause.evidence);
        let action = action.filter(|_| !is_protected(&cause.service, context));
        let remedy = action.as_ref();
        let passages = self.engine.search_passages(incident, &cause, remedy)?;
        let documents = reject_repeated_failure(&cause, remedy, context).and_then(|()| {
            let (hypothesis, evidence) = (cause.to_hypothesis(), &cause.evidence);
            validate(
                profile,
                &hypothesis,
                remedy,
                evidence,
                &passages,
                incident,
                context,
            )
        });
        let hold = remedy.and_then(|action| reason_to_wait(action, context));
        Ok(documents.map(|documents| Candidate {
            action: action.filter(|_| hold.is_none()),
            objections: Vec::new(),
            source: Source::Cause(Box::new(Finding {
                obstacle: unsupported_workload_kind_reason(&cause.service)
                    .or_else(|| why_no_remedy(&cause, incident, context))
                    .or(hold),
                cause,
                documents,
                passages,
                advice: None,
            })),
        }))
    }

    fn why_none_is_sure(&self) -> Abstention {
        let Some(best) = self.weighed.first() else {
            return Abstention::UnknownCause;
        };
        if let Some(second) = self.weighed.get(1) {
            let together = best.probability + second.probability;
            // The probabilities of compatible causes can add up to more than 1. In that case both
            // are reported as uncertain, not as ambiguous.
            if !self.is_sure(best)
                && second.probability >= AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN
                && (AMBIGUOUS_PAIR_PROBABILITY_MIN..=1.0).contains(&together)
            {
                let between = [best.cause, second.cause];
                return Abstention::Ambiguous { between };
            }
        }
        if best.probability < KNOWN_CAUSE_PROBABILITY_MIN {
            return Abstention::UnknownCause;
        }
        Abstention::LowConfidence {
            percent: (self.confidence(best) * 100.0).floor() as u8,
        }
    }
}
