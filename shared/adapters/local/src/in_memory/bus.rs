//! An in-process bus that behaves like JetStream.

use picket_core::action::Digest;
use picket_core::ports::{Bus, Delivery, PortError, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;

/// How many keys are remembered for deduplication.
const DEDUPE_KEYS_MAX: usize = 65_536;

/// An in-memory message bus. Clones share it. Publishing returns `Full` once the bus holds
/// `batches_max` batches.
#[derive(Clone, Debug)]
pub struct InMemoryBus {
    state: Arc<Mutex<BusState>>,
    published: Arc<Notify>,
    batches_max: usize,
    /// Beyond this number of batches, the bus drops those that all consumers have acknowledged.
    retained_max: usize,
}

#[derive(Debug, Default)]
struct BusState {
    batches: VecDeque<(u64, String, Arc<SignalBatch>)>,
    last_sequence: u64,
    dedupe: HashMap<String, u64>,
    dedupe_order: VecDeque<String>,
    acknowledged: HashMap<String, u64>,
    filters: HashMap<String, String>,
    topics: BTreeMap<String, TopicValue>,
    last_revision: u64,
}

impl Default for InMemoryBus {
    fn default() -> Self {
        Self::new(1_000_000)
    }
}

impl InMemoryBus {
    /// Creates an empty bus with room for `batches_max` batches.
    #[must_use]
    pub fn new(batches_max: usize) -> Self {
        Self {
            state: Arc::default(),
            published: Arc::default(),
            batches_max,
            retained_max: usize::MAX,
        }
    }

    /// Drops the oldest batches beyond `retained_max` once all matching consumers have acknowledged
    /// them. A new consumer starts with the remaining batches, as on a stream with an age limit.
    #[must_use]
    pub fn with_retention(self, retained_max: usize) -> Self {
        Self {
            retained_max,
            ..self
        }
    }

    /// Publishes a batch like [`Bus::publish`], without copying it.
    ///
    /// # Errors
    /// Returns an error if the bus is full.
    pub fn publish_owned(&self, batch: SignalBatch, dedupe: &Digest) -> PortResult<()> {
        self.publish_shared(Arc::new(batch), dedupe)
    }

    /// Publishes a batch that other buses may hold too.
    ///
    /// # Errors
    /// Returns an error if the bus is full.
    pub fn publish_shared(&self, batch: Arc<SignalBatch>, dedupe: &Digest) -> PortResult<()> {
        let mut state = self.lock_state()?;
        if state.dedupe.contains_key(&dedupe.0) {
            return Ok(());
        }
        if state.batches.len() >= self.batches_max {
            return Err(PortError::Full {
                what: "the in-memory bus".to_owned(),
                retry_after_ms: 1_000,
            });
        }
        state.last_sequence += 1;
        let sequence = state.last_sequence;
        state.batches.push_back((sequence, batch.subject(), batch));
        state.dedupe.insert(dedupe.0.clone(), sequence);
        state.dedupe_order.push_back(dedupe.0.clone());
        if state.dedupe_order.len() > DEDUPE_KEYS_MAX
            && let Some(oldest) = state.dedupe_order.pop_front()
        {
            state.dedupe.remove(&oldest);
        }
        drop(state);
        self.published.notify_waiters();
        Ok(())
    }

    fn put_topic(&self, topic: &str, value: Vec<u8>, expected: Option<u64>) -> PortResult<()> {
        picket_core::topics::validate(topic)?;
        let mut state = self.lock_state()?;
        let current = state.topics.get(topic).map_or(0, |value| value.revision);
        if expected.is_some_and(|revision| revision != current) {
            return Err(PortError::Conflict {
                what: topic.to_owned(),
            });
        }
        state.last_revision += 1;
        let revision = state.last_revision;
        state.topics.insert(
            topic.to_owned(),
            TopicValue {
                topic: topic.to_owned(),
                value,
                revision,
            },
        );
        Ok(())
    }

    fn lock_state(&self) -> PortResult<MutexGuard<'_, BusState>> {
        self.state.lock().map_err(|_| PortError::Damaged {
            what: "the in-memory bus".to_owned(),
            why: "a writer panicked".to_owned(),
        })
    }

    fn unacknowledged_deliveries(
        &self,
        from: &Subscription,
        max: usize,
    ) -> PortResult<Vec<Delivery>> {
        let mut state = self.lock_state()?;
        let filter = state
            .filters
            .entry(from.durable.clone())
            .or_insert_with(|| from.filter.clone());
        if *filter != from.filter {
            let why = format!(
                "the durable consumer exists with the filter `{filter}`, not `{}`: choose another \
                 durable name",
                from.filter
            );
            return Err(PortError::refused(
                format!("consumer {}", from.durable),
                why,
            ));
        }
        let after = state.acknowledged.get(&from.durable).copied().unwrap_or(0);
        let first = state
            .batches
            .partition_point(|(sequence, ..)| *sequence <= after);
        let wanted = state
            .batches
            .range(first..)
            .filter(|(_, subject, _)| subject_matches(&from.filter, subject));
        Ok(wanted
            .take(max)
            .map(|(sequence, _, batch)| {
                let batch = batch.clone();
                Delivery::new(*sequence, move || Ok(batch.clone()))
            })
            .collect())
    }
}

