//! How reduced objects travel from a cluster's observer to the agents.
//!
//! Agents put a [`KindRequest`] for each kind that their checks read. The observer spreads the
//! objects of such a kind over a bounded number of topics, the shards, each a gzipped JSON list of
//! [`crate::Object::fields`]. It rewrites the shards that changed, and then the [`InventoryIndex`].
//! A reader accepts shards only if they have the digest that a recent index states, so it never
//! takes a half-written list or the remains of an earlier observer for the cluster's state.

use crate::{Kind, NamespacedName};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use picket_core::action::Digest;
use picket_core::ids::ClusterName;
use picket_core::time::Timestamp;
use picket_core::topics;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::sync::Arc;

/// The time after which the observer publishes an unchanged index again, to show that it runs.
pub const INDEX_INTERVAL_MS: i64 = 30_000;
/// An older index says nothing about the cluster. This leaves time for a standby to take over.
pub const INDEX_AGE_MS_MAX: i64 = 4 * INDEX_INTERVAL_MS;
/// The time after which agents repeat their requests.
pub const REQUEST_INTERVAL_MS: i64 = 600_000;
/// The observer stops publishing a kind that no agent has asked for during this time.
pub const REQUEST_AGE_MS_MAX: i64 = 6 * REQUEST_INTERVAL_MS;
/// The maximum number of shards of one kind. A reader needs a round trip for each.
pub const SHARDS_MAX: usize = 512;
/// The maximum size of a shard before compression. NATS accepts 1 MiB by default.
pub const SHARD_BYTES_MAX: usize = 1_000_000;

/// The objects of one kind, each as the JSON text of its reduced fields. Text takes far less memory
/// than a parsed object.
pub type ObjectTexts = BTreeMap<NamespacedName, Arc<str>>;

/// Gives the observer the objects that it publishes.
pub trait ObjectSource: Send + Sync + std::fmt::Debug {
    /// Returns all objects of a kind in [`Kind::FOR_CHECKS`], and starts to follow the kind if
    /// necessary. MUST NOT wait for the cluster, and MUST return the same `Arc` until an object
    /// changes.
    ///
    /// # Errors
    /// Returns why objects may be missing.
    fn objects(&self, kind: Kind) -> Result<Arc<ObjectTexts>, String>;

    /// Returns true if the objects are those of the whole cluster.
    fn has_all_namespaces(&self) -> bool {
        false
    }
}

/// An agent's request for the objects of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KindRequest {
    pub kind: String,
    /// Whether the shards on the bus differ from the index, for example because they have expired.
    /// The observer then writes all of them again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
}

impl KindRequest {
    /// Returns the value of a request's topic.
    ///
    /// # Panics
    /// Does not panic, because serialization cannot fail.
    #[must_use]
    pub fn encode(kind: Kind, is_damaged: bool) -> Vec<u8> {
        let kind = kind.as_str().to_owned();
        serde_json::to_vec(&Self { kind, is_damaged }).expect("serialization cannot fail")
    }
}

/// What the observer has published. Its size does not depend on the number of objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryIndex {
    /// When the observer saw this state.
    pub at: Timestamp,
    /// The requested kinds, by name.
    pub kinds: BTreeMap<String, KindCoverage>,
    /// False if the observer reads only some namespaces, or is too old to say.
    #[serde(default)]
    pub has_all_namespaces: bool,
}

/// Whether all objects of a kind are on the bus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KindCoverage {
    /// The first `shards` shards hold all objects. See [`digest_of_shards`].
    Complete { shards: usize, digest: Digest },
    /// The kind is forbidden, not yet listed, or its watch is lost.
    Unknown { why: String },
}

/// Returns the value of a shard with these objects. It is compressed, because all clusters share the
/// room for topics on the bus.
///
/// # Panics
/// Does not panic, because writing to memory cannot fail.
#[must_use]
pub fn encode_shard(objects: &[Arc<str>]) -> Vec<u8> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(format!("[{}]", objects.join(",")).as_bytes())
        .and_then(|()| gzip.finish())
        .expect("writing to memory cannot fail")
}

/// Returns the fields of the objects in a shard; `None` if the value is invalid or too large.
#[must_use]
pub fn decode_shard(value: &[u8]) -> Option<Vec<Value>> {
    let mut json = Vec::new();
    let mut gzip = GzDecoder::new(value).take(SHARD_BYTES_MAX as u64);
    gzip.read_to_end(&mut json).ok()?;
    serde_json::from_slice(&json).ok()
}

/// Combines the digests of the values of a kind's shards, in the order of their numbers.
#[must_use]
pub fn digest_of_shards<'a>(shards: impl IntoIterator<Item = &'a Digest>) -> Digest {
    let joined: String = shards.into_iter().map(|shard| shard.0.as_str()).collect();
    Digest::of(joined.as_bytes())
}

/// Returns the prefix of the topics of requests. They are outside `inventory.`, where only
/// observers write.
#[must_use]
pub fn request_topic_prefix(cluster: &ClusterName) -> String {
    topics::WANTED.of(cluster).name
}

/// Returns the topic on which all agents ask for a kind; value: [`KindRequest`].
#[must_use]
pub fn request_topic(cluster: &ClusterName, kind: Kind) -> String {
    format!("{}{}", request_topic_prefix(cluster), kind.plural())
}

/// Returns the topic of a cluster's [`InventoryIndex`]. It has a token more than it needs, because
/// a read on NATS fetches all topics that differ only from the last token on.
#[must_use]
pub fn index_topic(cluster: &ClusterName) -> String {
    topics::INVENTORY.of(cluster).name + "index.latest"
}

/// Returns the prefix of the topics of a kind's shards. The number of the shard follows.
#[must_use]
pub fn shard_topic_prefix(cluster: &ClusterName, kind: Kind) -> String {
    format!("{}{}.", topics::INVENTORY.of(cluster).name, kind.plural())
}
