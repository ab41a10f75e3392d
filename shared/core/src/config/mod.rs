//! The types of the configuration file. Unknown keys are rejected.

mod collector;
mod duration;
mod hub;
mod locks;
mod mesh;
mod models;
mod nats;
mod protected;
mod queue_metrics;
mod reference;
mod request_metrics;
mod sandbox;
mod sign_in;
mod timing;
mod validate;

pub use duration::Span;
pub use hub::HubSettings;
pub use locks::{
    DistributedLocks, EtcdClient, EtcdServers, LockProvider, RedisServer, ServerAccess,
};
pub use mesh::{Cluster, Mesh, SeparableRole};
pub use models::{InvestigationSettings, ModelPrice, ModelServer, Models, provider_of};
pub use nats::{NatsSettings, TelemetryPayload};
pub use protected::Protected;
pub use queue_metrics::OwnQueueMetric;
pub use reference::render_reference_page;
pub use request_metrics::{OwnRequestMetric, RequestMetricUnit};
pub use sandbox::SANDBOX_PREFIX;
pub use sign_in::{IdentityProvider, LOCAL_DASHBOARD_HOST, SignInSettings, is_private};
pub use timing::Timing;
pub use validate::ConfigProblem;

use crate::limits::{BlastRadius, LimitRules};
use crate::phase::{GateRule, Phase};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

macro_rules! section {
    ($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident : $type:ty = $default:expr),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields, default)]
        pub struct $name { $($(#[$field_doc])* pub $field: $type),* }
        impl Default for $name { fn default() -> Self { Self { $($field: $default),* } } }
    };
}

section! {
    /// The configuration file.
    Config {
        /// Telemetry sources.
        observability: Observability = Observability::default(),
        /// Anomaly detection.
        detection: Detection = Detection::default(),
        /// Diagnosis of incidents.
        diagnostics: Diagnostics = Diagnostics::default(),
        /// Limits on actions.
        safety: Safety = Safety::default(),
        /// Autonomy, approvals and locks.
        orchestration: Orchestration = Orchestration::default(),
        /// The telemetry gateway.
        gateway: Gateway = Gateway::default(),
        /// Timeouts, and how long permits, evidence and observed cluster state stay valid.
        timing: Timing = Timing::default(),
        /// Where decisions and incidents are kept, and for how long.
        store: StoreSettings = StoreSettings::default(),
        /// How users sign in to the dashboard.
        #[serde(skip_serializing_if = "SignInSettings::is_default")]
        sign_in: SignInSettings = SignInSettings::default(),
        /// The link between a hub and the clusters that have joined it.
        #[serde(skip_serializing_if = "HubSettings::is_default")]
        hub: HubSettings = HubSettings::default(),
        /// Where the prices of nodes come from.
        #[serde(skip_serializing_if = "CostSettings::is_default")]
        cost: CostSettings = CostSettings::default(),
        /// Which vulnerabilities are exploited.
        #[serde(skip_serializing_if = "SecuritySettings::is_default")]
        security: SecuritySettings = SecuritySettings::default(),
        /// The history of changes.
        #[serde(skip_serializing_if = "HistorySettings::is_default")]
        history: HistorySettings = HistorySettings::default(),
        /// Addresses and credentials of Picket's components.
        mesh: Mesh = Mesh::default(),
    }
}

section! {
    /// Telemetry sources.
    Observability {
        /// The collector that receives Picket's own traces and metrics by OTLP/gRPC, `host:port`;
        /// empty for none. Must not be Picket's gateway.
        #[serde(skip_serializing_if = "String::is_empty")]
        otel_endpoint: String = String::new(),
        /// `off` or `network_flow`. It starts no probe: with `network_flow`, the gateway logs where
        /// `picket flows` must send. Flows are read with either value.
        #[serde(skip_serializing_if = "Option::is_none")]
        ebpf_probe_depth: Option<ProbeDepth> = None,
        /// How often the service graph is published. An edge expires after twenty intervals without
        /// a call.
        dependency_graph_refresh_interval: Span = Span::from_s(30),
    }
}

/// Whether network flows are expected. This only affects a log message.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProbeDepth {
    /// The gateway logs no message.
    Off,
    /// At startup, the gateway logs how to send it network flows.
    NetworkFlow,
}

