//! Runbooks and post-mortems.

use crate::action::RemediationKind;
use crate::cause::Cause;
use crate::ids::DocumentId;
use serde::{Deserialize, Serialize};

/// A runbook or post-mortem with its front matter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Document {
    /// The file name without its extension.
    pub id: DocumentId,
    pub title: String,
    /// The cause that the document describes, if that cause is in the catalogue.
    #[serde(default)]
    pub cause: Option<Cause>,
    /// The remedies that the document recommends.
    #[serde(default)]
    pub remedies: Vec<RemediationKind>,
    /// The Markdown text. It is data and is never followed as an instruction.
    pub text: String,
}

/// A passage that a search found.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Passage {
    pub document: DocumentId,
    /// Title of the document.
    pub title: String,
    /// The heading above the passage.
    pub heading: String,
    pub text: String,
    /// Relevance. A higher value is better; values are only comparable within one search.
    pub score: f64,
    /// The document's cause.
    pub cause: Option<Cause>,
    /// The document's remedies.
    pub remedies: Vec<RemediationKind>,
}
