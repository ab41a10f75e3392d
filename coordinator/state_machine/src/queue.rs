//! Decides which queued request gets a scope next, and which lease is preempted. The lease holder
//! is notified and gets a grace period; then the waiter gets the scope with a new fencing token.

use crate::data::leases::{Lease, LeaseHolder, LeaseId, LeaseTerms};
use crate::entry::Entry;
use crate::settings::Settings;
use crate::state::State;
use crate::waiting::{Waiter, WaiterId, WaiterRank};
use crate::{
    admission, change, facts, first_cluster, guard, lease, ledger, obstacles, permitted, phase,
    undo_budget,
};
use picket_core::action::{Action, RemediationKind};
use picket_core::coordination::LeasePriority;
use picket_core::ids::EntryId;
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::phase::Phase;
use picket_core::scope::Scope;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// A queue priority is the priority class (containment, repair or savings) times this value, plus
/// the severity. Lower values go first.
const PRIORITIES_PER_CLASS: u8 = 8;
/// Lease requests of external clients have no severity. This rank puts them behind the agents'
/// actions of the same priority class.
const AUTOMATION_SEVERITY_RANK: u8 = 5;

/// Returns the queue priority of an entry. Undos go first; other entries are ordered by their
/// agent's priority class, then by severity.
pub(crate) fn priority_of_entry(state: &State, entry: &Entry) -> u8 {
    if entry.is_undo() {
        return 0;
    }
    // A hardening is never urgent, although its agent's other actions are.
    let can_wait = entry.view.work.action().kind() == RemediationKind::Harden;
    let manifest = state.manifest(entry.agent()).filter(|_| !can_wait);
    let class = manifest.map_or(LeasePriority::Savings, |manifest| manifest.priority);
    rank_of_class(&state.settings, class) + entry.view.policy_severity().number()
}

/// Returns the priority of an external client's lease request.
pub(crate) const fn priority_of_request(settings: &Settings, wanted: LeasePriority) -> u8 {
    rank_of_class(settings, wanted) + AUTOMATION_SEVERITY_RANK
}

const fn rank_of_class(settings: &Settings, class: LeasePriority) -> u8 {
    let class = match class {
        LeasePriority::Containment => settings.priorities.containment,
        LeasePriority::Repair => settings.priorities.repair,
        LeasePriority::Savings => settings.priorities.savings,
    };
    class * PRIORITIES_PER_CLASS
}

/// Returns true if the waiter can preempt the lease holder: its priority class is more urgent, or
/// both are agents' actions of the same class and the waiter's is more severe.
const fn can_preempt(waiter: u8, holder: u8) -> bool {
    let (waits, holds) = (waiter / PRIORITIES_PER_CLASS, holder / PRIORITIES_PER_CLASS);
    waits < holds
        || (waits == holds
            && waiter < holder
            && holder % PRIORITIES_PER_CLASS != AUTOMATION_SEVERITY_RANK)
}

/// Adds an entry to the queue, behind the waiters of the same priority.
pub(crate) fn enqueue(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    let waiter = Waiter {
        asker: WaiterId::Entry(id.clone()),
        scopes: entry.scopes(),
        priority: priority_of_entry(state, entry),
        since: state.now(),
        starved: false,
        place: None,
    };
    state.waiting.enqueue(waiter);
}

/// Returns how many waiters ahead of the entry want one of its scopes.
pub(crate) fn position(state: &State, id: &EntryId) -> u32 {
    state.waiting.position(&WaiterId::Entry(id.clone()))
}

/// Returns true if the entry's scopes are free and no waiter for them is ahead of it.
pub(crate) fn has_its_turn(state: &State, entry: &Entry) -> bool {
    let scopes = entry.scopes();
    let asker = WaiterId::Entry(entry.id().clone());
    let first = state.waiting.is_next_in_line(&asker)
        || (state.waiting.find(&asker).is_none() && !state.waiting.has_waiter_for_any(&scopes));
    first && state.leases.are_all_scopes_free(&scopes)
}

/// Returns true if the action can start now: it is next in the queue, its scopes are free, the
/// cluster facts are current, and no other action is in progress on its target. Otherwise the entry
/// stays queued, because all of these obstacles are temporary.
pub(crate) fn can_start(state: &State, entry: &Entry) -> bool {
    if !has_its_turn(state, entry) {
        return false;
    }
    if entry.is_undo() {
        // The undo waits if the disruption budget is exhausted or the cluster facts are stale,
        // because both are temporary.
        return undo_budget::budget_violation(state, entry).is_none();
    }
    let cluster = entry.cluster();
    facts::are_fresh(state, cluster)
        && facts::were_read_after_budget_release(state, cluster)
        && !target_is_busy(state, entry)
}

