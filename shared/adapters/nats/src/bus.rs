//! Implements `Bus` on JetStream. Every call has a deadline, and the client reconnects
//! automatically.

use super::cursor::ConsumerCursor;
use super::payload;
use super::streams::StreamSettings;
use super::topics::{read_latest_values, topic_subject};
use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::stream::Stream;
use async_nats::jetstream::{Context, context::ContextBuilder};
use async_nats::{ConnectOptions, HeaderMap};
use picket_core::action::Digest;
use picket_core::ports::{Bus, Delivery, PortError, PortResult, Subscription, TopicValue};
use picket_core::retry::Backoff;
use picket_core::signal::SignalBatch;
use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of one `Bus` operation, not counting the time for which a pull waits for messages.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of the initial connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RECONNECT_BACKOFF: Backoff = Backoff {
    first_ms: 100,
    max_ms: 2_000,
};
/// The maximum number of unacknowledged publishes.
const PUBLISHES_IN_FLIGHT_MAX: usize = 256;

/// The bus on a NATS server. Clones share the connection.
#[derive(Clone)]
pub struct JetStreamBus {
    context: Context,
    telemetry: Stream,
    topics: Stream,
    /// The position of this process in the stream, by durable name.
    cursors: Arc<Mutex<HashMap<String, Arc<tokio::sync::Mutex<ConsumerCursor>>>>>,
}

impl std::fmt::Debug for JetStreamBus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JetStreamBus").finish_non_exhaustive()
    }
}

impl JetStreamBus {
    /// Connects, creates or updates the streams, and checks that they match `settings`.
    ///
    /// # Errors
    /// Returns `Unavailable` if no server responds within ten seconds, and `Refused` if the streams
    /// have other settings.
    pub async fn connect(url: &str, settings: StreamSettings) -> PortResult<Self> {
        let what = format!("NATS at {url}");
        with_timeout(CONNECT_TIMEOUT, &what, async {
            let client = ConnectOptions::new()
                .name("picket")
                .connection_timeout(REQUEST_TIMEOUT)
                .request_timeout(Some(REQUEST_TIMEOUT))
                .client_capacity(PUBLISHES_IN_FLIGHT_MAX)
                .reconnect_delay_callback(reconnect_delay)
                .connect(url)
                .await
                .map_err(|error| PortError::Unavailable {
                    what: what.clone(),
                    why: error.to_string(),
                })?;
            let context = ContextBuilder::new()
                .timeout(REQUEST_TIMEOUT)
                .ack_timeout(REQUEST_TIMEOUT)
                .max_ack_inflight(PUBLISHES_IN_FLIGHT_MAX)
                .backpressure_on_inflight(true)
                .build(client);
            let (telemetry, topics) = settings.ensure_streams(&context).await?;
            Ok(Self {
                context,
                telemetry,
                topics,
                cursors: Arc::default(),
            })
        })
        .await
    }

    pub(super) fn client(&self) -> async_nats::Client {
        self.context.client()
    }

    fn cursor(&self, from: &Subscription) -> PortResult<Arc<tokio::sync::Mutex<ConsumerCursor>>> {
        let mut cursors = self
            .cursors
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        if let Some(cursor) = cursors.get(&from.durable) {
            return Ok(Arc::clone(cursor));
        }
        let cursor = Arc::new(tokio::sync::Mutex::new(ConsumerCursor::new(from.clone())?));
        cursors.insert(from.durable.clone(), Arc::clone(&cursor));
        Ok(cursor)
    }

    async fn send(&self, subject: String, headers: HeaderMap, payload: Vec<u8>) -> PortResult<()> {
        let what = format!("publishing to {subject}");
        with_timeout(CALL_TIMEOUT, &what, async {
            let sent = self
                .context
                .publish_with_headers(subject, headers, payload.into())
                .await;
            let acknowledged = sent.map_err(|error| publish_error(&what, &error))?;
            acknowledged
                .await
                .map(|_| ())
                .map_err(|error| publish_error(&what, &error))
        })
        .await
    }
}

impl Bus for JetStreamBus {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        let subject = batch.subject();
        let payload = payload::encode(batch)
            .map_err(|why| PortError::refused(format!("publishing to {subject}"), why))?;
        let mut headers = HeaderMap::new();
        headers.insert(NATS_MESSAGE_ID, dedupe.0.as_str());
        headers.insert(payload::ENCODING_HEADER, payload::GZIP);
        self.send(subject, headers, payload).await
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
        let pulled = with_timeout(
            CALL_TIMEOUT + wait,
            &format!("consumer {}", from.durable),
            cursor.pull(&self.telemetry, from, max, wait),
        )
        .await;
        if pulled.is_err() {
            // It is unknown which messages were in flight, so the next pull restarts after the last
            // acknowledged one.
            cursor.detach();
        }
        pulled
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        let cursor = self.cursor(from)?;
        let mut cursor = cursor.lock().await;
        let acknowledged = with_timeout(
            CALL_TIMEOUT,
            &format!("acknowledging for {}", from.durable),
            cursor.acknowledge(&self.context.client(), sequence),
        )
        .await;
        if acknowledged.is_err() {
            cursor.detach();
        }
        acknowledged
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        self.send(topic_subject(topic)?, HeaderMap::new(), value)
            .await
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        with_timeout(
            CALL_TIMEOUT,
            "NATS stream PICKET_TOPICS",
            read_latest_values(&self.topics, prefix, since),
        )
        .await
    }
}

async fn with_timeout<T>(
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
    match error.kind() {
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

fn reconnect_delay(attempts: usize) -> Duration {
    RECONNECT_BACKOFF.delay(u32::try_from(attempts).unwrap_or(u32::MAX), rand::random())
}
