//! Actions that a language model suggests (docs/guides/suggestions.md). The state machine calls
//! these functions, so changing their answers needs a new rule level.

use crate::access::{Access, Target};
use crate::coordination::{Command, LedgerEntry};
use crate::ids::AgentKind;
use crate::proposal::Proposal;
use crate::requested::ActionRequest;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A longer reason would push Picket's own words off an approver's screen.
pub const MODEL_REASON_CHARS_MAX: usize = 280;
/// Suggestions together raise an amount to at most this multiple in a day.
pub const GROWTH_FACTOR_MAX: u64 = 4;

/// A suggestion as the dashboard or the SRE agent sends it. A model chooses only the action and the
/// reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SuggestionRequest {
    /// Its `why` is the model's reason.
    pub request: ActionRequest,
    /// What the SRE agent has against the action, as clauses.
    #[serde(default)]
    pub objections: Vec<String>,
    /// What the action costs, as sentences without a full stop.
    #[serde(default)]
    pub costs: Vec<String>,
    /// Names the model of an investigation. With a token, the token's name counts instead.
    #[serde(default)]
    pub model: String,
}

/// Who has suggested an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Suggester {
    /// Such as `user:kim`, or `agent:sre` for Picket's own investigation.
    pub owner: String,
    /// The name of the token, or of the investigation's model.
    pub name: String,
}

impl fmt::Display for Suggester {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.name, self.owner)
    }
}

/// A model's part in a ledger entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Suggestion {
    pub by: Suggester,
    /// The model's own words, which nobody has checked. Show them only as text, under a label.
    pub reason: String,
}

impl SuggestionRequest {
    /// Returns a suggestion without Picket's review, for checks.
    #[must_use]
    pub fn unreviewed(request: ActionRequest) -> Self {
        Self {
            request,
            objections: Vec::new(),
            costs: Vec::new(),
            model: "model".to_owned(),
        }
    }

    #[must_use]
    pub fn into_command(self) -> Command {
        Command::Suggest {
            suggestion: Box::new(self),
            ruled: None,
        }
    }

    /// Returns the proposal of a request, so that rules and limits for requests apply. Its sentence
    /// has none of the model's words, because it reaches git.
    #[must_use]
    pub fn to_proposal(&self, now: Timestamp) -> Proposal {
        let mut parts = vec!["A language model suggests this".to_owned()];
        if !self.objections.is_empty() {
            parts.push(format!("Picket objects: {}", self.objections.join("; ")));
        }
        parts.extend(self.costs.iter().cloned());
        Proposal {
            sentence: parts.join(". ") + ".",
            model: Some(self.model.clone()),
            ..self.request.to_proposal(now)
        }
    }
}

impl LedgerEntry {
    /// Returns true for a suggestion that people have not approved. It stands in the way of nothing.
    #[must_use]
    pub const fn is_only_suggested(&self) -> bool {
        self.suggestion.is_some() && self.approved_by.is_none()
    }
}

/// What has become of one suggester's suggestions. It earns no autonomy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SuggesterRecord {
    pub by: Suggester,
    pub suggested: u32,
    pub approved: u32,
    pub denied: u32,
    pub helped: u32,
    pub harmed: u32,
}

/// Why an owner's models may not suggest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Suspension {
    pub since: Timestamp,
    /// True after a regression, false after repeated denials.
    pub has_harmed: bool,
}

/// What the coordinator's status says about suggestions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Suggestions {
    /// The policy's `allow_suggestions`.
    pub are_allowed: bool,
    /// The one that suggested last comes last.
    pub records: Vec<SuggesterRecord>,
    /// By owner.
    pub suspended: BTreeMap<String, Suspension>,
}

impl Suggestions {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// A record covers all namespaces, so a team's member sees only their own.
    pub fn show_to(&mut self, access: &Access) {
        let sees_all = access.sees(&Target::mesh().of_agent(AgentKind::Sre));
        let is_shown = |owner: &str| sees_all || owner.eq_ignore_ascii_case(&access.who);
        self.records.retain(|record| is_shown(&record.by.owner));
        self.suspended.retain(|owner, _| is_shown(owner));
    }
}
