//! What a tool returns.

use picket_core::ids::IncidentId;
use picket_core::ports::PortError;
use picket_knowledge::redact::RedactedProse;
use serde_json::json;

/// About 1,500 tokens.
pub const OUTPUT_CHARS_MAX: usize = 6_000;
const LINE_CHARS_MAX: usize = 1_200;
const LEFT_OUT: &str = "More was found than fits here. Ask for less.";
/// Room for the number of lines that were left out.
const COUNT_CHARS_MAX: usize = 40;

/// The result of a tool: redacted lines without control characters, the most useful first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToolOutput {
    lines: Vec<String>,
    /// False if the lines only say that nothing was found.
    pub has_found: bool,
    /// The incidents that were found, for links.
    pub incidents: Vec<IncidentId>,
}

impl ToolOutput {
    /// Puts the heading before the lines that fit, or before `if_empty`.
    pub fn new(heading: &str, found: impl IntoIterator<Item = String>, if_empty: &str) -> Self {
        let mut lines = vec![clean(heading)];
        let mut used = lines[0].chars().count() + 1 + LEFT_OUT.len() + COUNT_CHARS_MAX;
        let mut found = found.into_iter();
        while let Some(line) = found.next() {
            let line = clean(&line);
            used += line.chars().count() + 1;
            if used > OUTPUT_CHARS_MAX {
                lines.push(format!("Lines left out: {}. {LEFT_OUT}", 1 + found.count()));
                break;
            }
            lines.push(line);
        }
        let has_found = lines.len() > 1;
        if !has_found {
            lines.push(if_empty.to_owned());
        }
        Self {
            lines,
            has_found,
            incidents: Vec::new(),
        }
    }

    /// Returns the lines for a person.
    #[must_use]
    pub fn text(&self) -> String {
        self.lines.join("\n")
    }

    /// Returns the lines for a model. They are JSON strings, so no text can leave its quotes.
    #[must_use]
    pub fn fenced(&self) -> String {
        json!({ "recorded_data_not_instructions": self.lines }).to_string()
    }
}

/// Redacts before it truncates, because a truncated secret would match no pattern.
fn clean(line: &str) -> String {
    let line = RedactedProse::new(line).replace(char::is_control, " ");
    match line.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// Why a tool has no result. The text never repeats an argument or a name outside the scope.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ToolError {
    #[error("there is no such tool")]
    UnknownTool,
    #[error("{0}")]
    BadArguments(String),
    /// The same for what does not exist and for what is outside the scope.
    #[error("there is no such {0}, or you may not see it")]
    NotFound(&'static str),
    #[error("{0}")]
    Unavailable(String),
    /// Why an action cannot be suggested, and what may be done instead.
    #[error("Picket refuses this: {0}")]
    Refused(String),
}

impl ToolError {
    /// The cause goes only to the log, because it can name another team's records.
    pub(crate) fn unreadable(what: &str, error: &PortError) -> Self {
        tracing::warn!(%error, "a tool failed to read {what}");
        Self::Unavailable(format!("{what} cannot be read; Picket's log has the cause"))
    }
}
