//! Questions, the read-only tools that answer them, and what a model did with the tools.

use serde::{Deserialize, Serialize};

/// The longest question, in characters.
pub const QUESTION_CHARS_MAX: usize = 1_000;

/// A read-only tool. `Json` is the reader's type for any JSON value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Tool<Json> {
    pub name: String,
    pub description: String,
    /// The JSON Schema of its arguments.
    pub schema: Json,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ToolResult {
    /// What the tool found, or why it found nothing. Anyone may have written parts of it.
    pub text: String,
    pub is_error: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Question {
    pub question: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Answer {
    /// What a model found; `None` if none was asked.
    pub investigation: Option<Investigation>,
    /// What a search found, if no model gave an answer.
    pub found: Vec<Found>,
    /// Why the answer is a search or incomplete; empty if it is neither.
    pub notice: String,
}

/// A result of a search.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Found {
    pub title: String,
    pub text: String,
    /// The id of the incident that it is about; empty for a runbook.
    pub incident: String,
}

/// A model's work with the tools. Its texts are not verified, and must be shown as plain text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Investigation {
    pub model: String,
    /// The answer or hypothesis; empty if the model reached none.
    pub conclusion: String,
    /// The steps that it rests on, counted from 1.
    pub citations: Vec<usize>,
    /// A command that the model suggests to a person; may be empty. Picket never runs it.
    pub command: String,
    pub steps: Vec<Step>,
    /// How it ended, in a sentence.
    pub ending: String,
    pub tokens: u64,
    pub cost_usd: f64,
}

/// One call of a tool.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Step {
    pub tool: String,
    /// The arguments, as JSON.
    pub arguments: String,
    /// The start of the result.
    pub excerpt: String,
}
