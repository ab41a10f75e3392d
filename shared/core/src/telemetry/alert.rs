//! Alerts from the user's alerting rules: their log record attributes and severity levels.

use crate::severity::Severity;
use crate::words::is_plain;
use serde::{Deserialize, Serialize};
use std::ops::Deref;

/// The attribute of a log record that makes it an alert: `firing` or `resolved`.
pub const STATUS_ATTRIBUTE: &str = "alert.status";
/// The value of [`STATUS_ATTRIBUTE`] for an alert that is over.
pub const STATUS_RESOLVED: &str = "resolved";
/// Identifies an alert across repeated notifications.
pub const FINGERPRINT_ATTRIBUTE: &str = "alert.fingerprint";
/// Start of the alert in milliseconds of event time, if the sender provides it.
pub const STARTS_AT_ATTRIBUTE: &str = "alert.starts_at";
/// End of the alert in milliseconds of event time.
pub const ENDS_AT_ATTRIBUTE: &str = "alert.ends_at";
/// The expression of the rule that fires.
pub const EXPRESSION_ATTRIBUTE: &str = "alert.expression";
/// Prefix of the attributes that contain the alert's labels.
pub const LABEL_ATTRIBUTE_PREFIX: &str = "alert.label.";
/// Prefix of the attributes that contain the alert's annotations.
pub const ANNOTATION_ATTRIBUTE_PREFIX: &str = "alert.annotation.";
/// The alert that Grafana sends in place of a rule whose query fails.
pub const DATA_SOURCE_ERROR: &str = "DatasourceError";
/// The alert that Grafana sends in place of a rule whose query returns nothing.
pub const DATA_SOURCE_NO_DATA: &str = "DatasourceNoData";
/// A longer link is left out, because a part of it leads nowhere.
const LINK_BYTES_MAX: usize = 300;

/// The alert behind an anomaly. It dereferences to its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    #[serde(rename = "alert")]
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<Box<Annotations>>,
}

impl From<&str> for Alert {
    fn from(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            annotations: None,
        }
    }
}

impl Deref for Alert {
    type Target = str;

    fn deref(&self) -> &str {
        &self.name
    }
}

/// What the author of a rule tells the on-call engineer. The gateway has redacted it. A text that
/// the rule lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Annotations {
    pub summary: String,
    pub description: String,
    /// Show only [`Self::runbook_link`].
    pub runbook_url: String,
}

impl Annotations {
    #[must_use]
    pub fn runbook_link(&self) -> Option<&str> {
        Some(self.runbook_url.as_str()).filter(|url| is_web_link(url))
    }
}

/// Returns true for an HTTP or HTTPS address that a message can show as it is.
#[must_use]
pub fn is_web_link(text: &str) -> bool {
    let rest = text
        .strip_prefix("https://")
        .or(text.strip_prefix("http://"));
    text.len() <= LINK_BYTES_MAX
        && rest.is_some_and(|rest| {
            // What stands before an `@` only looks like the host.
            let host = rest.split('/').next().unwrap_or_default();
            !host.is_empty() && !host.contains('@') && is_plain(rest, "-._~:/?#@!&+,;=%")
        })
}

/// The severity that the sender assigned to an alert or a security event.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Info,
    /// Can wait until working hours.
    Warning,
    Error,
    /// Pages the on-call engineer.
    Critical,
}

