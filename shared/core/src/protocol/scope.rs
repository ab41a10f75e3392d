//! The resources that a lease can cover (scopes), and their fencing tokens.

use crate::ids::{ClusterName, Principal, ServiceId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The unit of mutual exclusion. One command can lease several scopes, in sorted order. JSON
/// represents a scope as a string, so it can be a map key.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[schemars(with = "String")]
#[serde(try_from = "String", into = "String")]
pub enum Scope {
    /// One namespace of one cluster: `ns:CLUSTER/NAMESPACE`.
    Namespace(ClusterName, String),
    /// A whole cluster (nodes): `cluster:CLUSTER`.
    Cluster(ClusterName),
    /// An external resource, such as a repository or an account: `ext:SYSTEM/ID`.
    External(String, String),
    /// The right to be the one active replica of a process: `election:PRINCIPAL`. It locks nothing
    /// in a cluster, and only that principal can lease it.
    Election(String),
}

impl Scope {
    /// Returns the scope with which the replicas of this principal elect the active one.
    #[must_use]
    pub fn election(principal: &Principal) -> Self {
        Self::Election(principal.to_string())
    }

    #[must_use]
    pub const fn is_election(&self) -> bool {
        matches!(self, Self::Election(_))
    }

    /// Returns the scope that an action on this service needs.
    #[must_use]
    pub fn of(service: &ServiceId) -> Self {
        Self::Namespace(service.cluster.clone(), service.namespace.clone())
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Namespace(cluster, namespace) => write!(f, "ns:{cluster}/{namespace}"),
            Self::Cluster(cluster) => write!(f, "cluster:{cluster}"),
            Self::External(system, id) => write!(f, "ext:{system}/{id}"),
            Self::Election(principal) => write!(f, "election:{principal}"),
        }
    }
}

impl From<Scope> for String {
    fn from(scope: Scope) -> Self {
        scope.to_string()
    }
}

impl TryFrom<String> for Scope {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bad = || {
            format!(
                "`{text}` is not a scope: expected ns:CLUSTER/NAMESPACE, cluster:CLUSTER or \
                 ext:SYSTEM/ID"
            )
        };
        let (kind, rest) = text.split_once(':').ok_or_else(bad)?;
        match (kind, rest.split_once('/')) {
            ("ns", Some((cluster, namespace))) => {
                Ok(Self::Namespace(cluster.into(), namespace.to_owned()))
            }
            ("ext", Some((system, id))) => Ok(Self::External(system.to_owned(), id.to_owned())),
            ("cluster", None) => Ok(Self::Cluster(rest.into())),
            ("election", _) => Ok(Self::Election(rest.to_owned())),
            _ => Err(bad()),
        }
    }
}

/// A fencing token: `restore_epoch << 40 | counter`. The tokens of a scope strictly increase (I2).
#[derive(
    Copy,
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(transparent)]
pub struct FencingToken(pub u64);

impl FencingToken {
    /// Number of bits of the counter within one restore epoch.
    pub const COUNTER_BITS: u32 = 40;

    #[must_use]
    pub const fn new(restore_epoch: u64, counter: u64) -> Self {
        Self(restore_epoch << Self::COUNTER_BITS | counter)
    }

    /// Returns the restore epoch in which the token was issued.
    #[must_use]
    pub const fn restore_epoch(self) -> u64 {
        self.0 >> Self::COUNTER_BITS
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
