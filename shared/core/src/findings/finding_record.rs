//! The life cycle of findings, as agents publish it on the bus.

use crate::access::Target;
use crate::finding::Finding;
use crate::ids::{AgentKind, ClusterName, IncidentId};
use crate::ports::{Bus, PortResult};
use crate::saving::SavingProgress;
use crate::time::Timestamp;
use crate::topics;
use serde::{Deserialize, Serialize};
use std::fmt;

/// An agent spreads a cluster's findings over this many topics. A change then rewrites few
/// findings, and a reader needs few requests however many there are.
const PAGES: u8 = 128;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingState {
    Open,
    /// A person has accepted it until a date, by a command or by an exception.
    Accepted,
    /// Its check no longer finds it.
    Gone,
}

impl fmt::Display for FindingState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Open => "open",
            Self::Accepted => "accepted",
            Self::Gone => "gone",
        })
    }
}

/// A finding in a cluster. The value of a topic is a list of these.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FindingRecord {
    #[serde(flatten)]
    pub finding: Finding,
    pub cluster: ClusterName,
    pub first_seen: Timestamp,
    /// The time of the last change. It also advances once a day, until the finding is gone and has
    /// no applied saving.
    pub updated_at: Timestamp,
    pub gone_at: Option<Timestamp>,
    pub accepted: Option<FindingAcceptance>,
    /// The latest incident record through which the finding proposes an action.
    pub episode: Option<IncidentId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Box<SavingProgress>>,
}

impl FindingRecord {
    /// Prefix of the topics of all findings.
    pub const TOPIC_PREFIX: &'static str = topics::FINDING.prefix;

    /// Returns the prefix of an agent's topics for a cluster. The page number follows it.
    #[must_use]
    pub fn topic_prefix(cluster: &ClusterName, agent: AgentKind) -> String {
        format!("{}{agent}.", topics::FINDING.of(cluster).name)
    }

    /// Returns the number of the topic that holds the finding with this id.
    #[must_use]
    pub fn page_of(id: &str) -> u8 {
        let digits = id.get(2..4).unwrap_or_default();
        u8::from_str_radix(digits, 16).unwrap_or_default() % PAGES
    }

    /// Returns the finding's cluster and agent, and its namespace if the subject has one.
    #[must_use]
    pub fn target(&self) -> Target {
        let target = match self.finding.subject.split_once('/') {
            Some((namespace, rest)) if rest.contains('/') => {
                Target::namespace(&self.cluster, namespace)
            }
            _ => Target::cluster(&self.cluster),
        };
        target.of_agent(self.finding.agent)
    }

    #[must_use]
    pub fn state(&self, now: Timestamp) -> FindingState {
        let exception = self.finding.exception.as_ref();
        match (self.gone_at, &self.accepted) {
            (Some(_), _) => FindingState::Gone,
            (None, Some(accepted)) if now < accepted.until => FindingState::Accepted,
            (None, _) if exception.is_some_and(|one| now < one.expires) => FindingState::Accepted,
            (None, _) => FindingState::Open,
        }
    }
}

/// A person's decision to live with a finding for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingAcceptance {
    pub until: Timestamp,
    pub by: String,
    pub why: String,
    pub at: Timestamp,
}

impl FindingAcceptance {
    /// Returns the prefix of a cluster's topics. The id of the finding follows it.
    #[must_use]
    pub fn topic_prefix(cluster: &ClusterName) -> String {
        topics::FINDING_ACCEPTED.of(cluster).name
    }
}

/// What an agent's findings in a cluster do not cover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckCoverage {
    pub cluster: ClusterName,
    pub agent: AgentKind,
    /// The checks whose result is unknown, each with the reason.
    pub unknown: std::collections::BTreeMap<String, String>,
    /// The number of findings beyond the agent's limit.
    pub left_out: usize,
}

impl CheckCoverage {
    /// Prefix of the topics of all agents and clusters.
    pub const TOPIC_PREFIX: &'static str = topics::FINDING_COVERAGE.prefix;

    #[must_use]
    pub fn topic(&self) -> String {
        topics::FINDING_COVERAGE.of(&self.cluster).name + &self.agent.to_string()
    }
}

/// Returns the findings on the topics that start with `prefix`. Skips unreadable values.
///
/// # Errors
/// Returns an error if the bus does not answer.
pub async fn read_findings(bus: &impl Bus, prefix: &str) -> PortResult<Vec<FindingRecord>> {
    let pages = topics::FINDING.named(prefix).read(bus).await?;
    Ok(pages.flatten().collect())
}
