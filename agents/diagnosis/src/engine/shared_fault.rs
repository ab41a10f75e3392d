//! A fault of something that unrelated workloads share, such as a node. Only that thing may get a
//! remedy, and only for symptoms of its own.

use super::Inquiry;
use super::choice::{Candidate, Choice, Decision, Source};
use crate::self_healing::symptoms_ended_reason;
use picket_core::anomaly::{Anomaly, SHARED_FAULT};
use picket_core::decided::{Decided, Question};
use picket_core::diagnosis::Abstention;
use picket_core::incident::Incident;

/// Maximum number of victims that a sentence names.
const NAMED_VICTIMS_MAX: usize = 3;

/// Returns `None` unless the incident is about a shared fault.
pub(super) fn own_part_of_root(incident: &Incident) -> Option<Incident> {
    incident.shared_fault()?;
    let mut own = without_shared_fault(incident);
    own.anomalies.retain(|a| a.service == incident.service);
    own.services = vec![incident.service.clone()];
    own.subgraph.clear();
    Some(own)
}

pub(super) fn without_shared_fault(incident: &Incident) -> Incident {
    let mut symptoms = incident.clone();
    symptoms.anomalies.retain(|a| a.symptom != SHARED_FAULT);
    symptoms
}

pub(super) fn spare_victims(choice: &mut Choice, incident: &Incident, inquiry: &Inquiry<'_>) {
    let target = choice
        .candidate
        .action
        .as_ref()
        .map(|action| &action.service);
    match (&choice.candidate.source, &mut choice.decision) {
        (Source::Playbook(_), _) => {}
        (_, Decision::Offer(_)) if target == Some(&incident.service) => {}
        (_, decision @ Decision::Act) if target == Some(&incident.service) => {
            *decision = Decision::Offer(vec!["many workloads depend on it".to_owned()]);
        }
        (_, decision) => {
            let symptoms = without_shared_fault(incident);
            let ended = symptoms_ended_reason(&symptoms, inquiry.context, &inquiry.engine.settings);
            *decision = ended.map_or(Decision::Explain, Decision::Wait);
            choice.candidate = Candidate::no_cause(Abstention::LeftToPerson);
            choice.rejected = None;
            choice.decided = vec![Decided::new(
                Question::Veto,
                "spare_victims",
                &incident.service,
            )];
        }
    }
}

pub(super) fn describe(fault: &Anomaly, incident: &Incident) -> String {
    let victims = incident
        .services
        .iter()
        .filter(|victim| **victim != incident.service);
    let mut named: Vec<_> = victims
        .map(|victim| format!("{}/{}", victim.namespace, victim.name))
        .collect();
    if named.len() > NAMED_VICTIMS_MAX {
        let others = named.split_off(NAMED_VICTIMS_MAX);
        named.push(format!("and {} more", others.len()));
    }
    format!("{}. It affects {}.", fault.series, named.join(", "))
}
