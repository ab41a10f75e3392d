//! Reads and writes the field that a path names.

use super::{FieldPath, FieldValue, PathStep};
use serde_json::{Map, Value};
use std::fmt;

impl FieldPath {
    /// Returns the path through these keys of nested objects.
    #[must_use]
    pub fn of_keys(keys: &[&str]) -> Self {
        Self(
            keys.iter()
                .map(|key| PathStep::Key((*key).into()))
                .collect(),
        )
    }

    #[must_use]
    pub fn get<'a>(&self, object: &'a Value) -> Option<&'a Value> {
        self.0.iter().try_fold(object, |value, step| match step {
            PathStep::Key(key) => value.get(key),
            PathStep::Item { .. } => value.as_array()?.iter().find(|item| step.is_item(item)),
        })
    }

    /// Sets the field, or removes it for `None`. Missing parents are created, and a new item goes
    /// to the end of its list.
    pub fn set(&self, object: &mut Value, value: Option<Value>) {
        set(&self.0, object, value);
    }
}

fn set(steps: &[PathStep], target: &mut Value, new: Option<Value>) {
    let Some((step, rest)) = steps.split_first() else {
        *target = new.unwrap_or_default();
        return;
    };
    let is_removal = rest.is_empty() && new.is_none();
    match (step, &mut *target) {
        (PathStep::Key(key), Value::Object(map)) => {
            if is_removal {
                map.shift_remove(key);
            } else if new.is_some() || map.contains_key(key) {
                set(rest, map.entry(key).or_insert(Value::Null), new);
            }
        }
        (PathStep::Item { key, value }, Value::Array(items)) => {
            if is_removal {
                items.retain(|item| !step.is_item(item));
            } else if let Some(item) = items.iter_mut().find(|item| step.is_item(item)) {
                set(rest, item, new);
            } else if new.is_some() {
                let mut item = Map::from_iter([(key.clone(), value.as_str().into())]).into();
                set(rest, &mut item, new);
                items.push(item);
            }
        }
        _ if new.is_none() => {}
        _ => {
            *target = match step {
                PathStep::Key(_) => Value::Object(Map::new()),
                PathStep::Item { .. } => Value::Array(Vec::new()),
            };
            set(steps, target, new);
        }
    }
}

impl PathStep {
    fn is_item(&self, item: &Value) -> bool {
        matches!(self, Self::Item { key, value } if item[key] == value.as_str())
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, step) in self.0.iter().enumerate() {
            match step {
                PathStep::Key(key) if number == 0 => f.write_str(key)?,
                PathStep::Key(key) => write!(f, ".{key}")?,
                PathStep::Item { key, value } => write!(f, "[{key}={value}]")?,
            }
        }
        Ok(())
    }
}

impl FieldValue {
    /// Returns the value, with any keyed hashes in it; `None` if the field is absent.
    #[must_use]
    pub fn parsed(&self) -> Option<Value> {
        match self {
            Self::Absent => None,
            Self::Json(text) | Self::Redacted(text) => serde_json::from_str(text).ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn sets_and_removes_fields_of_items() {
        let mut path = FieldPath::of_keys(&["spec", "ports"]);
        let (key, value) = ("name".into(), "http".into());
        let steps = [PathStep::Item { key, value }, PathStep::Key("port".into())];
        path.0.extend(steps);
        assert_eq!(path.to_string(), "spec.ports[name=http].port");
        let mut object = json!({});
        path.set(&mut object, None);
        assert_eq!(object, json!({}));
        path.set(&mut object, Some(json!(80)));
        assert_eq!(path.get(&object), Some(&json!(80)));
        path.set(&mut object, None);
        assert_eq!(object, json!({"spec": {"ports": [{"name": "http"}]}}));
    }
}
