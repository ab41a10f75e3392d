//! The signed-in user, the overview and the approvals.

use super::access::admin_requests;
use super::{checklist, incidents, lists, savings};
use crate::caller::{Caller, to_api_role};
use crate::failure::Reply;
use crate::in_force;
use crate::project::{self, awaits_approval};
use crate::view::{View, incident_target};
use crate::wire::{Entry, Incident, Tone};
use axum::Json;
use axum::extract::Query;
use picket_core::access::{Permission, Target};
use picket_core::policy::Restriction;
use picket_core::saving::SavingsReport;
use picket_core::time::DAY_MS;
use picket_dashboard_api::approvals::{Approvals, Story};
use picket_dashboard_api::list::{ITEMS_PER_PAGE_MAX, ListQuery};
use picket_dashboard_api::status::{BlindSpot, ClusterCounts, Me, Overview, Results};
use std::cmp::Reverse;

const LISTED_MAX: usize = 10;
const RECENT_MAX: usize = 5;
/// An approval must not wait for a slow store, which only adds the curves.
const STORIES_TIME: std::time::Duration = std::time::Duration::from_secs(1);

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
            ("restore", may(Permission::Promote)),
            ("access", may(Permission::Administer)),
        ]),
    }))
}

/// Returns the entries that wait for an approval, the worst incident's first, and those whose
/// result a person must check.
fn waiting_for_people(view: &View, entries: &[Entry]) -> (Vec<Entry>, Vec<Entry>) {
    let waiting = entries
        .iter()
        .filter(|one| awaits_approval(one) || one.paging);
    let (mut approvals, reviews): (Vec<_>, Vec<_>) = waiting.cloned().partition(awaits_approval);
    let open = view.open_incidents();
    approvals.sort_by_cached_key(|entry| {
        let rank = open
            .iter()
            .position(|record| record.incident.id.as_str() == entry.incident);
        (
            rank.unwrap_or(usize::MAX),
            entry.deadline_ms.unwrap_or(i64::MAX),
        )
    });
    (approvals, reviews)
}

fn is_in(cluster: &str, service: &str) -> bool {
    cluster.is_empty() || service.split('/').next() == Some(cluster)
}

/// `requests` is the number of admins' requests that wait.
pub fn count_by_cluster(
    view: &View,
    entries: &[Entry],
    requests: usize,
    active: &[Restriction],
) -> Vec<ClusterCounts> {
    let open = view.open_incidents();
    let waiting = Vec::from_iter(entries.iter().filter(|entry| awaits_approval(entry)));
    let counts = view.clusters().into_iter().map(|name| {
        let incidents = open
            .iter()
            .filter(|record| record.incident.service.cluster == *name);
        let approvals = waiting
            .iter()
            .filter(|entry| is_in(name.as_str(), &entry.service));
        ClusterCounts {
            name: name.to_string(),
            incidents_open: incidents.count() as u32,
            approvals: (approvals.count() + requests) as u32,
            restrictions: in_force::count(active.iter().filter(|one| in_force::reaches(one, name))),
        }
    });
    counts.collect()
}

fn entries_in(view: &View, cluster: &str) -> Vec<Entry> {
    let mut entries = project::build_entries(view);
    entries.retain(|one| is_in(cluster, &one.service));
    entries
}

async fn stories(caller: &Caller, view: &View, entries: &[Entry]) -> Vec<Story> {
    let (mut all, until) = (Vec::new(), tokio::time::Instant::now() + STORIES_TIME);
    for Entry { incident: id, .. } in entries {
        if id.is_empty() {
            continue;
        }
        let told = tokio::time::timeout_at(until, incidents::story(caller, view, id)).await;
        all.extend(told.ok().flatten().or_else(|| {
            let incident = view.incident(view.polled.incidents.get(id)?, None)?;
            Some(Story {
                incident,
                ..Story::default()
            })
        }));
    }
    all
}

