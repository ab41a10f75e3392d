//! The signed-in user, the overview and the approvals.

use super::access::admin_requests;
use crate::caller::{Caller, to_api_role};
use crate::failure::Reply;
use crate::project::{self, awaits_approval};
use crate::wire::{Entry, Tone};
use axum::Json;
use picket_core::access::{Permission, Target};
use picket_dashboard_api::approvals::Approvals;
use picket_dashboard_api::status::{Me, Overview};
use std::cmp::Reverse;

const LISTED_MAX: usize = 10;
const RECENT_MAX: usize = 5;

/// Returns the names of the commands that are allowed.
pub fn allowed<const N: usize>(commands: [(&str, bool); N]) -> Vec<String> {
    let allowed = commands.into_iter().filter(|(_, is_allowed)| *is_allowed);
    allowed.map(|(name, _)| name.to_owned()).collect()
}

pub async fn me(caller: Caller) -> Reply<Me> {
    let access = &caller.access;
    let may = |permission| access.may(permission, &Target::mesh());
    Ok(Json(Me {
        name: access.who.clone(),
        is_signed_in: caller.token.is_some(),
        role: access.role().map(to_api_role).unwrap_or_default(),
        is_limited: !access.sees_everything(),
        warning: caller.server.warning.clone().unwrap_or_default(),
        can: allowed([
            ("stop", may(Permission::Stop)),
            ("resume", may(Permission::Resume)),
            ("access", may(Permission::Administer)),
        ]),
    }))
}

/// Returns the entries that wait for an approval, the earliest deadline first, and those whose
/// result a person must check.
fn waiting_for_people(entries: &[Entry]) -> (Vec<Entry>, Vec<Entry>) {
    let waiting = entries
        .iter()
        .filter(|one| awaits_approval(one) || one.paging);
    let (mut approvals, reviews): (Vec<_>, Vec<_>) = waiting.cloned().partition(awaits_approval);
    approvals.sort_by_key(|one| one.deadline_ms.unwrap_or(i64::MAX));
    (approvals, reviews)
}

pub async fn show(caller: Caller) -> Reply<Overview> {
    let view = caller.view();
    let entries = project::build_entries(&view);
    let (approvals, reviews) = waiting_for_people(&entries);
    let acting = entries
        .iter()
        .filter(|one| !one.state.over && one.state.tone == Tone::Acting);
    let mut recent: Vec<_> = entries.iter().filter(|one| one.state.over).collect();
    recent.sort_by_key(|one| Reverse(one.history.last().map(|(at, _)| *at)));
    let open = view.open_incidents().into_iter().take(LISTED_MAX);
    Ok(Json(Overview {
        status: project::build_status_with(&view, &caller.server.settings, &entries),
        needs_you: approvals
            .into_iter()
            .chain(reviews)
            .take(LISTED_MAX)
            .collect(),
        acting: acting.take(LISTED_MAX).cloned().collect(),
        recent: recent.into_iter().take(RECENT_MAX).cloned().collect(),
        incidents: open
            .filter_map(|record| view.incident(record, None))
            .collect(),
        leases: view.status().map(project::lease_views).unwrap_or_default(),
    }))
}

pub async fn approvals(caller: Caller) -> Reply<Approvals> {
    let view = caller.view();
    let (entries, reviews) = waiting_for_people(&project::build_entries(&view));
    Ok(Json(Approvals {
        entries,
        reviews,
        requests: admin_requests(&view),
    }))
}
