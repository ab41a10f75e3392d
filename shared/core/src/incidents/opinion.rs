//! Questions to language models, and their answers. The built-in reasoner always answers as well.

use crate::severity::Severity;
use serde::{Deserialize, Serialize};

/// A question to a model. Secrets were removed from it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ModelRequest {
    /// The id of the incident or question whose spending cap the call counts against.
    pub account: String,
    /// Decides how much of the hourly cap the call may use. `None` for a question.
    pub severity: Option<Severity>,
    /// The task for the model. Only Picket writes it; it contains no telemetry and no text of
    /// runbooks.
    pub instructions: String,
    /// The first message: the incident or question as JSON. It is marked as data.
    pub data: String,
    /// JSON schema of the answer. Objects must require all their fields and allow no others. Some
    /// servers enforce it only when no tool can be called, so the instructions must describe it.
    pub schema: serde_json::Value,
    /// Maximum number of tokens in the answer, including those that the model uses for thinking.
    pub output_tokens_max: u32,
    /// The tools that the model may call.
    pub tools: Vec<ToolDefinition>,
    /// The conversation so far. It may only grow: providers refuse earlier reasoning if the
    /// instructions, the tools or a message before it have changed.
    pub exchanges: Vec<Exchange>,
    /// Forbids further tool calls.
    pub must_answer: bool,
}

/// A tool as a model sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct ToolDefinition {
    pub name: String,
    pub description: String,
    /// JSON schema of the arguments.
    pub schema: serde_json::Value,
}

/// A model's request to run a tool. Nothing in it has been checked.
#[derive(Clone, Debug, PartialEq)]
pub struct ToolCall {
    pub id: String,
    pub name: String,
    /// A string if the model wrote something that is not JSON.
    pub arguments: serde_json::Value,
}

/// What a tool returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToolResult {
    /// The id of the [`ToolCall`].
    pub call: String,
    pub text: String,
    pub is_error: bool,
}

/// One message of a model.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ModelTurn {
    pub calls: Vec<ToolCall>,
    /// The message in the provider's format, with its reasoning. It is sent back unchanged.
    pub blocks: serde_json::Value,
}

/// A message of the model, and Picket's response.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Exchange {
    pub turn: ModelTurn,
    /// Exactly one result for each call of `turn`.
    pub results: Vec<ToolResult>,
    /// Picket's own words after the results. It may be empty only if there are results.
    pub note: String,
}

/// The tokens that a call was billed for.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenUsage {
    /// Tokens that the model read.
    pub input_tokens: u64,
    /// Tokens that the model wrote.
    pub output_tokens: u64,
}

impl TokenUsage {
    /// Returns the sum of input and output tokens.
    #[must_use]
    pub const fn tokens(self) -> u64 {
        self.input_tokens.saturating_add(self.output_tokens)
    }
}

/// The result of a call to a model.
#[derive(Clone, Debug, PartialEq)]
pub struct ModelReply {
    /// The complete text of the answer, or why there is none. It may be empty if the model calls
    /// tools.
    pub text: Result<String, UnusableReason>,
    /// The tokens billed for the call, including a failed call if the server reports them. `None`
    /// if the server did not respond.
    pub usage: Option<TokenUsage>,
    /// What the call counts against the spending caps, in millionths of a US dollar.
    pub cost_micro_usd: u64,
    /// The model's message. It is empty if `text` is an error.
    pub turn: ModelTurn,
}

impl ModelReply {
    /// Returns a reply without tool calls and without cost.
    #[must_use]
    pub fn new(text: Result<String, UnusableReason>, usage: Option<TokenUsage>) -> Self {
        Self {
            text,
            usage,
            cost_micro_usd: 0,
            turn: ModelTurn::default(),
        }
    }
}

/// Why a model's answer is not used. The diagnosis is then left to the built-in reasoner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum UnusableReason {
    #[error(
        "it declined to answer{}",
        .category.as_ref().map(|name| format!(" (the provider's category is {name})")).unwrap_or_default()
    )]
    Refused {
        /// The provider's name for the rule that the request has met, such as `cyber`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        category: Option<String>,
    },
    #[error("its answer was cut off at the token limit")]
    Truncated,
    #[error("its answer is not in the requested format: {why}")]
    Malformed {
        /// How the answer violates the schema.
        why: String,
    },
    /// The answer names something outside the allowed values, or an action that does not remedy the
    /// cause on this service.
    #[error("its answer is outside the catalogue: {why}")]
    OffCatalogue {
        /// The value that is not allowed.
        why: String,
    },
    /// The answer cites nothing, evidence that does not exist, or no evidence for its cause.
    #[error("it cites no evidence for its answer")]
    Uncited,
    /// The service graph, the times, key evidence or runbooks contradict the answer.
    #[error("the cluster's state contradicts its answer: {why}")]
    Contradicted {
        /// The contradiction in words.
        why: String,
    },
    /// The provider refused requests until the deadline, because of a rate limit or overload.
    #[error("the provider's rate limit was reached")]
    RateLimited,
    #[error("it did not answer within the deadline")]
    TimedOut,
    #[error("it could not be reached: {why}")]
    Unavailable {
        /// The error in words.
        why: String,
    },
    /// The server refused the request, for example because of a wrong key or an unknown model.
    #[error("its server refused the request: {why}")]
    Rejected {
        /// The server's reason.
        why: String,
    },
    #[error("its server's answer is too long")]
    TooLong,
    /// The call could have exceeded the part of the hourly cap that its severity may use.
    #[error("the hourly spend cap has been reached, or its rest is kept for more severe incidents")]
    HourSpent,
    /// The call could have exceeded the spending cap for the incident.
    #[error("the spend cap for this incident has been reached")]
    IncidentSpent,
}

impl UnusableReason {
    /// Returns the name used in metrics and records.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Refused { .. } => "refused",
            Self::Truncated => "truncated",
            Self::Malformed { .. } => "malformed",
            Self::OffCatalogue { .. } => "off_catalogue",
            Self::Uncited => "uncited",
            Self::Contradicted { .. } => "contradicted",
            Self::RateLimited => "rate_limited",
            Self::TimedOut => "timed_out",
            Self::Unavailable { .. } => "unavailable",
            Self::Rejected { .. } => "rejected",
            Self::TooLong => "too_long",
            Self::HourSpent => "hour_spent",
            Self::IncidentSpent => "incident_spent",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_refusal_without_a_category_keeps_its_form() {
        let stored = r#"{"kind":"refused"}"#;
        let why: UnusableReason = serde_json::from_str(stored).unwrap();
        assert_eq!(why.to_string(), "it declined to answer");
        assert_eq!(serde_json::to_string(&why).unwrap(), stored);
    }
}
