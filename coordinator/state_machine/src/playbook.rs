//! Checks the proposals of playbooks, counts their runs, and suspends them. No policy has a playbook
//! below [`crate::RuleLevel::PLAYBOOKS`].

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{bounds, facts, ledger, standing};
use picket_core::action::Action;
use picket_core::config::Span;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::outcome::Outcome;
use picket_core::playbook::{
    ApprovalEnd, ListedPlaybook, PlaybookRecord, PlaybookRef, PlaybookRun, RUNS_KEPT_MAX,
    RUNS_KEPT_MS, RunResult, Suspension, SuspensionReason,
};

/// Every status lists the records.
const RECORDS_MAX: usize = 512;

/// Returns the first playbook that calls for exactly this action now, if possible one that is not suspended.
pub(crate) fn find_due(state: &State, action: &Action) -> Option<PlaybookRef> {
    let is_suspended = |one: &&ListedPlaybook| {
        let record = state.playbooks.record(&one.playbook.name, &action.service);
        record.is_some_and(|record| record.suspension.is_some())
    };
    let all = state.playbooks.listed.iter();
    all.filter(|one| why_not_due(state, one, action).is_none())
        .min_by_key(is_suspended)
        .map(ListedPlaybook::reference)
}

/// Returns why the entry's playbook no longer calls for its action.
fn why_outdated(state: &State, entry: &Entry) -> Option<Message> {
    let named = entry.view.playbook.as_ref()?;
    match state.playbooks.find(&named.name) {
        None => Some(state.wording().unknown_playbook(&named.name)),
        Some(listed) if listed.digest != named.digest => {
            Some(state.wording().playbook_changed(&named.name))
        }
        Some(listed) => why_not_due(state, listed, entry.view.work.action()),
    }
}

fn why_not_due(state: &State, listed: &ListedPlaybook, action: &Action) -> Option<Message> {
    let (name, wording) = (&listed.playbook.name, state.wording());
    let known = facts::of_service(state, &action.service);
    let Some(attested) = known.filter(|known| known.triggers.contains_key(&listed.digest)) else {
        let is_confused = is_planted(Fault::StandingForOtherTrigger)
            && known.is_some_and(|known| !known.triggers.is_empty());
        return (!is_confused).then(|| wording.trigger_not_attested(name, &action.service));
    };
    let is_due = listed
        .action_for(&action.service, attested)
        .is_some_and(|due| {
            due == *action
                || (is_planted(Fault::StandingForOtherValue) && due.kind() == action.kind())
        });
    (!is_due).then(|| wording.not_the_playbooks_action(name, &action.service))
}

/// Takes the place of the manifest in every check of the limits, up to the claim.
pub(crate) fn violation(state: &State, entry: &Entry) -> Option<Violation> {
    let (name, service) = entry.playbook_and_service()?;
    if let Some(why) = why_outdated(state, entry) {
        return Some(Violation::new(LimitRule::NotNeeded, None, why));
    }
    let why = match state.playbooks.record(name, service) {
        None => return lack_of_room(state).map(bounds::capacity_violation),
        Some(record) if record.suspension.is_some() => {
            state.wording().playbook_suspended(name, service)
        }
        Some(record) => exhausted_rate(state, record)?,
    };
    Some(Violation::new(LimitRule::RateLimit, None, why))
}

fn exhausted_rate(state: &State, record: &PlaybookRecord) -> Option<Message> {
    let playbook = &state.playbooks.find(&record.playbook)?.playbook;
    (record.runs_in_period(playbook, state.now()) >= playbook.max_runs as usize).then(|| {
        let per = Span::from_ms(playbook.per_ms);
        state
            .wording()
            .playbook_rate(&playbook.name, playbook.max_runs, per)
    })
}

pub(crate) fn lack_of_room(state: &State) -> Option<Message> {
    (state.playbooks.records.len() >= RECORDS_MAX)
        .then(|| state.wording().too_many_playbook_records(RECORDS_MAX))
}

pub(crate) fn get_or_create_record<'a>(
    all: &'a mut Vec<PlaybookRecord>,
    name: &str,
    service: &ServiceId,
) -> &'a mut PlaybookRecord {
    let at = all
        .iter()
        .position(|one| one.is_for(name, service))
        .unwrap_or(all.len());
    if at == all.len() {
        all.push(PlaybookRecord {
            playbook: name.to_owned(),
            service: service.clone(),
            ..PlaybookRecord::default()
        });
    }
    &mut all[at]
}

/// Follows a new proposal. While the last run is under way, the trigger has not come back yet.
pub(crate) fn suspend_if_past_rate(state: &mut State, entry: &Entry) {
    if let Some((name, service)) = entry.playbook_and_service()
        && let Some(record) = state.playbooks.record(name, service)
        && record.runs.last().is_some_and(|run| run.result.is_some())
        && exhausted_rate(state, record).is_some()
        && !entry.view.proposal.replay
    {
        let (since, why) = (state.now(), SuspensionReason::Rate);
        let record = get_or_create_record(&mut state.playbooks.records, name, service);
        record.suspension.get_or_insert(Suspension { since, why });
    }
}

