//! The state of the scripted coordinator. Tests and scripts change it freely.

use picket_core::coordination::{
    Answer, Command, CoordinatorStatus, LedgerChange, LedgerEntry, WatchPage,
};
use picket_core::ids::{EntryId, RequestId};
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::permit::Permit;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The default of the `approval_ttl` setting.
pub const APPROVAL_TTL_MS: i64 = 15 * 60_000;

/// A command with its sender and its request id.
pub type Submission = (String, RequestId, Command);

pub struct Ledger {
    /// The coordinator returns this, with the number of changes as the revision.
    pub status: CoordinatorStatus,
    pub entries: BTreeMap<EntryId, LedgerEntry>,
    /// The first change has revision 1.
    pub changes: Vec<(LedgerEntry, Option<Permit>)>,
    /// `watch` does not return the changes up to this revision.
    pub(crate) compacted_to: u64,
    pub needs_two_approvers: bool,
    /// While this is true, every call fails as unavailable.
    pub is_down: bool,
    /// How many more commands fail as unavailable.
    pub failures_left: u32,
    /// Every submission, including repeated and failed ones.
    pub submissions: Vec<Submission>,
    /// The commands of users that have run, once for each request id.
    pub answered: Vec<(RequestId, Command, Answer)>,
    /// The number of calls of `entries`.
    pub full_reads: u32,
    /// The number of calls of `watch`, and the longest wait that one of them allowed.
    pub watches: u32,
    pub longest_wait_ms: u64,
}

impl Ledger {
    pub(crate) fn new() -> Self {
        let status = CoordinatorStatus {
            now: Timestamp(0),
            revision: 0,
            leader: Some(1),
            restore_epoch: 0,
            demonstration: false,
            stop: Default::default(),
            phases: BTreeMap::new(),
            leases: Vec::new(),
            leases_total: 0,
            violations: BTreeMap::new(),
            facts_age_ms: BTreeMap::new(),
            report_age_ms: BTreeMap::new(),
            actuator_epochs: BTreeMap::new(),
            breakers: BTreeMap::new(),
            policy_version: 0,
            restrictions_version: None,
            backup_revision: 0,
            restore: None,
            fleet: Default::default(),
            holds: BTreeMap::new(),
            steering: Default::default(),
            playbooks: Default::default(),
            suggestions: Default::default(),
        };
        Self {
            status,
            entries: BTreeMap::new(),
            changes: Vec::new(),
            compacted_to: 0,
            needs_two_approvers: false,
            is_down: false,
            failures_left: 0,
            submissions: Vec::new(),
            answered: Vec::new(),
            full_reads: 0,
            watches: 0,
            longest_wait_ms: 0,
        }
    }

    pub fn revision(&self) -> u64 {
        self.changes.len() as u64
    }

    /// Adds or replaces an entry, and records the change.
    pub fn put(&mut self, entry: LedgerEntry, permit: Option<Permit>) {
        self.entries.insert(entry.id.clone(), entry.clone());
        self.changes.push((entry, permit));
    }

    /// Edits an entry, and records the change.
    pub fn update(&mut self, id: &EntryId, edit: impl FnOnce(&mut LedgerEntry)) {
        let mut entry = self.entries[id].clone();
        edit(&mut entry);
        self.put(entry, None);
    }

    /// Records [`move_to`] as a change that is not older than the coordinator's time.
    pub(crate) fn put_moved(&mut self, entry: LedgerEntry, to: EntryState) {
        let mut entry = move_to(entry, to);
        if let Some((at, _)) = entry.history.last_mut() {
            *at = self.status.now.max(*at);
        }
        self.put(entry, None);
    }

    /// Discards the change history, as log compaction does.
    pub fn compact(&mut self) {
        self.compacted_to = self.revision();
    }

    pub(crate) fn page_after(&self, after: u64) -> WatchPage {
        let changes = (self.changes.iter().zip(1..))
            .filter(|(_, revision)| *revision > after.max(self.compacted_to))
            .map(|((entry, permit), revision)| LedgerChange {
                revision,
                entry: entry.clone(),
                permit: permit.clone(),
            });
        WatchPage {
            now: None,
            changes: changes.collect(),
            revision: self.revision(),
            compacted: after < self.compacted_to,
        }
    }
}

/// Moves an entry to another state, one second after its last move.
pub fn move_to(mut entry: LedgerEntry, to: EntryState) -> LedgerEntry {
    let last = entry.history.last();
    let at = last.map_or(Timestamp(0), |(at, _)| at.plus_ms(1000));
    entry.state = to;
    entry.history.push((at, to));
    entry.deadline = (to == EntryState::AwaitingApproval).then(|| at.plus_ms(APPROVAL_TTL_MS));
    entry.paging = matches!(
        to,
        EntryState::Inconclusive | EntryState::Indeterminate | EntryState::UndoFailed
    );
    entry
}

pub fn refusal(rule: LimitRule, why: impl Into<String>) -> Answer {
    Answer::Refused {
        violations: vec![Violation::new(rule, None, why.into())],
    }
}
