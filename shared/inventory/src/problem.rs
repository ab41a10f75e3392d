//! The problems of a cluster, with evidence and a next step.

use crate::suspects::{FailingWorkload, find_suspects};
use crate::{Inventory, ProblemSubject};
use picket_core::anomaly::Symptom;
use picket_core::change::Suspect;
pub use picket_core::cluster_problem::Impact;
use picket_core::cluster_problem::{Advice, ApiFacts};
use picket_core::ids::ClusterName;
use picket_core::redact::Redacted;
use picket_core::shorten::shorten_middle;
use picket_core::time::Timestamp;
use serde::{Serialize, Serializer};
use std::collections::BTreeSet;
use std::fmt;

/// Returns the problems that one agent recognises. The observer calls it, so that problems open
/// incidents even while no agent runs.
pub type FindProblems = fn(&Inventory, Timestamp) -> Vec<Problem>;

impl Inventory {
    /// Returns all problems at this time, worst first. A deleted namespace has none, unless they
    /// affect another namespace.
    #[must_use]
    pub fn problems(&self, finders: &[FindProblems], now: Timestamp) -> Vec<Problem> {
        let mut problems: Vec<_> = finders.iter().flat_map(|find| find(self, now)).collect();
        let deleted = self.history.deleted_namespaces(now);
        problems.retain(|problem| problem.reaches_beyond(&deleted));
        problems.sort_by(|a, b| {
            (a.impact, a.since, &a.workload).cmp(&(b.impact, b.since, &b.workload))
        });
        problems
    }
}

/// A problem of a workload, or of an object that workloads depend on.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Problem {
    pub workload: ProblemSubject,
    /// The other workloads that fail because of it, such as those behind a Gateway.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub affected: Vec<ProblemSubject>,
    /// The kind of problem, with the name that Kubernetes uses if it has one.
    pub reason: ProblemReason,
    pub impact: Impact,
    /// A description in one sentence.
    pub summary: String,
    /// Supporting facts: earlier changes, and symptoms elsewhere that this problem causes.
    pub evidence: Vec<String>,
    /// What the user should do next.
    pub next_step: String,
    /// When the problem started, according to the cluster's objects.
    #[serde(rename = "since_ms")]
    pub since: Timestamp,
    /// The container whose log may explain the problem.
    #[serde(skip)]
    pub log: Option<ContainerLog>,
    /// The node that causes the problem.
    #[serde(skip)]
    pub node: Option<String>,
    /// The facts behind the sentences, which [`Self::to_facts`] completes.
    #[serde(skip)]
    pub facts: Box<ApiFacts>,
}

impl Problem {
    pub(crate) fn reaches_beyond(&self, namespaces: &BTreeSet<String>) -> bool {
        let mut subjects = std::iter::once(&self.workload).chain(&self.affected);
        subjects.any(|subject| !namespaces.contains(&subject.namespace))
    }

    #[must_use]
    pub fn new(
        workload: ProblemSubject,
        reason: ProblemReason,
        impact: Impact,
        summary: String,
        next_step: impl Into<Advice>,
        since: Timestamp,
    ) -> Self {
        let next = next_step.into();
        Self {
            workload,
            affected: Vec::new(),
            reason,
            impact,
            summary,
            evidence: Vec::new(),
            next_step: next.to_string(),
            since,
            log: None,
            node: None,
            facts: Box::new(ApiFacts {
                meaning: Some(reason.meaning().to_owned()),
                next: Some(next),
                ..ApiFacts::default()
            }),
        }
    }

    pub fn edit_advice(&mut self, edit: impl FnOnce(&mut Advice)) {
        let next = self.facts.next.get_or_insert_default();
        edit(next);
        self.next_step = next.to_string();
    }

    /// Adds a sentence to the next step.
    pub fn add_advice(&mut self, sentence: String) {
        self.edit_advice(|next| next.more.push(sentence));
    }

    /// `output` is the end of `log`.
    #[must_use]
    pub fn to_facts(&self, output: &[Redacted]) -> ApiFacts {
        ApiFacts {
            summary: self.summary.clone(),
            remarks: self.evidence.clone(),
            output: output.to_vec(),
            is_masked: true,
            ..(*self.facts).clone()
        }
    }

