//! The replicated state.

use crate::clock::ReplicatedClock;
use crate::data::access::AccessRecords;
use crate::data::change_log::ChangeLog;
use crate::data::cluster::ClusterRecord;
use crate::data::denials::Denials;
use crate::data::leases::LeaseTable;
use crate::data::members::MembershipHistory;
use crate::data::phases::AgentPhases;
use crate::data::policy::PolicyRecord;
use crate::data::restore::PendingRestore;
use crate::data::steering::SteeringRecords;
use crate::data::suggestions::SuggestionRecords;
use crate::dedupe::ReplyCache;
use crate::entry::Entry;
use crate::level::{self, RuleLevel};
use crate::planted::{Fault, is_planted};
use crate::settings::Settings;
use crate::token::FencingTokenCounter;
use crate::waiting::WaitQueue;
use picket_core::action::{Digest, RemediationKind};
use picket_core::coordination::StopView;
use picket_core::fleet::Fleet;
use picket_core::hold::Hold;
use picket_core::ids::{AgentKind, ClusterName, EntryId, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::limits::{Violation, Wording};
use picket_core::manifest::AgentManifest;
use picket_core::playbook::Playbooks;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};

/// The state of the coordinator, equal on all nodes. Commands change it through [`crate::apply()`],
/// and snapshots contain it as JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct State {
    pub(crate) settings: Settings,
    pub(crate) clock: ReplicatedClock,
    pub(crate) tokens: FencingTokenCounter,
    pub(crate) entries: BTreeMap<EntryId, Entry>,
    /// Entries that have not ended, or for which a delayed write may still reach the target.
    pub(crate) open: BTreeSet<EntryId>,
    /// Deadlines of the open entries.
    pub(crate) deadlines: BTreeSet<(Timestamp, EntryId)>,
    pub(crate) entries_made: u64,
    pub(crate) log: ChangeLog,
    pub(crate) leases: LeaseTable,
    #[serde(serialize_with = "queue_in_snapshot")]
    pub(crate) waiting: WaitQueue,
    pub(crate) cooldowns: BTreeMap<ServiceId, BTreeMap<RemediationKind, Timestamp>>,
    pub(crate) clusters: BTreeMap<ClusterName, ClusterRecord>,
    pub(crate) phases: AgentPhases,
    pub(crate) stop: StopView,
    pub(crate) violations: BTreeMap<Invariant, u64>,
    /// Violations that other components reported. `violations` includes them.
    pub(crate) reported: BTreeMap<Invariant, u64>,
    pub(crate) policy_version: u64,
    #[serde(default, skip_serializing_if = "PolicyRecord::is_empty")]
    pub(crate) policy_record: PolicyRecord,
    /// The newest backup covers the ledger up to this revision.
    pub(crate) backup_revision: u64,
    /// Set from a restore until an operator resumes. It blocks all actions.
    pub(crate) restore: Option<PendingRestore>,
    /// The nodes of the coordinator's group.
    #[serde(default)]
    pub(crate) members: MembershipHistory,
    #[serde(default, skip_serializing_if = "RuleLevel::is_first")]
    pub(crate) rule_level: RuleLevel,
    #[serde(serialize_with = "answers_in_snapshot")]
    pub(crate) dedupe: ReplyCache,
    #[serde(default, skip_serializing_if = "Denials::is_empty")]
    pub(crate) denials: Denials,
    /// The manifests that operators have registered.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) registered: BTreeMap<AgentKind, AgentManifest>,
    #[serde(default, skip_serializing_if = "AccessRecords::is_empty")]
    pub(crate) access: AccessRecords,
    #[serde(default, skip_serializing_if = "Fleet::is_empty")]
    pub(crate) fleet: Fleet,
    /// The digest of each invited or joined cluster's token. No client can read it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) join_tokens: BTreeMap<ClusterName, Digest>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) holds: BTreeMap<ServiceId, Hold>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) replicas: crate::sharing::Replicas,
    #[serde(default, skip_serializing_if = "SteeringRecords::is_empty")]
    pub(crate) steering: SteeringRecords,
    #[serde(default, skip_serializing_if = "Playbooks::is_empty")]
    pub(crate) playbooks: Playbooks,
    #[serde(default, skip_serializing_if = "SuggestionRecords::is_empty")]
    pub(crate) suggestions: SuggestionRecords,
    /// Entries that the current command changed. Empty between commands.
    #[serde(skip)]
    pub(crate) changed: Vec<EntryId>,
    #[cfg(feature = "planted-faults")]
    #[serde(skip)]
    pub(crate) local: fault_hooks::NodeLocalData,
}

