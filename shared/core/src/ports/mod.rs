//! Ports: the traits through which Picket uses external systems.
//!
//! Each has one conformance suite, run on its in-memory implementation and on every real adapter.
//! No SDK type appears here.

mod bus;
mod error;
mod pod_logs;
mod readings;
mod series;

pub use bus::{Bus, Delivery, StoredBatch, Subscription, TopicValue};
pub use error::{PortError, PortResult, RefusalReason};
pub use pod_logs::{ContainerRun, LogRequest, PodLogSource, RunEnd, RunningPod, Task};
pub use readings::{Autoscaler, ContainerReading, ContainerRole, PeakRatios, Readings};
pub use series::SeriesSource;

use crate::action::{Action, Digest};
use crate::audit::{AuditEntry, AuditRecord};
use crate::blind_spot::BlindSpot;
use crate::claim::{ClaimRequest, ClaimedAction};
use crate::cluster_problem::ClusterProblem;
use crate::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use crate::diagnosis::Diagnosis;
use crate::facts::ClusterFacts;
use crate::graph::ServiceGraph;
use crate::ids::{EntryId, RequestId, ServiceId};
use crate::incident::{ChangeEvent, Incident};
use crate::limits::Violation;
use crate::opinion::{ModelReply, ModelRequest};
use crate::outcome::{Receipt, Report};
use crate::pod_inspection::PodInspection;
use crate::preview::{DryRun, Preview, STEP_DRY_RUN};
use crate::proposal::{Proposal, Work};
use crate::restore::JournaledAct;
use crate::scope::{FencingToken, Scope};
use crate::severity::Severity;
use crate::signal::SignalBatch;
use crate::time::Timestamp;
use crate::token_vectors::TokenVectors;
use crate::workload_names::WorkloadNames;
use serde::{Deserialize, Serialize};
use std::future::Future;

/// Receives telemetry and publishes it on the bus.
pub trait TelemetryIngestor: Send + Sync {
    /// Accepts batches. `Ok` MUST mean that all of them are durable on the bus. After `Full`, none
    /// is guaranteed to be.
    fn ingest(&self, batches: Vec<SignalBatch>) -> impl Future<Output = PortResult<()>> + Send;
}

/// The inputs of a diagnosis in addition to the incident.
#[derive(Clone, Debug)]
pub struct DiagnosisContext {
    pub graph: std::sync::Arc<ServiceGraph>,
    /// The observer's latest snapshot of the incident's cluster.
    pub facts: Option<std::sync::Arc<ClusterFacts>>,
    /// Recent changes, newest last.
    pub changes: Vec<ChangeEvent>,
    /// The measurements of each service, used to size remedies.
    pub readings: std::collections::BTreeMap<ServiceId, Readings>,
    /// The event time of the diagnosis. If metrics are delayed, it is the latest time that they
    /// cover.
    pub now: Timestamp,
    /// Outcomes of earlier diagnoses, used to calibrate the confidence.
    pub reliability: crate::calibration::Reliability,
    /// Outcomes of earlier actions.
    pub post_mortems: std::sync::Arc<Vec<crate::post_mortem::PostMortem>>,
    pub mitigations: crate::mitigation::MitigationScope,
    pub notes: crate::agent_notes::AgentNotes,
}

/// Finds the cause of an incident.
pub trait DiagnosticEngine: Send + Sync {
    /// MUST abstain rather than guess, and MUST cite evidence for its result (I12).
    fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> impl Future<Output = PortResult<Diagnosis>> + Send;
    /// Returns clauses against an action that a person considers, the strongest first. Returns
    /// `None` if the engine cannot judge it, as without measured harm.
    fn objections(
        &self,
        _action: &Action,
        _incident: &Incident,
        _context: &DiagnosisContext,
    ) -> PortResult<Option<Vec<String>>> {
        Ok(None)
    }
}

/// Checks a proposal in the agent, to explain a refusal early. It can only refuse; the coordinator
/// makes the final decision.
pub trait SafetyPolicyEngine: Send + Sync {
    /// Returns the violated rules. If there are none, the agent submits the proposal.
    fn check(&self, proposal: &Proposal, facts: &ClusterFacts, now: Timestamp) -> Vec<Violation>;
}

/// The object that an action changes, as read before the action was claimed. The write succeeds
/// only if the object is still at this version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TargetSnapshot {
    pub object: crate::outcome::ObjectRef,
    /// The write is conditional on exactly this version [M3].
    pub resource_version: String,
    /// The highest fencing token written to the object; `None` if it has none yet.
    pub token: Option<FencingToken>,
    /// What the executor needs for the write and its proof. It stays in the actuator's journal.
    pub content: serde_json::Value,
}

