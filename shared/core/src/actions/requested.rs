//! Actions that a person asks for. The state machine calls these functions, so changing their
//! answers needs a new rule level.

use crate::action::{Action, Digest, Remediation};
use crate::cause::Cause;
use crate::coordination::Command;
use crate::facts::ServiceFacts;
use crate::ids::{AgentKind, IncidentId, ServiceId};
use crate::limits::{LimitRule, Violation, Wording};
use crate::origin::Origin;
use crate::proposal::Proposal;
use crate::severity::Severity;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a requested action has in the place of a cause. No agent may propose with it.
pub const REQUESTED: Cause = Cause::named("requested_by_person");

/// A person's request for a restart, a rollback, a number of replicas or a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionRequest {
    pub action: Action,
    /// The incident that the action should end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<IncidentId>,
    /// The reason to record. It may be empty.
    #[serde(default)]
    pub why: String,
}

/// What the coordinator would do with a request now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RequestCheck {
    /// Empty if it would accept the request.
    pub refusals: Vec<Violation>,
    /// What the person overrides by asking, such as a hold or the loss of the last ready pod.
    pub objections: Vec<Violation>,
    /// The limits for which the action would wait.
    pub waits_for: Vec<Violation>,
    pub needs_second_approver: bool,
    /// True if git may deploy the workload. A person then approves or merges the lines to change.
    pub needs_preview: bool,
    /// The desired replicas, which a request to scale must name as `from`.
    pub replicas: Option<u32>,
    /// The value to send with the request.
    pub stop_epoch: u64,
}

/// Requests for one workload share this id, so that a further scale-up passes the cooldown.
fn id_without_incident(service: &ServiceId) -> IncidentId {
    let digest = Digest::of(service.to_string().as_bytes());
    format!("none-{:.16}", digest.0).into()
}

impl ActionRequest {
    #[must_use]
    pub fn into_command(self, stop_epoch: u64) -> Command {
        Command::RequestAction {
            request: Box::new(self),
            stop_epoch,
            ruled: None,
        }
    }

    /// Returns the action and the reason, for the records.
    #[must_use]
    pub fn summary(&self) -> String {
        // `Action::sentence` may change with any release.
        let service = &self.action.service;
        let what = match self.action.remediation {
            Remediation::RolloutRestart => format!("restart {service}"),
            Remediation::Rollback { .. } => format!("roll {service} back"),
            Remediation::Scale { replicas, from } => {
                format!("scale {service} from {from} to {replicas}")
            }
            Remediation::Change { .. } => format!("restore {service}"),
            _ => format!("{} {service}", self.action.kind()),
        };
        match self.why.trim() {
            "" => what,
            why => format!("{what}: {why}"),
        }
    }

    /// Returns the request as the ledger holds it. The person states no severity, because that
    /// decides about a second approver, and no symptoms, because the observer measures them.
    #[must_use]
    pub fn to_proposal(&self, now: Timestamp) -> Proposal {
        let incident = self.incident.clone();
        Proposal {
            id: format!("request-{}", now.0).into(),
            agent: AgentKind::Sre,
            incident: incident.unwrap_or_else(|| id_without_incident(&self.action.service)),
            cause: REQUESTED,
            severity: Severity::Three,
            // There is no diagnosis, so no limit on confidence applies.
            confidence: 1.0,
            services_degraded: 0,
            symptoms: Vec::new(),
            action: self.action.clone(),
            evidence_echo: now,
            replay: false,
            monthly_saving_usd: None,
            sentence: format!("A person asked to {}", self.summary()),
            model: None,
            approval_reasons: Vec::new(),
            awaits_model: false,
        }
    }
}

impl Proposal {
    /// Returns `None` if a person asked for the action without an incident.
    #[must_use]
    pub fn named_incident(&self) -> Option<&IncidentId> {
        (self.incident != id_without_incident(&self.action.service)).then_some(&self.incident)
    }
}

/// Checks that a person can ask for the action, and that the person saw the current replicas.
#[must_use]
pub fn check_requested(action: &Action, known: Option<&ServiceFacts>) -> Option<Violation> {
    use LimitRule as L;
    let (wording, service) = (Wording::Current, &action.service);
    let (rule, why) = match action.remediation {
        Remediation::Rollback { to_revision: 1.. } => return None,
        Remediation::Rollback { to_revision } => {
            (L::Malformed, wording.not_a_revision(to_revision))
        }
        Remediation::Scale { replicas: 0, .. } => (L::ReplicaFloor, wording.request_to_zero()),
        Remediation::Scale { replicas, from } => match known?.desired {
            now if now == replicas => (L::NotNeeded, wording.replicas_as_requested(service, now)),
            now if now != from => (L::NotPossible, wording.replicas_changed(service, now, from)),
            _ => return None,
        },
        _ if Origin::Request.kinds().contains(&action.kind()) => return None,
        _ => (L::NotAllowed, wording.not_on_request(action.kind())),
    };
    Some(Violation::new(rule, None, why))
}