impl State {
    /// Creates a state with an empty ledger, no cluster facts and no leases. Every agent starts in
    /// the Observe phase.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            playbooks: Playbooks {
                listed: settings.listed_playbooks(),
                records: Vec::new(),
            },
            settings,
            clock: ReplicatedClock::default(),
            tokens: FencingTokenCounter::default(),
            entries: BTreeMap::new(),
            open: BTreeSet::new(),
            deadlines: BTreeSet::new(),
            entries_made: 0,
            log: ChangeLog::default(),
            leases: LeaseTable::default(),
            waiting: WaitQueue::default(),
            cooldowns: BTreeMap::new(),
            clusters: BTreeMap::new(),
            phases: AgentPhases::default(),
            stop: StopView::default(),
            violations: level::initial_violation_counters(),
            reported: level::initial_violation_counters(),
            policy_version: 0,
            policy_record: PolicyRecord::default(),
            backup_revision: 0,
            restore: None,
            members: MembershipHistory::default(),
            rule_level: RuleLevel::FIRST,
            dedupe: ReplyCache::default(),
            denials: Denials::default(),
            registered: BTreeMap::new(),
            access: AccessRecords::default(),
            fleet: Fleet::default(),
            join_tokens: BTreeMap::new(),
            holds: BTreeMap::new(),
            replicas: BTreeMap::new(),
            steering: SteeringRecords::default(),
            suggestions: SuggestionRecords::default(),
            changed: Vec::new(),
            #[cfg(feature = "planted-faults")]
            local: fault_hooks::NodeLocalData::default(),
        }
    }

    /// Returns a copy of the state for writing a snapshot. It omits the index of the leases, which
    /// is rebuilt on load. Commands are blocked during the copy, so the large parts are shared
    /// instead of cloned.
    #[must_use]
    pub fn copy_for_snapshot(&mut self) -> impl Serialize + Send + 'static + use<> {
        let index = self.leases.take_index();
        let frozen = self.clone();
        self.leases.restore_index(index);
        frozen
    }

    /// Returns the time of the replicated clock.
    #[must_use]
    pub const fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Returns the rule level that is in force.
    #[must_use]
    pub const fn rule_level(&self) -> RuleLevel {
        self.rule_level
    }

    pub(crate) fn wording(&self) -> Wording {
        self.rule_level.wording()
    }

    /// Converts the results of checks that take no wording to the form that the rule level stores.
    pub(crate) fn worded(&self, found: impl IntoIterator<Item = Violation>) -> Vec<Violation> {
        let found = found.into_iter();
        found.map(|one| one.in_wording(self.wording())).collect()
    }

    /// Returns the settings that all nodes share.
    #[must_use]
    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) fn next_entry_id(&mut self) -> EntryId {
        self.entries_made += 1;
        // Zero-padded, so that ids sort by creation. `restore_epoch` comes first, so that a
        // restored group does not reuse ids of the lost one (`act-0-` sorts before `act-0001-`).
        match self.tokens.restore_epoch() {
            0 => EntryId(format!("act-0-{:08}", self.entries_made)),
            epoch => EntryId(format!("act-{epoch:04}-{:08}", self.entries_made)),
        }
    }

    /// Returns the next fencing token or epoch.
    pub(crate) fn next_token(&mut self) -> FencingToken {
        fault_hooks::node_local_token_if_planted(self).unwrap_or_else(|| self.tokens.next())
    }

    /// Clears the data of the current command, and returns the entries that it changed.
    pub(crate) fn end_command(&mut self) -> Vec<EntryId> {
        self.leases
            .evict_oldest_free_scope_tokens(self.settings.tokens_remembered_max);
        self.leases.take_freed_scopes();
        self.waiting.take_changed_scopes();
        std::mem::take(&mut self.changed)
    }

    /// Returns the number of violations that `apply` found itself.
    pub(crate) fn internal_violation_count(&self) -> u64 {
        self.violations
            .values()
            .sum::<u64>()
            .saturating_sub(self.reported.values().sum())
    }

    /// Counts a violated invariant. [`crate::phase::demote_agents_if_invariant_violated`] demotes the
    /// agents after the command.
    pub(crate) fn count_violation(&mut self, invariant: Invariant) {
        *self.violations.entry(invariant).or_insert(0) += 1;
        let why = self.wording().violation_since_stop(invariant.as_str());
        crate::taken::bar(self, why);
    }
}

