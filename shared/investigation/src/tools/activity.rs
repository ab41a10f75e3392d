//! Shows the log patterns, events and changes that the observer has published.

use super::lookup::with_notes;
use super::services::Services;
use super::{Call, NOTHING_RECORDED};
use crate::period::Period;
use crate::{ToolError, ToolOutput};
use picket_core::access::Target;
use picket_core::ids::ServiceId;
use picket_core::lookup::{Findings, Subject};
use picket_core::time::{DAY_MS, HOUR_MS};
use picket_inventory::activity::{Activity, ActivityKind, Note};
use std::cmp::Reverse;

/// The newest changes come before the lines of ConfigMaps and Jobs, and the older ones after them.
const LINES_BEFORE_DETAILS: usize = 8;

pub(super) async fn show(call: &Call<'_>, kind: ActivityKind) -> Result<ToolOutput, ToolError> {
    let (what, default_ms) = match kind {
        ActivityKind::Logs => ("Log patterns of", HOUR_MS),
        ActivityKind::Events => ("Events around", HOUR_MS),
        ActivityKind::Changes => ("Changes around", DAY_MS),
    };
    let period = call.period(default_ms)?;
    let (services, service) = Services::with_object(call).await?;
    let mut found = Findings::default();
    if kind == ActivityKind::Changes && !service.namespace.is_empty() {
        let Period { from, until } = period;
        found = call
            .look_up_too(&service, Subject::Changes { from, until })
            .await;
    }
    let (heading, details) = with_notes(&format!("{what} {service} {period}."), found);
    let mut all = lines(call, &service, kind, period).await?;
    let first = all.len().min(LINES_BEFORE_DETAILS);
    all.splice(first..first, details);
    let mask = services.mask_around(&service);
    let all = all.iter().map(|line| mask.apply(line));
    Ok(ToolOutput::new(
        &mask.apply(&heading),
        all,
        NOTHING_RECORDED,
    ))
}

/// Returns lines that still have the names of other teams' services.
pub(super) async fn lines(
    call: &Call<'_>,
    service: &ServiceId,
    kind: ActivityKind,
    period: Period,
) -> Result<Vec<String>, ToolError> {
    let is_log = kind == ActivityKind::Logs;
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
        let lists = call.get::<Activity>(&topic).await?.into_iter();
        let own = lists.filter(|one| one.cluster == *cluster && one.namespace == namespace);
        notes.extend(own.flat_map(|one| one.notes));
    }
    notes.retain(|note| {
        period.overlaps(note.first_at, note.last_at) && (!is_log || note.subject == service.name)
    });
    let is_own = |note: &Note| note.subject.contains(service.workload_name());
    notes.sort_by_key(|note| Reverse((is_own(note), note.last_at)));
    let lines = notes.iter().map(|note| {
        let (first, last) = (note.first_at.to_rfc3339(), note.last_at.to_rfc3339());
        let when = match note.count {
            1 => first,
            count => format!("{count} times from {first} to {last}"),
        };
        match kind {
            ActivityKind::Events => format!("{when}: {}: {}", note.subject, note.text),
            _ => format!("{when}: {}", note.text),
        }
    });
    Ok(lines.collect())
}
