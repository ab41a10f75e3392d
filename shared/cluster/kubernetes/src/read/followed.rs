//! Reads a cluster through watches, so the cost of a read depends on the number of changes and not
//! on the size of the cluster.

mod live;
mod mirror;
mod operators;
mod pod_logs;
mod reduced;
mod sealing;

use super::guard;
use super::last_lines::LastLogLines;
use super::namespace::NamespaceObjects;
use super::reader::ServiceState;
use super::usage;
use crate::client::objects::Kind;
use crate::{ApiObjects, ClusterWatcher, KubernetesReader};
use mirror::{ClusterMirror, SyncState};
use operators::OperatorObjects;
use picket_core::blind_spot::BlindSpot;
use picket_core::change::{NoRestore, ObjectChange, Suspect};
use picket_core::cluster_problem::{ClusterProblem, FailureSigns};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::outcome::Receipt;
use picket_core::pod_inspection::PodInspection;
use picket_core::ports::{ClusterReader, PortError, PortResult};
use picket_core::signal::SignalBatch;
use picket_core::time::{Clock, Timestamp};
use picket_core::workload_names::WorkloadNames;
use picket_inventory::activity::{ActivitySource, Occurrence};
use picket_inventory::published::ObjectSource;
use picket_inventory::suspects::{FailingWorkload, Restore};
use picket_inventory::{
    History, Inventory, InventoryUpdate, ListedProblem, ProblemTracker, Serving,
};
use reduced::{ReducedObjects, WatchedObjects};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};

/// The duration of each watch on the kinds that `ServiceFacts` are computed from, unless the cluster
/// is idle. The end of a watch shows that no change was missed until then. The coordinator grants a claim only on data
/// that is at most 10 s old, so this leaves time for the pause between two reads and for a leader
/// election.
const WATCH_DURATION: Duration = Duration::from_secs(4);
/// The maximum number of queued updates. A page of a list is one update and takes several
/// megabytes.
const QUEUED_UPDATES_MAX: usize = 2;
/// The timeout for the first list of all kinds. Even the largest clusters need less.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the Kubernetes kinds that `ServiceFacts` are computed from.
fn kinds_needed_for_service_facts() -> impl Iterator<Item = Kind> {
    NamespaceObjects::KINDS
        .into_iter()
        .chain(guard::DEPENDENCY_KINDS)
}

/// Returns true if the observer watches this kind whether or not a check asks for it.
fn is_always_watched(kind: Kind) -> bool {
    Inventory::watched_kinds().contains(&kind)
        || kinds_needed_for_service_facts().any(|own| own == kind)
}

impl KubernetesReader {
    /// Returns the missing permissions for watches. Without them, the observer must list the whole
    /// cluster each time it reads it.
    ///
    /// # Errors
    /// Returns an error if the server does not answer.
    pub async fn missing_watch_permissions(&self) -> PortResult<Vec<String>> {
        let mut missing = Vec::new();
        for kind in
            kinds_needed_for_service_facts().filter(|kind| !NamespaceObjects::is_optional(*kind))
        {
            if !self.objects().may_watch(kind).await? {
                missing.push(format!("watch {}", kind.plural()));
            }
        }
        Ok(missing)
    }
}

/// Reads a cluster through watches, or through lists if the credentials do not allow watches.
pub struct WatchingReader {
    lists: KubernetesReader,
    mirror: Arc<Mutex<ClusterMirror>>,
    objects: Arc<WatchedObjects>,
    changed: watch::Receiver<()>,
    is_idle: watch::Sender<bool>,
    /// The age in ms of the oldest watch data that the last `read` call used.
    unseen_ms: AtomicI64,
    speed: f64,
    problem_state: tokio::sync::Mutex<ProblemState>,
    tasks: JoinSet<()>,
}

/// Passes changes to a [`WatchingReader`] that opens no watches.
pub struct ChangeSink(Arc<Mutex<ClusterMirror>>, Arc<ReducedObjects>);

impl ChangeSink {
    /// Processes a change. Call this in the order in which the API server made the changes.
    pub fn apply_update(&self, update: InventoryUpdate) {
        self.1.apply_update(&update);
        lock_mirror(&self.0).apply_update(update);
    }
}

/// The history of a [`WatchingReader`].
#[derive(Clone)]
pub struct SharedHistory(Arc<Mutex<ClusterMirror>>);

