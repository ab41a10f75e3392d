//! Tells which suspects are one change, so that the workloads which it broke share a page.

use crate::action::Digest;
use crate::change::{ChangeType, FieldChange, PathStep, Suspect};

/// Edits that are this close always share a key, and those that are twice as far apart never do.
const ONE_GO_MS: i64 = 30_000;

/// Returns entries of [`super::PageContext::causes`]. Two suspects share one if they are one write,
/// or if one writer edited the same fields of like objects in one namespace in one go.
#[must_use]
pub fn keys_of_write(suspect: &Suspect) -> Vec<String> {
    let (cluster, change) = (&suspect.workload.cluster, &suspect.change);
    let mut keys = vec![suspect.cause_key()];
    let is_known_edit = change.change_type == ChangeType::Edited && !change.fields.is_empty();
    if let Some(writer) = change.manager.as_ref().filter(|_| is_known_edit) {
        let fields = Vec::from_iter(change.fields.iter().map(without_names));
        let (kind, namespace) = (&change.object.kind, &change.object.namespace);
        let first = change.at.0.div_euclid(ONE_GO_MS);
        for period in [first, first + 1] {
            let key = format!("{cluster} {writer} {kind} {namespace} {period} {fields:?}");
            keys.push(Digest::of(key.as_bytes()).0);
        }
    }
    keys
}

/// Describes a field without the names of containers and volumes, which differ between workloads.
/// Every release changes an image or a variable, so those count only with their value or name.
fn without_names(field: &FieldChange) -> String {
    let mut text = String::new();
    for step in &field.path.0 {
        match step {
            PathStep::Key(key) => text.extend([".", key]),
            PathStep::Item { value, .. } if text.ends_with(".env") => text.extend([".", value]),
            PathStep::Item { .. } => {}
        }
    }
    if text.ends_with(".image") {
        return format!("{text} {:?}", field.after);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// An edit of one field of the container that has the workload's name.
    fn keys(workload: &str, writer: &str, field: &str, value: &str, at_s: i64) -> Vec<String> {
        let (namespace, name) = workload.split_once('/').unwrap();
        let path = json!([{"key": "containers"}, {"item": {"key": "name", "value": name}}, {"key": field}]);
        let suspect = json!({
            "change": {
                "object": {"kind": "Deployment", "namespace": namespace, "name": name, "uid": name},
                "change_type": "edited", "at": at_s * 1000, "manager": writer,
                "fields": [{"path": path, "before": "absent", "after": {"json": value}}],
            },
            "workload": format!("east/{workload}"), "why": "", "way_back": "own_remedy",
        });
        keys_of_write(&serde_json::from_value(suspect).unwrap())
    }

    #[test]
    fn like_edits_in_one_go_are_one_change() {
        let first = ["args", "image"].map(|field| keys("shop/users", "script", field, "a", 29));
        for (workload, writer, field, value, at_s, is_same) in [
            ("shop/orders", "script", "args", "b", 58, true),
            ("shop/orders", "script", "image", "a", 31, true),
            ("shop/orders", "script", "image", "b", 31, false),
            ("shop/orders", "script", "command", "a", 31, false),
            ("shop/orders", "script", "args", "a", 90, false),
            ("shop/orders", "person", "args", "a", 31, false),
            ("pay/orders", "script", "args", "a", 31, false),
        ] {
            let other = keys(workload, writer, field, value, at_s);
            let shares = first.iter().flatten().any(|key| other.contains(key));
            assert_eq!(shares, is_same, "{workload} {writer} {field} {at_s}");
        }
    }
}
