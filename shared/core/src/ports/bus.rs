//! The port of the bus.

use super::{PortError, PortResult};
use crate::action::Digest;
use crate::signal::{Signal, SignalBatch};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A batch in the form in which a bus holds it. [`Delivery`] describes the methods.
pub trait StoredBatch: Send + Sync {
    fn batch(&self) -> Result<Arc<SignalBatch>, String>;

    fn lend_signals(&self, each: &mut dyn FnMut(&Signal)) -> Result<(), String> {
        self.batch()?.signals.iter().for_each(each);
        Ok(())
    }
}

impl<F: Fn() -> Result<Arc<SignalBatch>, String> + Send + Sync> StoredBatch for F {
    fn batch(&self) -> Result<Arc<SignalBatch>, String> {
        self()
    }
}

/// A batch from the bus, and the handle by which it is acknowledged.
#[derive(Clone)]
pub struct Delivery {
    stored: Arc<dyn StoredBatch>,
    /// Position in the stream. Pass it to `acknowledge`.
    pub sequence: u64,
}

impl Delivery {
    pub fn new(sequence: u64, stored: impl StoredBatch + 'static) -> Self {
        let stored = Arc::new(stored);
        Self { stored, sequence }
    }

    /// Decodes the batch. One batch at a time fits in the CPU's cache, but a whole pull does not.
    ///
    /// # Errors
    /// Returns why it cannot be decoded. The consumer then acknowledges it and continues.
    pub fn batch(&self) -> Result<Arc<SignalBatch>, String> {
        self.stored.batch()
    }

    /// Lends the signals of [`Self::batch`] to `each`, which spares a bus allocating each one.
    ///
    /// # Errors
    /// As for [`Self::batch`]. `each` has then seen no signal.
    pub fn lend_signals(&self, each: &mut dyn FnMut(&Signal)) -> Result<(), String> {
        self.stored.lend_signals(each)
    }
}

impl std::fmt::Debug for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Delivery({})", self.sequence)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Name of the durable consumer. After a restart, it resumes at its last position.
    pub durable: String,
    /// Subject filter, such as `telemetry.east.>`.
    pub filter: String,
}

/// Durable, ordered delivery of telemetry, and a store for the latest value of each topic.
pub trait Bus: Send + Sync {
    /// Publishes a batch, unless one with the same `dedupe` key was published within the bus's
    /// deduplication window. `Ok` MUST mean that the batch is stored durably.
    fn publish(
        &self,
        batch: &SignalBatch,
        dedupe: &Digest,
    ) -> impl Future<Output = PortResult<()>> + Send;
    /// Returns up to `max` batches after the last acknowledged one, in order. Returns none if none
    /// arrives within `wait_ms`.
    fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> impl Future<Output = PortResult<Vec<Delivery>>> + Send;
    /// Acknowledges all batches up to and including `sequence`. They MUST NOT be delivered to this
    /// consumer again.
    fn acknowledge(
        &self,
        from: &Subscription,
        sequence: u64,
    ) -> impl Future<Output = PortResult<()>> + Send;
    /// Replaces the value of a topic (`graph.east`, `incident.inc-1`).
    fn put(&self, topic: &str, value: Vec<u8>) -> impl Future<Output = PortResult<()>> + Send;
    /// Like [`Self::put`], but MUST fail with `Conflict` unless the topic's value is still the one
    /// with this `revision`. Revision 0 stands for no value.
    fn put_if_unchanged(
        &self,
        topic: &str,
        _value: Vec<u8>,
        _revision: u64,
    ) -> impl Future<Output = PortResult<()>> + Send {
        let why = "this bus has no conditional writes";
        std::future::ready(Err(PortError::refused(topic, why)))
    }
    /// Returns the latest values of the topics that start with `prefix` and changed after revision
    /// `since`.
    fn latest(
        &self,
        prefix: &str,
        since: u64,
    ) -> impl Future<Output = PortResult<Vec<TopicValue>>> + Send;
    /// Like [`Self::latest`] for one topic. A bus can do that without looking at its neighbours,
    /// of which there is one for each cluster.
    fn get(
        &self,
        topic: &str,
        since: u64,
    ) -> impl Future<Output = PortResult<Option<TopicValue>>> + Send {
        async move {
            let values = self.latest(topic, since).await?;
            Ok(values.into_iter().rfind(|one| one.topic == topic))
        }
    }
}

/// The latest value of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicValue {
    pub topic: String,
    pub value: Vec<u8>,
    /// Increases each time any topic on the bus is updated.
    pub revision: u64,
}