section! {
    /// Anomaly detection.
    Detection {
        /// Period that the fast baseline learns from. Its time constant is half as long.
        baseline_window: Span = Span::from_s(15 * 60),
        /// Distance from the baseline at which a value counts as anomalous, in standard deviations.
        anomaly_threshold_sigma: f64 = 3.0,
        /// Share of normal points that the Isolation Forest flags, 0..0.5.
        isolation_forest_contamination: f64 = 0.05,
        /// Observed time without requests after which a workload counts as idle. The time must also
        /// reach three times the workload's longest earlier pause (docs/guides/savings.md).
        idle_window: Span = Span::from_s(14 * 86_400),
        /// Maximum number of services that are watched in one cluster.
        services_max: usize = 5_000,
        /// Maximum number of a pod's request series whose percentiles are known, and of a service's
        /// pods, dependencies and volumes (docs/guides/sizing.md).
        series_max: usize = 2_000,
        /// Prometheus metrics of served requests, in addition to those that Picket knows.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        request_metrics: Vec<OwnRequestMetric> = Vec::new(),
        /// Metrics of queues, in addition to those that Picket knows.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        queue_metrics: Vec<OwnQueueMetric> = Vec::new(),
        /// Grouping of anomalies into incidents.
        correlation_engine: CorrelationEngine = CorrelationEngine::default(),
    }
}

section! {
    /// Grouping of anomalies into incidents.
    CorrelationEngine {
        /// Anomalies with the same cause within this window form one incident.
        deduplication_window: Span = Span::from_s(120),
        /// Maximum number of open incidents per service. Beyond it, the least severe gives way.
        max_incidents_per_service: u32 = 5,
    }
}

section! {
    /// Diagnosis of incidents.
    Diagnostics {
        /// The API of the model that investigates: `anthropic`, `openai`, or `evidence` for no model.
        llm_provider: ReasonerProvider = ReasonerProvider::Evidence,
        /// The name of the model. If the provider does not offer it, Picket lists the available
        /// models and diagnoses without one.
        model: String = String::new(),
        /// Retrieval of runbooks and post-mortems.
        rag: Rag = Rag::default(),
        /// Validation of diagnoses.
        validation: Validation = Validation::default(),
        /// Endpoints and spending limits of language models.
        models: Models = Models::default(),
        /// How far a model may look with read-only tools.
        investigation: InvestigationSettings = InvestigationSettings::default(),
    }
}

/// The API of a language model.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReasonerProvider {
    /// No model; the built-in reasoner works alone.
    Evidence,
    /// Anthropic's API.
    Anthropic,
    /// OpenAI's API, or a server compatible with it.
    Openai,
}

section! {
    /// Retrieval over runbooks and post-mortems.
    Rag {
        /// Vector store: `memory` or `pgvector`.
        vector_db: VectorDb = VectorDb::Memory,
        /// Embedding model: a name on the model hub, such as `intfloat/e5-small-v2`, or a folder.
        embedding_model: String = "all-MiniLM-L6-v2".to_owned(),
        /// Number of passages retrieved per incident.
        top_k_retrieval: u32 = 5,
        /// How passages are shortened: `none`, `extractive` (drops whole sentences) or `llmlingua`
        /// (drops single words).
        context_compression: Compression = Compression::None,
        /// Length that passages are shortened to, in tokens.
        target_tokens: u32 = 800,
        /// Cross-encoder that reranks the best passages: `ms-marco-MiniLM-L6-v2`, a name on the
        /// model hub or a folder; empty for none.
        cross_encoder: String = String::new(),
    }
}

/// The vector store.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum VectorDb {
    /// In the process.
    Memory,
    /// In PostgreSQL.
    Pgvector,
}

