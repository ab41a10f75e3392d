//! Publishes the objects that the agents' checks ask for. [`picket_inventory::published`] describes
//! the format.

use super::{mark_if_due, to_json_bytes};
use picket_core::action::Digest;
use picket_core::blind_spot::BlindSpot;
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_inventory::Kind;
use picket_inventory::fields::is_ready_node;
use picket_inventory::published::{
    self, INDEX_INTERVAL_MS, InventoryIndex, KindCoverage, KindRequest, ObjectSource, ObjectTexts,
    REQUEST_AGE_MS_MAX, SHARD_BYTES_MAX, SHARDS_MAX,
};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

/// The time between two looks at the objects. The changes in between are published together.
const ROUND_INTERVAL_MS: i64 = 5_000;
/// The intended size of a shard. A change of one object sends its whole shard.
const SHARD_BYTES: usize = 32_000;
/// One step stops writing at this size, so that a large cluster does not delay the next facts.
const STEP_BYTES: usize = 1_000_000;

/// Publishes a cluster's objects in rounds. A round takes the objects as they are at its start,
/// writes the changed shards in as many steps as it needs, and ends with the index.
#[derive(Debug)]
pub struct ObjectPublisher {
    cluster: ClusterName,
    pub(super) source: Arc<dyn ObjectSource>,
    /// When the last request for each kind was read.
    requested: BTreeMap<Kind, Timestamp>,
    requests_revision: u64,
    kinds: BTreeMap<Kind, PublishedKind>,
    round_at: Option<Timestamp>,
    is_in_round: bool,
    /// The last index, unless shards were written after it.
    index: Option<InventoryIndex>,
}

#[derive(Debug, Default)]
struct PublishedKind {
    /// The objects from which the shards were made.
    objects: Arc<ObjectTexts>,
    shards: Vec<Shard>,
    why_unknown: Option<String>,
    is_too_large: bool,
}

#[derive(Clone, Debug, Default)]
struct Shard {
    objects: Vec<Arc<str>>,
    /// The digest of the value on the bus; `None` until these objects are written.
    digest: Option<Digest>,
}

impl ObjectPublisher {
    #[must_use]
    pub fn new(cluster: ClusterName, source: Arc<dyn ObjectSource>) -> Self {
        Self {
            cluster,
            source,
            requested: BTreeMap::new(),
            requests_revision: 0,
            kinds: BTreeMap::new(),
            round_at: None,
            is_in_round: false,
            index: None,
        }
    }

    /// Starts over, because another observer may have written the topics meanwhile.
    pub fn forget_published(&mut self) {
        *self = Self::new(self.cluster.clone(), self.source.clone());
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.is_in_round
    }

    pub(super) fn blind_spot(&self) -> Option<BlindSpot> {
        let kind = self.kinds.values().find(|kind| kind.is_too_large)?;
        Some(BlindSpot::new(
            "objects_too_large",
            format!("Some checks do not run: {}.", kind.why_unknown.as_ref()?),
            "Run `picket scan` for their findings, or narrow `mesh.clusters[].namespaces`.",
        ))
    }

    /// Does a bounded part of the work.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable. The caller can call this again without loss.
    pub async fn step<B: Bus>(&mut self, bus: &B, now: Timestamp) -> PortResult<()> {
        if !self.is_in_round && mark_if_due(&mut self.round_at, now, ROUND_INTERVAL_MS) {
            self.read_requests(bus, now).await?;
            for kind in self.requested.keys() {
                let published = self.kinds.entry(*kind).or_default();
                published.is_too_large = false;
                let objects = self.source.objects(*kind);
                let spread = objects.and_then(|objects| published.spread(*kind, objects));
                published.why_unknown = spread.err();
            }
            self.is_in_round = !self.kinds.is_empty();
        }
        if self.is_in_round {
            self.write_shards(bus).await?;
            if let Some(index) = self.finished_index() {
                self.write_index(bus, index).await?;
                self.is_in_round = false;
            }
        }
        Ok(())
    }

    /// Returns the numbers of ready nodes and of all nodes.
    pub(crate) fn count_nodes(&self) -> Option<(u32, u32)> {
        let nodes = self.source.objects(Kind::Node).ok()?;
        let is_ready =
            |text: &&Arc<str>| serde_json::from_str(text).is_ok_and(|node| is_ready_node(&node));
        Some((
            nodes.values().filter(is_ready).count() as u32,
            nodes.len() as u32,
        ))
    }

