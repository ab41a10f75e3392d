//! The profile, the settings and the ports of an agent.

use crate::causes::CauseProfile;
use crate::knowledge::Runbook;
use crate::{Check, UsageCheck};
use picket_core::action::{Action, RemediationKind};
use picket_core::finding::Weights;
use picket_core::finding_record::{FindingAcceptance, FindingRecord};
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::manifest::PriorityClass;
use picket_core::policy::SettingSpec;
use picket_core::ports::Readings;
use picket_core::saving::SavingProgress;
use picket_detection::{CorrelationSettings, DetectionSettings};
use picket_inventory::FindProblems;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns what has become of the savings of an agent's findings, by the findings' ids.
pub type FollowSavings =
    fn(&[&FindingRecord], &crate::CheckInputs<'_>) -> BTreeMap<String, SavingProgress>;

/// Returns the acceptance in a value from the bus, if it comes from a user who may accept this
/// finding.
pub type AcceptanceCheck =
    Arc<dyn Fn(&FindingRecord, &[u8]) -> Option<FindingAcceptance> + Send + Sync>;

/// The behaviour that distinguishes the SRE, FinOps and SecOps agents.
#[derive(Clone)]
pub struct AgentProfile {
    pub kind: AgentKind,
    pub checks: &'static [Check],
    /// Ranks the findings of the checks by their subjects. It sees the kinds that the checks read.
    pub weigh: fn(&crate::CheckInputs<'_>) -> Weights,
    /// Only the first adviser among the agents of a process runs.
    pub adviser: Option<crate::Adviser>,
    pub planner: Option<crate::Planner>,
    /// Finds what the cluster's API shows to be broken now. The observer runs these functions, so
    /// only those of built-in agents count.
    pub problems: &'static [FindProblems],
    pub usage_checks: &'static [UsageCheck],
    /// Returns the saving of an action in US dollars per month.
    pub priced_saving_usd: fn(&Action, &Readings, &crate::Supplied) -> Option<f64>,
    /// Runs after the checks.
    pub follow_savings: FollowSavings,
    /// Whether the agent's findings can wait. Such an agent runs one action at a time, only in
    /// clusters without other open incidents, and never pages the on-call engineer.
    pub patient: bool,
    /// Decides which action goes first when two need the same namespace.
    pub priority: PriorityClass,
    /// The causes that the agent handles.
    pub causes: &'static [CauseProfile],
    /// The actions that the agent may offer for harm without a known cause, out of
    /// [`picket_core::manifest::MITIGATION_KINDS`]. They always need approval.
    pub mitigations: &'static [RemediationKind],
    /// The agent proposes only remedies that a runbook supports.
    pub runbooks: &'static [Runbook],
    /// Cedar rules for the agent, as a starting point for the user's own.
    pub rules: &'static str,
    /// The numbers that the policy can set. Checks read them with `setting`.
    pub settings: &'static [SettingSpec],
}

impl AgentProfile {
    /// Returns an agent that knows nothing. Fill a profile up with `..AgentProfile::new(…)`, so that
    /// it still compiles when a release adds a field.
    #[must_use]
    pub const fn new(kind: AgentKind, priority: PriorityClass) -> Self {
        Self {
            kind,
            checks: &[],
            weigh: |_| Weights::new(),
            adviser: None,
            planner: None,
            problems: &[],
            usage_checks: &[],
            priced_saving_usd: |_, _, _| None,
            follow_savings: |_, _| BTreeMap::new(),
            patient: matches!(priority, PriorityClass::Savings),
            priority,
            causes: &[],
            mitigations: &[],
            runbooks: &[],
            rules: "",
            settings: &[],
        }
    }
}

/// The settings of an agent.
#[derive(Clone)]
pub struct AgentSettings {
    /// The name that is included in the names of the agent's durable consumers on the bus.
    pub name: String,
    /// The clusters that the agent watches.
    pub clusters: Vec<ClusterName>,
    /// Whether to read recorded telemetry (`replay.>`) instead of live telemetry. The agent is then
    /// limited to the autonomy phase Observe, so no action is executed.
    pub replay: bool,
    /// Whether a model investigates the agent's incidents. An unattended repair then waits for it.
    pub has_model: bool,
    /// Event time between two updates of the baselines.
    pub tick_ms: i64,
    /// The time between an incident's opening and its first diagnosis, because further symptoms
    /// usually follow the first ones.
    pub settle_ms: i64,
    /// The time between two diagnoses of one incident.
    pub again_ms: i64,
    /// The agent pages the on-call engineer if it can neither diagnose nor fix an incident for this
    /// long.
    pub page_after_ms: i64,
    /// Maximum number of proposals for one incident. After that, the agent pages the on-call
    /// engineer.
    pub attempts_max: u32,
    pub detection: DetectionSettings,
    pub correlation: CorrelationSettings,
    /// Elapsed real time in milliseconds, for the latency of a diagnosis and each cluster's share of a step.
    pub stopwatch: Arc<dyn Fn() -> f64 + Send + Sync>,
    pub check_acceptance: AcceptanceCheck,
}

/// The ports that the agent calls.
#[derive(Debug)]
pub struct AgentPorts<B, C, D, P> {
    /// The message bus, which carries telemetry and shared state.
    pub bus: B,
    /// A client that authenticates as this agent.
    pub coordinator: C,
    /// The engine that diagnoses incidents.
    pub engine: D,
    /// Checks a proposal against the safety limits before it is sent to the coordinator.
    pub policy: P,
}

#[cfg(test)]
impl AgentSettings {
    pub(crate) fn for_tests(cluster: &ClusterName) -> Self {
        Self {
            name: "test".into(),
            clusters: vec![cluster.clone()],
            replay: false,
            has_model: false,
            tick_ms: 5_000,
            settle_ms: 5_000,
            again_ms: 15_000,
            page_after_ms: 60_000,
            attempts_max: 3,
            detection: DetectionSettings::default(),
            correlation: CorrelationSettings::default(),
            stopwatch: Arc::new(|| 0.0),
            check_acceptance: Arc::new(|_, value| {
                let acceptance = serde_json::from_slice::<FindingAcceptance>(value).ok();
                acceptance.filter(|one| one.by == "ann")
            }),
        }
    }
}
