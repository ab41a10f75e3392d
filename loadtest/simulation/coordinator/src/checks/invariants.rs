//! Checks the invariants a second time, with separate bookkeeping based on commands, replies and
//! ledger entries, not on the state machine's own counters.

mod claims;
mod holds;
mod leases;
mod plans;
mod standing;

use crate::finding::{Finding, FindingKind};
use picket_core::access::{AccessChange, Binding, Subject};
use picket_core::action::{Action, Digest, RemediationKind};
use picket_core::coordination::{AttributedRequest, Command, LedgerEntry, Resolution};
use picket_core::facts::ClusterFacts;
use picket_core::ids::{ClusterName, EntryId, Principal, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use picket_state_machine::{Reply, Response, Settings, State};
use std::collections::{BTreeMap, BTreeSet};

/// The values that the checker must capture before a command is applied.
pub struct PriorState {
    /// The ledger entry that the command claims, if it is a claim.
    claimed: Option<LedgerEntry>,
    /// The plan of which that entry is a step.
    plan: Option<LedgerEntry>,
    /// The stop epoch in the command, if it approves, resumes, undoes or promotes an agent.
    consents_under: Option<u64>,
}

#[derive(Clone, Debug)]
struct HeldLease {
    by: String,
    until: Timestamp,
    together: Vec<Scope>,
}

/// Checks the protocol's invariants command by command while the log is replayed.
pub struct InvariantChecker<'a> {
    settings: &'a Settings,
    /// The last fencing token that was granted for each lease scope.
    tokens: BTreeMap<Scope, FencingToken>,
    /// Tokens of entries that were already checked.
    seen: BTreeMap<(EntryId, Scope), FencingToken>,
    /// Leases that clients acquired directly, as opposed to those held by ledger entries.
    held: BTreeMap<Scope, HeldLease>,
    holds: BTreeMap<ServiceId, holds::KnownHold>,
    standing: BTreeMap<ServiceId, standing::KnownApproval>,
    plans: plans::KnownPlans,
    facts: BTreeMap<ClusterName, ClusterFacts>,
    evidence: BTreeMap<EntryId, Timestamp>,
    approved: BTreeMap<EntryId, (Digest, u64)>,
    /// The bindings in force. All are for approvers in some namespaces.
    bindings: BTreeSet<Binding>,
    /// Stop epoch and time of each entry's newest permit.
    permitted: BTreeMap<EntryId, (u64, Timestamp)>,
    claims: BTreeMap<EntryId, u64>,
    /// Claimed entries by service and kind of action.
    acts: BTreeMap<(ServiceId, RemediationKind), BTreeMap<EntryId, LedgerEntry>>,
    /// Claimed ledger entries that take pods down and still reserve disruption budget.
    disrupting: BTreeSet<EntryId>,
    /// All ledger entries that reserve pods of the disruption budget.
    reserved: BTreeSet<EntryId>,
    /// When the budget of an action was last released, by cluster.
    released: BTreeMap<ClusterName, Timestamp>,
    stop_epoch: u64,
    stopped: bool,
    undos_kept: bool,
}

const fn is_undo(entry: &LedgerEntry) -> bool {
    matches!(entry.work, Work::Undo { .. })
}

const fn is_unresolved(state: EntryState) -> bool {
    matches!(
        state,
        EntryState::Claimed
            | EntryState::Observing
            | EntryState::Undoing
            | EntryState::Indeterminate
            | EntryState::UndoFailed
    )
}

/// Returns when the outcome of the entry's newest claim became final, or `None` if it has not.
fn resolved_at(entry: &LedgerEntry) -> Option<Timestamp> {
    let mut at = None;
    let mut open = false;
    for (when, state) in &entry.history {
        if is_unresolved(*state) {
            (open, at) = (true, None);
        } else if open {
            (open, at) = (false, Some(*when));
        }
    }
    at
}

