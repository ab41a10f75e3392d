//! Describes an action as a change from the present value to the new one.

use crate::entry_view::{changed_fields, receipt_of_report};
use crate::wire::Change;
use picket_core::action::{Action, Remediation};
use picket_core::change::{
    FieldChange, FieldValue, HIDDEN_VALUE, PathStep, WayBack, without_hashes,
};
use picket_core::coordination::LedgerEntry;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::masking::TEMPLATE;
use picket_core::outcome::Receipt;
use picket_core::ports::Readings;
use picket_core::proposal::Work;
use picket_core::quantity::{format_bytes, format_millicores};
use serde_json::Value;

/// The ends of the JSON pointers in a receipt, and their names.
const FIELDS: [(&str, &str); 10] = [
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
const UNKNOWN: &str = "not known";

/// Returns what the actuator or a pull request changes.
fn receipt_of(entry: &LedgerEntry) -> Option<&Receipt> {
    let written = entry.report.as_ref().and_then(receipt_of_report);
    written.or(entry.pull_request().map(|one| &one.receipt))
}

/// Returns the values that an action replaces, if the incident's diagnosis is about that action.
fn readings_in(record: &IncidentRecord, action: &Action) -> Option<Readings> {
    if record.diagnosis.as_ref()?.verdict.remedy()?.1 != action {
        return None;
    }
    let (details, mut known) = (record.details(), Readings::default());
    let one_back = details
        .previous_revision
        .or_else(|| Some(details.release.as_ref()?.revision? - 1));
    match &action.remediation {
        Remediation::SetMemoryLimit { container, .. } => {
            let api = details
                .api
                .as_deref()
                .filter(|_| record.incident.service == action.service);
            let reported = api.and_then(|api| api.pods.as_ref()?.reached_limit_bytes);
            known.memory_limit_bytes = reported.or(details.reached_limit_bytes);
            known.container = Some(container.clone());
        }
        Remediation::Rollback { to_revision } if Some(*to_revision) == one_back => {
            let own = record
                .suspects
                .iter()
                .filter(|one| one.workload == action.service && one.way_back == WayBack::OwnRemedy);
            let mut fields = own.max_by_key(|one| one.change.at)?.change.fields.clone();
            let template = PathStep::Key("template".to_owned());
            fields.retain(|field| field.path.0.contains(&template));
            for field in &mut fields {
                std::mem::swap(&mut field.before, &mut field.after);
            }
            known.circumstances.history.rollbacks = vec![(*to_revision, fields)];
        }
        _ => {}
    }
    Some(known)
}

/// `present` is what the observer reads now, and `record` the entry's incident.
pub fn describe_change(
    entry: &LedgerEntry,
    present: Option<&Readings>,
    record: Option<&IncidentRecord>,
) -> Vec<Change> {
    let written = receipt_of(entry).map(changed_fields).unwrap_or_default();
    let named = written.iter().filter_map(|change| {
        let (_, name) = FIELDS
            .iter()
            .find(|(end, _)| change.field.ends_with(*end))?;
        Some(Change {
            field: (*name).to_owned(),
            ..change.clone()
        })
    });
    let named: Vec<_> = named
        .filter(|change| change.before != change.after)
        .collect();
    // A receipt's fields do not say which container they belong to, and a revert has all values.
    let remediation = &entry.work.action().remediation;
    if !named.is_empty()
        && remediation.request_changes().is_empty()
        && remediation.revert().is_none()
    {
        return named;
    }
    // Once the action has begun, the present value is no longer the one before it.
    let is_ahead = matches!(
        entry.state,
        EntryState::AwaitingApproval
            | EntryState::Queued
            | EntryState::Approved
            | EntryState::Permitted
    );
    let recorded = record.and_then(|record| readings_in(record, entry.work.action()));
    let (recorded, is_undo) = (recorded.unwrap_or_default(), entry.parent.is_some());
    let present = present
        .filter(|_| is_ahead && !is_undo)
        .unwrap_or(&recorded);
    let mut changes = replaced_template(entry).unwrap_or_else(|| plan(remediation, present));
    if is_undo {
        for change in &mut changes {
            std::mem::swap(&mut change.before, &mut change.after);
        }
    }
    changes
}

/// Describes what a rollback has changed. For an undo, that is its parent's change.
fn replaced_template(entry: &LedgerEntry) -> Option<Vec<Change>> {
    template_diff(match &entry.work {
        Work::Undo { receipt, .. } => receipt,
        Work::Do { .. } => receipt_of(entry)?,
    })
}

fn template_diff(receipt: &Receipt) -> Option<Vec<Change>> {
    let [old, new] = receipt.shown_fields();
    let fields = picket_inventory::template_changes(old.get(TEMPLATE)?, new.get(TEMPLATE)?);
    (!fields.is_empty()).then(|| fields.iter().map(describe_field).collect())
}

/// Describes a recorded change of a field. An absent value is empty.
pub fn describe_field(field: &FieldChange) -> Change {
    let text = |value: &FieldValue| match value.parsed() {
        None => String::new(),
        // A text that could be another value keeps its quotes, since "80" differs from 80.
        Some(Value::String(text))
            if !text.is_empty() && serde_json::from_str::<Value>(&text).is_err() =>
        {
            without_hashes(&text)
        }
        Some(other) => without_hashes(&format!("{other:#}")),
    };
    let (before, mut after) = (text(&field.before), text(&field.after));
    if after == before && after == HIDDEN_VALUE {
        "(changed)".clone_into(&mut after);
    }
    Change {
        field: field_name(&field.path.0),
        before,
        after,
    }
}

/// Leaves out the levels that every workload has, as in `api › env › DB`.
fn field_name(path: &[PathStep]) -> String {
    const USUAL_LEVELS: [&str; 6] = [
        "spec",
        "template",
        "jobTemplate",
        "metadata",
        "containers",
        "value",
    ];
    let names = path.iter().filter_map(|step| match step {
        PathStep::Key(key) if path.len() > 1 && USUAL_LEVELS.contains(&key.as_str()) => None,
        PathStep::Key(name) | PathStep::Item { value: name, .. } => Some(name.as_str()),
    });
    names.collect::<Vec<_>>().join(" › ")
}

pub fn plan(remediation: &Remediation, now: &Readings) -> Vec<Change> {
    let change = |field: &str, before: Option<String>, after: String| Change {
        field: field.to_owned(),
        before: before.unwrap_or_else(|| UNKNOWN.to_owned()),
        after,
    };
    let state = |field: &str, before: &str, after: &str| {
        vec![change(field, Some(before.to_owned()), after.to_owned())]
    };
    let bytes = |value: Option<f64>| value.map(|bytes| format_bytes(bytes as u64));
    // The readings describe the main container, unless they list the container by name.
    let of_main = |container: &str, value: Option<f64>| {
        value.filter(|_| now.container.as_deref() == Some(container))
    };
    let limit = |container: &str| {
        let listed = now.containers.iter().find(|one| one.name == container);
        let listed = listed.and_then(|one| one.memory_limit_bytes);
        bytes(listed.or(of_main(container, now.memory_limit_bytes)))
    };
    match remediation {
        Remediation::RolloutRestart => state("pods", "running", "replaced by a rollout"),
        Remediation::Rollback { to_revision } => {
            if let Some(fields) = now.circumstances.history.rollback_changes(*to_revision) {
                return fields.iter().map(describe_field).collect();
            }
            let earlier = format!("an earlier release (revision {to_revision})");
            state("pod template", "the latest release", &earlier)
        }
        Remediation::Scale { replicas, from } => {
            let current = now.replicas_desired.unwrap_or(*from);
            vec![change(
                "replicas",
                Some(current.to_string()),
                replicas.to_string(),
            )]
        }
        Remediation::SetMemoryLimit {
            container,
            limit_bytes,
        } => {
            vec![change(
                "memory limit",
                limit(container),
                format_bytes(*limit_bytes),
            )]
        }
        Remediation::SetResources {
            container,
            cpu_request_millicores,
            memory_bytes,
        } => {
            let cores = of_main(container, now.cpu_request_cores);
            let cpu = cores.map(|cores| format_millicores((cores * 1000.0).round() as u64));
            let request = bytes(of_main(container, now.memory_request_bytes));
            vec![
                change(
                    "CPU request",
                    cpu,
                    format_millicores(*cpu_request_millicores),
                ),
                change("memory request", request, format_bytes(*memory_bytes)),
                change(
                    "memory limit",
                    limit(container),
                    format_bytes(*memory_bytes),
                ),
            ]
        }
        Remediation::SetRequests { changes } => changes
            .iter()
            .map(|one| {
                let field = format!("{} request of {}", one.resource, one.container);
                let [from, to] = [one.from, one.to].map(|amount| one.resource.format(amount));
                change(&field, Some(from), to)
            })
            .collect(),
        Remediation::ExpandVolume { claim, size_bytes } => {
            let volume = now.volumes.iter().find(|volume| volume.0 == *claim);
            let size = bytes(volume.map(|volume| volume.1));
            vec![change(
                &format!("size of {claim}"),
                size,
                format_bytes(*size_bytes),
            )]
        }
        Remediation::RenewCertificate { secret } => {
            state(&format!("certificate {secret}"), "present", "newly issued")
        }
        Remediation::Quarantine => state(
            "network traffic",
            "allowed",
            "blocked, unless a policy allows it",
        ),
        Remediation::DenyTraffic { cluster_wide } => {
            let kind = if *cluster_wide {
                "ClusterNetworkPolicy"
            } else {
                "NetworkPolicy"
            };
            state(kind, "none", "denies the traffic of quarantined pods")
        }
        Remediation::QuarantinePod { pod } => state(
            &format!("pod {pod}"),
            "serving",
            "quarantined, and replaced",
        ),
        Remediation::Harden { changes } => changes
            .iter()
            .map(|one| change(&one.field(), None, one.value().to_string()))
            .collect(),
        Remediation::RevertChange { revert } => {
            let fields = revert.fields.iter().map(describe_field);
            let mut changes: Vec<_> = fields
                .map(|made| change(&made.field, Some(made.after), made.before))
                .collect();
            if revert.needs_restart {
                changes.extend(plan(&Remediation::RolloutRestart, now));
            }
            changes
        }
        Remediation::SetReplicaBounds {
            min, max, from_max, ..
        } => {
            let least = now.autoscaler.as_ref().map(|known| known.min.to_string());
            vec![
                change("least replicas", least, min.to_string()),
                change("most replicas", Some(from_max.to_string()), max.to_string()),
            ]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
            let lines: Vec<_> = template_diff(&receipt).unwrap().iter().map(line).collect();
            let expected = [
                "api › image api:2 api:1",
                "api › env › DB (hidden) (changed)",
            ];
            assert_eq!(lines, expected);
            let written: String = changed_fields(&receipt).iter().map(line).collect();
            assert!(written.starts_with(TEMPLATE) && !written.contains("k7Qz"));
        }
    }
}
