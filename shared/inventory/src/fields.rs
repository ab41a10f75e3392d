//! Reads fields of API objects. A field that is missing, `null` or of another type counts as
//! absent.

use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;

/// Like [`Value::pointer`], which copies each step twice to replace its escapes.
fn value_at<'a>(object: &'a Value, pointer: &str) -> Option<&'a Value> {
    match pointer.strip_prefix('/') {
        Some(steps) if !steps.contains('~') => {
            steps
                .split('/')
                .try_fold(object, |value, step| match value {
                    Value::Array(items) => items.get(step.parse::<usize>().ok()?),
                    _ => value.get(step),
                })
        }
        _ => object.pointer(pointer),
    }
}

pub fn str_at<'a>(object: &'a Value, pointer: &str) -> Option<&'a str> {
    value_at(object, pointer)
        .and_then(Value::as_str)
        .filter(|text| !text.is_empty())
}

pub fn string_at(object: &Value, pointer: &str) -> String {
    str_at(object, pointer).unwrap_or_default().to_owned()
}

/// Reads a text that a program or a controller wrote, and which may therefore quote anything.
pub fn message_at(object: &Value, pointer: &str) -> Redacted {
    Redacted::new(str_at(object, pointer).unwrap_or_default())
}

pub fn array_at<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    value_at(object, pointer)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

pub fn u32_at(object: &Value, pointer: &str) -> Option<u32> {
    value_at(object, pointer)
        .and_then(Value::as_u64)
        .map(|count| u32::try_from(count).unwrap_or(u32::MAX))
}

pub fn bool_at(object: &Value, pointer: &str) -> bool {
    value_at(object, pointer)
        .and_then(Value::as_bool)
        .unwrap_or(false)
}

/// Reads a number of pods, or a percentage of `total`. Each field of the API rounds in its own way.
#[must_use]
pub fn pods_or_percent(value: &Value, total: u64) -> Option<f64> {
    let percent = || value.as_str()?.strip_suffix('%')?.parse::<f64>().ok();
    value
        .as_f64()
        .or_else(|| Some(percent()? * total as f64 / 100.0))
}

/// Parses a time in RFC 3339, the format of the API server.
pub fn timestamp_at(object: &Value, pointer: &str) -> Option<Timestamp> {
    let time: jiff::Timestamp = str_at(object, pointer)?.parse().ok()?;
    Some(Timestamp(time.as_millisecond()))
}

pub fn string_map_at(object: &Value, pointer: &str) -> BTreeMap<String, String> {
    let fields = value_at(object, pointer)
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    fields
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// Returns true if a label selector selects an object with these labels. An empty or missing
/// selector selects every object, and an unknown operator none.
pub fn selects(selector: &Value, labels: &Value) -> bool {
    let mut wanted = selector["matchLabels"].as_object().into_iter().flatten();
    let holds = |expression: &Value| {
        let label = labels.get(str_at(expression, "/key").unwrap_or_default());
        let is_listed = label.is_some_and(|label| array_at(expression, "/values").contains(label));
        match expression["operator"].as_str() {
            Some("In") => is_listed,
            Some("NotIn") => !is_listed,
            Some("Exists") => label.is_some(),
            Some("DoesNotExist") => label.is_none(),
            _ => false,
        }
    };
    wanted.all(|(name, value)| labels.get(name) == Some(value))
        && array_at(selector, "/matchExpressions").iter().all(holds)
}

/// Reads a node's readiness from its taints, because checks do not get its conditions.
#[must_use]
pub fn is_ready_node(node: &Value) -> bool {
    let keys = [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
    ];
    !array_at(node, "/spec/taints")
        .iter()
        .any(|taint| keys.iter().any(|key| taint["key"] == *key))
}

/// An entry of `status.conditions`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// `None` if the condition is missing or its status is `Unknown`.
    pub holds: Option<bool>,
    pub since: Option<Timestamp>,
    pub reason: String,
    pub message: Redacted,
}

pub fn status_condition(object: &Value, name: &str) -> Condition {
    let Some(found) = array_at(object, "/status/conditions")
        .iter()
        .find(|condition| condition["type"] == name)
    else {
        return Condition::default();
    };
    Condition {
        holds: match str_at(found, "/status") {
            Some("True") => Some(true),
            Some("False") => Some(false),
            _ => None,
        },
        since: timestamp_at(found, "/lastTransitionTime"),
        reason: string_at(found, "/reason"),
        message: message_at(found, "/message"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn times_are_read_with_and_without_fractions() {
        let object = json!({"a": "2026-01-05T08:00:00Z", "b": "2026-01-05T08:00:00.250000Z", "c": "soon", "d": null});
        for (pointer, expected_ms) in [
            ("/a", Some(1_767_600_000_000)),
            ("/b", Some(1_767_600_000_250)),
            ("/c", None),
            ("/d", None),
            ("/e", None),
        ] {
            let at = timestamp_at(&object, pointer);
            assert_eq!(at, expected_ms.map(Timestamp), "{pointer}");
        }
    }

    #[test]
    fn a_condition_without_an_entry_is_unknown() {
        let object = json!({"status": {"conditions": [{"type": "Ready", "status": "False", "reason": "Why"}, {"type": "Other"}]}});
        let holds = ["Ready", "Other", "Third"].map(|kind| status_condition(&object, kind).holds);
        assert_eq!(holds, [Some(false), None, None]);
        assert_eq!(
            status_condition(&json!({"status": {"conditions": null}}), "Ready"),
            Condition::default()
        );
    }
}
