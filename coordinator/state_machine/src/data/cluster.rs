//! What the coordinator stores per cluster: the observer's facts, the reserved disruption budget
//! and recent actions.

use crate::data::restore::JournalStatus;
use picket_core::action::Remediation;
use picket_core::coordination::BreakerView;
use picket_core::facts::ClusterFacts;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};

/// Maximum number of actions per hour that are kept for a cluster. No configured rate can be
/// higher.
pub(crate) const RECENT_ACTIONS_MAX: usize = 1024;

/// What the coordinator knows about a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ClusterRecord {
    pub observer_epoch: u64,
    pub actuator_epoch: u64,
    pub facts: Option<ClusterFacts>,
    /// When an action last released its share of the disruption budget.
    pub released_at: Option<Timestamp>,
    /// Pods that are reserved now.
    pub reserved_pods: u32,
    /// Size of the disruption budget in pods at the time of the newest reservation.
    pub allowed_pods: u32,
    /// The newest stop epoch for which the actuator confirmed that its targets reject older fencing
    /// tokens.
    pub fence_stop_epoch: u64,
    /// True once an actuator has registered. From then on there are targets that must be fenced.
    pub needs_fence: bool,
    /// Whether the actuator has uploaded its journal since a restore from backup.
    pub journal: JournalStatus,
    /// Actions and failures of the last hour, and the circuit breaker.
    #[serde(default)]
    pub recent: RecentActivity,
    /// The epochs of the current observer and actuator, if they support suggestions.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub able_to_suggest: BTreeSet<u64>,
}

/// A cluster's actions and failures of the last hour, and its circuit breaker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RecentActivity {
    /// The actions that were claimed in the last hour, excluding undos.
    pub acts: VecDeque<RecentAction>,
    /// Times at which actions failed. The circuit breaker counts them.
    pub failures: VecDeque<Timestamp>,
    /// Set while the circuit breaker is open. It blocks all actions in the cluster until an
    /// operator resets it.
    pub breaker: Option<BreakerView>,
    /// Since when the observer has reported on the cluster without a long gap.
    pub watched_since: Option<Timestamp>,
    /// When its last report arrived. Recorded from rule level 16 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_at: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RecentAction {
    pub at: Timestamp,
    pub service: ServiceId,
    pub remediation: Remediation,
    /// Recorded from rule level 8 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentKind>,
}

impl RecentActivity {
    pub(crate) fn prune(&mut self, before: Timestamp) {
        while self.acts.front().is_some_and(|act| act.at <= before)
            || self.acts.len() > RECENT_ACTIONS_MAX
        {
            self.acts.pop_front();
        }
        while self.failures.front().is_some_and(|at| *at <= before)
            || self.failures.len() > RECENT_ACTIONS_MAX
        {
            self.failures.pop_front();
        }
    }

    /// Records that the observer posted facts. Resets `watched_since` if the gap since its previous
    /// post exceeds three times `facts_ttl_ms`.
    pub(crate) fn record_facts_posted(
        &mut self,
        now: Timestamp,
        gap_ms: Option<i64>,
        facts_ttl_ms: i64,
    ) {
        if self.watched_since.is_none() || gap_ms.is_none_or(|gap| gap > 3 * facts_ttl_ms) {
            self.watched_since = Some(now);
        }
    }
}
