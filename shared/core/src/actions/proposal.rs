//! An agent's proposal. It is only a request: the coordinator checks it against the observer's
//! facts and does not rely on the agent's claims about the cluster.

use crate::action::{Action, Digest};
use crate::approval::ApprovalReason;
use crate::cause::Cause;
use crate::ids::{AgentKind, IncidentId, ProposalId};
use crate::origin::Origin;
use crate::outcome::Receipt;
use crate::scope::Scope;
use crate::severity::Severity;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A proposed action with the reasons for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Proposal {
    /// The agent chooses the id and reuses it for retries.
    pub id: ProposalId,
    /// Must match the identity in the certificate.
    pub agent: AgentKind,
    pub incident: IncidentId,
    /// `mitigation` if the cause is not known. Such a proposal always needs approval.
    pub cause: Cause,
    /// The agent's assessment. The coordinator uses its own if that is more severe.
    pub severity: Severity,
    /// Calibrated confidence, 0..1.
    pub confidence: f64,
    /// How many services the incident degrades.
    pub services_degraded: u32,
    /// The incident's symptoms. The coordinator computes its own severity from them.
    pub symptoms: Vec<crate::anomaly::Symptom>,
    pub action: Action,
    /// Coordinator time obtained *before* the evidence was read [M9]. The age of the evidence is
    /// measured from this time.
    pub evidence_echo: Timestamp,
    /// True if the evidence is replayed telemetry (`replay.>`). The proposal is then recorded but
    /// never executed.
    pub replay: bool,
    /// Saving, in US dollars a month (FinOps).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monthly_saving_usd: Option<f64>,
    /// A one-sentence summary for the approver.
    pub sentence: String,
    /// The language model that named the cause, if the agent's own reasoner did not. Such a
    /// proposal always needs approval, and has an accuracy record of its own. In a request, it is the
    /// model that suggested the action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// Why the agent leaves the decision to a person. With any reason, the proposal needs approval
    /// in every phase.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approval_reasons: Vec<ApprovalReason>,
    /// True if a model should judge the action before it runs unattended. If it would, the
    /// coordinator records nothing and answers `AwaitsModel`. Only an entry that needs a preview
    /// keeps this set, until it goes to a person or the wait has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_model: bool,
}

impl Proposal {
    /// Returns the severity by which users' rules, limits and routes treat the proposal, given the
    /// `assessed` one. What an agent leaves to a person counts as at least severity 2. A mitigation
    /// has rules of its own.
    #[must_use]
    pub fn policy_severity(&self, assessed: Severity) -> Severity {
        if self.approval_reasons.is_empty() || self.origin() == Origin::Mitigation {
            assessed
        } else {
            assessed.more_severe(Severity::Two)
        }
    }

    /// Returns what an approver reads under the heading "Cause".
    #[must_use]
    pub fn describe_cause(&self) -> String {
        match self.origin() {
            Origin::Mitigation => "not certain (mitigation)".to_owned(),
            Origin::Playbook => "none named (playbook)".to_owned(),
            Origin::Suggestion => "none named (a model suggested it)".to_owned(),
            Origin::Request => "none named (a person asked)".to_owned(),
            Origin::Rules | Origin::Offer | Origin::Model => self.cause.as_str().replace('_', " "),
        }
    }
}

/// What a ledger entry executes: an action or its undo.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "work", rename_all = "snake_case")]
pub enum Work {
    /// Carries out an action.
    Do { action: Action },
    /// Reverts the parent entry's action.
    Undo {
        /// The parent's action.
        action: Action,
        /// The fields that the original action changed. The undo restores `before` if they still
        /// equal `after` [M5].
        receipt: Receipt,
    },
}

impl Work {
    /// Returns the action to carry out or to undo.
    #[must_use]
    pub const fn action(&self) -> &Action {
        match self {
            Self::Do { action } | Self::Undo { action, .. } => action,
        }
    }

    /// Returns the digest that permits, approvals and claims refer to.
    ///
    /// # Panics
    /// Does not panic, because serialization cannot fail.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(&serde_json::to_vec(self).expect("serialization cannot fail"))
    }

    /// Returns the scopes that must be leased for this action or undo, sorted.
    #[must_use]
    pub fn scopes(&self) -> Vec<Scope> {
        vec![Scope::of(&self.action().service)]
    }
}
