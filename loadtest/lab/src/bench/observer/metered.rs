//! Counts the messages sent through a port, and their bytes.

use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::ids::{ClusterName, RequestId};
use picket_core::ports::{Bus, Coordinator, Delivery, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use picket_inventory::Kind;
use picket_inventory::published::{self, InventoryIndex, KindCoverage, KindRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

#[derive(Clone)]
pub struct MeteredPort<P> {
    port: P,
    messages: Arc<AtomicU64>,
    bytes: Arc<AtomicU64>,
}

impl<P> MeteredPort<P> {
    pub fn new(port: P) -> Self {
        Self {
            port,
            messages: Arc::default(),
            bytes: Arc::default(),
        }
    }

    pub fn message_count(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    pub fn byte_count(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    fn record_message(&self, bytes: usize) {
        self.messages.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl<C: Coordinator> Coordinator for MeteredPort<C> {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        // The log stores commands as JSON.
        self.record_message(serde_json::to_vec(&command).map_or(0, |json| json.len()));
        self.port.submit(request_id, command).await
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.port.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.port.entries(settled_max).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        self.port.watch(revision, wait_ms).await
    }
}

impl<B: Bus> Bus for MeteredPort<B> {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        self.port.publish(batch, dedupe).await
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        self.port.pull(from, max, wait_ms).await
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        self.port.acknowledge(from, sequence).await
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        self.record_message(topic.len() + value.len());
        self.port.put(topic, value).await
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        self.port.latest(prefix, since).await
    }
}

/// Discards all messages, so that the bus does not add to the observer's measured memory. It asks
/// for every kind that checks may read.
#[derive(Clone)]
pub struct NullBus {
    cluster: ClusterName,
    has_all_kinds: Arc<AtomicBool>,
    shard_bytes: Arc<AtomicU64>,
}

impl NullBus {
    pub fn new(cluster: ClusterName) -> Self {
        Self {
            cluster,
            has_all_kinds: Arc::default(),
            shard_bytes: Arc::default(),
        }
    }

    /// Returns the bytes of objects published so far, if the last index had all kinds complete.
    pub fn inventory_bytes(&self) -> Option<u64> {
        let has_all_kinds = self.has_all_kinds.load(Ordering::Relaxed);
        has_all_kinds.then(|| self.shard_bytes.load(Ordering::Relaxed))
    }
}

impl Bus for NullBus {
    async fn publish(&self, _: &SignalBatch, _: &Digest) -> PortResult<()> {
        Ok(())
    }

    async fn pull(&self, _: &Subscription, _: usize, _: u64) -> PortResult<Vec<Delivery>> {
        Ok(Vec::new())
    }

    async fn acknowledge(&self, _: &Subscription, _: u64) -> PortResult<()> {
        Ok(())
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        if topic == published::index_topic(&self.cluster) {
            let is_complete = |kind: &&KindCoverage| matches!(kind, KindCoverage::Complete { .. });
            let complete = serde_json::from_slice::<InventoryIndex>(&value)
                .map_or(0, |index| index.kinds.values().filter(is_complete).count());
            self.has_all_kinds
                .store(complete == Kind::FOR_CHECKS.len(), Ordering::Relaxed);
        } else if topic.starts_with("inventory.") {
            self.shard_bytes
                .fetch_add(value.len() as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        if since > 0 || prefix != published::request_topic_prefix(&self.cluster) {
            return Ok(Vec::new());
        }
        let request = |kind: Kind| TopicValue {
            topic: published::request_topic(&self.cluster, kind),
            value: KindRequest::encode(kind, false),
            revision: 1,
        };
        Ok(Kind::FOR_CHECKS.map(request).into())
    }
}