/// Returns true if another action on the same target is in progress, is under observation, or may
/// still have a write in flight (docs/internals/protocol.md, "Succession").
pub(crate) fn target_is_busy(state: &State, entry: &Entry) -> bool {
    let action = entry.view.work.action();
    // Several workloads can depend on the object of a revert.
    let is_same_target = |other: &Action| {
        let reverts = action.remediation.revert().zip(other.remediation.revert());
        other.service == action.service
            || change::overlaps(action, other)
            || (other.service.cluster == action.service.cluster
                && reverts.is_some_and(|(one, two)| one.shares_object(two)))
    };
    state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .any(|e| {
            e.id() != entry.id()
                && (e.view.state.is_unresolved_claim()
                    || e.view.state == EntryState::Observing
                    || e.waits_for_fence())
                && is_same_target(e.view.work.action())
        })
}

/// Grants free scopes to waiters, and preempts leases for waiters with higher priority. Runs after
/// every command.
///
/// It only looks at scopes that the command can have affected: scopes that were released or whose
/// queue changed, scopes that entries wait for (they may also wait for fresh cluster facts), and
/// scopes with a pending preemption (its grace period may be over).
pub(crate) fn grant_free_scopes(state: &mut State) {
    cancel_unneeded_preemptions(state);
    let mut look: BTreeSet<Scope> = state.waiting.scopes_awaited_by_entries().collect();
    for id in state.leases.pending_preemptions() {
        look.extend(
            state
                .leases
                .get(id)
                .into_iter()
                .flat_map(|l| l.scopes.iter().map(|(s, _)| s.clone())),
        );
    }
    let mut heads = BTreeSet::new();
    loop {
        // Every grant and every preemption changes queues, but it also removes a waiter or a
        // holder, so the loop ends.
        look.append(&mut state.leases.take_freed_scopes());
        look.append(&mut state.waiting.take_changed_scopes());
        heads.extend(
            look.iter()
                .filter_map(|scope| state.waiting.first_waiter_for(scope)),
        );
        look.clear();
        let Some(first) = heads.pop_first() else {
            return;
        };
        serve_waiter(state, first);
    }
}

/// Cancels pending preemptions that no waiter needs any more. A later waiter starts a new grace
/// period.
fn cancel_unneeded_preemptions(state: &mut State) {
    for id in state.leases.pending_preemptions() {
        let Some(lease) = state.leases.get(id) else {
            continue;
        };
        let holds = preemptible_holder_priority(state, lease);
        let heads = lease
            .scopes
            .iter()
            .filter_map(|(scope, _)| state.waiting.first_waiter_for(scope))
            .filter_map(|rank| state.waiting.get(rank));
        let still =
            holds.is_some_and(|holds| heads.into_iter().any(|w| can_preempt(w.priority, holds)));
        if !still {
            state.leases.set_preemption_time(id, None);
        }
    }
}

/// Returns the priority of a lease's holder. `None` if the holder cannot be preempted: its action
/// is claimed, or the lease is temporarily protected because it was granted after a long wait.
fn preemptible_holder_priority(state: &State, lease: &Lease) -> Option<u8> {
    if lease
        .terms
        .protected_until
        .is_some_and(|until| until > state.now())
    {
        return None;
    }
    match &lease.holder {
        LeaseHolder::Principal(_) => Some(lease.terms.priority),
        LeaseHolder::Entry(id) => {
            let entry = state
                .entries
                .get(id)
                .filter(|e| e.view.state == EntryState::Permitted)?;
            Some(priority_of_entry(state, entry))
        }
    }
}

fn serve_waiter(state: &mut State, rank: WaiterRank) {
    let Some(waiter) = state
        .waiting
        .get(rank)
        .filter(|_| state.waiting.is_first_on_all_scopes(rank))
        .cloned()
    else {
        return;
    };
    if !state.leases.are_all_scopes_free(&waiter.scopes) {
        notify_or_preempt_lease_holders(state, &waiter);
        return;
    }
    match &waiter.asker {
        WaiterId::Entry(id) => match state.entries.get(id) {
            Some(entry) if can_start(state, entry) => {
                permit_queued_entry(state, &id.clone(), waiter.starved)
            }
            Some(_) => {}
            None => drop(state.waiting.remove_by_id(&waiter.asker)),
        },
        WaiterId::Request { .. } => grant_to_queued_request(state, &waiter),
    }
}

