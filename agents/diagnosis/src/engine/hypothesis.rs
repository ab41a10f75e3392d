//! Decides from the measurements alone whether a cause that a model names may lead to a proposal.

use super::Inquiry;
use super::causes::AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN;
use super::choice::{Candidate, Source};
use crate::mitigation::Objection;
use crate::remedy::choose_remedy;
use crate::self_healing::self_healing_reason;
use crate::validate::HypothesisRejection;
use picket_core::cause::Cause;
use picket_core::diagnosis::{Abstention, Verdict};
use picket_core::ids::ServiceId;
use picket_core::mitigation::MITIGATION;
use picket_core::ports::PortResult;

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

impl Inquiry<'_> {
    /// A model may settle a choice between causes that the measurements both support, so rivals are
    /// no reason to refuse. `own` is the reasoner's candidate.
    pub(super) fn cause_of_model(
        &self,
        named: Option<&(Cause, ServiceId)>,
        own: &Candidate,
    ) -> PortResult<Option<Candidate>> {
        let Some((cause, service)) = named else {
            return Ok(None);
        };
        let (incident, context) = (self.incident, self.context);
        let refuse = |why: &str| {
            Ok(Some(Candidate {
                source: Source::Model(None),
                action: None,
                objections: vec![Objection::Veto(why.to_owned())],
            }))
        };
        if matches!(own.source, Source::Cause(_)) && own.action.is_none() {
            return refuse("the reasoner has a result of its own");
        }
        if self.engine.catalogue.agent_of(*cause) != Some(incident.agent) {
            return refuse("another agent handles this cause");
        }
        let mut confirmed = self.weighed.iter().filter(|known| known.is_confirmed);
        let Some(known) =
            confirmed.find(|known| (known.cause, &known.service) == (*cause, service))
        else {
            return refuse("the measurements lack evidence that this cause requires");
        };
        if self.confidence(known).min(known.probability) < AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN {
            return refuse("the other measurements speak against this cause");
        }
        let settings = &self.engine.settings;
        if let Some(why) = self_healing_reason(incident, context, Some(known.profile), settings) {
            return refuse(&why);
        }
        let action = choose_remedy(known, incident, context);
        match self.validate_cause(known, known.profile, action)? {
            Ok(Candidate {
                source: Source::Cause(finding),
                action: action @ Some(_),
                objections,
            }) => {
                let source = Source::Model(Some(finding));
                Ok(Some(Candidate {
                    source,
                    action,
                    objections,
                }))
            }
            Ok(_) => refuse("no remedy for this cause applies"),
            Err(HypothesisRejection::Contradicted(why)) => refuse(&why),
            Err(_) => refuse("no measurement speaks for this cause"),
        }
    }
}
