//! Builds each role from the configuration and its ports. The program, the demo, the evaluations and
//! the simulation all call these functions, so that they test and measure what users run.

use ed25519_dalek::VerifyingKey;
use picket_actuator::{Actuator, ActuatorPorts, ActuatorSettings, OuterLockConfig};
use picket_agent_runtime::{AcceptanceCheck, AgentGroup, AgentPorts, AgentProfile, AgentSettings};
use picket_built_in_agents::{built_in_catalogue, problem_finders};
use picket_core::config::{Config, Timing};
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::ports::{
    AuditLog, Bus, ClusterReader, Coordinator, DiagnosticEngine, Journal, ModelClient, OuterLock,
    PodLogSource, RemediationExecutor, SafetyPolicyEngine, SeriesSource,
};
use picket_detection::{CorrelationSettings, DetectionSettings};
use picket_diagnosis::compress::Compressor;
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use picket_inventory::activity::ActivitySource;
use picket_inventory::live::LiveSource;
use picket_inventory::published::ObjectSource;
use picket_investigation::{Investigations, Sources};
use picket_kubernetes::WatchingReader;
use picket_observer::{Observer, ObserverSettings};
use std::sync::Arc;

/// Maximum number of actions in the journal, which a restore needs. This is some megabytes on disk,
/// and weeks of actions in one cluster.
const JOURNAL_ENTRIES_MAX: usize = 4096;
/// A model can search for more.
const PASSAGES_IN_BRIEF: usize = 3;

/// What an observer reads about its cluster.
pub struct ClusterSource<R> {
    pub reader: R,
    /// The objects that checks read.
    pub objects: Option<Arc<dyn ObjectSource>>,
    /// Changes and events.
    pub activity: Option<Arc<dyn ActivitySource>>,
    /// It is used only if the cluster's settings allow that.
    pub logs: Option<Arc<dyn PodLogSource>>,
    /// The objects that the tools ask for. Without it, the observer answers no lookup.
    pub live: Option<Arc<dyn LiveSource>>,
    /// The metrics that the tools ask for.
    pub series: Option<Arc<dyn SeriesSource>>,
}

impl ClusterSource<WatchingReader> {
    /// Reads everything from watches, and looks for the problems that the built-in agents know.
    #[must_use]
    pub fn watched(reader: WatchingReader) -> Self {
        Self {
            objects: Some(reader.object_source()),
            activity: Some(Arc::new(reader.history())),
            logs: Some(reader.log_source()),
            live: Some(reader.live_source()),
            series: None,
            reader: reader.with_problem_finders(problem_finders()),
        }
    }
}

impl<R> ClusterSource<R> {
    /// Reads only the state of services, for tests that control each request.
    pub const fn listed(reader: R) -> Self {
        Self {
            reader,
            objects: None,
            activity: None,
            logs: None,
            live: None,
            series: None,
        }
    }

    pub fn map_reader<S>(self, wrap: impl FnOnce(R) -> S) -> ClusterSource<S> {
        ClusterSource {
            reader: wrap(self.reader),
            objects: self.objects,
            activity: self.activity,
            logs: self.logs,
            live: self.live,
            series: self.series,
        }
    }
}

/// Builds an observer. `name` becomes part of the name of its consumer on the bus.
pub fn observer<B: Bus, C: Coordinator, R: ClusterReader>(
    config: &Config,
    cluster: ClusterName,
    name: &str,
    bus: B,
    coordinator: C,
    source: ClusterSource<R>,
) -> Observer<B, C, R> {
    let mut clusters = config.mesh.clusters.iter();
    let reads_logs = clusters.any(|one| one.name == cluster.as_str() && one.reads_logs());
    let settings = ObserverSettings {
        cluster,
        name: name.to_owned(),
        facts_period_ms: config.timing.facts_period.ms(),
        graph_refresh_ms: config.observability.dependency_graph_refresh_interval.ms(),
        tick_ms: config.mesh.look_interval.ms(),
        monitor_window_ms: config.safety.remediation.post_action_monitor_window.ms(),
        detection: detection_settings(config),
    };
    Observer::new(settings, bus, coordinator, source.reader)
        .with_objects(source.objects)
        .with_activity(source.activity)
        .with_logs(source.logs.filter(|_| reads_logs))
        .with_lookups(source.live, source.series)
}

