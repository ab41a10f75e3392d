//! Checks the invariants a second time, with separate bookkeeping based on commands, replies and
//! ledger entries, not on the state machine's own counters.

use crate::finding::{Finding, Kind};
use picket_core::action::{Digest, RemediationKind};
use picket_core::coordination::{Attributed, Command, LedgerEntry, Resolution};
use picket_core::facts::ClusterFacts;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use picket_state_machine::{Reply, Response, Settings, State};
use std::collections::{BTreeMap, BTreeSet};

/// State that is needed from before a command is applied.
pub struct PriorState {
    /// The entry that is to be claimed.
    claimed: Option<LedgerEntry>,
    /// The stop epoch that the command names, if it is a person's consent to an action.
    consents_under: Option<u64>,
}

#[derive(Clone, Debug)]
struct HeldLease {
    by: String,
    until: Timestamp,
    together: Vec<Scope>,
}

/// The bookkeeping over the whole log.
pub struct InvariantChecker<'a> {
    settings: &'a Settings,
    /// The last token of each scope.
    tokens: BTreeMap<Scope, FencingToken>,
    /// Tokens of entries that were already checked.
    seen: BTreeMap<(EntryId, Scope), FencingToken>,
    /// Leases held by principals.
    held: BTreeMap<Scope, HeldLease>,
    facts: BTreeMap<ClusterName, ClusterFacts>,
    evidence: BTreeMap<EntryId, Timestamp>,
    approved: BTreeMap<EntryId, (Digest, u64)>,
    /// Stop epoch and time of each entry's newest permit.
    permitted: BTreeMap<EntryId, (u64, Timestamp)>,
    claims: BTreeMap<EntryId, u64>,
    /// Claimed entries by service and kind of action, with the time when they were resolved.
    acts: BTreeMap<(ServiceId, RemediationKind), BTreeMap<EntryId, Option<Timestamp>>>,
    /// Entries that hold disruption budget after their action.
    disrupting: BTreeSet<EntryId>,
    /// Entries that hold disruption budget.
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

/// Returns when the newest claim was resolved. `None` if it is still open.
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

