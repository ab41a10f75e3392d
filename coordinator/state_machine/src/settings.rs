//! Settings that all nodes must share. They are part of the state.

use crate::data::cluster::RECENT_ACTIONS_MAX;
use picket_core::freeze::Freeze;
use picket_core::ids::AgentKind;
use picket_core::limits::LimitRules;
use picket_core::phase::GateRule;
use picket_core::playbook::ListedPlaybook;
use picket_core::policy::{AgentSection, PhaseCap};
use picket_core::rules::RULES_BYTES_MAX;
use picket_core::severity::Severity;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The queue priority of each class of actions: 1 to 31, lower goes first. By default containment
/// goes before repair, and repair before savings.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Priorities {
    /// Actions of the SecOps agent, and leases taken for containment.
    pub containment: u8,
    /// Actions of the SRE agent, and leases taken for repair.
    pub repair: u8,
    /// Actions of the FinOps agent, and leases taken for savings.
    pub savings: u8,
}

impl Default for Priorities {
    fn default() -> Self {
        Self {
            containment: 1,
            repair: 2,
            savings: 3,
        }
    }
}

/// Maximum number of policy entries that limit the autonomy phase for matching actions.
pub(crate) const PHASE_CAPS_MAX: usize = 64;
/// Maximum number of change freezes in a policy.
pub(crate) const FREEZES_MAX: usize = 64;

