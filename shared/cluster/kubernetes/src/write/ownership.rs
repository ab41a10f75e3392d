//! Gives up the ownership of fields that Picket has written (Kubernetes documentation, "Server-Side
//! Apply", "Field Management").
//!
//! Otherwise a field that Picket changed would cause a conflict for every client that applies it
//! later: `kubectl apply --server-side`, Helm 4, Flux. Picket therefore owns only its annotations.
//! It does not apply an empty manifest for this, because that would delete the fields that only
//! Picket owns.

use super::executor::resource_version;
use crate::client::api::FIELD_MANAGER;
use crate::client::objects::{Kind, VersionedStore, WriteMode};
use picket_core::outcome::ObjectRef;
use picket_core::ports::PortError;
use serde_json::{Map, Value, json};

/// The maximum number of attempts if a controller updates the object's status at the same time.
const ATTEMPTS_MAX: usize = 6;
/// The prefix of the annotations that Picket keeps.
const OWN_ANNOTATION_PREFIX: &str = "f:picket.dev/";

/// Gives up the ownership of the fields that were just written. Returns the current object.
///
/// This changes no field, so it is not part of the action. It may read the object again, and the
/// action has landed even if this fails.
pub(crate) async fn release_field_ownership<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
    made: Value,
) -> Value {
    if matches!(
        Kind::from_name(&at.kind),
        Some(Kind::NetworkPolicy | Kind::ClusterNetworkPolicy | Kind::Pod)
    ) {
        return made; // These objects have no manifest to patch.
    }
    let mut existing = made;
    for attempt in 1..=ATTEMPTS_MAX {
        let Some(patch) = ownership_release_patch(&existing) else {
            return existing;
        };
        match objects.patch(at, &patch, WriteMode::Commit).await {
            Ok(object) => return object,
            Err(PortError::Conflict { .. }) => {
                objects.pause(attempt).await;
                match objects.get(at).await {
                    Ok(object) => existing = object,
                    Err(_) => return existing,
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot release ownership of the written fields");
                return existing;
            }
        }
    }
    existing
}

/// Returns the patch after which Picket owns only its annotations, or `None` if Picket owns nothing
/// else.
fn ownership_release_patch(object: &Value) -> Option<Value> {
    let entries = object.pointer("/metadata/managedFields")?.as_array()?;
    let kept: Vec<Value> = entries
        .iter()
        .filter_map(reduce_to_own_annotations)
        .collect();
    (kept != *entries).then(
        || json!({"metadata": {"resourceVersion": resource_version(Some(object)), "managedFields": kept}}),
    )
}

fn reduce_to_own_annotations(entry: &Value) -> Option<Value> {
    if entry["manager"] != FIELD_MANAGER || entry.get("subresource").is_some_and(|sub| sub != "") {
        return Some(entry.clone());
    }
    let annotations = entry
        .pointer("/fieldsV1/f:metadata/f:annotations")
        .and_then(Value::as_object);
    let own: Map<String, Value> = annotations
        .into_iter()
        .flatten()
        .filter(|(name, _)| name.starts_with(OWN_ANNOTATION_PREFIX))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    let mut entry = entry.clone();
    entry["fieldsV1"] = json!({"f:metadata": { "f:annotations": own }});
    (!entry["fieldsV1"]["f:metadata"]["f:annotations"]
        .as_object()?
        .is_empty())
    .then_some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_only_own_annotations() {
        let others = json!({"manager": "helm", "operation": "Apply", "fieldsV1": {"f:spec": {"f:replicas": {}}}});
        let pickets =
            |fields: Value| json!({"manager": "picket", "operation": "Update", "fieldsV1": fields});
        let object = |fields: Value| json!({"metadata": {"resourceVersion": "7", "managedFields": [others, pickets(fields)]}});
        let written = object(
            json!({"f:metadata": {"f:annotations": {".": {}, "f:kubernetes.io/change-cause": {}, "f:picket.dev/action-id": {}}},
            "f:spec": {"f:template": {}}}),
        );
        let kept = json!({"f:metadata": {"f:annotations": {"f:picket.dev/action-id": {}}}});
        assert_eq!(
            ownership_release_patch(&written).unwrap(),
            object(kept.clone())
        );
        assert_eq!(
            ownership_release_patch(&object(kept)),
            None,
            "no patch is needed if Picket owns only its own annotations"
        );
        assert_eq!(ownership_release_patch(&json!({"metadata": {}})), None);
    }
}
