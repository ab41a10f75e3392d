//! The event streams. Each checks its caller's session again and again, and ends with it.

use crate::caller::Caller;
use crate::failure::{Failure, Reply};
use crate::feed::{FeedUpdate, SnapshotFeed};
use crate::project::{self, PolledState};
use crate::wire::Snapshot;
use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, stream};
use picket_core::access::Access;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, watch};

/// Maximum number of pages that can receive events at the same time.
pub const EVENT_STREAMS_MAX: usize = 256;
/// Feeds without a reader are kept for resuming until there are this many.
const IDLE_FEEDS_MAX: usize = 16;
/// How long a page waits before it reconnects.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// One feed of snapshots for each caller, because callers see different things.
pub struct Feeds(Mutex<FeedList>);

struct FeedList {
    feeds: Vec<(Access, Arc<SnapshotFeed>)>,
    /// Feeds number their events in separate ranges, so that none accepts another's event id.
    next_first: u64,
}

impl Feeds {
    /// Begins at a random number, so that the event ids of another replica or of an earlier process
    /// are not accepted.
    pub fn with_random_ids() -> Self {
        Self(Mutex::new(FeedList {
            feeds: Vec::new(),
            next_first: RandomState::new().hash_one(0_u8) >> 12,
        }))
    }

    fn of(&self, caller: &Caller) -> Arc<SnapshotFeed> {
        let mut list = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, feed)) = list
            .feeds
            .iter()
            .find(|(access, _)| *access == caller.access)
        {
            return feed.clone();
        }
        if list.feeds.len() >= IDLE_FEEDS_MAX {
            list.feeds.retain(|(_, feed)| Arc::strong_count(feed) > 1);
        }
        let feed = Arc::new(SnapshotFeed::new(list.next_first, build_snapshot(caller)));
        list.next_first += 1 << 32;
        list.feeds.push((caller.access.clone(), feed.clone()));
        feed
    }
}

fn build_snapshot(caller: &Caller) -> Snapshot {
    project::build_snapshot(&caller.view(), &caller.server.settings)
}

pub async fn snapshot(caller: Caller) -> Reply<Snapshot> {
    Ok(Json(build_snapshot(&caller)))
}

/// Streams the snapshot, or the changes that the page missed, and then each new change.
pub async fn events(caller: Caller, headers: HeaderMap) -> Result<Response, Failure> {
    let last_id = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let mut seen: Option<u64> = last_id.and_then(|id| id.parse().ok());
    let (feed, access) = (caller.server.feeds.of(&caller), caller.access.clone());
    follow(caller, headers, move |caller| {
        // With other roles, the page must connect again for another feed.
        if caller.access != access {
            return None;
        }
        feed.publish_with(|| build_snapshot(caller));
        let event = |name: &str, number: u64| Event::default().event(name).id(number.to_string());
        Some(match feed.updates_since(seen) {
            FeedUpdate::Whole(number, snapshot) => {
                seen = Some(number);
                let data = serde_json::to_string(snapshot.as_ref()).unwrap_or_default();
                vec![event("snapshot", number).retry(RECONNECT_DELAY).data(data)]
            }
            FeedUpdate::Changes(changes) => {
                seen = changes.last().map(|(number, _)| *number).or(seen);
                let changes = changes.into_iter();
                changes
                    .map(|(number, json)| event("delta", number).data(&*json))
                    .collect()
            }
        })
    })
}

/// Streams the status after every poll.
pub async fn live(caller: Caller, headers: HeaderMap) -> Result<Response, Failure> {
    follow(caller, headers, |caller| {
        let status = project::build_status(&caller.view(), &caller.server.settings);
        let data = serde_json::to_string(&status).unwrap_or_default();
        Some(vec![
            Event::default()
                .event("status")
                .retry(RECONNECT_DELAY)
                .data(data),
        ])
    })
}

struct Follower {
    caller: Caller,
    /// The request's headers, with which the session is checked again.
    headers: HeaderMap,
    checked_at: Instant,
    polled: watch::Receiver<Arc<PolledState>>,
    closing: watch::Receiver<bool>,
    has_ended: bool,
    produce: Box<Produce>,
    _slot: OwnedSemaphorePermit,
}

/// Returns the events for the present state, or `None` to close the stream.
type Produce = dyn FnMut(&Caller) -> Option<Vec<Event>> + Send;

impl Follower {
    async fn next(&mut self) -> Option<Vec<Event>> {
        if self.has_ended || *self.closing.borrow() {
            return None;
        }
        let is_open = tokio::select! {
            polled = self.polled.changed() => polled.is_ok(),
            _ = self.closing.changed() => false,
        };
        if !is_open {
            return None;
        }
        if self.checked_at.elapsed() >= SESSION_CHECK_INTERVAL || self.caller.have_roles_changed() {
            self.checked_at = Instant::now();
            let server = self.caller.server.clone();
            match Caller::identify(server, &self.headers).await {
                Ok(caller) => self.caller = caller,
                Err(failure) if failure.status == StatusCode::UNAUTHORIZED => {
                    self.has_ended = true;
                    return Some(vec![Event::default().event("ended").data("Sign in again.")]);
                }
                Err(_) => return None,
            }
        }
        (self.produce)(&self.caller)
    }
}

fn follow(
    caller: Caller,
    headers: HeaderMap,
    produce: impl FnMut(&Caller) -> Option<Vec<Event>> + Send + 'static,
) -> Result<Response, Failure> {
    let slot = caller.server.streams.clone().try_acquire_owned();
    let slot =
        slot.map_err(|_| Failure::unavailable("Too many dashboard pages are open. Close one."))?;
    let mut polled = caller.server.polled.subscribe();
    polled.mark_changed();
    let follower = Follower {
        closing: caller.server.closing.subscribe(),
        caller,
        headers,
        checked_at: Instant::now(),
        polled,
        has_ended: false,
        produce: Box::new(produce),
        _slot: slot,
    };
    let batches = stream::unfold(follower, |mut follower| async move {
        let events = follower.next().await?;
        Some((stream::iter(events), follower))
    });
    let events = batches.flatten().map(Ok::<Event, Infallible>);
    let keep_alive = KeepAlive::new().interval(Duration::from_secs(15));
    Ok(Sse::new(events).keep_alive(keep_alive).into_response())
}
