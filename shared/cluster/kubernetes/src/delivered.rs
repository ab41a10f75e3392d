//! Checks whether the cluster contains the change of a manifest.

use picket_core::quantity;
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns whether the object has these fields of its manifest. Defaults that the server adds are
/// ignored, and equal quantities match in any notation. Pointers outside `/spec/` and `/metadata/`
/// are skipped, because they describe the commit.
pub(super) fn has_fields(object: &Value, fields: &BTreeMap<String, Value>) -> bool {
    let of_object =
        |pointer: &str| pointer.starts_with("/spec/") || pointer.starts_with("/metadata/");
    fields
        .iter()
        .filter(|(pointer, _)| of_object(pointer))
        .all(|(pointer, wanted)| is_superset_of(object.pointer(pointer), wanted))
}

fn is_superset_of(existing: Option<&Value>, wanted: &Value) -> bool {
    match (existing, wanted) {
        (None | Some(Value::Null), wanted) => wanted.is_null(),
        (Some(Value::Object(existing)), Value::Object(wanted)) => wanted
            .iter()
            .all(|(key, value)| is_superset_of(existing.get(key), value)),
        (Some(Value::Array(existing)), Value::Array(wanted)) => {
            existing.len() == wanted.len()
                && existing
                    .iter()
                    .zip(wanted)
                    .all(|(existing, wanted)| is_superset_of(Some(existing), wanted))
        }
        (Some(existing), wanted) => {
            existing == wanted
                || quantity::parse_json_field(existing)
                    .is_some_and(|amount| Some(amount) == quantity::parse_json_field(wanted))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ignores_defaults_and_detects_changed_values() {
        let live = json!({"spec": {"replicas": 5, "template": {"spec": {"dnsPolicy": "ClusterFirst", "containers": [
            {"name": "cart", "image": "cart:1", "imagePullPolicy": "Always", "resources": {"limits": {"memory": "1Gi", "cpu": "1"}}}]}}}});
        let has_fields =
            |pointer: &str, value: Value| has_fields(&live, &[(pointer.to_owned(), value)].into());
        assert!(has_fields("/spec/replicas", json!(5)) && !has_fields("/spec/replicas", json!(4)));
        assert!(has_fields(
            "/spec/template/spec/containers/0/resources/limits/memory",
            json!("1024Mi")
        ));
        assert!(has_fields(
            "/spec/template/spec/containers/0/resources/limits/cpu",
            json!(1)
        ));
        assert!(has_fields(
            "/spec/template",
            json!({"spec": {"containers": [{"name": "cart", "image": "cart:1"}]}})
        ));
        assert!(!has_fields(
            "/spec/template",
            json!({"spec": {"containers": [{"name": "cart", "image": "cart:2"}]}})
        ));
        assert!(!has_fields(
            "/spec/template",
            json!({"spec": {"containers": []}})
        ));
        assert!(
            has_fields("/spec/paused", Value::Null) && !has_fields("/spec/paused", json!(true))
        );
        assert!(
            has_fields("/commit/Picket-Action-Id", json!("act-1")),
            "commit fields are skipped"
        );
    }
}
