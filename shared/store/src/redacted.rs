//! Removes secrets from records before they are stored.

use picket_knowledge::redact::RedactedProse;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Keys whose values are names or enum variants. Redaction would damage some of them: the number in
/// an entry's id looks like a telephone number. All other texts are redacted, including those of
/// fields that are added later.
const UNREDACTED_KEYS: &[&str] = &[
    "id",
    "incident",
    "entry",
    "undoes",
    "step_of",
    "merged_into",
    "agent",
    "fingerprint",
    "service",
    "services",
    "subgraph",
    "pod",
    "peer",
    "about",
    "offer",
    "quoted",
    "teams",
    "cluster",
    "symptom",
    "symptoms",
    "detector",
    "direction",
    "status",
    "state",
    "history",
    "verdict",
    "cause",
    "between",
    "kind",
    "phase",
    "rule",
    "invariant",
    "source",
    "reasoner",
    "model",
    "stance",
    "citations",
    "documents",
    "container",
    "claim",
    "outcome",
    "episode",
    "digest",
    "check",
    "controls",
    "subject",
    "approved_by",
    "requested_by",
    "standing_approval_by",
    "requested_entry",
    "suggestion",
    "by",
    "blast_radius",
    "document",
    "namespace",
    "workload",
    "uid",
];

/// Returns the record without secrets. Returns `None` if the redacted record cannot be
/// deserialized; a test ensures that this does not happen for any kind of record.
pub fn redacted<T: Serialize + DeserializeOwned>(record: &T) -> Option<T> {
    let mut value = serde_json::to_value(record).ok()?;
    redact_texts(&mut value);
    serde_json::from_value(value).ok()
}

pub fn redact_texts(value: &mut Value) {
    match value {
        Value::String(text) => *text = RedactedProse::new(text).into(),
        Value::Array(items) => items.iter_mut().for_each(redact_texts),
        Value::Object(fields) => {
            for (key, value) in fields {
                if key == "ciphertext" {
                    // Only an actuator can open it, and none reads the store.
                    *value = "[redacted: sealed]".into();
                } else if !is_exempt_from_redaction(key, value) {
                    redact_texts(value);
                }
            }
        }
        _ => {}
    }
}

/// Returns false for objects and arrays of objects, so that redaction covers their fields.
fn is_exempt_from_redaction(key: &str, value: &Value) -> bool {
    let holds_objects = match value {
        Value::Object(_) => true,
        Value::Array(items) => items.iter().any(Value::is_object),
        _ => false,
    };
    !holds_objects && UNREDACTED_KEYS.contains(&key)
}
