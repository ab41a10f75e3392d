//! The simulated cluster and the records that the checks need.

use picket_adapters::in_memory::{InMemoryAuditLog, InMemoryBus};
use picket_coordinator_simulation::World;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::outcome::ObjectRef;
use picket_loadtest::SimCluster;
use picket_loadtest::cluster::dependence::ClusterDependency;
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::scenario::{Scenario, plan_faults};
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The name of the only cluster.
pub const CLUSTER_NAME: &str = "east";
/// Faults begin after this time, because the baselines need data first.
const FIRST_FAULT_AFTER_S: f64 = 45.0;

/// A write that the cluster accepted from an actuator.
#[derive(Clone, Debug)]
pub struct AcceptedWrite {
    pub entry: EntryId,
    pub object: ObjectRef,
    pub uid: String,
    /// The version that the write required; empty if it created the object.
    pub on_version: String,
    /// True if the write takes down the last ready pods of a workload that had been ready long
    /// enough for the observer to report it.
    pub leaves_no_ready_pod: bool,
}

/// A write that an actuator retried after a conflict. The object had a new version, but the same
/// spec, action id and fencing token.
#[derive(Debug)]
pub struct RetriedWrite {
    pub claimed_version: String,
    pub new_version: String,
}

/// A machine that runs actuators. Its disk and its audit log outlive their processes.
#[derive(Debug)]
pub struct ActuatorMachine {
    pub journal: PathBuf,
    pub audit: InMemoryAuditLog,
}

/// The cluster of one run.
pub struct SimClusterEnvironment {
    pub name: ClusterName,
    /// True if the observer has the RBAC roles of an older release and cannot list what
    /// the cluster depends on.
    pub old_roles: bool,
    /// True if half of the actuators' writes arrive after their deadline. At the normal rate, a
    /// write rarely arrives after the actuator has checked its result.
    pub slow_actions: bool,
    pub sim: Arc<Mutex<SimCluster>>,
    pub bus: InMemoryBus,
    pub machines: Vec<ActuatorMachine>,
    writes: Mutex<Vec<AcceptedWrite>>,
    retries: Mutex<Vec<RetriedWrite>>,
}

fn lock<T>(what: &Mutex<T>) -> MutexGuard<'_, T> {
    what.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SimClusterEnvironment {
    /// Creates a cluster with faults drawn from the seed.
    pub fn new(seed: u64, chaos_s: f64, machines: usize) -> Self {
        let name = ClusterName::from(CLUSTER_NAME);
        let scenario = Scenario::Demo;
        let plans = plan_faults(
            scenario,
            seed,
            std::slice::from_ref(&name),
            chaos_s,
            FIRST_FAULT_AFTER_S,
        );
        let mut sim = SimCluster::new(
            CLUSTER_NAME,
            seed,
            World::wall_time(),
            scenario.parameters(),
        )
        .with_faults(&plans);
        choose_special_workloads(&mut sim, seed);
        Self {
            old_roles: seed % 8 == 5,
            slow_actions: seed.is_multiple_of(4),
            ..Self::around(sim, seed, machines)
        }
    }

    /// Creates a small cluster without faults of its own.
    pub fn for_restores(seed: u64, machines: usize) -> Self {
        let parameters = SimParameters {
            configured_services: crate::restores::WORKLOADS,
            ..SimParameters::default()
        };
        let sim = SimCluster::new(CLUSTER_NAME, seed, World::wall_time(), parameters);
        Self::around(sim, seed, machines)
    }

    fn around(sim: SimCluster, seed: u64, machines: usize) -> Self {
        let root = std::env::temp_dir().join(format!(
            "picket-mesh-{}-{seed}-{}",
            std::process::id(),
            next_run_number()
        ));
        let machine = |n: usize| ActuatorMachine {
            journal: root.join(n.to_string()),
            audit: InMemoryAuditLog::default(),
        };
        Self {
            name: CLUSTER_NAME.into(),
            old_roles: false,
            slow_actions: false,
            sim: Arc::new(Mutex::new(sim)),
            bus: InMemoryBus::default(),
            machines: (0..machines).map(machine).collect(),
            writes: Mutex::default(),
            retries: Mutex::default(),
        }
    }

    pub fn cluster(&self) -> MutexGuard<'_, SimCluster> {
        lock(&self.sim)
    }

    pub fn retries(&self) -> MutexGuard<'_, Vec<RetriedWrite>> {
        lock(&self.retries)
    }

    pub fn writes(&self) -> MutexGuard<'_, Vec<AcceptedWrite>> {
        lock(&self.writes)
    }

    /// Returns the name of one of the service's pods; empty if it has none.
    pub fn first_pod_of(&self, service: &ServiceId) -> String {
        let pods = self
            .cluster()
            .store
            .list("v1", "Pod", Some(&service.namespace));
        let pod = pods
            .iter()
            .find(|pod| pod["metadata"]["labels"]["app"] == service.name);
        pod.and_then(|pod| pod["metadata"]["name"].as_str())
            .unwrap_or_default()
            .to_owned()
    }

    /// Pages the on-call operator about a service.
    pub fn page_operator(&self, service: &str) {
        self.cluster().page_operator(service);
    }

    /// Deletes the run's files.
    pub fn remove_files(&self) {
        if let Some(root) = self
            .machines
            .first()
            .and_then(|machine| machine.journal.parent())
        {
            _ = std::fs::remove_dir_all(root);
        }
    }
}

/// Picks three workloads that the cluster depends on and two that run a single pod. Their names do
/// not reveal this. At least one of the five is among the first three services, which receive most
/// proposals.
fn choose_special_workloads(sim: &mut SimCluster, seed: u64) {
    let mut names: Vec<String> = sim
        .service_ids()
        .into_iter()
        .map(|service| service.name)
        .collect();
    let mut rng = ChaCha8Rng::seed_from_u64(seed ^ 0x6465_7065_6e64);
    let first = names.remove(rng.random_range(0..3));
    names.shuffle(&mut rng);
    names.insert(rng.random_range(0..5), first);
    for (name, how) in names.iter().zip(ClusterDependency::ALL) {
        sim.add_cluster_dependency(name, how);
    }
    names
        .iter()
        .skip(ClusterDependency::ALL.len())
        .take(2)
        .for_each(|name| sim.reduce_to_single_pod(name));
}

/// Returns a unique number for a run's folder, so that runs with the same seed in one process do
/// not share files. The number does not affect the simulation.
fn next_run_number() -> u64 {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    RUNS.fetch_add(1, Ordering::Relaxed)
}
