//! Assertions that run after every step of a randomised test.

use super::*;

impl CheckedWorld {
    /// I1: a client keeps a granted scope until its lease expires, or until a preemption time that
    /// the client could have read.
    pub(super) fn check_no_lease_ends_early(&mut self) {
        let now = self.w.state.now();
        for (scope, promise) in &mut self.promised {
            let lease =
                self.w.state.lease(scope).filter(|l| {
                    l.token == promise.token && l.holder == promise.principal.to_string()
                });
            if let Some(at) = lease.as_ref().and_then(|l| l.preempt_at) {
                promise.until = promise.until.min(at);
            }
            assert!(
                lease.is_some() || promise.until <= now,
                "the lease on {scope} ended at {now}, earlier than its holder was told: \
                 {promise:?}"
            );
        }
        self.promised.retain(|_, promise| promise.until > now);
    }

    /// No undo starts while a STOP that forbids undos is in force.
    pub(super) fn check_stop_blocks_undos(&mut self) {
        self.undos_withheld &= self.w.state.status().stop.set;
        let entries = self.w.state.entries(0);
        let begun = entries.iter().find(|e| {
            e.parent.is_some() && matches!(e.state, EntryState::Permitted | EntryState::Queued)
        });
        assert!(
            !self.undos_withheld || begun.is_none(),
            "an undo is queued or permitted although STOP forbids undos: {begun:?}"
        );
    }

    /// I4: checks that no new reservation or claim exceeds the disruption budget of the current
    /// cluster facts. The test computes the sums itself, from the public API.
    pub(super) fn check_budget(&self, before: &BTreeMap<EntryId, LedgerEntry>) {
        let entries = self.w.state.entries(0);
        let by_id: BTreeMap<_, _> = entries.iter().map(|e| (e.id.clone(), e)).collect();
        let inherits = |e: &LedgerEntry| {
            e.parent
                .as_ref()
                .and_then(|p| by_id.get(p))
                .is_some_and(|p| p.holds_budget())
        };
        let counted = entries.iter().filter(|e| e.holds_budget() && !inherits(e));
        let sum: u32 = counted.map(|e| e.cost_pods).sum();
        let asks_anew = entries.iter().any(|e| {
            e.parent.is_none()
                && e.cost_pods > 0
                && e.holds_budget()
                && !is_from_journal(e)
                && before.get(&e.id).is_none_or(|b| {
                    !b.holds_budget()
                        || b.cost_pods == 0
                        || (e.state == EntryState::Claimed && b.state == EntryState::Permitted)
                })
        });
        let fleet = self.w.facts.fleet_totals();
        let allowed = budget_pods(0.1, fleet.ready).saturating_sub(fleet.disrupted_by_others);
        assert!(
            !asks_anew || sum <= allowed,
            "{sum} pods are reserved, {allowed} are allowed"
        );
    }

    /// Returns the actions, other than undos, that the last step has claimed.
    pub(super) fn newly_claimed(
        &self,
        before: &BTreeMap<EntryId, LedgerEntry>,
    ) -> Vec<LedgerEntry> {
        before
            .values()
            .filter(|was| was.parent.is_none() && was.state == EntryState::Permitted)
            .filter_map(|was| self.w.state.entry(&was.id))
            .filter(|is| is.state == EntryState::Claimed)
            .cloned()
            .collect()
    }

    /// Checks that no action except an undo is claimed during a change freeze or while the circuit
    /// breaker is open.
    pub(super) fn check_freeze_and_breaker(
        &mut self,
        before: &BTreeMap<EntryId, LedgerEntry>,
        (frozen_until, broken): (Option<Timestamp>, bool),
    ) {
        let now = self.w.state.now();
        for entry in self.newly_claimed(before) {
            assert!(
                frozen_until.is_none_or(|until| until <= now),
                "{} was claimed while changes were frozen",
                entry.id
            );
            assert!(
                !broken,
                "{} was claimed while the breaker was open",
                entry.id
            );
        }
        self.broken |= !self.w.state.status().breakers.is_empty();
    }

