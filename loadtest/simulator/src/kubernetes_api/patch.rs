//! Implements JSON patch, merge patch, strategic merge patch and the merge of server-side apply.

use serde_json::{Map, Value};

/// JSON merge patch (RFC 7396).
pub(super) fn merge_patch(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };
    for (key, value) in patch {
        if value.is_null() {
            ensure_map(target).remove(key);
        } else {
            merge_patch(
                ensure_map(target).entry(key.clone()).or_insert(Value::Null),
                value,
            );
        }
    }
    ensure_map(target);
}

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
    let operations = patch
        .as_array()
        .ok_or_else(|| PatchError::Malformed("a JSON patch is a list of operations".into()))?;
    let mut made = target.clone();
    for (index, operation) in operations.iter().enumerate() {
        apply_operation(&mut made, operation).map_err(|error| match error {
            PatchError::Malformed(why) => {
                PatchError::Malformed(format!("operation {index}: {why}"))
            }
            PatchError::DoesNotApply(why) => {
                PatchError::DoesNotApply(format!("operation {index}: {why}"))
            }
        })?;
    }
    *target = made;
    Ok(())
}

fn apply_operation(target: &mut Value, operation: &Value) -> Result<(), PatchError> {
    let text = |key: &str| {
        operation
            .get(key)
            .and_then(Value::as_str)
            .ok_or_else(|| PatchError::Malformed(format!("`{key}` is missing")))
    };
    let value = || {
        operation
            .get("value")
            .cloned()
            .ok_or_else(|| PatchError::Malformed("`value` is missing".into()))
    };
    let path = text("path")?;
    let nowhere = |path: &str| PatchError::DoesNotApply(format!("{path} is missing"));
    match text("op")? {
        "add" => add_at_pointer(target, path, value()?).ok_or_else(|| nowhere(path)),
        "remove" => remove_at_pointer(target, path)
            .map(drop)
            .ok_or_else(|| nowhere(path)),
        "replace" => {
            let value = value()?;
            *target.pointer_mut(path).ok_or_else(|| nowhere(path))? = value;
            Ok(())
        }
        "move" => {
            let from = text("from")?;
            if path.starts_with(&format!("{from}/")) {
                return Err(PatchError::DoesNotApply(format!(
                    "{from} cannot move into itself"
                )));
            }
            let moved = remove_at_pointer(target, from).ok_or_else(|| nowhere(from))?;
            add_at_pointer(target, path, moved).ok_or_else(|| nowhere(path))
        }
        "copy" => {
            let from = text("from")?;
            let copied = target.pointer(from).cloned().ok_or_else(|| nowhere(from))?;
            add_at_pointer(target, path, copied).ok_or_else(|| nowhere(path))
        }
        "test" => {
            let wanted = value()?;
            let stored = target.pointer(path).ok_or_else(|| nowhere(path))?;
            if *stored == wanted {
                Ok(())
            } else {
                Err(PatchError::DoesNotApply(format!(
                    "testing value {path} failed"
                )))
            }
        }
        other => Err(PatchError::Malformed(format!(
            "unknown operation `{other}`"
        ))),
    }
}

fn parent_and_key<'a, 'p>(target: &'a mut Value, path: &'p str) -> Option<(&'a mut Value, String)> {
    let (parent, last): (&'p str, &'p str) = path.rsplit_once('/')?;
    Some((
        target.pointer_mut(parent)?,
        last.replace("~1", "/").replace("~0", "~"),
    ))
}

fn add_at_pointer(target: &mut Value, path: &str, value: Value) -> Option<()> {
    if path.is_empty() {
        *target = value;
        return Some(());
    }
    let (parent, key) = parent_and_key(target, path)?;
    match parent {
        Value::Object(map) => {
            map.insert(key, value);
        }
        Value::Array(list) if key == "-" => list.push(value),
        Value::Array(list) => {
            let at: usize = key.parse().ok().filter(|at| *at <= list.len())?;
            list.insert(at, value);
        }
        _ => return None,
    }
    Some(())
}

fn remove_at_pointer(target: &mut Value, path: &str) -> Option<Value> {
    let (parent, key) = parent_and_key(target, path)?;
    match parent {
        Value::Object(map) => map.remove(&key),
        Value::Array(list) => {
            let at: usize = key.parse().ok().filter(|at| *at < list.len())?;
            Some(list.remove(at))
        }
        _ => None,
    }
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
        merge_patch(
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
