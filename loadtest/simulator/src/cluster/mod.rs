//! Simulates a cluster with its objects, controllers, load, faults and telemetry, in steps of one
//! second of event time.
//!
//! The API server uses only [`SimCluster::store`]. In the next step, the simulation reacts to the
//! changed objects, as controllers do.

pub(crate) mod background;
mod certificates;
pub mod configuration;
pub mod controllers;
mod daemon_sets;
pub mod dependence;
mod endpoints;
pub mod histogram;
mod network;
pub mod pod;
mod revision_history;
mod routine;
pub mod service;
mod stateful;
pub mod traffic;
mod volumes;

use crate::emitters::ExportState;
use crate::faults::lifecycle::ActiveFault;
use crate::objects;
use crate::parameters::SimParameters;
use crate::store::{ObjectStore, hash_text};
use crate::topology;
use crate::truth::SpecWrite;
use background::BackgroundPods;
use dependence::ClusterDependency;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::time::Timestamp;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use service::ServiceState;
use std::collections::{BTreeMap, BTreeSet};

/// The service that serves the admission webhook in the cluster of `topology::mixed`.
const WEBHOOK_SERVICE: &str = "reports";

/// A Kubernetes event or an error log record before its conversion to telemetry.
#[derive(Clone, Debug)]
pub struct LogLine {
    pub at: Timestamp,
    /// Index of the service.
    pub service: usize,
    /// Name of the pod.
    pub pod: Option<String>,
    pub body: String,
    /// `k8s.event.reason`, for Kubernetes events.
    pub reason: Option<&'static str>,
    /// `k8s.deployment.revision`, for rollouts.
    pub revision: Option<i64>,
}

/// Random numbers with one stream per purpose, so that a change in one part of the simulation does
/// not affect the others.
#[derive(Debug)]
pub(crate) struct RngStreams {
    pub controllers: ChaCha8Rng,
    pub traffic: ChaCha8Rng,
    pub faults: ChaCha8Rng,
    pub telemetry: ChaCha8Rng,
    pub routine: ChaCha8Rng,
}

impl RngStreams {
    fn new(seed: u64, cluster: &str) -> Self {
        let of = |stream: u64| {
            let mut rng = ChaCha8Rng::seed_from_u64(seed ^ hash_text(cluster));
            rng.set_stream(stream);
            rng
        };
        Self {
            controllers: of(1),
            traffic: of(2),
            faults: of(3),
            telemetry: of(4),
            routine: of(5),
        }
    }
}

/// A simulated cluster.
#[derive(Debug)]
pub struct SimCluster {
    /// The objects of the cluster. The API server reads and writes them.
    pub store: ObjectStore,
    /// The changes of a `spec` that the API server has accepted, in order.
    pub spec_writes: Vec<SpecWrite>,
    /// How many times a running simulation sends each export. More than 1 floods the gateway.
    pub telemetry_copies: u32,
    pub(crate) name: ClusterName,
    pub(crate) started_at: Timestamp,
    pub(crate) now: Timestamp,
    pub(crate) parameters: SimParameters,
    pub(crate) services: Vec<ServiceState>,
    pub(crate) streams: RngStreams,
    pub(crate) log_lines: Vec<LogLine>,
    pub(crate) faults: Vec<ActiveFault>,
    pub(crate) exported: ExportState,
    pub(crate) routines: Vec<routine::RoutineActivity>,
    /// How the cluster depends on its services, by the index of the service.
    pub(crate) dependences: BTreeMap<usize, ClusterDependency>,
    pub(crate) background: BackgroundPods,
    /// For each service, the names of the pods in its `EndpointSlice`, and whether they are ready.
    endpoints: Vec<Vec<(String, bool)>>,
}

