//! Pods and their containers.

use super::{ConfigSources, Owner, PodPorts, Record, creation_time};
use crate::Kind;
use crate::fields::{
    Condition, array_at, bool_at, message_at, status_condition, str_at, string_at, timestamp_at,
    u32_at,
};
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use picket_core::workload::DEPLOYMENT_CONFIG;
use picket_knowledge::logs::termination_message;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    pub name: String,
    pub owner: Option<Owner>,
    pub created: Timestamp,
    /// When the pod should be gone, if it is being deleted.
    pub deletion_deadline: Option<Timestamp>,
    /// Empty until the pod is scheduled.
    pub node: String,
    pub phase: String,
    /// The pod's `status.reason`, for example `Evicted`.
    pub reason: String,
    pub message: Redacted,
    /// The `DisruptionTarget` condition: the cluster ends the pod, for example to preempt it.
    is_disruption_target: bool,
    pub restart_policy: RestartPolicy,
    /// The names of the scheduling gates.
    pub gates: Vec<String>,
    pub host_ports: Vec<u32>,
    pub ports: PodPorts,
    /// Empty until the pod is deleted.
    pub finalizers: Vec<String>,
    /// Whether the scheduler is preempting other pods for this one.
    pub is_nominated: bool,
    pub scheduled: Condition,
    /// Whether the pod's volumes and network are set up.
    pub has_sandbox: bool,
    pub ready: Condition,
    /// Init containers come first, in the order in which they run.
    pub containers: Vec<Container>,
    /// Names of the PersistentVolumeClaims that the pod mounts.
    pub claims: Vec<String>,
    pub uid: String,
    /// The ControllerRevision of a StatefulSet's pod.
    pub revision: String,
    /// The pod's own addresses. A pod that uses its node's network has none.
    pub ips: Vec<String>,
    /// The names by which telemetry may refer to the pod: the values of its application labels, and
    /// the OpenTelemetry service names of its containers.
    pub applications: Vec<String>,
    /// The ConfigMaps and Secrets that the pod reads. To save memory, it is empty if the
    /// controller's template has the same ones.
    pub config: ConfigSources,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartPolicy {
    Always,
    OnFailure,
    Never,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Container {
    pub name: String,
    pub image: String,
    /// True for an init container, which must finish before the regular containers start.
    pub is_init: bool,
    /// True for an init container that keeps running until the regular containers have ended.
    pub is_sidecar: bool,
    /// The time that its probes allow for a start.
    pub declared_startup_ms: i64,
    pub ready: bool,
    pub restarts: u32,
    pub state: ContainerState,
    /// How the previous run ended.
    pub last: Option<Terminated>,
    /// The memory limit that is in force, such as `256Mi`: its own, or else the pod's.
    pub memory_limit: String,
    /// The container id without the runtime's prefix; empty before the first start.
    pub id: String,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ContainerState {
    Unknown,
    Waiting { reason: String, message: Redacted },
    Running { since: Option<Timestamp> },
    Terminated(Terminated),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Terminated {
    pub exit_code: i64,
    pub reason: String,
    /// The error in the container's termination message.
    pub message: Redacted,
    pub started: Option<Timestamp>,
    pub at: Option<Timestamp>,
}

impl Terminated {
    pub fn is_failure(&self) -> bool {
        self.exit_code != 0 || self.reason == "OOMKilled"
    }

    /// Returns true if the runtime lost the container and made up its exit code.
    pub fn is_lost(&self) -> bool {
        matches!(self.reason.as_str(), "Unknown" | "ContainerStatusUnknown")
    }

    /// Returns how long the container ran. One that failed to start has the start time zero.
    pub fn run_ms(&self) -> Option<i64> {
        let started = self.started.filter(|started| started.0 > 0)?;
        Some(self.at?.since_ms(started).max(0))
    }
}

impl Container {
    pub fn is_running(&self) -> bool {
        matches!(self.state, ContainerState::Running { .. })
    }

    /// Returns how the latest run that is over has ended.
    pub fn latest_end(&self) -> Option<&Terminated> {
        match &self.state {
            ContainerState::Terminated(ended) => Some(ended),
            _ => self.last.as_ref(),
        }
    }

    /// Returns true if the kubelet calls the latest run that is over the previous one.
    pub fn has_restarted_since_end(&self) -> bool {
        !matches!(self.state, ContainerState::Terminated(_))
    }

    /// Returns when the container started, or ended if it has.
    pub fn changed_at(&self) -> Option<Timestamp> {
        match &self.state {
            ContainerState::Running { since } => *since,
            ContainerState::Terminated(ended) => ended.at,
            _ => None,
        }
    }
}

impl Pod {
    pub fn is_ready(&self) -> bool {
        self.ready.holds == Some(true) && self.deletion_deadline.is_none()
    }

    /// Returns true if the pod has completed or failed. Its controller no longer counts it.
    pub fn is_finished(&self) -> bool {
        matches!(self.phase.as_str(), "Succeeded" | "Failed")
    }

    /// Returns true if the cluster ended the pod for reasons of its own, such as a node's shutdown.
    /// Older versions of Kubernetes set only the reason.
    pub fn is_disrupted(&self) -> bool {
        let reasons = [
            "Terminated",
            "Shutdown",
            "NodeShutdown",
            "NodeLost",
            "Preempting",
        ];
        self.is_disruption_target || reasons.contains(&self.reason.as_str())
    }

    /// Returns true if a container has done its work and will not run again.
    pub fn has_completed(&self, container: &Container) -> bool {
        let may_end = container.is_init
            || (self.restart_policy != RestartPolicy::Always && !container.is_sidecar);
        may_end
            && matches!(&container.state, ContainerState::Terminated(ended) if !ended.is_failure())
    }
}

impl Record for Pod {
    fn read(object: &Value) -> Self {
        let of = |specs: &str, statuses: &str, is_init: bool| -> Vec<Container> {
            let statuses = array_at(object, statuses);
            let specs = array_at(object, specs);
            // A container that only the status names is read without a specification.
            let is_unlisted =
                |status: &&Value| specs.iter().all(|spec| spec["name"] != status["name"]);
            specs
                .iter()
                .chain(statuses.iter().filter(is_unlisted))
                .map(|spec| {
                    read_container(
                        spec,
                        statuses
                            .iter()
                            .find(|status| status["name"] == spec["name"]),
                        is_init,
                        object,
                    )
                })
                .collect()
        };
        let mut containers = of(
            "/spec/initContainers",
            "/status/initContainerStatuses",
            true,
        );
        containers.extend(of("/spec/containers", "/status/containerStatuses", false));
        containers.shrink_to_fit();
        let owner =
            Owner::read(object).map(|owner| deployment_config(object, &owner).unwrap_or(owner));
        let has_template = |owner: &Owner| {
            let kinds = [Kind::ReplicaSet, Kind::StatefulSet, Kind::DaemonSet];
            kinds.iter().any(|kind| kind.as_str() == owner.kind)
        };
        let config = if owner.as_ref().is_some_and(has_template) {
            ConfigSources::default()
        } else {
            ConfigSources::read(&object["spec"])
        };
        let holds = |condition| status_condition(object, condition).holds == Some(true);
        let is_of_job = owner
            .as_ref()
            .is_some_and(|owner| owner.kind == Kind::Job.as_str());
        Self {
            is_disruption_target: holds("DisruptionTarget"),
            has_sandbox: holds("PodReadyToStartContainers"),
            restart_policy: match str_at(object, "/spec/restartPolicy") {
                Some("OnFailure") => RestartPolicy::OnFailure,
                Some("Never") => RestartPolicy::Never,
                None if is_of_job => RestartPolicy::Never,
                _ => RestartPolicy::Always,
            },
            gates: array_at(object, "/spec/schedulingGates")
                .iter()
                .map(|gate| string_at(gate, "/name"))
                .collect(),
            host_ports: array_at(object, "/spec/containers")
                .iter()
                .flat_map(|container| array_at(container, "/ports"))
                .filter_map(|port| u32_at(port, "/hostPort"))
                .collect(),
            ports: PodPorts::read(&object["spec"]),
            finalizers: super::pending_finalizers(object),
            is_nominated: str_at(object, "/status/nominatedNodeName").is_some(),
            name: string_at(object, "/metadata/name"),
            owner,
            config,
            created: creation_time(object),
            deletion_deadline: timestamp_at(object, "/metadata/deletionTimestamp"),
            node: string_at(object, "/spec/nodeName"),
            phase: string_at(object, "/status/phase"),
            reason: string_at(object, "/status/reason"),
            message: message_at(object, "/status/message"),
            scheduled: status_condition(object, "PodScheduled"),
            ready: status_condition(object, "Ready"),
            containers,
            claims: array_at(object, "/spec/volumes")
                .iter()
                .filter_map(|v| str_at(v, "/persistentVolumeClaim/claimName"))
                .map(ToOwned::to_owned)
                .collect(),
            revision: string_at(object, "/metadata/labels/controller-revision-hash"),
            uid: string_at(object, "/metadata/uid"),
            ips: own_addresses(object),
            applications: ["app.kubernetes.io~1name", "app.kubernetes.io~1instance"]
                .iter()
                .filter_map(|label| str_at(object, &format!("/metadata/labels/{label}")))
                .chain(
                    array_at(object, "/spec/containers")
                        .iter()
                        .flat_map(service_names),
                )
                .map(ToOwned::to_owned)
                .collect(),
        }
    }
}

/// Returns the DeploymentConfig above a pod's ReplicationController, whose name is `CONFIG-NUMBER`.
/// OpenShift annotates the pods, so no permission to read either kind is needed.
fn deployment_config(pod: &Value, controller: &Owner) -> Option<Owner> {
    let annotated = str_at(
        pod,
        "/metadata/annotations/openshift.io~1deployment-config.name",
    )?;
    let (name, _) = controller.name.rsplit_once('-')?;
    (controller.kind == "ReplicationController" && name == annotated).then(|| Owner {
        kind: DEPLOYMENT_CONFIG.to_owned(),
        name: name.to_owned(),
    })
}

/// Returns the service names that a container's environment gives to an OpenTelemetry SDK.
fn service_names(container: &Value) -> impl Iterator<Item = &str> {
    array_at(container, "/env").iter().filter_map(|variable| {
        let value = str_at(variable, "/value")?;
        let name = match str_at(variable, "/name")? {
            "OTEL_SERVICE_NAME" => value,
            "OTEL_RESOURCE_ATTRIBUTES" => value
                .split(',')
                .find_map(|pair| pair.trim().strip_prefix("service.name="))?,
            _ => return None,
        };
        // A reference to another variable is not a name.
        (!name.is_empty() && !name.contains('$')).then_some(name)
    })
}

fn own_addresses(pod: &Value) -> Vec<String> {
    if bool_at(pod, "/spec/hostNetwork") {
        return Vec::new();
    }
    array_at(pod, "/status/podIPs")
        .iter()
        .filter_map(|address| str_at(address, "/ip"))
        .map(ToOwned::to_owned)
        .collect()
}

fn read_container(spec: &Value, status: Option<&Value>, is_init: bool, pod: &Value) -> Container {
    let status = status.unwrap_or(&Value::Null);
    let is_sidecar = is_init && str_at(spec, "/restartPolicy") == Some("Always");
    Container {
        name: string_at(spec, "/name"),
        image: string_at(spec, "/image"),
        is_init: is_init && !is_sidecar,
        is_sidecar,
        declared_startup_ms: declared_startup_ms(spec),
        ready: bool_at(status, "/ready"),
        restarts: u32_at(status, "/restartCount").unwrap_or(0),
        state: read_state(&status["state"]),
        last: read_termination(&status["lastState"]["terminated"]),
        // While a resize waits, only the status has the limit that is in force.
        memory_limit: [status, spec, &pod["spec"]]
            .into_iter()
            .find_map(|part| str_at(part, "/resources/limits/memory"))
            .unwrap_or_default()
            .to_owned(),
        id: str_at(status, "/containerID")
            .map(|id| id.rsplit('/').next().unwrap_or(id).to_owned())
            .unwrap_or_default(),
    }
}

/// Returns when a container's probes have had their chance to find it ready.
fn declared_startup_ms(container: &Value) -> i64 {
    let seconds = |probe: &str| {
        let probe = container.get(probe)?;
        let number = |field, default| i64::from(u32_at(probe, field).unwrap_or(default));
        let trying = number("/periodSeconds", 10).saturating_mul(number("/failureThreshold", 3));
        Some(number("/initialDelaySeconds", 0) + trying.min(i64::from(u32::MAX)))
    };
    let (startup, readiness) = (seconds("startupProbe"), seconds("readinessProbe"));
    (startup.unwrap_or(0) + readiness.unwrap_or(0)) * 1000
}

fn read_state(state: &Value) -> ContainerState {
    if let Some(ended) = read_termination(&state["terminated"]) {
        ContainerState::Terminated(ended)
    } else if state["running"].is_object() {
        ContainerState::Running {
            since: timestamp_at(state, "/running/startedAt"),
        }
    } else if state["waiting"].is_object() {
        ContainerState::Waiting {
            reason: string_at(state, "/waiting/reason"),
            message: message_at(state, "/waiting/message"),
        }
    } else {
        ContainerState::Unknown
    }
}

fn read_termination(ended: &Value) -> Option<Terminated> {
    ended.is_object().then(|| Terminated {
        exit_code: ended["exitCode"].as_i64().unwrap_or(0),
        reason: string_at(ended, "/reason"),
        message: match str_at(ended, "/reason") {
            // The runtime wrote it, and gives the cause last.
            Some("StartError" | "ContainerCannotRun") => message_at(ended, "/message"),
            _ => termination_message(str_at(ended, "/message").unwrap_or_default()),
        },
        started: timestamp_at(ended, "/startedAt"),
        at: timestamp_at(ended, "/finishedAt"),
    })
}