impl TargetSnapshot {
    /// Returns false if this is another change than the preview showed, or if a step or a commit
    /// that must be approved had no preview.
    #[must_use]
    pub fn fits(&self, preview: Option<&Preview>) -> bool {
        let is_step = self.content.get(STEP_DRY_RUN).is_some();
        let Some(shown) = preview else {
            return !is_step && self.content["needs_approval"] != true;
        };
        let digest = shown.digest.as_ref();
        let commit_digest = self.content["diff_digest"].as_str();
        (!is_step && digest.map(|digest| digest.0.as_str()) == commit_digest)
            || DryRun::of(self).is_some_and(|run| digest == Some(&run.digest))
    }

    /// Returns the digest that the claim records.
    ///
    /// # Panics
    /// Does not panic, because serialization cannot fail.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(
            &serde_json::to_vec(&(&self.object, &self.resource_version, &self.content))
                .expect("serialization cannot fail"),
        )
    }
}

/// Whether a claimed action took effect, as determined after an actuator crash or a write that got
/// no response.
#[derive(Clone, Debug, PartialEq)]
pub enum ActionEffectStatus {
    /// The action took effect: the changed object is marked with the action's id.
    Effect(Receipt),
    /// The actuator wrote a higher fencing token to exactly the object version that the write
    /// required, so the write was never applied and never will be.
    Absence,
    /// The required version no longer exists, so the write cannot land any more. It is unknown
    /// whether it landed earlier.
    Neither(String),
}

/// Carries out actions. It is the only component with write credentials.
pub trait RemediationExecutor: Send + Sync {
    /// Reads the object to change and checks that the action or undo is possible: permissions,
    /// preconditions and a dry run. Changes nothing.
    fn prepare(&self, work: &Work) -> impl Future<Output = PortResult<TargetSnapshot>> + Send;
    /// Writes the change, conditional on `before` and stamped with the action id and token. MUST
    /// NOT read the target again [M3]. After `Conflict` or `Timeout` the result is unknown; call
    /// `prove`.
    fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> impl Future<Output = PortResult<Receipt>> + Send;
    /// Reads the object again after `conflicts` writes in a row have conflicted. Returns `before`
    /// at the current version if only the object's status has changed, and otherwise `None`. Before
    /// it writes again, the caller MUST check that it is still the active actuator.
    fn refresh(
        &self,
        _work: &Work,
        _before: &TargetSnapshot,
        _conflicts: usize,
    ) -> impl Future<Output = PortResult<Option<TargetSnapshot>>> + Send {
        std::future::ready(Ok(None))
    }
    /// Determines whether the action took effect. It did if the object is marked with its id.
    /// Otherwise, writing the fencing token to the version in `before` shows that it never will
    /// [M1, M2, M4]. Writes nothing else.
    fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> impl Future<Output = PortResult<ActionEffectStatus>> + Send;
    /// Raises the fencing token on the action's object to at least `token`, whatever its current
    /// version, so that writes with a lower token are rejected. `Ok` MUST mean that the
    /// target has confirmed it, or that the object is permanently gone. Idempotent.
    fn fence(
        &self,
        work: &Work,
        token: FencingToken,
    ) -> impl Future<Output = PortResult<()>> + Send;
    /// Like [`Self::fence`], but for every object in the cluster that an action could change.
    /// Returns the namespaces that were skipped because the credentials may not write there.
    fn fence_all(
        &self,
        token: FencingToken,
    ) -> impl Future<Output = PortResult<Vec<String>>> + Send;
    /// Raises the cluster's fence to the token of an earlier STOP, in case that an earlier release
    /// kept it elsewhere or someone has deleted it.
    fn restore_fence(&self, _token: FencingToken) -> impl Future<Output = PortResult<()>> + Send {
        std::future::ready(Ok(()))
    }
    /// Cleans up what `prepare` created, such as a pull request, for an action that will not be
    /// executed. Succeeds if there is nothing to clean up, as with most executors.
    fn abandon(&self, _work: &Work) -> impl Future<Output = PortResult<()>> + Send {
        std::future::ready(Ok(()))
    }
}

