//! Creates a Service or a ConfigMap again that someone has deleted.

use super::{Difference, Found};
use crate::Kind;
use crate::record::ConfigSources;
use crate::suspects::routing;
use picket_core::bounds::check_difference;
use picket_core::change::{ChangeType, ChangedObject, FieldPath, SAME_RELEASE_MS};
use picket_core::steps::{ObjectStep, Operation};
use serde_json::Value;

/// Tools wait for one object to go before they delete the next.
const UNINSTALL_MS: i64 = 60_000;
const PARTS: [&[&str]; 6] = [
    &["metadata", "labels"],
    &["metadata", "annotations"],
    &["spec"],
    &["data"],
    &["binaryData"],
    &["immutable"],
];

pub(super) fn step(difference: &Difference<'_>) -> Found {
    let (good, template) = (difference.good, difference.template);
    let is_used = match difference.kind {
        Kind::Service => routing::selects(&difference.earlier, template),
        _ => ConfigSources::read(&template["spec"])
            .config_maps
            .contains(&good.object.name),
    };
    let deletion = difference.past_steps().last().copied();
    let writes = difference.scope.writes;
    let is_suspected = writes.is_none_or(|all| deletion.is_some_and(|step| all.contains(&step)));
    if difference.object.is_some() || !is_used || !is_suspected {
        return Ok(None);
    }
    if good.is_from_git || deletion.is_some_and(|step| is_on_purpose(difference, step)) {
        let name = difference.name();
        return Err(format!(
            "{name} seems to be pruned or uninstalled; apply it from its source"
        ));
    }
    let mut earlier = difference.earlier.clone();
    if let Some(spec) = earlier.get_mut("spec").and_then(Value::as_object_mut) {
        // The address may belong to another Service by now.
        spec.retain(|key, value| key != "clusterIPs" && (key != "clusterIP" || value == "None"));
    }
    let paths = PARTS.into_iter().map(FieldPath::of_keys);
    let edits = paths
        .filter(|path| path.get(&earlier).is_some())
        .map(|path| difference.edit(&Value::Null, &earlier, path))
        .collect::<Result<Vec<_>, _>>()?;
    let created = super::applied(&Value::Null, &edits);
    check_difference(&good.object.kind, &Value::Null, &created).map_err(String::from)?;
    Ok(Some(ObjectStep {
        object: ChangedObject {
            uid: String::new(),
            ..good.object.clone()
        },
        operation: Operation::Create,
        edits,
        good_until: difference.good_until,
    }))
}

/// Returns true if the object went with a workload that has not come back, or during a Helm upgrade.
fn is_on_purpose(difference: &Difference<'_>, deletion: usize) -> bool {
    let past = difference.scope.past;
    let (deleted_at, namespace) = (past.change(deletion).at, &difference.good.object.namespace);
    // Helm sets this label on all its objects.
    let labels = &difference.earlier["metadata"]["labels"];
    let is_of_helm = labels["app.kubernetes.io/managed-by"] == "Helm";
    (0..past.len()).any(|step| {
        let (kind, change) = (past.kind(step), past.change(step));
        let apart_ms = change.at.since_ms(deleted_at).abs();
        let is_uninstalled = Kind::WORKLOADS.contains(&kind)
            && change.change_type == ChangeType::Deleted
            && past.neighbours(step).1.is_empty();
        change.object.namespace == *namespace
            && ((is_uninstalled && apart_ms <= UNINSTALL_MS)
                || (is_of_helm && change.is_by_helm() && apart_ms <= SAME_RELEASE_MS))
    })
}
