//! Runs the production roles. Each process may die at any point, and the next one starts
//! with only what is on disk.

use crate::coordinator::{CallerRole, SimCoordinator};
use crate::executor::{ClusterExecutor, SimAuditLog};
use crate::fabricating::{FabricatingEngine, FabricatingModel, FaultyEngine};
use crate::inspection;
use crate::site::SimClusterEnvironment;
use crate::transport::{ApiAccessLevel, SimTransport};
use picket_actuator::{Actuator, ActuatorPorts, ActuatorSettings};
use picket_adapters::in_memory::InMemoryOuterLock;
use picket_adapters::journal::FileJournal;
use picket_agent_runtime::AgentPolicyCheck;
use picket_agent_runtime::{AgentGroup, AgentPorts, AgentProfile, AgentSettings, ReplicaLease};
use picket_built_in_agents::built_in_catalogue;
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::{SimEvent, World, executor};
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::LimitRules;
use picket_core::ports::{Notifier, PortResult};
use picket_core::time::Timestamp;
use picket_detection::{CorrelationSettings, DetectionSettings};
use picket_diagnosis::model::{ModelAssistedEngine, ModelPanel};
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use picket_kubernetes::{ApiObjects, ObjectReader};
use picket_observer::{Observer, ObserverSettings};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Pause between two iterations of an agent's or observer's main loop.
const STEP_INTERVAL_MS: u64 = 1_000;
/// Pause between two iterations of the actuator's main loop.
const ACTUATOR_STEP_INTERVAL_MS: u64 = 200;
const REPLICA_LEASE_MS: i64 = 8_000;
/// Half of the processes die after a random time in this range; the others do not die.
const PROCESS_LIFETIME_RANGE_MS: (u64, u64) = (20_000, 150_000);

/// The shared state that the agents, observers and actuators of a run need.
#[derive(Clone)]
pub struct RoleContext {
    pub world: Arc<World>,
    pub site: Arc<SimClusterEnvironment>,
    pub retriever: Arc<Retriever>,
    pub rules: LimitRules,
    pub seed: u64,
}

/// Runs one role until the run ends, and restarts it when it dies. `run_process` runs one process
/// and receives the number of that process.
pub async fn supervise<F: Future<Output = ()> + Send>(
    world: Arc<World>,
    seed: u64,
    run_process: impl Fn(u64) -> F,
) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed ^ 0x6c69_6665);
    let mut incarnation = 0;
    while !world.callers_must_finish() {
        incarnation += 1;
        let dies_after_ms = if rng.random_bool(0.5) {
            rng.random_range(PROCESS_LIFETIME_RANGE_MS.0..PROCESS_LIFETIME_RANGE_MS.1)
        } else {
            u64::MAX / 2_000_000
        };
        let dies = async {
            executor::sleep_ms(dies_after_ms).await;
            if world.history().healed_ms.is_some() {
                std::future::pending::<()>().await;
            }
        };
        let dies = tokio::select! {
            biased;
            () = run_process(incarnation) => false,
            () = dies => true,
        };
        if dies {
            world.history().count_event(SimEvent::RoleKilled);
            executor::sleep_ms(rng.random_range(500..6_000)).await;
        }
    }
}

/// Returns the wall clock of a process, which may be wrong.
fn skewed_clock(offset_ms: i64) -> impl Fn() -> Timestamp + Send + Sync {
    move || World::wall_time().plus_ms(offset_ms)
}

fn trace_error(world: &World, who: &str, stepped: PortResult<()>) {
    if let Err(error) = stepped {
        world.trace(format_args!("{who}: {error}"));
    }
}

/// Runs a role's main loop until the simulation ends.
macro_rules! steps {
    ($world:expr, $who:expr, $every_ms:expr, $step:expr) => {
        while !$world.callers_must_finish() {
            trace_error(&$world, $who, $step.await);
            executor::sleep_ms($every_ms).await;
        }
    };
}

impl RoleContext {
    fn client(&self, principal: Principal, name: &str, salt: u64) -> Client {
        Client::new(&self.world, principal, name, self.seed ^ salt)
    }