/// Records the start and the result of a run. It is called after every change of an entry.
pub(crate) fn follow_entry(state: &mut State, id: &EntryId) {
    let now = state.now();
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    let Some((name, service)) = entry.playbook_and_service() else {
        return;
    };
    let view = &entry.view;
    let starts = view.state == EntryState::Claimed
        || (view.state == EntryState::AwaitingApproval && view.merged_request().is_some());
    if state.playbooks.find(name).is_none()
        || (!starts && state.playbooks.record(name, service).is_none())
    {
        return;
    }
    let record = get_or_create_record(&mut state.playbooks.records, name, service);
    let result = result_of(view);
    match record.runs.iter().position(|run| run.entry == *id) {
        Some(at) if record.runs[at].result != result => {
            record.runs[at].result = result;
            if has_failed_twice(record) {
                let why = SuspensionReason::Failures;
                record
                    .suspension
                    .get_or_insert(Suspension { since: now, why });
            }
        }
        None if starts => {
            if record.runs.len() >= RUNS_KEPT_MAX as usize {
                record.runs.remove(0);
            }
            record.runs.push(PlaybookRun {
                entry: id.clone(),
                at: now,
                is_unattended: view.standing_approval_by.is_some(),
                result,
            });
        }
        _ => {}
    }
}

const fn result_of(entry: &LedgerEntry) -> Option<RunResult> {
    use EntryState as S;
    match (entry.state, &entry.outcome) {
        (S::AwaitingApproval | S::Claimed | S::Observing, _) => None,
        (_, Some(Outcome::Recovered { .. })) => Some(RunResult::Succeeded),
        (S::Failed | S::Undoing | S::UndoFailed | S::RolledBack, _)
        | (_, Some(Outcome::NoEffect { .. } | Outcome::Regressed { .. })) => {
            Some(RunResult::Failed)
        }
        _ => Some(RunResult::Unknown),
    }
}

fn has_failed_twice(record: &PlaybookRecord) -> bool {
    let has_failed = |run: &PlaybookRun| {
        run.at >= record.counted_from
            && matches!(run.result, Some(RunResult::Failed | RunResult::Unknown))
    };
    record
        .runs
        .last_chunk::<2>()
        .is_some_and(|last| last.iter().all(has_failed))
}

pub(crate) fn resume(state: &mut State, name: &str, service: &ServiceId) -> Reply {
    let (now, wording) = (state.now(), state.wording());
    let mut all = state.playbooks.records.iter_mut();
    let Some(record) = all.find(|one| one.is_for(name, service) && one.suspension.is_some()) else {
        return Reply::refused(
            LimitRule::NotAllowed,
            wording.playbook_not_suspended(name, service),
        );
    };
    (record.suspension, record.counted_from) = (None, now);
    Reply::Done
}

/// Follows a new policy. An edited playbook keeps its runs, but otherwise starts anew.
pub(crate) fn follow_policy(state: &mut State) {
    let (now, listed) = (state.now(), state.settings.listed_playbooks());
    let before = std::mem::take(&mut state.playbooks);
    state.playbooks.listed = listed;
    for mut record in before.records {
        let Some(listed) = state.playbooks.find(&record.playbook) else {
            continue;
        };
        if !before.listed.contains(listed) {
            (record.suspension, record.counted_from) = (None, now);
            standing::end(&mut record, ApprovalEnd::Edit, now);
        }
        state.playbooks.records.push(record);
    }
    cancel_outdated(state);
}

/// Cancels the unclaimed entries that their playbook no longer calls for. A pull request stays,
/// because its merge may be what ended the trigger.
pub(crate) fn cancel_outdated(state: &mut State) {
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    let outdated: Vec<(EntryId, Message)> = open
        .filter(|e| e.is_before_claim() && e.view.pull_request().is_none())
        .filter_map(|e| why_outdated(state, e).map(|why| (e.id().clone(), why)))
        .collect();
    for (id, why) in outdated {
        let reason = Violation::new(LimitRule::NotNeeded, None, why);
        _ = ledger::transition_with(state, &id, LedgerEvent::Cancel, |e| {
            e.view.violations = vec![reason]
        });
    }
}

/// An ended approval stays as long as a run does, so that people can see why Picket asks again.
pub(crate) fn prune(state: &mut State) {
    let oldest = state.now().plus_ms(-RUNS_KEPT_MS);
    let mut all = std::mem::take(&mut state.playbooks.records);
    all.retain_mut(|one| {
        one.runs.retain(|run| run.at > oldest);
        one.approval.take_if(|approval| approval.until <= oldest);
        !one.runs.is_empty()
            || one.approval.is_some()
            || (one.suspension.is_some() && facts::of_service(state, &one.service).is_some())
    });
    state.playbooks.records = all;
}
