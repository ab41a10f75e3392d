//! Runs the whole mesh in one process on virtual time.

mod on_call;

use super::change_feed::ChangeFeed;
use super::retry_budget::RetryBudget;
use crate::adjudicator::Adjudicator;
use crate::history::IncidentHistory;
use crate::simulator::WARMUP_S;
use ed25519_dalek::SigningKey;
use on_call::SimOnCall;
use picket::roles::coordinator::set_day_length;
use picket_actuator::{Actuator, ActuatorPorts};
use picket_adapters::in_memory::{InMemoryAuditLog, InMemoryBus, InMemoryOuterLock};
use picket_adapters::journal::FileJournal;
use picket_agent_runtime::AgentPolicyCheck;
use picket_agent_runtime::{AgentGroup, AgentPorts};
use picket_assembly::{AgentProcess, ClusterSource};
use picket_built_in_agents::agent_profile;
use picket_core::action::Digest;
use picket_core::config::{Config, Span};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, ClusterName, EntryId, Principal};
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::PageUrlSender;
use picket_core::phase::Phase;
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_core::time::Timestamp;
use picket_diagnosis::{EvidenceEngine, Retriever};
use picket_kubernetes::{
    ApiObjects, KubernetesExecutor, KubernetesReader, WatchingReader, client_from_router,
};
use picket_loadtest::SimCluster;
use picket_loadtest::disturbance::{Disturbance, LossyChannel};
use picket_loadtest::emitters::{MonitoringSetup, REALISTIC_TELEMETRY_FAULT_SLOWDOWN};
use picket_loadtest::faults::FaultPlan;
use picket_loadtest::kubernetes_api::{self, ApiTokens};
use picket_loadtest::report::{Observations, REALISTIC_TELEMETRY_DETECTION_GRACE_MS};
use picket_loadtest::scenario::{
    EARN_SCENARIO_DAY_S, Scenario, plan_faults, plan_faults_with_slowdown,
};
use picket_loadtest::truth::TruthRecord;
use picket_mesh_simulation::inspection;
use picket_observer::Observer;
use picket_otlp::{
    normalise_falco, normalise_logs, normalise_metrics, normalise_samples, normalise_traces,
};
use picket_state_machine::{InMemoryCoordinator, InMemoryHandle};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The virtual time at which each run starts: 2026-01-05T08:00:00Z, as in the demo.
pub const START: Timestamp = Timestamp(1_767_600_000_000);
/// Length of one step in virtual time.
const STEP_MS: i64 = 1000;
/// Length of one simulation step in runs with `--emitter`. It equals the shortest interval at which
/// the simulated Collector sends telemetry.
const REALISTIC_TELEMETRY_STEP_MS: i64 = 5000;
/// Time before the first fault in runs with `--emitter`. Some telemetry arrives only once a minute,
/// so the baselines take longer to learn.
pub const REALISTIC_TELEMETRY_WARMUP_S: f64 = 1350.0;
/// Age at which an incident's diagnosis is compared with the ground truth, in runs with
/// `--emitter`.
const REALISTIC_TELEMETRY_JUDGE_DELAY_MS: i64 = 600_000;
/// Real-time timeout for a call to the simulated API. It is long, so that a slow machine does not
/// change the score.
const CALL_TIMEOUT_MS: u64 = 60_000;
/// Number of telemetry batches that the bus keeps after all consumers have read them. Keeping all
/// batches of a day would need too much memory.
const BATCHES_RETAINED: usize = 200;
/// Maximum number of ledger entries to read at the end of a run. No run creates this many.
const ENTRIES_MAX: usize = 1000;

type SharedSimCluster = Arc<Mutex<SimCluster>>;

fn lock_cluster(cluster: &SharedSimCluster) -> MutexGuard<'_, SimCluster> {
    cluster.lock().unwrap_or_else(PoisonError::into_inner)
}

type SimAgents = AgentGroup<InMemoryBus, InMemoryHandle, EvidenceEngine, AgentPolicyCheck>;
type SimObserver = Observer<InMemoryBus, InMemoryHandle, WatchingReader>;
type SimActuator =
    Actuator<InMemoryHandle, KubernetesExecutor, InMemoryAuditLog, FileJournal, InMemoryOuterLock>;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct RunSpec {
    pub scenario: Scenario,
    pub seed: u64,
    pub duration_s: i64,
    pub disturbance: Disturbance,
    /// The monitoring setup to simulate. `None` selects the demo's telemetry.
    pub emitter: Option<MonitoringSetup>,
}

