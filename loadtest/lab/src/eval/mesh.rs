//! Builds Picket's roles in one process, on virtual time. The evaluations and the scenarios add the
//! roles that they need, and step them in their own order.
//!
//! The roles are compiled again for each set of port types, so all meshes have the same ports. The
//! steps return boxed futures, so that only this crate compiles them.

mod ports;
mod retry_budget;

pub use picket_mesh_simulation::change_feed::send_list;
pub use ports::{MeshBus, MeshClient, MeshReader, ScriptedLedger, SentPage};

use ed25519_dalek::SigningKey;
use futures::future::BoxFuture;
use picket::roles::coordinator::state_machine_settings;
use picket_actuator::{Actuator, ActuatorPorts};
use picket_adapters::in_memory::{InMemoryAuditLog, InMemoryBus, InMemoryOuterLock};
use picket_adapters::journal::FileJournal;
use picket_agent_runtime::{AgentGroup, AgentPolicyCheck, AgentPorts};
use picket_assembly::{AgentProcess, ClusterSource};
use picket_built_in_agents::{agent_profile, built_in_documents};
use picket_core::action::Digest;
use picket_core::config::Config;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::incident_record::IncidentRecord;
use picket_core::limits::LimitRules;
use picket_core::pages::PageUrlSender;
use picket_core::phase::Phase;
use picket_core::ports::{Coordinator as _, PortResult};
use picket_core::proposal::Work;
use picket_core::signal::SignalBatch;
use picket_core::time::{Clock, Timestamp};
use picket_core::topics;
use picket_diagnosis::{EvidenceEngine, Retriever};
use picket_gitops::{GitOpsExecutor, Previewer, RoutingExecutor};
use picket_kubernetes::{ApiObjects, KubernetesExecutor, KubernetesReader, client_from_router};
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router};
use picket_mesh_simulation::change_feed::ChangeFeed;
use picket_mesh_simulation::inspection;
use picket_observer::Observer;
use picket_sealing::{ActuatorKey, Sealer};
use picket_state_machine::{InMemoryCoordinator, Settings};
use retry_budget::RetryBudget;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Real-time timeout for a call to a cluster's API. It is long, so that a slow machine changes no
/// result.
pub const CALL_TIMEOUT_MS: u64 = 60_000;
const READ_TOKEN: &str = "read";
const WRITE_TOKEN: &str = "write";

pub type MeshAgents = AgentGroup<MeshBus, MeshClient, EvidenceEngine, AgentPolicyCheck>;
type MeshActuator =
    Actuator<MeshClient, KubernetesExecutor, InMemoryAuditLog, FileJournal, InMemoryOuterLock>;

/// A simulated cluster, which its API server shares with whoever advances it.
#[derive(Clone)]
pub struct SharedCluster(Arc<Mutex<SimCluster>>);

impl SharedCluster {
    pub fn new(cluster: SimCluster) -> Self {
        Self(Arc::new(Mutex::new(cluster)))
    }

    pub fn lock(&self) -> MutexGuard<'_, SimCluster> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a client of the cluster's API with the actuator's credentials.
    pub fn actuator_api(&self) -> ApiObjects {
        self.api(WRITE_TOKEN)
    }

    fn api(&self, token: &str) -> ApiObjects {
        let tokens = ApiTokens {
            read: READ_TOKEN.into(),
            write: WRITE_TOKEN.into(),
        };
        let client = client_from_router(router(self.0.clone(), tokens), token);
        ApiObjects::new(client, CALL_TIMEOUT_MS)
    }
}

/// The agents of a mesh.
pub struct AgentSetup {
    pub kinds: Vec<AgentKind>,
    /// Without one, the agents search the built-in runbooks by keywords.
    pub retriever: Option<Arc<Retriever>>,
    /// Keeps the ids of this run apart from those of other runs.
    pub nonce: u64,
    pub has_model: bool,
    /// Returns the elapsed real time in milliseconds.
    pub stopwatch: Arc<dyn Fn() -> f64 + Send + Sync>,
}

