//! A team's part of an incident whose first workload it may not see.

use crate::restrict::hide_others;
use picket_core::access::{Access, Target};
use picket_core::cause::Cause;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::incident_record::IncidentRecord;

/// It has no diagnosis, because that retells the first workload's state without naming it.
#[derive(Clone, Debug)]
pub struct OwnPart {
    /// Begins with a workload of the caller, so it must not decide what the caller may do.
    pub record: IncidentRecord,
    /// True if the fault seems to lie in that workload.
    pub has_fault: bool,
    /// Set if Picket has named a cause there.
    pub cause: Option<Cause>,
    /// What an approver must know about a repair of the caller's workload.
    pub notes: Vec<String>,
}

impl OwnPart {
    /// Returns `None` unless a workload of the caller has a symptom, the fault or the repair.
    #[must_use]
    pub fn of(whole: &IncidentRecord, access: &Access) -> Option<Self> {
        let (incident, diagnosis) = (&whole.incident, whole.diagnosis.as_ref());
        let is_own = |one: &ServiceId| access.sees(&Target::service(one).of_agent(incident.agent));
        let place = diagnosis.and_then(Diagnosis::place);
        let remedy = diagnosis.and_then(|one| one.verdict.remedy());
        let repaired = remedy.map(|(_, action)| &action.service);
        let harmed = (incident.anomalies.iter()).filter(|one| one.confirmed_harm().is_some());
        let first = (place.into_iter().chain(repaired))
            .chain(harmed.map(|one| &one.service))
            .chain(&incident.services)
            .find(|one| is_own(one))?;

        let mut shown = hide_others(whole, access);
        let kept = &mut shown.incident;
        kept.services.retain(|one| is_own(one) && one != first);
        kept.services.insert(0, first.clone());
        kept.anomalies.retain(|one| is_own(&one.service));
        kept.decided.retain(|one| is_own(&one.workload));
        kept.subgraph.retain(|(a, b)| is_own(a) && is_own(b));
        shown.suspects.retain(|one| is_own(&one.workload));
        let (has_repair, mut notes) = (repaired.is_some_and(is_own), Vec::new());
        if let Some(Diagnosis { details, .. }) = shown.diagnosis.filter(|_| has_repair) {
            notes.extend(details.assessment.into_iter().flat_map(|one| one.costs));
            notes.extend(details.warnings);
        }
        let record = IncidentRecord {
            incident: Incident {
                service: first.clone(),
                fingerprint: String::new(),
                ..shown.incident
            },
            diagnosis: None,
            decision: None,
            investigation: None,
            entry: shown.entry.filter(|_| has_repair),
            suspects: shown.suspects,
            needs_person_since: whole.needs_person_since,
            quiet: whole.quiet.clone(),
            trouble: None,
            worsened_at: whole.worsened_at,
            was_there_before: whole.was_there_before,
            has_recovered: whole.has_recovered,
        };
        Some(Self {
            record,
            has_fault: place == Some(first),
            cause: match diagnosis.and_then(Diagnosis::named_cause) {
                Some((cause, service)) if service == first => Some(cause),
                _ => None,
            },
            notes,
        })
    }
}
