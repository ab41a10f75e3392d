//! Tracks field ownership in `metadata.managedFields` (Kubernetes, "Server-Side Apply"). An apply
//! that changes another manager's field is a conflict unless it is forced.

use super::patch::merge_key;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The path of a field in `fieldsV1` notation: `f:spec`, `k:{"name":"cart"}`.
type FieldPath = Vec<String>;

/// The field manager and operation of a write.
#[derive(Copy, Clone)]
pub(super) struct FieldWriter<'a> {
    pub manager: &'a str,
    pub operation: Operation,
}

#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Operation {
    Apply { force: bool },
    Update,
}

impl Operation {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Apply { .. } => "Apply",
            Self::Update => "Update",
        }
    }
}

const UNMANAGED_METADATA: [&str; 7] = [
    "name",
    "namespace",
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "managedFields",
];

/// The fields of an object with their values.
fn field_values(object: &Value) -> BTreeMap<FieldPath, Value> {
    let mut found = BTreeMap::new();
    let Value::Object(map) = object else {
        return found;
    };
    for (key, value) in map
        .iter()
        .filter(|(key, _)| !matches!(key.as_str(), "apiVersion" | "kind" | "status"))
    {
        match value {
            Value::Object(metadata) if key == "metadata" => {
                for (key, value) in metadata
                    .iter()
                    .filter(|(key, _)| !UNMANAGED_METADATA.contains(&key.as_str()))
                {
                    collect_field(vec!["f:metadata".to_owned()], key, value, &mut found);
                }
            }
            value => collect_field(Vec::new(), key, value, &mut found),
        }
    }
    found
}

fn collect_field(
    mut at: FieldPath,
    key: &str,
    value: &Value,
    found: &mut BTreeMap<FieldPath, Value>,
) {
    at.push(format!("f:{key}"));
    collect_children(at, key, value, found);
}

fn collect_children(
    at: FieldPath,
    key: &str,
    value: &Value,
    found: &mut BTreeMap<FieldPath, Value>,
) {
    match (value, merge_key(key)) {
        (Value::Object(map), _) if !map.is_empty() => map
            .iter()
            .for_each(|(key, value)| collect_field(at.clone(), key, value, found)),
        (Value::Array(entries), Some(by))
            if !entries.is_empty() && entries.iter().all(|entry| entry.get(by).is_some()) =>
        {
            for entry in entries {
                let mut at = at.clone();
                at.push(format!("k:{}", json!({ by: entry[by] })));
                collect_children(at, "", entry, found);
            }
        }
        _ => drop(found.insert(at, value.clone())),
    }
}

/// Returns the owned fields by manager and operation.
fn fields_by_owner(object: &Value) -> BTreeMap<(String, String), BTreeSet<FieldPath>> {
    let entries = object["metadata"]["managedFields"]
        .as_array()
        .into_iter()
        .flatten();
    let text = |entry: &Value, key: &str| entry[key].as_str().unwrap_or_default().to_owned();
    let mut owners = BTreeMap::new();
    for entry in entries {
        let mut paths = BTreeSet::new();
        collect_paths(&entry["fieldsV1"], &mut Vec::new(), &mut paths);
        owners.insert((text(entry, "manager"), text(entry, "operation")), paths);
    }
    owners
}

fn collect_paths(node: &Value, at: &mut FieldPath, paths: &mut BTreeSet<FieldPath>) {
    match node.as_object() {
        Some(map) if !map.is_empty() => {
            for (step, node) in map {
                at.push(step.clone());
                collect_paths(node, at, paths);
                at.pop();
            }
        }
        _ => drop(paths.insert(at.clone())),
    }
}

fn to_fields_v1(paths: &BTreeSet<FieldPath>) -> Value {
    let mut root = Value::Object(Map::new());
    for path in paths {
        let mut node = &mut root;
        for step in path {
            node = &mut node[step.as_str()];
            if !node.is_object() {
                *node = Value::Object(Map::new());
            }
        }
    }
    root
}

/// Updates the `managedFields` of `new`, which replaces `old`. For an apply, `applied` is the
/// request body.
///
/// # Errors
/// Returns the manager and path of every field that conflicts with `applied`.
pub(super) fn update_owners(
    writer: FieldWriter<'_>,
    old: Option<&Value>,
    new: &mut Value,
    applied: Option<&Value>,
) -> Result<(), Vec<(String, String)>> {
    let (before, after) = (old.map(field_values).unwrap_or_default(), field_values(new));
    // `managedFields` in the request take precedence, so that a manager can give up ownership.
    // Without them, the old owners remain.
    let requested = fields_by_owner(new);
    let mut owners = if requested.is_empty() {
        old.map(fields_by_owner).unwrap_or_default()
    } else {
        requested
    };
    let me = (
        writer.manager.to_owned(),
        writer.operation.as_str().to_owned(),
    );
    let changed: BTreeSet<FieldPath> = after
        .iter()
        .filter(|(path, value)| before.get(*path) != Some(*value))
        .map(|(path, _)| path.clone())
        .collect();
    if let (Operation::Apply { force: false }, Some(applied)) = (writer.operation, applied) {
        let contested = field_values(applied)
            .into_keys()
            .filter(|path| changed.contains(path));
        let conflicts = contested.filter_map(|path| {
            let owner = owners
                .iter()
                .find(|(who, paths)| who.0 != me.0 && paths.contains(&path))?
                .0;
            Some((
                owner.0.clone(),
                path.iter()
                    .map(|step| step.replacen("f:", ".", 1))
                    .collect(),
            ))
        });
        let conflicts: Vec<_> = conflicts.collect();
        if !conflicts.is_empty() {
            return Err(conflicts);
        }
    }
    let mine = applied.map_or_else(
        || changed.clone(),
        |applied| field_values(applied).into_keys().collect(),
    );
    for (who, paths) in &mut owners {
        paths.retain(|path| after.contains_key(path) && (*who == me || !changed.contains(path)));
    }
    match (writer.operation, owners.entry(me)) {
        (Operation::Apply { .. }, entry) => drop(entry.insert_entry(mine)),
        (Operation::Update, entry) => entry.or_default().extend(mine),
    }
    let version = new["apiVersion"].clone();
    let entries = owners.iter().filter(|(_, paths)| !paths.is_empty()).map(|((manager, operation), paths)| {
        json!({"manager": manager, "operation": operation, "apiVersion": version, "fieldsType": "FieldsV1", "fieldsV1": to_fields_v1(paths)})
    });
    new["metadata"]["managedFields"] = entries.collect();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_paths_round_trip() {
        let object = json!({"kind": "Deployment", "metadata": {"name": "cart", "annotations": {"a.b/c": "1"}},
            "spec": {"replicas": 3, "template": {"spec": {"containers": [{"name": "cart", "args": ["x"]}]}}}});
        let paths: BTreeSet<FieldPath> = field_values(&object).into_keys().collect();
        let tree = to_fields_v1(&paths);
        assert_eq!(tree["f:spec"]["f:replicas"], json!({}));
        assert_eq!(
            tree["f:spec"]["f:template"]["f:spec"]["f:containers"]["k:{\"name\":\"cart\"}"]["f:args"],
            json!({})
        );
        assert!(tree["f:metadata"].get("f:name").is_none());
        let mut again = BTreeSet::new();
        collect_paths(&tree, &mut Vec::new(), &mut again);
        assert_eq!(again, paths);
    }
}
