//! The passages of a team's runbooks, as the store keeps them and the agents receive them.

mod short_vector;

pub use short_vector::QuantisedVector;

use picket_core::cause::Cause;
use picket_core::ids::DocumentId;
use serde::{Deserialize, Serialize};

/// A passage of a runbook.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TeamPassage {
    /// The heading above the passage, or the document's title if there is none.
    pub heading: String,
    pub text: String,
    /// The cause that the passage is about, as read from its words or given in the front matter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// The remedies for this cause that the document describes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remedies: Vec<picket_core::action::RemediationKind>,
    /// `None` if the machine that added the document had no embedding model. Keyword search still
    /// finds the passage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embedding: Option<QuantisedVector>,
}

impl TeamPassage {
    /// Returns the text to embed and index, as the agents do for the built-in runbooks.
    #[must_use]
    pub fn text_to_index(&self, title: &str) -> String {
        format!("{title}. {}. {}", self.heading, self.text)
    }
}

/// A passage that a search found, with its document.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FoundPassage {
    pub document: DocumentId,
    pub title: String,
    /// Its `cause` and `remedies` are empty until an operator has confirmed them.
    pub passage: TeamPassage,
}