impl SharedHistory {
    /// Calls [`History::save`]. The reader waits meanwhile.
    ///
    /// # Errors
    /// Returns the error of `out`.
    pub fn save(&self, out: impl std::io::Write) -> std::io::Result<()> {
        lock_mirror(&self.0).history().save(out)
    }
}

impl ActivitySource for SharedHistory {
    fn activity_since(&self, since: Timestamp) -> Vec<Occurrence> {
        lock_mirror(&self.0).inventory().activity_since(since)
    }

    fn changes_since(&self, namespace: &str, since: Timestamp) -> Vec<ObjectChange> {
        let mirror = lock_mirror(&self.0);
        let changes = mirror.history().changes_in(namespace).iter();
        changes.filter(|one| one.at >= since).cloned().collect()
    }

    fn config_maps_of(&self, workload: &ServiceId) -> BTreeSet<String> {
        lock_mirror(&self.0).inventory().config_maps_of(workload)
    }

    fn follow_good_states(
        &self,
        workloads: &[(&ServiceId, Serving)],
        now: Timestamp,
    ) -> Vec<Result<Restore, NoRestore>> {
        lock_mirror(&self.0).follow_good_states(workloads, now)
    }
}

#[derive(Default)]
struct ProblemState {
    listing: ProblemTracker,
    last_lines: LastLogLines,
    operators: OperatorObjects,
    /// The background task that reads container logs. Requests for logs of an unreachable node last
    /// until their timeout, and must not delay the reports to the coordinator.
    reading: Option<JoinHandle<LastLogLines>>,
}

impl ProblemState {
    /// Stores the lines that were read since the last call, and starts to read the missing ones.
    async fn refresh_last_log_lines(&mut self, objects: &ApiObjects) {
        if let Some(reading) = self.reading.take_if(|reading| reading.is_finished())
            && let Ok(lines) = reading.await
        {
            self.last_lines = lines;
        }
        if self.reading.is_none() {
            let (mut lines, objects) = (self.last_lines.clone(), objects.clone());
            let listed: Vec<ListedProblem> = self
                .listing
                .current_problems()
                .into_iter()
                .cloned()
                .collect();
            self.reading = Some(tokio::spawn(async move {
                lines
                    .update(&objects, &listed.iter().collect::<Vec<_>>())
                    .await;
                lines
            }));
        }
    }
}

impl WatchingReader {
    /// Creates the reader and starts its watches. Call this inside a tokio runtime.
    #[must_use]
    pub fn new(lists: KubernetesReader) -> Self {
        Self::with_history(lists, History::default(), None, 1.0)
    }

    /// Like [`Self::new`], and continues `history`. Without a clock, a change for which the API has
    /// no time gets that of the last search for problems. `speed` says how much faster than real time
    /// the clock runs, as in the demo.
    #[must_use]
    pub fn with_history(
        lists: KubernetesReader,
        history: History,
        clock: Option<Clock>,
        speed: f64,
    ) -> Self {
        let (sender, mut updates) = mpsc::channel(QUEUED_UPDATES_MAX);
        let (notify, changed) = watch::channel(());
        let mirror = Arc::new(Mutex::new(ClusterMirror::of(&lists)));
        let follower =
            ClusterWatcher::new(lists.objects().clone(), lists.allowed_namespaces().to_vec())
                .with_config_map_content(history.config_map_namespaces.clone());
        lock_mirror(&mirror).continue_history(history, clock);
        let facts: Vec<Kind> = kinds_needed_for_service_facts().collect();
        let problem_kinds: Vec<Kind> = Inventory::watched_kinds()
            .into_iter()
            .filter(|kind| !facts.contains(kind))
            .collect();
        let is_idle = watch::Sender::new(false);
        // The API takes whole seconds.
        let watch_s = WATCH_DURATION.div_f64(speed).as_secs().max(1);
        let mut tasks = follower
            .clone()
            .with_idle_switch(is_idle.subscribe())
            .with_watch_duration(Duration::from_secs(watch_s))
            .start(&facts, &sender);
        let mut others = follower.start(&problem_kinds, &sender);
        drop(sender);
        // The other watches end with this task, and therefore with the reader.
        tasks.spawn(async move { while others.join_next().await.is_some() {} });
        let reduced = Arc::new(ReducedObjects::new(lists.allowed_namespaces()));
        let changes = ChangeSink(mirror.clone(), reduced.clone());
        tasks.spawn(async move {
            while let Some(update) = updates.recv().await {
                changes.apply_update(update);
                // Sending fails if no reader is waiting, which is no problem.
                _ = notify.send(());
            }
        });
        Self {
            lists,
            mirror,
            objects: Arc::new(WatchedObjects::new(reduced, Some(follower))),
            changed,
            is_idle,
            unseen_ms: AtomicI64::new(0),
            speed,
            problem_state: tokio::sync::Mutex::default(),
            tasks,
        }
    }

