//! The replicated state, and the function that changes it.

use crate::automation;
use crate::clock::Clock;
use crate::dedupe::Dedupe;
use crate::denials::Denials;
use crate::entry::Entry;
use crate::facts::ClusterRecord;
use crate::lease::Leases;
use crate::ledger::ChangeLog;
use crate::level::{self, RuleLevel};
use crate::members::Members;
use crate::phase::Phases;
use crate::planted::{self, Fault, is_planted};
use crate::reply::{Reply, Response};
use crate::restore::Restore;
use crate::settings::Settings;
use crate::token::{COUNTER_MAX, Tokens};
use crate::waiting::WaitQueue;
use crate::{
    approval, authority, bounds, history_limits, claim, validation, epochs, expiry, facts, foreign, grade, members, phase, policy, propose, queue,
    report, restore,
};
use crate::{stop, undo, withdraw};
use picket_core::action::RemediationKind;
use picket_core::coordination::{Attributed, Command, StopView};
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::limits::LimitRule;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The state of the coordinator, equal on all nodes. Commands change it through [`apply`], and
/// snapshots contain it as JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct State {
    pub(crate) settings: Settings,
    pub(crate) clock: Clock,
    pub(crate) tokens: Tokens,
    pub(crate) entries: BTreeMap<EntryId, Entry>,
    /// Entries that have not ended, or whose fence is not confirmed.
    pub(crate) open: BTreeSet<EntryId>,
    /// Deadlines of the open entries.
    pub(crate) deadlines: BTreeSet<(Timestamp, EntryId)>,
    pub(crate) entries_made: u64,
    pub(crate) log: ChangeLog,
    pub(crate) leases: Leases,
    #[serde(serialize_with = "planted::queue_in_snapshot")]
    pub(crate) waiting: WaitQueue,
    pub(crate) cooldowns: BTreeMap<ServiceId, BTreeMap<RemediationKind, Timestamp>>,
    pub(crate) clusters: BTreeMap<ClusterName, ClusterRecord>,
    pub(crate) phases: Phases,
    pub(crate) stop: StopView,
    pub(crate) violations: BTreeMap<Invariant, u64>,
    /// Violations that other components reported. `violations` includes them.
    pub(crate) reported: BTreeMap<Invariant, u64>,
    pub(crate) policy_version: u64,
    /// The newest backup covers the ledger up to this revision.
    pub(crate) backup_revision: u64,
    /// Set from a restore until a person releases it.
    pub(crate) restore: Option<Restore>,
    /// The nodes of the coordinator's group.
    #[serde(default)]
    pub(crate) members: Members,
    #[serde(default, skip_serializing_if = "RuleLevel::is_first")]
    pub(crate) rule_level: RuleLevel,
    #[serde(serialize_with = "planted::answers_in_snapshot")]
    pub(crate) dedupe: Dedupe,
    #[serde(default, skip_serializing_if = "Denials::is_empty")]
    pub(crate) denials: Denials,
    /// Entries that the current command changed. Empty between commands.
    #[serde(skip)]
    pub(crate) changed: Vec<EntryId>,
    #[cfg(feature = "planted-faults")]
    #[serde(skip)]
    pub(crate) local: planted::Local,
}

