//! How the replicas of an agent share the clusters.

use crate::ids::{ClusterName, RequestId};
use crate::scope::FencingToken;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const LEASE_MARK: &str = "@lease-";

/// Takes or renews the lease of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShareRequest {
    /// Differs between processes.
    pub replica: String,
    /// Rises with each request, so that a delayed one releases no cluster that has returned.
    pub round: u64,
    /// All clusters to share.
    pub clusters: BTreeSet<ClusterName>,
    /// The clusters that the replica has stopped working on.
    pub released: BTreeSet<ClusterName>,
    /// Zero ends the lease.
    pub ttl_ms: i64,
}

/// The clusters on which one replica may work. They stay its own until it releases them or loses
/// the lease, so one token fences them all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Share {
    pub token: FencingToken,
    pub clusters: BTreeSet<ClusterName>,
    /// How many of them it should release. It knows best which ones are quiet.
    pub surplus: usize,
}

impl RequestId {
    /// Returns an id that the coordinator refuses once the replica's lease has passed to others.
    /// The id carries the token, so that any command can be fenced and earlier nodes can read it.
    #[must_use]
    pub fn under_lease(&self, token: FencingToken) -> Self {
        format!("{self}{LEASE_MARK}{token}").into()
    }

    #[must_use]
    pub fn lease(&self) -> Option<FencingToken> {
        let (_, token) = self.as_str().rsplit_once(LEASE_MARK)?;
        token.parse().ok().map(FencingToken)
    }
}
