//! A state that lasts, such as a wasteful request or a privileged container. Unlike an incident, a
//! finding pages nobody.

use crate::action::Digest;
use crate::ids::{AgentKind, ClusterName};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

/// By how many percent the findings about each subject matter more than their severity says.
pub type Weights = BTreeMap<String, u32>;

/// How soon a finding needs attention.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingSeverity {
    Low,
    Medium,
    High,
    Critical,
}

impl FindingSeverity {
    /// Returns the rank of a finding about which nothing else is known.
    const fn rank(self) -> u32 {
        match self {
            Self::Low => 10,
            Self::Medium => 25,
            Self::High => 50,
            Self::Critical => 80,
        }
    }
}

impl fmt::Display for FindingSeverity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Low => "low",
            Self::Medium => "medium",
            Self::High => "high",
            Self::Critical => "critical",
        })
    }
}

impl std::str::FromStr for FindingSeverity {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Low, Self::Medium, Self::High, Self::Critical]
            .into_iter()
            .find(|severity| severity.to_string().eq_ignore_ascii_case(text))
            .ok_or_else(|| format!("`{text}` is no severity: use low, medium, high or critical"))
    }
}

/// What one check found on one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Finding {
    /// See [`Finding::id_of`].
    pub id: String,
    pub agent: AgentKind,
    /// The name of the check.
    pub check: String,
    /// The controls of published standards that the check tests.
    pub controls: Vec<String>,
    /// `NAMESPACE/KIND/NAME`, or `KIND/NAME` for an object without a namespace.
    pub subject: String,
    pub container: Option<String>,
    pub severity: FindingSeverity,
    pub summary: String,
    /// What a person can do about it.
    pub fix: Option<String>,
    /// `fix` without its commands, for lists. `None` if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub brief_fix: Option<String>,
    /// Those commands, as one line for a shell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monthly_saving_usd: Option<f64>,
    /// For an idle workload: how many pods it had when the check ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_pods: Option<u32>,
    /// The fields that fail the check, such as `spec.template.spec.hostPID`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// The fix, for `kubectl patch`. See [`Finding::patch_type`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<String>,
    /// What an intruder could do with it. A higher rank matters more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rank: Option<u32>,
    /// The steps of an attack path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chain: Vec<String>,
    /// Whether the subject is a component of the cluster, which needs its privileges.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_system: bool,
    /// The exception that was in force when the check ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exception: Option<Exception>,
    /// The subject whose finding has the same cause, and stands for this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part_of: Option<String>,
}

/// Returns the name of a check as a heading, such as `Privileged container`.
#[must_use]
pub fn title_of(check: &str) -> String {
    let mut letters = check.chars().map(|c| if c == '-' { ' ' } else { c });
    let first = letters.next().map(|c| c.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}

/// The decision to live with a finding for a while, as the subject's annotations state it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exception {
    pub reason: String,
    pub expires: Timestamp,
}

impl Finding {
    /// Returns the `--type` that `kubectl patch` needs. Only a JSON patch is a list.
    #[must_use]
    pub fn patch_type(&self) -> Option<&'static str> {
        let is_list = self.patch.as_ref()?.starts_with('[');
        Some(if is_list { "json" } else { "strategic" })
    }

    /// Returns true if the finding is listed apart from those that need attention.
    #[must_use]
    pub const fn is_set_apart(&self) -> bool {
        self.is_system || self.exception.is_some()
    }

    /// Returns true if the finding is neither set apart nor part of another.
    #[must_use]
    pub const fn needs_attention(&self) -> bool {
        !self.is_set_apart() && self.part_of.is_none()
    }

    /// Ranks the finding by its severity and its subject's weight, unless its check has ranked it.
    pub fn weigh(&mut self, weights: &Weights) {
        if let (None, Some(percent)) = (self.rank, weights.get(&self.subject)) {
            self.rank = Some(
                self.severity
                    .rank()
                    .saturating_mul(percent.saturating_add(100))
                    / 100,
            );
        }
    }

    /// Returns a key that sorts what matters most first: by rank, then by severity. Findings that
    /// are set apart come last.
    #[must_use]
    pub fn order(&self) -> (bool, Reverse<u32>, Reverse<FindingSeverity>) {
        (
            self.is_set_apart(),
            Reverse(self.rank.unwrap_or(self.severity.rank())),
            Reverse(self.severity),
        )
    }

    /// Returns the id of a finding, which is the same whenever the same check finds it again. A
    /// scan knows no cluster name.
    #[must_use]
    pub fn id_of(
        cluster: Option<&ClusterName>,
        agent: AgentKind,
        check: &str,
        subject: &str,
        container: Option<&str>,
    ) -> String {
        let cluster = cluster.map_or("", ClusterName::as_str);
        let container = container.unwrap_or_default();
        let key = format!("{cluster}\n{agent}\n{check}\n{subject}\n{container}");
        format!("f-{}", &Digest::of(key.as_bytes()).0[..16])
    }
}
