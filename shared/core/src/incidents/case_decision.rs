//! What Picket has last decided about an incident.

use crate::coordination::Decision;
use crate::ledger::EntryState;
use crate::words::split_at_first;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Its `Display` is the sentence in an incident's record. The texts are reasons, unless noted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaseDecision {
    /// The agent proposes nothing for now.
    Abstained(Box<Self>),
    /// An observer's whole advice.
    LeftToPerson(String),
    /// The state in which the coordinator's answer left the proposal.
    Answered(EntryState),
    /// A later state of the ledger's entry.
    Reached(EntryState, Option<String>),
    Merged {
        by: String,
        url: String,
    },
    Fixed(String),
    NoEffect(String),
    /// The name of the kind of action.
    DidNotHelp(String),
    NotDone(String),
    Stopped(String),
    Denied {
        by: String,
        why: String,
    },
    /// The action in words.
    DeniedByPerson(String),
    /// A whole sentence, on which nothing depends.
    Other(String),
}

impl CaseDecision {
    #[must_use]
    pub const fn answered(decision: &Decision) -> Self {
        Self::Answered(match decision {
            Decision::Denied { .. } => EntryState::Denied,
            Decision::Shadowed => EntryState::Shadowed,
            Decision::AwaitingApproval => EntryState::AwaitingApproval,
            Decision::Queued { .. } => EntryState::Queued,
            Decision::Permitted { .. } => EntryState::Permitted,
        })
    }

    /// Reads the decision of a record that holds only its sentence: one without a diagnosis, an
    /// observer's, or one of an earlier release.
    pub(crate) fn of_sentence(text: &str) -> Self {
        let (head, why) = split_at_first(text, &[": "]);
        let why = why.to_owned();
        // Agents have stored both `awaiting_approval` and `AwaitingApproval`.
        let is_named =
            |state: &EntryState| format!("{state:?}").eq_ignore_ascii_case(&head.replace('_', ""));
        match head {
            "abstained" => Self::Abstained(Box::new(Self::of_sentence(
                why.trim_start_matches("abstained: "),
            ))),
            "fixed" => Self::Fixed(why),
            "no effect" => Self::NoEffect(why),
            "not done" => Self::NotDone(why),
            "stopped" => Self::Stopped(why),
            "an operator denied this remedy" => Self::DeniedByPerson(why),
            _ if head.ends_with("Next") => Self::LeftToPerson(text.to_owned()),
            _ if let Some(by) = head.strip_prefix("denied by ") => Self::Denied {
                by: by.to_owned(),
                why,
            },
            _ if let Some(state) = EntryState::ALL.into_iter().find(is_named) => {
                Self::Reached(state, (!why.is_empty()).then_some(why))
            }
            _ if let Some(kind) = text.strip_suffix(" was tried and did not help") => {
                Self::DidNotHelp(kind.to_owned())
            }
            _ if let Some((by, url)) = head.split_once(" merged ") => Self::Merged {
                by: by.to_owned(),
                url: url.to_owned(),
            },
            _ => text.into(),
        }
    }

    /// Returns true if the proposed repair is of no more use.
    #[must_use]
    pub const fn is_spent(&self) -> bool {
        matches!(
            self,
            Self::NoEffect(_)
                | Self::DidNotHelp(_)
                | Self::NotDone(_)
                | Self::Stopped(_)
                | Self::Denied { .. }
                | Self::DeniedByPerson(_)
                | Self::Answered(EntryState::Denied)
                | Self::Reached(EntryState::Denied | EntryState::RolledBack, _)
        )
    }
}

impl From<String> for CaseDecision {
    fn from(sentence: String) -> Self {
        Self::Other(sentence)
    }
}

impl From<&str> for CaseDecision {
    fn from(sentence: &str) -> Self {
        Self::Other(sentence.to_owned())
    }
}

impl fmt::Display for CaseDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Abstained(why) => write!(f, "abstained: {why}"),
            Self::LeftToPerson(text) | Self::Other(text) => f.write_str(text),
            Self::Answered(EntryState::AwaitingApproval) => f.write_str("awaiting_approval"),
            Self::Answered(state) | Self::Reached(state @ EntryState::Queued, None) => {
                f.write_str(&format!("{state:?}").to_lowercase())
            }
            Self::Reached(EntryState::Queued, Some(why)) => write!(f, "queued: {why}"),
            Self::Reached(state, Some(why)) => write!(f, "{state:?}: {why}"),
            Self::Reached(state, None) => write!(f, "{state:?}"),
            Self::Merged { by, url } => write!(f, "{by} merged {url}"),
            Self::Fixed(why) => write!(f, "fixed: {why}"),
            Self::NoEffect(why) => write!(f, "no effect: {why}"),
            Self::DidNotHelp(kind) => write!(f, "{kind} was tried and did not help"),
            Self::NotDone(why) => write!(f, "not done: {why}"),
            Self::Stopped(why) => write!(f, "stopped: {why}"),
            Self::Denied { by, why } => write!(f, "denied by {by}: {why}"),
            Self::DeniedByPerson(action) => write!(f, "an operator denied this remedy: {action}"),
        }
    }
}
