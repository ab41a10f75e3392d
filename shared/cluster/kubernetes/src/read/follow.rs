//! Lists each kind of a cluster's objects once, page by page, and then watches it for changes.

use crate::client::api::{ListPage, PAGES_MAX, percent_encode};
use crate::client::error::{CallKind, RequestError};
use crate::{ApiObjects, VersionedStore as _};
use futures::StreamExt as _;
use kube::core::WatchEvent;
use picket_core::ports::PortError;
use picket_core::redact::Redacted;
use picket_core::retry::Backoff;
use picket_inventory::{InventoryUpdate, Kind, KindAccess, NamespacedName, key_of};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The requested length of a watch. A quiet cluster may send nothing for hours, not even bookmarks,
/// so the end of the watch proves that the server is alive. The next watch continues from there.
const WATCH_DURATION: Duration = Duration::from_secs(240);
/// The length of a watch that is otherwise short, while the cluster is idle.
const IDLE_WATCH_DURATION: Duration = Duration::from_secs(120);
/// A proxy may cut a quiet connection that is this old, although the server is well.
const CUT_BY_PROXY_AFTER: Duration = Duration::from_secs(25);
/// After this many early ends in a row, a watch counts as lost.
const EARLY_ENDS_MAX: u32 = 4;
/// The maximum length of the first watch after a failure.
const PROBE_WATCH_DURATION: Duration = Duration::from_secs(10);
/// How much longer than requested a watch may stay open and silent before it counts as dead.
const WATCH_END_GRACE: Duration = Duration::from_secs(3);
/// The time between two lists if watches are not allowed.
const LIST_INTERVAL: Duration = Duration::from_secs(30);
/// The time between two lists of a kind whose objects are read one by one.
const REPORT_LIST_INTERVAL: Duration = Duration::from_secs(300);
/// The time between two attempts if the credentials do not allow a kind. An administrator may grant
/// the permission meanwhile.
const ACCESS_RETRY_INTERVAL: Duration = Duration::from_secs(120);
const BACKOFF: Backoff = Backoff {
    first_ms: 500,
    max_ms: 30_000,
};

/// Lists and watches the objects of one cluster, in some namespaces or in all.
#[derive(Clone)]
pub struct ClusterWatcher {
    objects: ApiObjects,
    namespaces: Vec<String>,
    /// The namespaces whose ConfigMaps are read with their content.
    config_map_namespaces: BTreeSet<String>,
    /// The requested length of a watch.
    watch_duration: Duration,
    /// How much longer than requested a watch may be silent.
    end_grace: Duration,
    is_idle: Option<watch::Receiver<bool>>,
}

/// The reason why a watch ended.
enum WatchEnd {
    /// The server no longer keeps the changes since that version, so the kind must be listed again.
    Expired,
    /// The credentials do not allow watches.
    NotAllowed,
    /// The receiver of the updates is gone.
    ReceiverClosed,
}

/// How one request for a watch ended.
enum StreamEnd {
    Closed,
    /// The cluster is no longer idle.
    Interrupted,
    Failed(String),
}

impl ClusterWatcher {
    /// Creates a watcher for these namespaces, or for all if the list is empty.
    #[must_use]
    pub const fn new(objects: ApiObjects, namespaces: Vec<String>) -> Self {
        Self {
            objects,
            namespaces,
            config_map_namespaces: BTreeSet::new(),
            watch_duration: WATCH_DURATION,
            end_grace: WATCH_END_GRACE,
            is_idle: None,
        }
    }

    /// Sets the length of the watches. A dead watch is detected soon after this time.
    #[must_use]
    pub const fn with_watch_duration(mut self, length: Duration) -> Self {
        self.watch_duration = length;
        self
    }

    /// Uses long watches while `is_idle` is true, and ends them when it turns false.
    pub(crate) fn with_idle_switch(mut self, is_idle: watch::Receiver<bool>) -> Self {
        self.is_idle = Some(is_idle);
        self
    }

    /// Reads the content of the ConfigMaps in these namespaces. Elsewhere it reads only metadata.
    #[must_use]
    pub fn with_config_map_content(mut self, namespaces: BTreeSet<String>) -> Self {
        self.config_map_namespaces = namespaces;
        self
    }

