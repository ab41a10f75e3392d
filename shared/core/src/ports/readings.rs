//! The measurements and settings of a service from which remedies are computed.

use crate::cluster_problem::ApiFacts;
use crate::requests::{ContainerRequest, RequestRecord};
use crate::time::Timestamp;
use crate::workload::ChangeObstacles;
use serde::{Deserialize, Serialize};

/// The latest measurements of one service, used to size remedies.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Readings {
    /// Memory limit of its container, or else of its pod.
    pub memory_limit_bytes: Option<f64>,
    /// Highest working set seen in the window.
    pub memory_working_set_max_bytes: Option<f64>,
    /// CPU request, in cores.
    pub cpu_request_cores: Option<f64>,
    /// CPU limit, in cores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_limit_cores: Option<f64>,
    /// 95th percentile of CPU use in the window, in cores.
    pub cpu_p95_cores: Option<f64>,
    /// Current CPU use as a share of the limit, 0..1.
    pub cpu_utilization: Option<f64>,
    /// Share of the scheduler's periods in which the CPU limit throttled the worst pod, 0..1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_throttled: Option<f64>,
    pub memory_request_bytes: Option<f64>,
    pub replicas_desired: Option<u32>,
    /// The workload's pods; `None` without the cluster's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<crate::pods::WorkloadPods>,
    /// The number of replicas before Picket scaled the service to zero. Set only while it is at
    /// zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_before_zero: Option<u32>,
    /// The number of replicas that the observer saw before the service was scaled to zero, by
    /// whomever. Set only while it is at zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_last_seen: Option<u32>,
    /// True while containers keep crashing that did so when the observer first saw the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_crashing_before: bool,
    /// How long pods must run to outlast the workload's last crash. It outlives the pods that
    /// crashed, which a repair deletes, and the observer that saw them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiet_needed_ms: Option<i64>,
    /// What the cluster's API says is wrong with the workload: a summary, then details.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub api_evidence: Vec<String>,
    /// The same as fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<Box<ApiFacts>>,
    /// The severity with which the observer would page for that. An agent's page has no less, or
    /// the observer would page again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_severity: Option<crate::severity::Severity>,
    /// Since when the observer has seen it down, if it has served before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_down_since: Option<Timestamp>,
    /// Set while the workload fails and the observer suspects a change.
    #[serde(flatten, with = "crate::cluster_problem::failure_keys")]
    pub failure: Option<Box<crate::cluster_problem::SuspectedFailure>>,
    /// The steps that would put the workload back to its last good state, for a person who asks.
    /// Empty if it is in that state, or Picket cannot restore it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restore: Vec<crate::steps::ObjectStep>,
    /// Why `restore` is empty. `None` then stands for the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_restore: Option<crate::change::NoRestore>,
    /// Since when its requests have been slow or failing without a break. `None` if they are not
    /// now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded_since: Option<Timestamp>,
    /// The earliest time from which users may have noticed that. `None` while they would not.
    #[serde(skip)]
    pub noticeable_since: Option<Timestamp>,
    /// Requests per second now.
    pub request_rate: Option<f64>,
    /// Baseline of the requests per second.
    pub request_rate_usual: Option<f64>,
    /// Volume claims: (name, capacity bytes, available bytes, growth bytes/s).
    pub volumes: Vec<(String, f64, f64, f64)>,
    /// Certificates: (secret, seconds left).
    pub certificates: Vec<(String, f64)>,
    /// The current and the previous revision of the pod template.
    pub revision: Option<(i64, i64)>,
    /// Name of the main container; `None` if it cannot be identified among several.
    pub container: Option<String>,
    /// All containers, if a pod has more than one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<ContainerReading>,
    /// The requests in the pod template.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<ContainerRequest>,
    /// What Picket has done to these requests. The agent adds it for a diagnosis.
    #[serde(skip)]
    pub request_record: Option<RequestRecord>,
    /// The next step that the agent has planned, or why there is none. It adds this for a diagnosis.
    #[serde(skip)]
    pub planned: Option<Result<crate::action::Remediation, String>>,
    /// What comparisons of its pods and calls need. The agent adds it for a diagnosis.
    #[serde(skip)]
    pub clues: Option<Box<crate::clues::Clues>>,
    /// When a node last evicted one of the workload's pods for lack of resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evicted_at: Option<Timestamp>,
    /// Memory limit of the newest pods according to telemetry. It differs from the workload's if
    /// the pods are mutated on creation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit_in_pods_bytes: Option<f64>,
    /// Maximum heap size of a managed runtime, regardless of current use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heap_limit_bytes: Option<f64>,
    /// What the agent has computed from the usage history. `None` without a history.
    #[serde(skip)]
    pub advice: Option<crate::advice::WorkloadAdvice>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaler: Option<Autoscaler>,
    #[serde(default, skip_serializing_if = "ChangeObstacles::is_empty")]
    pub circumstances: ChangeObstacles,
    #[serde(default)]
    pub last_writes: crate::foreign::LastWrites,
    /// `None` without the cluster's API, and from the observers of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wiring: Option<Box<crate::wiring::Wiring>>,
    #[serde(default)]
    pub receding: PeakRatios,
    /// (pods with an exhausted connection pool, pods with a pool, the node if all exhausted pods
    /// share one).
    #[serde(default)]
    pub pools_full: Option<(u32, u32, Option<String>)>,
    /// When the service's request metrics were last reported, and the usual time between two
    /// reports in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_reported: Option<(Timestamp, i64)>,
    /// The usual time between two reports of request metrics in the cluster. Spans may arrive more
    /// often.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_interval_ms: Option<i64>,
}

