//! Mirrors the objects that a cluster's observer publishes for checks.

#[cfg(test)]
mod tests;

use picket_core::action::Digest;
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_inventory::published::{
    self, INDEX_AGE_MS_MAX, InventoryIndex, KindCoverage, KindRequest, REQUEST_INTERVAL_MS,
    SHARDS_MAX,
};
use picket_inventory::{ClusterObjects, Kind, NamespacedName, Object, key_of};
use std::collections::BTreeMap;

/// Shards differ from the index while the observer writes them. If they differ for this long, the
/// mirror asks for all of them again.
const DAMAGED_AFTER_MS: i64 = 20_000;

/// The objects of one cluster, of the kinds that an agent's checks read. A kind is unknown unless a
/// running observer has published all of its objects.
#[derive(Debug)]
pub struct ObjectsMirror {
    cluster: ClusterName,
    kinds: BTreeMap<Kind, KindMirror>,
    objects: ClusterObjects,
    index_revision: u64,
    has_changed: bool,
}

#[derive(Debug, Default)]
struct KindMirror {
    requested_at: Option<Timestamp>,
    shards_revision: u64,
    shards: BTreeMap<usize, Shard>,
    /// The digest of the shards whose objects the mirror holds.
    applied: Option<Digest>,
    /// The time of the last index that the mirror could follow, and why it lists no objects.
    confirmed: Option<(Timestamp, Option<String>)>,
    differs_since: Option<Timestamp>,
}

#[derive(Debug, Default)]
struct Shard {
    /// The digest of the newest value.
    digest: Option<Digest>,
    /// The newest value, until an index confirms it.
    unconfirmed: Option<Vec<u8>>,
    /// The objects that the mirror holds from this shard.
    keys: Vec<NamespacedName>,
}

impl ObjectsMirror {
    /// Creates a mirror of these kinds, which may repeat. Without kinds, it never uses the bus.
    #[must_use]
    pub fn new(cluster: ClusterName, kinds: impl IntoIterator<Item = Kind>) -> Self {
        let mut objects = ClusterObjects::default();
        let mut mirrors = BTreeMap::new();
        for kind in kinds {
            if Kind::FOR_CHECKS.contains(&kind) {
                mirrors.insert(kind, KindMirror::default());
            } else {
                objects.set_coverage(kind, Err(format!("checks may not read {}", kind.plural())));
            }
        }
        Self {
            cluster,
            kinds: mirrors,
            objects,
            index_revision: 0,
            has_changed: false,
        }
    }

    #[must_use]
    pub const fn objects(&self) -> &ClusterObjects {
        &self.objects
    }

    /// Asks the observer for the kinds and reads what it has published. Returns whether
    /// [`Self::objects`] has changed since the last successful call.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable. The caller can call this again without loss.
    pub async fn refresh<B: Bus>(&mut self, bus: &B, now: Timestamp) -> PortResult<bool> {
        if self.kinds.is_empty() {
            return Ok(false);
        }
        let read = self.read_index(bus, now).await;
        for (kind, mirror) in &self.kinds {
            let why = mirror.why_unknown(*kind, &self.cluster, now);
            if why != self.objects.why_unknown(*kind) {
                self.objects.set_coverage(*kind, why.map_or(Ok(()), Err));
                self.has_changed = true;
            }
        }
        read?;
        self.send_requests(bus, now).await?;
        Ok(std::mem::take(&mut self.has_changed))
    }

    /// Makes the next refresh ask the observer for all kinds.
    pub(crate) fn request_again(&mut self) {
        for mirror in self.kinds.values_mut() {
            mirror.requested_at = None;
        }
    }

    async fn send_requests<B: Bus>(&mut self, bus: &B, now: Timestamp) -> PortResult<()> {
        for (kind, mirror) in &mut self.kinds {
            let is_past = |at: Timestamp, ms: i64| now.since_ms(at) >= ms;
            let is_damaged = mirror
                .differs_since
                .is_some_and(|since| is_past(since, DAMAGED_AFTER_MS));
            let is_due = mirror
                .requested_at
                .is_none_or(|at| is_past(at, REQUEST_INTERVAL_MS));
            if is_damaged || is_due {
                let request = KindRequest::encode(*kind, is_damaged);
                bus.put(&published::request_topic(&self.cluster, *kind), request)
                    .await?;
                mirror.requested_at = Some(now);
                mirror.differs_since.take_if(|_| is_damaged);
            }
        }
        Ok(())
    }

