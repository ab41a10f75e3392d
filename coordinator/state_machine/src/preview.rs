//! Holds a suggestion, a general change, or an action on a workload that git may deploy, until the
//! actuator has described it. Below rule level 15, no stored facts ask for that. From level 27 on,
//! they also hold an offer, so that people approve only what the actuator accepts.

use crate::entry::Entry;
use crate::reply::Reply;
use crate::state::State;
use crate::{
    activity, admission, authority, change, facts, guard, investigator, ledger, obstacles, origin,
    propose,
};
use picket_core::action::RemediationKind;
use picket_core::ids::EntryId;
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::outcome::Outcome;
use picket_core::preview::PreviewUpdate;

/// How long a pull request stays open. Advice on costs may wait over a weekend.
const REQUEST_TTL_MS: i64 = 7 * 86_400_000;

/// Longer than the pause between the actuator's looks at a pull request.
const WITHDRAWN_REQUEST_TTL_MS: i64 = 150_000;

/// A check takes a few requests to the API server. An offer may stand in for a page, so it does not
/// wait long for an actuator that is away.
const CHECK_TTL_MS: i64 = 15_000;

/// Lets a pull request expire soon. Its incident may have ended through a merge that the actuator
/// has not seen yet, and that must still get a grade.
pub(crate) fn withdraw_request(state: &mut State, id: &EntryId, reason: Violation) -> Reply {
    let until = state.now().plus_ms(WITHDRAWN_REQUEST_TTL_MS);
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.violations = vec![reason];
        let until = entry
            .view
            .deadline
            .map_or(until, |earlier| earlier.min(until));
        ledger::set_deadline(state, id, Some(until));
        ledger::append_to_change_log(state, id);
    }
    Reply::Done
}

/// Returns true if the entry must wait for a preview. A containment is urgent, and no sync reverts it.
pub(crate) fn is_needed(state: &State, entry: &Entry) -> bool {
    let action = entry.view.work.action();
    let is_in_git =
        facts::of_service(state, &action.service).is_some_and(|known| known.needs_preview);
    entry.view.suggestion.is_some()
        || action.kind() == RemediationKind::Change
        || (is_in_git && !action.kind().is_containment())
}

/// Marks the entry as waiting, if it must.
pub(crate) fn hold_if_needed(state: &State, entry: &mut Entry) -> bool {
    let is_needed = is_needed(state, entry);
    if is_needed {
        hold(state, entry);
    }
    is_needed
}

/// Hands an approved suggestion back to the actuator, if a person must merge it. Only now may the
/// actuator push.
pub(crate) fn await_pull_request(state: &State, entry: &mut Entry) -> bool {
    let preview = entry.view.preview.as_ref();
    let is_due = preview.is_some_and(|shown| shown.opens_request);
    if is_due {
        hold(state, entry);
    }
    is_due
}

/// Marks an entry that needs approval as waiting for the actuator's checks, if there are any.
pub(crate) fn hold_for_check(state: &State, entry: &mut Entry) -> bool {
    let known = facts::of_service(state, &entry.view.work.action().service);
    entry.awaits_check = known.is_some_and(|known| known.checks_offers)
        && origin::rules(state, entry).is_from_agent
        && admission::lacks_approval(state, entry);
    if entry.awaits_check {
        mark_pending(state, entry);
    }
    entry.awaits_check
}

/// Shortens the deadline of a new entry that waits for its check.
pub(crate) fn limit_check(state: &mut State, id: &EntryId) {
    if state.entries.get(id).is_some_and(|e| e.awaits_check) {
        ledger::set_deadline(state, id, Some(state.now().plus_ms(CHECK_TTL_MS)));
    }
}

/// Lets an overdue entry go on unchecked. The actuator checks it before its claim in any case.
/// Returns false if it waits for something else.
pub(crate) fn skip_check(state: &mut State, id: &EntryId) -> bool {
    let entry = state.entries.get(id);
    let is_due = entry.is_some_and(|e| e.awaits_check && e.view.awaits_preview());
    if is_due {
        let preview = Box::default();
        record(state, id, &PreviewUpdate::Ready { preview });
    }
    is_due
}

fn hold(state: &State, entry: &mut Entry) {
    guard::attach_warnings_for_reviewer(state, entry);
    mark_pending(state, entry);
}

fn mark_pending(state: &State, entry: &mut Entry) {
    entry.view.preview.get_or_insert_default().is_pending = true;
    let reason = Violation::new(
        LimitRule::StaleFacts,
        None,
        state.wording().awaits_preview(),
    );
    obstacles::set_reasons(entry, vec![reason]);
}

pub(crate) fn approval_reason(entry: &Entry) -> Option<Violation> {
    let preview = entry
        .view
        .preview
        .as_ref()
        .filter(|one| one.needs_approval || one.request.is_some())?;
    Some(Violation::new(
        LimitRule::NeedsPerson,
        None,
        preview.note.as_str(),
    ))
}