impl Readings {
    /// Returns the time of a release whose pods have had their time to start, and never did.
    #[must_use]
    pub fn failed_release_at(&self, now: Timestamp) -> Option<Timestamp> {
        let (history, pods) = (&self.circumstances.history, self.pods?);
        let at = history.latest_release()?.created?;
        let has_failed = pods.current.crashed_at.is_some()
            || now.since_ms(at) >= crate::pods::start_grace_ms(pods.startup_ms);
        (history.was_never_ready && pods.current.ready == 0 && has_failed).then_some(at)
    }

    /// Returns the time from which a wait for lasting harm counts. On a busy node a service can be
    /// slightly slow for hours, and that must not use up the wait for a new fault.
    #[must_use]
    pub fn harmed_since(&self) -> Option<Timestamp> {
        let since = self.degraded_since?;
        Some(self.noticeable_since.map_or(since, |at| since.max(at)))
    }

    /// Returns true if telemetry shows the service's requests or its memory.
    #[must_use]
    pub const fn is_measured(&self) -> bool {
        self.request_rate.is_some()
            || self.requests_reported.is_some()
            || self.memory_working_set_max_bytes.is_some()
    }

    /// Returns true if the service has no replicas, and Picket did not take them.
    #[must_use]
    pub fn is_stopped_by_others(&self) -> bool {
        self.replicas_desired == Some(0) && self.replicas_before_zero.is_none()
    }
}

/// One of several containers of a workload's pods.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContainerReading {
    pub name: String,
    pub role: ContainerRole,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit_bytes: Option<f64>,
}

/// When a container of a pod runs.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContainerRole {
    /// Runs for the lifetime of the pod.
    Main,
    /// A native sidecar: starts before the main containers and keeps running.
    Sidecar,
    /// Runs to completion before the main containers start.
    Init,
}

/// A HorizontalPodAutoscaler and its replica range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autoscaler {
    pub name: String,
    pub min: u32,
    pub max: u32,
}

/// Current values as a share of their peak in the last minute. A share below 1 means that the value
/// is falling.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PeakRatios {
    /// Share of requests that fail.
    pub errors: Option<f64>,
    /// 95th percentile of latency.
    pub latency: Option<f64>,
    /// Requests per second.
    pub request_rate: Option<f64>,
}
