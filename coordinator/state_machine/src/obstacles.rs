//! Lets an entry wait for obstacles that pass by themselves, and records what it waits for. All of
//! this applies from rule level 6 on.
//!
//! An entry that a limit holds back is *parked*: it is Queued, but not in the queue of its scopes.
//! There it would block later actions, which the same limit may allow.

use crate::approval_wait::APPROVAL_WAIT_MS;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::waiting::WaiterId;
use crate::{
    admission, approval_wait, budget, confinement, facts, first_cluster, ledger, origin, queue,
    undo_budget,
};
use picket_core::ids::EntryId;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation, can_ever_fit};
use picket_core::time::Timestamp;

/// An entry waits this many times `queue_ttl_ms` for room or for the warm-up. With the default that
/// is six minutes, which covers the warm-up, or two rollouts of slow pods.
const QUEUE_TTLS_FOR_LIMITS: i64 = 3;
/// The actuator renders one change after another, and many workloads can fail at once.
const PREVIEW_TTL_MS: i64 = 10 * 60_000;

/// Returns how long an entry, or the next step of a plan, waits for room.
pub(crate) const fn wait_for_room_ms(state: &State) -> i64 {
    let queue_ttl_ms = state.settings.queue_ttl_ms;
    queue_ttl_ms.saturating_mul(QUEUE_TTLS_FOR_LIMITS)
}

/// Returns the later deadline of an entry that waits for a limit, if it is still ahead.
pub(crate) fn extended_deadline(state: &State, id: &EntryId) -> Option<Timestamp> {
    use LimitRule as L;
    let entry = state.entries.get(id)?;
    let approval_ends_at = approval_wait::ends_at(state, entry);
    let entry = &entry.view;
    let (since, EntryState::Queued) = entry.history.last()? else {
        return None;
    };
    if entry.awaits_preview() {
        return Some(since.plus_ms(PREVIEW_TTL_MS)).filter(|until| *until > state.now());
    }
    let waits_for_limit = entry.violations.iter().any(|v| {
        matches!(
            v.rule,
            L::FleetBudget | L::ServiceShare | L::OpenActions | L::ColdStart
        )
    });
    let waits_for_grade = entry.violations.iter().any(|v| v.rule == L::OtherCluster);
    let mut until = since.plus_ms(wait_for_room_ms(state));
    if waits_for_grade {
        // The entry must outlast that wait, to get its turn or go to a person.
        until = until.plus_ms(first_cluster::wait_ms(state));
    }
    let waits_for = |rule| entry.violations.iter().any(|v| v.rule == rule);
    let deadlines = [
        (waits_for_limit || waits_for_grade).then_some(until),
        approval_ends_at.filter(|_| waits_for(L::StaleEvidence) || waits_for(L::StaleFacts)),
        // Facts that return after a gap start the warm-up again.
        (approval_ends_at.is_some() && waits_for(L::ColdStart))
            .then(|| until.plus_ms(APPROVAL_WAIT_MS)),
    ];
    let deadlines = deadlines.into_iter().flatten();
    deadlines.filter(|until| *until > state.now()).min()
}

/// Returns true if there are violations, and waiting can end all of them. Old evidence passes only
/// for an entry that is queued or approved, because only then is its agent asked to refresh it, and
/// after a gap, which the agent cannot know of.
pub(crate) fn will_pass(state: &State, entry: &Entry, broken: &[Violation]) -> bool {
    let known = state.clusters.get(entry.cluster());
    let Some(known) = known.and_then(|book| book.facts.as_ref()) else {
        return false;
    };
    let passes = |violation: &Violation| match violation.rule {
        LimitRule::FleetBudget => {
            let (action, pods) = budget::demand(state, known, entry);
            can_ever_fit(&state.settings.limits, known, &action, pods)
        }
        LimitRule::StaleEvidence => {
            entry.view.state == EntryState::Queued
                || approval_wait::applies(state, entry)
                || confinement::gap_violation(state, entry).is_some()
        }
        // A second proposal of one agent for one service must not become a second queued entry.
        LimitRule::TargetBusy => false,
        rule => rule.is_wait_reason(),
    };
    state.rule_level() >= RuleLevel::QUEUEING && !broken.is_empty() && broken.iter().all(passes)
}

fn is_parked(state: &State, entry: &Entry) -> bool {
    state
        .waiting
        .find(&WaiterId::Entry(entry.id().clone()))
        .is_none()
}

fn queued_entries(state: &State) -> impl Iterator<Item = &Entry> {
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    open.filter(|e| e.view.state == EntryState::Queued)
        .filter(|e| !e.view.awaits_preview() && !e.view.awaits_model())
}

/// Returns the limits that hold the entry back now; `None` if it can be permitted or denied.
fn passing_violations(state: &State, entry: &Entry) -> Option<Vec<Violation>> {
    let mut entry = entry.clone();
    entry.view.cost_pods = admission::current_pod_cost(state, &entry);
    let broken = admission::limit_violations(state, &entry);
    will_pass(state, &entry, &broken).then_some(broken)
}

/// Grants free scopes, also to parked entries that no limit holds back any more, and then records
/// what the remaining entries wait for.
pub(crate) fn serve_queued_entries(state: &mut State) {
    let is_due = |e: &&Entry| {
        is_parked(state, e)
            && facts::were_read_after_budget_release(state, e.cluster())
            && passing_violations(state, e).is_none()
    };
    let due: Vec<EntryId> = queued_entries(state)
        .filter(is_due)
        .map(|e| e.id().clone())
        .collect();
    for id in due {
        queue::enqueue(state, &id);
    }
    queue::grant_free_scopes(state);
    let queued: Vec<EntryId> = queued_entries(state).map(|e| e.id().clone()).collect();
    for id in queued {
        update_reasons(state, &id);
    }
}

