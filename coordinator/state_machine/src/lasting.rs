//! Counts lowered requests in the agent's track record a week after they took effect: as right if
//! they held, and as wrong if they had to be raised. `set_requests` exists from rule level 10 on, so
//! nothing is watched below it.

use crate::data::phases::WatchedSaving;
use crate::phase::{self, DiagnosisVerdict};
use crate::state::State;
use crate::{confinement, facts};
use picket_core::cause::Cause;
use picket_core::ids::EntryId;
use picket_core::origin::TrackRecord;
use picket_core::proposal::Proposal;
use picket_core::requests::{REQUESTS_TOO_LOW, RequestChange};

const WATCHED_DAYS: i64 = 7;
/// While so many savings are watched, further ones do not count.
const WATCHED_MAX: usize = 4096;

/// Follows a claimed entry after each transition. Any action on a workload ends its watch, because
/// the week then says nothing about the earlier step alone.
pub(crate) fn follow_action(state: &mut State, id: &EntryId) {
    let by = state
        .now()
        .plus_ms(WATCHED_DAYS.saturating_mul(state.settings.episode_ms));
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    let action = entry.view.work.action();
    let mut changes = action.remediation.request_changes().iter();
    let starts = changes.any(RequestChange::lowers)
        && !entry.is_undo()
        && entry.view.proposal.model.is_none()
        && entry.view.helped().is_some()
        && !confinement::is_confined(state, entry.cluster());
    let watched = &mut state.phases.watched;
    watched.retain(|one| one.has_failed || one.service != action.service);
    if starts && watched.len() < WATCHED_MAX {
        watched.push_back(WatchedSaving {
            entry: id.clone(),
            incident: entry.view.proposal.incident.clone(),
            agent: entry.agent(),
            service: action.service.clone(),
            has_failed: false,
            by,
        });
    }
}

/// Notes that an agent asks for the old values. The verdict waits for the end of the week, so that
/// a demotion cannot cancel their return.
pub(crate) fn follow_proposal(state: &mut State, proposal: &Proposal) {
    if proposal.cause == REQUESTS_TOO_LOW && !proposal.replay && proposal.model.is_none() {
        mark_failed(state, |one| {
            one.agent == proposal.agent && one.service == proposal.action.service
        });
    }
}

/// Marks the watched savings that `is_meant` selects as failed. Returns false if there is none.
pub(crate) fn mark_failed(state: &mut State, is_meant: impl Fn(&WatchedSaving) -> bool) -> bool {
    let mut is_any = false;
    for one in state.phases.watched.iter_mut().filter(|one| is_meant(one)) {
        (one.has_failed, is_any) = (true, true);
    }
    is_any
}

pub(crate) fn count_due(state: &mut State) {
    let now = state.now();
    while let Some(due) = state.phases.watched.pop_front_if(|one| one.by <= now) {
        // A workload that is gone or stopped proves nothing.
        let runs = facts::of_service(state, &due.service).is_some_and(|known| known.ready > 0);
        if runs || due.has_failed {
            let cause = Cause::OverRequested.to_string();
            let judged = DiagnosisVerdict {
                agent: due.agent,
                episode: &format!("{}|{cause}", due.service),
                cause: &cause,
                diagnosed: true,
                stated: None,
                correct: !due.has_failed,
                record: TrackRecord::Diagnoses,
            };
            let _ = phase::count_judged_incident(state, judged);
        }
    }
}