    /// Without a `replica` number, the agent is the only one of its kind and takes no lease.
    pub async fn run_agent(
        self,
        kind: AgentKind,
        fabricates: bool,
        replica: Option<u64>,
        incarnation: u64,
    ) {
        let number = AgentKind::ALL.partition_point(|other| *other <= kind) as u64;
        let incarnation = incarnation + 100 * replica.unwrap_or(0);
        let salt = (number << 44) ^ (incarnation << 32);
        let name = format!("{kind}-{incarnation}");
        let stopwatch = || World::wall_time().0 as f64;
        let lease = ReplicaLease::new(name.clone(), REPLICA_LEASE_MS, stopwatch);
        lease.set_fleet(std::slice::from_ref(&self.site.name));
        let is_paused = Arc::new(AtomicBool::new(false));
        let role = replica.map_or(CallerRole::Other, |_| CallerRole::Replica {
            is_paused: is_paused.clone(),
        });
        let client = self.client(Principal::Agent(kind), &name, salt);
        let profile = match kind {
            AgentKind::Sre => picket_agent_sre::profile(),
            AgentKind::FinOps => picket_agent_finops::profile(),
            AgentKind::SecOps => picket_agent_secops::profile(),
            AgentKind::Named(_) => unreachable!("only built-in agents are simulated"),
        };
        let ports = AgentPorts {
            bus: lease.guard(self.site.bus.clone()),
            coordinator: lease.guard(SimCoordinator::new(&self.world, client, role)),
            engine: self.build_diagnosis_engine(fabricates, self.seed ^ salt),
            policy: AgentPolicyCheck {
                rules: self.rules.clone(),
            },
            notifier: lease.guard(OnCallNotifier(self.site.clone())),
        };
        let settings = agent_settings(&name, &self.site);
        let mut agent = AgentGroup::new(
            [(without_waiting_for_other_incidents(profile), ports)],
            settings,
            incarnation,
        );
        let mut terms = 0;
        let stepping = async {
            steps!(self.world, &name, STEP_INTERVAL_MS, async {
                if replica.is_some() {
                    agent.follow_lease(&lease, || {
                        terms += 1;
                        (format!("{name}-{terms}"), 1000 * incarnation + terms)
                    });
                }
                agent.step(World::wall_time()).await
            });
        };
        if replica.is_none() {
            return stepping.await;
        }
        let client = self.client(Principal::Agent(kind), &format!("{name}-lease"), !salt);
        let coordinator = SimCoordinator::new(&self.world, client, CallerRole::Other);
        let renewing = async {
            steps!(self.world, &name, 2 * STEP_INTERVAL_MS, async {
                match is_paused.load(Ordering::Relaxed) {
                    true => Ok(()),
                    false => lease.renew(&coordinator).await,
                }
            });
        };
        tokio::join!(biased; renewing, stepping);
    }

    fn build_diagnosis_engine(&self, fabricates: bool, seed: u64) -> FaultyEngine {
        let honest = || {
            EvidenceEngine::new(
                built_in_catalogue(),
                self.retriever.clone(),
                EngineSettings {
                    top_k: 5,
                    ..EngineSettings::default()
                },
            )
        };
        if fabricates {
            return FaultyEngine::Fabricating(Box::new(FabricatingEngine::new(
                honest(),
                &self.world,
                seed,
            )));
        }
        let panel = ModelPanel {
            models: vec![
                FabricatingModel::new(&self.world, seed),
                FabricatingModel::new(&self.world, seed ^ 1),
            ],
            output_tokens_max: 100,
            wait_ms: 0,
            compressor: None,
        };
        let advised = Box::new(ModelAssistedEngine::new(honest(), panel));
        FaultyEngine::Advised {
            advised,
            alone: Box::new(honest()),
            world: self.world.clone(),
        }
    }

