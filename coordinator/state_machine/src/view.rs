//! What clients can read: the status, leases, entries and changes.

use crate::data::leases::{Lease, LeaseHolder};
use crate::state::{State, fault_hooks};
use crate::{choices, cluster_cap, phase, plan, restore_gate, sample, stop};
use picket_core::access::{Access, CallerKind, NameMask, Target};
use picket_core::approval::ApprovalReason;
use picket_core::coordination::{
    BreakerView, CoordinatorStatus, LeaseView, LedgerEntry, PhaseView, WatchPage,
};
use picket_core::ids::{AgentKind, ClusterName, EntryId, IncidentId, Principal};
use picket_core::invariants::Invariant;
use picket_core::limits::Violation;
use picket_core::outcome::Outcome;
use picket_core::phase::{Phase, evaluate_promotion_gate};
use picket_core::scope::Scope;
use picket_core::suggested::Suggestions;
use picket_core::words::IncidentWords;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of external clients' leases that a status response lists. Every component reads
/// the status often, so it must stay small.
const LEASES_SHOWN_MAX: usize = 1000;
const WAITERS_SHOWN_MAX: usize = 100;
/// It is no team's, and its name is part of commands and labels.
const OWN_NAMESPACE: &str = "picket";
const HIDDEN_DIAGNOSIS: &str =
    "The diagnosis involves another team's workload. `picket incident show` has your part of it.";

fn is_actuator(access: &Access) -> bool {
    access.kind == CallerKind::Component && matches!(access.who.parse(), Ok(Principal::Actuator(_)))
}

impl State {
    fn open_breakers(&self) -> BTreeMap<ClusterName, BreakerView> {
        self.clusters
            .iter()
            .filter_map(|(cluster, book)| Some((cluster.clone(), book.recent.breaker.clone()?)))
            .collect()
    }

    /// Returns the coordinator's status. The leader's id is left for the Raft node to fill in.
    #[must_use]
    pub fn status(&self) -> CoordinatorStatus {
        if let Some(before) = fault_hooks::stale_state_if_planted(self) {
            return before.status();
        }
        let phases = self.agent_names().into_iter().map(|agent| {
            let mut state = self
                .phases
                .state_at(agent, self.now(), self.settings.episode_ms);
            let caps = self.fleet.caps.iter();
            state.capped_in = caps.map(|(of, cap)| (of.clone(), cap.at_most)).collect();
            let read_only = self
                .clusters
                .keys()
                .filter(|of| cluster_cap::is_read_only(self, of));
            state
                .capped_in
                .extend(read_only.map(|of| (of.clone(), Phase::Observe)));
            let gate = evaluate_promotion_gate(&state, &phase::next_gate(self, agent));
            (
                agent,
                PhaseView {
                    promotions: choices::promotions(self, agent, &gate),
                    demotions: choices::demotions(&state),
                    state,
                    gate,
                    judgements_due: sample::judgements_due(self, agent),
                },
            )
        });
        let served = self.clusters.iter().filter(|(of, _)| !self.is_shut_out(of));
        let reports = served.clone().filter_map(|(cluster, book)| {
            Some((
                cluster.clone(),
                self.now().since_ms(book.recent.reported_at?),
            ))
        });
        let ages = served.filter_map(|(cluster, book)| {
            Some((
                cluster.clone(),
                self.now().since_ms(book.facts.as_ref()?.echo),
            ))
        });
        CoordinatorStatus {
            now: self.now(),
            revision: self.revision(),
            leader: None,
            restore_epoch: self.tokens.restore_epoch(),
            demonstration: self.settings.demonstration,
            stop: stop::stop_view(self),
            phases: phases.collect(),
            leases: self.lease_views(),
            leases_total: (self.leases.len() - self.election_count()) as u64,
            violations: self.violations.clone(),
            facts_age_ms: ages.collect(),
            report_age_ms: reports.collect(),
            actuator_epochs: self
                .clusters
                .iter()
                .map(|(cluster, book)| (cluster.clone(), book.actuator_epoch))
                .collect(),
            breakers: self.open_breakers(),
            policy_version: self.policy_version,
            restrictions_version: self.policy_record.restrictions_version,
            backup_revision: self.backup_revision,
            restore: restore_gate::restore_view(self),
            fleet: self.fleet_view(),
            holds: self.holds.clone(),
            steering: self.steering.view.clone(),
            playbooks: self.playbooks.clone(),
            suggestions: Suggestions {
                are_allowed: self.settings.allow_suggestions,
                ..self.suggestions.view.clone()
            },
        }
    }

