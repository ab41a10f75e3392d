//! The type of a text by a person, a model or Picket, on its way to a model, the store or a file.

use super::{Rules, redact_with, strip_colours, strip_invisible, visible_lines};
use std::fmt;
use std::ops::Deref;

/// A text without secrets, personal data and invisible characters. Unlike a [`super::Redacted`], it
/// keeps its ordinary words, its ids and its brackets, so it must not be used for a workload's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedactedProse(String);

impl RedactedProse {
    /// Puts the text on one line.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let line = strip_invisible(&strip_colours(text)).into_owned();
        Self(redact_with(line, Rules::Prose))
    }

    /// Keeps the line breaks. A secret can still span lines.
    #[must_use]
    pub fn document(text: &str) -> Self {
        Self(redact_with(visible_lines(text), Rules::Prose))
    }
}

impl From<RedactedProse> for String {
    fn from(text: RedactedProse) -> Self {
        text.0
    }
}

impl Deref for RedactedProse {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RedactedProse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