    /// Watches these kinds until the receiver or the returned set of tasks is dropped.
    #[must_use]
    pub fn start(&self, kinds: &[Kind], updates: &mpsc::Sender<InventoryUpdate>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for kind in kinds {
            let mut with_content = self.config_map_namespaces.clone();
            with_content.retain(|_| *kind == Kind::ConfigMap);
            let mut namespaces = self.allowed_namespaces(*kind);
            if self.namespaces.is_empty() {
                namespaces.extend(with_content.iter().cloned().map(Some));
            }
            for namespace in namespaces {
                let mut objects = self.objects.clone();
                objects.reads_content = namespace
                    .as_ref()
                    .is_some_and(|it| with_content.contains(it));
                let mut left_out = with_content.clone();
                left_out.retain(|_| namespace.is_none());
                let one = KindWatcher {
                    objects,
                    left_out,
                    kind: *kind,
                    namespace,
                    updates: updates.clone(),
                    watch_duration: self.watch_duration,
                    end_grace: self.end_grace,
                    is_idle: self.is_idle.clone(),
                    fetched: BTreeMap::new(),
                };
                tasks.spawn(one.run());
            }
        }
        tasks
    }

    fn allowed_namespaces(&self, kind: Kind) -> Vec<Option<String>> {
        if self.namespaces.is_empty() || !kind.is_namespaced() {
            vec![None]
        } else {
            self.namespaces.iter().cloned().map(Some).collect()
        }
    }
}

/// Lists and watches one kind in one namespace, or in all.
struct KindWatcher {
    objects: ApiObjects,
    kind: Kind,
    namespace: Option<String>,
    /// The namespaces that have a watcher of their own.
    left_out: BTreeSet<String>,
    updates: mpsc::Sender<InventoryUpdate>,
    watch_duration: Duration,
    end_grace: Duration,
    is_idle: Option<watch::Receiver<bool>>,
    /// The uid and version of each object that was read on its own.
    fetched: BTreeMap<NamespacedName, [Value; 2]>,
}

impl KindWatcher {
    async fn run(mut self) {
        let mut failures = 0;
        // An error means that the receiver of the updates is gone.
        while let Ok(pause) = self.list_and_watch(&mut failures).await {
            tokio::time::sleep(pause).await;
        }
    }

    /// Lists the kind and then watches it until the list must be repeated. Returns the pause before
    /// that.
    async fn list_and_watch(&mut self, failures: &mut u32) -> Result<Duration, WatchEnd> {
        let version = match self.list().await? {
            Ok(version) => version,
            Err(error) => return self.handle_list_error(&error, failures).await,
        };
        *failures = 0;
        if self.kind.is_listed_without_spec() {
            self.report_access(KindAccess::Listed).await?;
            return Ok(REPORT_LIST_INTERVAL);
        }
        self.report_access(KindAccess::Watched).await?;
        match self.watch(version).await {
            WatchEnd::Expired => Ok(Duration::ZERO),
            WatchEnd::NotAllowed => {
                self.report_access(KindAccess::Listed).await?;
                Ok(LIST_INTERVAL)
            }
            WatchEnd::ReceiverClosed => Err(WatchEnd::ReceiverClosed),
        }
    }

    async fn send(&self, mut update: InventoryUpdate) -> Result<(), WatchEnd> {
        match &mut update {
            InventoryUpdate::Put { objects, .. } if !self.left_out.is_empty() => {
                objects.retain(|it| key_of(it).is_none_or(|key| !self.left_out.contains(&key.0)));
            }
            InventoryUpdate::Removed { key, .. } if self.left_out.contains(&key.0) => return Ok(()),
            _ => {}
        }
        self.updates
            .send(update)
            .await
            .map_err(|_| WatchEnd::ReceiverClosed)
    }

    async fn report_up_to_date(&self, as_of: Instant) -> Result<(), WatchEnd> {
        self.send(InventoryUpdate::Current {
            kind: self.kind,
            namespace: self.namespace.clone(),
            as_of: as_of.into_std(),
        })
        .await
    }

    async fn report_access(&self, access: KindAccess) -> Result<(), WatchEnd> {
        self.send(InventoryUpdate::Access {
            kind: self.kind,
            namespace: self.namespace.clone(),
            access,
        })
        .await
    }

