//! A question to the cache, and the parts of it that must be equal for an answer to be reused.

use crate::literal::{is_identifier, is_instance, is_number, words};
use picket_core::ids::ServiceId;
use picket_core::severity::Severity;
use std::collections::BTreeSet;

/// Replaces the names of instances.
const INSTANCE: &str = "(instance)";

/// Words that change the meaning of a sentence but hardly its embedding:
/// degree, direction and negation.
const QUALIFIERS: [&str; 40] = [
    "no",
    "not",
    "none",
    "never",
    "without",
    "cannot",
    "any",
    "some",
    "all",
    "every",
    "more",
    "most",
    "less",
    "least",
    "fewer",
    "above",
    "below",
    "high",
    "higher",
    "low",
    "lower",
    "up",
    "down",
    "over",
    "under",
    "near",
    "nearing",
    "nearly",
    "almost",
    "soon",
    "full",
    "fully",
    "critical",
    "critically",
    "warning",
    "fast",
    "slow",
    "before",
    "after",
    "stuck",
];

/// The cache only compares questions whose keys are equal in every field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheKey {
    /// Name of the alert or symptom.
    pub alert: String,
    pub severity: Severity,
    /// Kind of the affected object: `Deployment`, `PersistentVolumeClaim`, `Node`.
    pub resource_kind: String,
    /// A digest of the runbooks that were searched.
    pub runbook_version: String,
    /// Version of the catalogue of causes and remedies.
    pub catalogue_version: String,
}

impl CacheKey {
    /// Returns false if a field is empty. Such a key could match a different question.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        [
            &self.alert,
            &self.resource_kind,
            &self.runbook_version,
            &self.catalogue_version,
        ]
        .iter()
        .all(|part| !part.trim().is_empty())
    }
}

/// A question in the form that the cache compares.
#[derive(Clone, Debug, PartialEq)]
pub struct Question {
    pub(super) key: CacheKey,
    pub(super) service: ServiceId,
    pub(super) text: String,
    pub(super) exact_terms: BTreeSet<String>,
}

impl Question {
    /// Builds a question. `service` is the affected service; `names` are the instances that the
    /// caller knows (services, pods, nodes, volumes). These names, and words that look like
    /// instance names, are replaced, so that they may differ between two questions.
    #[must_use]
    pub fn new(key: CacheKey, service: ServiceId, text: &str, names: &[&str]) -> Self {
        let text = mask(text, names);
        let exact_terms = exact_terms(&text);
        Self {
            key,
            service,
            text,
            exact_terms,
        }
    }

    /// Returns the text without instance names, for embedding.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }
}

fn mask(text: &str, names: &[&str]) -> String {
    let mut masked = String::with_capacity(text.len());
    for (number, word) in text.split_whitespace().enumerate() {
        if number > 0 {
            masked.push(' ');
        }
        match words(word)
            .next()
            .filter(|inner| names.contains(inner) || is_instance(inner))
        {
            Some(inner) => masked.push_str(&word.replacen(inner, INSTANCE, 1)),
            None => masked.push_str(word),
        }
    }
    masked
}

/// Returns the words that must be equal: numbers, identifiers and those in [`QUALIFIERS`].
fn exact_terms(masked: &str) -> BTreeSet<String> {
    let qualifier =
        |word: &str| Some(word.to_lowercase()).filter(|word| QUALIFIERS.contains(&word.as_str()));
    words(masked)
        .filter_map(|word| {
            if is_number(word) || is_identifier(word) {
                Some(word.to_owned())
            } else {
                qualifier(word)
            }
        })
        .collect()
}
