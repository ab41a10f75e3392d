//! The answers of reasoners, and the diagnoses that remain after validation.

mod stored;

use crate::action::Action;
use crate::approval::ApprovalReason;
use crate::cause::Cause;
use crate::details::Details;
use crate::evidence::Evidence;
use crate::ids::{DocumentId, IncidentId, ServiceId};
use crate::mitigation::{Assessment, MITIGATION};
use crate::playbook::PLAYBOOK;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use stored::StoredVerdict;

/// The answer of a reasoner before validation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hypothesis {
    /// The cause, from the closed catalogue; `None` if the reasoner knows none.
    pub cause: Option<Cause>,
    /// The service where the cause lies.
    pub service: ServiceId,
    /// The probability that the reasoner states, 0..1.
    pub probability: f64,
    /// Ids of the evidence that the reasoner cites.
    pub citations: Vec<String>,
    /// The name of the reasoner: `evidence`, or a model.
    pub reasoner: String,
    /// Number of tokens used; 0 for the built-in reasoner.
    pub tokens: u64,
    /// Cost in US dollars.
    pub cost_usd: f64,
}

/// A possible cause with its probability. It shows why another cause was not named.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CandidateCause {
    pub cause: Cause,
    pub service: ServiceId,
    /// Posterior probability, 0..1.
    pub probability: f64,
}

/// Why Picket names no cause and proposes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum Abstention {
    /// Nothing in the catalogue explains the evidence.
    UnknownCause,
    /// The best candidate is too uncertain.
    LowConfidence {
        /// Its calibrated confidence, in percent.
        percent: u8,
    },
    /// Two causes explain the evidence about equally well.
    Ambiguous {
        /// The two causes.
        between: [Cause; 2],
    },
    /// Validation rejected the cause: its service is not upstream, it started after the symptoms,
    /// or required evidence is missing.
    Contradicted {
        /// The contradiction in words.
        why: String,
    },
    /// The deviation ends by itself, for example a short load peak or a rollout that recovers.
    SelfHealing {
        /// The reason in words.
        why: String,
    },
    /// The evidence is too old.
    Stale,
    /// Only in stored diagnoses: a cause was found, and models were being asked about it.
    AwaitingOpinion,
    /// The symptoms were not observed for long enough to interpret them.
    TooEarly {
        /// How long they were observed, and how long is necessary.
        why: String,
    },
    /// The problem is known, but Picket has no remedy for it.
    LeftToPerson,
}

/// A validated diagnosis or an abstention with its reason.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Diagnosis {
    pub incident: IncidentId,
    /// When the diagnosis was made (event time).
    pub at: Timestamp,
    pub verdict: Verdict,
    /// Calibrated confidence, 0..1. If Picket abstains, that of the best candidate.
    pub confidence: f64,
    /// Evidence for the cause, and against it (with a negative weight).
    pub evidence: Vec<Evidence>,
    /// The best candidates, most probable first; at most five.
    pub ranking: Vec<CandidateCause>,
    /// Runbooks and post-mortems that support the action.
    pub documents: Vec<DocumentId>,
    /// The name of the reasoner.
    pub reasoner: String,
    /// A one-sentence summary for display.
    pub sentence: String,
    /// Duration of the diagnosis, in real time.
    pub latency_ms: f64,
    /// Cost of all model calls for this incident so far, in US dollars.
    pub cost_usd: f64,
    /// Only in stored diagnoses: what models said of it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub opinions: Vec<serde_json::Value>,
    #[serde(default, skip_serializing_if = "Details::is_empty")]
    pub details: Details,
}

impl Diagnosis {
    /// Returns the cause that counts in the agent's record, with its service. A guess counts once
    /// its remedy was carried out.
    #[must_use]
    pub fn named_cause(&self) -> Option<(Cause, &ServiceId)> {
        if self.details.was_carried_out {
            self.verdict.cause()
        } else {
            self.verdict.certain_cause()
        }
    }

