//! Replays the log from the beginning. Every reply, sampled state, read and
//! invariant must match the run.

use super::invariants::InvariantChecker;
use crate::actors::fleet::LandedWrite;
use crate::events::SimEvent;
use crate::finding::{Finding, FindingKind};
use crate::history::{
    CallRequest, CallResult, History, describe_difference, digest_of, visible_entries,
};
use crate::options::Options;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_state_machine::{State, apply};
use std::collections::{BTreeMap, BTreeSet};

/// Adds to `events` what became of plans.
pub fn check(
    history: &History,
    options: &Options,
    landed: &[LandedWrite],
    events: &mut BTreeSet<(EntryId, SimEvent)>,
) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut reads: BTreeMap<u64, Vec<(&CallRequest, u64)>> = BTreeMap::new();
    for call in &history.calls {
        if let Some((_, CallResult::Read { index, digest })) = &call.ended {
            reads
                .entry(*index)
                .or_default()
                .push((&call.asked, *digest));
        }
    }
    let ends: BTreeMap<u64, u64> = history.states_at_end.iter().copied().collect();
    let mut state = State::new(options.settings.clone());
    let mut invariants = InvariantChecker::new(&options.settings);
    let mut reported = 0;
    let first = history.log.keys().next().copied().unwrap_or(0);
    for (expected, (index, applied)) in (first..).zip(&history.log) {
        if expected != *index {
            found.push(Finding::new(
                FindingKind::Replicas,
                format!("entry {index} was applied, but no node applied entry {expected}"),
            ));
            return found;
        }
        if let Some(members) = &applied.members {
            state.set_members(members.clone());
        }
        if let Some((attributed, at)) = &applied.attributed {
            let before = invariants.capture_prior_state(&state, attributed);
            let revision = state.revision();
            let response = apply(&mut state, attributed, *at);
            if applied.reply.as_ref() != Some(&response.answer) {
                let what = describe_difference(
                    &format!("{:?}", applied.reply),
                    &format!("{:?}", Some(&response.answer)),
                );
                let detail = format!(
                    "entry {index}, {} of {}: the reply differs from the replay: {what}",
                    attributed.request.request_id, attributed.principal
                );
                found.push(Finding::new(FindingKind::Replicas, detail));
            }
            check_watched_entries(history, revision, &state, &mut found);
            // A retry only repeats the first answer. It must not change the ledger, and
            // is not counted again.
            let is_retry = history
                .effective_log_index(&attributed.principal, &attributed.request.request_id)
                .is_some_and(|place| place < *index);
            if is_retry && !response.changed.is_empty() {
                let detail = format!(
                    "entry {index}, a retry of {} of {}, changed the ledger",
                    attributed.request.request_id, attributed.principal
                );
                found.push(Finding::new(FindingKind::Linearizability, detail));
            }
            if !is_retry {
                invariants.check_command(*index, &state, attributed, before, &response, &mut found);
            }
            let changed = response.changed.iter().filter_map(|id| state.entry(id));
            events.extend(changed.filter_map(|entry| Some((entry.id.clone(), plan_event(entry)?))));
            let broken = picket_state_machine::check_invariants(&state);
            // Report each violation only once.
            for (invariant, why) in broken.iter().skip(reported) {
                found.push(Finding::new(
                    FindingKind::Invariant(*invariant),
                    format!("after entry {index}: {why}"),
                ));
            }
            reported = broken.len();
        }
        for (what, known) in [
            ("", history.states.get(index)),
            (" in the end", ends.get(index)),
        ] {
            if let Some(known) = known
                && *known != digest_of(&state)
            {
                let detail = format!(
                    "after entry {index}, the state of a node{what} differs from the replay"
                );
                found.push(Finding::new(FindingKind::Replicas, detail));
            }
        }
        for (asked, digest) in reads.get(index).into_iter().flatten() {
            let now = match asked {
                CallRequest::Entries {
                    settled_max,
                    of_actuator,
                } => digest_of(&visible_entries(&state, *settled_max, *of_actuator)),
                CallRequest::Status | CallRequest::Submit { .. } => digest_of(&state.status()),
            };
            if *digest != now {
                let detail =
                    format!("the result of {asked:?} after entry {index} differs from the replay");
                found.push(Finding::new(FindingKind::Linearizability, detail));
            }
        }
        for write in landed.iter().filter(|write| write.index == *index) {
            found.extend(check_write(&state, write));
            found.extend(invariants.check_step_write(&state, write));
        }
        if found.len() > 10 {
            break;
        }
    }
    found
}

fn plan_event(entry: &LedgerEntry) -> Option<SimEvent> {
    match entry.state {
        _ if entry.steps.is_empty() => None,
        EntryState::Observing if entry.parent.is_some() => Some(SimEvent::PlanUndone),
        EntryState::Observing => Some(SimEvent::PlanApplied),
        EntryState::Indeterminate => Some(SimEvent::PlanHalted),
        _ => None,
    }
}

/// Checks that a write took effect while its ledger entry still held its leases, and before the
/// actuator confirmed that a higher fencing token blocks the write.
fn check_write(state: &State, write: &LandedWrite) -> Option<Finding> {
    let (id, at_ms) = (&write.entry, write.at_ms);
    let broken = |invariant, why: String| {
        Some(Finding::new(
            FindingKind::Invariant(invariant),
            format!("{id} landed at {at_ms} ms: {why}"),
        ))
    };
    let Some(entry) = state.entry(id).filter(|entry| entry.waits_for_fence()) else {
        return broken(
            Invariant::I6,
            "the write had already been fenced off, or the entry was never claimed".to_owned(),
        );
    };
    let holder = entry.step_of.as_ref().unwrap_or(id);
    let passed_on = entry.tokens.keys().find_map(|scope| {
        state
            .lease(scope)
            .filter(|lease| lease.holder != holder.as_str())
    });
    if let Some(lease) = passed_on {
        return broken(
            Invariant::I1,
            format!("{} was already granted to {}", lease.scope, lease.holder),
        );
    }
    let stop = state.status().stop;
    if stop.set && !stop.stopping {
        return broken(
            Invariant::I9,
            format!("STOP {} was already reported as complete", stop.epoch),
        );
    }
    None
}

/// Checks that the entries that watchers received for the revisions after `before` match the
/// replayed state.
fn check_watched_entries(history: &History, before: u64, state: &State, found: &mut Vec<Finding>) {
    let (changes, _) = state.changes_after(before, usize::MAX);
    for (revision, entry) in changes {
        if history
            .watched
            .get(&revision)
            .is_some_and(|seen| *seen != digest_of(&entry))
        {
            let detail = format!(
                "the entry that a watcher saw at revision {revision} differs from the replay"
            );
            found.push(Finding::new(FindingKind::Linearizability, detail));
        }
    }
}
