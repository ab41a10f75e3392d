//! Chooses the objects that answer a lookup.

use super::withheld;
use picket_core::ids::ServiceId;
use picket_core::lookup::Findings;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use picket_inventory::Kind;
use picket_inventory::fields::{array_at, str_at, string_map_at, u32_at};
use picket_inventory::live::{self, LiveSource, created_at, name_of};
use serde_json::Value;
use std::cmp::Reverse;
use std::ops::RangeInclusive;

/// An answer has no room for more.
const OBJECTS_MAX: usize = 30;
const JOBS_MAX: usize = 6;
const REVISIONS_MAX: usize = 4;

fn own_kind(service: &ServiceId) -> Option<Kind> {
    service
        .kind()
        .map_or(Some(Kind::Deployment), Kind::from_name)
}

pub(super) async fn describe(
    source: &dyn LiveSource,
    service: &ServiceId,
    kind: Option<&str>,
) -> PortResult<Findings> {
    let mut found = Findings::default();
    let mut objects = match kind {
        None => around(source, service, &mut found.notes).await?,
        Some(name) => {
            let kind = Kind::from_name(name).filter(|kind| live::is_described(*kind));
            let kind = kind.ok_or_else(|| PortError::refused("this kind", "no tool shows it"))?;
            let mut all = source.list(kind, &service.namespace).await?;
            all.sort_by_key(|object| {
                let (name, own) = (name_of(object), service.workload_name());
                Reverse((name == own, name.starts_with(own), created_at(object)))
            });
            let names = Vec::from_iter(all.iter().map(name_of)).join(", ");
            found
                .lines
                .extend((all.len() > 1).then(|| format!("All names: {names}")));
            Vec::from_iter(all.into_iter().map(|object| (kind, object)))
        }
    };
    objects.truncate(OBJECTS_MAX);
    let has_opted_in = source.has_opted_in(&service.namespace);
    for (kind, object) in &objects {
        found
            .lines
            .extend(live::describe(*kind, object, has_opted_in));
    }
    let what = "commands, arguments, the values of variables and the content of ConfigMaps";
    found.notes.extend((!has_opted_in).then(|| withheld(what)));
    Ok(found)
}

/// Returns the routes, Services and endpoints that lead to a workload, and then the workload.
async fn around(
    source: &dyn LiveSource,
    service: &ServiceId,
    notes: &mut Vec<String>,
) -> PortResult<Vec<(Kind, Value)>> {
    let (namespace, name) = (&service.namespace, service.workload_name());
    let own_kind = own_kind(service).filter(|kind| live::is_described(*kind));
    let own_kind = own_kind.unwrap_or(Kind::Deployment);
    let mut own = source.list(own_kind, namespace).await?;
    own.retain(|object| name_of(object) == name);
    let labels = own
        .first()
        .map(|own| string_map_at(own, "/spec/template/metadata/labels"));
    let mut list = async |kind| match source.list(kind, namespace).await {
        Ok(objects) => objects,
        Err(PortError::NotFound { .. }) => Vec::new(),
        Err(error) => {
            notes.push(format!("Some objects are missing: {error}."));
            Vec::new()
        }
    };
    let mut services = list(Kind::Service).await;
    let mut slices = list(Kind::EndpointSlice).await;
    let routes = [list(Kind::Ingress).await, list(Kind::HttpRoute).await];
    services.retain(|object| {
        let selector = string_map_at(object, "/spec/selector");
        let is_met = |(key, value)| labels.as_ref().and_then(|all| all.get(key)) == Some(value);
        name_of(object) == name || (!selector.is_empty() && selector.iter().all(is_met))
    });
    let names = Vec::from_iter(services.iter().map(|object| name_of(object).to_owned()));
    slices.retain(|slice| {
        let owner = str_at(slice, "/metadata/labels/kubernetes.io~1service-name");
        names.iter().any(|name| Some(name.as_str()) == owner)
    });
    let leads_here = |route: &Value| {
        let spec = route["spec"].to_string();
        let is_named = |name: &String| spec.contains(&format!("\"name\":\"{name}\""));
        name_of(route).starts_with(name) || names.iter().any(is_named)
    };
    let [ingresses, http_routes] = routes.map(|mut routes| {
        routes.retain(leads_here);
        routes
    });
    if ingresses.is_empty() && http_routes.is_empty() {
        notes.push("No Ingress or HTTPRoute of this namespace leads to it.".to_owned());
    }
    let mut found = Vec::new();
    for (kind, objects) in [
        (Kind::Ingress, ingresses),
        (Kind::HttpRoute, http_routes),
        (Kind::Service, services),
        (Kind::EndpointSlice, slices),
    ] {
        if kind != own_kind {
            found.extend(objects.into_iter().map(|object| (kind, object)));
        }
    }
    found.extend(own.into_iter().map(|object| (own_kind, object)));
    Ok(found)
}

