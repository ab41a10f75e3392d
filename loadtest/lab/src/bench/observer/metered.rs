//! Counts the messages sent through a port, and their bytes.

use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::ids::RequestId;
use picket_core::ports::{Bus, Coordinator, Delivery, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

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

/// Discards all messages, so that the bus does not add to the observer's measured memory.
#[derive(Clone)]
pub struct NullBus;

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

    async fn put(&self, _: &str, _: Vec<u8>) -> PortResult<()> {
        Ok(())
    }

    async fn latest(&self, _: &str, _: u64) -> PortResult<Vec<TopicValue>> {
        Ok(Vec::new())
    }
}