    /// Returns the changes that may explain the problem, as far as the API alone shows them.
    #[must_use]
    pub fn suspects(&self, inventory: &Inventory, cluster: &ClusterName) -> Vec<Suspect> {
        let failing = FailingWorkload {
            workload: self.workload.to_service_id(cluster),
            since: self.since,
            reason: Some(self.reason),
            ..FailingWorkload::default()
        };
        find_suspects(inventory, &failing)
    }
}

/// Identifies the log of one run of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerLog {
    pub namespace: String,
    pub pod: String,
    pub container: String,
    /// Whether it is the log of the run before the current one.
    pub previous: bool,
    /// The number of restarts so far. Each one brings a new log.
    pub restarts: u32,
}

/// Kinds of problems. If a workload has several, the first one in this order is reported, because
/// it explains the others.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemReason {
    /// A node is not ready or has stopped reporting its status.
    NodeNotReady,
    /// A node is cordoned or has a taint that evicts, and its pods find no other node.
    NodeDrained,
    /// A ResourceQuota prevents the creation of pods.
    QuotaExceeded,
    /// Pods cannot be created.
    FailedCreate,
    /// A PersistentVolumeClaim is not bound to a volume.
    UnboundVolume,
    /// A scheduling gate keeps a pod from the scheduler.
    SchedulingGated,
    /// A pod cannot be scheduled on any node.
    FailedScheduling,
    /// An image cannot be pulled.
    ImagePull,
    /// A container cannot be created.
    CannotStart,
    /// A volume of a pod cannot be mounted.
    FailedMount,
    /// The sandbox or the network of a pod cannot be set up.
    FailedSetup,
    /// A container exceeded its memory limit.
    OutOfMemory,
    /// A container exits repeatedly.
    CrashLoop,
    /// A Job failed.
    JobFailed,
    /// A Job does not end, or the runs of a CronJob do not succeed.
    JobNotFinishing,
    /// A pod was evicted.
    Evicted,
    /// An init container does not finish.
    Initializing,
    /// Containers run, but are not ready.
    Unhealthy,
    /// A deleted pod does not terminate.
    Terminating,
    /// A rollout makes no progress.
    RolloutStuck,
    /// The workload has fewer pods than it should have.
    MissingPods,
    /// A node is under resource pressure, such as `DiskPressure`.
    NodePressure,
    /// A Service has no ready pod.
    NoEndpoints,
    /// The Service of a workload was deleted.
    ServiceDeleted,
    /// A Service sends requests to a port that its pods do not have.
    PortMismatch,
    /// A Service also selects the pods of another application.
    ForeignEndpoints,
    /// An Ingress or a route names a Service or a port that does not exist.
    MissingBackend,
    /// A Gateway does not accept a route, or an Ingress names a class that does not exist.
    RouteNotAccepted,
    /// A Gateway no longer serves its routes.
    GatewayNotServing,
    /// An admission webhook that fails closed has no pod to answer it.
    WebhookUnavailable,
    /// A PodDisruptionBudget allows no eviction, although all its pods are ready.
    EvictionBlocked,
    /// A deleted object waits for a finalizer.
    StuckOnFinalizer,
    /// An autoscaler cannot read its metrics.
    AutoscalerBlind,
    /// An autoscaler cannot find its pods or change their number.
    AutoscalerCannotScale,
    /// An autoscaler has reached its maximum and needs more pods.
    AutoscalerAtMaximum,
    /// A certificate expires soon or was not issued.
    Certificate,
}