pub(super) async fn changes(
    source: &dyn LiveSource,
    service: &ServiceId,
    period: RangeInclusive<Timestamp>,
) -> PortResult<Findings> {
    let (namespace, mut found) = (&service.namespace, Findings::default());
    let has_opted_in = source.has_opted_in(namespace);
    let mut edits = source.config_edits(namespace);
    edits.retain(|(at, _)| period.contains(at));
    edits.sort_by_key(|(at, _)| Reverse(*at));
    let edits = edits
        .iter()
        .map(|(at, line)| format!("{}: {line}", at.to_rfc3339()));
    found.lines.extend(edits);
    let mut jobs = source.list(Kind::Job, namespace).await?;
    jobs.retain(|job| period.contains(&created_at(job)));
    jobs.sort_by_key(|job| Reverse((u32_at(job, "/status/active") > Some(0), created_at(job))));
    if jobs.len() > JOBS_MAX {
        let older = jobs.split_off(JOBS_MAX).len();
        found
            .notes
            .push(format!("{older} older Jobs are left out."));
    }
    for job in &jobs {
        let [active, succeeded, failed] = ["active", "succeeded", "failed"]
            .map(|state| u32_at(job, &format!("/status/{state}")).unwrap_or(0));
        let containers = array_at(job, "/spec/template/spec/containers").iter();
        let commands = containers
            .filter(|_| has_opted_in)
            .filter_map(live::command_of);
        let commands = String::from_iter(commands.map(|command| format!("; it runs {command}")));
        found.lines.push(format!(
            "{}: Job {} was created; of its pods, {active} run, {succeeded} succeeded and {failed} \
             failed{commands}",
            created_at(job).to_rfc3339(),
            name_of(job)
        ));
    }
    let what = "which keys and lines of a ConfigMap changed, and the commands of Jobs";
    found.notes.extend((!has_opted_in).then(|| withheld(what)));
    Ok(found)
}

pub(super) async fn revisions(
    source: &dyn LiveSource,
    service: &ServiceId,
) -> PortResult<Findings> {
    let (kind, template) = match own_kind(service) {
        Some(Kind::Deployment | Kind::Rollout) => (Kind::ReplicaSet, "/spec/template"),
        _ => (Kind::ControllerRevision, "/data/spec/template"),
    };
    let all = source.list(kind, &service.namespace).await?;
    let own = all.iter().filter_map(|object| {
        let owner = str_at(object, "/metadata/ownerReferences/0/name")?;
        let annotations = string_map_at(object, "/metadata/annotations");
        let annotated = annotations
            .iter()
            .find(|(key, _)| key.ends_with(".io/revision"));
        let number = u32_at(object, "/revision").or_else(|| annotated?.1.parse().ok())?;
        (owner == service.workload_name()).then_some((number, object.pointer(template)?))
    });
    let mut own = Vec::from_iter(own);
    own.sort_by_key(|(number, _)| Reverse(*number));
    own.truncate(REVISIONS_MAX);
    let (has_opted_in, mut found) = (source.has_opted_in(&service.namespace), Findings::default());
    for ((number, new), (earlier, old)) in own.iter().zip(own.iter().skip(1)) {
        let changed = live::changed_settings(old, new, has_opted_in).into_iter();
        let changed = changed.map(|line| format!("From revision {earlier} to {number}, {line}"));
        found.lines.extend(changed);
    }
    if !has_opted_in && !found.lines.is_empty() {
        found
            .notes
            .push(withheld("the values of arguments and variables"));
    }
    Ok(found)
}
