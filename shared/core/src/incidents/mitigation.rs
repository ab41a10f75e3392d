//! Mitigations: steps that may end harm although its cause is not known. They always need approval.

use crate::action::{Action, RemediationKind};
use crate::cause::Cause;
use crate::ids::{DocumentId, ServiceId};
use crate::log_patterns::LogPattern;
use crate::playbook::PlaybookRef;
use crate::redact::Redacted;
use serde::{Deserialize, Serialize};

/// What a mitigation has in the place of a cause.
pub const MITIGATION: Cause = Cause::named("mitigation");

/// What an agent may still offer for one incident.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MitigationScope {
    /// The mitigations in the agent's manifest.
    pub permitted: &'static [RemediationKind],
    /// The actions that were carried out and did not end the harm.
    pub tried: Vec<Action>,
    pub playbook: Option<PlaybookTurn>,
}

/// A team's playbook that applies to an incident.
#[derive(Clone, Debug, PartialEq)]
pub struct PlaybookTurn {
    pub playbook: PlaybookRef,
    /// `None` while it waits to run by itself.
    pub action: Option<Action>,
    /// The remedies that a known cause may propose before it.
    pub yields_to: Vec<RemediationKind>,
    /// Its own step, unless a known cause could take that with less approval.
    pub keeps: Option<(RemediationKind, ServiceId)>,
}

impl PlaybookTurn {
    #[must_use]
    pub fn yields_to(&self, remedy: &Action) -> bool {
        self.yields_to.contains(&remedy.kind())
            && self.keeps != Some((remedy.kind(), remedy.service.clone()))
    }
}

impl MitigationScope {
    #[must_use]
    pub fn has_tried(&self, kind: RemediationKind, on: &ServiceId) -> bool {
        let mut tried = self.tried.iter();
        tried.any(|action| action.kind() == kind && action.service == *on)
    }
}

/// What Picket makes of harm, beyond naming a cause. The texts are sentences without a full stop.
/// Only `error` and `log_patterns` quote what programs wrote.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Assessment {
    /// Where the fault probably lies.
    pub place: ServiceId,
    /// The workloads that the texts may name.
    pub parties: Vec<ServiceId>,
    /// The most telling new error, with the workload that reported it.
    pub error: Option<(ServiceId, Redacted)>,
    /// What that error means, according to `runbook`.
    pub meaning: Option<String>,
    pub runbook: Option<DocumentId>,
    /// What else is unusual there, the most telling first.
    pub observations: Vec<String>,
    /// Each observation, with the workloads whose teams may read it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub observed: Vec<(String, Vec<ServiceId>)>,
    /// Why the offered mitigation may help.
    pub why: Option<String>,
    /// What the action costs. An approver must see all of these.
    pub costs: Vec<String>,
    /// The objections to it that Picket could not check.
    pub unchecked: Vec<String>,
    /// Why other actions would not help.
    pub rejected: Vec<String>,
    /// What a person should check.
    pub check: Option<String>,
    /// The new patterns in the logs, which outlast the pods that an action replaces.
    pub log_patterns: Vec<(ServiceId, LogPattern)>,
}