impl Default for AgentSetup {
    fn default() -> Self {
        Self {
            kinds: AgentKind::ALL.into(),
            retriever: None,
            nonce: 1,
            has_model: false,
            stopwatch: Arc::new(|| 0.0),
        }
    }
}

/// A bus, a coordinator and the roles that were added to them.
pub struct Mesh {
    pub bus: MeshBus,
    pub coordinator: InMemoryCoordinator,
    /// The clusters that the agents will watch.
    pub clusters: Vec<ClusterName>,
    pub agents: Option<MeshAgents>,
    pub actuators: Vec<MeshActuator>,
    observers: Vec<Observer<MeshBus, MeshClient, MeshReader>>,
    previewers: Vec<(Previewer, MeshClient, RoutingExecutor<KubernetesExecutor>)>,
    change_feeds: Vec<(ChangeFeed, SharedCluster)>,
    journals: Vec<tempfile::TempDir>,
    config: Config,
    rules: LimitRules,
    time_ms: Arc<AtomicI64>,
    is_coordinator_lost: Arc<AtomicBool>,
    retries: RetryBudget,
    published: u64,
    incident_revision: u64,
}

pub fn signing_key() -> SigningKey {
    SigningKey::from_bytes(&[7; 32])
}

fn clock_of(time_ms: Arc<AtomicI64>) -> Clock {
    Arc::new(move || Timestamp(time_ms.load(Ordering::SeqCst)))
}

const fn no_cloud<'a>(_: &Work) -> Option<&'a KubernetesExecutor> {
    None
}

impl Mesh {
    pub fn new(config: Config, start: Timestamp) -> Self {
        let settings = state_machine_settings(&config, true);
        Self::with_settings(config, settings, start)
    }

    /// Like [`Self::new`], with settings of the coordinator that no configuration can give.
    pub fn with_settings(config: Config, settings: Settings, start: Timestamp) -> Self {
        let time_ms = Arc::new(AtomicI64::new(start.0));
        let clock = clock_of(time_ms.clone());
        Self {
            bus: MeshBus::default(),
            rules: settings.limits.clone(),
            coordinator: InMemoryCoordinator::new(settings, signing_key(), clock),
            clusters: Vec::new(),
            agents: None,
            actuators: Vec::new(),
            observers: Vec::new(),
            previewers: Vec::new(),
            change_feeds: Vec::new(),
            journals: Vec::new(),
            config,
            time_ms,
            is_coordinator_lost: Arc::default(),
            retries: RetryBudget::default(),
            published: 0,
            incident_revision: 0,
        }
    }

    /// Replaces the bus. It must come before the roles are added.
    #[must_use]
    pub fn with_bus(mut self, bus: InMemoryBus) -> Self {
        self.bus.inner = bus;
        self
    }

    /// Lets the roles retry after a transient error. Otherwise every error fails its step.
    #[must_use]
    pub const fn with_retries(mut self) -> Self {
        self.retries.is_enabled = true;
        self
    }

    /// Adds an observer and an actuator.
    ///
    /// # Errors
    /// Returns an error if the actuator's journal cannot be created.
    pub fn add_cluster(&mut self, cluster: &SharedCluster) -> anyhow::Result<()> {
        self.add_roles_of(cluster, None)
    }

    /// Like [`Self::add_cluster`], with the actuator's key and its previewer. `namespace` opts in for
    /// ConfigMaps. The actuator waits on tokio's clock after a creation, so pause that clock.
    ///
    /// # Errors
    /// Returns an error if the actuator's journal cannot be created.
    pub fn add_cluster_with_restores(
        &mut self,
        cluster: &SharedCluster,
        namespace: &str,
    ) -> anyhow::Result<()> {
        self.add_roles_of(cluster, Some(namespace))
    }

