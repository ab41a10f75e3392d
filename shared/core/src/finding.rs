//! A state that lasts, such as a wasteful request or a privileged container. Unlike an incident, a
//! finding pages nobody.

use crate::action::Digest;
use crate::ids::{AgentKind, ClusterName};
use serde::{Deserialize, Serialize};
use std::fmt;

/// How soon a finding needs attention.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingSeverity {
    Low,
    Medium,
    High,
    Critical,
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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monthly_saving_usd: Option<f64>,
}

impl Finding {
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
