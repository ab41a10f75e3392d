//! Checks each claim against its permit, approval, cooldown and budget.

use super::{InvariantChecker, is_undo, resolved_at};
use crate::actors::fleet;
use picket_core::action::{Digest, Remediation, RemediationKind};
use picket_core::coordination::LedgerEntry;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::mitigation::MITIGATION;
use picket_core::origin::Origin;
use picket_core::phase::Phase;
use picket_state_machine::{RuleLevel, State};

/// Returns the amount that a further step must raise; `None` if the action has no steps.
fn step_size(entry: &LedgerEntry) -> Option<u64> {
    match entry.work.action().remediation {
        Remediation::Scale { replicas, from } if replicas > from => Some(replicas.into()),
        Remediation::SetReplicaBounds {
            min, max, from_max, ..
        } if max >= from_max => Some(u64::from(min) + u64::from(max)),
        Remediation::SetMemoryLimit { limit_bytes, .. } => Some(limit_bytes),
        _ => None,
    }
}

impl InvariantChecker<'_> {
    /// Checks that a claim respects the disruption budget (I4), the cooldown (I5), the autonomy
    /// phase (I7), its permit (I9), and the age limits of evidence and facts (I11). `plan` is
    /// the entry itself, unless that is a step.
    pub(super) fn check_claim(
        &self,
        state: &State,
        entry: &LedgerEntry,
        plan: &LedgerEntry,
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
        if plan.state == EntryState::Claimed && plan.id != *id {
            return self.check_budget(state, plan, broken);
        }
        let (entry, id) = (plan, &plan.id);
        let evidence_age_ms = self
            .evidence
            .get(id)
            .map_or(i64::MAX, |echo| now.since_ms(*echo));
        // A suggestion and a request rest on the facts alone.
        if entry.suggestion.is_none()
            && entry.requested_by.is_none()
            && !(0..=self.settings.limits.evidence_ttl_ms).contains(&evidence_age_ms)
        {
            broken.push((
                Invariant::I11,
                format!("{id} is claimed on evidence that is {evidence_age_ms} ms old"),
            ));
        }
        self.check_approval(state, entry, broken);
        self.check_cooldown(state, entry, broken);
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
            .map_or(Phase::Observe, |p| {
                p.state.phase_in(&entry.work.action().service.cluster)
            });
        let severity = state
            .entry(&entry.id)
            .map_or(entry.policy_severity(), |e| e.policy_severity())
            .number();
        let approved =
            self.approved.get(&entry.id) == Some(&(entry.digest.clone(), self.stop_epoch));
        if entry.proposal.cause == MITIGATION && !approved {
            let why = format!("the mitigation {} is claimed without approval", entry.id);
            broken.push((Invariant::I12, why));
        }
        if entry.suggestion.is_some() {
            let action = entry.work.action();
            let lowers = matches!(action.remediation, Remediation::Scale { replicas, from } if replicas <= from);
            let is_in_role = action.service.namespace == fleet::nth_service(0).namespace;
            if !approved || lowers || !is_in_role {
                let why = format!(
                    "the suggestion to {} is claimed; approved: {approved}",
                    action.sentence()
                );
                broken.push((Invariant::I7, why));
            }
        }
        let may_run_alone = if entry.proposal.origin() == Origin::Playbook {
            self.has_standing_approval(state, entry)
        } else {
            phase == Phase::Autonomous
        };
        let held = self.is_held(state, entry);
        if phase == Phase::Observe || ((!may_run_alone || severity <= 2 || held) && !approved) {
            let why = format!(
                "{} of severity {severity} is claimed in {phase}, held: {held}, approved: {approved}",
                entry.id
            );
            broken.push((Invariant::I7, why));
        }
    }

    fn check_cooldown(
        &self,
        state: &State,
        entry: &LedgerEntry,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let action = entry.work.action();
        let Some(acts) = self.acts.get(&(action.service.clone(), action.kind())) else {
            return;
        };
        let now = state.now();
        let earlier = || acts.iter().filter(|(other, _)| **other != entry.id);
        let steps = earlier()
            .flat_map(|(_, act)| &act.history)
            .filter(|(at, state)| {
                *state == EntryState::Claimed && now.since_ms(*at) < self.settings.hour_ms
            });
        let may_step = state.rule_level() >= RuleLevel::NEXT_STEPS && steps.count() < 3;
        for (other, act) in earlier() {
            let resolved = resolved_at(act);
            let is_step = may_step
                && act.state == EntryState::Settled
                && act.proposal.incident == entry.proposal.incident
                && (step_size(act).is_some_and(|before| step_size(entry) > Some(before))
                    || (action.kind().is_containment() && act.work.action() != action));
            if !is_step
                && resolved.is_none_or(|at| now.since_ms(at) < self.settings.limits.cooldown_ms)
            {
                let why = format!(
                    "{} is claimed at {now}, during the cooldown of {other}, which was resolved \
                     at {resolved:?}",
                    entry.id
                );
                broken.push((Invariant::I5, why));
            }
        }
    }

    pub(super) fn check_budget(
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
            // Shares that the same command granted afterwards had to fit beside this one.
            .filter(|e| e.id == entry.id || self.reserved.contains(&e.id))
            .collect();
        // An undo uses the disruption budget that the original action reserved.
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
        let share_of = |pods: u32| {
            (self.settings.limits.max_fleet_restart_ratio * f64::from(pods) + 1e-7).floor() as u32
        };
        let others: u32 = facts.services.values().map(|s| s.disrupted_by_others).sum();
        let ready: u32 = facts.services.values().map(|s| s.ready).sum();
        let action = entry.work.action();
        let target = facts.services.get(&action.service);
        let (others, allowed) =
            match target.filter(|_| state.rule_level() >= RuleLevel::BUDGET_SHARES) {
                None => (others, share_of(ready)),
                // The rollout takes no ready pod away. For a plan, that may be true of any step.
                Some(own)
                    if action.kind() == RemediationKind::Change
                        || (action.replaces_pods()
                            && own.ready.min(own.desired) <= own.kept_ready.unwrap_or(0)) =>
                {
                    let healthy = facts.services.values().map(|s| s.ready.max(s.desired));
                    (0, share_of(healthy.sum()).max(1))
                }
                Some(own) => (
                    others - own.disrupted_by_others,
                    share_of(ready + own.disrupted_by_others),
                ),
            };
        let own = state.entry(&entry.id).map_or(0, |e| e.cost_pods);
        if own > 0 && reserved + others > allowed {
            broken.push((
                Invariant::I4,
                format!(
                    "{} exceeds the disruption budget: {reserved} pods reserved, {others} down for \
                     other reasons, {allowed} allowed",
                    entry.id
                ),
            ));
        }
    }
}
