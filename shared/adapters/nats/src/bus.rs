//! Implements `Bus` on JetStream. Every call has a deadline, and the client reconnects
//! automatically.

use super::connection::{Connection, WithoutServer};
use super::cursor::ConsumerCursor;
use super::index::TopicIndex;
use super::payload;
use super::signatures::{self, WriteSigner, WriterCheck};
use super::streams::{LazyStream, StreamSettings, creation_stamp, used_share};
use super::topics::{read_latest_values, topic_subject};
use async_nats::HeaderMap;
use async_nats::header::{NATS_EXPECTED_LAST_SUBJECT_SEQUENCE, NATS_MESSAGE_ID};
use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::{Context, Error as ServerError, ErrorCode};
use picket_core::action::Digest;
use picket_core::config::{NatsSettings, TelemetryPayload};
use picket_core::ports::{Bus, Delivery, PortError, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of one `Bus` operation, not counting the time for which a pull waits for messages.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a read of topics that makes progress. It may return many megabytes.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of the initial connection. A first server that does not answer takes a third of it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// The position of this process in the telemetry stream, by durable name.
type Cursors = HashMap<String, Arc<tokio::sync::Mutex<ConsumerCursor>>>;

/// The bus on NATS. Clones share the connection. The first write or pull creates a missing
/// stream.
#[derive(Clone)]
pub struct JetStreamBus {
    connection: Arc<Connection>,
    telemetry: Arc<LazyStream>,
    topics: Arc<LazyStream>,
    cursors: Arc<Mutex<Cursors>>,
    stores_positions: bool,
    telemetry_payload: TelemetryPayload,
    index: Option<Arc<TopicIndex>>,
    signer: Option<WriteSigner>,
    writer_check: Option<WriterCheck>,
}

impl std::fmt::Debug for JetStreamBus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JetStreamBus").finish_non_exhaustive()
    }
}

impl JetStreamBus {
    /// Connects to a server that asks for no credentials.
    ///
    /// # Errors
    /// Returns `Unavailable` or `Timeout` if no server accepts the connection.
    pub async fn connect(urls: &str, streams: StreamSettings) -> PortResult<Self> {
        let settings = NatsSettings::default();
        Self::open(urls, &settings, streams, WithoutServer::Fail).await
    }

    /// Connects to one of `urls`, which commas separate.
    ///
    /// # Errors
    /// Returns `Refused` if a URL or a file is invalid, and `Unavailable` or `Timeout` if no server
    /// accepts the connection.
    pub async fn connect_with(urls: &str, settings: &NatsSettings) -> PortResult<Self> {
        Self::open(urls, settings, settings.into(), WithoutServer::Fail).await
    }

    /// Returns at once, and connects in the background. Calls fail until that has succeeded.
    ///
    /// # Errors
    /// Returns `Refused` if a URL or a file is invalid.
    pub async fn start(urls: &str, settings: &NatsSettings) -> PortResult<Self> {
        Self::open(urls, settings, settings.into(), WithoutServer::KeepTrying).await
    }

    async fn open(
        urls: &str,
        settings: &NatsSettings,
        streams: StreamSettings,
        without_server: WithoutServer,
    ) -> PortResult<Self> {
        let connecting = Connection::open(urls, settings, without_server);
        let connection = with_timeout(CONNECT_TIMEOUT, "NATS", connecting).await?;
        Ok(Self {
            connection: Arc::new(connection),
            telemetry: Arc::new(LazyStream::new(streams.telemetry_config())),
            topics: Arc::new(LazyStream::new(streams.topics_config())),
            cursors: Arc::default(),
            stores_positions: false,
            telemetry_payload: settings.telemetry_payload,
            index: None,
            signer: None,
            writer_check: None,
        })
    }

    /// Returns the bus with an index of the topics, which its clones share. Its reads are cheap,
    /// but see the writes of other processes a moment later.
    #[must_use]
    pub fn with_index(mut self) -> Self {
        self.index = Some(Arc::default());
        self
    }

    /// Returns a bus whose subscriptions keep their positions even if both this process and the
    /// server restart. That is for a process that reads for others, which outlive it.
    #[must_use]
    pub fn with_stored_positions(mut self) -> Self {
        self.stores_positions = true;
        self
    }

    /// Returns a bus that signs its topics and questions with `signer`, or not at all.
    #[must_use]
    pub fn with_signer(mut self, signer: Option<WriteSigner>) -> Self {
        self.signer = signer;
        self
    }

    /// Returns a bus that reads a value as empty unless it passes the check. The value keeps its
    /// revision, so that the reader moves past it.
    #[must_use]
    pub fn with_writer_check(mut self, check: WriterCheck) -> Self {
        self.writer_check = Some(check);
        self
    }

    pub(super) fn signed_headers(&self, name: &str, value: &[u8]) -> HeaderMap {
        signatures::headers(self.signer.as_ref(), name, value)
    }

    /// Returns the size of the payload that [`Bus::publish`] stores for a batch.
    #[must_use]
    pub fn payload_bytes(&self, batch: &SignalBatch) -> usize {
        payload::encode(batch, self.telemetry_payload).map_or(0, |(_, payload)| payload.len())
    }

