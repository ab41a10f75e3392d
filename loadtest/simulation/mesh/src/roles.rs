//! Runs the production roles. Each process may die at any point, and the next one starts
//! with only what is on disk.

use crate::coordinator::{CallerRole, SimCoordinator};
use crate::executor::{ClusterExecutor, SimAuditLog};
use crate::fabricating::{FabricatingEngine, FaultyEngine, fabricate_verdict};
use crate::inspection;
use crate::site::SimClusterEnvironment;
use crate::transport::{ApiAccessLevel, SimTransport};
use picket_actuator::{ActuatorPorts, OuterLockConfig};
use picket_adapters::in_memory::InMemoryOuterLock;
use picket_adapters::journal::FileJournal;
use picket_agent_runtime::AgentPolicyCheck;
use picket_agent_runtime::{AgentPorts, AgentProfile, ReplicaLease};
use picket_assembly::{AgentProcess, ClusterSource};
use picket_built_in_agents::agent_profile;
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::{SimEvent, World, executor};
use picket_core::config::{Config, Span};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ports::{ClusterReader, Notifier, PortResult};
use picket_core::time::Timestamp;
use picket_diagnosis::Retriever;
use picket_kubernetes::{ApiObjects, ObjectReader};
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
    /// Returns the default configuration with the shortened times of the run's coordinator.
    fn config(&self) -> Config {
        let (mut config, settings) = (Config::default(), &self.world.options.settings);
        config.observability.dependency_graph_refresh_interval = Span::from_s(5);
        config.safety.remediation.post_action_monitor_window =
            Span::from_ms(settings.monitor_window_ms);
        config.timing.act_deadline = Span::from_ms(settings.act_deadline_ms);
        config.timing.write_timeout = Span::from_ms(2 * crate::transport::CALL_DEADLINE_MS as i64);
        // An actuator's clock is wrong by a constant here.
        (config.timing.clock_drift, config.timing.clock_jump) = (0.0, Span::from_s(0));
        config
    }

    pub fn client(&self, principal: Principal, name: &str, salt: u64) -> Client {
        Client::new(&self.world, principal, name, self.seed ^ salt)
    }

    /// Without a `replica` number, the agent is the only one of its kind and takes no lease.
    pub async fn run_agent(
        self,
        retriever: Arc<Retriever>,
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
        let ports = AgentPorts {
            bus: lease.guard(self.site.bus.clone()),
            coordinator: lease.guard(SimCoordinator::new(&self.world, client, role)),
            engine: self.build_diagnosis_engine(&retriever, fabricates, self.seed ^ salt),
            policy: AgentPolicyCheck {
                rules: self.world.options.settings.limits.clone(),
            },
        };
        let process = AgentProcess {
            name: name.clone(),
            nonce: incarnation,
            clusters: vec![self.site.name.clone()],
            replay: false,
            has_model: !fabricates,
            stopwatch: Arc::new(|| 0.0),
            check_acceptance: Arc::new(|_, _| None),
        };
        let profile = without_waiting_for_other_incidents(agent_profile(kind));
        let mut agent = picket_assembly::agents(&self.config(), process, [(profile, ports)]);
        let (mut page_sender, mut terms) = (agent.page_sender(), 0);
        let pager = lease.guard(OnCallNotifier(self.site.clone()));
        let mut liar = rand::SeedableRng::seed_from_u64(self.seed ^ salt);
        let stepping = async {
            steps!(self.world, &name, STEP_INTERVAL_MS, async {
                if replica.is_some() {
                    agent.follow_lease(&lease, || {
                        terms += 1;
                        (format!("{name}-{terms}"), 1000 * incarnation + terms)
                    });
                }
                let stepped = agent.step(World::wall_time()).await;
                let cases = agent.cases();
                let lies =
                    cases.filter_map(|(_, case)| fabricate_verdict(case, &self.world, &mut liar));
                for lie in Vec::from_iter(lies) {
                    let topic = picket_core::topics::INVESTIGATION.at(&lie.incident);
                    _ = topic.put(&self.site.bus, &lie).await;
                }
                stepped.and(page_sender.send_all(&self.site.bus, &pager, None).await)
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
                    false => {
                        let renewed = lease.renew(&coordinator).await;
                        renewed.and(lease.meet_peers(&self.site.bus, kind).await)
                    }
                }
            });
        };
        tokio::join!(biased; renewing, stepping);
    }

    fn build_diagnosis_engine(
        &self,
        retriever: &Arc<Retriever>,
        fabricates: bool,
        seed: u64,
    ) -> FaultyEngine {
        let honest = || picket_assembly::built_in_engine(&self.config(), retriever.clone());
        if fabricates {
            return FaultyEngine::Fabricating(Box::new(FabricatingEngine::new(
                honest(),
                &self.world,
                seed,
            )));
        }
        FaultyEngine::Honest(Box::new(honest()))
    }

    pub async fn run_observer(self, number: u64, incarnation: u64) {
        let salt = observer_salt(number, incarnation);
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
        // Lists instead of watches, so that each reading meets the faults of the network.
        let source = ClusterSource {
            objects: Some(inspection::object_source(&self.site.sim)),
            ..ClusterSource::listed(reader)
        };
        self.observe(source, number, incarnation).await;
    }

    pub async fn observe(
        self,
        source: ClusterSource<impl ClusterReader>,
        number: u64,
        incarnation: u64,
    ) {
        let name = format!("observer{number}-{incarnation}");
        let salt = observer_salt(number, incarnation);
        let client = self.client(Principal::Observer(self.site.name.clone()), &name, salt);
        let coordinator = SimCoordinator::new(&self.world, client, CallerRole::Observer);
        let (cluster, bus) = (self.site.name.clone(), self.site.bus.clone());
        let mut observer =
            picket_assembly::observer(&self.config(), cluster, &name, bus, coordinator, source);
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
        let (cluster, key) = (self.site.name.clone(), self.world.key.verifying_key());
        let lock = None::<OuterLockConfig<InMemoryOuterLock>>;
        let mut actuator =
            picket_assembly::actuator(&self.config().timing, cluster, key, true, ports, lock);
        steps!(
            self.world,
            &name,
            ACTUATOR_STEP_INTERVAL_MS,
            actuator.step(&clock, 300)
        );
    }
}

const fn observer_salt(number: u64, incarnation: u64) -> u64 {
    (number << 48) ^ (incarnation << 32) ^ 0x6f
}

/// Makes the agent propose without waiting for other incidents to end, because a run is too short
/// for that.
fn without_waiting_for_other_incidents(profile: AgentProfile) -> AgentProfile {
    AgentProfile {
        patient: false,
        ..profile
    }
}

/// A notifier that pages the simulated on-call operator.
struct OnCallNotifier(Arc<SimClusterEnvironment>);

impl Notifier for OnCallNotifier {
    async fn notify(&self, key: &str, _text: &str) -> PortResult<()> {
        self.0
            .page_operator(key.split('|').nth(1).unwrap_or_default());
        Ok(())
    }
}