fn to_judge(view: &View, ended: &[&Entry]) -> Option<Incident> {
    let applied = ended
        .iter()
        .filter(|one| !one.report.is_empty() && one.parent.is_none())
        .filter(|one| one.requested_by.is_none() && one.playbook.is_none());
    let mut records = applied.filter_map(|one| view.whole_incident(&one.incident));
    let record = records.find(|record| {
        !record.is_from_api()
            && view.grade_of(record).is_none()
            && view.access.may(Permission::Judge, &incident_target(record))
    })?;
    view.incident(record, None)
}

fn blind_spots(view: &View, cluster: &str) -> Vec<BlindSpot> {
    let all = view.blind_spots.iter();
    all.filter(|spot| cluster.is_empty() || spot.concerns(&cluster.into()))
        .map(|spot| BlindSpot {
            cluster: spot.cluster.as_ref().map(ToString::to_string),
            kind: spot.kind.clone(),
            what: spot.what.clone(),
            fix: spot.fix.clone(),
        })
        .collect()
}

pub async fn show(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Overview> {
    let view = caller.view();
    let mut entries = project::build_entries(&view);
    let status = project::build_status_with(&view, &caller.server.settings, &entries);
    entries.retain(|one| is_in(&list.cluster, &one.service));
    let (approvals, reviews) = waiting_for_people(&view, &entries);
    let acting = entries.iter().filter(|one| {
        !one.state.over && (one.state.tone == Tone::Acting || one.state.id == "queued")
    });
    let mut recent: Vec<_> = entries.iter().filter(|one| one.state.over).collect();
    recent.sort_by_key(|one| Reverse(one.history.last().map(|(at, _)| *at)));
    let first = approvals.first().or(reviews.first());
    let stories = stories(&caller, &view, first.map_or(&[], std::slice::from_ref)).await;
    let open = view.open_incidents().into_iter();
    let open = open
        .filter(|one| is_in(&list.cluster, one.incident.service.cluster.as_str()))
        .take(LISTED_MAX);
    let restrictions = in_force::active(&view, &list.cluster)
        .into_iter()
        .filter_map(|one| {
            Some(in_force::describe(
                &view,
                view.polled.policy.as_deref()?,
                &one,
            ))
        });
    Ok(Json(Overview {
        restrictions: restrictions.collect(),
        status,
        blind_spots: blind_spots(&view, &list.cluster),
        checklist: checklist::steps(&view, &list.cluster, &caller.server),
        stories,
        to_judge: to_judge(&view, &recent),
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

pub async fn results(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Results> {
    let view = caller.view();
    let week = ListQuery {
        cluster: list.cluster,
        since_ms: Some(view.now.0 - 7 * DAY_MS),
        limit: Some(ITEMS_PER_PAGE_MAX),
        ..ListQuery::default()
    };
    let query = lists::to_query(&caller, &week)?;
    let (mut page, notice) = incidents::read_page(&caller, &view, &query).await;
    page.items
        .retain(|one| one.record.incident.merged_into.is_none());
    let (count, mut times) = (page.items.len() as u32, Vec::new());
    for listed in page.items {
        let lasted_ms = listed.record.incident.lasted_ms();
        let shown = incidents::to_incident(&view, listed);
        times.extend(
            shown
                .filter(|one| one.state.id == "recovered")
                .map(|_| lasted_ms),
        );
    }
    times.sort_unstable();
    let findings = view.inventory.findings().filter(|one| {
        view.access.sees(&one.target()) && is_in(&week.cluster, one.cluster.as_str())
    });
    let totals = SavingsReport::of(findings, view.now).totals;
    Ok(Json(Results {
        incidents: notice.is_empty().then_some(count),
        is_partial: page.next.is_some(),
        repaired: times.len() as u32,
        median_recovery_ms: times.get(times.len() / 2).copied(),
        savings: totals.into_iter().map(savings::to_amounts).collect(),
    }))
}

pub async fn approvals(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Approvals> {
    let view = caller.view();
    let (entries, reviews) = waiting_for_people(&view, &entries_in(&view, &list.cluster));
    let stories = stories(&caller, &view, &entries[..entries.len().min(LISTED_MAX)]).await;
    Ok(Json(Approvals {
        entries,
        reviews,
        requests: admin_requests(&view),
        stories,
    }))
}
