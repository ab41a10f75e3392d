//! A durable pull consumer, and the position of this process in it.
//!
//! JetStream redelivers the unacknowledged messages of a dead process only after a delay, and out
//! of order. An acknowledgement of all messages up to a later one would lose them. Therefore, a
//! process that attaches and finds unacknowledged messages creates the next generation of the
//! consumer (`NAME-g2` after `NAME-g1`), which starts right after the last acknowledged message. It
//! then removes the previous generation. After a crash between the two steps both exist, and the
//! higher generation is used.
//!
//! Picket's processes choose a new durable name at each start. The server removes a consumer that
//! has been inactive for as long as the stream keeps telemetry. By then, the stream no longer has
//! the messages that the consumer had acknowledged, so a new consumer with the same name receives
//! the same messages as the old one would.
//!
//! A server rewrites a file at each delivery and acknowledgement, unless it keeps the consumer in
//! memory. A process can afford that, because it remembers its position for as long as it uses the
//! name.

use async_nats::jetstream::consumer::pull::Config;
use async_nats::jetstream::consumer::{AckPolicy, Consumer, DeliverPolicy, Info};
use async_nats::jetstream::stream::Stream;
use futures::{StreamExt, TryStreamExt};
use picket_core::ports::{Delivery, PortError, PortResult, Subscription};
use std::collections::VecDeque;
use std::time::Duration;

use super::bus::REQUEST_TIMEOUT;
use super::payload::StoredMessage;
use super::streams::creation_stamp;

/// Time after which the server redelivers unacknowledged messages. It rarely applies, because a
/// process that attaches gets them immediately.
const ACK_WAIT: Duration = Duration::from_secs(600);
/// Maximum number of unacknowledged messages.
const PENDING_MESSAGES_MAX: i64 = 4_096;

/// A message that was delivered and is not acknowledged yet.
struct PendingMessage {
    delivery: Delivery,
    /// The subject for the acknowledgement.
    reply: String,
}

pub(super) struct ConsumerCursor {
    from: Subscription,
    consumer: Option<Consumer<Config>>,
    pending: VecDeque<PendingMessage>,
    /// All messages up to this sequence number are processed, even if the server has not received
    /// the acknowledgement.
    floor: u64,
    /// The creation stamp of the stream in which `floor` counts.
    stream_stamp: Option<u64>,
    /// Only the first cursor of a process looks for obsolete consumers. That makes the server
    /// describe all consumers, of which a fleet has hundreds.
    tidies_up: bool,
    /// Whether the position must outlast both this process and the server's.
    is_stored: bool,
}

impl ConsumerCursor {
    pub(super) fn new(from: Subscription, tidies_up: bool, is_stored: bool) -> PortResult<Self> {
        let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
        if from.durable.is_empty() || from.durable.len() > 128 || !from.durable.bytes().all(plain) {
            let why = "a durable name must consist of 1 to 128 letters, digits, - and _".to_owned();
            return Err(PortError::refused(
                format!("consumer `{}`", from.durable),
                why,
            ));
        }
        Ok(Self {
            from,
            consumer: None,
            pending: VecDeque::new(),
            floor: 0,
            stream_stamp: None,
            tidies_up,
            is_stored,
        })
    }

    /// Discards the consumer and the pending messages. The next pull delivers all unacknowledged
    /// messages again.
    pub(super) fn detach(&mut self) {
        self.consumer = None;
        self.pending.clear();
    }

    /// Removes the consumer from the server.
    pub(super) async fn remove(&mut self, stream: &Stream) {
        if let Some(consumer) = self.consumer.take() {
            remove_consumer(stream, &consumer.cached_info().name).await;
        }
    }

    /// Returns up to `max` unacknowledged messages in order. Waits up to `wait` for the first one.
    pub(super) async fn pull(
        &mut self,
        stream: &Stream,
        from: &Subscription,
        max: usize,
        wait: Duration,
    ) -> PortResult<Vec<Delivery>> {
        if from.filter != self.from.filter {
            return Err(filter_mismatch_error(from, &self.from.filter));
        }
        let max = max.min(PENDING_MESSAGES_MAX as usize);
        let consumer = self.attach_consumer(stream).await?;
        if self.pending.len() < max {
            self.fetch_messages(&consumer, max - self.pending.len(), None)
                .await?;
        }
        if self.pending.is_empty() && max > 0 && !wait.is_zero() {
            self.fetch_messages(&consumer, 1, Some(wait)).await?;
            if !self.pending.is_empty() && max > 1 {
                self.fetch_messages(&consumer, max - 1, None).await?;
            }
        }
        Ok(self
            .pending
            .iter()
            .take(max)
            .map(|message| message.delivery.clone())
            .collect())
    }

