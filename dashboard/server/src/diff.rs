//! Describes an action as a table of old and new values. They come from the edits that it names, from
//! its receipt, or from the fields that the executors would set in what is known of its target.

use crate::entry_view::receipt_of_report;
use crate::wire::Change;
use picket_core::action::{Action, Remediation};
use picket_core::action_query::ActionReview;
use picket_core::change::{FieldChange, PathStep, WayBack};
use picket_core::coordination::LedgerEntry;
use picket_core::effects::{Isolates, Replicas};
use picket_core::incident_record::IncidentRecord;
use picket_core::kinds::{Fields, Target, values_at};
use picket_core::ledger::EntryState;
use picket_core::masking::TEMPLATE;
use picket_core::outcome::Receipt;
use picket_core::ports::Readings;
use picket_core::proposal::Work;
use picket_core::quantity::format_bytes;
use picket_core::requests::Requested;
use picket_core::words::{FieldDiff, ObjectDiff, describe_repair};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The ends of JSON pointers, and their names. Other fields of a pod go by their keys.
const NAMES: [(&str, &str); 10] = [
    ("/spec/resources/limits/memory", "pod's memory limit"),
    ("/spec/resources/requests/memory", "pod's memory request"),
    ("/limits/memory", "memory limit"),
    ("/requests/memory", "memory request"),
    ("/requests/cpu", "CPU request"),
    ("/replicas", "replicas"),
    ("/minReplicas", "least replicas"),
    ("/maxReplicas", "most replicas"),
    ("/storage", "volume size"),
    ("/image", "image"),
];
const POD: &str = "/spec/template/spec/";

/// `present` is what the observer reads now, and `record` the entry's incident.
pub fn describe_change(
    entry: &LedgerEntry,
    present: Option<&Readings>,
    record: Option<&IncidentRecord>,
) -> Vec<Change> {
    let (action, is_undo) = (entry.work.action(), entry.parent.is_some());
    // Once the action has begun, the present value is no longer the one before it.
    let is_ahead = !is_undo
        && matches!(
            entry.state,
            EntryState::AwaitingApproval
                | EntryState::Queued
                | EntryState::Approved
                | EntryState::Permitted
        );
    let objects = ObjectDiff::of_entry(entry);
    if !objects.is_empty() {
        return object_rows(objects, is_undo, is_ahead && action.replaces_pods());
    }
    let mut fields = receipt_of(entry).map(written_fields).unwrap_or_default();
    if fields.is_empty() {
        let recorded = record.and_then(|record| readings_in(record, action));
        if let Some(known) = present.filter(|_| is_ahead).or(recorded.as_ref()) {
            fields = planned_fields(action, known);
        }
    }
    let mut rows = with_effects(action, fields, is_ahead);
    if is_undo {
        for row in rows.iter_mut().filter(|row| **row != rollout_row()) {
            std::mem::swap(&mut row.before, &mut row.after);
        }
    }
    rows
}

/// Describes an action that a person considers.
pub fn describe_reviewed(review: &ActionReview) -> Vec<Change> {
    let action = &review.action;
    let objects = ObjectDiff::of_action(action);
    if !objects.is_empty() {
        // The review lists the effects of each object beside the table.
        return object_rows(objects, false, false);
    }
    let fields = review.changes.iter().map(FieldDiff::of);
    with_effects(action, fields.collect(), true)
}

/// Describes a recorded change of a field. An absent value is empty.
pub fn describe_field(field: &FieldChange) -> Change {
    to_change(FieldDiff::of(field))
}

fn to_change(diff: FieldDiff) -> Change {
    Change {
        field: diff.field,
        before: diff.before,
        after: diff.after,
    }
}

fn row(field: &str, before: &str, after: &str) -> Change {
    Change {
        field: field.to_owned(),
        before: before.to_owned(),
        after: after.to_owned(),
    }
}

fn rollout_row() -> Change {
    row("pods", "running", "replaced by a rollout")
}

fn object_rows(objects: Vec<ObjectDiff>, is_undo: bool, shows_rollout: bool) -> Vec<Change> {
    let mut rows = Vec::new();
    for diff in objects {
        if diff.is_created {
            let [before, after] = if is_undo {
                ["exists", ""]
            } else {
                ["", "exists"]
            };
            rows.push(row(&diff.object, before, after));
        }
        for mut field in diff.fields {
            field.field = format!("{} › {}", diff.object, field.field);
            rows.push(to_change(field));
        }
    }
    rows.extend(shows_rollout.then(rollout_row));
    rows
}

