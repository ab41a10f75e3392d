//! Removes secrets from the record of a pod before it leaves the observer.

use picket_core::pod_inspection::PodRecord;
use picket_core::redact::{Redacted, RedactedProse, has_secret};
use serde_json::Value;

const REMOVED: &str = "[redacted]";
/// With the limits on log lines and events, this keeps a record far below the bus's limit.
const MANIFEST_BYTES_MAX: usize = 128 << 10;

pub(super) fn redact_record(mut record: PodRecord) -> PodRecord {
    if record.manifest.to_string().len() > MANIFEST_BYTES_MAX {
        record.manifest = Value::Null;
        record.missing.push("the spec is too large".to_owned());
    }
    redact_manifest(&mut record.manifest);
    record
}

fn redact_manifest(value: &mut Value) {
    match value {
        Value::String(text) => *text = RedactedProse::new(text).into(),
        Value::Array(items) => {
            let mut follows_secret_flag = false;
            for item in items {
                let is_flag = item.as_str().is_some_and(is_secret_flag);
                if std::mem::replace(&mut follows_secret_flag, is_flag) {
                    *item = REMOVED.into();
                }
                redact_manifest(item);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                if key == "env" || key == "httpHeaders" {
                    let pairs = field.as_array_mut().into_iter().flatten();
                    for value in pairs.filter_map(|pair| pair.get_mut("value")) {
                        *value = REMOVED.into();
                    }
                }
                redact_manifest(field);
                if ["args", "command", "message"].contains(&key.as_str()) {
                    mask_free_texts(field);
                }
            }
        }
        _ => {}
    }
}

/// These may hold a generated value or a whole object. Names and ids elsewhere are evidence.
fn mask_free_texts(value: &mut Value) {
    match value {
        Value::String(text) => *text = Redacted::new(text).into(),
        Value::Array(items) => items.iter_mut().for_each(mask_free_texts),
        _ => {}
    }
}

/// Returns true for an argument such as `--password`, whose value is the next argument.
fn is_secret_flag(argument: &str) -> bool {
    let joined = format!("{argument}=x");
    argument.starts_with('-') && !argument.contains('=') && has_secret(&joined)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn keeps_names_and_removes_values() {
        let container = json!({
            "image": "cart:7",
            "args": ["--password", "hunter1", "--token=hunter2", "--port", "8080", "hunter7Qx9ZkW2pV4jB"],
            "env": [{"name": "HARMLESS", "value": "hunter3"}],
            "readinessProbe": {"httpGet": {"httpHeaders": [{"name": "X-Team", "value": "hunter4"}]}},
        });
        let record = redact_record(PodRecord {
            manifest: json!({"spec": {"containers": [container]}}),
            logs: vec!["[app] login with password=hunter5".into()],
            events: vec!["Failed: https://kim:hunter6@registry".into()],
            missing: Vec::new(),
        });
        let text = serde_json::to_string(&record).unwrap();
        assert!(!text.contains("hunter"), "{text}");
        for kept in ["cart:7", "8080", "HARMLESS", "X-Team", "[app] login"] {
            assert!(text.contains(kept), "{kept} is missing in {text}");
        }
    }
}
