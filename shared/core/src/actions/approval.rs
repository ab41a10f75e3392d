//! Why an agent leaves an action to a person. The coordinator adds reasons of its own.

use crate::revisions::RollbackRisk;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The doubt about a cause that is only the most probable one.
pub const NOT_CERTAIN: &str = "the cause is not certain";

/// A reason for which an action needs approval in every phase.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum ApprovalReason {
    /// An objection to the cause or its remedy that the agent cannot rule out, as a clause.
    Doubt { why: String },
    /// Only in stored proposals: two language models named the cause, and the reasoner did not.
    NamedByModels,
    /// The investigating model says that the action is useless or harmful.
    ModelWarns,
    /// The rollback may not restore what worked.
    Rollback { risk: RollbackRisk },
    /// Someone else has scaled the workload to zero.
    StoppedByOthers,
    /// The action erases the workload's data.
    ErasesData,
    /// No call shows that the harmed workload depends on the changed one.
    LikelyDependency,
    /// The change to revert only fits the failure.
    UnprovenChange,
    /// The release to roll back only fits the failure.
    UnprovenRelease,
    /// A change that the rollback leaves fits the failure too.
    RivalChange,
    /// The release's only harm is pods that are not ready.
    SlowStart,
    /// New requests would replace pods that an open incident concerns.
    OpenIncident,
    /// The agent's plan asks for a person, and its note says why.
    Planned,
}

impl ApprovalReason {
    /// Returns true if the cause is then only a guess.
    #[must_use]
    pub const fn doubts_cause(&self) -> bool {
        matches!(self, Self::Doubt { .. } | Self::NamedByModels)
    }

    /// Returns the part that may name workloads or objects, for masking.
    pub const fn text_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Doubt { why: text }
            | Self::Rollback {
                risk: RollbackRisk::Job { name: text },
            } => Some(text),
            _ => None,
        }
    }

    /// Returns the clauses that follow "This needs approval". The models and the plan have
    /// sentences of their own.
    pub fn clauses(reasons: &[Self]) -> impl Iterator<Item = String> {
        reasons
            .iter()
            .filter(|reason| !matches!(reason, Self::NamedByModels | Self::Planned))
            .map(ToString::to_string)
    }
}

impl fmt::Display for ApprovalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rollback { risk } => return risk.fmt(f),
            Self::Doubt { why } => why,
            Self::NamedByModels => "two models suggest this cause",
            Self::ModelWarns => "a model advises against it",
            Self::StoppedByOthers => "someone may have stopped it on purpose",
            Self::ErasesData => "it erases data",
            Self::LikelyDependency => "the changed workload is only a likely dependency",
            Self::UnprovenChange => {
                "the change fits the failure, but nothing proves that it is the cause"
            }
            Self::UnprovenRelease => "no request proves the cause",
            Self::RivalChange => "another change fits the failure too",
            Self::SlowStart => "the new pods may only be slow to start",
            Self::OpenIncident => "it replaces pods during an incident",
            Self::Planned => "the agent's plan asks for a person",
        })
    }
}