    /// Acknowledges all messages up to `sequence`, and waits for the server's confirmation.
    pub(super) async fn acknowledge(
        &mut self,
        client: &async_nats::Client,
        sequence: u64,
    ) -> PortResult<()> {
        self.floor = self.floor.max(sequence);
        let done = self
            .pending
            .iter()
            .take_while(|message| message.delivery.sequence <= sequence)
            .count();
        // The message is not pending: it was acknowledged earlier, or it was delivered before a
        // detach. In the second case, the next consumer starts after it.
        let Some(last) = done.checked_sub(1) else {
            return Ok(());
        };
        let reply = self.pending[last].reply.clone();
        self.pending.drain(..done);
        let what = || format!("acknowledging for {}", self.from.durable);
        client
            .request(reply, "+ACK".into())
            .await
            .map(|_| ())
            .map_err(|error| PortError::Unavailable {
                what: what(),
                why: error.to_string(),
            })
    }

    /// Fetches up to `max` available messages. With `wait`, waits for messages.
    async fn fetch_messages(
        &mut self,
        consumer: &Consumer<Config>,
        max: usize,
        wait: Option<Duration>,
    ) -> PortResult<()> {
        let name = self.from.durable.clone();
        let unavailable = |why: String| PortError::Unavailable {
            what: format!("consumer {name}"),
            why,
        };
        let batch = match wait {
            Some(wait) => {
                consumer
                    .batch()
                    .max_messages(max)
                    .expires(wait)
                    .messages()
                    .await
            }
            None => consumer.fetch().max_messages(max).messages().await,
        };
        let mut batch = batch.map_err(|error| unavailable(error.to_string()))?;
        let deadline = tokio::time::Instant::now() + wait.unwrap_or_default() + REQUEST_TIMEOUT;
        loop {
            let next = tokio::time::timeout_at(deadline, batch.next())
                .await
                .map_err(|_| PortError::Timeout {
                    what: format!("consumer {name}"),
                })?;
            let Some(message) = next else { return Ok(()) };
            let message = message.map_err(|error| unavailable(error.to_string()))?;
            let sequence = message
                .info()
                .map_err(|error| unavailable(error.to_string()))?
                .stream_sequence;
            // Skipping would leave them unacknowledged, and the server stops at its limit of those.
            let known = self.pending.back().map(|last| last.delivery.sequence);
            if sequence <= known.unwrap_or(self.floor) {
                return Err(unavailable("the server has lost its position".to_owned()));
            }
            let reply = message
                .reply
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default();
            self.pending.push_back(PendingMessage {
                delivery: Delivery::new(sequence, StoredMessage(message.message)),
                reply,
            });
        }
    }

    /// Returns the JetStream consumer. On first use, attaches to the existing one or creates it.
    async fn attach_consumer(&mut self, stream: &Stream) -> PortResult<Consumer<Config>> {
        if let Some(consumer) = &self.consumer {
            return Ok(consumer.clone());
        }
        let what = format!("consumer {}", self.from.durable);
        let unavailable = |why: String| PortError::Unavailable {
            what: what.clone(),
            why,
        };
        let names: Vec<String> = stream
            .consumer_names()
            .try_collect()
            .await
            .map_err(|error| unavailable(error.to_string()))?;
        let current = stream
            .get_info()
            .await
            .map_err(|error| unavailable(error.to_string()))?;
        let (stamp, state) = (creation_stamp(&current.config), current.state);
        let is_replaced = self.stream_stamp.replace(stamp).is_some_and(|s| s != stamp);
        if is_replaced || self.floor > state.last_sequence {
            // The stream was deleted and created again, so the old sequence numbers are invalid.
            self.floor = 0;
        }
        let mut generations: Vec<u64> = names
            .iter()
            .filter_map(|name| self.generation_of(name))
            .collect();
        generations.sort_unstable();
        let mut consumers: Vec<Info> = Vec::new();
        if self.tidies_up {
            let listed = stream.consumers().try_collect().await;
            consumers = listed.map_err(|error| unavailable(error.to_string()))?;
        }
        let is_left = |info: &&Info| {
            self.generation_of(&info.name).is_none()
                && is_obsolete_legacy_consumer(info, state.first_sequence)
        };
        let left: Vec<String> = consumers
            .iter()
            .filter(is_left)
            .map(|info| info.name.clone())
            .collect();
        for name in left {
            remove_consumer(stream, &name).await;
        }
        let Some(newest) = generations.pop() else {
            return self.create_consumer(stream, 1, self.floor).await;
        };
        let consumer: Consumer<Config> = stream
            .get_consumer(&self.consumer_name(newest))
            .await
            .map_err(|error| unavailable(error.to_string()))?;
        let info = consumer.cached_info();
        if info.config.filter_subject != self.from.filter {
            return Err(filter_mismatch_error(
                &self.from,
                &info.config.filter_subject,
            ));
        }
        let acknowledged = last_acknowledged_sequence(info);
        let consumer = if info.num_ack_pending > 0
            || info.delivered.stream_sequence > acknowledged.max(self.floor)
            || self.floor > acknowledged
        {
            generations.push(newest);
            self.create_consumer(stream, newest + 1, acknowledged.max(self.floor))
                .await?
        } else {
            self.floor = acknowledged;
            self.consumer = Some(consumer.clone());
            consumer
        };
        for former in generations {
            remove_consumer(stream, &self.consumer_name(former)).await;
        }
        Ok(consumer)
    }

