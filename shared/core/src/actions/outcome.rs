//! The results of actions: what was written, what the actuator reported, whether the action helped,
//! and whether the diagnosis was correct.

use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A reference to a Kubernetes object.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct ObjectRef {
    /// `Deployment`, `PersistentVolumeClaim`, `Secret` or `NetworkPolicy`. Prefixed with
    /// [`GIT_KIND_PREFIX`] for a manifest in a repository.
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

/// Prefix of the kind of an object that is written as a manifest in a git repository and delivered
/// to the cluster from there.
pub const GIT_KIND_PREFIX: &str = "git/";

impl ObjectRef {
    /// Returns the cluster object that a manifest in a repository describes. `None` for an object
    /// that is written directly.
    #[must_use]
    pub fn to_cluster_object(&self) -> Option<Self> {
        let kind = self.kind.strip_prefix(GIT_KIND_PREFIX)?;
        Some(Self {
            kind: kind.to_owned(),
            ..self.clone()
        })
    }
}

/// What the actuator observed before and after its write: JSON pointers into the object and their
/// values (`null` = absent).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Receipt {
    /// The object that was written.
    pub object: ObjectRef,
    /// Field values before the write.
    pub before: BTreeMap<String, serde_json::Value>,
    /// Field values after the write. An undo requires all of them to be unchanged.
    pub after: BTreeMap<String, serde_json::Value>,
    /// The version that the write was conditioned on.
    pub resource_version_before: String,
    /// The version that the write created.
    pub resource_version_after: String,
    /// The actuator's estimate of the coordinator time.
    pub applied_at: Timestamp,
    /// For a change of several objects: the receipts of the steps that landed, in their order. The
    /// fields above then name the first of these objects, and hold no values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Receipt>,
}

/// The actuator's report on the result of a claimed action.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "report", rename_all = "snake_case")]
pub enum Report {
    /// The action took effect.
    Applied { receipt: Receipt },
    /// The action had no effect and never will: the actuator wrote a higher fencing token to
    /// exactly the object version that the action's write required [M1].
    NoEffect { why: String },
    /// The actuator could not determine whether the action took effect, or only some of its writes
    /// were applied.
    CannotTell {
        why: String,
        /// The writes that landed, if they can be undone.
        landed: Option<Receipt>,
        /// True if no further write can be applied: the object has a higher fencing token, or the
        /// version that the write required no longer exists.
        #[serde(default)]
        fenced: bool,
    },
}

impl Report {
    /// Returns true if no write of the action can still be applied.
    #[must_use]
    pub const fn is_fenced(&self) -> bool {
        match self {
            Self::Applied { .. } | Self::NoEffect { .. } => true,
            Self::CannotTell { fenced, .. } => *fenced,
        }
    }
}

/// The observer's assessment of whether an applied action helped (I10).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Outcome {
    /// The service is as it was before the incident.
    Recovered {
        /// A readable explanation with the measurements.
        why: String,
    },
    /// Nothing changed.
    NoEffect { why: String },
    /// The service is worse than before the action.
    Regressed { why: String },
    /// There was too little telemetry to tell whether the action helped.
    Inconclusive { why: String },
}

/// What the observer found after a step of a containment.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Containment {
    /// The deny rule was written. It has no effect until a pod has the quarantine label, so the next
    /// step can begin.
    Prepared,
    /// A probe connected to the pod before its quarantine, and fails since.
    Isolated,
    /// Nothing shows that the pod is isolated, so a person must look.
    NotVerified,
}

impl Containment {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Prepared => "prepared",
            Self::Isolated => "isolated",
            Self::NotVerified => "not verified",
        }
    }

    /// Returns the grade with this result. It begins the reason, because a variant of its own would
    /// be unreadable to nodes of earlier releases.
    #[must_use]
    pub fn because(self, why: &str) -> Outcome {
        let why = format!("{}: {why}", self.as_str());
        match self {
            Self::Prepared => Outcome::NoEffect { why },
            Self::Isolated => Outcome::Recovered { why },
            Self::NotVerified => Outcome::Inconclusive { why },
        }
    }
}