impl State {
    /// Creates an empty ledger without facts and leases. Every agent is in Observe.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            clock: Clock::default(),
            tokens: Tokens::default(),
            entries: BTreeMap::new(),
            open: BTreeSet::new(),
            deadlines: BTreeSet::new(),
            entries_made: 0,
            log: ChangeLog::default(),
            leases: Leases::default(),
            waiting: WaitQueue::default(),
            cooldowns: BTreeMap::new(),
            clusters: BTreeMap::new(),
            phases: Phases::default(),
            stop: StopView::default(),
            violations: level::initial_counters(),
            reported: level::initial_counters(),
            policy_version: 0,
            backup_revision: 0,
            restore: None,
            members: Members::default(),
            rule_level: RuleLevel::FIRST,
            dedupe: Dedupe::default(),
            denials: Denials::default(),
            changed: Vec::new(),
            #[cfg(feature = "planted-faults")]
            local: planted::Local::default(),
        }
    }

    /// Returns a copy that can only be written as a snapshot: it omits the index of the leases,
    /// which is computed again after loading. The large parts are shared, so the copy is fast. All
    /// commands wait for it.
    #[must_use]
    pub fn frozen(&mut self) -> impl Serialize + Send + 'static + use<> {
        let index = self.leases.take_index();
        let frozen = self.clone();
        self.leases.put_index(index);
        frozen
    }

    /// Returns the time of the replicated clock.
    #[must_use]
    pub const fn now(&self) -> Timestamp {
        self.clock.now()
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
        planted::token_of_this_node(self).unwrap_or_else(|| self.tokens.next())
    }

    /// Clears the data of the current command, and returns the entries that it changed.
    pub(crate) fn end_command(&mut self) -> Vec<EntryId> {
        self.leases.forget_tokens(self.settings.tokens_remembered_max);
        self.leases.take_freed();
        self.waiting.take_changed_scopes();
        std::mem::take(&mut self.changed)
    }

    /// Returns the number of violations that `apply` found itself.
    pub(crate) fn own_violations(&self) -> u64 {
        self.violations.values().sum::<u64>().saturating_sub(self.reported.values().sum())
    }

    /// Counts a violated invariant. [`phase::demote_on_internal_violation`] demotes the agents after the command.
    pub(crate) fn count_violation(&mut self, invariant: Invariant) {
        *self.violations.entry(invariant).or_insert(0) += 1;
    }
}

/// Executes one command. `at` is the leader's clock when it proposed the command.
///
/// A retry (same principal, same request id) gets the first answer and changes nothing. A command
/// of a deposed leader changes nothing, and its answer is not stored, so the client can send the
/// same request again to the new leader.
#[must_use]
pub fn apply(state: &mut State, attributed: &Attributed, at: Timestamp) -> Response {
    let (principal, request, command) = (&attributed.principal, &attributed.request.request_id, &attributed.request.command);
    let nothing = |answer| Response { answer, changed: Vec::new() };
    planted::remember_for_stale_reads(state);
    if state.clock.is_deposed(attributed.proposer) && !(is_planted(Fault::ExpiryByDeposed) && matches!(command, Command::Tick)) {
        return nothing(Reply::refused(LimitRule::Deposed, "another node has led since this was put into the log: send it again"));
    }
    let at = planted::clock_of_this_node(state, at);
    let extension_ms = state.clock.advance(attributed.proposer, command, at, state.settings.clock_jump_ms);
    if extension_ms > 0 {
        state.leases.postpone(extension_ms);
        state.waiting.postpone(extension_ms);
    }
    if let Some(first) = state.dedupe.find(principal, request) {
        return nothing(first.clone());
    }
    if let Err(why) = validation::check_request(request) {
        return nothing(Reply::refused(LimitRule::Malformed, why));
    }
    let now = state.now();
    // These commands can be repeated without harm. Storing their answers would only displace
    // others.
    let idempotent = matches!(command, Command::Tick | Command::ForgetAnswers { .. });
    if !idempotent && let Err(full) = state.dedupe.ensure_capacity(principal, now, &state.settings) {
        return nothing(Reply::Refused { violations: vec![full] });
    }
    let before = state.own_violations();
    // Deadlines that have passed take effect before the command.
    expiry::expire(state);
    let checked = authority::authorize(state, principal, command).and_then(|()| validation::check_command(command));
    let answer = match checked {
        Err(violation) => Reply::Refused { violations: vec![violation] },
        Ok(()) if state.tokens.is_exhausted() && needs_token(command) => {
            bounds::refuse("tokens", COUNTER_MAX as usize, COUNTER_MAX as usize, "tokens of this restore epoch are spent: restore a backup")
        }
        Ok(()) => dispatch(state, attributed),
    };
    queue::grant_free_scopes(state);
    phase::demote_on_internal_violation(state, before);
    // A client that waits repeats the same request, and must then get a new answer.
    if !idempotent && !matches!(answer, Reply::Waiting { .. }) {
        state.dedupe.insert(principal, request, &answer, now);
    }
    Response { answer, changed: state.end_command() }
}