    /// Like [`Bus::publish`], but can leave room for more important batches. Returns false if the
    /// stream already had the batch.
    ///
    /// # Errors
    /// Also returns `Full` once the share `fill_max` of the stream is used.
    pub async fn publish_below(
        &self,
        batch: &SignalBatch,
        dedupe: &Digest,
        fill_max: Option<f64>,
    ) -> PortResult<bool> {
        let subject = batch.subject();
        let (encoding, payload) = payload::encode(batch, self.telemetry_payload)
            .map_err(|why| PortError::refused(format!("publishing to {subject}"), why))?;
        if let Some(fill_max) = fill_max {
            let asking = self
                .telemetry
                .admits(self.context(), payload.len(), fill_max);
            let admits = with_timeout(CALL_TIMEOUT, "JetStream", asking).await;
            if !admits.map_err(|error| self.note_failure(&self.telemetry, error))? {
                return Err(PortError::Full {
                    what: format!("the bus's room for {}", batch.kind.as_str()),
                    retry_after_ms: 5_000,
                });
            }
        }
        let mut headers = HeaderMap::new();
        headers.insert(NATS_MESSAGE_ID, dedupe.0.as_str());
        headers.insert(payload::ENCODING_HEADER, encoding);
        self.send(&self.telemetry, subject, headers, payload).await
    }

    /// Returns the used shares of the telemetry stream and of the stream of topics.
    ///
    /// # Errors
    /// Returns an error if JetStream does not answer.
    pub async fn used_shares(&self) -> PortResult<[f64; 2]> {
        with_timeout(CALL_TIMEOUT, "JetStream", async {
            let telemetry = self.telemetry.find(self.context()).await?;
            let topics = self.topics.find(self.context()).await?;
            Ok([telemetry, topics].map(|stream| stream.as_ref().map_or(0.0, used_share)))
        })
        .await
    }

    /// Returns the servers' URLs without credentials.
    #[must_use]
    pub fn servers(&self) -> &str {
        &self.connection.servers
    }

    /// Describes how the existing streams differ from the settings. Changes nothing.
    ///
    /// # Errors
    /// Returns `Unavailable` without JetStream, and `Refused` if Picket cannot use a stream.
    pub async fn stream_differences(&self) -> PortResult<Vec<String>> {
        with_timeout(CALL_TIMEOUT, "JetStream", async {
            let mut found = self.telemetry.differences(self.context()).await?;
            found.extend(self.topics.differences(self.context()).await?);
            Ok(found)
        })
        .await
    }

    /// Drops the position of a subscription that has ended, and removes its consumer.
    pub async fn forget_subscription(&self, durable: &str) {
        let Some(cursor) = self.lock_cursors().remove(durable) else {
            return;
        };
        let removing = async {
            if let Some(stream) = self.telemetry.find(self.context()).await? {
                cursor.lock().await.remove(&stream).await;
            }
            Ok(())
        };
        // The server removes an inactive consumer later by itself.
        _ = with_timeout(CALL_TIMEOUT, durable, removing).await;
    }

    fn context(&self) -> &Context {
        &self.connection.context
    }

    pub(super) fn client(&self) -> async_nats::Client {
        self.context().client()
    }

    fn lock_cursors(&self) -> MutexGuard<'_, Cursors> {
        self.cursors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cursor(&self, from: &Subscription) -> PortResult<Arc<tokio::sync::Mutex<ConsumerCursor>>> {
        let mut cursors = self.lock_cursors();
        if let Some(cursor) = cursors.get(&from.durable) {
            return Ok(Arc::clone(cursor));
        }
        let cursor = ConsumerCursor::new(from.clone(), cursors.is_empty(), self.stores_positions)?;
        let cursor = Arc::new(tokio::sync::Mutex::new(cursor));
        cursors.insert(from.durable.clone(), Arc::clone(&cursor));
        Ok(cursor)
    }

    /// Prepares for a server that has lost the stream, and names the cause of a failed call.
    fn note_failure(&self, stream: &LazyStream, error: PortError) -> PortError {
        if !matches!(error, PortError::Full { .. }) {
            stream.forget();
        }
        self.connection.explain(error)
    }

    /// Returns false if the message is a duplicate.
    async fn send(
        &self,
        stream: &LazyStream,
        subject: String,
        headers: HeaderMap,
        payload: Vec<u8>,
    ) -> PortResult<bool> {
        let index = self
            .index
            .as_ref()
            .filter(|_| stream.name() == self.topics.name());
        let what = format!("publishing to {subject}");
        let sent = with_timeout(CALL_TIMEOUT, &what, async {
            stream.find_or_create(self.context()).await?;
            let sent = self
                .context()
                .publish_with_headers(subject, headers, payload.into())
                .await;
            let acknowledged = sent.map_err(|error| publish_error(&what, &error))?;
            acknowledged
                .await
                .map(|ack| {
                    index
                        .into_iter()
                        .for_each(|index| index.note_write(ack.sequence));
                    !ack.duplicate
                })
                .map_err(|error| publish_error(&what, &error))
        })
        .await;
        sent.map_err(|error| self.note_failure(stream, error))
    }
}