/// Returns the stop epoch in a command that authorizes actions: an approval, a resume, an undo or a
/// promotion to a higher autonomy phase.
fn authorizing_stop_epoch(state: &State, command: &Command) -> Option<u64> {
    match command {
        Command::Approve { stop_epoch, .. }
        | Command::Resume { stop_epoch }
        | Command::Undo { stop_epoch, .. }
        | Command::Resolve {
            resolution: Resolution::Undo { stop_epoch },
            ..
        } => Some(*stop_epoch),
        Command::SetPhase {
            agent,
            phase,
            stop_epoch,
            ..
        }
        | Command::ChangePhase {
            agent,
            phase,
            stop_epoch,
            ..
        } => {
            let current = state
                .status()
                .phases
                .get(agent)
                .map_or(Phase::Observe, |p| p.state.phase);
            (*phase > current).then_some(*stop_epoch)
        }
        Command::ChangeAccess { change } => match **change {
            AccessChange::GrantAssist { stop_epoch, .. }
            | AccessChange::RestoreAutonomy { stop_epoch, .. } => Some(stop_epoch),
            _ => None,
        },
        _ => None,
    }
}

impl<'a> InvariantChecker<'a> {
    pub fn new(settings: &'a Settings) -> Self {
        Self {
            settings,
            tokens: BTreeMap::new(),
            seen: BTreeMap::new(),
            held: BTreeMap::new(),
            holds: BTreeMap::new(),
            standing: BTreeMap::new(),
            plans: plans::KnownPlans::default(),
            facts: BTreeMap::new(),
            evidence: BTreeMap::new(),
            approved: BTreeMap::new(),
            bindings: BTreeSet::new(),
            permitted: BTreeMap::new(),
            claims: BTreeMap::new(),
            acts: BTreeMap::new(),
            disrupting: BTreeSet::new(),
            reserved: BTreeSet::new(),
            released: BTreeMap::new(),
            stop_epoch: 0,
            stopped: false,
            undos_kept: false,
        }
    }

    /// Captures the state that [`Self::check_command`] needs from before the command is applied.
    pub fn capture_prior_state(&self, state: &State, attributed: &AttributedRequest) -> PriorState {
        let claimed = match &attributed.request.command {
            Command::Claim { claim } => state.entry(&claim.entry).cloned(),
            _ => None,
        };
        let plan = claimed.as_ref().and_then(|step| step.step_of.as_ref());
        PriorState {
            plan: plan.and_then(|id| state.entry(id)).cloned(),
            claimed,
            consents_under: authorizing_stop_epoch(state, &attributed.request.command),
        }
    }

