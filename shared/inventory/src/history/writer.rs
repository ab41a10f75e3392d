//! Reads from `managedFields` who made a change, and when.

use super::difference::named_items;
use crate::fields::{array_at, string_at, timestamp_at};
use picket_core::change::{FieldChange, FieldPath, FieldValue, PathStep};
use picket_core::owner::ManagingTool;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

pub(super) struct Writer {
    pub manager: String,
    pub tool: Option<ManagingTool>,
    /// `None` if the API server did not record the time of this write.
    pub at: Option<Timestamp>,
    is_scaling: bool,
}

impl Writer {
    /// Returns the writer of `fields`, given the time of the latest write before them. The API
    /// server keeps no trace of an update that only removes fields.
    pub fn of(object: &Value, fields: &[FieldChange], earlier: Option<Timestamp>) -> Option<Self> {
        let owns_change = |entry: &Value| fields.iter().any(|field| owns(entry, field));
        let newer = entries(object).filter(|entry| time(entry) > earlier);
        if let Some(entry) = newer.max_by_key(|entry| (owns_change(entry), time(entry))) {
            return Some(Self::read(object, entry, time(entry)));
        }
        // Scaling has no time, and two writes in one second have the same.
        let undated = entries(object).filter(|entry| {
            owns_change(entry) && (entry["subresource"] == "scale" || time(entry) == earlier)
        });
        undated.last().map(|entry| Self::read(object, entry, None))
    }

    pub fn first(object: &Value) -> Option<Self> {
        let entry = entries(object).min_by_key(|entry| time(entry).unwrap_or(Timestamp(i64::MAX)));
        entry.map(|entry| Self::read(object, entry, time(entry)))
    }

    fn read(object: &Value, entry: &Value, at: Option<Timestamp>) -> Self {
        Self {
            manager: string_at(entry, "/manager"),
            tool: ManagingTool::of_write(object, entry),
            at,
            is_scaling: entry["subresource"] == "scale",
        }
    }

    pub fn may_be_autoscaler(&self) -> bool {
        self.is_scaling && !self.manager.starts_with("kubectl")
    }
}

fn entries(object: &Value) -> impl Iterator<Item = &Value> {
    let all = array_at(object, "/metadata/managedFields").iter();
    all.filter(|entry| entry["subresource"] != "status")
}

fn time(entry: &Value) -> Option<Timestamp> {
    timestamp_at(entry, "/time")
}

/// Follows the path as far as the first list, whose items the API server identifies in its own way.
fn owns(entry: &Value, field: &FieldChange) -> bool {
    let keys = field.path.0.iter().map_while(|step| match step {
        PathStep::Key(key) => Some(format!("f:{key}")),
        PathStep::Item { .. } => None,
    });
    let mut owned = &entry["fieldsV1"];
    for key in keys {
        match owned.get(key) {
            // A value that is replaced as a whole, such as a selector, has no inner entries.
            Some(inner) if *inner == json!({}) => return true,
            Some(inner) => owned = inner,
            None => return false,
        }
    }
    field.after != FieldValue::Absent
}

/// Returns the items of lists, the labels and the annotations of a pod template that no writer owns.
/// The API server records the owners before it calls webhooks, and no default adds one of these.
pub(super) fn injected(workload: &Value) -> Vec<FieldPath> {
    let owners = entries(workload).filter_map(|entry| entry.pointer("/fieldsV1/f:spec/f:template"));
    let (owners, mut found) = (owners.collect::<Vec<_>>(), Vec::new());
    if !owners.is_empty() {
        let mut path = FieldPath::of_keys(&["spec", "template"]).0;
        collect_unowned(
            &mut path,
            &workload["spec"]["template"],
            &owners,
            &mut found,
        );
    }
    found
}

fn collect_unowned(
    path: &mut Vec<PathStep>,
    value: &Value,
    owners: &[&Value],
    found: &mut Vec<FieldPath>,
) {
    // A value that is replaced as a whole has no inner entries.
    if owners.iter().any(|owned| **owned == json!({})) {
        return;
    }
    let is_open = value.is_array()
        || matches!(path.last(), Some(PathStep::Key(key)) if key == "labels" || key == "annotations");
    let inner: Vec<_> = match value {
        Value::Array(items) => named_items(items).unwrap_or_default(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, inner)| (PathStep::Key(key.clone()), inner))
            .collect(),
        _ => return,
    };
    for (step, value) in inner {
        let owners = owners.iter().filter_map(|it| owned_part(it, &step, value));
        let owners: Vec<_> = owners.collect();
        path.push(step);
        if is_open && owners.is_empty() {
            found.push(FieldPath(path.clone()));
        } else {
            collect_unowned(path, value, &owners, found);
        }
        path.pop();
    }
}

/// Steps into `fieldsV1`, which names an item as in `k:{"containerPort":80,"protocol":"TCP"}`.
fn owned_part<'a>(owned: &'a Value, step: &PathStep, value: &Value) -> Option<&'a Value> {
    if let PathStep::Key(key) = step {
        return owned.get(format!("f:{key}"));
    }
    owned.as_object()?.iter().find_map(|(name, inner)| {
        let keys: Value = serde_json::from_str(name.strip_prefix("k:")?).ok()?;
        let mut keys = keys.as_object()?.iter();
        keys.all(|(key, wanted)| value[key] == *wanted)
            .then_some(inner)
    })
}

pub(super) fn latest_write(object: &Value) -> Option<Timestamp> {
    entries(object).filter_map(time).max()
}

/// Returns the records of the writes to a ConfigMap's content, which its metadata shows.
pub(super) fn writes_of_content(object: &Value) -> Value {
    let write = |entry: &Value| {
        let keys = ["f:data", "f:binaryData"].map(|name| &entry["fieldsV1"][name]);
        let has_content = keys.iter().any(|keys| !keys.is_null());
        has_content.then(|| json!([entry["manager"], entry["time"], keys]))
    };
    entries(object).filter_map(write).collect()
}
