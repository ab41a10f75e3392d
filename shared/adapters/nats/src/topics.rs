//! Maps topics to subjects: `graph.east` is stored under `topics.graph.east`.

use super::bus::{CALL_TIMEOUT, REQUEST_TIMEOUT, with_timeout};
use super::index::TopicIndex;
use super::signatures::{WriterCheck, signature_in};
use super::streams::{creation_stamp, unavailable};
use async_nats::HeaderMap;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull};
use async_nats::jetstream::stream::{DirectGetErrorKind, Stream};
use futures::StreamExt as _;
use picket_core::ports::{PortError, PortResult, TopicValue};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

pub(super) const SUBJECT_PREFIX: &str = "topics.";
/// Most reads find few values, for which a consumer costs more than one request each. A read that
/// has found some and has taken this long asks for the rest in batches.
const SINGLE_READS_TIME: Duration = Duration::from_millis(300);
const SINGLE_READS_MIN: usize = 4;
const VALUES_PER_BATCH: usize = 500;
/// No stream takes this many values in the few seconds for which its state is cached.
const UNSEEN_VALUES_MAX: u64 = 1_000_000;

pub(super) fn topic_subject(topic: &str) -> PortResult<String> {
    picket_core::topics::validate(topic)?;
    Ok(format!("{SUBJECT_PREFIX}{topic}"))
}

/// Returns the values after revision `since` of the topics that start with `prefix`, oldest first.
///
/// A revision is the stream's creation stamp plus a sequence number. The revisions of a stream that
/// replaces a lost one are therefore higher than all that a reader has seen.
pub(super) async fn read_latest_values(
    stream: &Stream,
    index: Option<&TopicIndex>,
    check: Option<&WriterCheck>,
    prefix: &str,
    is_whole_topic: bool,
    since: u64,
) -> PortResult<Vec<TopicValue>> {
    let info = stream.cached_info();
    let stamp = creation_stamp(&info.config);
    let after = since.saturating_sub(stamp);
    let is_of_this_stream = after <= info.state.last_sequence + UNSEEN_VALUES_MAX;
    let mut read = TopicRead {
        stream,
        // NATS filters match only whole dot-separated tokens, so `add` compares the rest.
        filter: match prefix.rsplit_once('.') {
            _ if is_whole_topic => topic_subject(prefix)?,
            Some((tokens, _)) => format!("{}.>", topic_subject(tokens)?),
            None => format!("{SUBJECT_PREFIX}>"),
        },
        prefix,
        check,
        stamp,
        after: if is_of_this_stream { after } else { 0 },
        values: BTreeMap::new(),
        has_repeated: false,
    };
    let is_wanted = |topic: &str| !is_whole_topic || topic == prefix;
    if let Some(index) = index
        && let Some(values) = index
            .read(stream, is_wanted, prefix, read.after, check.is_some())
            .await
    {
        return Ok(values);
    }
    let (started, mut count) = (Instant::now(), 0);
    while with_timeout(CALL_TIMEOUT, &info.config.name, read.next_value()).await? {
        if is_whole_topic {
            break;
        }
        count += 1;
        if count >= SINGLE_READS_MIN && started.elapsed() >= SINGLE_READS_TIME {
            let batches = read.next_batches().await;
            if let Err(error) = &batches {
                tracing::debug!(%error, "cannot read topics in batches");
            }
            // Single reads find whatever the batches have left. Once a topic comes again, they
            // only follow new writes, and may never catch up.
            read.has_repeated = false;
            while !(batches.is_ok() && read.has_repeated)
                && with_timeout(CALL_TIMEOUT, &info.config.name, read.next_value()).await?
            {
            }
            break;
        }
    }
    let mut values = Vec::from_iter(read.values.into_values());
    values.sort_by_key(|one| one.revision);
    Ok(values)
}

struct TopicRead<'a> {
    stream: &'a Stream,
    filter: String,
    prefix: &'a str,
    check: Option<&'a WriterCheck>,
    stamp: u64,
    /// The sequence number up to which everything is read.
    after: u64,
    values: BTreeMap<String, TopicValue>,
    has_repeated: bool,
}

impl TopicRead<'_> {
    fn add(
        &mut self,
        subject: &str,
        sequence: u64,
        stored_at_s: i64,
        value: &[u8],
        headers: Option<&HeaderMap>,
    ) {
        self.after = sequence;
        let topic = subject.strip_prefix(SUBJECT_PREFIX);
        if let Some(topic) = topic.filter(|topic| topic.starts_with(self.prefix)) {
            let stored_at = Timestamp(stored_at_s * 1000);
            let is_believed = self
                .check
                .is_none_or(|check| check(topic, value, signature_in(headers), stored_at));
            let value = TopicValue {
                topic: topic.to_owned(),
                value: if is_believed {
                    value.to_vec()
                } else {
                    Vec::new()
                },
                revision: self.stamp + sequence,
            };
            self.has_repeated |= self.values.insert(topic.to_owned(), value).is_some();
        }
    }

    /// Reads one value with one request. Returns false if none is left.
    async fn next_value(&mut self) -> PortResult<bool> {
        let stream = self.stream;
        let request = stream.direct_get_builder().sequence(self.after + 1);
        let name = &stream.cached_info().config.name;
        match request.next_by_subject(self.filter.clone()).send().await {
            Ok(message) => {
                let headers = Some(&message.headers);
                self.add(
                    &message.subject,
                    message.sequence,
                    message.time.unix_timestamp(),
                    &message.payload,
                    headers,
                );
                Ok(true)
            }
            Err(error) => match error.kind() {
                DirectGetErrorKind::NotFound => Ok(false),
                DirectGetErrorKind::TimedOut => Err(PortError::Timeout {
                    what: format!("NATS stream {name}"),
                }),
                _ => Err(unavailable(name, &error)),
            },
        }
    }

    /// Reads through a consumer, which the server removes when it has been idle for some seconds.
    async fn next_batches(&mut self) -> Result<(), async_nats::Error> {
        let config = pull::Config {
            filter_subject: self.filter.clone(),
            deliver_policy: DeliverPolicy::ByStartSequence {
                start_sequence: self.after + 1,
            },
            // Nothing is acknowledged, and nothing is delivered twice within a read.
            ack_policy: AckPolicy::All,
            ack_wait: Duration::from_secs(600),
            max_ack_pending: -1,
            inactive_threshold: CALL_TIMEOUT,
            memory_storage: true,
            num_replicas: 1,
            ..pull::Config::default()
        };
        let consumer = self.stream.create_consumer(config).await?;
        let (mut left, mut received) = (consumer.cached_info().num_pending, 0);
        while left > 0 {
            let before = received;
            let mut batch = consumer
                .fetch()
                .max_messages(VALUES_PER_BATCH)
                .messages()
                .await?;
            while left > 0 {
                let next = timeout(REQUEST_TIMEOUT, batch.next()).await?;
                let Some(message) = next.transpose()? else {
                    break;
                };
                let info = message.info()?;
                received += 1;
                if info.consumer_sequence != received {
                    return Err("a reconnection has lost a message".into());
                }
                left = info.pending;
                let (sequence, headers) = (info.stream_sequence, message.headers.as_ref());
                let at_s = info.published.unix_timestamp();
                self.add(&message.subject, sequence, at_s, &message.payload, headers);
            }
            // The server may count replaced values as pending, so a short batch also shows the end.
            if received - before < VALUES_PER_BATCH as u64 {
                break;
            }
        }
        Ok(())
    }
}
