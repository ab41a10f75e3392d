//! A restore of several objects, for the tests of what people read about it.

use picket_core::action::Remediation;
use serde_json::{Value, json};

/// The hashes and the ciphertext of [`sample_restore`], which no person may be shown.
pub const RESTORE_NOISE: [&str; 4] = ["[hash:", "0badc0ffee00", "900dc0ffee00", "c2VhbGVk"];

/// Edits the ConfigMap `settings`, creates the Service `cart`, and sets a hidden variable of the
/// Deployment `cart`, all in the namespace `shop`.
#[must_use]
pub fn sample_restore() -> Remediation {
    let keys =
        |keys: &[&str]| -> Vec<Value> { keys.iter().map(|key| json!({"key": key})).collect() };
    let item = |name: &str| vec![json!({"item": {"key": "name", "value": name}})];
    let step = |kind: &str, name: &str, operation: &str, edit: Value| {
        let uid = if operation == "create" { "" } else { "uid" };
        let object = json!({"kind": kind, "namespace": "shop", "name": name, "uid": uid});
        json!({"object": object, "operation": operation, "edits": [edit], "good_until": 50_520_000})
    };
    let earlier = |value: Value| json!({"earlier": {"value": {"json": value.to_string()}}});
    let mode = json!({
        "path": keys(&["data", "mode"]), "from": {"json": "\"fast\""}, "to": earlier(json!("safe")),
    });
    let spec = json!({
        "path": keys(&["spec"]), "from": "absent", "to": earlier(json!({"selector": {"app": "cart"}})),
    });
    let containers = keys(&["spec", "template", "spec", "containers"]);
    let path = [
        containers,
        item("app"),
        keys(&["env"]),
        item("DB"),
        keys(&["value"]),
    ]
    .concat();
    let sealed = json!([{"path": path, "ciphertext": "c2VhbGVk"}]);
    let variable = json!({
        "path": path, "from": {"redacted": "\"[hash:0badc0ffee00]\""},
        "to": {"earlier": {"value": {"redacted": "\"[hash:900dc0ffee00]\""}, "sealed": sealed}},
    });
    let steps = [
        step("ConfigMap", "settings", "patch", mode),
        step("Service", "cart", "create", spec),
        step("Deployment", "cart", "patch", variable),
    ];
    serde_json::from_value(json!({"kind": "change", "steps": steps})).unwrap()
}
