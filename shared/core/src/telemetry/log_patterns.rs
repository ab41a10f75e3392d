//! What is new in the logs of a workload's running pods.

use crate::redact::{Redacted, tells_of_failure};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Even the shortest sample of the past would have had a line that comes this often.
const STREAM_PAUSE_MS_MAX: i64 = 5_000;
/// A periodic task writes its lines in a shorter burst.
const STREAM_MS_MIN: i64 = 15_000;

crate::regexes! {
    /// Words of trouble that are too weak to make a line an error.
    TROUBLE = r"(?i)\b(?:no|not|lost|missing|invalid|full|slow|stuck|blocked|killed|fault|read.?only"
        r"|timeouts?|retry\w*|abort\w*|reject\w*|corrupt\w*|fail\w*|dropp\w+|shut\w* ?down)\b|n't\b";
}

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

impl LogPattern {
    /// Returns false for a line that a program writes now and then in its normal work. A short
    /// sample of the past can lack it, so that it only looks new.
    #[must_use]
    pub fn is_evidence(&self) -> bool {
        let span_ms = self.last_at.since_ms(self.first_at);
        let is_stream =
            span_ms >= STREAM_MS_MIN && span_ms <= STREAM_PAUSE_MS_MAX * i64::from(self.count);
        self.is_error || is_stream || tells_of_failure(&self.text) || TROUBLE.is_match(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_routine_line_is_no_evidence() {
        for (text, count, span_s, is_evidence) in [
            ("Background saving started by pid <n>", 1, 0, false),
            ("Background saving terminated with success", 6, 300, false),
            ("automatic vacuum of table <value>", 40, 1, false),
            ("Connection with master lost", 1, 0, true),
            ("OOM command not allowed", 1, 0, true),
            ("dial tcp <ip>: connection refused", 1, 0, true),
            ("loading item <n> from the database", 200, 60, true),
        ] {
            let pattern = LogPattern {
                text: text.into(),
                count,
                last_at: Timestamp(span_s * 1000),
                ..LogPattern::default()
            };
            assert_eq!(pattern.is_evidence(), is_evidence, "{text}");
        }
    }
}
