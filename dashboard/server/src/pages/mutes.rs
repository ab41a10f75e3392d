//! Lists, adds and ends the mutes, which hold back pages.

use super::incidents;
use crate::caller::Caller;
use crate::commands::submit;
use crate::failure::{Failure, Reply};
use crate::view::View;
use crate::wire::{CommandRequest, CommandResult};
use axum::Json;
use axum::extract::{Path, Query};
use picket_core::access::{Permission, Target};
use picket_core::config::Span;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::limits::LimitRule;
use picket_core::selector::Selector;
use picket_core::steering::{IncidentRef, Mute, MuteRequest, MutedPages, SteeringStep};
use picket_dashboard_api::list::ListQuery;
use picket_dashboard_api::steering as api;

pub fn describe(view: &View, one: &Mute) -> api::Mute {
    let (title, incident) = match &one.pages {
        MutedPages::Incident(own) => (
            format!("One incident of {}", own.service),
            Some(own.id.to_string()),
        ),
        MutedPages::Workloads(place)
            if one.scopes.iter().any(|scope| scope.covers(&Target::mesh())) =>
        {
            (format!("All incidents in {place}"), None)
        }
        MutedPages::Workloads(place) => {
            let scopes = Vec::from_iter(one.scopes.iter().map(ToString::to_string)).join("; ");
            (format!("All incidents in {place} (within {scopes})"), None)
        }
    };
    api::Mute {
        id: one.id.clone(),
        title,
        incident,
        by: one.by.clone(),
        why: one.why.clone(),
        until_ms: one.until.0,
        can_end: one.may_end(&view.access),
    }
}

/// The one that ends first comes first.
fn in_force(view: &View, is_wanted: impl Fn(&Mute) -> bool) -> Vec<api::Mute> {
    let all = view
        .status()
        .into_iter()
        .flat_map(|status| &status.steering.mutes);
    let wanted = all.filter(|one| view.now < one.until && is_wanted(one));
    let mut shown = Vec::from_iter(wanted.map(|one| describe(view, one)));
    shown.sort_by_key(|one| one.until_ms);
    shown
}

pub fn of_service(view: &View, service: &ServiceId) -> Vec<api::Mute> {
    in_force(view, |one| match &one.pages {
        MutedPages::Incident(own) => own.service == *service,
        MutedPages::Workloads(place) => place.matches(service) && one.reaches(service),
    })
}

pub fn of_incident(view: &View, record: &IncidentRecord) -> Vec<api::Mute> {
    let incident = &record.incident;
    let is_open = incident.status == IncidentStatus::Open;
    let Some(status) = view.status().filter(|_| is_open) else {
        return Vec::new();
    };
    let (named, steering) = (IncidentRef::from(incident), &status.steering);
    let own = steering.mutes_of(&named, incident.onset, record.worsened_at, view.now);
    let own = Vec::from_iter(own.map(|one| &one.id));
    in_force(view, |one| own.contains(&&one.id))
}

fn reaches(one: &Mute, cluster: &ClusterName) -> bool {
    let mut owned = one.scopes.iter().map(|scope| &scope.clusters);
    match &one.pages {
        MutedPages::Workloads(place) if !place.reaches_cluster(cluster) => false,
        _ => owned.any(|names| names.is_empty() || names.contains(cluster)),
    }
}

pub async fn list(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Vec<api::Mute>> {
    let (view, cluster) = (caller.view(), ClusterName::from(list.cluster.as_str()));
    if view.status().is_none() {
        return Err(Failure::unavailable(
            "The mutes are unknown until the coordinator answers.",
        ));
    }
    Ok(Json(in_force(&view, |one| {
        list.cluster.is_empty() || reaches(one, &cluster)
    })))
}

/// A bare name would also match a workload of another kind.
pub fn only(service: &ServiceId) -> Selector {
    let kind = service.kind().unwrap_or("Deployment");
    Selector {
        clusters: vec![service.cluster.to_string()],
        namespaces: vec![service.namespace.clone()],
        workloads: vec![format!("{kind}/{}", service.workload_name())],
    }
}

pub async fn add(caller: Caller, Json(act): Json<api::MuteRequest>) -> Reply<CommandResult> {
    let view = caller.view();
    let pages = if act.incident.is_empty() {
        MutedPages::Workloads(only(&caller.service(&act.service)?))
    } else {
        let (record, ..) = incidents::find_shared(&caller, &view, &act.incident).await?;
        MutedPages::Incident(record.reference_for(&caller.access, Permission::Acknowledge))
    };
    let invalid = |why: String| Failure::bad_request(format!("Not muted: {why}."));
    let request = MuteRequest {
        pages,
        duration_ms: Span::try_from(act.duration.replace(' ', ""))
            .map_err(invalid)?
            .ms(),
        why: act.why.trim().to_owned(),
    };
    Mute::new(&caller.access, &request, view.now).map_err(|refusal| match refusal.rule {
        LimitRule::Role => Failure::forbidden(format!("Not muted: {}.", refusal.reason)),
        _ => invalid(refusal.reason),
    })?;
    submit(
        &caller,
        "mute",
        &act.request_id,
        SteeringStep::Mute(request).into(),
    )
    .await
}

pub async fn end(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    // The mute may be newer than the last poll.
    let all = caller.server.mesh.status().await?.steering.mutes;
    if !all
        .iter()
        .any(|one| one.id == id && one.may_end(&caller.access))
    {
        return Err(Failure::not_found("mute"));
    }
    submit(
        &caller,
        "unmute",
        &act.request_id,
        SteeringStep::Unmute { id }.into(),
    )
    .await
}