    /// Adds sentences for the approver.
    pub fn add_warning(&mut self, warning: &str) {
        self.sentence = format!("{} {warning}", self.sentence);
        self.details.warnings.push(warning.to_owned());
    }

    /// Returns the assessment, unless a catalogued cause with a remedy explains the incident.
    #[must_use]
    pub fn leading_assessment(&self) -> Option<&Assessment> {
        let leads = self
            .verdict
            .remedy()
            .is_none_or(|(cause, _)| cause == MITIGATION || cause == PLAYBOOK);
        self.details.assessment.as_deref().filter(|_| leads)
    }

    /// Returns the workload at fault, or `None` if the diagnosis names none.
    #[must_use]
    pub fn place(&self) -> Option<&ServiceId> {
        match (self.leading_assessment(), &self.verdict) {
            (Some(assessment), _) if !assessment.place.name.is_empty() => Some(&assessment.place),
            (_, Verdict::Cause { service, .. }) => Some(service),
            (_, verdict) => verdict.remedy().map(|(_, action)| &action.service),
        }
    }

    /// Returns the probability of the named cause before calibration, 0..1. `None` if no cause was
    /// named.
    #[must_use]
    pub fn uncalibrated_probability(&self) -> Option<f64> {
        let (cause, service) = self.named_cause()?;
        self.ranking
            .iter()
            .find(|c| c.cause == cause && c.service == *service)
            .map(|c| c.probability)
    }
}

/// The result of a diagnosis.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredVerdict", into = "StoredVerdict")]
pub enum Verdict {
    Cause {
        cause: Cause,
        service: ServiceId,
        /// The action to take, if the catalogue has a remedy for the cause. The agent sees no
        /// reason for an approval.
        action: Option<Action>,
    },
    /// An action that the agent does not decide on by itself.
    Offer {
        /// A cause on the action's service, or `mitigation` or `playbook`.
        cause: Cause,
        action: Action,
        /// The proposal carries these. They may be empty for a mitigation or a playbook, for which
        /// the coordinator has rules of its own.
        reasons: Vec<ApprovalReason>,
    },
    /// No cause that Picket can act on.
    Abstained {
        /// Why Picket proposes nothing.
        why: Abstention,
    },
}

impl Verdict {
    /// Returns the action that follows or is offered, with the cause that it would remove.
    #[must_use]
    pub const fn remedy(&self) -> Option<(Cause, &Action)> {
        match self {
            Self::Cause {
                cause,
                action: Some(action),
                ..
            }
            | Self::Offer { cause, action, .. } => Some((*cause, action)),
            _ => None,
        }
    }

    /// Returns why the agent leaves the action to a person.
    #[must_use]
    pub fn approval_reasons(&self) -> &[ApprovalReason] {
        match self {
            Self::Offer { reasons, .. } => reasons,
            Self::Cause { .. } | Self::Abstained { .. } => &[],
        }
    }

    /// Returns the cause with its service, even if it is only a guess.
    #[must_use]
    pub fn cause(&self) -> Option<(Cause, &ServiceId)> {
        match self {
            Self::Cause { cause, service, .. } => Some((*cause, service)),
            Self::Offer { cause, action, .. } if *cause != MITIGATION && *cause != PLAYBOOK => {
                Some((*cause, &action.service))
            }
            Self::Offer { .. } | Self::Abstained { .. } => None,
        }
    }

    /// Returns the cause with its service, unless it is only a guess.
    #[must_use]
    pub fn certain_cause(&self) -> Option<(Cause, &ServiceId)> {
        let mut reasons = self.approval_reasons().iter();
        let is_guess = reasons.any(ApprovalReason::doubts_cause);
        self.cause().filter(|_| !is_guess)
    }

    #[must_use]
    pub fn is_by_models(&self) -> bool {
        self.approval_reasons()
            .contains(&ApprovalReason::NamedByModels)
    }
}
