//! The state of a simulated pod, and its Kubernetes object.

use crate::cluster::SimCluster;
use crate::cluster::histogram::Histogram;
use crate::objects::{self, POD_TEMPLATE_HASH, image_tag};
use crate::store::{ObjectKey, hash_text, mix_bits};
use crate::topology::ServiceSpec;
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The state of the pod's container.
#[derive(Clone, Debug, PartialEq)]
pub enum ContainerPhase {
    /// The container is starting and becomes ready at this time.
    Starting(Timestamp),
    Ready,
    /// The container crashed and restarts at this time.
    BackOff(Timestamp),
}

/// The effects of faults on a pod. They are recomputed every second.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct PodFaultEffects {
    /// Factor for the pod's own latency.
    pub latency_factor: f64,
    /// Share of requests that fail in the pod itself.
    pub errors: f64,
    /// Factor for the CPU usage.
    pub cpu_factor: f64,
    /// True if the connection pool is exhausted.
    pub pool_exhausted: bool,
    /// Target of the working set in bytes, if it differs from the normal one.
    pub memory_target_bytes: Option<f64>,
    /// Change of the working set in bytes per second.
    pub memory_step_bytes: f64,
}

impl PodFaultEffects {
    /// The values for a pod without a fault, in which a few requests in a thousand still fail.
    pub const NONE: Self = Self {
        latency_factor: 1.0,
        errors: 0.001,
        cpu_factor: 1.0,
        pool_exhausted: false,
        memory_target_bytes: None,
        memory_step_bytes: 4e6,
    };
}

/// A simulated pod.
#[derive(Clone, Debug)]
pub struct Pod {
    pub name: String,
    /// The uid; empty until the API server has assigned one.
    pub uid: String,
    pub template_hash: String,
    /// Name and uid of its `ReplicaSet`. `None` for a pod of a `StatefulSet`.
    pub replica_set: Option<(String, String)>,
    pub node: &'static str,
    pub image: String,
    pub memory_limit_bytes: f64,
    pub memory_request_bytes: f64,
    /// CPU request, in cores.
    pub cpu_request: f64,
    /// CPU limit, in cores.
    pub cpu_limit: Option<f64>,
    pub created_at: Timestamp,
    /// Time when the container last became ready. Its counters start at this time.
    pub serving_since: Timestamp,
    /// Time when the pod's readiness last changed. For the initial pods, that was before the start
    /// of the simulation.
    pub transition_at: Timestamp,
    pub phase: ContainerPhase,
    /// Number of restarts of the container.
    pub restarts: u32,
    /// Why the container last terminated: `OOMKilled` or `Error`.
    pub last_terminated: Option<&'static str>,
    /// Time when the container last terminated.
    pub ended_at: Option<Timestamp>,
    /// Time when that container had started.
    pub ended_run_began_at: Option<Timestamp>,
    /// Number of consecutive crashes, which determines the back-off.
    pub crashes: u32,
    /// Working set, in bytes.
    pub memory_bytes: f64,
    /// CPU in use, in cores.
    pub cpu: f64,
    /// CPU time that the container has used since its start, in seconds.
    pub cpu_s: f64,
    /// Requests that the pod has received since it was created.
    pub requests: f64,
    /// Number of connections in use.
    pub connections: f64,
    /// The effects of faults in the current second.
    pub effect: PodFaultEffects,
    /// Received requests by status code.
    pub server: BTreeMap<u16, Histogram>,
    /// Calls by callee (index of the service) and status code.
    pub client: BTreeMap<(usize, u16), Histogram>,
}

/// The range of the times that real services need to become ready, in seconds.
const REAL_START_S: (f64, f64) = (5.0, 90.0);

impl SimCluster {
    /// Draws the time that a container of a service needs to become ready. Outside the demo, each
    /// service has a start-up time of its own, and short ones are more common.
    pub(super) fn pod_start_ms(&mut self, at: usize) -> i64 {
        if self.parameters.emitter.is_none() {
            return self.random_delay_ms(self.parameters.pod_start_s);
        }
        let place = (hash_text(self.services[at].spec.name) % 101) as f64 / 100.0;
        let longest = REAL_START_S.0 * (REAL_START_S.1 / REAL_START_S.0).powf(place);
        self.random_delay_ms((0.9 * longest, longest))
    }

    /// Returns true if the pod's security context keeps its program from starting. The programs
    /// that have a volume run as root.
    pub(super) fn is_hardened_too_much(&self, at: usize, pod: &Pod) -> bool {
        let spec = &self.services[at].spec;
        spec.volume_gib > 0
            && self.store.get(&pod.key(spec)).is_some_and(|object| {
                let mut places = [&object["spec"]["containers"][0], &object["spec"]].into_iter();
                places.find_map(|it| it["securityContext"]["runAsNonRoot"].as_bool()) == Some(true)
            })
    }
}