pub(crate) fn record(state: &mut State, id: &EntryId, update: &PreviewUpdate) -> Reply {
    let Some(mut entry) = state.entries.get(id).cloned() else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    let is_pending = entry.view.awaits_preview();
    let is_request_open = entry.view.state == EntryState::AwaitingApproval
        && entry
            .view
            .pull_request()
            .is_some_and(|one| one.merged_by.is_none());
    let is_change = entry.view.work.action().kind() == RemediationKind::Change;
    let ttl_ms = match update {
        PreviewUpdate::Ready { preview }
            if is_pending && !change::is_covered_by(entry.view.work.action(), preview) =>
        {
            let why = state.wording().change_without_dry_run();
            return cancel(state, id, why);
        }
        PreviewUpdate::Ready { preview } if is_pending && !preview.is_pending => {
            let earlier = entry.view.preview.replace(preview.clone());
            if entry.view.suggestion.is_some() {
                if earlier.is_some_and(|shown| shown.opens_request) {
                    // The approval was for a pull request, which keeps the names of its approvers.
                    entry.approval = None;
                    entry
                        .view
                        .approved_by
                        .take_if(|_| preview.request.is_none());
                    entry
                        .view
                        .first_approved_by
                        .take_if(|_| preview.request.is_none());
                }
            } else if preview.needs_approval
                || preview.request.is_some()
                // The author of a direct change has seen its edits. A commit has a note.
                || (is_change && !preview.note.is_empty())
                || (!is_change && !preview.diff.is_empty())
            {
                // A person who asked for the action has seen neither these lines nor this warning.
                (entry.approval, entry.view.approved_by) = (None, None);
            }
            activity::record_pull_request(state, &entry.view, "open_pull_request");
            obstacles::set_reasons(&mut entry, Vec::new());
            let is_checked = std::mem::take(&mut entry.awaits_check);
            let stays_queued = is_checked && !admission::lacks_approval(state, &entry);
            let of_request = entry.view.pull_request().map(|_| REQUEST_TTL_MS);
            let awaits_model = investigator::begin_wait(state, &mut entry);
            of_request
                .or(awaits_model.then_some(investigator::MODEL_WAIT_TTL_MS))
                .or(stays_queued.then_some(state.settings.queue_ttl_ms))
        }
        PreviewUpdate::Impossible { why } if is_pending || is_request_open => {
            activity::record_pull_request(state, &entry.view, "close_pull_request");
            return cancel(state, id, why.into());
        }
        PreviewUpdate::Merged { by, after, at } if is_request_open => {
            for request in entry
                .view
                .preview
                .iter_mut()
                .filter_map(|one| one.request.as_mut())
            {
                request.merged_by = Some(by.clone());
                (request.receipt.after, request.receipt.applied_at) = (after.clone(), *at);
            }
            activity::record_pull_request(state, &entry.view, "merge_pull_request");
            Some(
                state
                    .settings
                    .sync_ttl_ms
                    .saturating_add(state.settings.monitor_window_ms),
            )
        }
        _ => {
            return Reply::refused(
                LimitRule::NotAllowed,
                state.wording().no_preview_expected(id),
            );
        }
    };
    if is_pending && admission::lacks_approval(state, &entry) {
        // The notes for a reviewer are added again, behind the warnings.
        if is_change {
            entry.view.violations.clear();
        }
        propose::attach_reasons_for_approval(state, &mut entry);
        _ = ledger::transition_with(state, id, LedgerEvent::NeedApproval, |e| *e = entry);
    } else {
        // Without an approval the entry is parked, and is permitted like any other.
        state.entries.insert(id.clone(), entry);
    }
    if let Some(ms) = ttl_ms {
        ledger::set_deadline(state, id, Some(state.now().plus_ms(ms)));
    }
    ledger::append_to_change_log(state, id);
    Reply::Done
}

fn cancel(state: &mut State, id: &EntryId, why: Message) -> Reply {
    let done = ledger::transition_with(state, id, LedgerEvent::Cancel, |e| {
        e.view.violations = vec![Violation::new(LimitRule::NotPossible, None, why)]
    });
    done.map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done)
}

/// Ends the entry of a merged pull request. The change is a person's, so Picket does not undo it,
/// and pages if it did harm.
pub(crate) fn grade_merge(state: &mut State, id: &EntryId, outcome: &Outcome) -> Reply {
    let graded =
        |e: &mut Entry| (e.view.outcome, e.view.violations) = (Some(outcome.clone()), Vec::new());
    if let Err(why) = ledger::transition_with(state, id, LedgerEvent::Graded, graded) {
        return ledger::refusal(state, why);
    }
    if let (Outcome::Regressed { .. }, Some(entry)) = (outcome, state.entries.get_mut(id)) {
        entry.view.paging = true;
        ledger::append_to_change_log(state, id);
    }
    Reply::Done
}
