//! Runs an unapproved action in one cluster first, so that a wrong diagnosis cannot harm a workload
//! in all of its clusters at once. This applies from rule level 9 on.
//!
//! Two actions are the same if their kind, namespace and workload are. Their values may differ,
//! because replicas and revisions do between clusters.

use crate::admission;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::manifest::PriorityClass;
use picket_core::time::Timestamp;

/// Why an entry cannot run by itself now. Each variant holds the entry of the other cluster.
enum Hindrance<'a> {
    Ungraded(&'a Entry),
    Late(&'a Entry),
    NotHelped(&'a Entry),
}

/// Returns how long an entry waits for the grade of the first. A grade normally takes less.
pub(crate) const fn wait_ms(state: &State) -> i64 {
    state.settings.monitor_window_ms
}

fn is_same_action_elsewhere(entry: &Entry, other: &Entry) -> bool {
    let (one, two) = (entry.view.work.action(), other.view.work.action());
    one.kind() == two.kind()
        && one.service.name == two.service.name
        && one.service.namespace == two.service.namespace
        && one.service.cluster != two.service.cluster
        && !other.is_undo()
        && !other.is_step()
}

fn find_hindrance<'a>(state: &'a State, entry: &Entry) -> Option<Hindrance<'a>> {
    use EntryState as S;
    let manifest = state.manifest(entry.agent());
    let contains = manifest.is_some_and(|one| one.priority == PriorityClass::Containment);
    if state.rule_level() < RuleLevel::ONE_CLUSTER_FIRST || entry.is_undo() || contains {
        return None;
    }
    let now = state.now();
    let time = |step: Option<&(Timestamp, S)>| step.map_or(now, |(at, _)| *at);
    let proposed_at = time(entry.view.history.first());
    let (mut running, mut has_helped) = (None, false);
    for other in state.entries.values() {
        if !is_same_action_elsewhere(entry, other) {
            continue;
        }
        let changed_at = time(other.view.history.last());
        match other.view.state {
            S::Permitted | S::Claimed | S::Observing => running = running.or(Some(other)),
            // An earlier grade was about an earlier fault.
            S::Settled if other.view.helped() == Some(true) && other.view.child.is_none() => {
                has_helped |= changed_at >= proposed_at;
            }
            S::Settled
            | S::Inconclusive
            | S::Indeterminate
            | S::Undoing
            | S::UndoFailed
            | S::RolledBack
                if now.since_ms(changed_at) < state.settings.hour_ms =>
            {
                return Some(Hindrance::NotHelped(other));
            }
            _ => {}
        }
    }
    // An entry with a permit was the first, or has had its wait.
    let first = running.filter(|_| !has_helped && entry.view.state != S::Permitted)?;
    Some(if now.since_ms(proposed_at) < wait_ms(state) {
        Hindrance::Ungraded(first)
    } else {
        Hindrance::Late(first)
    })
}

/// Returns the violation that parks an entry until the first one is graded. An action on which a
/// person decides does not wait.
pub(crate) fn wait_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let Hindrance::Ungraded(first) = find_hindrance(state, entry)? else {
        return None;
    };
    if admission::has_approval(state, entry) || admission::needs_approval(state, entry) {
        return None;
    }
    let wording = state.wording();
    let why = wording.awaits_first_cluster(first.id(), first.cluster());
    Some(Violation::new(LimitRule::OtherCluster, None, why))
}

/// Returns why the entry needs approval, if another cluster is the reason.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let wording = state.wording();
    let why = match find_hindrance(state, entry)? {
        Hindrance::Ungraded(_) => return None,
        Hindrance::Late(first) => wording.first_cluster_late(first.id(), first.cluster()),
        Hindrance::NotHelped(first) => {
            wording.first_cluster_not_helped(first.id(), first.cluster())
        }
    };
    Some(Violation::new(LimitRule::OtherCluster, None, why))
}