    /// Creates a reader that opens no watches and receives changes only through the returned
    /// [`ChangeSink`]. Simulations with a virtual clock use it, because events of real watches
    /// would arrive at arbitrary times.
    #[must_use]
    pub fn without_watches(lists: KubernetesReader) -> (Self, ChangeSink) {
        let mirror = Arc::new(Mutex::new(ClusterMirror::of(&lists)));
        let (_, changed) = watch::channel(());
        let reduced = Arc::new(ReducedObjects::new(lists.allowed_namespaces()));
        let changes = ChangeSink(mirror.clone(), reduced.clone());
        let problem_state = tokio::sync::Mutex::default();
        (
            Self {
                lists,
                mirror,
                objects: Arc::new(WatchedObjects::new(reduced, None)),
                changed,
                is_idle: watch::Sender::new(false),
                unseen_ms: AtomicI64::new(0),
                speed: 1.0,
                problem_state,
                tasks: JoinSet::new(),
            },
            changes,
        )
    }

    /// Returns the source of the objects that checks read.
    #[must_use]
    pub fn object_source(&self) -> Arc<dyn ObjectSource> {
        self.objects.clone()
    }

    #[must_use]
    pub fn history(&self) -> SharedHistory {
        SharedHistory(self.mirror.clone())
    }

    /// Waits until every kind that `ServiceFacts` need was listed once or is known to be
    /// inaccessible.
    async fn wait_for_sync(&self) -> SyncState {
        let mut changed = self.changed.clone();
        let wait = async {
            loop {
                changed.borrow_and_update();
                let state = lock_mirror(&self.mirror).sync_state();
                match state {
                    SyncState::Syncing if changed.changed().await.is_ok() => {}
                    state => return state,
                }
            }
        };
        tokio::time::timeout(INITIAL_SYNC_TIMEOUT, wait)
            .await
            .unwrap_or(SyncState::Syncing)
    }

    /// Sets the functions that find the cluster's problems. Without any, the problems are unknown.
    #[must_use]
    pub fn with_problem_finders(self, finders: Vec<picket_inventory::FindProblems>) -> Self {
        lock_mirror(&self.mirror).problem_finders = finders;
        self
    }

    fn to_cluster_problem(
        &self,
        listed: &ListedProblem,
        last_lines: &LastLogLines,
        now: Timestamp,
    ) -> ClusterProblem {
        let problem = &listed.problem;
        let affected = problem.affected.iter();
        let mut facts = problem.to_facts(last_lines.for_workload(&problem.workload));
        facts.has_ended = listed.last_seen < now;
        ClusterProblem {
            affected: affected
                .map(|id| id.to_service_id(self.lists.cluster()))
                .collect(),
            workload: problem.workload.to_service_id(self.lists.cluster()),
            reason: problem.reason.to_string(),
            symptom: problem.reason.symptom(),
            impact: problem.impact,
            summary: problem.summary.clone(),
            evidence: problem.evidence.clone(),
            next_step: problem.next_step.clone(),
            since: problem.since,
            was_there_before: listed.was_there_before,
            has_ended: facts.has_ended,
            facts: Some(Box::new(facts)),
        }
    }
}