/// The action limits, the promotion criteria and all durations of docs/internals/protocol.md.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub limits: LimitRules,
    /// What an agent must achieve to be promoted.
    pub gate: GateRule,
    /// Severities whose actions always need approval. 1 and 2 are always included.
    pub approval_severities: Vec<u8>,
    /// Severities whose actions need the approval of two different operators, if they need approval
    /// at all.
    #[serde(default)]
    pub two_person_severities: Vec<u8>,
    /// True if `revert_change` does not need approval for being a revert.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revert_without_approval: bool,
    /// True if operators may ask for a restart, a rollback or a number of replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_requests: bool,
    /// True if language models may suggest actions, which people then approve.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_suggestions: bool,
    /// Upper limits on the autonomy phase for matching actions.
    pub caps: Vec<PhaseCap>,
    /// Periods in which Picket changes nothing.
    pub freezes: Vec<Freeze>,
    /// The user's rules by agent. The leader evaluates them before it puts a proposal into the log.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rules: BTreeMap<AgentKind, String>,
    /// The limits and settings of single agents.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub agents: BTreeMap<AgentKind, AgentSection>,
    pub priorities: Priorities,
    /// True under the demonstration CA. Operators can promote agents without evidence, and a real
    /// actuator refuses the permits.
    pub demonstration: bool,
    /// Whether an action keeps its leases until it is graded. If false, it keeps them until it is
    /// reported; other actions on the same target still wait for the grade.
    pub lease_through_observing: bool,
    /// Time within which an actuator must claim a permit before it expires.
    pub permit_ttl_ms: i64,
    /// Time within which an actuator must report the result of an action that it has claimed.
    pub act_deadline_ms: i64,
    /// Additional time after `act_deadline_ms` in which the actuator can still report the result.
    /// After that the entry becomes Indeterminate.
    pub report_grace_ms: i64,
    /// Time within which an operator must approve an action before it expires.
    pub approval_ttl_ms: i64,
    /// Maximum time that an entry waits for its scopes. It waits three times as long for the
    /// disruption budget or the warm-up.
    pub queue_ttl_ms: i64,
    /// Time within which a change that was merged in Git must be synced to the cluster.
    pub sync_ttl_ms: i64,
    /// Time for which the observer watches an applied action before it must be graded.
    pub monitor_window_ms: i64,
    /// TTL of a lease that a ledger entry holds. It is extended automatically as long as the entry
    /// needs it.
    pub lease_ttl_ms: i64,
    /// Time within which the agent must read its evidence again after an approval.
    pub refresh_ttl_ms: i64,
    /// Time between the preemption notice for a permitted action and its preemption.
    pub preempt_grace_ms: i64,
    /// An external client's lease is preempted half its TTL after the notice, but not earlier than
    /// `preempt_grace_ms` and not later than this.
    pub preempt_grace_max_ms: i64,
    /// A request that has been queued for longer than this is served before all others except
    /// undos.
    pub starvation_ms: i64,
    /// Time for which a waiting lease request keeps its place, unless the client repeats it.
    pub wait_ttl_ms: i64,
    /// Longest expected delay of a message.
    pub message_delay_ms: i64,
    /// Time for which the answer to a request is cached, so that a retry gets the same answer.
    pub request_retention_ms: i64,
    /// Largest forward jump of the replicated clock at a change of leader for which leases are not
    /// extended (ε).
    pub clock_jump_ms: i64,
    /// Length of a day in the agents' accuracy records. An incident counts once per day, and
    /// incidents with the same cause on the same day are grouped together.
    pub episode_ms: i64,
    /// An operator must judge one in this many diagnoses.
    pub judge_one_in: u32,
    /// Length of the window over which the action rate, failures and reversals of earlier actions
    /// are counted.
    pub hour_ms: i64,
    /// Maximum number of open entries.
    pub entries_open_max: usize,
    /// Maximum number of ended entries that are kept.
    pub entries_ended_max: usize,
    /// Maximum number of changes of the ledger that are kept for watchers.
    pub changes_max: usize,
    /// Maximum number of answers that are cached for retries, per principal.
    pub requests_max: usize,
    /// Maximum number of answers that are cached for retries, over all principals.
    pub requests_total_max: usize,
    /// Maximum number of principals that have answers cached for retries.
    pub principals_max: usize,
    /// Maximum number of leases that external clients hold in total.
    pub leases_max: usize,
    /// Maximum number of queued lease requests from external clients.
    pub waiters_max: usize,
    /// Maximum number of unleased scopes whose last fencing token is remembered.
    pub tokens_remembered_max: usize,
    /// Maximum number of services in a cooldown. While it is reached, actions on other services are
    /// refused.
    pub cooldowns_max: usize,
    /// Maximum number of clusters.
    pub clusters_max: usize,
    /// Maximum number of judged incidents of the last day that are remembered, so that each counts
    /// once.
    pub episodes_max: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            limits: LimitRules::default(),
            gate: GateRule::default(),
            approval_severities: vec![1, 2],
            two_person_severities: Vec::new(),
            revert_without_approval: false,
            allow_requests: false,
            allow_suggestions: false,
            caps: Vec::new(),
            freezes: Vec::new(),
            rules: BTreeMap::new(),
            agents: BTreeMap::new(),
            priorities: Priorities::default(),
            demonstration: false,
            lease_through_observing: true,
            permit_ttl_ms: 20_000,
            act_deadline_ms: 30_000,
            report_grace_ms: 60_000,
            approval_ttl_ms: 15 * 60_000,
            queue_ttl_ms: 2 * 60_000,
            sync_ttl_ms: 10 * 60_000,
            monitor_window_ms: 10 * 60_000,
            lease_ttl_ms: 60_000,
            refresh_ttl_ms: 30_000,
            preempt_grace_ms: 5_000,
            preempt_grace_max_ms: 60_000,
            starvation_ms: 60_000,
            wait_ttl_ms: 10_000,
            message_delay_ms: 1_000,
            request_retention_ms: 5 * 60_000,
            clock_jump_ms: 2_000,
            episode_ms: 24 * 3_600_000,
            judge_one_in: 5,
            hour_ms: 3_600_000,
            entries_open_max: 512,
            entries_ended_max: 1024,
            changes_max: 4096,
            requests_max: 16_384,
            requests_total_max: 131_072,
            principals_max: 1024,
            leases_max: 131_072,
            waiters_max: 16_384,
            tokens_remembered_max: 4096,
            cooldowns_max: 8192,
            clusters_max: 64,
            episodes_max: 8192,
        }
    }
}