impl ProblemReason {
    /// Returns the name that `kubectl` shows, if it shows this kind of problem.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NodeNotReady => "NodeNotReady",
            Self::NodeDrained => "NodeDrained",
            Self::QuotaExceeded => "QuotaExceeded",
            Self::FailedCreate => "FailedCreate",
            Self::UnboundVolume => "UnboundPersistentVolumeClaim",
            Self::FailedScheduling => "FailedScheduling",
            Self::ImagePull => "ImagePullBackOff",
            Self::CannotStart => "CreateContainerError",
            Self::FailedSetup => "FailedCreatePodSandBox",
            Self::OutOfMemory => "OOMKilled",
            Self::CrashLoop => "CrashLoopBackOff",
            Self::JobFailed => "JobFailed",
            Self::JobNotFinishing => "JobNotFinishing",
            Self::SchedulingGated => "SchedulingGated",
            Self::FailedMount => "FailedMount",
            Self::Initializing => "PodInitializing",
            Self::AutoscalerCannotScale => "AutoscalerCannotScale",
            Self::Evicted => "Evicted",
            Self::Unhealthy => "Unhealthy",
            Self::Terminating => "StuckTerminating",
            Self::RolloutStuck => "ProgressDeadlineExceeded",
            Self::MissingPods => "MissingPods",
            Self::NodePressure => "NodePressure",
            Self::NoEndpoints => "NoEndpoints",
            Self::ServiceDeleted => "ServiceDeleted",
            Self::PortMismatch => "PortMismatch",
            Self::ForeignEndpoints => "ForeignEndpoints",
            Self::MissingBackend => "MissingBackend",
            Self::RouteNotAccepted => "RouteNotAccepted",
            Self::GatewayNotServing => "GatewayNotServing",
            Self::WebhookUnavailable => "WebhookUnavailable",
            Self::EvictionBlocked => "EvictionBlocked",
            Self::StuckOnFinalizer => "StuckOnFinalizer",
            Self::AutoscalerBlind => "FailedGetMetrics",
            Self::AutoscalerAtMaximum => "AutoscalerAtMaximum",
            Self::Certificate => "CertificateNotReady",
        }
    }
}

impl ProblemReason {
    /// The reasons why requests from outside do not come to a Service.
    pub const OF_ROUTES: [Self; 3] = [
        Self::MissingBackend,
        Self::RouteNotAccepted,
        Self::GatewayNotServing,
    ];

    /// Returns what the state means, in words that a summary does not use.
    const fn meaning(self) -> &'static str {
        match self {
            Self::NodeNotReady => {
                "Its pods get no requests until the node is back or they are replaced"
            }
            Self::NodeDrained => "Evicted pods stay down until a node takes them",
            Self::QuotaExceeded => "The namespace's quota has no room for what a new pod requests",
            Self::FailedCreate => "The controller keeps trying, but what it creates is rejected",
            Self::UnboundVolume => "A pod cannot use a claim that has no working volume",
            Self::SchedulingGated => "The scheduler ignores a pod until all its gates are removed",
            Self::FailedScheduling => "A pod cannot start until a node takes it",
            Self::ImagePull => "A container cannot start until its node has the image",
            Self::CannotStart => "The container's program never runs, so it has no log",
            Self::FailedMount => "No container of a pod starts until all its volumes are mounted",
            Self::FailedSetup => "The kubelet is still preparing the pod or pulling an image",
            Self::OutOfMemory => {
                "The kernel kills a container that needs more memory than it may use"
            }
            Self::CrashLoop => {
                "The kubelet waits longer before each restart, and the pod serves nothing meanwhile"
            }
            Self::JobFailed => "Its work stays undone until a run succeeds",
            Self::JobNotFinishing => {
                "A run counts as a success only once all its containers have ended well"
            }
            Self::Evicted => "The cluster has ended a pod before its time",
            Self::Initializing => {
                "The main containers start only after all init containers have succeeded"
            }
            Self::Unhealthy => "A pod that is not ready gets no requests from its Services",
            Self::Terminating => {
                "A deleted pod stays until its node has stopped it and its finalizers are removed"
            }
            Self::RolloutStuck => "No new pod has become ready within progressDeadlineSeconds",
            Self::MissingPods => "Its controller has not created them, and reports no error",
            Self::NodePressure => "The node takes fewer new pods, and may evict those that it has",
            Self::NoEndpoints => "Requests to a Service without ready pods fail",
            Self::ServiceDeleted => "Callers can no longer look up the Service's name",
            Self::PortMismatch => "Requests fail if no program listens on the target port",
            Self::ForeignEndpoints => {
                "A share of the Service's requests goes to pods that may not answer them"
            }
            Self::MissingBackend => {
                "The proxy has nowhere to send these requests, so it answers with an error"
            }
            Self::RouteNotAccepted => "No proxy serves the route, so its requests never arrive",
            Self::GatewayNotServing => {
                "Requests for its routes do not reach the workloads behind it"
            }
            Self::WebhookUnavailable => {
                "The API server refuses every write that it would ask this webhook about"
            }
            Self::EvictionBlocked => "A drain waits for as long as the budget allows no eviction",
            Self::StuckOnFinalizer => {
                "Kubernetes removes an object only after its finalizers are gone"
            }
            Self::AutoscalerBlind => "Without metrics, the number of pods does not follow the load",
            Self::AutoscalerCannotScale => "The number of pods does not follow the load",
            Self::AutoscalerAtMaximum => "More load will get no more pods",
            Self::Certificate => "Clients cannot connect over TLS without a valid certificate",
        }
    }

    /// Returns the matching symptom in the agents' catalogue.
    #[must_use]
    pub const fn symptom(self) -> Option<Symptom> {
        match self {
            Self::OutOfMemory => Some(Symptom::OomKilled),
            Self::CrashLoop => Some(Symptom::CrashLoop),
            Self::FailedScheduling => Some(Symptom::FailedScheduling),
            Self::Certificate => Some(Symptom::CertificateExpiring),
            Self::ImagePull
            | Self::CannotStart
            | Self::FailedSetup
            | Self::FailedMount
            | Self::Initializing
            | Self::SchedulingGated
            | Self::Evicted
            | Self::Unhealthy
            | Self::RolloutStuck
            | Self::MissingPods
            | Self::QuotaExceeded
            | Self::FailedCreate => Some(Symptom::ReplicasUnavailable),
            Self::NodeNotReady
            | Self::NodeDrained
            | Self::UnboundVolume
            | Self::JobFailed
            | Self::JobNotFinishing
            | Self::AutoscalerCannotScale
            | Self::Terminating
            | Self::NodePressure
            | Self::NoEndpoints
            | Self::ServiceDeleted
            | Self::PortMismatch
            | Self::ForeignEndpoints
            | Self::MissingBackend
            | Self::RouteNotAccepted
            | Self::GatewayNotServing
            | Self::WebhookUnavailable
            | Self::EvictionBlocked
            | Self::StuckOnFinalizer
            | Self::AutoscalerBlind
            | Self::AutoscalerAtMaximum => None,
        }
    }
}