/// Announces preemption to the lease holders that block a waiter, and preempts those whose grace
/// period is over. If one of them cannot be preempted, none is: the others would lose their leases
/// without helping the waiter.
fn notify_or_preempt_lease_holders(state: &mut State, waiter: &Waiter) {
    let now = state.now();
    let in_the_way: BTreeSet<LeaseId> = waiter
        .scopes
        .iter()
        .filter_map(|s| state.leases.lease_id_for_scope(s))
        .collect();
    let all = in_the_way.iter().all(|id| {
        let lease = state.leases.get(*id);
        lease
            .and_then(|l| preemptible_holder_priority(state, l))
            .is_some_and(|holds| can_preempt(waiter.priority, holds))
    });
    if !all {
        return;
    }
    for id in in_the_way {
        let Some(lease) = state.leases.get(id) else {
            continue;
        };
        match lease.preempt_at {
            None => {
                let at = preemption_time(state, lease, now);
                state.leases.set_preemption_time(id, Some(at));
            }
            Some(at) if at <= now => preempt(state, id),
            Some(_) => {}
        }
    }
}

/// Returns when a lease ends if its preemption is announced at `now`. A ledger entry gets
/// `preempt_grace_ms`. An external client only finds out when it renews, so it gets half its TTL,
/// within the configured bounds and never beyond the lease's expiry.
fn preemption_time(state: &State, lease: &Lease, now: Timestamp) -> Timestamp {
    let s = &state.settings;
    match lease.holder {
        LeaseHolder::Entry(_) => now.plus_ms(s.preempt_grace_ms),
        LeaseHolder::Principal(_) => {
            let grace_ms = (lease.terms.ttl_ms / 2).clamp(
                s.preempt_grace_ms,
                s.preempt_grace_max_ms.max(s.preempt_grace_ms),
            );
            now.plus_ms(grace_ms).min(lease.terms.expires_at)
        }
    }
}

fn preempt(state: &mut State, id: LeaseId) {
    match state.leases.get(id).map(|l| l.holder.clone()) {
        // Cancelling the entry releases its lease. Only Permitted entries get here, and those can
        // be cancelled.
        Some(LeaseHolder::Entry(entry)) => {
            _ = ledger::transition(state, &entry, LedgerEvent::Cancel);
        }
        Some(LeaseHolder::Principal(_)) => drop(state.leases.remove(id)),
        None => {}
    }
}

/// Permits a queued entry whose scopes are free, after checking all limits again.
fn permit_queued_entry(state: &mut State, id: &EntryId, starved: bool) {
    state.waiting.remove_by_id(&WaiterId::Entry(id.clone()));
    let Some(mut entry) = state.entries.get(id).cloned() else {
        return;
    };
    let severity = admission::current_severity(state, &entry);
    let cost = admission::current_pod_cost(state, &entry);
    entry.view.severity = severity;
    if !entry.is_undo() {
        entry.view.cost_pods = cost;
    }
    let mut broken = admission::limit_violations(state, &entry);
    if !entry.is_undo() && phase::effective_phase(state, &entry) == Phase::Observe {
        broken.push(phase::observe_phase_violation(&entry, state.wording()));
    }
    if obstacles::will_pass(state, &entry, &broken) {
        // The entry has left the queue of its scopes, and is now parked.
        obstacles::update_reasons(state, id);
        return;
    }
    obstacles::set_reasons(&mut entry, Vec::new());
    if !broken.is_empty() {
        let _ =
            ledger::transition_with(state, id, LedgerEvent::Deny, |e| e.view.violations = broken);
        return;
    }
    if !entry.is_undo() && admission::lacks_approval(state, &entry) {
        guard::attach_approval_reasons(state, &mut entry);
        let elsewhere = first_cluster::approval_reason(state, &entry);
        entry.view.violations.extend(elsewhere);
        if entry.view.violations.is_empty() {
            entry.view.violations = admission::beyond_standing_approval(state, &entry);
        }
        let _ = ledger::transition_with(state, id, LedgerEvent::NeedApproval, |e| {
            e.view.severity = severity;
            e.view.violations = entry.view.violations;
        });
        return;
    }
    undo_budget::reserve_share(state, &mut entry);
    permitted::issue_permit(state, &mut entry, starved);
    let _ = ledger::transition_with(state, id, LedgerEvent::Permit, |e| *e = entry);
}

/// Grants free scopes to an external client's queued request. The client learns of the grant when
/// it next polls. Until then the lease expires when its queue slot would have, so a dead client
/// blocks the others no longer than it would have in the queue.
fn grant_to_queued_request(state: &mut State, waiter: &Waiter) {
    let (WaiterId::Request { principal, request }, Some(place)) = (&waiter.asker, waiter.place)
    else {
        return;
    };
    state.waiting.remove_by_id(&waiter.asker);
    let first_ttl_ms = place.ttl_ms.min(state.settings.lease_ttl_ms);
    let terms = LeaseTerms {
        expires_at: place.lapses_at,
        ttl_ms: place.ttl_ms,
        priority: waiter.priority,
        protected_until: waiter
            .starved
            .then(|| place.lapses_at.plus_ms(first_ttl_ms)),
        offered: Some(request.clone()),
    };
    lease::grant(
        state,
        LeaseHolder::Principal(principal.clone()),
        &waiter.scopes,
        terms,
    );
}
