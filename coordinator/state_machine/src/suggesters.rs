//! Keeps the track records of those who suggest actions, limits their rate, and suspends an owner
//! whose models tire people or do harm.

use crate::entry::Entry;
use crate::reply::Reply;
use crate::state::State;
use crate::suggested;
use picket_core::ids::EntryId;
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::Outcome;
use picket_core::suggested::{SuggesterRecord, Suspension};

const PER_HOUR_MAX: usize = 5;
const DENIALS_MAX: u32 = 3;
/// Every status carries the records. The one unused for longest gives way; the audit has them all.
const RECORDS_MAX: usize = 64;

pub(crate) fn rate_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let owner = &entry.view.suggestion.as_ref()?.by.owner;
    let recent = state.suggestions.recent.iter();
    let own =
        recent.filter(|(at, by)| by == owner && state.now().since_ms(*at) < state.settings.hour_ms);
    (own.count() >= PER_HOUR_MAX).then(|| {
        let why = state.wording().too_many_suggestions(owner, PER_HOUR_MAX);
        Violation::new(LimitRule::NotAllowed, None, why)
    })
}

pub(crate) fn count_suggestion(state: &mut State, entry: &Entry) {
    let Some(suggestion) = &entry.view.suggestion else {
        return;
    };
    let (by, now, hour_ms) = (&suggestion.by, state.now(), state.settings.hour_ms);
    let recent = &mut state.suggestions.recent;
    recent.retain(|(at, _)| now.since_ms(*at) < hour_ms);
    recent.push((now, by.owner.clone()));
    let records = &mut state.suggestions.view.records;
    let known = records.extract_if(.., |record| record.by == *by).next();
    let mut record = known.unwrap_or_else(|| SuggesterRecord {
        by: by.clone(),
        suggested: 0,
        approved: 0,
        denied: 0,
        helped: 0,
        harmed: 0,
    });
    record.suggested += 1;
    records.push(record);
    records.drain(..records.len().saturating_sub(RECORDS_MAX));
}

/// Changes the record of the entry's suggester, and returns its owner. `None` for other entries.
fn count(
    state: &mut State,
    id: &EntryId,
    change: impl FnOnce(&mut SuggesterRecord),
) -> Option<String> {
    let by = &state.entries.get(id)?.view.suggestion.as_ref()?.by;
    let mut records = state.suggestions.view.records.iter_mut();
    if let Some(record) = records.find(|record| record.by == *by) {
        change(record);
    }
    Some(by.owner.clone())
}

pub(crate) fn count_approval(state: &mut State, id: &EntryId) {
    count(state, id, |record| record.approved += 1);
}

pub(crate) fn count_denial(state: &mut State, id: &EntryId) {
    let Some(owner) = count(state, id, |record| record.denied += 1) else {
        return;
    };
    let denials = state.suggestions.denials.entry(owner.clone()).or_default();
    *denials += 1;
    if *denials >= DENIALS_MAX {
        suspend(state, owner, false);
    }
}

/// `before` is the entry's earlier grade. An observer can repeat a regression, or find one late.
pub(crate) fn count_grade(
    state: &mut State,
    id: &EntryId,
    before: Option<&Outcome>,
    grade: &Outcome,
) {
    match (before, grade) {
        (Some(Outcome::Regressed { .. }), _) => {}
        (_, Outcome::Recovered { .. }) => drop(count(state, id, |record| record.helped += 1)),
        (_, Outcome::Regressed { .. }) => {
            let had_helped = matches!(before, Some(Outcome::Recovered { .. }));
            let owner = count(state, id, |record| {
                record.helped = record.helped.saturating_sub(had_helped.into());
                record.harmed += 1;
            });
            if let Some(owner) = owner {
                suspend(state, owner, true);
            }
        }
        _ => {}
    }
}

fn suspend(state: &mut State, owner: String, has_harmed: bool) {
    let since = state.now();
    let suspended = &mut state.suggestions.view.suspended;
    let suspension = suspended
        .entry(owner)
        .or_insert(Suspension { since, has_harmed });
    suspension.has_harmed |= has_harmed;
    suggested::cancel_outdated(state);
}

pub(crate) fn resume(state: &mut State, owner: &str) -> Reply {
    if state.suggestions.view.suspended.remove(owner).is_none() {
        let why = state.wording().suggester_not_suspended(owner);
        return Reply::refused(LimitRule::NotNeeded, why);
    }
    state.suggestions.denials.remove(owner);
    Reply::Done
}