    pub async fn run_observer(self, number: u64, incarnation: u64) {
        let salt = (number << 48) ^ (incarnation << 32) ^ 0x6f;
        let name = format!("observer{number}-{incarnation}");
        let client = self.client(Principal::Observer(self.site.name.clone()), &name, salt);
        let reader = ObjectReader::new(
            self.site.name.clone(),
            ApiObjects::with_transport(SimTransport::new(
                &self.world,
                &self.site,
                ApiAccessLevel::Read,
                self.seed ^ salt,
            )),
        )
        .with_prober(inspection::prober(&self.site.sim));
        let settings = ObserverSettings {
            cluster: self.site.name.clone(),
            name: name.clone(),
            facts_period_ms: 2_000,
            graph_refresh_ms: 5_000,
            tick_ms: 5_000,
            monitor_window_ms: 40_000,
            detection: DetectionSettings::default(),
        };
        let coordinator = SimCoordinator::new(&self.world, client, CallerRole::Observer);
        let mut observer = Observer::new(settings, self.site.bus.clone(), coordinator, reader)
            .with_objects(Some(inspection::object_source(&self.site.sim)));
        steps!(
            self.world,
            &name,
            STEP_INTERVAL_MS,
            observer.step(World::wall_time())
        );
    }

    pub async fn run_actuator(self, machine: usize, incarnation: u64) {
        let salt = ((machine as u64 + 1) << 52) ^ (incarnation << 32) ^ 0x61;
        let name = format!("actuator{machine}-{incarnation}");
        let client = self.client(Principal::Actuator(self.site.name.clone()), &name, salt);
        let Some(on) = self.site.machines.get(machine) else {
            return;
        };
        let journal = match FileJournal::open(&on.journal) {
            Ok(journal) => journal,
            Err(error) => return trace_error(&self.world, &name, Err(error)),
        };
        let settings = ActuatorSettings {
            cluster: self.site.name.clone(),
            key: self.world.key.verifying_key(),
            deadline_ms: 6_000,
            write_timeout_ms: 2 * crate::transport::CALL_DEADLINE_MS as i64,
            demonstration: true,
            journal_age_ms: 24 * 3_600_000,
            journal_entries_max: 1_024,
        };
        let role = CallerRole::Actuator {
            audit: on.audit.clone(),
            site: self.site.clone(),
        };
        let ports = ActuatorPorts {
            coordinator: SimCoordinator::new(&self.world, client, role),
            executor: ClusterExecutor::new(SimTransport::new(
                &self.world,
                &self.site,
                ApiAccessLevel::Write,
                self.seed ^ salt,
            )),
            audit: SimAuditLog(on.audit.clone()),
            journal,
        };
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed ^ salt);
        let clock = skewed_clock(rng.random_range(-60_000..60_000));
        let mut actuator = Actuator::<_, _, _, _, InMemoryOuterLock>::new(settings, ports, None);
        steps!(
            self.world,
            &name,
            ACTUATOR_STEP_INTERVAL_MS,
            actuator.step(&clock, 300)
        );
    }
}

/// Makes the agent propose without waiting for other incidents to end, because a run is too short
/// for that.
fn without_waiting_for_other_incidents(profile: AgentProfile) -> AgentProfile {
    AgentProfile {
        patient: false,
        ..profile
    }
}

fn agent_settings(name: &str, site: &SimClusterEnvironment) -> AgentSettings {
    AgentSettings {
        name: name.to_owned(),
        clusters: vec![site.name.clone()],
        replay: false,
        tick_ms: 5_000,
        settle_ms: 5_000,
        again_ms: 5_000,
        page_after_ms: 30_000,
        attempts_max: 4,
        detection: DetectionSettings::default(),
        correlation: CorrelationSettings::default(),
        stopwatch: Arc::new(|| 0.0),
    }
}

/// A notifier that pages the simulated on-call operator.
struct OnCallNotifier(Arc<SimClusterEnvironment>);

impl Notifier for OnCallNotifier {
    async fn notify(&self, key: &str, _text: &str) -> PortResult<()> {
        self.0
            .page_operator(key.rsplit('|').next().unwrap_or_default());
        Ok(())
    }
}