impl Outcome {
    /// Begins the reason of a `NoEffect` whose action improved the service. A variant of its own
    /// would be unreadable to nodes of earlier releases, and they would drop a field, so that
    /// their ledgers would differ. This text is thus part of the protocol, and never changes.
    pub const HELPED_PARTLY: &'static str = "it helped, but not enough";

    /// The reason of a `NoEffect` whose action had nothing to repair. It never changes either.
    pub const NO_FAULT: &'static str = "no measurement showed a fault before it, or harm after it";

    /// Returns true if a person asked for the action while all measurements were good.
    #[must_use]
    pub fn had_no_fault(&self) -> bool {
        matches!(self, Self::NoEffect { why } if why == Self::NO_FAULT)
    }

    /// Returns true if the action improved the service without repairing it.
    #[must_use]
    pub fn has_helped_partly(&self) -> bool {
        matches!(self, Self::NoEffect { why } if why.starts_with(Self::HELPED_PARTLY))
    }

    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Recovered { .. } => "recovered",
            Self::NoEffect { .. } => "no_effect",
            Self::Regressed { .. } => "regressed",
            Self::Inconclusive { .. } => "inconclusive",
        }
    }

    /// Returns the result if [`Containment::because`] made this grade.
    #[must_use]
    pub fn containment(&self) -> Option<Containment> {
        let result = match self {
            Self::NoEffect { .. } => Containment::Prepared,
            Self::Recovered { .. } => Containment::Isolated,
            Self::Inconclusive { .. } => Containment::NotVerified,
            Self::Regressed { .. } => return None,
        };
        let (word, _) = self.why().split_once(": ")?;
        (word == result.as_str()).then_some(result)
    }

    /// Returns the grade and its reason for people.
    #[must_use]
    pub fn describe(&self) -> String {
        match self.containment() {
            Some(_) => self.why().to_owned(),
            None if self.had_no_fault() => format!("done as requested: {}", self.why()),
            None => format!("{}: {}", self.as_str().replace('_', " "), self.why()),
        }
    }

    /// Returns the reason for the grade.
    #[must_use]
    pub fn why(&self) -> &str {
        match self {
            Self::Recovered { why }
            | Self::NoEffect { why }
            | Self::Regressed { why }
            | Self::Inconclusive { why } => why,
        }
    }
}

/// A judgement of whether a diagnosis and its action were correct.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Adjudication {
    pub incident: crate::ids::IncidentId,
    /// When the incident opened. It tells incidents with the same id apart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opened_at: Option<Timestamp>,
    pub agent: crate::ids::AgentKind,
    /// The service and the cause, as `service|cause`. Each pair counts towards the agent's accuracy
    /// at most once in 24 hours.
    pub episode: String,
    /// True when cause and action were right.
    pub correct: bool,
    /// True when Picket named a cause, false when it abstained.
    pub diagnosed: bool,
    /// The uncalibrated probability of the diagnosed cause, 0..1. Calibration is fitted to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stated: Option<f64>,
    /// The principal that made the judgement.
    pub by: String,
    /// When the judgement was recorded, on the coordinator's clock.
    pub at: Timestamp,
}

impl Adjudication {
    /// Returns the diagnosed cause. Accuracy statistics group by it, because diagnoses of the same
    /// cause on one day may be correlated.
    #[must_use]
    pub fn cause(&self) -> &str {
        self.episode.rsplit('|').next().unwrap_or_default()
    }

    /// Returns what a further judgement of the same incident sends to the coordinator.
    ///
    /// # Errors
    /// Returns the refusal if it disagrees, because the agent's record has counted this one.
    pub fn repeat(
        &self,
        correct: bool,
        cause: Option<crate::cause::Cause>,
    ) -> Result<Self, String> {
        if correct == self.correct && cause.is_none_or(|cause| cause.as_str() == self.cause()) {
            return Ok(Self {
                by: String::new(),
                at: Timestamp::default(),
                ..self.clone()
            });
        }
        let verdict = if self.correct { "right" } else { "wrong" };
        Err(format!(
            "{} has judged this diagnosis {verdict} already, and that judgement counts. If you \
             disagree, add a note to the incident.",
            self.by
        ))
    }
}