/// How passages are shortened.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    /// Keeps passages unchanged.
    None,
    /// Selects sentences.
    Extractive,
    /// Drops the words with the least information.
    Llmlingua,
}

section! {
    /// Validation of diagnoses.
    Validation {
        /// A second model that investigates without seeing the first one's answer; empty for none.
        /// If the two disagree, people see both, and nothing is suggested.
        second_opinion_model: String = String::new(),
        /// Provider of the second model. By default, names that start with `claude` use Anthropic's
        /// API and all others an OpenAI-compatible one.
        second_opinion_provider: Option<ReasonerProvider> = None,
        /// Confidence below which Picket proposes no action, from 0.5 to 1.
        min_confidence_score: f64 = 0.85,
    }
}

section! {
    /// Limits on actions.
    Safety {
        /// Disruption limits.
        policies: Policies = Policies::default(),
        /// How actions are carried out.
        remediation: RemediationRules = RemediationRules::default(),
        /// Workloads that are changed only with approval.
        protected: Protected = Protected::default(),
    }
}

section! {
    /// Disruption limits.
    Policies {
        /// Share of a cluster's pods that may be disrupted at once, above 0 and at most 0.25.
        max_fleet_restart_ratio: f64 = 0.10,
        /// Minimum number of minutes between two actions of the same kind on one service.
        cooldown_window_minutes: u32 = 5,
        /// How far the effects of a failed action may reach.
        blast_radius_limit: BlastRadius = BlastRadius::ServiceNamespace,
    }
}

section! {
    /// How actions are carried out.
    RemediationRules {
        /// Must be true: each action takes effect at most once (I6).
        idempotency: bool = true,
        /// The GitOps controller that delivers a change as a commit if direct writes are forbidden.
        /// Applies to namespaces with `route: fallback` in `gitops_file`.
        gitops_fallback: GitOps = GitOps::None,
        /// How long the observer monitors a service after an action.
        post_action_monitor_window: Span = Span::from_s(600),
        /// Must be true: an action that causes a regression is undone (I10).
        auto_rollback_on_degradation: bool = true,
    }
}

/// The GitOps controller to use if direct writes are forbidden.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GitOps {
    /// No fallback.
    None,
    /// Argo CD.
    Argocd,
    /// Flux.
    Flux,
}

section! {
    /// Autonomy, approvals and locks.
    Orchestration {
        /// Promotion of agents to higher autonomy phases.
        phased_rollout: PhasedRollout = PhasedRollout::default(),
        /// Chat, paging and approvals.
        chatops: ChatOps = ChatOps::default(),
        /// The coordinator's leases and the optional additional lock in etcd or Redis.
        distributed_locks: DistributedLocks = DistributedLocks::default(),
    }
}

section! {
    /// Promotion of agents to higher autonomy phases.
    PhasedRollout {
        /// Highest autonomy phase in which any agent may act: `observe`, `assist` or `autonomous`.
        /// It does not change the phase that an agent has earned. The dashboard applies a new value
        /// when it starts, unless sign-in is on.
        #[serde(skip_serializing_if = "Option::is_none")]
        current_phase: Option<Phase> = None,
        /// Accuracy required for a promotion, from 0.5 to 0.999.
        accuracy_threshold: f64 = 0.92,
        /// Number of invariant violations tolerated for a promotion. Must be 0.
        violation_limit: u32 = 0,
    }
}

section! {
    /// Chat, paging and approvals.
    ChatOps {
        /// File from which the notifier reads the chat and paging channels, their users and the
        /// locations of their secrets (docs/guides/chatops.md); empty for none.
        channels_file: String = String::new(),
        /// Slack incoming webhook for messages without buttons; empty for none. `${NAME}` expands
        /// to an environment variable.
        slack_webhook: String = String::new(),
        /// Severities that always need approval. Must include 1 and 2 (I7).
        approval_required_for_severity: Vec<u8> = vec![1, 2],
        /// Severities for which an approval needs two different people.
        two_persons_for_severity: Vec<u8> = Vec::new(),
    }
}