impl Level {
    /// Parses the severity names of alerting rules, Grafana and Falco. Returns `None` for an
    /// unknown name.
    #[must_use]
    pub fn from_name(word: &str) -> Option<Self> {
        const NAMES_BY_LEVEL: [(Level, &[&str]); 4] = [
            (
                Level::Critical,
                &[
                    "critical",
                    "crit",
                    "page",
                    "pager",
                    "emergency",
                    "emerg",
                    "alert",
                    "fatal",
                    "disaster",
                    "urgent",
                    "sev1",
                    "sev-1",
                    "s1",
                    "p1",
                    "p0",
                    "1",
                ],
            ),
            (
                Level::Error,
                &[
                    "error", "err", "high", "major", "severe", "sev2", "sev-2", "s2", "p2", "2",
                ],
            ),
            (
                Level::Warning,
                &[
                    "warning", "warn", "medium", "moderate", "minor", "average", "ticket", "sev3",
                    "sev-3", "s3", "p3", "3",
                ],
            ),
            (
                Level::Info,
                &[
                    "info",
                    "informational",
                    "information",
                    "notice",
                    "low",
                    "debug",
                    "none",
                    "sev4",
                    "sev-4",
                    "s4",
                    "p4",
                    "p5",
                    "4",
                    "5",
                ],
            ),
        ];
        let word = word.trim();
        NAMES_BY_LEVEL
            .into_iter()
            .find(|(_, words)| words.iter().any(|known| word.eq_ignore_ascii_case(known)))
            .map(|(level, _)| level)
    }

    /// Returns the OpenTelemetry severity number.
    #[must_use]
    pub const fn severity_number(self) -> u8 {
        match self {
            Self::Info => 9,
            Self::Warning => 13,
            Self::Error => 17,
            Self::Critical => 21,
        }
    }

    /// Converts an OpenTelemetry severity number.
    #[must_use]
    pub const fn from_severity_number(number: u8) -> Self {
        match number {
            21.. => Self::Critical,
            17..=20 => Self::Error,
            13..=16 => Self::Warning,
            _ => Self::Info,
        }
    }

    /// Returns the anomaly score for this alert level. A warning scores below 5, the score at which
    /// a security finding is enough for a diagnosis.
    #[must_use]
    pub const fn score(self) -> f64 {
        match self {
            Self::Info => 2.0,
            Self::Warning => 4.0,
            Self::Error => 8.0,
            Self::Critical => 10.0,
        }
    }

    /// Returns the alert level that corresponds to an anomaly score.
    #[must_use]
    pub fn from_score(score: f64) -> Self {
        [Self::Critical, Self::Error, Self::Warning]
            .into_iter()
            .find(|level| score >= level.score())
            .unwrap_or(Self::Info)
    }

    /// Returns the minimum severity of an incident with such an alert. `Sev-1` requires a measured
    /// outage.
    #[must_use]
    pub const fn severity(self) -> Severity {
        match self {
            Self::Critical => Severity::Two,
            Self::Error | Self::Warning => Severity::Three,
            Self::Info => Severity::Four,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_level_names_ignoring_case() {
        for (word, level) in [
            ("critical", Some(Level::Critical)),
            ("Page", Some(Level::Critical)),
            ("Emergency", Some(Level::Critical)),
            ("P2", Some(Level::Error)),
            (" WARN ", Some(Level::Warning)),
            ("Informational", Some(Level::Info)),
            ("none", Some(Level::Info)),
            ("purple", None),
            ("", None),
        ] {
            assert_eq!(Level::from_name(word), level, "{word}");
        }
    }

    #[test]
    fn a_link_is_a_plain_web_address() {
        for (text, is_link) in [
            ("https://wiki.example/ops/Cart+Runbook?v=2#errors", true),
            ("http://wiki:8080", true),
            ("javascript:alert(1)", false),
            ("https://", false),
            ("https://wiki.example@other.example/", false),
            ("https://wiki.example/|<!channel>", false),
            ("https://wiki.example/?key=[redacted: secret]", false),
            (
                format!("https://wiki.example/{}", "a".repeat(300)).as_str(),
                false,
            ),
        ] {
            assert_eq!(is_web_link(text), is_link, "{text}");
        }
    }

    #[test]
    fn level_round_trips_through_severity_number_and_score() {
        for level in [Level::Info, Level::Warning, Level::Error, Level::Critical] {
            assert_eq!(Level::from_severity_number(level.severity_number()), level);
            assert_eq!(Level::from_score(level.score()), level);
        }
        assert_eq!(Level::from_score(f64::NAN), Level::Info);
    }
}