/// Reads the target of an action that another executor carries out.
pub trait TargetInspector: Send + Sync {
    /// Reads the object to change and checks the action's preconditions. Unlike
    /// [`RemediationExecutor::prepare`], it needs no permission to write, and its result MUST NOT
    /// be used for a claim.
    fn inspect(&self, work: &Work) -> impl Future<Output = PortResult<TargetSnapshot>> + Send;
    /// Returns the objects of Argo CD and Flux that the credentials may list, and one of the kind
    /// `Capabilities` with the cluster's `kubeVersion` and `apiVersions`.
    fn delivery_objects(&self) -> impl Future<Output = PortResult<Vec<serde_json::Value>>> + Send {
        std::future::ready(Ok(Vec::new()))
    }
    /// Returns the Deployments, StatefulSets and DaemonSets that the credentials may list.
    fn workloads(&self) -> impl Future<Output = PortResult<Vec<serde_json::Value>>> + Send {
        std::future::ready(Ok(Vec::new()))
    }
}

/// Reads the cluster for the observer. It is separate from [`RemediationExecutor`] because the
/// observer must never hold write credentials.
pub trait ClusterReader: Send + Sync {
    /// Reads the pod counts and labels of each service. The caller fills in `dependants` and
    /// `namespaces_touched` from the graph.
    ///
    /// `reserved` maps the entries that held a reservation before the call to their reserved pods.
    /// A desired pod that is not ready counts as disrupted by others, unless the rollout of such an
    /// entry explains it. `targets` are the services with open actions. They MUST be read now, not
    /// from a cache.
    fn read(
        &self,
        reserved: &std::collections::BTreeMap<EntryId, u32>,
        targets: &std::collections::BTreeSet<ServiceId>,
    ) -> impl Future<Output = PortResult<Vec<(ServiceId, crate::facts::ServiceFacts, Readings)>>> + Send;
    /// Returns true if the receipt's change is visible in the cluster: immediately for a direct
    /// write, and after the sync for a commit. Also returns true if the credentials cannot read the
    /// object, so that the caller does not wait forever.
    fn shows(
        &self,
        receipt: &crate::outcome::Receipt,
    ) -> impl Future<Output = PortResult<bool>> + Send;
    /// Returns how far the data from the last `read` may lag behind the cluster; 0 if every `read`
    /// queries the API.
    fn staleness_ms(&self) -> i64 {
        0
    }
    /// Returns what the reader cannot read at present, although `read` may succeed.
    fn blind_spots(&self) -> Vec<BlindSpot> {
        Vec::new()
    }
    /// Lets the data of `read` lag by minutes instead of seconds, which saves requests.
    fn set_idle(&self, _is_idle: bool) {}
    /// Returns the problems that the cluster's API shows; `None` if they are not tracked or
    /// currently unknown.
    fn problems(
        &self,
        _now: Timestamp,
    ) -> impl Future<Output = Option<Vec<ClusterProblem>>> + Send {
        std::future::ready(None)
    }
    /// Returns the namespaces that are being deleted, and those that went so lately that metrics
    /// and alerts may still report them.
    fn deleted_namespaces(&self, _now: Timestamp) -> std::collections::BTreeSet<String> {
        std::collections::BTreeSet::new()
    }
    /// Returns the changes that may explain a failure, the most likely first; none without a
    /// history of changes.
    fn suspects(
        &self,
        _signs: &crate::cluster_problem::FailureSigns,
    ) -> impl Future<Output = Vec<crate::change::Suspect>> + Send {
        std::future::ready(Vec::new())
    }
    /// Returns the names that identify each workload in telemetry; `None` if they are not tracked
    /// or not known yet.
    fn names(&self) -> Option<Vec<WorkloadNames>> {
        None
    }
    /// Returns the CPU and memory use of containers as telemetry; empty if the cluster does not
    /// measure it.
    fn usage(&self) -> impl Future<Output = Vec<SignalBatch>> + Send {
        std::future::ready(Vec::new())
    }
    /// Reads a pod of the service's namespace now, and tries to connect to it.
    fn inspect_pod(
        &self,
        _service: &ServiceId,
        pod: &str,
        _with_record: bool,
    ) -> impl Future<Output = PortResult<PodInspection>> + Send {
        std::future::ready(Err(PortError::refused(pod, "this reader knows no pods")))
    }
}