impl Bus for JetStreamBus {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        self.publish_below(batch, dedupe, None).await.map(drop)
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        let cursor = self.cursor(from)?;
        let mut cursor = cursor.lock().await;
        let wait = Duration::from_millis(wait_ms);
        let what = format!("consumer {}", from.durable);
        let pulled = with_timeout(CALL_TIMEOUT + wait, &what, async {
            let stream = self.telemetry.find_or_create(self.context()).await?;
            cursor.pull(&stream, from, max, wait).await
        })
        .await;
        if pulled.is_err() {
            // It is unknown which messages were in flight, so the next pull restarts after the last
            // acknowledged one.
            cursor.detach();
        }
        pulled.map_err(|error| self.note_failure(&self.telemetry, error))
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        let cursor = self.cursor(from)?;
        let mut cursor = cursor.lock().await;
        let acknowledged = with_timeout(
            CALL_TIMEOUT,
            &format!("acknowledging for {}", from.durable),
            cursor.acknowledge(&self.client(), sequence),
        )
        .await;
        if acknowledged.is_err() {
            cursor.detach();
        }
        acknowledged
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        let headers = self.signed_headers(topic, &value);
        self.send(&self.topics, topic_subject(topic)?, headers, value)
            .await
            .map(drop)
    }

    async fn put_if_unchanged(&self, topic: &str, value: Vec<u8>, revision: u64) -> PortResult<()> {
        let subject = topic_subject(topic)?;
        let finding = self.topics.find_or_create(self.context());
        let stream = with_timeout(CALL_TIMEOUT, &subject, finding).await;
        let stream = stream.map_err(|error| self.note_failure(&self.topics, error))?;
        // The revision of a lost stream gives 0, which only matches a topic without a value.
        let sequence = revision.saturating_sub(creation_stamp(&stream.cached_info().config));
        let mut headers = self.signed_headers(topic, &value);
        headers.insert(NATS_EXPECTED_LAST_SUBJECT_SEQUENCE, sequence.to_string());
        self.send(&self.topics, subject, headers, value)
            .await
            .map(drop)
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        self.read_topics(prefix, false, since).await
    }

    async fn get(&self, topic: &str, since: u64) -> PortResult<Option<TopicValue>> {
        Ok(self.read_topics(topic, true, since).await?.pop())
    }
}

impl JetStreamBus {
    async fn read_topics(
        &self,
        prefix: &str,
        is_whole_topic: bool,
        since: u64,
    ) -> PortResult<Vec<TopicValue>> {
        let what = format!("NATS stream {}", self.topics.name());
        let read = with_timeout(READ_TIMEOUT, &what, async {
            let finding = self.topics.find(self.context());
            match with_timeout(CALL_TIMEOUT, &what, finding).await? {
                Some(stream) => {
                    read_latest_values(
                        &stream,
                        self.index.as_deref(),
                        self.writer_check.as_ref(),
                        prefix,
                        is_whole_topic,
                        since,
                    )
                    .await
                }
                None => Ok(Vec::new()),
            }
        })
        .await;
        read.map_err(|error| self.note_failure(&self.topics, error))
    }
}

pub(super) async fn with_timeout<T>(
    deadline: Duration,
    what: &str,
    call: impl Future<Output = PortResult<T>>,
) -> PortResult<T> {
    tokio::time::timeout(deadline, call)
        .await
        .unwrap_or_else(|_| {
            Err(PortError::Timeout {
                what: what.to_owned(),
            })
        })
}

fn publish_error(what: &str, error: &PublishError) -> PortError {
    let what = what.to_owned();
    let why = std::error::Error::source(error)
        .map_or_else(|| error.to_string(), |source| format!("{error}: {source}"));
    // A cluster sends this code while another write to the subject is being replicated.
    let is_overtaken = std::error::Error::source(error)
        .and_then(|source| source.downcast_ref::<ServerError>())
        .is_some_and(|source| {
            source.error_code() == ErrorCode::STREAM_WRONG_LAST_SEQUENCE_CONSTANT
        });
    match error.kind() {
        _ if is_overtaken => PortError::Conflict { what },
        PublishErrorKind::WrongLastSequence => PortError::Conflict { what },
        PublishErrorKind::TimedOut => PortError::Timeout { what },
        PublishErrorKind::MaxPayloadExceeded => PortError::refused(what, why),
        PublishErrorKind::MaxAckPending => PortError::Full {
            what,
            retry_after_ms: 500,
        },
        // The server returns these messages for a full stream with `DiscardPolicy::New` and for a
        // full disk.
        _ if why.contains("maximum bytes exceeded")
            || why.contains("maximum messages exceeded")
            || why.contains("insufficient") =>
        {
            PortError::Full {
                what,
                retry_after_ms: 5_000,
            }
        }
        _ => PortError::Unavailable { what, why },
    }
}
