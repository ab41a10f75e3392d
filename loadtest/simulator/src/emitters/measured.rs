//! The data about pods and containers from which the simulated collectors generate telemetry.

use crate::cluster::SimCluster;
use crate::cluster::background::BackgroundPod;
use crate::cluster::pod::{ContainerPhase, Pod};
use crate::cluster::service::ServiceState;
use crate::objects;
use crate::store::{hash_text, mix_bits};
use picket_core::time::Timestamp;

pub(super) struct PodMeasurements<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    pub uid: &'a str,
    pub node: &'a str,
    /// Kind and name of the workload.
    pub workload: (&'static str, &'a str),
    /// Kind, name and uid of the job or `ReplicaSet` that owns the pod.
    pub set: Option<(&'static str, &'a str, &'a str)>,
    pub created_at: Timestamp,
    /// The phase as a number: 1 pending, 2 running, 3 succeeded.
    pub phase: i64,
    /// Requests that the pod has served. They determine its network traffic.
    pub requests: f64,
    pub containers: Vec<ContainerMeasurements<'a>>,
    /// The index of the service, and the index of the pod within it.
    pub place: Option<(usize, usize)>,
}

#[derive(Clone)]
pub(super) struct ContainerMeasurements<'a> {
    pub name: &'a str,
    pub image: &'a str,
    pub id: String,
    /// The start of the container, from which its CPU time counts.
    pub since: Timestamp,
    /// True if the container is running. The kubelet reports metrics only for running containers.
    pub is_running: bool,
    pub is_ready: bool,
    pub restarts: u32,
    pub cores: f64,
    pub cpu_s: f64,
    pub memory_bytes: f64,
    pub memory_limit: Option<f64>,
    pub memory_request: Option<f64>,
    pub cpu_limit: Option<f64>,
    pub cpu_request: Option<f64>,
}

impl PodMeasurements<'_> {
    /// Returns deterministic noise from -1 to 1 for this pod and time. `what` is a salt that gives
    /// each metric different noise.
    pub fn jitter(&self, at: Timestamp, what: u64) -> f64 {
        jitter(self.uid, at, what)
    }
}

/// Returns deterministic noise from -1 to 1, computed from a hash of the arguments.
pub(super) fn jitter(of: &str, at: Timestamp, what: u64) -> f64 {
    (mix_bits(hash_text(of) ^ at.0.unsigned_abs() ^ (what << 48)) % 20_001) as f64 / 10_000.0 - 1.0
}

impl SimCluster {
    /// Returns all pods in the order of their services, followed by those that serve no requests.
    pub(super) fn measured_pods(&self) -> Vec<PodMeasurements<'_>> {
        let places = self
            .services
            .iter()
            .enumerate()
            .flat_map(|(at, service)| (0..service.pods.len()).map(move |pod| (at, pod)));
        let mut pods: Vec<_> = places
            .map(|(at, pod)| measure_service_pod(&self.services[at], (at, pod)))
            .collect();
        pods.extend(self.background.pods.iter().map(measure_background_pod));
        pods
    }
}

fn measure_service_pod(service: &ServiceState, place: (usize, usize)) -> PodMeasurements<'_> {
    let (spec, pod) = (&service.spec, &service.pods[place.1]);
    let mut containers = vec![main_container(spec.name, pod)];
    if spec.has_proxy {
        containers.push(ContainerMeasurements {
            name: objects::PROXY_CONTAINER_NAME,
            image: objects::PROXY_IMAGE,
            id: pod.container_id(objects::PROXY_CONTAINER_NAME),
            since: pod.created_at,
            is_running: true,
            is_ready: true,
            restarts: 0,
            cores: 0.02 + 0.05 * pod.cpu,
            cpu_s: 0.02 * pod.cpu_s,
            memory_bytes: 62e6,
            memory_limit: None,
            memory_request: None,
            cpu_limit: None,
            cpu_request: None,
        });
    }
    PodMeasurements {
        namespace: spec.namespace,
        name: &pod.name,
        uid: &pod.uid,
        node: pod.node,
        workload: (spec.controller.as_str(), spec.name),
        set: pod
            .replica_set
            .as_ref()
            .map(|(name, uid)| ("ReplicaSet", name.as_str(), uid.as_str())),
        created_at: pod.created_at,
        phase: if pod.waiting_reason() == Some("ContainerCreating") {
            1
        } else {
            2
        },
        requests: pod.requests,
        containers,
        place: Some(place),
    }
}

fn main_container<'a>(name: &'a str, pod: &'a Pod) -> ContainerMeasurements<'a> {
    ContainerMeasurements {
        name,
        image: &pod.image,
        id: pod.container_id(name),
        since: pod.ended_at.unwrap_or(pod.created_at),
        is_running: !matches!(pod.phase, ContainerPhase::BackOff(_))
            && pod.waiting_reason().is_none(),
        is_ready: pod.is_ready(),
        restarts: pod.restarts,
        cores: pod.cpu,
        cpu_s: pod.cpu_s,
        memory_bytes: pod.memory_bytes,
        memory_limit: Some(pod.memory_limit_bytes),
        memory_request: Some(pod.memory_request_bytes),
        cpu_limit: pod.cpu_limit,
        cpu_request: Some(pod.cpu_request),
    }
}

fn measure_background_pod(pod: &BackgroundPod) -> PodMeasurements<'_> {
    let container = ContainerMeasurements {
        name: pod.workload.1,
        image: pod.image,
        id: format!("{:016x}", hash_text(&pod.uid)).repeat(4),
        since: pod.since,
        is_running: !pod.is_finished,
        is_ready: !pod.is_finished,
        restarts: 0,
        cores: pod.cores,
        cpu_s: pod.cpu_s,
        memory_bytes: pod.memory_bytes,
        memory_limit: None,
        memory_request: None,
        cpu_limit: None,
        cpu_request: None,
    };
    PodMeasurements {
        namespace: pod.namespace,
        name: &pod.name,
        uid: &pod.uid,
        node: pod.node,
        workload: pod.workload,
        set: pod.job.as_ref().map(|(name, _)| ("Job", name.as_str(), "")),
        created_at: pod.since,
        phase: if pod.is_finished { 3 } else { 2 },
        requests: 0.0,
        containers: vec![container],
        place: None,
    }
}