    async fn handle_list_error(
        &mut self,
        error: &PortError,
        failures: &mut u32,
    ) -> Result<Duration, WatchEnd> {
        // The API server checks permissions first, so it also refuses the kinds of add-ons that are
        // not installed.
        let is_absent = match error {
            PortError::NotFound { .. } => true,
            PortError::Refused { .. } => matches!(self.objects.serves(self.kind).await, Ok(false)),
            _ => false,
        };
        match error {
            _ if is_absent => {
                self.fetched.clear();
                self.send(InventoryUpdate::EndOfList {
                    kind: self.kind,
                    namespace: self.namespace.clone(),
                    listed: BTreeSet::new(),
                })
                .await?;
                self.report_access(KindAccess::NotServed).await?;
                Ok(ACCESS_RETRY_INTERVAL)
            }
            PortError::Refused { .. } => {
                self.report_access(KindAccess::Refused).await?;
                Ok(ACCESS_RETRY_INTERVAL)
            }
            _ => {
                self.report_access(KindAccess::Lost {
                    why: error.to_string(),
                })
                .await?;
                Ok(next_backoff(failures))
            }
        }
    }

    /// Reads the whole list, page by page, and returns its version.
    async fn list(&mut self) -> Result<Result<String, PortError>, WatchEnd> {
        let mut listed: BTreeSet<NamespacedName> = BTreeSet::new();
        let mut next = None;
        let begun = Instant::now();
        for _ in 0..PAGES_MAX {
            let ListPage {
                items,
                version,
                next: more,
            } = match self
                .objects
                .list_page(self.kind, self.namespace.as_deref(), next.as_deref())
                .await
            {
                Ok(page) => page,
                Err(error) => return Ok(Err(error)),
            };
            listed.extend(items.iter().filter_map(key_of));
            if !self.kind.is_listed_without_spec() {
                self.send(InventoryUpdate::Put {
                    kind: self.kind,
                    objects: items,
                })
                .await?;
            } else if let Err(error) = self.fetch_changed(items).await? {
                return Ok(Err(error));
            }
            if more.is_none() {
                self.fetched.retain(|key, _| listed.contains(key));
                self.send(InventoryUpdate::EndOfList {
                    kind: self.kind,
                    namespace: self.namespace.clone(),
                    listed,
                })
                .await?;
                self.report_up_to_date(begun).await?;
                return Ok(Ok(version));
            }
            next = more;
        }
        // Return `Unavailable`, because the caller would report `Refused` as a missing permission.
        Ok(Err(PortError::Unavailable {
            what: format!("list of {}", self.kind.plural()),
            why: format!(
                "it has more than {PAGES_MAX} pages; read fewer namespaces, or check that proxies \
                 pass the `continue` parameter to the API server"
            ),
        }))
    }