    /// Returns the part of the status that a caller may see.
    #[must_use]
    pub fn status_for(&self, access: &Access) -> CoordinatorStatus {
        let mut status = self.status();
        if access.sees_everything() {
            return status;
        }
        let entries = self.entries.values().map(|entry| &entry.view);
        let seen: BTreeSet<(AgentKind, &IncidentId)> = entries
            .filter(|entry| access.sees_entry(entry))
            .map(|entry| (entry.proposal.agent, &entry.proposal.incident))
            .collect();
        access.filter_status(&mut status, |agent, id| seen.contains(&(agent, id)));
        status
    }

    /// The status leaves elections out: they lock nothing, and clients of earlier releases could
    /// not read their scopes.
    fn election_count(&self) -> usize {
        let agents = self.agent_names().into_iter().map(Principal::Agent);
        let all = agents.chain([Principal::Notifier, Principal::Recorder]);
        all.filter(|who| self.leases.lease_for_scope(&Scope::election(who)).is_some())
            .count()
    }

    /// Returns true if no entry is open, and no lease other than an election's is held.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.open.is_empty() && self.leases.len() == self.election_count()
    }

    /// Returns the epoch of the last STOP.
    #[must_use]
    pub const fn stop_epoch(&self) -> u64 {
        self.stop.epoch
    }

    /// Returns the number of violations of each invariant. An invariant that is not listed was
    /// never violated.
    #[must_use]
    pub const fn violations(&self) -> &BTreeMap<Invariant, u64> {
        &self.violations
    }

    fn lease_views(&self) -> Vec<LeaseView> {
        let of_entries = self
            .open
            .iter()
            .filter_map(|id| self.entries.get(id))
            .flat_map(|e| {
                let held = e
                    .scopes()
                    .into_iter()
                    .filter(|s| self.leases.is_held_by(s, e.id()));
                held.filter_map(|s| self.leases.lease_for_scope(&s))
                    .flat_map(|l| self.views_of_lease(l))
                    .collect::<Vec<_>>()
            });
        let mut views: Vec<LeaseView> = of_entries.collect();
        let foreign = self
            .leases
            .iter()
            .map(|(_, l)| l)
            .filter(|l| matches!(l.holder, LeaseHolder::Principal(_)))
            .filter(|l| !l.scopes.iter().any(|(scope, _)| scope.is_election()));
        views.extend(
            foreign
                .take(LEASES_SHOWN_MAX)
                .flat_map(|l| self.views_of_lease(l))
                .take(LEASES_SHOWN_MAX),
        );
        views.sort_by(|a, b| a.scope.cmp(&b.scope));
        // An entry with several scopes adds the same views once for each scope.
        views.dedup_by(|a, b| a.scope == b.scope);
        views
    }

    /// Returns the lease of a scope, if it is held.
    #[must_use]
    pub fn lease(&self, scope: &Scope) -> Option<LeaseView> {
        self.views_of_lease(self.leases.lease_for_scope(scope)?)
            .find(|view| view.scope == *scope)
    }

    fn views_of_lease(&self, lease: &Lease) -> impl Iterator<Item = LeaseView> {
        lease.scopes.iter().map(|(scope, token)| LeaseView {
            scope: scope.clone(),
            holder: lease.holder.name(),
            token: *token,
            expires_at: lease.terms.expires_at,
            waiting: self.waiting.waiter_names(scope, WAITERS_SHOWN_MAX),
            preempt_at: lease.preempt_at,
        })
    }

    /// Returns an entry, unless it was removed.
    #[must_use]
    pub fn entry(&self, id: &EntryId) -> Option<&LedgerEntry> {
        self.entries.get(id).map(|e| &e.view)
    }

    /// Returns all entries that have not ended, and at most `settled_max` of the newest ended ones;
    /// oldest first. The steps of plans are left out.
    #[must_use]
    pub fn entries(&self, settled_max: usize) -> Vec<LedgerEntry> {
        self.entries_where(settled_max, |entry| !plan::is_hidden(entry, false))
    }

    /// Like [`Self::entries`], with both the plans and their steps.
    #[must_use]
    pub fn all_entries(&self, settled_max: usize) -> Vec<LedgerEntry> {
        self.entries_where(settled_max, |_| true)
    }

    /// Like [`Self::entries`], but only those that a caller may see.
    #[must_use]
    pub fn entries_for(&self, settled_max: usize, access: &Access) -> Vec<LedgerEntry> {
        let is_actuator = is_actuator(access);
        let is_shown = |entry: &LedgerEntry| !plan::is_hidden(entry, is_actuator);
        if access.sees_everything() {
            return self.entries_where(settled_max, is_shown);
        }
        let mut entries = self.entries_where(settled_max, |entry| {
            is_shown(entry) && access.sees_entry(entry)
        });
        for entry in &mut entries {
            access.filter_entry(entry);
        }
        self.hide_foreign_workloads(access, entries.iter_mut());
        entries
    }

    /// Removes from a page of changes what a caller may not see.
    pub fn filter_page(&self, access: &Access, page: &mut WatchPage) {
        let is_actuator = is_actuator(access);
        let changes = &mut page.changes;
        changes.retain(|change| !plan::is_hidden(&change.entry, is_actuator));
        access.filter_page(page);
        let entries = page.changes.iter_mut().map(|change| &mut change.entry);
        self.hide_foreign_workloads(access, entries);
    }

    /// The coordinator does not know an entry's incident, so any workload of its cluster may be named.
    fn hide_foreign_workloads<'a>(
        &self,
        access: &Access,
        entries: impl Iterator<Item = &'a mut LedgerEntry>,
    ) {
        if access.kind == CallerKind::Component || access.sees(&Target::mesh()) {
            return;
        }
        let mut masks = BTreeMap::new();
        for entry in entries {
            let service = &entry.work.action().service;
            let book = self.clusters.get(&service.cluster);
            let facts = book.and_then(|book| book.facts.as_ref());
            let mask = masks.entry(service.cluster.clone()).or_insert_with(|| {
                let known = facts.into_iter().flat_map(|facts| facts.services.keys());
                let of_teams = known.filter(|known| known.namespace != OWN_NAMESPACE);
                NameMask::new(access, of_teams.chain([service]))
            });
            // Without the name, it would still tell that workload's errors and changes.
            if !entry.proposal.is_requested() && !mask.shows_text(&entry.proposal.sentence) {
                // An approver must still learn what the action costs.
                let [_, cost, _] = IncidentWords::break_lines(&entry.proposal.sentence);
                entry.proposal.sentence =
                    IncidentWords::join_lines(HIDDEN_DIAGNOSIS, &mask.apply(cost), "");
            }
            let reasons = entry.proposal.approval_reasons.iter_mut();
            for text in reasons.filter_map(ApprovalReason::text_mut) {
                if !mask.shows_text(text) {
                    HIDDEN_DIAGNOSIS.clone_into(text);
                }
            }
            // A limit names only callers by their bare names, and its other words must stay.
            let own = facts.and_then(|facts| facts.services.get(service));
            let callers = own.into_iter().flat_map(|own| &own.dependants);
            let of_callers = NameMask::new(access, callers.chain([service]));
            for violation in &mut entry.violations {
                let reason = of_callers.apply(&violation.reason);
                if reason != violation.reason {
                    *violation =
                        Violation::new(violation.rule, violation.invariant, reason.as_str());
                }
            }
            if let Some(
                Outcome::Recovered { why }
                | Outcome::NoEffect { why }
                | Outcome::Regressed { why }
                | Outcome::Inconclusive { why },
            ) = &mut entry.outcome
            {
                *why = mask.apply(why);
            }
        }
    }

    fn entries_where(
        &self,
        settled_max: usize,
        is_wanted: impl Fn(&LedgerEntry) -> bool,
    ) -> Vec<LedgerEntry> {
        let mut left = settled_max;
        let wanted = self.entries.values().rev().filter(|e| is_wanted(&e.view));
        let newest_first = wanted.filter(|e| {
            if !e.is_ended_and_fenced() {
                return true;
            }
            let kept = left > 0;
            left = left.saturating_sub(1);
            kept
        });
        let mut entries: Vec<_> = newest_first.map(|e| e.view.clone()).collect();
        entries.reverse();
        entries
    }

    /// Returns the revision of the ledger. It increases by one with every change.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.log.revision
    }

    /// Returns at most `max` changes after `revision`, oldest first. The flag is true if some of
    /// them are no longer kept. No changes are returned in that case: read [`State::entries`], and
    /// continue from [`State::revision`].
    #[must_use]
    pub fn changes_after(&self, revision: u64, max: usize) -> (Vec<(u64, LedgerEntry)>, bool) {
        if revision >= self.log.revision {
            // A revision that does not exist yet belongs to another ledger.
            return (Vec::new(), revision > self.log.revision);
        }
        let first_kept = self.log.kept.front().map_or(u64::MAX, |(r, _)| *r);
        if revision + 1 < first_kept {
            return (Vec::new(), true);
        }
        let skip = (revision + 1 - first_kept) as usize;
        (
            self.log.kept.iter().skip(skip).take(max).cloned().collect(),
            false,
        )
    }

    /// Returns the number of answers that are kept for retries.
    #[must_use]
    pub fn cached_answer_count(&self) -> usize {
        self.dedupe.len()
    }
}