/// A client of the coordinator. The connection determines the principal.
pub trait Coordinator: Send + Sync {
    /// Submits a command. The same `request_id` MUST get the first answer again.
    fn submit(
        &self,
        request_id: RequestId,
        command: Command,
    ) -> impl Future<Output = PortResult<Answer>> + Send;
    /// Returns a summary of the state. The read is linearizable.
    fn status(&self) -> impl Future<Output = PortResult<CoordinatorStatus>> + Send;
    /// Returns all open ledger entries and up to `settled_max` of the newest ended ones. An entry
    /// has ended once its state is terminal and none of its writes can still arrive.
    fn entries(
        &self,
        settled_max: usize,
    ) -> impl Future<Output = PortResult<Vec<LedgerEntry>>> + Send;
    /// Returns the changes after `revision`. Waits up to `wait_ms` for the first.
    fn watch(
        &self,
        revision: u64,
        wait_ms: u64,
    ) -> impl Future<Output = PortResult<WatchPage>> + Send;
    /// Returns the coordinator's time. Pass the newest known `revision` to keep the response small.
    fn now(&self, revision: u64) -> impl Future<Output = PortResult<Timestamp>> + Send {
        async move {
            match self.watch(revision, 0).await?.now {
                Some(now) => Ok(now),
                None => Ok(self.status().await?.now),
            }
        }
    }
}

/// Turns texts into vectors.
pub trait Embedder: Send + Sync {
    /// Returns one [`Embedding`] per text, in order. Deterministic. [`Embedding::whole`] and
    /// [`Embedding::tokens`] MUST come from a single pass of the model, because queries wait for
    /// the result. `tokens` MUST NOT include punctuation or the model's special tokens.
    fn embed_tokens(&self, texts: &[String]) -> PortResult<Vec<Embedding>>;
    /// Returns one unit vector of [`Embedder::dimension`] entries per text, in order.
    fn embed(&self, texts: &[String]) -> PortResult<Vec<Vec<f32>>> {
        Ok(self
            .embed_tokens(texts)?
            .into_iter()
            .map(|embedding| embedding.whole)
            .collect())
    }
    /// Embeds a query for the texts of [`Embedder::embed_tokens`]. Some models tell the two apart.
    fn embed_query(&self, query: &str) -> PortResult<Embedding> {
        let mut embedded = self.embed_tokens(&[query.to_owned()])?;
        (embedded.pop()).ok_or_else(|| PortError::refused("embedding", "no vector for the query"))
    }
    /// Length of a vector.
    fn dimension(&self) -> usize;
    /// Identifies the model by letters and digits. Vectors of different models MUST NOT be
    /// compared, and a threshold for cosines holds for one model only. Empty for the default model.
    fn model(&self) -> &str {
        ""
    }
}

/// The vectors of one text.
#[derive(Clone, Debug, PartialEq)]
pub struct Embedding {
    /// Unit vector of the whole text.
    pub whole: Vec<f32>,
    /// Vectors of its tokens, with the same dimension. Empty for an empty text.
    pub tokens: TokenVectors,
}

/// Scores the relevance of passages by reading each together with the query.
pub trait PassageReranker: Send + Sync {
    /// Returns one finite score per passage, in order. Higher is better, and the scale depends on
    /// the scorer. Deterministic.
    fn score(&self, query: &str, passages: &[&str]) -> PortResult<Vec<f32>>;
}

/// A language model. An implementation whose calls cost money MUST enforce the spending caps.
pub trait ModelClient: Send + Sync {
    /// The model's name, as configured.
    fn model(&self) -> &str;
    /// Makes the call that `key` identifies. It MUST end within the implementation's deadline.
    fn ask(&self, key: &Digest, request: ModelRequest) -> impl Future<Output = ModelReply> + Send;
    /// Returns true if the hourly cap has room for work of this severity. It MUST cost nothing.
    fn has_budget(&self, _severity: Severity) -> impl Future<Output = bool> + Send {
        std::future::ready(true)
    }
}

/// Append-only, hash-chained record.
pub trait AuditLog: Send + Sync {
    /// Appends an entry to the audit log. `Ok` MUST mean that it is stored durably (I8).
    fn append(&self, entry: AuditEntry) -> impl Future<Output = PortResult<AuditRecord>> + Send;
    /// Returns at most `max` records, starting at `from_seq`.
    fn read(
        &self,
        from_seq: u64,
        max: usize,
    ) -> impl Future<Output = PortResult<Vec<AuditRecord>>> + Send;
}

/// Publishes the health of this component (`crate::parts`).
pub trait HealthReporter: Send + Sync {
    /// Records whether an operation of the component succeeded. MUST do so immediately, without
    /// blocking.
    fn record_step(&self, outcome: Result<(), &PortError>);

    /// Replaces the blind spots that `source`, a part of this component, has set before. MUST NOT
    /// block. They are sent with the next step's result, so that a hung component stays silent.
    fn set_blind_spots(&self, _source: &'static str, _spots: Vec<BlindSpot>) {}
}

/// Passes each result to the reporters of several components that share a process.
impl<R: HealthReporter> HealthReporter for Vec<R> {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        self.iter()
            .for_each(|reporter| reporter.record_step(outcome));
    }