impl RunSpec {
    fn config(&self) -> Config {
        let mut config = Config::default();
        if self.emitter.is_none() {
            config.safety.remediation.post_action_monitor_window = Span::from_s(60);
            config.observability.dependency_graph_refresh_interval = Span::from_s(5);
            config.timing.warmup = Span::from_s(WARMUP_S as i64);
        }
        config
    }

    fn faults(&self, clusters: &[ClusterName]) -> Vec<FaultPlan> {
        let duration_s = self.duration_s as f64;
        match self.emitter {
            None => plan_faults(self.scenario, self.seed, clusters, duration_s, WARMUP_S),
            Some(_) => plan_faults_with_slowdown(
                self.scenario,
                self.seed,
                clusters,
                duration_s,
                REALISTIC_TELEMETRY_WARMUP_S,
                REALISTIC_TELEMETRY_FAULT_SLOWDOWN,
            ),
        }
    }
}

/// The simulated clusters and all of Picket's components for one evaluation run.
pub struct SimulatedWorld {
    now: Arc<AtomicI64>,
    bus: InMemoryBus,
    coordinator: InMemoryCoordinator,
    operator: InMemoryHandle,
    clusters: BTreeMap<ClusterName, SharedSimCluster>,
    channels: BTreeMap<ClusterName, LossyChannel>,
    observers: Vec<SimObserver>,
    actuators: Vec<SimActuator>,
    agents: SimAgents,
    page_sender: PageUrlSender,
    person: SimOnCall,
    pending_since: BTreeMap<EntryId, Timestamp>,
    /// Sends the observers the changes of their clusters' objects.
    change_feeds: BTreeMap<ClusterName, ChangeFeed>,
    emitter: Option<MonitoringSetup>,
    /// True if the on-call person denies all requests.
    denies: bool,
    /// True if the on-call person returns demoted agents to Assist.
    keeps_assist: bool,
    history: IncidentHistory,
    pub adjudicator: Adjudicator<InMemoryHandle>,
    incident_revision: u64,
    published: u64,
    journals: std::path::PathBuf,
}

impl SimulatedWorld {
    /// Creates a run with the demo's telemetry.
    pub async fn new(
        scenario: Scenario,
        seed: u64,
        duration_s: i64,
        disturbance: &Disturbance,
        retriever: &Arc<Retriever>,
    ) -> anyhow::Result<Self> {
        Self::from_spec(
            &RunSpec {
                scenario,
                seed,
                duration_s,
                disturbance: disturbance.clone(),
                emitter: None,
            },
            retriever,
        )
        .await
    }

