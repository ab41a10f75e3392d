//! The type of every text that Picket reads from a workload.

use super::labelled::names_secret;
use super::log_pattern::pattern_of;
use super::{mask_objects, mask_random_words, redact_document};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;
use std::ops::Deref;

/// What a program or the cluster wrote about a workload, without secrets, personal data, printed
/// objects, generated values and colour codes. It keeps its line breaks.
///
/// The only way to get one is to redact a text, so it is safe to shorten and to publish:
///
/// ```compile_fail
/// let forged = picket_core::redact::Redacted(String::from("password=hunter2"));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct Redacted(pub(super) String);

impl Redacted {
    #[must_use]
    pub fn new(text: &str) -> Self {
        if text.is_empty() {
            return Self::default();
        }
        let text = mask_objects(redact_document(text).trim_end());
        Self(mask_random_words(&text).into_owned())
    }

    /// Redacts a log line by line. A key spans lines, whereas an object that was cut off ends with
    /// its line.
    #[must_use]
    pub fn each_line(log: &str) -> Vec<Self> {
        redact_document(log).lines().map(Self::new).collect()
    }

    /// Redacts the value of an attribute, whose name may show that all of it is a secret.
    #[must_use]
    pub fn value_of(name: &str, value: &str) -> Self {
        if names_secret(name) {
            return Self("[redacted: secret]".to_owned());
        }
        Self::new(value)
    }

    /// Redacts a query, whose braces hold selectors and no printed objects.
    #[must_use]
    pub fn query(text: &str) -> Self {
        Self(mask_random_words(redact_document(text).trim_end()).into_owned())
    }

    /// Also masks all other values, so that messages that differ only in those become equal.
    #[must_use]
    pub fn pattern(message: &str) -> Self {
        Self(pattern_of(message))
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A sender can write anything into JSON, so reading redacts too.
impl<'de> Deserialize<'de> for Redacted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from).map(|text| super::older::output(&text))
    }
}

impl From<&str> for Redacted {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

impl From<Redacted> for String {
    fn from(text: Redacted) -> Self {
        text.0
    }
}

impl Deref for Redacted {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<&str> for Redacted {
    fn eq(&self, other: &&str) -> bool {
        self.0 == *other
    }
}

impl fmt::Display for Redacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
