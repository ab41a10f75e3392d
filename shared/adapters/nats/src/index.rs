//! Knows the sequence number of every topic, for processes that poll many of them.
//!
//! The server answers a read by prefix with a search whose cost grows with all topics, even if it
//! finds nothing. With the index, such a read costs no request, and a value costs one lookup.

use super::streams::creation_stamp;
use super::topics::SUBJECT_PREFIX;
use async_nats::jetstream::consumer::{AckPolicy, pull};
use async_nats::jetstream::stream::Stream;
use futures::{StreamExt as _, TryStreamExt as _};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::TopicValue;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Once the index has answered no read for this long, reads no longer wait for it.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);
/// An index that has stayed behind for this long is built again.
const STALLED_AFTER: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(3);
/// Building it again also drops the topics that have expired.
const AGE_MAX: Duration = Duration::from_secs(6 * 3600);
const LOOKUPS_AT_ONCE: usize = 16;

#[derive(Default)]
pub(super) struct TopicIndex {
    follower: Mutex<Option<Follower>>,
    /// The last write of this process, which its next read must see.
    written: AtomicU64,
}

struct Follower {
    /// Tells this stream from one that has replaced it.
    stamp: u64,
    known: watch::Receiver<Known>,
    started_at: Instant,
    current_at: Instant,
    _task: JoinSet<Result<(), async_nats::Error>>,
}

#[derive(Default)]
struct Known {
    topics: BTreeMap<String, Place>,
    last_sequence: u64,
}

#[derive(Clone)]
struct Place {
    sequence: u64,
    /// Only for incidents, which every cluster's observer reads in full.
    kept: Option<Arc<KeptValue>>,
}

/// A value is kept from its second read on, because most processes read it only once.
#[derive(Default)]
struct KeptValue {
    was_read: AtomicBool,
    value: OnceLock<Vec<u8>>,
}

impl TopicIndex {
    pub fn note_write(&self, sequence: u64) {
        self.written.fetch_max(sequence, Ordering::Relaxed);
    }

    /// Like [`super::topics::read_latest_values`]. Returns `None` if the server must be asked, as
    /// it must for the signatures of any values.
    pub async fn read(
        &self,
        stream: &Stream,
        is_wanted: impl Fn(&str) -> bool,
        prefix: &str,
        after: u64,
        needs_signatures: bool,
    ) -> Option<Vec<TopicValue>> {
        let info = stream.cached_info();
        let stamp = creation_stamp(&info.config);
        let (mut known, until) = self.follow(stream, stamp);
        // The stream's state is a few seconds old at most, which bounds the delay of a stalled index.
        let needed = (self.written.load(Ordering::Relaxed)).max(info.state.last_sequence);
        let mut found = {
            let caught_up = known.wait_for(|known| known.last_sequence >= needed);
            let known = timeout_at(until, caught_up).await.ok()?.ok()?;
            let from = (Bound::Included(prefix), Bound::Unbounded);
            let all = known.topics.range::<str, _>(from);
            let all = all.take_while(|(topic, _)| topic.starts_with(prefix));
            let new = all.filter(|(topic, place)| place.sequence > after && is_wanted(topic));
            let kept = new.filter(|(_, place)| place.sequence >= info.state.first_sequence);
            Vec::from_iter(kept.map(|(topic, place)| (topic.clone(), place.clone())))
        };
        if let Some(follower) = &mut *self.follower.lock().unwrap_or_else(PoisonError::into_inner) {
            follower.current_at = Instant::now();
        }
        if needs_signatures && !found.is_empty() {
            return None;
        }
        found.sort_by_key(|(_, place)| place.sequence);
        let lookups = found.into_iter().map(|one| look_up(stream, stamp, one));
        let values = futures::stream::iter(Vec::from_iter(lookups)).buffered(LOOKUPS_AT_ONCE);
        values.try_collect().await.ok()
    }

    /// Returns the index, and until when a read may wait for it.
    fn follow(&self, stream: &Stream, stamp: u64) -> (watch::Receiver<Known>, Instant) {
        let mut follower = self.follower.lock().unwrap_or_else(PoisonError::into_inner);
        let is_over = |old: &mut Follower| {
            let has_failed = old.known.has_changed().is_err();
            old.stamp != stamp
                || old.current_at.elapsed()
                    > if has_failed {
                        RETRY_AFTER
                    } else {
                        STALLED_AFTER
                    }
                || old.started_at.elapsed() > AGE_MAX
        };
        if follower.take_if(is_over).is_some() {
            self.written.store(0, Ordering::Relaxed);
        }
        let start = || {
            let ((sender, known), mut task) = (watch::channel(Known::default()), JoinSet::new());
            task.spawn(read_subjects(stream.clone(), sender));
            Follower {
                stamp,
                known,
                started_at: Instant::now(),
                current_at: Instant::now(),
                _task: task,
            }
        };
        let follower = follower.get_or_insert_with(start);
        (follower.known.clone(), follower.current_at + CATCH_UP_TIME)
    }
}

/// Fails if the value has just been replaced.
async fn look_up(
    stream: &Stream,
    stamp: u64,
    (topic, place): (String, Place),
) -> Result<TopicValue, async_nats::Error> {
    let value = match place.kept.as_ref().and_then(|kept| kept.value.get()) {
        Some(value) => value.clone(),
        None => {
            let message = stream.direct_get(place.sequence).await?;
            if message.subject.strip_prefix(SUBJECT_PREFIX) != Some(&topic) {
                return Err("the stream was replaced".into());
            }
            message.payload.to_vec()
        }
    };
    if let Some(kept) = place.kept
        && kept.was_read.swap(true, Ordering::Relaxed)
    {
        kept.value.get_or_init(|| value.clone());
    }
    let revision = stamp + place.sequence;
    Ok(TopicValue {
        topic,
        value,
        revision,
    })
}

async fn read_subjects(
    stream: Stream,
    known: watch::Sender<Known>,
) -> Result<(), async_nats::Error> {
    let config = pull::Config {
        headers_only: true,
        ack_policy: AckPolicy::None,
        inactive_threshold: STALLED_AFTER,
        memory_storage: true,
        num_replicas: 1,
        ..pull::Config::default()
    };
    let consumer = stream.create_consumer(config).await?;
    let mut messages = consumer
        .stream()
        .max_messages_per_batch(2_000)
        .messages()
        .await?;
    for expected in 1..=u64::MAX {
        let message = messages.next().await.ok_or("the consumer has ended")??;
        let info = message.info()?;
        if info.consumer_sequence != expected {
            return Err("a reconnection has lost a message".into());
        }
        let topic = message
            .subject
            .strip_prefix(SUBJECT_PREFIX)
            .unwrap_or_default();
        let place = Place {
            sequence: info.stream_sequence,
            kept: topic
                .starts_with(IncidentRecord::TOPIC_PREFIX)
                .then(Arc::default),
        };
        known.send_modify(|known| {
            known.last_sequence = place.sequence;
            known.topics.insert(topic.to_owned(), place);
        });
    }
    Ok(())
}