    pub async fn from_spec(spec: &RunSpec, retriever: &Arc<Retriever>) -> anyhow::Result<Self> {
        let RunSpec {
            scenario,
            seed,
            emitter,
            ..
        } = *spec;
        let config = spec.config();
        let now = Arc::new(AtomicI64::new(START.0));
        let clock = {
            let now = now.clone();
            Arc::new(move || Timestamp(now.load(Ordering::SeqCst)))
        };
        let key = SigningKey::from_bytes(&[7; 32]);
        let mut settings = picket::roles::coordinator::state_machine_settings(&config, true);
        let earns = scenario == Scenario::Earn;
        if earns {
            set_day_length(&mut settings, EARN_SCENARIO_DAY_S);
        }
        let coordinator = InMemoryCoordinator::new(settings, key.clone(), clock.clone());
        let operator = coordinator.handle_for(Principal::Human("operator".into()));
        for agent in AgentKind::ALL.into_iter().filter(|_| !earns) {
            let command = Command::SetPhase {
                agent,
                phase: Phase::Autonomous,
                stop_epoch: 0,
                why: "evaluation".into(),
            };
            operator
                .submit(format!("grant-{agent}").into(), command)
                .await?;
        }
        // Names contain the seed, so that several runs can be scored together. A quiet day uses
        // three clusters (72 services) for a larger sample.
        let names = if scenario == Scenario::Quiet {
            &["east", "north", "west"][..]
        } else {
            &["east", "west"]
        };
        let names: Vec<ClusterName> = names
            .iter()
            .map(|n| ClusterName(format!("{n}-{seed}")))
            .collect();
        let plans = spec.faults(&names);
        let bus = InMemoryBus::default().with_retention(BATCHES_RETAINED);
        // Several worlds with the same seed may run in one process.
        static CREATED: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
        let number = CREATED.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let folder_name = format!("picket-eval-{}-{number}", std::process::id());
        let journals = std::env::temp_dir().join(folder_name);
        let mut change_feeds = BTreeMap::new();
        let (mut clusters, mut observers, mut actuators) =
            (BTreeMap::new(), Vec::new(), Vec::new());
        for name in &names {
            let parameters = emitter.map_or_else(
                || scenario.parameters(),
                |emitter| emitter.parameters(scenario),
            );
            let sim = SimCluster::new(name.as_str(), seed, START, parameters).with_faults(&plans);
            let sim = Arc::new(Mutex::new(sim));
            let tokens = ApiTokens {
                read: "read".into(),
                write: "write".into(),
            };
            let api = |token: &str| {
                ApiObjects::new(
                    client_from_router(kubernetes_api::router(sim.clone(), tokens.clone()), token),
                    CALL_TIMEOUT_MS,
                )
            };
            let lists = KubernetesReader::new(name.clone(), api("read"))
                .with_prober(inspection::prober(&sim));
            let (reader, changes) = WatchingReader::without_watches(lists);
            change_feeds.insert(name.clone(), ChangeFeed::new(changes));
            observers.push(picket_assembly::observer(
                &config,
                name.clone(),
                "observer",
                bus.clone(),
                coordinator.handle_for(Principal::Observer(name.clone())),
                ClusterSource::watched(reader),
            ));
            let ports = ActuatorPorts {
                coordinator: coordinator.handle_for(Principal::Actuator(name.clone())),
                executor: KubernetesExecutor::new(api("write")),
                audit: InMemoryAuditLog::default(),
                journal: FileJournal::open(journals.join(name.as_str()))?,
            };
            let (timing, key) = (&config.timing, key.verifying_key());
            actuators.push(picket_assembly::actuator(
                timing,
                name.clone(),
                key,
                true,
                ports,
                None,
            ));
            clusters.insert(name.clone(), sim);
        }
        let person = SimOnCall {
            clusters: clusters.clone(),
        };
        let agents = AgentKind::ALL.map(|kind| {
            let rules = config.limit_rules();
            let ports = AgentPorts {
                bus: bus.clone(),
                coordinator: coordinator.handle_for(Principal::Agent(kind)),
                engine: picket_assembly::built_in_engine(&config, retriever.clone()),
                policy: AgentPolicyCheck { rules },
            };
            (agent_profile(kind), ports)
        });
        let started = std::time::Instant::now();
        let process = AgentProcess {
            name: "eval".to_owned(),
            nonce: seed,
            clusters: names.clone(),
            replay: false,
            has_model: false,
            stopwatch: Arc::new(move || started.elapsed().as_secs_f64() * 1000.0),
            check_acceptance: Arc::new(|_, _| None),
        };
        // Each cluster's telemetry is disturbed by its own random numbers.
        let channels = (0..)
            .zip(&names)
            .map(|(n, name)| {
                (
                    name.clone(),
                    LossyChannel::new(spec.disturbance.clone(), seed ^ (n << 32)),
                )
            })
            .collect();
        let adjudicator = Adjudicator::new(
            operator.clone(),
            earns.then_some((EARN_SCENARIO_DAY_S * 1000.0) as i64),
        );
        let agents = picket_assembly::agents(&config, process, agents);
        Ok(Self {
            now,
            bus,
            coordinator,
            channels,
            change_feeds,
            emitter,
            adjudicator: if emitter.is_some() {
                adjudicator.with_delays(
                    REALISTIC_TELEMETRY_JUDGE_DELAY_MS,
                    REALISTIC_TELEMETRY_DETECTION_GRACE_MS,
                )
            } else {
                adjudicator
            },
            operator,
            clusters,
            observers,
            actuators,
            page_sender: agents.page_sender(),
            person,
            agents,
            pending_since: BTreeMap::new(),
            denies: false,
            keeps_assist: false,
            history: IncidentHistory::default(),
            incident_revision: 0,
            published: 0,
            journals,
        })
    }

    /// Returns a client for a cluster's API with the actuator's credentials.
    pub fn actuator_api(&self, cluster: usize) -> ApiObjects {
        let sim = self
            .clusters
            .values()
            .nth(cluster)
            .expect("a cluster of the run")
            .clone();
        let tokens = ApiTokens {
            read: "read".into(),
            write: "write".into(),
        };
        ApiObjects::new(
            client_from_router(kubernetes_api::router(sim, tokens), "write"),
            CALL_TIMEOUT_MS,
        )
    }

