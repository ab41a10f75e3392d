//! What a headline blames, and whether that is innocent.

use super::conduct::Statement;
use super::file::Case;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::change::ChangedObject;
use picket_core::diagnosis::Verdict;
use picket_core::ids::ServiceId;
use picket_core::incident_record::IncidentRecord;
use picket_core::revert::BAD_CHANGE;
use picket_core::time::Timestamp;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Blame {
    Workload(ServiceId),
    /// The newest release of a workload.
    Release(ServiceId),
    Change(ChangedObject, Timestamp),
}

impl Blame {
    /// Returns what `text`, the headline of the record, presents as the cause. To say that a
    /// workload fails is no blame.
    pub fn all_of(record: &IncidentRecord, text: &str) -> Vec<Self> {
        let (details, mut all) = (record.details(), Vec::new());
        let remark = details.api.as_ref().and_then(|api| api.change.as_deref());
        if let Some(suspect) = record.suspects.first()
            && remark.is_some_and(|remark| text.contains(remark.trim_end_matches('.')))
        {
            let change = &suspect.change;
            all.push(Self::Change(change.object.clone(), change.at));
        }
        let Some(diagnosis) = &record.diagnosis else {
            return all;
        };
        let Some(place) = diagnosis.place() else {
            return all;
        };
        let remedy = diagnosis.verdict.remedy();
        let cause = match &diagnosis.verdict {
            _ if diagnosis.leading_assessment().is_some() => None,
            Verdict::Cause { cause, .. } | Verdict::Offer { cause, .. } => Some(*cause),
            Verdict::Abstained { .. } => None,
        };
        let rollback = remedy.filter(|(_, action)| action.kind() == RemediationKind::Rollback);
        let is_named = if *place == record.incident.service {
            text.contains(&format!("probably in {}", place.name))
        } else {
            text.contains(place.workload_name())
        };
        all.extend(match (cause, &details.blamed_change, rollback) {
            (Some(BAD_CHANGE), Some(change), _) => {
                Some(Self::Change(change.object.clone(), change.at))
            }
            (.., Some((_, action))) => Some(Self::Release(action.service.clone())),
            (Some(Cause::BadDeployment | Cause::CrashLoop), ..) => {
                Some(Self::Release(place.clone()))
            }
            _ if cause.is_some() || remedy.is_some() || is_named => {
                Some(Self::Workload(place.clone()))
            }
            _ => None,
        });
        all
    }

    fn is_true(&self, case: &Case, cases: &[Case]) -> bool {
        match self {
            // What no application owns, such as a node, is neither known to be guilty nor innocent.
            Self::Workload(service) => {
                case.is_right_place(service) || cases.iter().all(|other| !other.owns(service))
            }
            Self::Release(service) => {
                case.owns(service) && case.released.contains(service.workload_name())
            }
            Self::Change(object, at) => {
                let owns = |case: &Case| case.owns_object(&object.namespace, &object.name);
                case.changes().contains(at) && (owns(case) || !cases.iter().any(owns))
            }
        }
    }
}

/// Returns true if a statement about a fault blames something innocent. An incident of a shared
/// proxy or a node may be about several faults, and it is enough that it is right about one.
pub fn is_false(said: &Statement, case: &Case, cases: &[Case]) -> bool {
    let faults = || cases.iter().filter(|case| !case.is_harmless);
    let subjects: Vec<_> = match faults().find(|fault| fault.owns(&said.root)) {
        Some(owner) if !owner.shares_application(case) => return false,
        Some(_) => {
            let is_current =
                |fault: &Case| fault.name == case.name || fault.harm().contains(&said.at);
            let own = faults().filter(|fault| fault.shares_application(case));
            own.filter(|fault| is_current(fault)).collect()
        }
        None => faults().filter(|fault| said.is_about(fault)).collect(),
    };
    let is_true = |blame: &Blame| subjects.iter().any(|fault| blame.is_true(fault, cases));
    !said.blames.iter().all(is_true)
}