    /// Checks the effects of a command and records them. Must not be called for retries.
    pub fn check_command(
        &mut self,
        index: u64,
        state: &State,
        attributed: &AttributedRequest,
        before: PriorState,
        response: &Response,
        found: &mut Vec<Finding>,
    ) {
        let mut broken: Vec<(Invariant, String)> = Vec::new();
        match (&attributed.request.command, &response.answer) {
            (
                Command::AcquireLease { .. } | Command::QueueLease { .. },
                Reply::Leased {
                    tokens, expires_at, ..
                },
            ) => {
                self.check_lease(state, attributed, tokens, *expires_at, &mut broken);
            }
            (Command::RenewLease { scope, token, .. }, Reply::Leased { expires_at, .. })
                if self.tokens.get(scope) == Some(token) =>
            {
                for one in self.scopes_of_lease(scope) {
                    if let Some(held) = self.held.get_mut(&one) {
                        held.until = held.until.max(*expires_at);
                    }
                }
            }
            (Command::ReleaseLease { scope, token }, Reply::Done)
                if self.tokens.get(scope) == Some(token) =>
            {
                for one in self.scopes_of_lease(scope) {
                    self.held.remove(&one);
                }
            }
            (Command::PostFacts { facts }, Reply::Done) => {
                self.facts.insert(facts.cluster.clone(), (**facts).clone());
            }
            (Command::PostChanges { facts, gone, .. }, Reply::Done) => {
                if let Some(known) = self.facts.get_mut(&facts.cluster) {
                    known.apply_changes((**facts).clone(), gone);
                }
            }
            (
                Command::Propose { proposal } | Command::ProposeRuled { proposal, .. },
                Reply::Decided { entry, .. },
            ) => {
                self.evidence
                    .entry(entry.clone())
                    .or_insert(proposal.evidence_echo);
                if state
                    .entry(entry)
                    .is_some_and(|one| one.requested_by.is_some())
                {
                    let why = format!("an agent proposed {entry}, but it counts as a request");
                    broken.push((Invariant::I7, why));
                }
            }
            (
                Command::Refresh {
                    entry,
                    evidence_echo,
                    ..
                },
                Reply::Decided { .. },
            ) => {
                self.evidence.insert(entry.clone(), *evidence_echo);
            }
            (
                Command::Approve {
                    entry,
                    digest,
                    stop_epoch,
                },
                Reply::Done,
            ) => {
                self.approved
                    .insert(entry.clone(), (digest.clone(), *stop_epoch));
                let who = &attributed.principal;
                if !state
                    .entry(entry)
                    .is_some_and(|known| self.may_approve(who, known))
                {
                    broken.push((
                        Invariant::I7,
                        format!("{who} approved {entry} without the role"),
                    ));
                }
            }
            (
                Command::RequestAction {
                    request,
                    stop_epoch,
                    ..
                },
                Reply::Decided { entry, .. },
            ) if matches!(attributed.principal, Principal::Human(_)) => {
                let action = request.action.clone();
                let digest = Work::Do { action }.digest();
                self.approved.insert(entry.clone(), (digest, *stop_epoch));
            }
            (Command::ChangeAccess { change }, Reply::Done) => match &**change {
                AccessChange::GrantRole { binding } => {
                    self.bindings.insert(binding.clone());
                }
                AccessChange::RevokeRole { binding } => {
                    self.bindings.remove(binding);
                }
                _ => {}
            },
            (Command::Claim { claim }, Reply::Claimed { .. }) => {
                *self.claims.entry(claim.entry.clone()).or_default() += 1;
                match before.claimed {
                    Some(entry) => {
                        let plan = before.plan.as_ref().unwrap_or(&entry);
                        self.check_claim(state, &entry, plan, &claim.digest, &mut broken);
                        found.extend(self.check_step_claim(&entry, plan));
                    }
                    None => broken.push((
                        Invariant::I9,
                        format!("{} was claimed and is not in the ledger", claim.entry),
                    )),
                }
            }
            _ => {}
        }
        if response.answer == Reply::Done {
            self.follow_standing_approvals(state, &attributed.request.command);
        }
        if let (Some(shown), Reply::Done) = (before.consents_under, &response.answer)
            && shown != self.stop_epoch
        {
            let why = format!(
                "{:?} was accepted in stop epoch {}, but its sender saw epoch {shown}",
                attributed.request.command, self.stop_epoch
            );
            broken.push((Invariant::I7, why));
        }
        if matches!(
            attributed.request.command,
            Command::Stop { keep_undos: true }
        ) {
            // A STOP with `keep_undos` carries the permits of undos over to the new stop epoch.
            let epoch = state.status().stop.epoch;
            let kept = response
                .changed
                .iter()
                .filter(|id| state.entry(id).is_some_and(is_undo));
            for id in kept {
                self.permitted
                    .entry(id.clone())
                    .and_modify(|permit| permit.0 = epoch);
            }
        }
        self.apply_preemptions(state);
        self.follow_holds(state, &attributed.request.command, response);
        self.check_changed_entries(state, response, &mut broken);
        self.check_reservations(state, response, &mut broken);
        let stop = state.status().stop;
        if matches!(attributed.request.command, Command::Stop { .. })
            && stop.epoch > self.stop_epoch
        {
            // While STOP is set, another STOP can withdraw the permission for
            // undos, but never grant it.
            self.undos_kept = matches!(
                attributed.request.command,
                Command::Stop { keep_undos: true }
            ) && (!self.stopped || self.undos_kept);
        }
        (self.stop_epoch, self.stopped) = (stop.epoch, stop.set);
        found.extend(self.follow_plans(state, &attributed.request.command, response));
        for (invariant, why) in broken {
            found.push(Finding::new(
                FindingKind::Invariant(invariant),
                format!("entry {index}: {why}"),
            ));
        }
    }

    fn may_approve(&self, who: &Principal, entry: &LedgerEntry) -> bool {
        let Principal::User(user) = who else {
            return matches!(who, Principal::Human(_));
        };
        let subject = Subject::User(user.name.clone());
        let namespace = &entry.work.action().service.namespace;
        let mut bindings = self.bindings.iter();
        bindings.any(|one| one.subject == subject && one.scope.namespaces.contains(namespace))
    }