/// Why settings contradict an invariant (docs/internals/protocol.md, "Time"). The refusal of a
/// policy stores these texts in the replicated state, so changing one needs a new rule level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    #[error("the rules of {0} are {1} bytes long, {RULES_BYTES_MAX} are allowed")]
    Rules(AgentKind, usize),
    #[error("{0} must be above 0")]
    NotPositive(&'static str),
    #[error("limits.max_fleet_restart_ratio must be a number between 0 and 0.25")]
    Ratio,
    #[error("{0} must be 1 to 31")]
    Class(&'static str),
    #[error("at most {PHASE_CAPS_MAX} caps, {FREEZES_MAX} freezes and 4 severities")]
    TooMany,
    #[error("{0} must be 1 to {RECENT_ACTIONS_MAX}")]
    Count(&'static str),
    /// A duration is too short. Holds the setting's name, its minimum, and the reason for the
    /// minimum.
    #[error("{0} must be at least {1}: {2}")]
    TooShort(&'static str, &'static str, &'static str),
}

impl Settings {
    pub(crate) fn listed_playbooks(&self) -> Vec<ListedPlaybook> {
        let all = self.agents.values().flat_map(|own| &own.playbooks);
        all.cloned().map(ListedPlaybook::from).collect()
    }

    /// Checks that the settings do not contradict an invariant.
    ///
    /// # Errors
    /// Returns [`SettingsError`] for the first value that does.
    pub fn validate(&self) -> Result<(), SettingsError> {
        for (name, value) in [
            ("permit_ttl_ms", self.permit_ttl_ms),
            ("act_deadline_ms", self.act_deadline_ms),
            ("report_grace_ms", self.report_grace_ms),
            ("approval_ttl_ms", self.approval_ttl_ms),
            ("queue_ttl_ms", self.queue_ttl_ms),
            ("monitor_window_ms", self.monitor_window_ms),
            ("lease_ttl_ms", self.lease_ttl_ms),
            ("preempt_grace_ms", self.preempt_grace_ms),
            ("starvation_ms", self.starvation_ms),
            ("wait_ttl_ms", self.wait_ttl_ms),
            ("refresh_ttl_ms", self.refresh_ttl_ms),
            ("limits.evidence_ttl_ms", self.limits.evidence_ttl_ms),
            ("limits.facts_ttl_ms", self.limits.facts_ttl_ms),
            ("entries_open_max", self.entries_open_max as i64),
            ("entries_ended_max", self.entries_ended_max as i64),
            ("changes_max", self.changes_max as i64),
            ("requests_max", self.requests_max as i64),
            ("requests_total_max", self.requests_total_max as i64),
            ("principals_max", self.principals_max as i64),
            ("cooldowns_max", self.cooldowns_max as i64),
            ("clusters_max", self.clusters_max as i64),
            ("episodes_max", self.episodes_max as i64),
            ("episode_ms", self.episode_ms),
            ("hour_ms", self.hour_ms),
            ("judge_one_in", i64::from(self.judge_one_in)),
        ] {
            if value <= 0 {
                return Err(SettingsError::NotPositive(name));
            }
        }
        let ratio = self.limits.max_fleet_restart_ratio;
        if !ratio.is_finite() || !(0.0..=0.25).contains(&ratio) {
            return Err(SettingsError::Ratio);
        }
        for (name, count) in [
            (
                "limits.max_actions_per_hour",
                self.limits.max_actions_per_hour,
            ),
            ("limits.breaker_failures", self.limits.breaker_failures),
        ] {
            if !(1..=RECENT_ACTIONS_MAX).contains(&(count as usize)) {
                return Err(SettingsError::Count(name));
            }
        }
        for (name, class) in [
            ("priorities.containment", self.priorities.containment),
            ("priorities.repair", self.priorities.repair),
            ("priorities.savings", self.priorities.savings),
        ] {
            if !(1..=31).contains(&class) {
                return Err(SettingsError::Class(name));
            }
        }
        if self.caps.len() > PHASE_CAPS_MAX
            || self.freezes.len() > FREEZES_MAX
            || self
                .approval_severities
                .len()
                .max(self.two_person_severities.len())
                > 4
        {
            return Err(SettingsError::TooMany);
        }
        if let Some((agent, rules)) = self
            .rules
            .iter()
            .find(|(_, rules)| rules.len() > RULES_BYTES_MAX)
        {
            return Err(SettingsError::Rules(*agent, rules.len()));
        }
        if self.lease_ttl_ms < self.permit_ttl_ms + self.clock_jump_ms {
            return Err(SettingsError::TooShort(
                "lease_ttl_ms",
                "permit_ttl_ms + clock_jump_ms",
                "a lease outlives the permit it stands for",
            ));
        }
        if self.limits.evidence_ttl_ms < self.refresh_ttl_ms + self.permit_ttl_ms {
            return Err(SettingsError::TooShort(
                "limits.evidence_ttl_ms",
                "refresh_ttl_ms + permit_ttl_ms",
                "an approved act could never be claimed",
            ));
        }
        if self.request_retention_ms
            < self.permit_ttl_ms + self.act_deadline_ms + self.message_delay_ms
        {
            return Err(SettingsError::TooShort(
                "request_retention_ms",
                "permit_ttl_ms + act_deadline_ms + message_delay_ms",
                "a retried claim would be answered anew",
            ));
        }
        Ok(())
    }

    pub(crate) fn needs_approval(&self, severity: Severity) -> bool {
        severity.number() <= 2 || self.approval_severities.contains(&severity.number())
    }
}