/// Adds the rollout. An action without known fields is shown by its effects, or else by its own
/// description.
fn with_effects(action: &Action, fields: Vec<FieldDiff>, is_ahead: bool) -> Vec<Change> {
    let (effects, objects) = (action.effects(), action.objects());
    if !fields.is_empty() {
        // The page reverses the rows of an applied action to show its undo, which replaces pods too.
        let rollout = (effects.replaces_pods && is_ahead).then(rollout_row);
        return fields.into_iter().map(to_change).chain(rollout).collect();
    }
    let names: Vec<_> = objects
        .iter()
        .map(|object| format!("{} {}", object.kind, object.name))
        .collect();
    let name = names.join(", ");
    vec![match (effects.replicas, effects.isolates) {
        _ if effects.replaces_pods => rollout_row(),
        (Replicas::Exactly { from, to }, _) => row("replicas", &from.to_string(), &to.to_string()),
        (_, Isolates::OnePod) => row(&name, "serving", "quarantined, and replaced"),
        (_, Isolates::AllPods) => row(
            "network traffic",
            "allowed",
            "blocked, unless a policy allows it",
        ),
        _ => row(&name, "as before", &describe_repair(action, None)),
    }]
}

/// Returns what the actuator or a pull request changes. For an undo, that is its parent's change.
fn receipt_of(entry: &LedgerEntry) -> Option<&Receipt> {
    match &entry.work {
        Work::Undo { receipt, .. } => Some(receipt),
        Work::Do { .. } => {
            let written = entry.report.as_ref().and_then(receipt_of_report);
            written.or(entry.pull_request().map(|request| &request.receipt))
        }
    }
}

fn written_fields(receipt: &Receipt) -> Vec<FieldDiff> {
    let [old, new] = receipt.shown_fields();
    match old.get(TEMPLATE).zip(new.get(TEMPLATE)) {
        Some((old, new)) => {
            let fields = picket_inventory::template_changes(old, new);
            fields.iter().map(FieldDiff::of).collect()
        }
        None => differences(&old, &new, ""),
    }
}

fn planned_fields(action: &Action, now: &Readings) -> Vec<FieldDiff> {
    // A rollback takes its values from another object.
    if let Remediation::Rollback { to_revision } = action.remediation {
        let fields = now.circumstances.history.rollback_changes(to_revision);
        return fields.into_iter().flatten().map(FieldDiff::of).collect();
    }
    let object = &known_target(action, now);
    let is_manifest = false;
    let new = action.remediation.fields(Target {
        object,
        is_manifest,
    });
    let new = new.unwrap_or_default();
    differences(&values_at(object, new.keys()), &new, "not known")
}

/// Returns the fields that differ and have a name. `missing` stands for an old value that is null.
fn differences(old: &Fields, new: &Fields, missing: &str) -> Vec<FieldDiff> {
    let text = |value: Option<&Value>, missing: &str| match value {
        None | Some(Value::Null) => missing.to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    };
    let changed = new.keys().filter(|at| old.get(*at) != new.get(*at));
    let diffs = changed.filter_map(|at| {
        Some(FieldDiff {
            field: field_name(at, new)?,
            before: text(old.get(at), missing),
            after: text(new.get(at), ""),
        })
    });
    diffs.collect()
}

/// Writes, for example, `memory limit of app`. Returns `None` for Picket's own marks.
fn field_name(pointer: &str, fields: &Fields) -> Option<String> {
    let container = fields.iter().find_map(|(at, name)| {
        let below = pointer.strip_prefix(at.strip_suffix("/name")?)?;
        Some((below.strip_prefix('/')?, name.as_str()?))
    });
    let name = match NAMES.iter().find(|(end, _)| pointer.ends_with(end)) {
        Some((_, name)) => (*name).to_owned(),
        None => {
            let keys = pointer.strip_prefix(POD)?;
            container.map_or(keys, |(below, _)| below).replace('/', ".")
        }
    };
    Some(match container {
        Some((_, container)) => format!("{name} of {container}"),
        None => name,
    })
}

/// Builds one object with what the readings say of the workload, its autoscaler and the volume claim
/// that the action names. Their fields do not overlap.
fn known_target(action: &Action, now: &Readings) -> Value {
    let main = now.container.as_deref().unwrap_or_default();
    let (cpu, memory) = (Requested::Cpu, Requested::Memory);
    let mut containers = BTreeMap::<String, Value>::new();
    let mut set = |name: &str, list: &str, resource: Requested, units: Option<f64>| {
        let container = containers.entry(name.to_owned());
        let container = container.or_insert_with(|| json!({"name": name}));
        if let Some(units) = units {
            let amount = resource.format(resource.amount(units));
            container["resources"][list][resource.key()] = amount.into();
        }
    };
    set(main, "limits", memory, now.memory_limit_bytes);
    set(main, "requests", memory, now.memory_request_bytes);
    set(main, "requests", cpu, now.cpu_request_cores);
    for listed in &now.containers {
        set(&listed.name, "limits", memory, listed.memory_limit_bytes);
    }
    for request in &now.requests {
        let units = request.amount as f64 / request.resource.per_unit();
        set(
            &request.container,
            "requests",
            request.resource,
            Some(units),
        );
    }
    let expanded = action.effects().expanded_claim;
    let mut volumes = now.volumes.iter();
    let volume = volumes.find(|(claim, ..)| expanded.as_ref() == Some(claim));
    let size = volume.map(|(_, bytes, ..)| format_bytes(*bytes as u64));
    let containers: Vec<_> = containers.into_values().collect();
    json!({"spec": {
        "replicas": now.replicas_desired,
        "minReplicas": now.autoscaler.as_ref().map(|autoscaler| autoscaler.min),
        "maxReplicas": now.autoscaler.as_ref().map(|autoscaler| autoscaler.max),
        "resources": {"requests": {"storage": size}},
        "template": {"spec": {"containers": containers}},
    }})
}

