//! Shows the log patterns, events and changes that the observer has published.

use super::services::Services;
use super::{Call, NOTHING_RECORDED};
use crate::period::{DAY_MS, HOUR_MS};
use crate::{ToolError, ToolOutput};
use picket_core::access::Target;
use picket_inventory::activity::{Activity, ActivityKind, Note};
use std::cmp::Reverse;

pub(super) async fn show(call: &Call<'_>, kind: ActivityKind) -> Result<ToolOutput, ToolError> {
    let is_log = kind == ActivityKind::Logs;
    let period = call.period(if kind == ActivityKind::Changes {
        DAY_MS
    } else {
        HOUR_MS
    })?;
    let (services, service) = Services::with_named(call).await?;
    let (cluster, access) = (&service.cluster, call.scope.access());
    let mut namespaces = Vec::new();
    if !service.namespace.is_empty() {
        namespaces.push(service.namespace.as_str());
    }
    // Nodes and other objects without a namespace can name any team's workloads.
    if (!is_log || namespaces.is_empty()) && access.sees(&Target::cluster(cluster)) {
        namespaces.push("");
    }
    let mut notes = Vec::new();
    for namespace in namespaces {
        let topic = Activity::topic_of(cluster, namespace, kind);
        let lists = call.read::<Activity>(&topic).await?.into_iter();
        let own = lists.filter(|one| one.cluster == *cluster && one.namespace == namespace);
        notes.extend(own.flat_map(|one| one.notes));
    }
    notes.retain(|note| {
        period.overlaps(note.first_at, note.last_at) && (!is_log || note.subject == service.name)
    });
    let is_own = |note: &Note| note.subject.contains(service.workload_name());
    notes.sort_by_key(|note| Reverse((is_own(note), note.last_at)));
    let mask = services.mask_around(&service);
    let lines = notes.iter().map(|note| {
        let (first, last) = (note.first_at.to_rfc3339(), note.last_at.to_rfc3339());
        let when = match note.count {
            1 => first,
            count => format!("{count} times from {first} to {last}"),
        };
        mask.apply(&match kind {
            ActivityKind::Events => format!("{when}: {}: {}", note.subject, note.text),
            _ => format!("{when}: {}", note.text),
        })
    });
    let what = match kind {
        ActivityKind::Logs => "Log patterns of",
        ActivityKind::Events => "Events around",
        ActivityKind::Changes => "Changes around",
    };
    Ok(ToolOutput::new(
        &format!("{what} {service} {period}"),
        lines,
        NOTHING_RECORDED,
    ))
}