impl fmt::Display for ProblemReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for ProblemReason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Returns the first line of an external text, redacted and short enough for a table.
#[must_use]
pub fn sanitised_first_line(message: &str) -> String {
    const CHARACTERS_MAX: usize = 240;
    let message = Redacted::new(message);
    let line = message
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty())
        .unwrap_or_default();
    let mut cut: String = line.chars().take(CHARACTERS_MAX + 1).collect();
    if cut.chars().count() > CHARACTERS_MAX {
        cut.pop();
        cut.push('…');
    }
    cut
}

/// Returns a message of Kubernetes as one short, redacted line that still has the cause. Webhooks and mounts
/// give theirs after the first line.
#[must_use]
pub fn sanitised_message(message: &str) -> String {
    const BYTES_MAX: usize = 400;
    const EMPTY_CLAUSES: [&str; 3] = [
        "(combined from similar events)",
        "failed to pull and unpack image \"",
        "failed to resolve reference \"",
    ];
    let line = Vec::from_iter(Redacted::new(message).split_whitespace()).join(" ");
    let says_nothing = |clause: &str| {
        clause.ends_with(": ") && EMPTY_CLAUSES.iter().any(|start| clause.starts_with(start))
    };
    let line: String = line
        .split_inclusive(": ")
        .filter(|clause| !says_nothing(clause))
        .collect();
    shorten_middle(&line, BYTES_MAX)
}

/// Returns `what: why`, or only `what` if there is no reason.
#[must_use]
pub fn with_reason(what: String, why: &str) -> String {
    let why = sanitised_message(why);
    if why.is_empty() {
        what
    } else {
        format!("{what}: {why}")
    }
}

/// Formats a number with its noun: `1 restart`, `3 restarts`.
#[must_use]
pub fn pluralise(count: usize, one: &str) -> String {
    if count == 1 {
        format!("1 {one}")
    } else {
        format!("{count} {one}s")
    }
}
