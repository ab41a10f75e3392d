//! An engine that lets a model investigate what the reasoner cannot explain. Investigations run
//! elsewhere, so a diagnosis never waits for one.
//!
//! Architecture invariant: of all that a model writes, only the names of a cause and of a service
//! reach a diagnosis. The measurements must support them, and the remedy needs approval.

use crate::engine::{EvidenceEngine, is_unexplained};
use picket_core::action::Action;
use picket_core::cause::Cause;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::ids::IncidentId;
use picket_core::incident::Incident;
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_core::ports::{DiagnosisContext, DiagnosticEngine, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The reasoner explains many incidents as soon as further symptoms have arrived.
const INCIDENT_AGE_MIN_MS: i64 = 30_000;
/// Further incidents wait for a later diagnosis.
const RUNNING_MAX: usize = 2;
/// The incident that was diagnosed longest ago is forgotten first.
const REMEMBERED_MAX: usize = 128;

/// Starts an investigation without waiting for it. It gets the incident, and the causes of the
/// catalogue with their descriptions.
pub type StartInvestigation =
    Box<dyn Fn(&Incident, &[(Cause, &'static str)], Progress) + Send + Sync>;

/// The latest state of an investigation.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Option<Investigation>>>);

impl Progress {
    pub fn report(&self, investigation: &Investigation) {
        *lock(&self.0) = Some(investigation.clone());
    }

    fn latest(&self) -> Option<Investigation> {
        lock(&self.0).clone()
    }

    fn is_running(&self) -> bool {
        let latest = lock(&self.0);
        latest
            .as_ref()
            .is_none_or(|one| one.end == InvestigationEnd::Running)
    }
}

/// The investigations of one incident.
#[derive(Debug, Default)]
struct Inquiry {
    /// The first model's, and perhaps the second's.
    runs: Vec<Progress>,
    assessment: Option<String>,
    diagnosed_at: Timestamp,
}

/// Without investigators it behaves like `inner`.
pub struct InvestigatingEngine<E> {
    inner: E,
    evidence: EvidenceEngine,
    investigators: Vec<StartInvestigation>,
    inquiries: Mutex<BTreeMap<IncidentId, Inquiry>>,
}

impl<E> InvestigatingEngine<E> {
    /// `evidence` is the reasoner on which `inner` is built. The second of the `investigators`
    /// checks the first, and must not see its answer.
    #[must_use]
    pub fn new(inner: E, evidence: EvidenceEngine, investigators: Vec<StartInvestigation>) -> Self {
        Self {
            inner,
            evidence,
            investigators,
            inquiries: Mutex::default(),
        }
    }

    /// Starts the investigation of the model at `place` if it has none, and returns it once it has
    /// ended.
    fn follow(&self, place: usize, incident: &Incident, now: Timestamp) -> Option<Investigation> {
        let start = self.investigators.get(place)?;
        let mut inquiries = lock(&self.inquiries);
        if let Some(inquiry) = inquiries.get_mut(&incident.id) {
            inquiry.diagnosed_at = now;
            if let Some(run) = inquiry.runs.get(place) {
                return run
                    .latest()
                    .filter(|one| one.end != InvestigationEnd::Running);
            }
        }
        let runs = inquiries.values().flat_map(|inquiry| &inquiry.runs);
        if runs.filter(|run| run.is_running()).count() >= RUNNING_MAX {
            return None;
        }
        let progress = Progress::default();
        let inquiry = inquiries.entry(incident.id.clone()).or_default();
        inquiry.runs.push(progress.clone());
        inquiry.diagnosed_at = now;
        if inquiries.len() > REMEMBERED_MAX {
            let oldest = inquiries.iter().min_by_key(|(_, one)| one.diagnosed_at);
            let oldest = oldest.map(|(id, _)| id.clone());
            inquiries.retain(|id, _| Some(id) != oldest.as_ref());
        }
        drop(inquiries);
        // The agent adds suspects without symptoms. They are not among the record's services, which
        // decide who may read the investigation.
        let mut shown = incident.clone();
        shown
            .services
            .retain(|service| !incident.symptoms_of(service).is_empty());
        let profiles = self.evidence.catalogue().profiles();
        let causes: Vec<_> = profiles.map(|one| (one.cause, one.description)).collect();
        start(&shown, &causes, progress);
        None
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
        let offer = match analysis.diagnosis.verdict {
            Verdict::Abstained {
                why: Abstention::Offered { by_model: true, .. },
            } => Ok(analysis.diagnosis),
            _ => Err(analysis
                .objection_to_model
                .unwrap_or_else(|| "the reasoner has a result of its own".to_owned())),
        };
        Ok(offer.and_then(|offer| {
            if self.investigators.len() < 2 {
                return Err("no second model is configured to check the cause".to_owned());
            }
            let second = self.follow(1, incident, context.now);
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

    fn merged_record(&self, incident: &IncidentId) -> Option<Investigation> {
        let inquiries = lock(&self.inquiries);
        let inquiry = inquiries.get(incident)?;
        let mut record = inquiry.runs.first()?.latest()?;
        if let Some(second) = inquiry.runs.get(1).and_then(Progress::latest) {
            record.tokens = record.tokens.saturating_add(second.tokens);
            record.cost_usd += second.cost_usd;
        }
        record.assessment.clone_from(&inquiry.assessment);
        Some(record)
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
            && let Some(first) = self.follow(0, incident, context.now)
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
            if let Some(inquiry) = lock(&self.inquiries).get_mut(&incident.id) {
                inquiry.assessment = Some(assessment);
            }
        }
        diagnosis.cost_usd += self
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
        self.merged_record(incident)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
