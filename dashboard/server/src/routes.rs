//! The routes of the HTTP API.

use crate::assets;
use crate::commands::{ButtonHandlers, CommandResponse};
use crate::feed::{FeedUpdate, SnapshotFeed};
use crate::guard::{self, AllowedHosts};
use crate::wire::{CommandRequest, Snapshot};
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures::{Stream, StreamExt as _, stream};
use picket_core::ports::Coordinator;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Maximum size of the body of a command request.
const BODY_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of pages that can receive events at the same time.
const EVENT_STREAMS_MAX: usize = 64;
/// How long a page waits before it reconnects.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// State shared by all routes.
pub struct RouteState<H> {
    buttons: ButtonHandlers<H>,
    feed: Arc<SnapshotFeed>,
    listeners: Arc<Semaphore>,
    closing: watch::Receiver<bool>,
}

/// Builds the router.
pub fn router<H: Coordinator + 'static>(
    buttons: ButtonHandlers<H>,
    hosts: AllowedHosts,
    closing: watch::Receiver<bool>,
    sandbox: bool,
) -> Router {
    let feed = buttons.feed.clone();
    let shared = Arc::new(RouteState {
        buttons,
        feed,
        listeners: Arc::new(Semaphore::new(EVENT_STREAMS_MAX)),
        closing,
    });
    Router::new()
        .route("/api/snapshot", get(get_snapshot::<H>))
        .route("/api/events", get(get_event_stream::<H>))
        .route("/api/stop", post(post_stop::<H>))
        .route("/api/resume", post(post_resume::<H>))
        .route("/api/entries/{id}/{verb}", post(post_entry_command::<H>))
        .fallback(get(move |uri, headers| {
            assets::serve_file(uri, headers, sandbox)
        }))
        .with_state(shared)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(axum::middleware::from_fn_with_state(
            hosts,
            guard::enforce_same_origin,
        ))
}

async fn get_snapshot<H: Coordinator + 'static>(
    State(shared): State<Arc<RouteState<H>>>,
) -> Json<Snapshot> {
    Json(shared.feed.snapshot().as_ref().clone())
}

async fn post_stop<H: Coordinator + 'static>(
    State(shared): State<Arc<RouteState<H>>>,
    Json(act): Json<CommandRequest>,
) -> CommandResponse {
    shared.buttons.set_stop(act).await
}

async fn post_resume<H: Coordinator + 'static>(
    State(shared): State<Arc<RouteState<H>>>,
    Json(act): Json<CommandRequest>,
) -> CommandResponse {
    shared.buttons.release_stop(act).await
}

async fn post_entry_command<H: Coordinator + 'static>(
    State(shared): State<Arc<RouteState<H>>>,
    Path((id, verb)): Path<(String, String)>,
    Json(act): Json<CommandRequest>,
) -> CommandResponse {
    shared.buttons.submit_entry_command(id, &verb, act).await
}

async fn get_event_stream<H: Coordinator + 'static>(
    State(shared): State<Arc<RouteState<H>>>,
    headers: HeaderMap,
) -> Response {
    let Ok(slot) = shared.listeners.clone().try_acquire_owned() else {
        return (
            StatusCode::SERVICE_UNAVAILABLE,
            [("retry-after", "5")],
            "Too many dashboard pages are open. Close one.\n",
        )
            .into_response();
    };
    let seen = headers
        .get("last-event-id")
        .and_then(|id| id.to_str().ok())
        .and_then(|id| id.parse().ok());
    let stream = stream_feed_updates(shared.feed.clone(), seen, shared.closing.clone(), slot);
    Sse::new(stream)
        .keep_alive(KeepAlive::new().interval(Duration::from_secs(15)))
        .into_response()
}

struct EventStreamState {
    feed: Arc<SnapshotFeed>,
    seen: Option<u64>,
    changed: watch::Receiver<u64>,
    closing: watch::Receiver<bool>,
    _slot: OwnedSemaphorePermit,
}

/// Streams the snapshot (or the changes that the page missed) and then each new change. The stream
/// ends when the server shuts down.
fn stream_feed_updates(
    feed: Arc<SnapshotFeed>,
    seen: Option<u64>,
    closing: watch::Receiver<bool>,
    slot: OwnedSemaphorePermit,
) -> impl Stream<Item = Result<Event, Infallible>> {
    let changed = feed.watch();
    let follower = EventStreamState {
        feed,
        seen,
        changed,
        closing,
        _slot: slot,
    };
    stream::unfold(follower, |mut f| async move {
        loop {
            if *f.closing.borrow() {
                return None;
            }
            f.changed.borrow_and_update();
            let events = match f.feed.updates_since(f.seen) {
                FeedUpdate::Whole(number, snapshot) => {
                    f.seen = Some(number);
                    let data = serde_json::to_string(snapshot.as_ref()).unwrap_or_default();
                    vec![Ok(Event::default()
                        .retry(RECONNECT_DELAY)
                        .event("snapshot")
                        .id(number.to_string())
                        .data(data))]
                }
                FeedUpdate::Changes(changes) => {
                    f.seen = changes.last().map(|(number, _)| *number).or(f.seen);
                    changes
                        .into_iter()
                        .map(|(number, json)| {
                            Ok(Event::default()
                                .event("delta")
                                .id(number.to_string())
                                .data(&*json))
                        })
                        .collect()
                }
            };
            if !events.is_empty() {
                return Some((stream::iter(events), f));
            }
            let gone = tokio::select! {
                changed = f.changed.changed() => changed.is_err(),
                closing = f.closing.changed() => closing.is_err(),
            };
            if gone {
                return None;
            }
        }
    })
    .flatten()
}
