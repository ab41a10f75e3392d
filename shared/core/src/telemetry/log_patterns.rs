//! What is new in the logs of a workload's running pods.

use crate::redact::Redacted;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The result of reading a workload's logs. Without patterns, nothing in them is new.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NewLogPatterns {
    pub read_at: Timestamp,
    /// Errors first, and among them the most frequent.
    pub patterns: Vec<LogPattern>,
    /// True if a limit or a failed request left out pods, lines or patterns.
    pub is_partial: bool,
}

/// Messages that differ only in their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogPattern {
    /// One line without time and level. For a stack trace, it has the exception and its
    /// root cause.
    pub text: Redacted,
    /// True for errors and warnings.
    pub is_error: bool,
    pub count: u32,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
}