impl Pod {
    /// Returns true if the pod receives traffic.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.phase == ContainerPhase::Ready
    }

    /// Returns the pod's key in the store.
    #[must_use]
    pub fn key(&self, spec: &ServiceSpec) -> ObjectKey {
        ObjectKey::new("v1", "Pod", spec.namespace, &self.name)
    }

    /// Returns why the container waits, or `None` if it does not.
    #[must_use]
    pub fn waiting_reason(&self) -> Option<&'static str> {
        match self.phase {
            ContainerPhase::BackOff(_) => Some("CrashLoopBackOff"),
            ContainerPhase::Starting(_) if self.restarts == 0 => Some("ContainerCreating"),
            _ => None,
        }
    }

    /// Returns the id of a container. It changes with every start of the container.
    #[must_use]
    pub fn container_id(&self, container: &str) -> String {
        let restarts = if container == objects::PROXY_CONTAINER_NAME {
            0
        } else {
            self.restarts
        };
        let first = hash_text(&format!("{}/{container}/{restarts}", self.uid));
        (0..4)
            .map(|part| format!("{:016x}", mix_bits(first ^ part)))
            .collect()
    }

    /// Returns the pod's IP address.
    #[must_use]
    pub fn ip(&self) -> String {
        let hash = hash_text(&self.uid);
        format!(
            "10.{}.{}.{}",
            hash & 0xff,
            (hash >> 8) & 0xff,
            1 + (hash >> 16) % 254
        )
    }

    /// Returns the status for the pod's object.
    #[must_use]
    pub fn status(&self, spec: &ServiceSpec) -> Value {
        let ready = self.is_ready();
        let truth = if ready { "True" } else { "False" };
        let started = self.serving_since.to_rfc3339();
        let changed = self.transition_at.to_rfc3339();
        let state = match self.waiting_reason() {
            Some(reason) => json!({"waiting": {"reason": reason}}),
            None => json!({"running": {"startedAt": started}}),
        };
        let last = match self.last_terminated {
            Some(reason) => {
                let exit_code = if reason == "OOMKilled" { 137 } else { 1 };
                json!({"terminated": {"reason": reason, "exitCode": exit_code,
                    "startedAt": self.ended_run_began_at.map(Timestamp::to_rfc3339), "finishedAt": self.ended_at.map(Timestamp::to_rfc3339)}})
            }
            None => json!({}),
        };
        let mut status = json!({
            "phase": if self.waiting_reason() == Some("ContainerCreating") { "Pending" } else { "Running" },
            "startTime": self.created_at.to_rfc3339(),
            "conditions": [
                {"type": "PodScheduled", "status": "True"},
                {"type": "ContainersReady", "status": truth, "lastTransitionTime": changed},
                {"type": "Ready", "status": truth, "lastTransitionTime": changed},
            ],
            "containerStatuses": [{
                "name": spec.name,
                "image": self.image,
                "imageID": format!("registry.local/{}@{}", spec.name, image_tag(&self.image)),
                "ready": ready,
                "started": ready,
                "restartCount": self.restarts,
                "state": state,
                "lastState": last,
            }],
        });
        if spec.has_proxy
            && let Some(containers) = status["containerStatuses"].as_array_mut()
        {
            containers.push(json!({
                "name": objects::PROXY_CONTAINER_NAME, "image": objects::PROXY_IMAGE, "imageID": objects::PROXY_IMAGE, "ready": true, "started": true,
                "restartCount": 0, "state": {"running": {"startedAt": self.created_at.to_rfc3339()}}, "lastState": {},
            }));
        }
        if !self.uid.is_empty() {
            status["podIP"] = json!(self.ip());
            status["podIPs"] = json!([{"ip": self.ip()}]);
            for container in status["containerStatuses"]
                .as_array_mut()
                .into_iter()
                .flatten()
            {
                let id = self.container_id(container["name"].as_str().unwrap_or_default());
                container["containerID"] = json!(format!("containerd://{id}"));
            }
        }
        status
    }

    /// Returns the complete object as it is first created. `owner` is the `ReplicaSet` or
    /// `StatefulSet` that creates it.
    #[must_use]
    pub fn to_object(&self, spec: &ServiceSpec, template: &Value, owner: &Value) -> Value {
        let mut labels = template["metadata"]["labels"].clone();
        if self.replica_set.is_some() {
            labels[POD_TEMPLATE_HASH] = json!(self.template_hash);
        } else {
            labels["controller-revision-hash"] =
                json!(format!("{}-{}", spec.name, self.template_hash));
            labels["statefulset.kubernetes.io/pod-name"] = json!(self.name);
        }
        let mut pod_spec = template["spec"].clone();
        pod_spec["nodeName"] = json!(self.node);
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": self.name,
                "namespace": spec.namespace,
                "labels": labels,
                "annotations": template["metadata"]["annotations"],
                "ownerReferences": [{
                    "apiVersion": "apps/v1", "kind": owner["kind"], "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
                    "controller": true, "blockOwnerDeletion": true,
                }],
            },
            "spec": pod_spec,
            "status": self.status(spec),
        })
    }
}

impl Pod {
    /// Moves the working set towards its target by one second. `jitter` is between -1 and 1.
    pub(super) fn step_memory(&mut self, spec: &ServiceSpec, jitter: f64) {
        let usual = f64::from(spec.memory_limit_mib) * 1_048_576.0 * spec.memory_share;
        let target = self.effect.memory_target_bytes.unwrap_or(usual);
        let step = self.effect.memory_step_bytes;
        self.memory_bytes +=
            (target - self.memory_bytes).clamp(-4.0 * step, step) + usual * 0.002 * jitter;
        self.memory_bytes = self.memory_bytes.max(1e6);
    }
}
