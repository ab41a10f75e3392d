//! Blocks actions after a restore from backup, until it is safe to continue and an operator resumes
//! Picket [M13].

use crate::data::restore::JournalStatus;
use crate::fences;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use picket_core::ids::ClusterName;
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::restore::RestoreView;

/// Returns the violation that blocks permits, claims and undos until an operator ends the restore.
pub(crate) fn blocking_violation(state: &State) -> Option<Violation> {
    let restore = state
        .restore
        .as_ref()
        .filter(|_| !is_planted(Fault::OldPermitAfterRestore))?;
    let mut missing = unmet_conditions(state);
    missing.push(state.wording().resume_required());
    let why = state
        .wording()
        .restore_blocks_actions(&restore.by, state.wording().list(missing));
    Some(Violation::new(LimitRule::Restoring, None, why))
}

/// Suspends the access that a pending restore has brought back, if there is any. A backup of an
/// earlier rule level gets here again when its new group raises the level.
pub(crate) fn suspend_access(state: &mut State) {
    let has_joined = state
        .fleet
        .members
        .values()
        .any(|member| member.keys.is_some());
    let has_access = has_joined || !state.access.bindings.all.is_empty();
    if has_access && state.rule_level() >= RuleLevel::RESTORED_ACCESS {
        state.access.bindings.suspended_by =
            state.restore.as_ref().map(|restore| restore.by.clone());
    }
}

/// Returns the conditions that must still be met before an operator can end the restore.
pub(crate) fn unmet_conditions(state: &State) -> Vec<Message> {
    let Some(view) = restore_view(state) else {
        return Vec::new();
    };
    let names = |clusters: &[ClusterName]| {
        clusters
            .iter()
            .map(ClusterName::as_str)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut missing = Vec::new();
    if view.is_access_unconfirmed {
        missing.push(state.wording().access_unconfirmed());
    }
    if !view.fences_missing.is_empty() {
        missing.push(state.wording().fences_missing(names(&view.fences_missing)));
    }
    if !view.journals_missing.is_empty() {
        missing.push(
            state
                .wording()
                .journals_missing(names(&view.journals_missing)),
        );
    }
    if state.now() < view.ready_at {
        missing.push(state.wording().restore_waiting_period(view.ready_at));
    }
    missing
}

/// Returns the progress of a pending restore for the coordinator's status.
pub(crate) fn restore_view(state: &State) -> Option<RestoreView> {
    let restore = state.restore.as_ref()?;
    let journals = state
        .clusters
        .iter()
        .filter(|(_, book)| book.journal == JournalStatus::Missing);
    Some(RestoreView {
        by: restore.by.clone(),
        since: restore.since,
        ready_at: restore.ready_at,
        fences_missing: fences::unfenced_clusters(state).into_iter().collect(),
        journals_missing: journals.map(|(cluster, _)| cluster.clone()).collect(),
        unknown_acts: restore.unknown.clone(),
        unknown_acts_total: restore.unknown_total,
        is_access_unconfirmed: state.access.bindings.suspended_by.is_some(),
    })
}

/// Ends the restore at an operator's request, if all its conditions are met.
pub(crate) fn end_restore_on_request(state: &mut State) -> Result<(), Reply> {
    let missing = unmet_conditions(state);
    if !missing.is_empty() {
        return Err(Reply::refused(
            LimitRule::Restoring,
            state.wording().list(missing),
        ));
    }
    state.restore = None;
    Ok(())
}