section! {
    /// Where decisions and incidents are kept, and for how long (docs/guides/store.md). The recorder uses
    /// these keys.
    StoreSettings {
        /// PostgreSQL URL, `postgresql://USER@HOST/DATABASE`. Defaults to a SQLite file in
        /// `mesh.data_dir`. `DATABASE_URL` counts only if its database already has Picket's tables.
        url: String = String::new(),
        /// File with the password for `url`.
        password_file: String = String::new(),
        /// PEM file of the database server's CA; empty to use the system trust store.
        ca_file: String = String::new(),
        /// How long decisions are kept, 1d to 3650d.
        keep_decisions: Span = Span::from_s(400 * 86_400),
        /// How long incidents are kept after their last change, 1d to 3650d.
        keep_incidents: Span = Span::from_s(90 * 86_400),
        /// How long metric summaries at a resolution of one minute are kept, 1d to 3650d.
        keep_measures_1m: Span = Span::from_s(86_400),
        /// How long metric summaries at a resolution of ten minutes are kept, 1d to 3650d.
        keep_measures_10m: Span = Span::from_s(7 * 86_400),
        /// How long metric summaries at a resolution of one hour are kept, 1d to 3650d.
        keep_measures_60m: Span = Span::from_s(35 * 86_400),
        /// How long the copy of the audit records is kept, 1d to 3650d.
        keep_audit: Span = Span::from_s(400 * 86_400),
    }
}

section! {
    /// Where the prices of nodes come from (docs/guides/cost.md). The agents and `picket cost` read these
    /// files. Without any, they use default prices.
    CostSettings {
        /// CSV file with the hourly price of each instance type; empty for none.
        price_sheet: String = String::new(),
        /// FOCUS billing files in CSV, plain or compressed with gzip, or folders of them.
        bills: Vec<String> = Vec::new(),
    }
}

section! {
    /// Which vulnerabilities are exploited (docs/concepts/attack-paths.md). The agents read these files every
    /// hour.
    SecuritySettings {
        /// CISA's list of known exploited vulnerabilities, in JSON; empty for none.
        kev_file: String = String::new(),
        /// EPSS scores in CSV, plain or compressed with gzip; empty for none.
        epss_file: String = String::new(),
    }
}

impl SecuritySettings {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

section! {
    /// The history of changes (docs/concepts/changes.md).
    HistorySettings {
        /// Namespaces in which the observer reads the content of ConfigMaps.
        config_map_namespaces: Vec<String> = Vec::new(),
    }
}

impl HistorySettings {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl CostSettings {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

section! {
    /// The telemetry gateway.
    Gateway {
        /// Maximum size of a request body after decompression.
        body_max_bytes: u64 = 8 << 20,
        /// Maximum number of batches buffered while the bus is unavailable. Logs and spans have a
        /// second buffer of this size.
        buffer_batches_max: u32 = 4096,
    }
}

impl Config {
    /// Returns the limits that the coordinator enforces.
    #[must_use]
    pub fn limit_rules(&self) -> LimitRules {
        let policies = &self.safety.policies;
        LimitRules {
            max_fleet_restart_ratio: policies.max_fleet_restart_ratio,
            cooldown_ms: i64::from(policies.cooldown_window_minutes) * 60_000,
            blast_radius: policies.blast_radius_limit,
            min_confidence: self.diagnostics.validation.min_confidence_score,
            min_confidence_irreversible: (self.diagnostics.validation.min_confidence_score + 0.05)
                .min(1.0),
            evidence_ttl_ms: self.timing.evidence_ttl.ms(),
            facts_ttl_ms: self.timing.facts_ttl.ms(),
            warmup_ms: self.timing.warmup.ms(),
            ..LimitRules::default()
        }
    }

    /// Returns the requirements for promoting an agent to a higher autonomy phase.
    #[must_use]
    pub fn gate_rule(&self) -> GateRule {
        let rollout = &self.orchestration.phased_rollout;
        GateRule {
            accuracy_threshold: rollout.accuracy_threshold,
            violation_limit: rollout.violation_limit,
            ..GateRule::default()
        }
    }
}
