//! What an agent knows about an incident besides the measurements, as an input of its diagnosis.

use crate::action::Remediation;
use crate::evidence::{Evidence, EvidenceSource};
use crate::ids::ServiceId;
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The texts may quote what users wrote, so they have no weight and reach no model.
#[derive(Clone, Debug, Default)]
pub struct AgentNotes {
    /// Texts that are listed with the evidence.
    pub facts: Vec<Evidence>,
    /// Why playbooks do not run.
    pub playbooks: Vec<String>,
    /// The labels that an alert lacks to start a playbook.
    pub missing_labels: Option<String>,
    pub plans: BTreeMap<ServiceId, Plan>,
    /// The workloads that an open incident concerns. Only an agent that sets requests lists them.
    pub near_incident: BTreeSet<ServiceId>,
    /// True if the agent repairs no outage, so that it starts no workload that was stopped.
    pub is_patient: bool,
    /// The actions against which a model has warned.
    pub warned: Vec<crate::action::Action>,
}

/// What an agent's planner has decided for one service.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The next step, or why there is none.
    pub next: Result<Remediation, String>,
    /// Sentences for the approver, which follow the diagnosis.
    pub note: String,
    /// Longer texts, which are listed with the evidence.
    pub details: Vec<String>,
    /// True if a person must decide in every phase.
    pub needs_approval: bool,
}

impl Plan {
    #[must_use]
    pub const fn new(next: Result<Remediation, String>) -> Self {
        Self {
            next,
            note: String::new(),
            details: Vec::new(),
            needs_approval: false,
        }
    }
}

/// Converts texts to evidence without weight, whose ids begin with `letter`.
pub fn as_facts(
    letter: char,
    about: Option<ServiceId>,
    texts: impl IntoIterator<Item = String>,
    at: Timestamp,
) -> impl Iterator<Item = Evidence> {
    (1..).zip(texts).map(move |(number, text)| Evidence {
        id: format!("{letter}{number}"),
        source: EvidenceSource::Facts,
        text,
        weight: 0.0,
        at,
        about: about.clone(),
    })
}
