//! Serves watches as one JSON line per change. A watch ends when the client disconnects, it times
//! out, or its resource version expires.

use super::page;
use super::resource::ResourcePath;
use super::selector::Selector;
use super::server::{QueryParameters, Server, parse_selector};
use super::status::Status;
use crate::store::{ChangeType, ObjectKey, StoreEvent};
use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use axum::response::Response;
use serde_json::{Value, json};
use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::Instant;

/// A watch without `timeoutSeconds` ends after this long, as in the real server.
const DEFAULT_WATCH_TIMEOUT_S: u64 = 1800;
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// The last bookmark comes this long before the end of a watch.
const BOOKMARK_BEFORE_END: Duration = Duration::from_secs(2);

struct Watch {
    server: Server,
    changed: tokio::sync::watch::Receiver<u64>,
    api_version: String,
    kind: &'static str,
    namespace: Option<String>,
    selector: Selector,
    /// The last resource version that was processed.
    last_version: u64,
    /// Whether each known object matched the selector at its last change.
    matched: HashMap<ObjectKey, bool>,
    lines: VecDeque<Bytes>,
    ends_at: Instant,
    ended: bool,
    /// `None` when the client wants no bookmarks.
    bookmark_at: Option<Instant>,
    only_metadata: bool,
}

pub(super) fn start(
    server: &Server,
    place: &ResourcePath,
    parameters: &QueryParameters,
    headers: &HeaderMap,
) -> Result<Response, Status> {
    let number = |key: &str| match parameters.get(key).map(String::as_str) {
        None | Some("") => Ok(None),
        Some(text) => text
            .parse::<u64>()
            .map(Some)
            .map_err(|_| Status::bad_request(format!("{key}: Invalid value: \"{text}\""))),
    };
    let (from, timeout_s) = (
        number("resourceVersion")?.unwrap_or(0),
        number("timeoutSeconds")?.unwrap_or(DEFAULT_WATCH_TIMEOUT_S),
    );
    let wants_bookmarks = matches!(
        parameters.get("allowWatchBookmarks").map(String::as_str),
        Some("true" | "1")
    );
    let ends_at = Instant::now() + Duration::from_secs(timeout_s.min(DEFAULT_WATCH_TIMEOUT_S));
    let cluster = server.lock();
    let store = &cluster.store;
    let mut watch = Watch {
        server: server.clone(),
        changed: store.subscribe(),
        api_version: place.resource.api_version(),
        kind: place.resource.kind,
        namespace: place.namespace.clone(),
        selector: parse_selector(parameters)?,
        last_version: from,
        matched: HashMap::new(),
        lines: VecDeque::new(),
        ends_at,
        ended: false,
        bookmark_at: wants_bookmarks.then(|| next_bookmark_time(ends_at)),
        only_metadata: page::wants_metadata(headers),
    };
    if from == 0 {
        // A watch without a version starts with all existing objects.
        for object in store.list(&watch.api_version, watch.kind, watch.namespace.as_deref()) {
            let matches = watch.selector.matches(&object);
            if let Some(key) = ObjectKey::from_object(&object) {
                watch.matched.insert(key, matches);
            }
            if matches {
                watch.queue_event("ADDED", &object);
            }
        }
        watch.last_version = store.revision();
    }
    drop(cluster);
    let stream = futures::stream::unfold(watch, |mut watch| async move {
        let line = watch.next().await?;
        Some((Ok::<_, Infallible>(line), watch))
    });
    let response = Response::builder()
        .header("content-type", "application/json")
        .body(Body::from_stream(stream));
    response.map_err(|e| Status::bad_request(e.to_string()))
}

impl Watch {
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(line) = self.lines.pop_front() {
                return Some(line);
            }
            if self.server.faults.watches_are_stalled() {
                return std::future::pending().await;
            }
            if self.ended {
                return None;
            }
            // Clear the notification before reading the store, so that a concurrent change wakes
            // the watch again.
            self.changed.borrow_and_update();
            self.read_changes();
            if !self.lines.is_empty() {
                continue;
            }
            let until = self
                .bookmark_at
                .map_or(self.ends_at, |at| at.min(self.ends_at));
            match tokio::time::timeout_at(until, self.changed.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => self.ended = true, // The cluster is gone.
                Err(_) if until == self.ends_at => self.ended = true,
                Err(_) => self.queue_bookmark(),
            }
        }
    }

    /// Queues a bookmark with the last processed version.
    fn queue_bookmark(&mut self) {
        if self.bookmark_at.is_none() {
            return;
        }
        self.bookmark_at = Some(next_bookmark_time(self.ends_at));
        let last_version = json!({"kind": self.kind, "apiVersion": self.api_version, "metadata": {"resourceVersion": self.last_version.to_string()}});
        self.lines.push_back(event_line("BOOKMARK", &last_version));
    }

    fn queue_event(&mut self, event_type: &str, object: &Value) {
        self.lines.push_back(if self.only_metadata {
            event_line(event_type, &page::to_partial_metadata(object))
        } else {
            event_line(event_type, object)
        });
    }

    fn read_changes(&mut self) {
        let events = self.server.lock().store.events_after(self.last_version);
        match events {
            Ok(events) => {
                for event in events {
                    self.last_version = event.resource_version;
                    self.process_change(&event);
                }
            }
            Err(error) => {
                self.lines.push_back(event_line(
                    "ERROR",
                    &Status::expired(error.to_string()).body(),
                ));
                self.ended = true;
            }
        }
    }

    fn process_change(&mut self, event: &StoreEvent) {
        let key = &event.key;
        if key.api_version != self.api_version
            || key.kind != self.kind
            || self.namespace.as_ref().is_some_and(|n| *n != key.namespace)
        {
            return;
        }
        let matches = self.selector.matches(&event.object);
        let was = self.matched.get(key).copied();
        let event_type = match (event.change, matches, was) {
            (ChangeType::Deleted, _, Some(false))
            | (ChangeType::Added, false, _)
            | (_, false, Some(false)) => None,
            (ChangeType::Deleted, ..) => Some("DELETED"),
            // The object does not match now and may have matched before the watch began. Clients
            // ignore deletions of unknown objects.
            (ChangeType::Modified, false, _) => Some("DELETED"),
            (ChangeType::Modified, true, Some(false)) => Some("ADDED"),
            (change, true, _) => Some(change.as_str()),
        };
        if event.change == ChangeType::Deleted {
            self.matched.remove(key);
        } else {
            self.matched.insert(key.clone(), matches);
        }
        if let Some(event_type) = event_type {
            self.queue_event(event_type, &event.object);
        }
    }
}

/// Returns when to send the next bookmark: in one minute, or shortly before the watch ends if that
/// is earlier. After the last bookmark, returns the end of the watch.
fn next_bookmark_time(ends_at: Instant) -> Instant {
    let now = Instant::now();
    let last = ends_at
        .checked_sub(BOOKMARK_BEFORE_END)
        .filter(|last| *last > now)
        .unwrap_or(ends_at);
    last.min(now + BOOKMARK_INTERVAL)
}

fn event_line(event_type: &str, object: &Value) -> Bytes {
    let mut text = json!({"type": event_type, "object": object}).to_string();
    text.push('\n');
    Bytes::from(text)
}
