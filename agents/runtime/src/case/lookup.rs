//! Finds the case that a proposal belongs to.

use super::IncidentCase;
use picket_core::ids::IncidentId;
use picket_core::proposal::Proposal;
use std::collections::BTreeMap;

/// Returns whether the incident of a proposal is still open; `None` if this agent does not know the
/// incident.
pub(crate) fn is_incident_open(
    cases: &BTreeMap<IncidentId, IncidentCase>,
    proposal: &Proposal,
) -> Option<bool> {
    if let Some(own) = cases.get(&proposal.incident) {
        return Some(own.is_open());
    }
    // After a restart, the agent gives the same incident another id, so the service and the
    // symptoms identify it.
    let is_same = |case: &&IncidentCase| {
        let incident = &case.incident;
        incident.service == proposal.action.service
            && incident
                .anomalies
                .iter()
                .any(|a| proposal.symptoms.contains(&a.symptom))
    };
    cases
        .values()
        .filter(is_same)
        .any(IncidentCase::is_open)
        .then_some(true)
}