    fn add_roles_of(
        &mut self,
        cluster: &SharedCluster,
        restores_in: Option<&str>,
    ) -> anyhow::Result<()> {
        let name = cluster.lock().name().clone();
        let lists = KubernetesReader::new(name.clone(), cluster.api(READ_TOKEN))
            .with_prober(inspection::prober(&cluster.0));
        let (source, changes) = MeshReader::source(lists);
        let mut executor = KubernetesExecutor::new(cluster.actuator_api());
        if let Some(namespace) = restores_in {
            let key = ActuatorKey::new([9; 32]);
            changes.opt_in([namespace.to_owned()].into());
            changes.seal_for(Sealer::new(key.public(), [7; 32]));
            executor = executor.with_key(key);
            let git = GitOpsExecutor::without_repositories(self.clock());
            self.previewers.push((
                Previewer::new(name.clone(), String::new()),
                self.client(Principal::Actuator(name.clone())),
                RoutingExecutor::new(executor.clone(), git),
            ));
        }
        self.change_feeds
            .push((ChangeFeed::new(changes), cluster.clone()));
        self.add_observer(name.clone(), source, None);
        let folder = tempfile::tempdir()?;
        let ports = ActuatorPorts {
            coordinator: self.client(Principal::Actuator(name.clone())),
            executor,
            audit: InMemoryAuditLog::default(),
            journal: FileJournal::open(folder.path().join(name.as_str()))?,
        };
        let key = self.coordinator.verifying_key();
        let actuator = picket_assembly::actuator(&self.config.timing, name, key, true, ports, None);
        self.actuators.push(actuator);
        self.journals.push(folder);
        Ok(())
    }

    /// Adds the observer of a cluster whose objects the caller sends.
    pub fn add_observer(
        &mut self,
        cluster: ClusterName,
        source: ClusterSource<MeshReader>,
        script: Option<ScriptedLedger>,
    ) {
        let mut client = self.client(Principal::Observer(cluster.clone()));
        client.script = script;
        self.clusters.push(cluster.clone());
        let bus = self.bus.clone();
        let observer =
            picket_assembly::observer(&self.config, cluster, "observer", bus, client, source);
        self.observers.push(observer);
    }

    /// Starts the agents, in place of earlier ones, and returns the sender of their pages.
    ///
    /// # Errors
    /// Returns an error if the runbooks cannot be indexed.
    pub fn start_agents(&mut self, setup: AgentSetup) -> anyhow::Result<PageUrlSender> {
        let retriever = match setup.retriever {
            Some(retriever) => retriever,
            None => Arc::new(Retriever::new(built_in_documents(), None)?),
        };
        let members = setup.kinds.into_iter().map(|kind| {
            let rules = self.rules.clone();
            let ports = AgentPorts {
                bus: self.bus.clone(),
                coordinator: self.client(Principal::Agent(kind)),
                engine: picket_assembly::built_in_engine(&self.config, retriever.clone()),
                policy: AgentPolicyCheck { rules },
            };
            (agent_profile(kind), ports)
        });
        let process = AgentProcess {
            name: "eval".to_owned(),
            nonce: setup.nonce,
            clusters: self.clusters.clone(),
            replay: false,
            has_model: setup.has_model,
            stopwatch: setup.stopwatch,
            check_acceptance: Arc::new(|_, _| None),
        };
        let agents = picket_assembly::agents(&self.config, process, members);
        Ok(self.agents.insert(agents).page_sender())
    }

    /// Makes the observers forget what they know, as after a restart.
    pub fn restart_observers(&mut self, name: &str) {
        for observer in std::mem::take(&mut self.observers) {
            self.observers.push(observer.start_over(name.to_owned()));
        }
    }

    pub fn client(&self, principal: Principal) -> MeshClient {
        MeshClient {
            handle: self.coordinator.handle_for(principal),
            is_lost: self.is_coordinator_lost.clone(),
            script: None,
        }
    }