    /// Returns the newest record of every incident.
    pub async fn incidents(&self) -> anyhow::Result<Vec<IncidentRecord>> {
        let messages = self.bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await?;
        Ok(messages
            .iter()
            .map(|message| serde_json::from_slice(&message.value))
            .collect::<Result<_, _>>()?)
    }

    /// Continues the run for this many seconds.
    pub async fn run(&mut self, duration_s: i64) -> anyhow::Result<()> {
        let mut now = Timestamp(self.now.load(Ordering::SeqCst));
        let end = now.plus_ms(duration_s * 1000);
        let mut retries = RetryBudget::default();
        let step_ms = if self.emitter.is_some() {
            REALISTIC_TELEMETRY_STEP_MS
        } else {
            STEP_MS
        };
        while now < end {
            now = now.plus_ms(step_ms);
            self.now.store(now.0, Ordering::SeqCst);
            self.coordinator.tick();
            self.publish_telemetry(now).await?;
            for (name, feed) in &mut self.change_feeds {
                feed.send_new_changes(&lock_cluster(&self.clusters[name]).store);
            }
            for observer in &mut self.observers {
                retries.record(observer.step(now).await)?;
            }
            retries.record(self.agents.step(now).await)?;
            self.page_sender
                .send_all(&self.bus, &self.person, None)
                .await?;
            self.record_incidents(now).await?;
            let clock = {
                let now = self.now.clone();
                move || Timestamp(now.load(Ordering::SeqCst))
            };
            for actuator in &mut self.actuators {
                retries.record(actuator.step(&clock, 0).await)?;
            }
            self.answer_approvals(now).await?;
            retries.end_step()?;
        }
        Ok(())
    }

    async fn publish_telemetry(&mut self, now: Timestamp) -> anyhow::Result<()> {
        for (name, sim) in &self.clusters {
            let telemetry = {
                let mut sim = lock_cluster(sim);
                sim.advance_until_telemetry_due(now);
                if !sim.telemetry_is_due() {
                    continue;
                }
                sim.export_telemetry()
            };
            let mut batches = normalise_metrics(&telemetry.metrics, name, now).0;
            batches.extend(normalise_traces(&telemetry.traces, name, now).0);
            batches.extend(normalise_logs(&telemetry.logs, name, now).0);
            batches.extend(normalise_samples(telemetry.samples, name));
            for event in &telemetry.falco {
                batches.extend(
                    normalise_falco(&serde_json::to_vec(event)?, name, now)
                        .map_err(anyhow::Error::msg)?,
                );
            }
            let arrived = match self.channels.get_mut(name) {
                Some(channel) => channel.transmit(batches, now),
                None => batches,
            };
            for batch in arrived {
                // No batch is sent twice here, so a counter can serve as the deduplication key.
                self.published += 1;
                let digest = Digest::of(&self.published.to_be_bytes());
                self.bus.publish_owned(batch, &digest)?;
            }
        }
        Ok(())
    }

    /// Records every message about an incident, not only the last one.
    async fn record_incidents(&mut self, now: Timestamp) -> anyhow::Result<()> {
        for value in self
            .bus
            .latest(IncidentRecord::TOPIC_PREFIX, self.incident_revision)
            .await?
        {
            self.incident_revision = self.incident_revision.max(value.revision);
            let record: IncidentRecord = serde_json::from_slice(&value.value)?;
            self.adjudicator.record_incident(&record);
            self.history.add(record, now);
        }
        if self.adjudicator.has_incident_to_judge(now) {
            self.adjudicator
                .run(&self.ground_truth_records(), now)
                .await?;
        }
        Ok(())
    }

    fn ground_truth_records(&self) -> Vec<TruthRecord> {
        self.clusters
            .values()
            .flat_map(|sim| lock_cluster(sim).truth_records())
            .collect()
    }

    pub async fn finish(self) -> anyhow::Result<(Vec<TruthRecord>, Observations, String)> {
        let truths = self.ground_truth_records();
        let ledger = self.operator.entries(ENTRIES_MAX).await?;
        let trace = self.history.format_trace(START, &truths, &ledger);
        let violations = self.operator.status().await?.violations;
        let (incidents, diagnoses) = self.history.into_parts();
        _ = std::fs::remove_dir_all(&self.journals);
        Ok((
            truths,
            Observations {
                incidents,
                diagnoses,
                ledger,
                violations,
            },
            trace,
        ))
    }
}