/// Builds an actuator. With `demonstration`, it accepts permits of the demonstration CA.
pub fn actuator<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>(
    timing: &Timing,
    cluster: ClusterName,
    key: VerifyingKey,
    demonstration: bool,
    ports: ActuatorPorts<C, X, A, J>,
    outer_lock: Option<OuterLockConfig<L>>,
) -> Actuator<C, X, A, J, L> {
    let settings = ActuatorSettings {
        cluster,
        key,
        deadline_ms: timing.actuator_deadline_ms(),
        write_timeout_ms: timing.write_timeout.ms(),
        demonstration,
        journal_age_ms: timing.journal_age.ms(),
        journal_entries_max: JOURNAL_ENTRIES_MAX,
    };
    Actuator::new(settings, ports, outer_lock)
}

/// What distinguishes one process of agents from another with the same configuration.
pub struct AgentProcess {
    /// Becomes part of the names of its consumers on the bus.
    pub name: String,
    /// Keeps its ids apart from those of earlier processes.
    pub nonce: u64,
    pub clusters: Vec<ClusterName>,
    /// Whether it reads recorded telemetry, and only observes.
    pub replay: bool,
    /// Whether [`investigations`] run beside the agents.
    pub has_model: bool,
    /// Returns the elapsed real time in milliseconds.
    pub stopwatch: Arc<dyn Fn() -> f64 + Send + Sync>,
    pub check_acceptance: AcceptanceCheck,
}

/// Builds agents that share one detector.
pub fn agents<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine>(
    config: &Config,
    process: AgentProcess,
    members: impl IntoIterator<Item = (AgentProfile, AgentPorts<B, C, D, P>)>,
) -> AgentGroup<B, C, D, P> {
    let (look_ms, correlation) = (
        config.mesh.look_interval.ms(),
        &config.detection.correlation_engine,
    );
    let settings = AgentSettings {
        name: process.name,
        clusters: process.clusters,
        replay: process.replay,
        has_model: process.has_model,
        tick_ms: look_ms,
        settle_ms: look_ms,
        again_ms: look_ms,
        page_after_ms: 30_000,
        attempts_max: 4,
        detection: detection_settings(config),
        correlation: CorrelationSettings {
            dedup_window_ms: correlation.deduplication_window.ms(),
            max_incidents_per_service: correlation.max_incidents_per_service as usize,
            ..CorrelationSettings::default()
        },
        stopwatch: process.stopwatch,
        check_acceptance: process.check_acceptance,
    };
    AgentGroup::new(members, settings, process.nonce)
}

/// Builds the investigations of these agents' incidents. Without models, they do nothing.
pub fn investigations<M: ModelClient + 'static, B: Bus>(
    config: &Config,
    kinds: &[AgentKind],
    models: Vec<M>,
    bus: B,
    sources: Arc<dyn Sources>,
    retriever: Arc<Retriever>,
    compressor: Option<Compressor>,
) -> Investigations<M, B> {
    let passages = Arc::new(move |query: &str| {
        let found = retriever.search(query, PASSAGES_IN_BRIEF);
        let mut found = found.unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to search the runbooks; the model gets none");
            Vec::new()
        });
        if let Some(compressor) = &compressor {
            compressor.shorten(query, &mut found);
            found.retain(|passage| !passage.text.is_empty());
        }
        found
    });
    Investigations::new(&config.diagnostics, kinds, models, bus, sources, passages)
        .with_sharing(config.sharing())
}

/// Builds the diagnosis engine of a built-in agent.
#[must_use]
pub fn built_in_engine(config: &Config, retriever: Arc<Retriever>) -> EvidenceEngine {
    EvidenceEngine::new(built_in_catalogue(), retriever, engine_settings(config))
}

#[must_use]
pub fn engine_settings(config: &Config) -> EngineSettings {
    let rules = config.limit_rules();
    EngineSettings {
        min_confidence: rules.min_confidence,
        min_confidence_irreversible: rules.min_confidence_irreversible,
        evidence_ttl_ms: rules.evidence_ttl_ms,
        top_k: config.diagnostics.rag.top_k_retrieval as usize,
        ..EngineSettings::default()
    }
}

fn detection_settings(config: &Config) -> DetectionSettings {
    let detection = &config.detection;
    DetectionSettings {
        baseline_window_ms: detection.baseline_window.ms(),
        threshold_sigma: detection.anomaly_threshold_sigma,
        contamination: detection.isolation_forest_contamination,
        idle_window_ms: detection.idle_window.ms(),
        interval_ms: config.mesh.look_interval.ms(),
        services_max: detection.services_max,
        series_max: detection.series_max,
        request_metrics: detection.request_metrics.clone(),
        queue_metrics: detection.queue_metrics.clone(),
        ..DetectionSettings::default()
    }
}