    async fn read_index<B: Bus>(&mut self, bus: &B, now: Timestamp) -> PortResult<()> {
        let topic = published::index_topic(&self.cluster);
        let Some(value) = bus.latest(&topic, self.index_revision).await?.pop() else {
            return Ok(());
        };
        match serde_json::from_slice(&value.value) {
            Ok(index) => self.follow_index(bus, &index, now).await?,
            Err(error) => tracing::warn!(topic, %error, "failed to decode the inventory's index"),
        }
        self.index_revision = value.revision;
        Ok(())
    }

    async fn follow_index<B: Bus>(
        &mut self,
        bus: &B,
        index: &InventoryIndex,
        now: Timestamp,
    ) -> PortResult<()> {
        self.has_changed |= self.objects.has_all_namespaces != index.has_all_namespaces;
        self.objects.has_all_namespaces = index.has_all_namespaces;
        for (kind, mirror) in &mut self.kinds {
            let why = match index.kinds.get(kind.as_str()) {
                None => Some(not_published(*kind, &self.cluster)),
                Some(KindCoverage::Unknown { why }) => Some(why.clone()),
                Some(KindCoverage::Complete { shards, digest }) => {
                    if mirror.applied.as_ref() != Some(digest) {
                        let prefix = published::shard_topic_prefix(&self.cluster, *kind);
                        mirror.read_shards(bus, &prefix).await?;
                        if !mirror.apply(*kind, *shards, digest, &mut self.objects) {
                            // The previous objects stay valid until their index is too old.
                            mirror.differs_since.get_or_insert(now);
                            continue;
                        }
                        self.has_changed = true;
                    }
                    None
                }
            };
            (mirror.confirmed, mirror.differs_since) = (Some((index.at, why)), None);
        }
        Ok(())
    }
}

impl KindMirror {
    async fn read_shards<B: Bus>(&mut self, bus: &B, prefix: &str) -> PortResult<()> {
        for value in bus.latest(prefix, self.shards_revision).await? {
            self.shards_revision = self.shards_revision.max(value.revision);
            let number = value.topic.strip_prefix(prefix);
            let number = number.and_then(|number| number.parse().ok());
            if let Some(number) = number.filter(|number| *number < SHARDS_MAX) {
                let shard = self.shards.entry(number).or_default();
                shard.digest = Some(Digest::of(&value.value));
                shard.unconfirmed = Some(value.value);
            }
        }
        Ok(())
    }

    /// Replaces the objects of the shards that changed. Returns false, and changes nothing, unless
    /// the first `count` shards are valid and have this digest.
    fn apply(
        &mut self,
        kind: Kind,
        count: usize,
        digest: &Digest,
        objects: &mut ClusterObjects,
    ) -> bool {
        let listed = || self.shards.range(..count).map(|(_, shard)| shard);
        if published::digest_of_shards(listed().flat_map(|shard| &shard.digest)) != *digest {
            return false;
        }
        let changed = self.shards.range(..count).filter_map(|(number, shard)| {
            let list = published::decode_shard(shard.unconfirmed.as_ref()?);
            Some(list.map(|list| (*number, list)))
        });
        let Some(changed) = changed.collect::<Option<BTreeMap<_, _>>>() else {
            return false;
        };
        // Remove first, because objects move between shards when their number changes.
        for (number, shard) in &mut self.shards {
            if *number >= count || changed.contains_key(number) {
                let keys = std::mem::take(&mut shard.keys);
                keys.iter().for_each(|key| objects.remove(kind, key));
            }
        }
        self.shards.retain(|number, _| *number < count);
        for (number, list) in changed {
            let shard = self.shards.entry(number).or_default();
            shard.unconfirmed = None;
            for fields in list {
                if let Some((namespace, name)) = key_of(&fields) {
                    shard.keys.push((namespace.clone(), name.clone()));
                    objects.put(Object {
                        kind,
                        namespace,
                        name,
                        fields,
                    });
                }
            }
        }
        self.applied = Some(digest.clone());
        true
    }

    fn why_unknown(&self, kind: Kind, cluster: &ClusterName, now: Timestamp) -> Option<String> {
        match &self.confirmed {
            None => Some(not_published(kind, cluster)),
            Some((at, _)) if now.since_ms(*at).abs() > INDEX_AGE_MS_MAX => Some(format!(
                "the observer of {cluster} has not confirmed its list of {} for over {} s; check \
                 that it runs and that its clock is right",
                kind.plural(),
                INDEX_AGE_MS_MAX / 1000
            )),
            Some((_, why)) => why.clone(),
        }
    }
}

fn not_published(kind: Kind, cluster: &ClusterName) -> String {
    format!(
        "the observer of {cluster} has not published {} yet; if this lasts, check that it runs and \
         is not older than the agents",
        kind.plural()
    )
}
