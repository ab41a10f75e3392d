//! An engine that lets a model investigate what the reasoner cannot explain. Investigations run
//! elsewhere, so a diagnosis never waits for one.
//!
//! Architecture invariant: of all that a model writes, only the names of a cause and of a service
//! reach a diagnosis. The measurements must support them, and the remedy needs approval.

pub use crate::inquiries::{Progress, StartInvestigation};

use crate::engine::{EvidenceEngine, is_unexplained, with_notes};
use crate::inquiries::{INCIDENT_AGE_MIN_MS, Inquiries};
use picket_core::action::Action;

use picket_core::diagnosis::Diagnosis;
use picket_core::ids::IncidentId;
use picket_core::incident::Incident;
use picket_core::investigation::Investigation;
use picket_core::ports::{DiagnosisContext, DiagnosticEngine, PortResult};

use std::sync::Arc;

/// Without investigators it behaves like `inner`.
pub struct InvestigatingEngine<E> {
    inner: E,
    evidence: EvidenceEngine,
    inquiries: Arc<Inquiries>,
}

impl<E> InvestigatingEngine<E> {
    /// `evidence` is the reasoner on which `inner` is built. The second of the `investigators`
    /// checks the first, and must not see its answer.
    #[must_use]
    pub fn new(inner: E, evidence: EvidenceEngine, investigators: Vec<StartInvestigation>) -> Self {
        let profiles = evidence.catalogue().profiles();
        let causes = profiles
            .map(|profile| (profile.cause, profile.description))
            .collect();
        Self {
            inner,
            evidence,
            inquiries: Arc::new(Inquiries::new(investigators, causes)),
        }
    }

    #[must_use]
    pub fn inquiries(&self) -> Arc<Inquiries> {
        self.inquiries.clone()
    }

    /// Returns the offer that follows from the first model's investigation, or why there is none.
    fn assess(
        &self,
        first: Investigation,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Result<Diagnosis, String>> {
        let Some(named) = first.conclusion.and_then(|found| found.known_cause) else {
            return Ok(Err("the model named no cause of the catalogue".to_owned()));
        };
        let analysis = self
            .evidence
            .analyse_incident(incident, context, Some(&named))?;
        let offer = if analysis.diagnosis.verdict.is_by_models() {
            Ok(with_notes(analysis.diagnosis, incident, context))
        } else {
            Err(analysis
                .objection_to_model
                .unwrap_or_else(|| "the reasoner has a result of its own".to_owned()))
        };
        Ok(offer.and_then(|offer| {
            if self.inquiries.model_count() < 2 {
                return Err("no second model is configured to check the cause".to_owned());
            }
            let second = self.inquiries.follow(1, incident, context.now);
            let second = second.ok_or("the second model has not answered")?;
            match second.conclusion {
                Some(found) if found.known_cause == Some(named) => Ok(Diagnosis {
                    reasoner: first.model,
                    ..offer
                }),
                Some(_) => Err(format!("{} came to another conclusion", second.model)),
                None => Err(format!(
                    "the check by {} failed: {}",
                    second.model, second.end
                )),
            }
        }))
    }
}

impl<E: DiagnosticEngine> DiagnosticEngine for InvestigatingEngine<E> {
    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        let mut diagnosis = self.inner.diagnose(incident, context).await?;
        if is_unexplained(&diagnosis.verdict)
            && !incident.is_episode()
            && context.now.since_ms(incident.opened_at) >= INCIDENT_AGE_MIN_MS
            && let Some(first) = self.inquiries.follow(0, incident, context.now)
        {
            let assessment = match self.assess(first, incident, context)? {
                Ok(offer) => {
                    diagnosis = Diagnosis {
                        opinions: diagnosis.opinions,
                        cost_usd: diagnosis.cost_usd,
                        ..offer
                    };
                    "The measurements support this cause, and a second model found it too."
                        .to_owned()
                }
                Err(why) => format!("No proposal follows from this: {why}."),
            };
            self.inquiries.set_assessment(&incident.id, assessment);
        }
        diagnosis.cost_usd += self
            .inquiries
            .merged_record(&incident.id)
            .map_or(0.0, |one| one.cost_usd);
        Ok(diagnosis)
    }

    fn objections(
        &self,
        action: &Action,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Option<Vec<String>>> {
        self.inner.objections(action, incident, context)
    }

    fn investigation(&self, incident: &IncidentId) -> Option<Investigation> {
        self.inquiries.merged_record(incident)
    }
}