impl ClusterReader for WatchingReader {
    async fn read(
        &self,
        reserved: &BTreeMap<EntryId, u32>,
        targets: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<ServiceState>> {
        let what = || "the cluster's API".to_owned();
        match self.wait_for_sync().await {
            SyncState::Followed => {}
            SyncState::ListOnly => {
                self.unseen_ms.store(0, Ordering::Relaxed);
                let mut services = self.lists.read(reserved, targets).await?;
                lock_mirror(&self.mirror).add_jobs_and_wiring(&mut services);
                return Ok(services);
            }
            SyncState::Syncing => return Err(PortError::Timeout { what: what() }),
            SyncState::Lost(why) => return Err(PortError::Unavailable { what: what(), why }),
        }
        let mut direct = BTreeMap::new();
        for namespace in targets
            .iter()
            .map(|target| target.namespace.as_str())
            .collect::<BTreeSet<_>>()
        {
            direct.insert(
                namespace.to_owned(),
                self.lists
                    .read_namespaces(Some(namespace))
                    .await?
                    .remove(namespace)
                    .unwrap_or_default(),
            );
        }
        let mut mirror = lock_mirror(&self.mirror);
        let unseen = mirror.staleness().mul_f64(self.speed);
        let unseen_ms = i64::try_from(unseen.as_millis()).unwrap_or(i64::MAX);
        self.unseen_ms.store(unseen_ms, Ordering::Relaxed);
        Ok(mirror.services(&self.lists, &direct, reserved))
    }

    fn set_idle(&self, is_idle: bool) {
        self.is_idle
            .send_if_modified(|was| std::mem::replace(was, is_idle) != is_idle);
    }

    fn blind_spots(&self) -> Vec<BlindSpot> {
        lock_mirror(&self.mirror).blind_spots()
    }

    fn staleness_ms(&self) -> i64 {
        self.unseen_ms.load(Ordering::Relaxed)
    }

    async fn problems(&self, now: Timestamp) -> Option<Vec<ClusterProblem>> {
        let found = lock_mirror(&self.mirror).problems(now)?;
        let mut problem_state = self.problem_state.lock().await;
        problem_state.listing.update(found, now);
        problem_state.listing.end_in(&self.deleted_namespaces(now));
        if self.lists.quotes_output {
            problem_state
                .refresh_last_log_lines(self.lists.objects())
                .await;
        }
        Some(
            problem_state
                .listing
                .current_problems()
                .into_iter()
                .map(|listed| self.to_cluster_problem(listed, &problem_state.last_lines, now))
                .collect(),
        )
    }

    async fn suspects(&self, signs: &FailureSigns) -> Vec<Suspect> {
        let mut problem_state = self.problem_state.lock().await;
        let reason = signs.reason.as_deref();
        let failing = FailingWorkload {
            workload: signs.workload.clone(),
            since: signs.since,
            reason: reason.and_then(|name| problem_state.listing.reason_named(name)),
            symptoms: signs.symptoms.clone(),
            callees: signs.callees.clone(),
            hosts: signs.hosts.clone(),
            callers: signs.callers.clone(),
        };
        let mut suspects = lock_mirror(&self.mirror).suspects(&failing);
        let objects = self.lists.objects();
        problem_state.operators.refine(objects, &mut suspects);
        suspects
    }

    fn deleted_namespaces(&self, now: Timestamp) -> BTreeSet<String> {
        lock_mirror(&self.mirror).history().deleted_namespaces(now)
    }

    fn names(&self) -> Option<Vec<WorkloadNames>> {
        lock_mirror(&self.mirror).workload_names(self.lists.cluster())
    }

    async fn usage(&self) -> Vec<SignalBatch> {
        let namespaces = self.lists.allowed_namespaces();
        let answers = self.lists.objects().read_pod_metrics(namespaces).await;
        // Many clusters have no metrics server.
        let mut errors = answers.iter().filter_map(|answer| answer.as_ref().err());
        let failure = errors.find(|error| !matches!(error, PortError::NotFound { .. }));
        let (mut mirror, cluster) = (lock_mirror(&self.mirror), self.lists.cluster());
        let had_failed = mirror.usage_failure.is_some();
        mirror.usage_failure = failure.map(|error| (Instant::now(), error.to_string()));
        if let Some(error) = failure.filter(|_| !had_failed) {
            tracing::warn!(%error, "cannot read the usage of containers from the metrics server");
        }
        let pod_of = |namespace: &str, name: &str| mirror.pod_info(cluster, namespace, name);
        let lists = answers.iter().flatten();
        lists
            .flat_map(|list| usage::usage_to_signals(cluster, list, pod_of))
            .collect()
    }

    async fn inspect_pod(
        &self,
        service: &ServiceId,
        pod: &str,
        with_record: bool,
    ) -> PortResult<PodInspection> {
        let mut found = self.lists.inspect_pod(service, pod, with_record).await?;
        if let Some(record) = &mut found.record {
            self.lists.add_logs(record).await;
        }
        Ok(found)
    }

    async fn shows(&self, receipt: &Receipt) -> PortResult<bool> {
        self.lists.shows(receipt).await
    }
}

fn lock_mirror(mirror: &Mutex<ClusterMirror>) -> MutexGuard<'_, ClusterMirror> {
    mirror.lock().unwrap_or_else(PoisonError::into_inner)
}