    fn set_blind_spots(&self, source: &'static str, spots: Vec<BlindSpot>) {
        for reporter in self {
            reporter.set_blind_spots(source, spots.clone());
        }
    }
}

/// Discards all results.
impl HealthReporter for () {
    fn record_step(&self, _: Result<(), &PortError>) {}
}

/// Sends notifications to operators.
pub trait Notifier: Send + Sync {
    /// Sends a notification, unless one with the same `key` was already sent.
    fn notify(&self, key: &str, text: &str) -> impl Future<Output = PortResult<()>> + Send;
}

/// A lock acquired in etcd or Redis.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OuterLockGrant {
    /// Rises with every change of holder; `None` where the server has no such number.
    pub fence: Option<u64>,
}

/// A lock that a site's other automation respects too (etcd, Redis). It adds to the ledger's leases
/// and never replaces them.
///
/// A holder name MUST be unique to one lock request in one run of a process. After an `Err`, the
/// call may or may not have taken effect. Retry it to find out; [`OuterLock::remaining_ms`] never
/// assumes that it did.
pub trait OuterLock: Send + Sync {
    /// Locks the scope for `ttl_ms`. Returns `Ok(None)` immediately if another holder has it. A
    /// repeated call by the same holder MUST extend and return the same grant.
    fn acquire(
        &self,
        scope: &Scope,
        holder: &str,
        ttl_ms: u64,
    ) -> impl Future<Output = PortResult<Option<OuterLockGrant>>> + Send;
    /// Extends the lock to `ttl_ms` from now. Returns `Ok(false)` if the lock was lost, and MUST
    /// NOT acquire it again.
    fn renew(
        &self,
        scope: &Scope,
        holder: &str,
        ttl_ms: u64,
    ) -> impl Future<Output = PortResult<bool>> + Send;
    /// Releases the lock. MUST NOT affect another holder's lock. Succeeds if the lock is not held.
    fn release(&self, scope: &Scope, holder: &str) -> impl Future<Output = PortResult<()>> + Send;
    /// Returns how long `holder` can still rely on the lock, in real time: the TTL counted from
    /// when the last confirmed request was *sent*, minus clock drift. Contacts no server. Returns 0
    /// if the lock was not acquired through this object, was lost or has expired.
    fn remaining_ms(&self, scope: &Scope, holder: &str) -> u64;
}

/// The journal record of one action. It survives a crash of the actuator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JournalEntry {
    /// The claim as sent to the coordinator.
    pub claim: ClaimRequest,
    pub work: Work,
    pub proposal: Box<Proposal>,
    /// Number of pods that the action reserves from the disruption budget.
    pub cost_pods: u32,
    /// The fencing token of the action's permit.
    pub token: FencingToken,
    /// The target as read before the claim. Its content is dropped once it is no longer needed to
    /// determine whether the action took effect.
    pub before: TargetSnapshot,
    /// The report to send, once it is known.
    pub report: Option<Report>,
    /// When the action was prepared (coordinator time).
    pub at: Timestamp,
}

impl JournalEntry {
    #[must_use]
    pub const fn entry(&self) -> &EntryId {
        &self.claim.entry
    }
}

impl From<JournalEntry> for JournaledAct {
    fn from(entry: JournalEntry) -> Self {
        let JournalEntry {
            claim,
            work,
            proposal,
            cost_pods,
            token,
            report,
            ..
        } = entry;
        Self {
            claim,
            work,
            proposal,
            cost_pods,
            token,
            report,
        }
    }
}

/// The actuator's durable record of pending actions and of the highest token of each scope.
/// Completed actions stay in it until a backup of the ledger covers them.
pub trait Journal: Send + Sync {
    /// Records an action in the journal. `Ok` MUST mean that it is stored durably.
    fn write(&self, entry: &JournalEntry) -> impl Future<Output = PortResult<()>> + Send;
    /// Returns all entries that have not been removed.
    fn open_entries(&self) -> impl Future<Output = PortResult<Vec<JournalEntry>>> + Send;
    /// Removes an entry. Succeeds if it does not exist.
    fn forget(&self, entry: &EntryId) -> impl Future<Output = PortResult<()>> + Send;
    /// Durably records `token` as the highest fencing token of the scope. Returns `Ok(false)` if a
    /// higher one was seen before, which means that the permit is outdated.
    fn raise(
        &self,
        scope: &Scope,
        token: FencingToken,
    ) -> impl Future<Output = PortResult<bool>> + Send;
}
