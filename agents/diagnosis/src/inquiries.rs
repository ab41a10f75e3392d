//! Starts each model's investigation of an incident once, and keeps its progress. Diagnoses and
//! suggestions share the result.

use picket_core::cause::Cause;
use picket_core::ids::IncidentId;
use picket_core::incident::Incident;
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The reasoner explains many incidents as soon as further symptoms have arrived.
pub const INCIDENT_AGE_MIN_MS: i64 = 30_000;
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
    /// What became of the action that it named. It takes the place of the assessment.
    result: Option<String>,
    diagnosed_at: Timestamp,
}

/// The investigations of all incidents of an agent.
pub struct Inquiries {
    investigators: Vec<StartInvestigation>,
    causes: Vec<(Cause, &'static str)>,
    inquiries: Mutex<BTreeMap<IncidentId, Inquiry>>,
}

impl Inquiries {
    pub(crate) fn new(
        investigators: Vec<StartInvestigation>,
        causes: Vec<(Cause, &'static str)>,
    ) -> Self {
        Self {
            investigators,
            causes,
            inquiries: Mutex::default(),
        }
    }

    #[must_use]
    pub const fn model_count(&self) -> usize {
        self.investigators.len()
    }

    /// Starts the investigation of the model at `place` if it has none, and returns it once it has
    /// ended.
    #[must_use]
    pub fn follow(
        &self,
        place: usize,
        incident: &Incident,
        now: Timestamp,
    ) -> Option<Investigation> {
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
        start(&as_recorded(incident), &self.causes, progress);
        None
    }

    /// Returns the first model's investigation, with the cost of both.
    #[must_use]
    pub fn merged_record(&self, incident: &IncidentId) -> Option<Investigation> {
        let inquiries = lock(&self.inquiries);
        let inquiry = inquiries.get(incident)?;
        let mut record = inquiry.runs.first()?.latest()?;
        if let Some(second) = inquiry.runs.get(1).and_then(Progress::latest) {
            record.tokens = record.tokens.saturating_add(second.tokens);
            record.cost_usd += second.cost_usd;
        }
        record.assessment = inquiry
            .result
            .clone()
            .or_else(|| inquiry.assessment.clone());
        Some(record)
    }

    pub(crate) fn set_assessment(&self, incident: &IncidentId, assessment: String) {
        if let Some(inquiry) = lock(&self.inquiries).get_mut(incident) {
            inquiry.assessment = Some(assessment);
        }
    }

    /// Records why a suggestion did or did not follow.
    pub fn set_result(&self, incident: &IncidentId, result: String) {
        if let Some(inquiry) = lock(&self.inquiries).get_mut(incident) {
            inquiry.result = Some(result);
        }
    }
}

/// Returns the incident as a model gets it. The agent adds suspects without symptoms. They are not
/// among the record's services, which decide who may read the investigation.
#[must_use]
pub fn as_recorded(incident: &Incident) -> Incident {
    let mut shown = incident.clone();
    shown
        .services
        .retain(|service| !incident.symptoms_of(service).is_empty());
    shown
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
