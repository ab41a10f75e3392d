//! Runs the whole mesh in one process on virtual time.

mod on_call;

use super::mesh::{AgentSetup, Mesh, MeshClient, SharedCluster};
use crate::adjudicator::Adjudicator;
use crate::history::IncidentHistory;
use crate::simulator::WARMUP_S;
use picket::roles::coordinator::{set_day_length, state_machine_settings};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::{Config, Span};
use picket_core::ids::{AgentKind, ClusterName, EntryId};
use picket_core::pages::PageUrlSender;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_diagnosis::Retriever;
use picket_loadtest::SimCluster;
use picket_loadtest::disturbance::{Disturbance, LossyChannel};
use picket_loadtest::emitters::{MonitoringSetup, REALISTIC_TELEMETRY_FAULT_SLOWDOWN};
use picket_loadtest::faults::FaultPlan;
use picket_loadtest::report::{Observations, REALISTIC_TELEMETRY_DETECTION_GRACE_MS};
use picket_loadtest::scenario::{
    EARN_SCENARIO_DAY_S, Scenario, plan_faults, plan_faults_with_slowdown,
};
use picket_loadtest::truth::TruthRecord;
use picket_mesh_simulation::due_batches;
use std::collections::BTreeMap;
use std::sync::Arc;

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
/// Number of telemetry batches that the bus keeps after all consumers have read them. Keeping all
/// batches of a day would need too much memory.
const BATCHES_RETAINED: usize = 200;
/// Maximum number of ledger entries to read at the end of a run. No run creates this many.
const ENTRIES_MAX: usize = 1000;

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
    /// Returns a run with the demo's telemetry, undisturbed.
    pub fn new(scenario: Scenario, seed: u64, duration_s: i64) -> Self {
        Self {
            scenario,
            seed,
            duration_s,
            disturbance: Disturbance::default(),
            emitter: None,
        }
    }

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
    pub mesh: Mesh,
    operator: MeshClient,
    pub clusters: BTreeMap<ClusterName, SharedCluster>,
    channels: BTreeMap<ClusterName, LossyChannel>,
    page_sender: PageUrlSender,
    pending_since: BTreeMap<EntryId, Timestamp>,
    emitter: Option<MonitoringSetup>,
    /// True if the on-call person denies all requests.
    denies: bool,
    /// True if the on-call person returns demoted agents to Assist.
    keeps_assist: bool,
    history: IncidentHistory,
    pub adjudicator: Adjudicator<MeshClient>,
}

impl SimulatedWorld {
    pub async fn new(spec: &RunSpec, retriever: Arc<Retriever>) -> anyhow::Result<Self> {
        let RunSpec {
            scenario,
            seed,
            emitter,
            ..
        } = *spec;
        let config = spec.config();
        let mut settings = state_machine_settings(&config, true);
        let earns = scenario == Scenario::Earn;
        if earns {
            set_day_length(&mut settings, EARN_SCENARIO_DAY_S);
        }
        let mut mesh = Mesh::with_settings(config, settings, START)
            .with_bus(InMemoryBus::default().with_retention(BATCHES_RETAINED))
            .with_retries();
        if !earns {
            mesh.grant(&AgentKind::ALL, Phase::Autonomous).await?;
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
        let mut clusters = BTreeMap::new();
        let mut channels = BTreeMap::new();
        for (number, name) in (0..).zip(names) {
            let parameters = emitter.map_or_else(
                || scenario.parameters(),
                |emitter| emitter.parameters(scenario),
            );
            let sim = SimCluster::new(name.as_str(), seed, START, parameters).with_faults(&plans);
            let sim = SharedCluster::new(sim);
            mesh.add_cluster(&sim)?;
            clusters.insert(name.clone(), sim);
            // Each cluster's telemetry is disturbed by its own random numbers.
            let channel = LossyChannel::new(spec.disturbance.clone(), seed ^ (number << 32));
            channels.insert(name, channel);
        }
        let started = std::time::Instant::now();
        let page_sender = mesh.start_agents(AgentSetup {
            retriever: Some(retriever),
            nonce: seed,
            stopwatch: Arc::new(move || started.elapsed().as_secs_f64() * 1000.0),
            ..AgentSetup::default()
        })?;
        let day_ms = earns.then_some((EARN_SCENARIO_DAY_S * 1000.0) as i64);
        let mut adjudicator = Adjudicator::new(mesh.operator(), day_ms);
        if emitter.is_some() {
            adjudicator = adjudicator.with_delays(
                REALISTIC_TELEMETRY_JUDGE_DELAY_MS,
                REALISTIC_TELEMETRY_DETECTION_GRACE_MS,
            );
        }
        Ok(Self {
            operator: mesh.operator(),
            mesh,
            clusters,
            channels,
            page_sender,
            pending_since: BTreeMap::new(),
            emitter,
            denies: false,
            keeps_assist: false,
            history: IncidentHistory::default(),
            adjudicator,
        })
    }

    /// Continues the run for this many seconds.
    pub async fn run(&mut self, duration_s: i64) -> anyhow::Result<()> {
        let mut now = self.mesh.now();
        let end = now.plus_ms(duration_s * 1000);
        let step_ms = if self.emitter.is_some() {
            REALISTIC_TELEMETRY_STEP_MS
        } else {
            STEP_MS
        };
        while now < end {
            now = now.plus_ms(step_ms);
            self.mesh.advance_to(now)?;
            self.publish_telemetry(now)?;
            self.mesh.send_changes();
            self.mesh.step_observers(now).await?;
            self.mesh.step_agents(now).await?;
            self.receive_pages().await?;
            self.record_incidents(now).await?;
            self.mesh.step_actuators().await?;
            self.answer_approvals(now).await?;
        }
        Ok(())
    }

    fn publish_telemetry(&mut self, now: Timestamp) -> anyhow::Result<()> {
        for (name, sim) in &self.clusters {
            let Some(batches) = due_batches(&mut sim.lock(), now) else {
                continue;
            };
            let arrived = match self.channels.get_mut(name) {
                Some(channel) => channel.transmit(batches, now),
                None => batches,
            };
            for batch in arrived {
                self.mesh.publish(batch)?;
            }
        }
        Ok(())
    }

    /// Records every message about an incident, not only the last one.
    async fn record_incidents(&mut self, now: Timestamp) -> anyhow::Result<()> {
        for record in self.mesh.changed_incidents().await? {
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
            .flat_map(|sim| sim.lock().truth_records())
            .collect()
    }

    pub async fn finish(self) -> anyhow::Result<(Vec<TruthRecord>, Observations, String)> {
        let truths = self.ground_truth_records();
        let ledger = self.operator.entries(ENTRIES_MAX).await?;
        let trace = self.history.format_trace(START, &truths, &ledger);
        let violations = self.operator.status().await?.violations;
        let (incidents, diagnoses) = self.history.into_parts();
        let observed = Observations {
            incidents,
            diagnoses,
            ledger,
            violations,
        };
        Ok((truths, observed, trace))
    }
}