/// Returns the stop epoch named by a command that consents to an action.
fn consent_epoch(state: &State, command: &Command) -> Option<u64> {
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
        } => {
            let current = state
                .status()
                .phases
                .get(agent)
                .map_or(Phase::Observe, |p| p.state.phase);
            (*phase > current).then_some(*stop_epoch)
        }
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
            facts: BTreeMap::new(),
            evidence: BTreeMap::new(),
            approved: BTreeMap::new(),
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

    /// Records what [`Self::after`] needs from before the command.
    pub fn before(&self, state: &State, attributed: &Attributed) -> PriorState {
        let claimed = match &attributed.request.command {
            Command::Claim { claim } => state.entry(&claim.entry).cloned(),
            _ => None,
        };
        PriorState {
            claimed,
            consents_under: consent_epoch(state, &attributed.request.command),
        }
    }

    /// Checks the effects of a command and records them. Must not be called for retries.
    pub fn after(
        &mut self,
        index: u64,
        state: &State,
        attributed: &Attributed,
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
            }
            (Command::Claim { claim }, Reply::Claimed { .. }) => {
                *self.claims.entry(claim.entry.clone()).or_default() += 1;
                match before.claimed {
                    Some(entry) => self.check_claim(state, &entry, &claim.digest, &mut broken),
                    None => broken.push((
                        Invariant::I9,
                        format!("{} was claimed and is not in the ledger", claim.entry),
                    )),
                }
            }
            _ => {}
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
            // A STOP that keeps undos moves their permits to the new epoch.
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
        self.entries_changed(state, response, &mut broken);
        self.reservations_changed(state, response, &mut broken);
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
        for (invariant, why) in broken {
            found.push(Finding::new(
                Kind::Invariant(invariant),
                format!("entry {index}: {why}"),
            ));
        }
    }

    /// Returns all scopes of the lease that contains this one. They are
    /// renewed and released together.
    fn scopes_of_lease(&self, scope: &Scope) -> Vec<Scope> {
        self.held
            .get(scope)
            .map(|held| held.together.clone())
            .unwrap_or_default()
    }

    /// Shortens leases that were given notice.
    fn apply_preemptions(&mut self, state: &State) {
        for (scope, held) in &mut self.held {
            let notice = state
                .lease(scope)
                .filter(|lease| lease.holder == held.by)
                .and_then(|lease| lease.preempt_at);
            held.until = notice.map_or(held.until, |end| held.until.min(end));
        }
    }

    /// Checks I1 and I2 for leases taken by principals.
    fn check_lease(
        &mut self,
        state: &State,
        attributed: &Attributed,
        tokens: &BTreeMap<Scope, FencingToken>,
        until: Timestamp,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let now = state.now();
        let entries = state.entries(0);
        for (scope, token) in tokens {
            if let Some(held) = self.held.get(scope).filter(|held| held.until > now) {
                broken.push((
                    Invariant::I1,
                    format!(
                        "{scope} goes to {} and is held by {} until {}",
                        attributed.principal, held.by, held.until
                    ),
                ));
            }
            let by_entry = entries.iter().find(|e| {
                e.tokens.contains_key(scope)
                    && (e.waits_for_fence()
                        || matches!(
                            e.state,
                            EntryState::Permitted
                                | EntryState::Indeterminate
                                | EntryState::UndoFailed
                        ))
            });
            if let Some(entry) = by_entry {
                broken.push((
                    Invariant::I1,
                    format!(
                        "{scope} goes to {} and is held by {} ({:?})",
                        attributed.principal, entry.id, entry.state
                    ),
                ));
            }
            self.check_token_increases(scope, *token, broken);
            let together = tokens.keys().cloned().collect();
            self.held.insert(
                scope.clone(),
                HeldLease {
                    by: attributed.principal.to_string(),
                    until,
                    together,
                },
            );
        }
    }

    fn check_token_increases(
        &mut self,
        scope: &Scope,
        token: FencingToken,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        if let Some(last) = self
            .tokens
            .insert(scope.clone(), token)
            .filter(|last| *last >= token)
        {
            broken.push((
                Invariant::I2,
                format!("{scope} got token {token} after {last}"),
            ));
        }
    }

    /// Checks tokens, permits and resolutions of the changed entries.
    fn entries_changed(
        &mut self,
        state: &State,
        response: &Response,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let stop_epoch = state.status().stop.epoch;
        for entry in response.changed.iter().filter_map(|id| state.entry(id)) {
            for (scope, token) in &entry.tokens {
                if self.seen.insert((entry.id.clone(), scope.clone()), *token) != Some(*token) {
                    if let Some(held) = self.held.get(scope).filter(|held| held.until > state.now())
                    {
                        broken.push((
                            Invariant::I1,
                            format!(
                                "{scope} goes to {} and is held by {} until {}",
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
            if !is_undo(entry) && entry.history.iter().any(|(_, s)| *s == EntryState::Claimed) {
                let action = entry.work.action();
                let acts = self
                    .acts
                    .entry((action.service.clone(), action.kind()))
                    .or_default();
                acts.insert(entry.id.clone(), resolved_at(entry));
            }
        }
    }

    /// Checks I4: if an undo takes pods down and its parent has already released its budget, the
    /// facts must be newer than the last release.
    fn reservations_changed(
        &mut self,
        state: &State,
        response: &Response,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        for entry in response.changed.iter().filter_map(|id| state.entry(id)) {
            let disrupts = entry.holds_budget() && entry.claim.is_some() && entry.cost_pods > 0;
            if !disrupts && self.disrupting.remove(&entry.id) {
                self.released
                    .insert(entry.work.action().service.cluster.clone(), state.now());
            }
        }
        for entry in response.changed.iter().filter_map(|id| state.entry(id)) {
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
            if entry.holds_budget() {
                self.reserved.insert(entry.id.clone());
            } else {
                self.reserved.remove(&entry.id);
            }
            if entry.holds_budget() && entry.claim.is_some() && entry.cost_pods > 0 {
                self.disrupting.insert(entry.id.clone());
            }
        }
    }

    /// Checks I4, I5, I7, I9 and I11 at the moment of the claim.
    fn check_claim(
        &self,
        state: &State,
        entry: &LedgerEntry,
        digest: &Digest,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let (now, id) = (state.now(), &entry.id);
        if self.claims.get(id).is_some_and(|n| *n > 1)
            || entry.state != EntryState::Permitted
            || entry.digest != *digest
        {
            broken.push((
                Invariant::I9,
                format!(
                    "{id} was claimed in state {:?}; number of claims: {:?}",
                    entry.state,
                    self.claims.get(id)
                ),
            ));
        }
        match self.permitted.get(id) {
            None => broken.push((Invariant::I9, format!("{id} is claimed without a permit"))),
            Some((epoch, at)) => {
                let may_go_on = is_undo(entry) && self.undos_kept;
                if (self.stopped && !may_go_on) || *epoch != self.stop_epoch {
                    broken.push((
                        Invariant::I9,
                        format!(
                            "{id} is claimed in stop epoch {}, but its permit is from epoch \
                             {epoch}",
                            self.stop_epoch
                        ),
                    ));
                }
                if now.since_ms(*at) >= self.settings.permit_ttl_ms {
                    broken.push((
                        Invariant::I9,
                        format!("{id} is claimed at {now}, permitted at {at}"),
                    ));
                }
            }
        }
        let cluster = &entry.work.action().service.cluster;
        let facts_age_ms = self
            .facts
            .get(cluster)
            .map_or(i64::MAX, |facts| now.since_ms(facts.echo));
        if !(0..=self.settings.limits.facts_ttl_ms).contains(&facts_age_ms) {
            broken.push((
                Invariant::I11,
                format!("{id} is claimed on facts that are {facts_age_ms} ms old"),
            ));
        }
        if is_undo(entry) {
            return;
        }
        let evidence_age_ms = self
            .evidence
            .get(id)
            .map_or(i64::MAX, |echo| now.since_ms(*echo));
        if !(0..=self.settings.limits.evidence_ttl_ms).contains(&evidence_age_ms) {
            broken.push((
                Invariant::I11,
                format!("{id} is claimed on evidence that is {evidence_age_ms} ms old"),
            ));
        }
        self.check_approval(state, entry, broken);
        self.check_cooldown(now, entry, broken);
        self.check_budget(state, entry, broken);
    }

    fn check_approval(
        &self,
        state: &State,
        entry: &LedgerEntry,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let phase = state
            .status()
            .phases
            .get(&entry.proposal.agent)
            .map_or(Phase::Observe, |p| p.state.phase);
        let severity = state
            .entry(&entry.id)
            .map_or(entry.severity, |e| e.severity)
            .number();
        let approved =
            self.approved.get(&entry.id) == Some(&(entry.digest.clone(), self.stop_epoch));
        if phase == Phase::Observe || ((phase == Phase::Assist || severity <= 2) && !approved) {
            let why = format!(
                "{} of severity {severity} is claimed in {phase}, approved: {approved}",
                entry.id
            );
            broken.push((Invariant::I7, why));
        }
    }

    fn check_cooldown(
        &self,
        now: Timestamp,
        entry: &LedgerEntry,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let action = entry.work.action();
        let Some(acts) = self.acts.get(&(action.service.clone(), action.kind())) else {
            return;
        };
        for (other, resolved) in acts.iter().filter(|(other, _)| **other != entry.id) {
            if resolved.is_none_or(|at| now.since_ms(at) < self.settings.limits.cooldown_ms) {
                let why = format!(
                    "{} is claimed at {now}, during the cooldown of {other}, which was resolved \
                     at {resolved:?}",
                    entry.id
                );
                broken.push((Invariant::I5, why));
            }
        }
    }

    fn check_budget(
        &self,
        state: &State,
        entry: &LedgerEntry,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let cluster = &entry.work.action().service.cluster;
        let Some(facts) = self.facts.get(cluster) else {
            return;
        };
        let entries = state.entries(0);
        let holders: Vec<_> = entries
            .iter()
            .filter(|e| e.holds_budget() && e.work.action().service.cluster == *cluster)
            .collect();
        // An undo uses its parent's reservation.
        let inherits = |e: &LedgerEntry| {
            e.parent
                .as_ref()
                .is_some_and(|p| holders.iter().any(|h| h.id == *p))
        };
        let reserved: u32 = holders
            .iter()
            .filter(|e| !inherits(e))
            .map(|e| e.cost_pods)
            .sum();
        let others: u32 = facts.services.values().map(|s| s.disrupted_by_others).sum();
        let ready: u32 = facts.services.values().map(|s| s.ready).sum();
        let allowed =
            (self.settings.limits.max_fleet_restart_ratio * f64::from(ready) + 1e-7).floor() as u32;
        let own = state.entry(&entry.id).map_or(0, |e| e.cost_pods);
        if own > 0 && reserved + others > allowed {
            broken.push((
                Invariant::I4,
                format!(
                    "{} is claimed: {reserved} reserved + {others} of others, {allowed} allowed",
                    entry.id
                ),
            ));
        }
    }
}