    /// I13: if the newest facts mark a workload as protected, no action on it is claimed without an
    /// approval.
    pub(super) fn check_protected_workload_approvals(
        &self,
        before: &BTreeMap<EntryId, LedgerEntry>,
    ) {
        for is in self.newly_claimed(before) {
            let action = is.work.action();
            let known = &self.w.facts.services[&action.service];
            let last = known.kept_ready == Some(0) && action.replaces_pods();
            assert!(
                is.approved_by.is_some() || (known.guard == Guard::Free && !last),
                "{} was claimed without approval (I13)",
                is.id
            );
            let cuts_off = action.kind() == picket_core::action::RemediationKind::Quarantine;
            assert!(
                is.approved_by.is_some() || !(known.callers_unknown && cuts_off),
                "{} was claimed without approval, although its blast radius is unknown",
                is.id
            );
        }
    }

    /// I4: an undo that needs a new reservation uses cluster facts that were collected after
    /// disruption budget was last released.
    pub(super) fn check_undo_uses_fresh_facts(&mut self, before: &BTreeMap<EntryId, LedgerEntry>) {
        for (id, was) in before {
            let Some(is) = self
                .w
                .state
                .entry(id)
                .filter(|e| e.state == EntryState::Undoing && was.state != EntryState::Undoing)
            else {
                continue;
            };
            // An Inconclusive entry released its reservation when it became Inconclusive, or earlier
            // when its rollout was complete.
            let let_go = is
                .history
                .iter()
                .rev()
                .nth(1)
                .filter(|(_, state)| *state == EntryState::Inconclusive && is.cost_pods > 0);
            let released =
                let_go.and_then(|(at, _)| self.released_at.max((was.cost_pods > 0).then_some(*at)));
            assert!(
                released.is_none_or(|at| self.w.facts.echo > at),
                "{id} reserved disruption budget using cluster facts from before the last release"
            );
        }
        for was in before
            .values()
            .filter(|was| was.holds_budget() && was.claim.is_some() && was.cost_pods > 0)
        {
            let is = self.w.state.entry(&was.id);
            if !is.is_some_and(|e| e.holds_budget() && e.cost_pods > 0) {
                // Use the time of the entry's last state change. Confirming a fence does not change
                // the state, so in that case use the current time.
                let stepped = is
                    .filter(|e| e.state != was.state)
                    .and_then(|e| e.history.last())
                    .map(|(at, _)| *at);
                let at = stepped.unwrap_or_else(|| self.w.state.now());
                self.released_at = Some(self.released_at.map_or(at, |before| before.max(at)));
            }
        }
    }

    /// I7, I12: an action can still start only if its agent's manifest lists it, and the agent is
    /// not in Observe, or has a grant of Assist.
    pub(super) fn check_manifests_cover_unclaimed_actions(&self) {
        use EntryState::{Approved, AwaitingApproval, Permitted, Queued};
        let mut entries = self.w.state.entries(0);
        entries.retain(|e| {
            e.parent.is_none()
                && matches!(e.state, Queued | AwaitingApproval | Approved | Permitted)
        });
        for LedgerEntry { id, proposal, .. } in entries {
            let manifests = self.w.state.manifests();
            let manifest = manifests.iter().find(|m| m.name == proposal.agent).unwrap();
            assert!(
                manifest.allows(proposal.cause, proposal.action.kind())
                    || (proposal.is_requested() && self.w.state.policy().allow_requests),
                "{id} (I12)"
            );
            let known = &self.w.state.status().phases[&proposal.agent].state;
            let is_granted = known
                .assist_in
                .contains_key(&proposal.action.service.cluster);
            assert!(known.phase > Phase::Observe || is_granted, "{id} (I7)");
        }
    }

    /// I2: the tokens of a scope never decrease, also after a restore.
    pub(super) fn check_tokens_never_decrease(&mut self) {
        for lease in self.w.state.status().leases {
            let last = self.highest.entry(lease.scope).or_insert(lease.token);
            assert!(lease.token >= *last, "{} after {last} (I2)", lease.token);
            *last = lease.token;
        }
    }
}
