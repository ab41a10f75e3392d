//! The ports of an in-process mesh. Each passes its calls on, unless a run has set its switch.

use picket_adapters::in_memory::InMemoryBus;
use picket_assembly::ClusterSource;
use picket_core::action::Digest;
use picket_core::blind_spot::BlindSpot;
use picket_core::change::Suspect;
use picket_core::cluster_problem::{ClusterProblem, FailureSigns};
use picket_core::coordination::{
    Answer, Command, CoordinatorStatus, LedgerChange, LedgerEntry, WatchPage,
};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{EntryId, RequestId, ServiceId};
use picket_core::outcome::{Outcome, Receipt};
use picket_core::pages::PageUrlSender;
use picket_core::pod_inspection::PodInspection;
use picket_core::ports::{
    Bus, ClusterReader, Coordinator, Delivery, Notifier, PortError, PortResult, Readings,
    Subscription, TopicValue,
};
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_core::workload_names::WorkloadNames;
use picket_kubernetes::{ChangeSink, KubernetesReader, WatchingReader};
use picket_state_machine::InMemoryHandle;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Gets each value with its topic, and returns what the bus stores instead, if anything.
type ValueFilter = Arc<dyn Fn(&str, Vec<u8>) -> Option<Vec<u8>> + Send + Sync>;

#[derive(Clone, Default)]
pub struct MeshBus {
    pub inner: InMemoryBus,
    pub filter: Option<ValueFilter>,
}

impl MeshBus {
    /// Sends the pages that are due, and returns them.
    pub async fn send_pages(&self, sender: &mut PageUrlSender) -> PortResult<Vec<SentPage>> {
        let pager = Pager::default();
        sender.send_all(self, &pager, None).await?;
        Ok(std::mem::take(&mut *lock(&pager.0)))
    }
}

impl Bus for MeshBus {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        self.inner.publish(batch, dedupe).await
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        self.inner.pull(from, max, wait_ms).await
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        self.inner.acknowledge(from, sequence).await
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        let value = match &self.filter {
            Some(filter) => filter(topic, value),
            None => Some(value),
        };
        match value {
            Some(value) => self.inner.put(topic, value).await,
            None => Ok(()),
        }
    }

    async fn put_if_unchanged(&self, topic: &str, value: Vec<u8>, revision: u64) -> PortResult<()> {
        self.inner.put_if_unchanged(topic, value, revision).await
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        self.inner.latest(prefix, since).await
    }
}

pub struct SentPage {
    pub key: String,
    pub text: String,
}

#[derive(Default)]
struct Pager(Mutex<Vec<SentPage>>);

impl Notifier for Pager {
    async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
        lock(&self.0).push(SentPage {
            key: key.to_owned(),
            text: text.to_owned(),
        });
        Ok(())
    }
}

/// Shows an observer entries that the coordinator does not have, and collects its grades.
#[derive(Clone, Default)]
pub struct ScriptedLedger {
    unseen: Arc<Mutex<Vec<LedgerEntry>>>,
    grades: Arc<Mutex<BTreeMap<EntryId, Outcome>>>,
}

impl ScriptedLedger {
    pub fn show(&self, entry: LedgerEntry) {
        lock(&self.unseen).push(entry);
    }

    pub fn grades(&self) -> BTreeMap<EntryId, Outcome> {
        lock(&self.grades).clone()
    }
}

/// A client of the coordinator.
#[derive(Clone)]
pub struct MeshClient {
    pub(super) handle: InMemoryHandle,
    pub(super) is_lost: Arc<AtomicBool>,
    pub(super) script: Option<ScriptedLedger>,
}

impl MeshClient {
    fn reach(&self) -> PortResult<&InMemoryHandle> {
        if self.is_lost.load(Ordering::SeqCst) {
            return Err(PortError::Unavailable {
                what: "the coordinator".to_owned(),
                why: "connection refused".to_owned(),
            });
        }
        Ok(&self.handle)
    }
}

impl Coordinator for MeshClient {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        match (&self.script, command) {
            (Some(script), Command::Grade { entry, outcome, .. }) => {
                lock(&script.grades).insert(entry, outcome);
                Ok(Answer::Done)
            }
            (_, command) => self.reach()?.submit(request_id, command).await,
        }
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.reach()?.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.reach()?.entries(settled_max).await
    }

    /// The default would watch, and so use up the scripted entries.
    async fn now(&self, revision: u64) -> PortResult<Timestamp> {
        self.reach()?.now(revision).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        let mut page = self.reach()?.watch(revision, wait_ms).await?;
        if let Some(script) = &self.script {
            let change = |entry| LedgerChange {
                revision,
                entry,
                permit: None,
            };
            page.changes
                .extend(lock(&script.unseen).drain(..).map(change));
        }
        Ok(page)
    }
}

pub struct MeshReader {
    inner: WatchingReader,
    /// A run hides hints at their source, because they also choose suspects, logs and readings.
    pub has_hints: bool,
}

impl MeshReader {
    /// Returns what an observer reads, and the sink that stands in for its watches.
    pub fn source(lists: KubernetesReader) -> (ClusterSource<Self>, ChangeSink) {
        let (reader, changes) = WatchingReader::without_watches(lists);
        let source = ClusterSource::watched(reader).map_reader(|inner| Self {
            inner,
            has_hints: true,
        });
        (source, changes)
    }
}

impl ClusterReader for MeshReader {
    async fn read(
        &self,
        reserved: &BTreeMap<EntryId, u32>,
        targets: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
        let mut services = Box::pin(self.inner.read(reserved, targets)).await?;
        for (_, _, readings) in &mut services {
            if !self.has_hints
                && let Some(wiring) = &mut readings.wiring
            {
                wiring.hinted_callees.clear();
                wiring.jobs.clear();
            }
        }
        Ok(services)
    }

    async fn suspects(&self, signs: &FailureSigns) -> Vec<Suspect> {
        let mut suspects = self.inner.suspects(signs).await;
        suspects.retain(|one| self.has_hints || !one.is_hinted);
        suspects
    }

    async fn shows(&self, receipt: &Receipt) -> PortResult<bool> {
        Box::pin(self.inner.shows(receipt)).await
    }

    fn staleness_ms(&self) -> i64 {
        self.inner.staleness_ms()
    }

    fn blind_spots(&self) -> Vec<BlindSpot> {
        self.inner.blind_spots()
    }

    fn set_idle(&self, is_idle: bool) {
        self.inner.set_idle(is_idle);
    }

    async fn problems(&self, now: Timestamp) -> Option<Vec<ClusterProblem>> {
        Box::pin(self.inner.problems(now)).await
    }

    fn deleted_namespaces(&self, now: Timestamp) -> BTreeSet<String> {
        self.inner.deleted_namespaces(now)
    }

    fn names(&self) -> Option<Vec<WorkloadNames>> {
        self.inner.names()
    }

    async fn usage(&self) -> Vec<SignalBatch> {
        Box::pin(self.inner.usage()).await
    }

    async fn inspect_pod(
        &self,
        service: &ServiceId,
        pod: &str,
        with_record: bool,
    ) -> PortResult<PodInspection> {
        Box::pin(self.inner.inspect_pod(service, pod, with_record)).await
    }
}