/// Returns what an incident has recorded of the values that its own repair replaces.
fn readings_in(record: &IncidentRecord, action: &Action) -> Option<Readings> {
    if record.diagnosis.as_ref()?.verdict.remedy()?.1 != action {
        return None;
    }
    let (details, mut known) = (record.details(), Readings::default());
    let api = details.api.as_deref();
    let api = api.filter(|_| record.incident.service == action.service);
    let reported = api.and_then(|api| api.pods.as_ref()?.reached_limit_bytes);
    known.memory_limit_bytes = reported.or(details.reached_limit_bytes);
    let resized = action.remediation.resized_containers();
    known.container = resized.first().map(|name| (*name).to_owned());
    let one_back = details
        .previous_revision
        .or_else(|| Some(details.release.as_ref()?.revision? - 1));
    let releases = record.suspects.iter().filter(|suspect| {
        suspect.workload == action.service && suspect.way_back == WayBack::OwnRemedy
    });
    let release = releases.max_by_key(|suspect| suspect.change.at);
    if let Some((revision, release)) = one_back.zip(release) {
        let mut fields = release.change.fields.clone();
        let template = PathStep::Key("template".to_owned());
        fields.retain(|field| field.path.0.contains(&template));
        for field in &mut fields {
            std::mem::swap(&mut field.before, &mut field.after);
        }
        known.circumstances.history.rollbacks = vec![(revision, fields)];
    }
    Some(known)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry_view::changed_fields;

    #[test]
    fn shows_what_a_rollback_changed_but_no_value_of_any_receipt() {
        let fields = |version: u32| {
            let env = json!([{"name": "DB", "value": format!("k7Qz{version}")}, {"name": "SAME", "value": "k7Qz"}]);
            let container = json!({"env": env, "name": "api", "image": format!("api:{version}")});
            let template = json!({"spec": {"containers": [container]}});
            [(TEMPLATE.to_owned(), template)].into()
        };
        let earlier = Receipt {
            before: fields(2),
            after: fields(1),
            ..Receipt::default()
        };
        for receipt in [earlier.clone(), earlier.masked()] {
            let line =
                |change: &Change| format!("{} {} {}", change.field, change.before, change.after);
            let lines: Vec<_> = written_fields(&receipt)
                .into_iter()
                .map(to_change)
                .map(|change| line(&change))
                .collect();
            let expected = [
                "api › image api:2 api:1",
                "api › env › DB (hidden) (changed)",
            ];
            assert_eq!(lines, expected);
            let written: String = changed_fields(&receipt).iter().map(line).collect();
            assert!(written.starts_with(TEMPLATE) && !written.contains("k7Qz"));
        }
    }

    #[test]
    fn shows_any_kind_of_action_before_it_runs() {
        let now = Readings {
            container: Some("app".to_owned()),
            cpu_request_cores: Some(0.5),
            replicas_desired: Some(3),
            volumes: vec![("data".to_owned(), f64::from(1 << 30), 0.0, 0.0)],
            ..Readings::default()
        };
        let pods = "pods: running > replaced by a rollout";
        let change = json!({"container": "app", "resource": "cpu", "from": 500, "to": 250});
        for (remediation, expected) in [
            (json!({"kind": "rollout_restart"}), vec![pods]),
            (
                json!({"kind": "scale", "replicas": 5, "from": 3}),
                vec!["replicas: 3 > 5"],
            ),
            (
                json!({"kind": "expand_volume", "claim": "data", "size_bytes": 2_u64 << 30}),
                vec!["volume size: 1Gi > 2Gi"],
            ),
            (
                json!({"kind": "set_requests", "changes": [change]}),
                vec!["CPU request of app: 500m > 250m", pods],
            ),
            (
                json!({"kind": "harden", "changes": [{"set": "not_privileged", "container": "app"}]}),
                vec!["securityContext.privileged of app: not known > false", pods],
            ),
            (
                json!({"kind": "quarantine_pod", "pod": "cart-1"}),
                vec!["Pod cart-1: serving > quarantined, and replaced"],
            ),
            (
                json!({"kind": "expand_volume", "claim": "logs", "size_bytes": 2_u64 << 30}),
                vec!["PersistentVolumeClaim logs: as before > Expand volume logs to 2 GiB"],
            ),
        ] {
            let action = Action {
                service: picket_core::ids::ServiceId::new("east", "shop", "cart"),
                remediation: serde_json::from_value(remediation).unwrap(),
            };
            let rows = with_effects(&action, planned_fields(&action, &now), true);
            let line = |row: &Change| format!("{}: {} > {}", row.field, row.before, row.after);
            assert_eq!(rows.iter().map(line).collect::<Vec<_>>(), expected);
        }
    }
}