    async fn create_consumer(
        &mut self,
        stream: &Stream,
        generation: u64,
        after: u64,
    ) -> PortResult<Consumer<Config>> {
        let deliver_policy = if after == 0 {
            DeliverPolicy::All
        } else {
            DeliverPolicy::ByStartSequence {
                start_sequence: after + 1,
            }
        };
        let config = Config {
            durable_name: Some(self.consumer_name(generation)),
            filter_subject: self.from.filter.clone(),
            deliver_policy,
            ack_policy: AckPolicy::All,
            ack_wait: ACK_WAIT,
            max_ack_pending: PENDING_MESSAGES_MAX,
            inactive_threshold: stream.cached_info().config.max_age,
            // Replicas need their logs to elect a leader.
            memory_storage: !self.is_stored && stream.cached_info().config.num_replicas == 1,
            ..Config::default()
        };
        let created = stream.create_consumer(config).await;
        let consumer = created.map_err(|error| PortError::Unavailable {
            what: format!("consumer {}", self.from.durable),
            why: error.to_string(),
        })?;
        if consumer.cached_info().config.filter_subject != self.from.filter {
            return Err(filter_mismatch_error(
                &self.from,
                &consumer.cached_info().config.filter_subject,
            ));
        }
        self.floor = after;
        self.consumer = Some(consumer.clone());
        Ok(consumer)
    }

    fn consumer_name(&self, generation: u64) -> String {
        format!("{}-g{generation}", self.from.durable)
    }

    fn generation_of(&self, name: &str) -> Option<u64> {
        name.strip_prefix(&self.from.durable)?
            .strip_prefix("-g")?
            .parse()
            .ok()
    }
}

fn filter_mismatch_error(requested: &Subscription, existing: &str) -> PortError {
    let why = format!(
        "the durable consumer exists with the filter `{existing}`, not `{}`: choose another \
         durable name",
        requested.filter
    );
    PortError::refused(format!("consumer {}", requested.durable), why)
}

/// Removes an obsolete consumer. If this fails, the next attach tries again.
async fn remove_consumer(stream: &Stream, name: &str) {
    if let Err(error) = stream.delete_consumer(name).await {
        tracing::debug!(%error, consumer = name, "cannot delete an obsolete consumer");
    }
}

/// Returns true if an earlier Picket release created the consumer and its next message has expired.
/// Those releases set no inactivity limit, so the server never removes their consumers. The name
/// suffix `-gN` distinguishes them from consumers of other programs.
fn is_obsolete_legacy_consumer(info: &Info, first_in_stream: u64) -> bool {
    let is_own = info
        .name
        .rsplit_once("-g")
        .is_some_and(|(_, generation)| generation.parse::<u64>().is_ok());
    is_own
        && info.config.inactive_threshold.is_zero()
        && last_acknowledged_sequence(info) + 1 < first_in_stream
}

/// Returns the sequence number up to which all messages are acknowledged, according to the server.
fn last_acknowledged_sequence(info: &Info) -> u64 {
    let start = match info.config.deliver_policy {
        DeliverPolicy::ByStartSequence { start_sequence } => start_sequence.saturating_sub(1),
        _ => 0,
    };
    info.ack_floor.stream_sequence.max(start)
}
