//! The record of a model that looks into an incident, or into a user's question, with read-only
//! tools. Its texts were written by the model or found by a tool, so they are shown only as text.

use crate::action::{Action, Remediation};
use crate::cause::Cause;
use crate::ids::{EntryId, IncidentId, ServiceId};
use crate::opinion::UnusableReason;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Investigation {
    /// The model's name in the configuration.
    pub model: String,
    pub started_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// The action that the rules offered, or were about to take, when it started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offer: Option<Action>,
    /// The parts of the brief and then the calls of tools. The first has the number 1.
    pub steps: Vec<InvestigationStep>,
    /// Present if `end` is [`InvestigationEnd::Answered`].
    pub conclusion: Option<Conclusion>,
    /// Why the action that the model named was not suggested, in Picket's own words.
    pub assessment: Option<String>,
    /// The entry in which people can approve that action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<EntryId>,
    /// What the second model found, without seeing this answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub second: Option<Box<Self>>,
    /// True if the conclusion is that of a matching earlier incident.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reused: bool,
    /// The number of requests to the model.
    pub rounds: u32,
    /// Includes the second model's tokens, as does `cost_usd`.
    pub tokens: u64,
    pub cost_usd: f64,
    pub end: InvestigationEnd,
}

impl Investigation {
    /// Returns true if the model was asked about this action. An amount may have changed since.
    #[must_use]
    pub fn is_about(&self, action: &Action) -> bool {
        self.offer
            .as_ref()
            .is_some_and(|offer| is_same_step(offer, action))
    }

    /// Returns the run that speaks most against the action, with its verdict.
    #[must_use]
    pub fn verdict_on(&self, action: &Action) -> Option<(&Self, OfferVerdict)> {
        let runs = self.second.as_deref().into_iter().chain([self]);
        runs.filter(|_| self.is_about(action))
            .filter_map(|run| Some((run, run.conclusion.as_ref()?.offer?)))
            .max_by_key(|(_, verdict)| *verdict)
    }

    #[must_use]
    pub fn warns_against(&self, action: &Action) -> bool {
        self.verdict_on(action)
            .is_some_and(|(_, verdict)| verdict != OfferVerdict::Helps)
    }

    /// Returns the second model's run if it has come to another result.
    #[must_use]
    pub fn dissent(&self) -> Option<&Self> {
        let second = self.second.as_deref()?;
        let other = second.conclusion.as_ref()?;
        let agrees = |own: &Conclusion| own.agrees_with(other);
        (!self.conclusion.as_ref().is_some_and(agrees)).then_some(second)
    }
}

/// Returns true if two actions differ at most in an amount.
#[must_use]
pub fn is_same_step(a: &Action, b: &Action) -> bool {
    match a.remediation {
        // Each workload of a plan may stand for it.
        Remediation::Change { .. } => {
            a.service.cluster == b.service.cluster && a.remediation == b.remediation
        }
        Remediation::Rollback { .. } | Remediation::RevertChange { .. } => a == b,
        _ => a.service == b.service && a.kind() == b.kind(),
    }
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

/// What a model concluded. Picket checks that the quotations exist, not that the text is true.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conclusion {
    /// The cause, or the answer to the question, in plain words.
    pub text: String,
    /// True if the model found no cause. `text` then says what it has ruled out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unknown: bool,
    /// The workload at fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload: Option<ServiceId>,
    /// The object at fault in the model's words, such as `ConfigMap shop/api`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub object: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub harms_users: Option<bool>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quotations: Vec<Quotation>,
    /// The numbers of the steps that it rests on.
    pub citations: Vec<usize>,
    /// What the model says of [`Investigation::offer`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferVerdict>,
    /// An action of Picket's that the model would take. It excludes a `step`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<NamedAction>,
    /// What a person should do, in words.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub step: String,
    /// A command for a person to consider. Picket never runs it, and sends it to no channel.
    pub command: Option<String>,
    /// Only stored conclusions have this cause of the catalogue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_cause: Option<(Cause, ServiceId)>,
}

impl Conclusion {
    /// Two texts never match, so only the fields that Picket can compare count.
    #[must_use]
    pub fn agrees_with(&self, other: &Self) -> bool {
        let helps = |found: &Self| found.offer.map(|offer| offer == OfferVerdict::Helps);
        let action = |found: &Self| found.action.as_ref().map(|named| named.sized.clone());
        (self.is_unknown, &self.workload) == (other.is_unknown, &other.workload)
            && helps(self) == helps(other)
            && action(self) == action(other)
    }
}

/// A text that Picket has found in the result of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quotation {
    pub step: usize,
    pub text: String,
}

/// What a model says of the rules' offer, the best first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OfferVerdict {
    Helps,
    Useless,
    Harms,
}

impl OfferVerdict {
    /// Repeats nothing that the model has read, so whoever sees the action may see this.
    #[must_use]
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::Helps => "A model says that this action should help.",
            Self::Useless => "A model says that this action will not help.",
            Self::Harms => "A model says that this action will do harm.",
        }
    }
}

/// An action in a model's words, as the tool `suggest` takes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedAction {
    pub service: String,
    pub action: String,
    pub value: String,
    /// The action with Picket's values, unless it is not possible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sized: Option<Action>,
}

/// An incident's investigation, as it runs and when it has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PublishedInvestigation {
    pub incident: IncidentId,
    /// A service of each namespace that a model has read, that of the fault first. Only those who
    /// may see all of these may read it.
    pub services: Vec<ServiceId>,
    pub investigation: Investigation,
    /// The runs before a new offer or a failed repair, the oldest first; at most two.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Investigation>,
    /// If there are several `services`: the newest run that has read only the namespace of the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of_owner: Option<Box<Self>>,
}

impl PublishedInvestigation {
    /// Returns the widest version of which the reader may read all that the model has read. A model
    /// can retell that without a name, so nothing is masked.
    pub fn readable(&self, reads: impl Fn(&[ServiceId]) -> bool) -> Option<&Self> {
        let mut versions = std::iter::once(self).chain(self.of_owner.as_deref());
        versions.find(|version| !version.services.is_empty() && reads(&version.services))
    }

    /// Returns all runs, the newest first.
    pub fn runs(&self) -> impl Iterator<Item = &Investigation> {
        std::iter::once(&self.investigation).chain(self.earlier.iter().rev())
    }

    /// Returns the newest run that has a conclusion, or else the newest.
    #[must_use]
    pub fn shown(&self) -> &Investigation {
        let concluded = self.runs().find(|run| run.conclusion.is_some());
        concluded.unwrap_or(&self.investigation)
    }

    /// Returns the newest run that was asked about the action, or that has suggested it.
    #[must_use]
    pub fn about(&self, entry: &EntryId, action: &Action) -> Option<&Investigation> {
        self.runs()
            .find(|run| run.suggestion.as_ref() == Some(entry) || run.is_about(action))
    }
}

/// Why an investigation ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum InvestigationEnd {
    #[default]
    Running,
    /// It waits for graver incidents.
    Queued,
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
            Self::Queued => f.write_str("the model is busy with other incidents"),
            Self::Answered => f.write_str("the model answered"),
            Self::OutOfCalls => f.write_str("the model used all its calls without an answer"),
            Self::OutOfTime => f.write_str("the time ran out before the model answered"),
            Self::Unusable { why } => write!(f, "the model gave no answer: {why}"),
        }
    }
}