    /// Checks tokens, permits and resolutions of the changed entries.
    fn check_changed_entries(
        &mut self,
        state: &State,
        response: &Response,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let stop_epoch = state.status().stop.epoch;
        for entry in response.changed.iter().filter_map(|id| state.entry(id)) {
            // A plan has the tokens of its newest step.
            let is_step = entry.step_of.is_some();
            for (scope, token) in entry.tokens.iter().filter(|_| !is_step) {
                if self.seen.insert((entry.id.clone(), scope.clone()), *token) != Some(*token) {
                    if let Some(held) = self.held.get(scope).filter(|held| held.until > state.now())
                    {
                        broken.push((
                            Invariant::I1,
                            format!(
                                "{scope} was granted to {} while held by {} until {}",
                                entry.id, held.by, held.until
                            ),
                        ));
                    }
                    self.check_token_increases(scope, *token, broken);
                }
            }
            if let Some((at, _)) = entry
                .history
                .iter()
                .rev()
                .find(|(_, s)| *s == EntryState::Permitted)
            {
                self.permitted
                    .entry(entry.id.clone())
                    .or_insert((stop_epoch, *at));
            }
            if !is_undo(entry)
                && !is_step
                && entry.history.iter().any(|(_, s)| *s == EntryState::Claimed)
            {
                let action = entry.work.action();
                let acts = self
                    .acts
                    .entry((action.service.clone(), action.kind()))
                    .or_default();
                acts.insert(entry.id.clone(), entry.clone());
            }
        }
    }

    /// Checks invariant I4: if an undo takes pods down after the original action has released its
    /// disruption budget, the cluster facts must be newer than the last release and show room for
    /// it. An action that waits for its grade releases its share only after its rollout.
    fn check_reservations(
        &mut self,
        state: &State,
        response: &Response,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let changed = response.changed.iter().filter_map(|id| state.entry(id));
        let changed = changed.filter(|entry| entry.step_of.is_none());
        for entry in changed.clone() {
            let disrupts = entry.holds_budget() && entry.claim.is_some() && entry.cost_pods > 0;
            if !disrupts && self.disrupting.remove(&entry.id) {
                let service = &entry.work.action().service;
                self.released.insert(service.cluster.clone(), state.now());
                let has_rolled_out = |part: &Action| {
                    let facts = self.facts.get(&service.cluster);
                    let known = facts.and_then(|facts| facts.services.get(&part.service));
                    known.is_some_and(|known| known.rolled_out.as_ref() == Some(&entry.id))
                };
                let mut parts = entry.work.action().parts();
                parts.retain(|part| part.kind() != RemediationKind::Change || part.replaces_pods());
                let is_rolled_out =
                    entry.state == EntryState::Observing && parts.iter().all(has_rolled_out);
                // After a jump of the clock, one command can end the grading and begin an undo.
                let is_graded = !entry.waits_for_fence()
                    && entry.history.ends_with(&[
                        (state.now(), EntryState::Inconclusive),
                        (state.now(), EntryState::Undoing),
                    ]);
                if entry.holds_budget() && !is_rolled_out && !is_graded {
                    let why = format!(
                        "{} returned its share before its rollout was complete: {:?}",
                        entry.id, entry.history
                    );
                    broken.push((Invariant::I4, why));
                }
            }
        }
        for entry in changed {
            let cluster = &entry.work.action().service.cluster;
            let anew = entry.state == EntryState::Undoing
                && entry.cost_pods > 0
                && !self.reserved.contains(&entry.id);
            let echo = self.facts.get(cluster).map(|facts| facts.echo);
            if let Some(released) = self
                .released
                .get(cluster)
                .filter(|released| anew && echo.is_none_or(|echo| echo <= **released))
            {
                broken.push((
                    Invariant::I4,
                    format!(
                        "{} reserves budget again with facts from {echo:?}, but the last release \
                         was at {released}",
                        entry.id
                    ),
                ));
            }
            if anew {
                self.check_budget(state, entry, broken);
            }
            if entry.holds_budget() && entry.cost_pods > 0 {
                self.reserved.insert(entry.id.clone());
            } else {
                self.reserved.remove(&entry.id);
            }
            if entry.holds_budget() && entry.claim.is_some() && entry.cost_pods > 0 {
                self.disrupting.insert(entry.id.clone());
            }
        }
    }
}