impl BusState {
    fn drop_acknowledged(&mut self, retained_max: usize) {
        while self.batches.len() > retained_max
            && self.batches.front().is_some_and(|(sequence, subject, _)| {
                let mut consumers = self
                    .filters
                    .iter()
                    .filter(|(_, filter)| subject_matches(filter, subject))
                    .peekable();
                consumers.peek().is_some()
                    && consumers.all(|(durable, _)| {
                        self.acknowledged
                            .get(durable)
                            .is_some_and(|done| done >= sequence)
                    })
            })
        {
            self.batches.pop_front();
        }
    }
}

impl Bus for InMemoryBus {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        self.publish_owned(batch.clone(), dedupe)
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        if wait_ms == 0 {
            return self.unacknowledged_deliveries(from, max);
        }
        let deadline = tokio::time::Instant::now() + Duration::from_millis(wait_ms);
        loop {
            let notified = self.published.notified();
            tokio::pin!(notified);
            // Registers for notifications before checking for batches, so that a publish in between
            // is not missed.
            notified.as_mut().enable();
            let deliveries = self.unacknowledged_deliveries(from, max)?;
            if !deliveries.is_empty() || tokio::time::timeout_at(deadline, notified).await.is_err()
            {
                return Ok(deliveries);
            }
        }
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        let mut state = self.lock_state()?;
        let acknowledged = state.acknowledged.entry(from.durable.clone()).or_insert(0);
        *acknowledged = (*acknowledged).max(sequence);
        state.drop_acknowledged(self.retained_max);
        Ok(())
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        self.put_topic(topic, value, None)
    }

    async fn put_if_unchanged(&self, topic: &str, value: Vec<u8>, revision: u64) -> PortResult<()> {
        self.put_topic(topic, value, Some(revision))
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        let state = self.lock_state()?;
        let mut values: Vec<_> = state
            .topics
            .range(prefix.to_owned()..)
            .map(|(_, value)| value)
            .take_while(|value| value.topic.starts_with(prefix))
            .filter(|value| value.revision > since)
            .cloned()
            .collect();
        values.sort_by_key(|value| value.revision);
        Ok(values)
    }
}

/// As in NATS, `*` matches one token and a trailing `>` matches one or more.
fn subject_matches(filter: &str, subject: &str) -> bool {
    let mut wanted = filter.split('.');
    let mut tokens = subject.split('.');
    loop {
        match (wanted.next(), tokens.next()) {
            (Some(">"), Some(_)) | (None, None) => return true,
            (Some("*"), Some(_)) => {}
            (Some(want), Some(token)) if want == token => {}
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn passes_conformance_suite() {
        crate::conformance::run_bus_suite(&InMemoryBus::default()).await;
    }

    #[test]
    fn filters_match_as_in_nats() {
        assert!(subject_matches("telemetry.>", "telemetry.a.b.c"));
        assert!(subject_matches("telemetry.*.b.c", "telemetry.a.b.c"));
        assert!(!subject_matches("telemetry.>", "telemetry"));
        assert!(!subject_matches("telemetry.a", "telemetry.a.b"));
    }

    #[tokio::test]
    async fn full_bus_rejects_publish() {
        let bus = InMemoryBus::new(1);
        let batch = crate::conformance::gauge_batch("c", 1);
        bus.publish(&batch, &Digest::of(b"1")).await.unwrap();
        assert!(matches!(
            bus.publish(&batch, &Digest::of(b"2")).await,
            Err(PortError::Full { .. })
        ));
    }

    #[tokio::test]
    async fn drops_only_fully_acknowledged_batches() {
        let bus = InMemoryBus::default().with_retention(2);
        let batch = crate::conformance::gauge_batch("c", 1);
        let reader = |durable: &str| Subscription {
            durable: durable.into(),
            filter: "telemetry.>".into(),
        };
        let (quick, slow) = (reader("quick"), reader("slow"));
        assert!(bus.pull(&slow, 1, 0).await.unwrap().is_empty());
        for n in 0..10u8 {
            bus.publish(&batch, &Digest::of(&[n])).await.unwrap();
        }
        bus.acknowledge(&quick, bus.pull(&quick, 10, 0).await.unwrap()[9].sequence)
            .await
            .unwrap();
        let waiting = bus.pull(&slow, 100, 0).await.unwrap();
        assert_eq!(
            waiting.len(),
            10,
            "the bus should keep unacknowledged batches"
        );
        bus.acknowledge(&slow, waiting[9].sequence).await.unwrap();
        assert_eq!(bus.pull(&reader("new"), 100, 0).await.unwrap().len(), 2);
    }
}
