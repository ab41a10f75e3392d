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
    pub found: Vec<Step>,
    /// Why the answer is a search; empty if it is not.
    pub notice: String,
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
    /// Why there is no conclusion, or what Picket made of it; may be empty.
    pub ending: String,
    pub tokens: u64,
    pub cost_usd: f64,
    /// Texts that Picket has found in the result of a step, each after the number of that step.
    pub quotations: Vec<(usize, String)>,
    /// Identifies the run among those of an incident.
    pub started_at_ms: i64,
    /// Only an incident's investigation has these.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub words: Option<Advice>,
}

/// What a model says of an incident or an action, in the words that chat uses too.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Advice {
    /// Advises against the action; may be empty.
    pub warning: String,
    /// Labels with their texts, such as the cause and the first quotation.
    pub lines: Vec<(String, String)>,
    /// Names the model, or says why there is no conclusion.
    pub note: String,
}

/// A model's conclusions, and how people marked them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ModelRecord {
    pub model: String,
    pub conclusions: i64,
    pub right: i64,
    pub wrong: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MarkRequest {
    /// Of the run that the person has read.
    pub started_at_ms: i64,
    pub correct: bool,
}

impl Investigation {
    /// Says whose text follows, and what it cost.
    #[must_use]
    pub fn summary(&self) -> String {
        format!(
            "From the model {}, which can be wrong ({} tokens, ${:.4}):",
            self.model, self.tokens, self.cost_usd
        )
    }
}

/// One call of a tool.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Step {
    pub tool: String,
    /// The arguments, as JSON.
    pub arguments: String,
    /// The result or its start, or why there is none.
    pub text: String,
    pub is_error: bool,
    /// The ids of the incidents that a search has found.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<String>,
}