    /// Reads and sends each listed object that is new or has changed.
    async fn fetch_changed(
        &mut self,
        items: Vec<Value>,
    ) -> Result<Result<(), PortError>, WatchEnd> {
        let kind = self.kind;
        for item in items {
            let Some(key) = key_of(&item) else { continue };
            let version = ["uid", "resourceVersion"].map(|name| item["metadata"][name].clone());
            if !version[1].is_null() && self.fetched.get(&key) == Some(&version) {
                continue;
            }
            let collection = kind.collection_path(Some(&percent_encode(&key.0)));
            let path = format!("{collection}/{}", percent_encode(&key.1));
            let (what, json) = (
                format!("{} {}/{}", kind.as_str(), key.0, key.1),
                "application/json",
            );
            let read = self
                .objects
                .call(what, CallKind::Read, "GET", path, json, Vec::new());
            match read.await {
                Ok(object) => {
                    let objects = vec![object];
                    self.send(InventoryUpdate::Put { kind, objects }).await?;
                    self.fetched.insert(key, version);
                }
                Err(PortError::NotFound { .. }) => {
                    self.fetched.remove(&key);
                    self.send(InventoryUpdate::Removed { kind, key }).await?;
                }
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(()))
    }

    async fn watch(&self, mut version: String) -> WatchEnd {
        let (mut failures, mut early_ends) = (0, 0);
        loop {
            let is_troubled = failures + early_ends > 0;
            let idle = self
                .is_idle
                .clone()
                .filter(|is_idle| *is_idle.borrow() && !is_troubled);
            let length = match idle {
                Some(_) => IDLE_WATCH_DURATION,
                // A shorter watch shows soon whether the server responds again.
                None if is_troubled => self.watch_duration.min(PROBE_WATCH_DURATION),
                None => self.watch_duration,
            };
            let (requested_at, namespace) = (Instant::now(), self.namespace.as_deref());
            let end = match self
                .objects
                .watch(self.kind, namespace, &version, length)
                .await
            {
                Ok(events) => {
                    let silence = length.saturating_add(self.end_grace);
                    match self
                        .process_events(events, silence, idle, &mut version, &mut failures)
                        .await
                    {
                        Ok(end) => end,
                        Err(ended) => return ended,
                    }
                }
                Err(RequestError::Status { code: 410, .. }) => return WatchEnd::Expired,
                Err(RequestError::Status {
                    code: 403 | 405, ..
                }) => return WatchEnd::NotAllowed,
                Err(error) => StreamEnd::Failed(error.to_string()),
            };
            let lasted = requested_at.elapsed();
            let reported = match end {
                StreamEnd::Interrupted => Ok(()),
                // The end of the stream may arrive late, so the data is current only as of the
                // planned end.
                StreamEnd::Closed if lasted >= length => {
                    early_ends = 0;
                    let recovered = self.report_recovery(&mut failures).await;
                    recovered.and(self.report_up_to_date(requested_at + length).await)
                }
                StreamEnd::Failed(why) if lasted < CUT_BY_PROXY_AFTER || lasted >= length => {
                    let reported = self.report_access(KindAccess::Lost { why }).await;
                    tokio::time::sleep(next_backoff(&mut failures)).await;
                    reported
                }
                // The server also ends a watch when it shuts down, and when its reader is slow.
                // Changes may then be missing, so this end proves nothing.
                StreamEnd::Closed | StreamEnd::Failed(_) => {
                    tokio::time::sleep(next_backoff(&mut early_ends)).await;
                    if early_ends < EARLY_ENDS_MAX {
                        continue;
                    }
                    failures += 1;
                    let why = format!("the watches of {} keep ending early", self.kind.plural());
                    self.report_access(KindAccess::Lost { why }).await
                }
            };
            if let Err(ended) = reported {
                return ended;
            }
        }
    }

    /// Reports the watch as restored when it first receives data after a failure. An accepted
    /// request alone does not prove that the server responds.
    async fn report_recovery(&self, failures: &mut u32) -> Result<(), WatchEnd> {
        if std::mem::take(failures) > 0 {
            self.report_access(KindAccess::Watched).await?;
        }
        Ok(())
    }

    /// Processes events until the stream ends, is silent for too long, or `is_idle` turns false.
    async fn process_events(
        &self,
        mut events: crate::client::api::WatchEventStream,
        silence_max: Duration,
        mut is_idle: Option<watch::Receiver<bool>>,
        version: &mut String,
        failures: &mut u32,
    ) -> Result<StreamEnd, WatchEnd> {
        loop {
            let is_needed = async {
                is_idle
                    .as_mut()?
                    .wait_for(|is_idle| !is_idle)
                    .await
                    .ok()
                    .map(drop)
            };
            let next = tokio::select! {
                Some(()) = is_needed => return Ok(StreamEnd::Interrupted),
                next = tokio::time::timeout(silence_max, events.next()) => next,
            };
            let event = match next {
                Err(_) => {
                    let (kind, seconds) = (self.kind.plural(), silence_max.as_secs());
                    return Ok(StreamEnd::Failed(format!(
                        "the watch of {kind} was silent for {seconds} s"
                    )));
                }
                Ok(None) => return Ok(StreamEnd::Closed),
                Ok(Some(Err(error))) => return Ok(StreamEnd::Failed(error.to_string())),
                Ok(Some(Ok(event))) => event,
            };
            if !matches!(event, WatchEvent::Error(_)) {
                self.report_recovery(failures).await?;
            }
            match event {
                WatchEvent::Added(object) | WatchEvent::Modified(object) => {
                    advance_version(version, &object);
                    self.send(InventoryUpdate::Put {
                        kind: self.kind,
                        objects: vec![object],
                    })
                    .await?;
                }
                WatchEvent::Deleted(object) => {
                    advance_version(version, &object);
                    if let Some(key) = key_of(&object) {
                        self.send(InventoryUpdate::Removed {
                            kind: self.kind,
                            key,
                        })
                        .await?;
                    }
                }
                WatchEvent::Bookmark(bookmark) => *version = bookmark.metadata.resource_version,
                WatchEvent::Error(status) if status.code == 410 => return Err(WatchEnd::Expired),
                WatchEvent::Error(status) => {
                    return Ok(StreamEnd::Failed(Redacted::new(&status.message).into()));
                }
            }
        }
    }
}

fn advance_version(version: &mut String, object: &Value) {
    if let Some(newer) = object
        .pointer("/metadata/resourceVersion")
        .and_then(Value::as_str)
    {
        newer.clone_into(version);
    }
}

fn next_backoff(failures: &mut u32) -> Duration {
    *failures += 1;
    BACKOFF.delay(*failures, rand::random())
}

#[cfg(test)]
#[path = "follow_tests.rs"]
mod tests;
