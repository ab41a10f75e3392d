//! The state of a simulated service.

use crate::cluster::pod::Pod;
use crate::objects::DeploymentView;
use crate::topology::ServiceSpec;
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct Volume {
    pub capacity_bytes: f64,
    pub used_bytes: f64,
    /// Completion time and new size of a resize in progress.
    pub resizing: Option<(Timestamp, f64)>,
}

#[derive(Clone, Debug, Default)]
pub struct Certificate {
    pub not_after: Timestamp,
    /// Completion time of an issuance in progress.
    pub issuing: Option<Timestamp>,
    /// Number of renewal requests.
    pub requests: u32,
    /// Number of completed renewals.
    pub issued: u32,
}

/// The effects of faults on a whole service. They are recomputed every second.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceEffect {
    /// Factor for the load from outside the cluster.
    pub load_factor: f64,
    /// Additional requests per second.
    pub extra_rps: f64,
    /// Added latency in seconds and share of lost calls, by the index of the callee.
    pub calls: BTreeMap<usize, (f64, f64)>,
}

impl ServiceEffect {
    pub const NONE: Self = Self {
        load_factor: 1.0,
        extra_rps: 0.0,
        calls: BTreeMap::new(),
    };
}

/// A service's traffic in the current second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Traffic {
    /// Requests per second.
    pub rate: f64,
    /// Mean latency, in seconds.
    pub latency_s: f64,
    /// Share of requests that fail.
    pub error_ratio: f64,
    /// Load of a pod, 0..1 (more when overloaded).
    pub utilisation: f64,
}

/// The error message that a healthy service logs.
pub const DEFAULT_ERROR_MESSAGE: &str = "client closed the connection";

#[derive(Clone, Debug)]
pub struct ServiceState {
    pub spec: ServiceSpec,
    /// The Deployment as last read, or `None` if it does not exist.
    pub deployment: Option<DeploymentView>,
    /// The object that `deployment` was read from.
    pub(super) read_from: Option<Arc<Value>>,
    /// The object after the last status update, with the counts of total, updated and ready pods at
    /// that time.
    pub(super) status: Option<(Arc<Value>, [u32; 3])>,
    pub pods: Vec<Pod>,
    /// Pods that lost the labels of their `ReplicaSet`. They keep running, but get no requests.
    pub released: Vec<Pod>,
    /// Revision of the current pod template.
    pub revision: i64,
    pub volume: Option<Volume>,
    pub certificate: Option<Certificate>,
    /// True if network policies keep all requests from the service.
    pub quarantined: bool,
    /// True if no Service selects its pods.
    pub lacks_service: bool,
    /// Slowly changing noise in the request rate.
    pub drift: f64,
    pub traffic: Traffic,
    /// The baseline: traffic without faults or noise.
    pub nominal: Traffic,
    pub effect: ServiceEffect,
    /// Bytes sent to each callee since the last export.
    pub flow_bytes: BTreeMap<usize, f64>,
    /// Added latency in seconds and share of lost calls in the current second, by callee.
    pub link: BTreeMap<usize, (f64, f64)>,
    /// Requests that failed since the last export.
    pub failed_requests: f64,
    /// The message that the service logs for failed requests.
    pub error_message: &'static str,
    /// Time since which the service has had fewer available replicas than desired.
    pub short_since: Option<Timestamp>,
    /// Number of the next image tag.
    pub next_version: u32,
}

impl ServiceState {
    /// Creates a service that has no objects or pods yet.
    #[must_use]
    pub fn new(spec: ServiceSpec) -> Self {
        let gib = f64::from(spec.volume_gib) * 1_073_741_824.0;
        Self {
            volume: (spec.volume_gib > 0).then_some(Volume {
                capacity_bytes: gib,
                used_bytes: gib * 0.55,
                resizing: None,
            }),
            spec,
            deployment: None,
            read_from: None,
            status: None,
            pods: Vec::new(),
            released: Vec::new(),
            revision: 0,
            certificate: None,
            quarantined: false,
            lacks_service: false,
            drift: 0.0,
            traffic: Traffic::default(),
            nominal: Traffic::default(),
            effect: ServiceEffect::NONE,
            flow_bytes: BTreeMap::new(),
            link: BTreeMap::new(),
            failed_requests: 0.0,
            error_message: DEFAULT_ERROR_MESSAGE,
            short_since: None,
            next_version: 1,
        }
    }

    #[must_use]
    pub fn ready_pod_count(&self) -> usize {
        self.pods.iter().filter(|pod| pod.is_ready()).count()
    }

    /// Returns true if no request reaches its pods.
    #[must_use]
    pub const fn is_cut_off(&self) -> bool {
        self.quarantined || self.lacks_service
    }

    /// Finds a pod by its name, even if it was released.
    #[must_use]
    pub fn pod_named(&self, name: &str) -> Option<&Pod> {
        let mut pods = self.pods.iter().chain(&self.released);
        pods.find(|pod| pod.name == name)
    }

    /// Returns the desired number of replicas.
    #[must_use]
    pub fn desired_replicas(&self) -> u32 {
        self.deployment.as_ref().map_or(0, |d| d.replicas)
    }

    /// Requests per second that one pod can serve.
    #[must_use]
    pub fn pod_capacity_rps(&self) -> f64 {
        (self.nominal.rate / f64::from(self.spec.replicas) / self.spec.usual_utilisation).max(1.0)
    }
}
