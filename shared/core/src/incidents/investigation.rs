//! The record of a model that looks into an incident, or into a user's question, with read-only
//! tools. Its texts were written by the model or found by a tool, so they are shown only as text.

use crate::cause::Cause;
use crate::ids::{IncidentId, ServiceId};
use crate::opinion::UnusableReason;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Investigation {
    /// The model's name in the configuration.
    pub model: String,
    pub started_at: Timestamp,
    /// The calls of tools, in order. The first has the number 1.
    pub steps: Vec<InvestigationStep>,
    /// Present if `end` is [`InvestigationEnd::Answered`].
    pub conclusion: Option<Conclusion>,
    /// Why the conclusion did or did not lead to a proposal, in Picket's own words.
    pub assessment: Option<String>,
    /// Includes the second model's tokens, as does `cost_usd`.
    pub tokens: u64,
    pub cost_usd: f64,
    pub end: InvestigationEnd,
}

/// One call of a tool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InvestigationStep {
    pub tool: String,
    /// JSON, which is cut if it is long.
    pub arguments: String,
    /// The beginning of the result, or the error.
    pub excerpt: String,
    /// A step that failed cannot be cited.
    pub failed: bool,
}

/// What a model concluded. Picket checks that the cited steps exist, not that the text is true.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conclusion {
    /// The cause, or the answer to the question, in plain words.
    pub text: String,
    /// The numbers of the steps that it rests on; at least one.
    pub citations: Vec<usize>,
    /// A command for a person to consider. Picket never runs it.
    pub command: Option<String>,
    /// The cause, if it is in the catalogue, and the service of the incident that has it.
    pub known_cause: Option<(Cause, ServiceId)>,
    /// The action that it would suggest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<NamedAction>,
}

/// An action in a model's words, as the tool `suggest` takes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedAction {
    pub service: String,
    pub action: String,
    pub value: String,
}

/// An investigation that has ended. An incident that only the observer opened has it nowhere else.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PublishedInvestigation {
    pub incident: IncidentId,
    /// Only those who may see all of these may read it.
    pub services: Vec<ServiceId>,
    pub investigation: Investigation,
}

/// Why an investigation ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum InvestigationEnd {
    #[default]
    Running,
    Answered,
    OutOfCalls,
    OutOfTime,
    /// The model gave no usable answer, or a spending cap was reached.
    Unusable {
        why: UnusableReason,
    },
}

impl std::fmt::Display for InvestigationEnd {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Running => f.write_str("the model has not finished"),
            Self::Answered => f.write_str("the model answered"),
            Self::OutOfCalls => f.write_str("the model used all its calls without an answer"),
            Self::OutOfTime => f.write_str("the time ran out before the model answered"),
            Self::Unusable { why } => write!(f, "the model gave no answer: {why}"),
        }
    }
}