const fn needs_token(command: &Command) -> bool {
    matches!(
        command,
        Command::Propose { .. }
            | Command::ProposeRuled { .. }
            | Command::Register
            | Command::AcquireLease { .. }
            | Command::QueueLease { .. }
    )
}

fn dispatch(state: &mut State, attributed: &Attributed) -> Reply {
    let who = &attributed.principal;
    match &attributed.request.command {
        Command::Propose { proposal } => propose::propose(state, proposal, None),
        Command::ProposeRuled { proposal, ruled } => propose::propose(state, proposal, Some(ruled)),
        Command::Refresh { entry, digest, evidence_echo } => approval::refresh(state, entry, digest, *evidence_echo),
        Command::Approve { entry, digest, stop_epoch } => approval::approve(state, who, entry, digest, *stop_epoch),
        Command::Deny { entry, why } => approval::deny(state, who, entry, why),
        Command::Withdraw { entry, actuator_epoch, why } => withdraw::withdraw(state, who, entry, *actuator_epoch, why),
        Command::Register => epochs::register(state, who),
        Command::PostFacts { facts } => facts::post(state, facts),
        Command::PostChanges { facts, since, gone } => facts::post_changes(state, facts, *since, gone),
        Command::Claim { claim } => claim::claim(state, claim),
        Command::Report { entry, actuator_epoch, report } => report::report(state, entry, *actuator_epoch, report),
        Command::FenceRaised { actuator_epoch, stop_epoch } => epochs::fence_raised(state, who, *actuator_epoch, *stop_epoch),
        Command::ForeignEvidence { entry, observer_epoch, evidence } => foreign::record_evidence(state, entry, *observer_epoch, evidence),
        Command::Grade { entry, observer_epoch, outcome } => grade::grade(state, entry, *observer_epoch, outcome),
        Command::Undo { entry, stop_epoch } => undo::by_human(state, entry, *stop_epoch),
        Command::Resolve { entry, resolution } => undo::resolve(state, entry, *resolution),
        Command::Stop { keep_undos } => stop::stop(state, who, *keep_undos),
        Command::Resume { stop_epoch } => stop::resume(state, who, *stop_epoch),
        Command::SetPhase { agent, phase, stop_epoch, why } => phase::set(state, who, *agent, *phase, *stop_epoch, why),
        Command::Adjudicate { adjudication } => phase::adjudicate(state, adjudication),
        Command::ReportViolation { invariant, agent, detail } => phase::violation_reported(state, who, *invariant, *agent, detail),
        Command::AcquireLease { scopes, ttl_ms } => automation::acquire(state, who, scopes, *ttl_ms),
        Command::QueueLease { scopes, ttl_ms, priority } => {
            automation::acquire_or_queue(state, who, &attributed.request.request_id, scopes, *ttl_ms, *priority)
        }
        Command::RenewLease { scope, token, ttl_ms } => automation::renew(state, who, scope, *token, *ttl_ms),
        Command::ReleaseLease { scope, token } => automation::release(state, who, scope, *token),
        Command::ForgetAnswers { requests } => {
            state.dedupe.remove_acknowledged(who, requests);
            Reply::Done
        }
        Command::SetPolicy { policy } => policy::set(state, policy),
        Command::RestartEvidence { agent, why } => phase::restart_evidence(state, who, *agent, why),
        Command::UploadJournal { actuator_epoch, acts, last } => restore::upload(state, who, *actuator_epoch, acts, *last),
        Command::BackupTaken { revision } => restore::backup_taken(state, *revision),
        Command::WaiveJournal { cluster, .. } => restore::waive(state, cluster),
        Command::RetireCluster { cluster, .. } => restore::retire(state, cluster),
        Command::ResetBreaker { cluster, .. } => history_limits::reset(state, who, cluster),
        Command::ChangeMembers { change } => members::change(state, who, change),
        Command::RaiseRules { level } => level::raise(state, *level),
        Command::Tick => {
            expiry::prune(state);
            Reply::Done
        }
    }
}
