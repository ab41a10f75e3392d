//! The summary of the coordinator's state that clients read.

use crate::fleet::Fleet;
use crate::hold::Hold;
use crate::ids::{AgentKind, ClusterName, ServiceId};
use crate::invariants::Invariant;
use crate::phase::{GateReading, HeldAutonomy, JudgementDue, Phase, PhaseState};
use crate::playbook::Playbooks;
use crate::restore::RestoreView;
use crate::scope::{FencingToken, Scope};
use crate::steering::Steering;
use crate::suggested::Suggestions;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The public view of a lease.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseView {
    pub scope: Scope,
    /// The ledger entry or the client that holds the lease.
    pub holder: String,
    pub token: FencingToken,
    /// When the lease expires, on the coordinator's clock.
    pub expires_at: Timestamp,
    /// The first hundred requests that wait for the lease, in order.
    pub waiting: Vec<String>,
    /// When a waiter with higher priority preempts the lease, unless its action is claimed first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preempt_at: Option<Timestamp>,
}

/// The state of the emergency stop (STOP).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StopView {
    /// True until an operator releases STOP.
    pub set: bool,
    /// Increases by one each time STOP is set.
    pub epoch: u64,
    /// True if undos may continue during STOP.
    #[serde(default)]
    pub keep_undos: bool,
    /// The principal that set STOP.
    pub by: String,
    /// Number of claims whose writes may still be in flight. The status is "stopping" until it
    /// is 0.
    pub open_claims: u32,
    /// True if STOP is set, but a write may still be in flight or a cluster has not confirmed that
    /// it rejects older writes.
    #[serde(default)]
    pub stopping: bool,
    /// The fencing token that the last STOP issued. Clusters must reject writes with a lower token,
    /// which includes all writes permitted before that STOP.
    #[serde(default)]
    pub fence_token: FencingToken,
    /// Clusters that have confirmed that they reject writes from before this STOP.
    #[serde(default)]
    pub fences_confirmed: Vec<ClusterName>,
    /// Clusters whose actuator must still raise its fences to `fence_token` and send
    /// [`super::Command::FenceRaised`].
    #[serde(default)]
    pub fences_missing: Vec<ClusterName>,
    /// Who released the last STOP.
    #[serde(default)]
    pub released_by: String,
    /// The phases and grants that STOP took, as far as the agents still lack them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taken: Vec<HeldAutonomy>,
    /// What has happened since, if `taken` can no longer be restored in one step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_restorable: Option<String>,
}

/// An agent's autonomy phase and its progress towards promotion, as shown to clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PhaseView {
    /// The current autonomy phase and the agent's track record.
    pub state: PhaseState,
    /// Progress towards the next promotion.
    pub gate: GateReading,
    /// Diagnoses that await human review, the most urgent first; at most a hundred.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub judgements_due: Vec<JudgementDue>,
    /// The phases to which the coordinator would promote the agent now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promotions: Vec<Phase>,
    /// The phases that would take something from the agent, if only a grant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub demotions: Vec<Phase>,
}

/// An open circuit breaker. It blocks actions in a cluster until an operator sends
/// [`super::Command::ResetBreaker`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BreakerView {
    /// When the circuit breaker opened, on the coordinator's clock.
    pub since: Timestamp,
    /// Why the circuit breaker opened.
    pub why: String,
}

/// A summary of the coordinator's state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CoordinatorStatus {
    /// The coordinator's replicated clock. Observers and agents use it to timestamp cluster
    /// snapshots and evidence.
    pub now: Timestamp,
    /// Revision of the ledger.
    pub revision: u64,
    /// The leader's node id, when there is one.
    pub leader: Option<u64>,
    /// Rises with every restore from backup.
    pub restore_epoch: u64,
    /// True if the coordinator uses the demo CA.
    pub demonstration: bool,
    pub stop: StopView,
    pub phases: BTreeMap<AgentKind, PhaseView>,
    /// Active leases: all that ledger entries hold, and the first thousand held by external tools.
    pub leases: Vec<LeaseView>,
    /// Total number of live leases.
    #[serde(default)]
    pub leases_total: u64,
    /// Number of violations of each invariant since counting began. An invariant that is not listed
    /// was never violated.
    pub violations: BTreeMap<Invariant, u64>,
    /// Age of each cluster's newest snapshot from its observer, in milliseconds.
    pub facts_age_ms: BTreeMap<ClusterName, i64>,
    /// Time since each cluster's last report arrived, in milliseconds. An idle cluster reports often,
    /// but its snapshot can be minutes old. Empty until all nodes know rule level 16.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub report_age_ms: BTreeMap<ClusterName, i64>,
    /// The epoch of each cluster's active actuator; 0 if none has registered.
    #[serde(default)]
    pub actuator_epochs: BTreeMap<ClusterName, u64>,
    /// Clusters whose breaker is open.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub breakers: BTreeMap<ClusterName, BreakerView>,
    /// Rises with every [`super::Command::SetPolicy`].
    #[serde(default)]
    pub policy_version: u64,
    /// Rises whenever a team's freeze or cap is added or ends. `None` before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restrictions_version: Option<u64>,
    /// The ledger is backed up as far as this revision ([`super::Command::BackupTaken`]).
    #[serde(default)]
    pub backup_revision: u64,
    /// After a restore from backup, the steps that remain before actuators can execute actions
    /// again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreView>,
    /// The clusters that were added with a token, and the caps of clusters.
    #[serde(default, skip_serializing_if = "Fleet::is_empty")]
    pub fleet: Fleet,
    /// The workloads that are on hold.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub holds: BTreeMap<ServiceId, Hold>,
    /// What people have muted, acknowledged and asked for again.
    #[serde(default, skip_serializing_if = "Steering::is_empty")]
    pub steering: Steering,
    /// The playbooks, with their runs, suspensions and standing approvals.
    #[serde(default, skip_serializing_if = "Playbooks::is_empty")]
    pub playbooks: Playbooks,
    /// Whether models may suggest actions, and their track records.
    #[serde(default, skip_serializing_if = "Suggestions::is_empty")]
    pub suggestions: Suggestions,
}