impl SimCluster {
    /// Creates a healthy cluster at the time `start`. All pods are ready.
    #[must_use]
    pub fn new(name: &str, seed: u64, start: Timestamp, parameters: SimParameters) -> Self {
        let store = ObjectStore::new(seed ^ hash_text(name), start);
        let mut specs = if parameters.emitter.is_some() {
            topology::mixed_services()
        } else {
            topology::services()
        };
        specs.extend(parameters.visitor_service.then(topology::visitor_service));
        specs.retain(|spec| !parameters.omitted_services.contains(&spec.name));
        let configured = parameters.configured_services;
        specs.retain(|spec| configured.is_empty() || configured.contains(&spec.name));
        let services = specs.into_iter().map(ServiceState::new).collect();
        let mut cluster = Self {
            store,
            spec_writes: Vec::new(),
            telemetry_copies: 1,
            name: name.into(),
            started_at: start,
            now: start,
            parameters,
            services,
            streams: RngStreams::new(seed, name),
            log_lines: Vec::new(),
            faults: Vec::new(),
            exported: ExportState::default(),
            routines: Vec::new(),
            dependences: BTreeMap::new(),
            background: BackgroundPods::default(),
            endpoints: Vec::new(),
        };
        cluster.set_up();
        cluster
    }

    #[must_use]
    pub const fn name(&self) -> &ClusterName {
        &self.name
    }

    /// Returns the event time that the simulation has reached.
    #[must_use]
    pub const fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the names of the services in a stable order.
    #[must_use]
    pub fn service_ids(&self) -> Vec<ServiceId> {
        (0..self.services.len())
            .map(|at| self.service_id_at(at))
            .collect()
    }

    /// Advances the simulation to `to` in steps of one second.
    pub fn advance(&mut self, to: Timestamp) {
        while self.now.plus_ms(1000) <= to {
            self.step();
        }
    }

    /// Same as [`Self::advance`], but stops as soon as telemetry is due.
    pub fn advance_until_telemetry_due(&mut self, to: Timestamp) {
        while self.now.plus_ms(1000) <= to && !self.telemetry_is_due() {
            self.step();
        }
    }

    fn step(&mut self) {
        self.now = self.now.plus_ms(1000);
        self.store.set_now(self.now);
        self.run_autoscaling_and_releases();
        self.run_background_workloads();
        self.run_controllers();
        daemon_sets::reconcile_all(&mut self.store);
        self.run_faults();
        self.run_traffic();
        self.track_recovery();
    }

    pub(crate) fn service_index(&self, name: &str) -> Option<usize> {
        self.services.iter().position(|s| s.spec.name == name)
    }

    pub(crate) fn log(&mut self, line: LogLine) {
        // Each telemetry export empties the buffer. The limit bounds it in runs that export
        // nothing.
        if self.log_lines.len() < 10_000 {
            self.log_lines.push(line);
        }
    }

    fn set_up(&mut self) {
        let namespaces: BTreeSet<&str> = self.services.iter().map(|s| s.spec.namespace).collect();
        for name in namespaces {
            if let Err(error) = self.store.create(objects::namespace(name)) {
                tracing::error!(%error, name, "cannot create an initial namespace");
            }
        }
        for (group, version) in [
            ("apps", "v1"),
            ("autoscaling", "v2"),
            ("networking.k8s.io", "v1"),
        ] {
            if let Err(error) = self
                .store
                .create(dependence::local_api_service(group, version))
            {
                tracing::error!(%error, group, "cannot create an initial APIService");
            }
        }
        for at in 0..self.services.len() {
            let spec = self.services[at].spec.clone();
            let mut objects = if self.is_configured(at) {
                configuration::initial_objects(&spec)
            } else {
                vec![objects::deployment(&spec, "v1.0.0")]
            };
            objects.push(dependence::default_service_object(&spec));
            if spec.volume_gib > 0 {
                objects.push(objects::volume_claim(&spec));
            }
            for object in objects {
                // The topology contains each object once, so the object cannot exist yet.
                if let Err(error) = self.store.create(object) {
                    tracing::error!(%error, service = spec.name, "the topology contains a duplicate object");
                }
            }
            if spec.certificate {
                self.issue_certificate(
                    at,
                    self.now
                        .plus_ms((self.parameters.certificate_life_s * 1000.0) as i64),
                );
            }
        }
        if self.parameters.attack_path {
            self.open_attack_path();
        }
        self.start_pods_ready();
        self.compute_nominal_traffic();
        if self.parameters.emitter.is_some() {
            self.set_up_background_workloads();
            // An admission webhook checks every change to a Deployment. Its service runs in the
            // same cluster.
            self.add_cluster_dependency(WEBHOOK_SERVICE, ClusterDependency::Webhook);
        }
    }
}

#[cfg(test)]
mod tests;
