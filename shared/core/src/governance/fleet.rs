//! Clusters that join with a token, and the caps on the agents' phases in single clusters
//! (docs/internals/protocol.md, "Clusters").

use crate::action::Digest;
use crate::coordination::Command;
use crate::ids::ClusterName;
use crate::phase::Phase;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The longest life of a join token.
pub const TOKEN_TTL_MS_MAX: i64 = 7 * 24 * 3_600_000;
/// The highest limit on clusters. The observer and the actuator of each watch the ledger, and a
/// node serves 512 watches.
pub const CLUSTERS_MAX: usize = 200;

/// The content of [`Command::ChangeFleet`]. Each description starts with the permitted sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum FleetChange {
    /// Admin: lets one cluster join under this name. It replaces a token that was not used.
    AddCluster {
        cluster: ClusterName,
        /// Digest of the token. The token itself never reaches the coordinator.
        token: Digest,
        /// The life of the token, 1 s to 7 days.
        expires_in_ms: i64,
    },
    /// Hub: spends a token. Until it expires, the same token with the same keys succeeds again.
    JoinCluster {
        cluster: ClusterName,
        /// Digest of the token that the cluster has shown.
        token: Digest,
        /// Digest of the cluster's public keys.
        keys: Digest,
        /// The `uid` of the cluster's namespace `kube-system`; empty if it is not known.
        #[serde(default)]
        uid: String,
    },
    /// Admin: revokes a cluster's token and certificates at once, even while its actions are open.
    RemoveCluster {
        cluster: ClusterName,
        /// The reason to record.
        why: String,
    },
    /// Operator, or an admin to raise it: sets a cluster's cap and ends its page. Autonomous lifts
    /// the cap.
    CapCluster {
        cluster: ClusterName,
        at_most: Phase,
        /// The STOP counter (epoch) that the user saw. Raising is refused if STOP was set since.
        stop_epoch: u64,
        /// The reason to record.
        why: String,
    },
    /// Admin: sets how many clusters the coordinator serves, 1 to 200.
    LimitClusters { clusters_max: usize },
}

impl FleetChange {
    /// Returns the cluster that the change concerns.
    #[must_use]
    pub const fn cluster(&self) -> Option<&ClusterName> {
        match self {
            Self::AddCluster { cluster, .. }
            | Self::JoinCluster { cluster, .. }
            | Self::RemoveCluster { cluster, .. }
            | Self::CapCluster { cluster, .. } => Some(cluster),
            Self::LimitClusters { .. } => None,
        }
    }

    /// Returns what the change does, in a few words.
    #[must_use]
    pub fn summary(&self) -> String {
        match self {
            Self::AddCluster { cluster, .. } => format!("let {cluster} join"),
            Self::JoinCluster { cluster, .. } => format!("join as {cluster}"),
            Self::RemoveCluster { cluster, why } => format!("remove {cluster}: {why}"),
            Self::CapCluster {
                cluster,
                at_most,
                why,
                ..
            } => format!("allow at most {at_most} in {cluster}: {why}"),
            Self::LimitClusters { clusters_max } => format!("serve up to {clusters_max} clusters"),
        }
    }
}

impl From<FleetChange> for Command {
    fn from(change: FleetChange) -> Self {
        Self::ChangeFleet {
            change: Box::new(change),
        }
    }
}

/// Returns true if a cluster can join under this name: a DNS label in lower case. Such names stay
/// apart in the subjects of the bus and in certificates.
#[must_use]
pub fn is_joinable_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    (1..=63).contains(&name.len())
        && name.bytes().all(is_allowed)
        && !name.starts_with('-')
        && !name.ends_with('-')
}

/// Where a cluster stands between `picket cluster add` and `picket cluster remove`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JoinStage {
    /// Its token was not used, and may have expired.
    Invited,
    Joined,
    Removed,
}

/// A cluster that an admin has added or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FleetMember {
    pub stage: JoinStage,
    /// When the stage began, on the coordinator's clock.
    pub since: Timestamp,
    /// The admin who added or removed it.
    pub by: String,
    pub token_expires_at: Timestamp,
    /// Set while it is joined. Only certificates that name these keys are valid.
    pub keys: Option<Digest>,
    /// The `uid` of its namespace `kube-system`; empty if it is not known.
    pub uid: String,
}

/// A limit on the phases of all agents in one cluster. A grant of Assist passes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterCap {
    pub at_most: Phase,
    /// When it was set, on the coordinator's clock.
    pub since: Timestamp,
    pub why: String,
    /// True if a violation or a regression set it, and no user has answered yet.
    pub paging: bool,
}

/// The clusters that were added, and the caps of all clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fleet {
    /// Clusters whose certificates were issued by hand are not listed. The status lists a removed
    /// cluster only while one of its actions is open.
    pub members: BTreeMap<ClusterName, FleetMember>,
    pub caps: BTreeMap<ClusterName, ClusterCap>,
}

impl Fleet {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty() && self.caps.is_empty()
    }

    /// Returns the digest of the keys with which a cluster has joined; `None` unless it is joined.
    #[must_use]
    pub fn keys_of(&self, cluster: &ClusterName) -> Option<&Digest> {
        self.members.get(cluster)?.keys.as_ref()
    }

    /// Returns the highest phase in a cluster, without grants of Assist.
    #[must_use]
    pub fn cap_of(&self, cluster: &ClusterName) -> Phase {
        let cap = self.caps.get(cluster);
        cap.map_or(Phase::Autonomous, |cap| cap.at_most)
    }
}
