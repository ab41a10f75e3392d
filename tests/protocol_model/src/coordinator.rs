//! The coordinator's state. It changes atomically, as Raft guarantees. The
//! submodules contain its decisions.

pub mod admission;
pub mod authority;
pub mod claim;
pub mod entries;
pub mod grade;
pub mod limits;
pub mod report;
pub mod restore;
pub mod standing;
pub mod stop;
pub mod undo;
pub mod withdraw;

use crate::id::Id;
use crate::ledger::EntryState;
use crate::message::ObserverReport;
use crate::rules::{Rule, Rules};
use crate::setup::{ACTUATORS, AGENTS, AutonomyPhase, LEDGER_SLOTS, SCOPES, TARGET_COUNT};
use crate::sink::ObservedTargetState;

/// The ledger's record that an actuator has started to execute an entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    /// Epoch of the actuator that claimed.
    pub epoch: u8,
    /// The targets as read before the claim.
    pub before: [ObservedTargetState; TARGET_COUNT],
}

/// An entry of the ledger.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub id: Id,
    pub state: EntryState,
    /// The fencing token of the entry's permit.
    pub token: u8,
    /// The number of emergency stops before the permit was issued.
    pub stop_epoch: u8,
    /// The number of emergency stops before a user approved the entry; `None` without an approval.
    pub approval: Option<u8>,
    /// True if the incident had severity 1 or 2 when the permit was issued.
    pub severe_at_permit: bool,
    /// True if the workload needed manual approval when the permit was issued.
    pub guarded_at_permit: bool,
    /// The coordinator time that the agent obtained before it read the evidence for this entry.
    pub evidence: u8,
    /// The time at which the evidence was really read. Only the invariant checks use it.
    pub evidence_read_at: u8,
    pub claim: Option<Claim>,
    /// Bitmask of the writes that the actuator reported as applied.
    pub landed: u8,
    /// True if a write was recognised only by the target's content, not by its action id
    /// annotation.
    pub by_content: bool,
    /// True once it is proven that none of the entry's writes can still take effect.
    pub fenced: bool,
    /// True if the entry is still open, but has returned its share of the budget.
    pub share_returned: bool,
    /// True if the current observer graded it.
    pub graded: bool,
    /// True if it was graded as a regression.
    pub regressed: bool,
    /// True if a user resolved it.
    pub resolved: bool,
    /// True if the entry has finished but pages a user, because a regression was found later and
    /// has not been undone.
    pub pages: bool,
}

/// Who holds the lease on a scope.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum LeaseHolder {
    /// The ledger entry in this slot.
    Entry(u8),
    /// Automation outside Picket, with the fencing token of its lease.
    Other(u8),
}

/// The conditions that must be met before a user can release STOP after a restore.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RestoreConditions {
    /// For each target, whether its fencing token was raised to the new restore epoch.
    pub fenced: [bool; TARGET_COUNT],
    /// Actuators whose journal was uploaded.
    pub uploaded: [bool; ACTUATORS],
    /// True if a user allowed the restore to finish without an actuator's journal.
    pub waived: bool,
    /// True once the longest cooldown and `act_deadline` have passed.
    pub waited: bool,
}

impl RestoreConditions {
    /// Returns true if the waiting time has passed, all fencing tokens are raised and all journals
    /// are uploaded, so that a user may release STOP after the restore. Disabled rules are skipped.
    #[must_use]
    pub fn are_met(&self, rules: Rules) -> bool {
        (self.waited || !rules.has(Rule::M13Wait))
            && (self.fenced.iter().all(|f| *f) || !rules.has(Rule::M13Fences))
            && (self.uploaded.iter().all(|u| *u) || !rules.has(Rule::M13Journals))
    }
}

/// The replicated state.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Coordinator {
    /// Number of restores from a backup so far.
    pub restore_epoch: u8,
    /// Number of fencing tokens granted since the last restore.
    pub tokens: u8,
    /// Number of actuator epochs issued.
    pub actuator_epochs: u8,
    /// Epoch of the current actuator; 0 for none.
    pub actuator_epoch: u8,
    /// Epoch of the current observer; 0 for none.
    pub observer_epoch: u8,
    /// The ledger.
    pub entries: [Option<Entry>; LEDGER_SLOTS],
    /// The holder of each scope.
    pub leases: [Option<LeaseHolder>; SCOPES],
    /// True while STOP is set.
    pub stopped: bool,
    /// True if STOP allows undos.
    pub keep_undos: bool,
    /// Number of STOPs so far.
    pub stop_epoch: u8,
    /// The autonomy phase of each agent.
    pub phases: [AutonomyPhase; AGENTS],
    /// Actions whose incident has severity 1 or 2, as bits.
    pub severe: u8,
    /// Actions whose workload is known to need manual approval, as bits.
    pub guarded: u8,
    /// True if the observer cannot tell which other workloads need approval.
    pub blind: bool,
    /// True while the playbook has a standing approval and a run left.
    pub standing: bool,
    /// True while the observer attests the playbook's trigger.
    pub attested: bool,
    /// The replicated clock.
    pub clock: u8,
    /// The newest cluster state that an observer has reported.
    pub facts: Option<ObserverReport>,
    /// Number of times that a reservation of disruption budget was released.
    pub releases: u8,
    /// Bitmask of the action groups whose cooldown is running.
    pub cooling: u8,
    /// The open conditions of a restore; `None` if there was none or it is complete.
    pub gates: Option<RestoreConditions>,
}