    pub fn operator(&self) -> MeshClient {
        self.client(Principal::Human("operator".into()))
    }

    /// While the coordinator is lost, each call of a client fails.
    pub fn set_coordinator_lost(&self, is_lost: bool) {
        self.is_coordinator_lost.store(is_lost, Ordering::SeqCst);
    }

    /// Grants these agents a phase, as an operator does.
    ///
    /// # Errors
    /// Returns an error if the coordinator refuses.
    pub async fn grant(&mut self, agents: &[AgentKind], phase: Phase) -> anyhow::Result<()> {
        let operator = self.operator();
        for &agent in agents {
            let command = Command::SetPhase {
                agent,
                phase,
                stop_epoch: 0,
                why: "evaluation".into(),
            };
            let id = format!("grant-{agent}").into();
            let answer = operator.submit(id, command).await?;
            anyhow::ensure!(!matches!(answer, Answer::Refused { .. }), "{answer:?}");
        }
        Ok(())
    }

    pub fn clock(&self) -> Clock {
        clock_of(self.time_ms.clone())
    }

    pub fn now(&self) -> Timestamp {
        Timestamp(self.time_ms.load(Ordering::SeqCst))
    }

    pub fn set_time(&self, now: Timestamp) {
        self.time_ms.store(now.0, Ordering::SeqCst);
    }

    /// Begins a step: sets the time, and lets the coordinator act on it.
    ///
    /// # Errors
    /// Returns the last transient error, if the roles have retried for too long.
    pub fn advance_to(&mut self, now: Timestamp) -> PortResult<()> {
        self.set_time(now);
        self.coordinator.tick();
        self.retries.end_step()
    }

    /// Publishes telemetry, as the gateway does.
    pub fn publish(&mut self, batch: impl Into<Arc<SignalBatch>>) -> PortResult<()> {
        // No batch is sent twice here, so a counter can serve as the deduplication key.
        self.published += 1;
        let key = Digest::of(&self.published.to_be_bytes());
        self.bus.inner.publish_shared(batch.into(), &key)
    }

    /// Sends the observers what has changed in the simulated clusters.
    pub fn send_changes(&mut self) {
        for (feed, cluster) in &mut self.change_feeds {
            feed.send_new_changes(&cluster.lock().store);
        }
    }

    /// `now` is what the observers' clock shows, which may be wrong.
    pub fn step_observers(&mut self, now: Timestamp) -> BoxFuture<'_, PortResult<()>> {
        Box::pin(async move {
            for observer in &mut self.observers {
                self.retries.record(observer.step(now).await)?;
            }
            Ok(())
        })
    }

    /// `now` is what the agents' clock shows, which may be wrong.
    pub fn step_agents(&mut self, now: Timestamp) -> BoxFuture<'_, PortResult<()>> {
        Box::pin(async move {
            match &mut self.agents {
                Some(agents) => self.retries.record(agents.step(now).await),
                None => Ok(()),
            }
        })
    }

    pub fn step_actuators(&mut self) -> BoxFuture<'_, PortResult<()>> {
        let now = self.now();
        Box::pin(async move {
            for (previewer, client, routes) in &mut self.previewers {
                let step = previewer.step(&*client, routes, no_cloud, 0);
                self.retries.record(step.await)?;
            }
            for actuator in &mut self.actuators {
                self.retries.record(actuator.step(&move || now, 0).await)?;
            }
            Ok(())
        })
    }

    /// Returns the latest record of each incident.
    pub async fn incidents(&self) -> PortResult<Vec<IncidentRecord>> {
        Ok(topics::INCIDENT.all().read(&self.bus).await?.collect())
    }

    /// Returns the records that have changed since the last call.
    pub async fn changed_incidents(&mut self) -> PortResult<Vec<IncidentRecord>> {
        let all = topics::INCIDENT.all();
        let changed = all.read_new(&self.bus, &mut self.incident_revision).await?;
        Ok(changed.collect())
    }
}