/// Serialises the stored answers for a snapshot.
fn answers_in_snapshot<S: Serializer>(answers: &ReplyCache, to: S) -> Result<S::Ok, S::Error> {
    if is_planted(Fault::AnswersNotInSnapshot) {
        ReplyCache::default().serialize(to)
    } else {
        answers.serialize(to)
    }
}

/// Serialises the queue for a snapshot.
fn queue_in_snapshot<S: Serializer>(queue: &WaitQueue, to: S) -> Result<S::Ok, S::Error> {
    if is_planted(Fault::LineNotInSnapshot) {
        WaitQueue::default().serialize(to)
    } else {
        queue.serialize(to)
    }
}

#[cfg(not(feature = "planted-faults"))]
pub(crate) mod fault_hooks {
    use super::State;
    use picket_core::scope::FencingToken;
    use picket_core::time::Timestamp;

    pub(crate) const fn node_local_token_if_planted(_: &mut State) -> Option<FencingToken> {
        None
    }
    pub(crate) const fn node_local_time_if_planted(_: &mut State, at: Timestamp) -> Timestamp {
        at
    }
    pub(crate) const fn save_state_for_stale_read_fault(_: &mut State) {}
    pub(crate) const fn stale_state_if_planted(_: &State) -> Option<&State> {
        None
    }
}

/// Planted faults that keep node-local data in [`State`].
#[cfg(feature = "planted-faults")]
pub(crate) mod fault_hooks {
    use super::State;
    use crate::planted::{Fault, is_planted};
    use picket_core::scope::FencingToken;
    use picket_core::time::Timestamp;

    /// Data of the local node only. Snapshots do not contain it, and comparisons of states ignore
    /// it.
    #[derive(Clone, Debug, Default)]
    pub(crate) struct NodeLocalData {
        tokens: u64,
        applied: i64,
        before: Option<Box<State>>,
    }

    impl PartialEq for NodeLocalData {
        fn eq(&self, _: &Self) -> bool {
            true
        }
    }

    pub(crate) fn node_local_token_if_planted(state: &mut State) -> Option<FencingToken> {
        if !is_planted(Fault::TokenOfThisNode) {
            return None;
        }
        state.local.tokens += 1;
        Some(FencingToken::new(
            state.tokens.restore_epoch(),
            state.local.tokens,
        ))
    }

    pub(crate) fn node_local_time_if_planted(state: &mut State, at: Timestamp) -> Timestamp {
        state.local.applied += 1;
        if is_planted(Fault::ClockOfThisNode) {
            at.plus_ms(state.local.applied % 1_000)
        } else {
            at
        }
    }

    pub(crate) fn save_state_for_stale_read_fault(state: &mut State) {
        if is_planted(Fault::StaleRead) {
            state.local.before = None;
            let before = state.clone();
            state.local.before = Some(Box::new(before));
        }
    }

    pub(crate) fn stale_state_if_planted(state: &State) -> Option<&State> {
        state
            .local
            .before
            .as_deref()
            .filter(|_| is_planted(Fault::StaleRead))
    }
}
