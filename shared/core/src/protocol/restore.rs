//! Types for a restore from a backup (docs/internals/protocol.md, "Restore from backup" [M13]): the
//! journal of an actuator, and what must happen before actions can be claimed again.

use crate::claim::ClaimRequest;
use crate::ids::{ClusterName, EntryId};
use crate::outcome::Report;
use crate::proposal::{Proposal, Work};
use crate::scope::FencingToken;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A claim from an actuator's journal. The restored ledger may not contain it, or may show it as
/// open.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JournaledAct {
    /// The claim as sent to the coordinator before the restore.
    pub claim: ClaimRequest,
    pub work: Work,
    pub proposal: Box<Proposal>,
    /// Number of pods that the action reserved from the disruption budget.
    pub cost_pods: u32,
    /// The fencing token of the action's writes.
    pub token: FencingToken,
    /// `None` while the actuator is still determining the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<Report>,
}

/// What a restored coordinator still waits for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreView {
    /// The principal that restored the backup.
    pub by: String,
    /// Time of the restore (coordinator time).
    pub since: Timestamp,
    /// When all cooldowns and action deadlines from before the restore have passed.
    pub ready_at: Timestamp,
    /// Clusters that do not yet reject writes from before the restore.
    pub fences_missing: Vec<ClusterName>,
    /// Clusters whose actuator has not uploaded its journal, unless an operator chose to continue
    /// without it.
    pub journals_missing: Vec<ClusterName>,
    /// Journaled actions whose claims are missing from the backup. They are now Indeterminate, and
    /// an operator should review them before resuming.
    pub unknown_acts: Vec<EntryId>,
    /// Total number of journaled actions that are missing from the backup. `unknown_acts` lists
    /// only the first ones.
    pub unknown_acts_total: u64,
    /// True until an admin confirms the backup's role bindings and joined clusters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_access_unconfirmed: bool,
}