/// Records and announces what a queued entry waits for, if that has changed.
pub(crate) fn update_reasons(state: &mut State, id: &EntryId) {
    let reasons = state
        .entries
        .get(id)
        .and_then(|e| changed_reasons(state, e));
    if let (Some(reasons), Some(entry)) = (reasons, state.entries.get_mut(id)) {
        set_reasons(entry, reasons);
        ledger::append_to_change_log(state, id);
    }
}

/// Replaces what the entry waits for. The reasons for its approval stay.
pub(crate) fn set_reasons(entry: &mut Entry, reasons: Vec<Violation>) {
    entry.view.violations.retain(|v| !v.rule.is_wait_reason());
    entry.view.violations.extend(reasons);
}

/// Records what an entry waits for when it becomes Queued. `broken` are its passing violations.
pub(crate) fn record_first_reasons(state: &State, entry: &mut Entry, mut broken: Vec<Violation>) {
    if state.rule_level() < RuleLevel::QUEUEING {
        return;
    }
    if broken.is_empty() {
        broken.push(reason_in_queue(state, entry));
    }
    if has_approver(state, entry) {
        broken = shown_reasons(state, entry, broken);
    }
    set_reasons(entry, broken);
}

/// Unlike [`approval_wait::applies`], this also holds for a request that has no state yet.
fn has_approver(state: &State, entry: &Entry) -> bool {
    state.rule_level() >= RuleLevel::LASTING_APPROVALS && entry.approval.is_some()
}

/// Replaces the ages of evidence and facts, which would soon be outdated, with what an agent or an
/// approver needs to know.
fn shown_reasons(state: &State, entry: &Entry, mut reasons: Vec<Violation>) -> Vec<Violation> {
    reasons.retain(|v| v.rule != LimitRule::StaleEvidence);
    if has_approver(state, entry) && !facts::are_fresh(state, entry.cluster()) {
        for reason in reasons
            .iter_mut()
            .filter(|v| v.rule == LimitRule::StaleFacts)
        {
            let why = state.wording().awaits_observer(entry.cluster());
            *reason = Violation::new(reason.rule, reason.invariant, why);
        }
    }
    reasons.extend(request_for_evidence(state, entry));
    reasons
}

/// Returns what the entry waits for, if that is news. Other numbers in a reason are no news,
/// because they change with every report of the observer.
fn changed_reasons(state: &State, entry: &Entry) -> Option<Vec<Violation>> {
    let reasons = if is_parked(state, entry) {
        passing_violations(state, entry)?
    } else {
        vec![reason_in_queue(state, entry)]
    };
    let reasons = shown_reasons(state, entry, reasons);
    let is_new_request = reasons
        .iter()
        .find(|v| v.rule == LimitRule::StaleEvidence)
        .is_some_and(|v| !entry.view.violations.iter().any(|shown| shown.repeats(v)));
    let shown = entry.view.violations.iter().map(|v| v.rule);
    let is_same = shown
        .filter(|rule| rule.is_wait_reason())
        .eq(reasons.iter().map(|v| v.rule));
    (is_new_request || !is_same).then_some(reasons)
}

/// Returns why an entry in the queue of its scopes cannot start.
fn reason_in_queue(state: &State, entry: &Entry) -> Violation {
    let (cluster, service) = (entry.cluster(), &entry.view.work.action().service);
    let stale = |why| Violation::new(LimitRule::StaleFacts, None, why);
    let busy = || {
        let why = state.wording().namespace_busy(service);
        Violation::new(LimitRule::TargetBusy, None, why)
    };
    if !queue::has_its_turn(state, entry) {
        busy()
    } else if entry.is_undo() {
        undo_budget::budget_violation(state, entry).unwrap_or_else(busy)
    } else if !facts::are_fresh(state, cluster) {
        stale(state.wording().facts_too_old(cluster))
    } else if !facts::were_read_after_budget_release(state, cluster) {
        stale(state.wording().awaits_reading(cluster))
    } else {
        busy()
    }
}

/// Asks the agent for new evidence once the old one would not outlast a permit. The text changes
/// every `refresh_ttl_ms`, which repeats the request to an agent that missed it.
pub(crate) fn request_for_evidence(state: &State, entry: &Entry) -> Option<Violation> {
    let settings = &state.settings;
    let due_ms = match confinement::gap_violation(state, entry) {
        Some(_) => 0,
        None => settings.limits.evidence_ttl_ms - settings.permit_ttl_ms,
    };
    let read_at = origin::evidence_read_at(state, entry)?;
    let overdue_ms = state.now().since_ms(read_at) - due_ms;
    (overdue_ms > 0 && !entry.is_undo()).then(|| {
        let age_s = (due_ms + overdue_ms - overdue_ms % settings.refresh_ttl_ms.max(1)) / 1000;
        let why = if has_approver(state, entry) {
            state.wording().awaits_telemetry(age_s)
        } else {
            state.wording().evidence_needs_refresh(age_s)
        };
        Violation::new(LimitRule::StaleEvidence, Some(Invariant::I11), why)
    })
}
