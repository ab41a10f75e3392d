//! Applies JSON patches and strategic merge patches, and the merge of server-side apply.

use serde_json::{Map, Value};

/// Returns the value as a map. Replaces a value of another type with an empty map.
fn ensure_map(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = Value::Object(Map::new());
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("made an object above"),
    }
}

/// Returns the key by which Kubernetes merges this list, or `None` if it replaces the list.
pub(super) fn merge_key(field: &str) -> Option<&'static str> {
    match field {
        "containers"
        | "initContainers"
        | "ephemeralContainers"
        | "env"
        | "volumes"
        | "imagePullSecrets" => Some("name"),
        "volumeMounts" => Some("mountPath"),
        "ports" => Some("containerPort"),
        "conditions" => Some("type"),
        "ownerReferences" => Some("uid"),
        _ => None,
    }
}

/// Applies a strategic merge patch. This simulator also uses it for server-side apply.
pub(super) fn strategic_merge_patch(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };
    if patch.get("$patch").and_then(Value::as_str) == Some("replace") {
        *target = Value::Object(
            patch
                .iter()
                .filter(|(key, _)| *key != "$patch")
                .map(|(k, v)| (k.clone(), v.clone()))
                .collect(),
        );
        return;
    }
    for (key, value) in patch.iter().filter(|(key, _)| {
        !key.starts_with("$patch")
            && !key.starts_with("$setElementOrder")
            && !key.starts_with("$retainKeys")
    }) {
        if value.is_null() {
            ensure_map(target).remove(key);
            continue;
        }
        let present = ensure_map(target).entry(key.clone()).or_insert(Value::Null);
        match (merge_key(key), present, value) {
            (Some(by), Value::Array(present), Value::Array(entries))
                if entries.iter().all(|e| e.get(by).is_some()) =>
            {
                merge_list(present, entries, by)
            }
            (_, present, value) => strategic_merge_patch(present, value),
        }
    }
    ensure_map(target);
}

fn merge_list(present: &mut Vec<Value>, entries: &[Value], by: &str) {
    for entry in entries {
        let at = present.iter().position(|p| p.get(by) == entry.get(by));
        let deletes = entry.get("$patch").and_then(Value::as_str) == Some("delete");
        match at {
            Some(at) if deletes => {
                present.remove(at);
            }
            Some(at) => strategic_merge_patch(&mut present[at], entry),
            None if deletes => {}
            None => {
                let mut made = Value::Null;
                strategic_merge_patch(&mut made, entry);
                present.push(made);
            }
        }
    }
}

/// Why a JSON patch was not applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PatchError {
    /// The patch is not a valid JSON patch (400).
    Malformed(String),
    /// A `test` operation failed or a path does not exist (422).
    DoesNotApply(String),
}

/// JSON patch (RFC 6902). Nothing is changed when any operation fails.
pub(super) fn json_patch(target: &mut Value, patch: &Value) -> Result<(), PatchError> {
    let operations: json_patch::Patch = serde_json::from_value(patch.clone())
        .map_err(|error| PatchError::Malformed(error.to_string()))?;
    json_patch::patch(target, &operations)
        .map_err(|error| PatchError::DoesNotApply(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn strategic_merges_containers_by_name() {
        let mut object = json!({"containers": [{"name": "a", "image": "1", "args": ["x", "y"]}, {"name": "b"}], "finalizers": ["f"]});
        strategic_merge_patch(
            &mut object,
            &json!({"containers": [{"name": "a", "image": "2", "args": ["z"]}, {"name": "b", "$patch": "delete"}, {"name": "c"}], "finalizers": ["g"]}),
        );
        assert_eq!(
            object,
            json!({"containers": [{"name": "a", "image": "2", "args": ["z"]}, {"name": "c"}], "finalizers": ["g"]})
        );
        json_patch::merge(
            &mut object,
            &json!({"containers": [{"name": "only"}], "finalizers": null}),
        );
        assert_eq!(object, json!({"containers": [{"name": "only"}]}));
    }

    #[test]
    fn json_patch_is_atomic() {
        let start = json!({"a": [1, 2], "b": {"c~d": 1}});
        let mut object = start.clone();
        let failing = json!([{"op": "add", "path": "/a/-", "value": 3}, {"op": "test", "path": "/b/c~0d", "value": 2}]);
        assert!(matches!(
            json_patch(&mut object, &failing),
            Err(PatchError::DoesNotApply(_))
        ));
        assert_eq!(object, start);
        let good = json!([
            {"op": "test", "path": "/b/c~0d", "value": 1}, {"op": "add", "path": "/a/0", "value": 0}, {"op": "remove", "path": "/a/2"},
            {"op": "replace", "path": "/a/1", "value": 9}, {"op": "copy", "from": "/a", "path": "/d"}, {"op": "move", "from": "/b", "path": "/e"},
        ]);
        json_patch(&mut object, &good).unwrap();
        assert_eq!(object, json!({"a": [0, 9], "d": [0, 9], "e": {"c~d": 1}}));
        for (bad, malformed) in [
            (json!({}), true),
            (json!([{"op": "fly", "path": ""}]), true),
            (json!([{"op": "remove", "path": "/x"}]), false),
        ] {
            let error = json_patch(&mut object, &bad).unwrap_err();
            assert_eq!(
                matches!(error, PatchError::Malformed(_)),
                malformed,
                "{bad}"
            );
        }
    }
}