    async fn read_requests<B: Bus>(&mut self, bus: &B, now: Timestamp) -> PortResult<()> {
        let prefix = published::request_topic_prefix(&self.cluster);
        for value in bus.latest(&prefix, self.requests_revision).await? {
            self.requests_revision = self.requests_revision.max(value.revision);
            // A newer agent may ask for a kind that this observer does not know.
            if let Ok(request) = serde_json::from_slice::<KindRequest>(&value.value)
                && let Some(kind) = Kind::from_name(&request.kind)
                && Kind::FOR_CHECKS.contains(&kind)
            {
                self.requested.insert(kind, now);
                if request.is_damaged {
                    self.kinds.remove(&kind);
                }
            }
        }
        self.requested
            .retain(|_, at| now.since_ms(*at) <= REQUEST_AGE_MS_MAX);
        self.kinds
            .retain(|kind, _| self.requested.contains_key(kind));
        Ok(())
    }

    async fn write_shards<B: Bus>(&mut self, bus: &B) -> PortResult<()> {
        let (mut puts, mut bytes) = (Vec::new(), 0);
        for (kind, published) in &mut self.kinds {
            let prefix = published::shard_topic_prefix(&self.cluster, *kind);
            for (number, shard) in published.shards.iter_mut().enumerate() {
                if shard.digest.is_none() && bytes < STEP_BYTES {
                    bytes += list_bytes(&shard.objects);
                    self.index = None;
                    puts.push(shard.write(bus, format!("{prefix}{number}")));
                }
            }
        }
        futures::future::try_join_all(puts).await.map(drop)
    }

    /// Returns `None` while shards remain to be written.
    fn finished_index(&self) -> Option<InventoryIndex> {
        let kinds = self.kinds.iter();
        let kinds = kinds.map(|(kind, of)| Some((kind.as_str().to_owned(), of.coverage()?)));
        Some(InventoryIndex {
            at: self.round_at?,
            kinds: kinds.collect::<Option<_>>()?,
            has_all_namespaces: self.source.has_all_namespaces(),
        })
    }

    async fn write_index<B: Bus>(&mut self, bus: &B, index: InventoryIndex) -> PortResult<()> {
        let is_known = self.index.as_ref().is_some_and(|last| {
            last.kinds == index.kinds && index.at.since_ms(last.at) < INDEX_INTERVAL_MS
        });
        if !is_known {
            let topic = published::index_topic(&self.cluster);
            bus.put(&topic, to_json_bytes(&index)).await?;
            self.index = Some(index);
        }
        Ok(())
    }
}

impl PublishedKind {
    /// Spreads the objects over the shards, and marks the shards that changed.
    fn spread(&mut self, kind: Kind, objects: Arc<ObjectTexts>) -> Result<(), String> {
        if Arc::ptr_eq(&objects, &self.objects) {
            return Ok(());
        }
        // The number only grows, because every change of it rewrites all shards.
        let count = (list_bytes(objects.values()) / SHARD_BYTES).next_power_of_two();
        let count = count.min(SHARDS_MAX).max(self.shards.len());
        let mut lists = vec![Vec::new(); count];
        for (key, text) in objects.iter() {
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
            lists[(hash % count as u64) as usize].push(text.clone());
        }
        if lists.iter().any(|list| list_bytes(list) > SHARD_BYTES_MAX) {
            self.is_too_large = true;
            return Err(too_large(kind, &objects));
        }
        if count != self.shards.len() {
            self.shards = vec![Shard::default(); count];
        }
        for (shard, list) in self.shards.iter_mut().zip(lists) {
            shard.digest.take_if(|_| shard.objects != list);
            shard.objects = list;
        }
        self.objects = objects;
        Ok(())
    }

    /// Returns `None` while shards remain to be written.
    fn coverage(&self) -> Option<KindCoverage> {
        if let Some(why) = self.why_unknown.clone() {
            return Some(KindCoverage::Unknown { why });
        }
        let digests = self.shards.iter().map(|shard| shard.digest.as_ref());
        Some(KindCoverage::Complete {
            shards: self.shards.len(),
            digest: published::digest_of_shards(digests.collect::<Option<Vec<_>>>()?),
        })
    }
}

impl Shard {
    async fn write<B: Bus>(&mut self, bus: &B, topic: String) -> PortResult<()> {
        let value = published::encode_shard(&self.objects);
        let digest = Digest::of(&value);
        bus.put(&topic, value).await?;
        self.digest = Some(digest);
        Ok(())
    }
}

/// Returns the size of a JSON list of these objects.
fn list_bytes<'a>(objects: impl IntoIterator<Item = &'a Arc<str>>) -> usize {
    1 + objects
        .into_iter()
        .map(|text| text.len() + 1)
        .sum::<usize>()
}

fn too_large(kind: Kind, objects: &ObjectTexts) -> String {
    let largest = objects.iter().max_by_key(|(_, text)| text.len());
    let largest = largest.map(|((namespace, name), text)| {
        let path = format!("{namespace}/{name}");
        let path = path.trim_start_matches('/');
        format!("; the largest is {path}, with {} kB", text.len() / 1000)
    });
    format!(
        "the {} are too large for the bus{}",
        kind.plural(),
        largest.unwrap_or_default()
    )
}
