//! The kinds of workloads that Picket changes, and the circumstances that affect a change.

use crate::action::{Action, RemediationKind};
use crate::effects::Release;
use crate::ids::ServiceId;
use crate::limits::{Message, Wording};
use crate::owner::ManagingTool;
use crate::revisions::RevisionHistory;
use crate::steps::ObjectStep;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::mem::discriminant;

/// Names of sidecar containers that other systems add to a workload.
pub const KNOWN_SIDECARS: [&str; 17] = [
    "cloud-sql-proxy",
    "cloudsql-proxy",
    "consul-dataplane",
    "daprd",
    "datadog-agent",
    "envoy",
    "envoy-sidecar",
    "filebeat",
    "fluent-bit",
    "fluentd",
    "istio-proxy",
    "kuma-sidecar",
    "linkerd-proxy",
    "oauth2-proxy",
    "otc-container",
    "promtail",
    "vault-agent",
];

/// A node that has been cordoned for longer than this counts as out of use, not as draining.
const DRAIN_MAX_MS: i64 = 30 * 60_000;

/// A deprecated kind of workload in OpenShift. Picket reports it but does not change it.
pub const DEPLOYMENT_CONFIG: &str = "DeploymentConfig";

/// A kind of workload that actions can change.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum WorkloadKind {
    Deployment,
    StatefulSet,
    DaemonSet,
    /// A workload of Argo Rollouts.
    Rollout,
}

impl WorkloadKind {
    /// Returns `None` for kinds that Picket does not change, such as Jobs.
    #[must_use]
    pub fn from_service(service: &ServiceId) -> Option<Self> {
        match service.kind() {
            None => Some(Self::Deployment),
            Some("StatefulSet") => Some(Self::StatefulSet),
            Some("DaemonSet") => Some(Self::DaemonSet),
            Some("Rollout") => Some(Self::Rollout),
            Some(_) => None,
        }
    }
}

/// Returns the reason if this kind of action does not apply to this kind of workload.
#[must_use]
pub fn unsupported_reason(action: &Action) -> Option<Message> {
    use RemediationKind as R;
    let service = &action.service;
    let why = match (WorkloadKind::from_service(service), action.kind()) {
        (None, _) => Wording::Current.unsupported_kind(),
        (Some(WorkloadKind::DaemonSet), R::Scale | R::SetReplicaBounds) => {
            Wording::Current.daemon_set_not_scalable()
        }
        (
            Some(WorkloadKind::Rollout),
            R::Rollback | R::SetMemoryLimit | R::SetResources | R::SetRequests | R::Harden,
        ) => Wording::Current.rollout_has_own_steps(),
        (Some(kind), R::QuarantinePod) if kind != WorkloadKind::Deployment => {
            Wording::Current.only_deployments_replace_pods()
        }
        _ => return None,
    };
    Some(Wording::Current.unsupported(service, why))
}

/// Conditions that would delay, block or revert a change to a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeObstacles {
    pub owner: Option<ManagingTool>,
    pub update_hold: Option<UpdateHold>,
    /// An unready pod because of which a StatefulSet or an Argo Rollout replaces none.
    pub blocking_pod: Option<String>,
    /// The newest drain of a node with one of the workload's pods.
    pub drain: Option<NodeDrain>,
    #[serde(default, skip_serializing_if = "RevisionHistory::is_empty")]
    pub history: RevisionHistory,
}

impl ChangeObstacles {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A setting that prevents a new pod template from reaching some or all pods.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateHold {
    Paused,
    OnDelete,
    /// The update strategy's partition: this many pods keep their old template.
    Partition(u32),
}

impl UpdateHold {
    /// Reads the setting from the `spec` of a workload.
    #[must_use]
    pub fn of_spec(spec: &Value) -> Option<Self> {
        let strategy = &spec["updateStrategy"];
        if spec["paused"] == true {
            return Some(Self::Paused);
        }
        if strategy["type"] == "OnDelete" {
            return Some(Self::OnDelete);
        }
        let pods = strategy["rollingUpdate"]["partition"].as_u64()?;
        (pods > 0).then(|| Self::Partition(u32::try_from(pods).unwrap_or(u32::MAX)))
    }

    /// Returns true if the step takes this setting away, and sets no other.
    pub(crate) fn is_lifted_by(self, step: &ObjectStep) -> bool {
        let [before, after] = step.sides().map(|side| Self::of_spec(&side["spec"]));
        before.is_some_and(|hold| discriminant(&hold) == discriminant(&self)) && after.is_none()
    }

    /// Returns true if the setting would keep the action from pods that it must change. A partition
    /// does not block a rollback, because the release never reached the pods that it holds back.
    #[must_use]
    pub fn blocks(self, action: &Action) -> bool {
        let effects = action.effects();
        let is_rollback = matches!(effects.release, Release::Revision(_));
        let is_lifted = |step: &ObjectStep| step.is_of(&action.service) && self.is_lifted_by(step);
        // A revert restarts pods only as its second write, which has its own check.
        effects.replaces_pods
            && action.kind() != RemediationKind::RevertChange
            && !(is_rollback && matches!(self, Self::Partition(_)))
            && !action.remediation.steps().iter().any(is_lifted)
    }
}

impl fmt::Display for UpdateHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Paused => f.write_str("it is paused: no pod would change until it is resumed"),
            Self::OnDelete => f.write_str(
                "its update strategy is OnDelete: no pod would change until it is deleted",
            ),
            Self::Partition(pods) => write!(
                f,
                "its update strategy has a partition: {pods} of its pods would not change"
            ),
        }
    }
}

/// A node whose pods are about to be evicted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDrain {
    pub node: String,
    pub since: Timestamp,
}

impl NodeDrain {
    #[must_use]
    pub fn is_in_progress(&self, now: Timestamp) -> bool {
        now.since_ms(self.since) < DRAIN_MAX_MS
    }
}

/// Explains a [`ChangeObstacles::blocking_pod`] and names the command that replaces it.
#[must_use]
pub fn describe_blocking_pod(namespace: &str, pod: &str) -> String {
    format!(
        "its controller replaces no pod until {pod} is ready or deleted \
         (kubectl -n {namespace} delete pod {pod})"
    )
}
