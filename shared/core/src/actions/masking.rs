//! Keeps the values of a pod template out of a [`Receipt`]. No pattern recognises a random
//! password, so a text is shown only if its field is listed here.
//!
//! A masked field moves below [`MASKED`], where no object has a field.

use crate::change::{ChangedObject, FieldPath, HASH_PREFIX};
use crate::kinds::Fields;
use crate::outcome::Receipt;
use crate::steps::{Edit, SealedValue, Source};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const TEMPLATE: &str = "/spec/template";
/// Begins the keys of all that follows from the mask.
pub const MASKED: &str = "/masked";
/// The key of a whole template's digest, after a direct write.
pub const TEMPLATE_DIGEST: &str = "/masked/digest";
/// The key in `before` of the second in which a change in git was made or proposed.
pub const CHANGED_AT_S: &str = "/masked/changed_at_s";
/// Begins the text that stands for a value.
pub const HIDDEN: &str = "(hidden";

/// The user chooses the keys below these, so they say nothing about a value.
const FREE_PARTS: [&str; 3] = ["annotations", "options", "volumeAttributes"];
/// Everything below these is a figure, a setting of Kubernetes, or the name of another object.
const SHOWN_PARTS: [&str; 16] = [
    "affinity",
    "configMap",
    "emptyDir",
    "envFrom",
    "hostPath",
    "labels",
    "nodeSelector",
    "persistentVolumeClaim",
    "ports",
    "resources",
    "secret",
    "securityContext",
    "tolerations",
    "topologySpreadConstraints",
    "valueFrom",
    "volumeMounts",
];
const SHOWN_FIELDS: [&str; 13] = [
    "dnsPolicy",
    "image",
    "imagePullPolicy",
    "name",
    "nodeName",
    "port",
    "priorityClassName",
    "restartPolicy",
    "runtimeClassName",
    "schedulerName",
    "scheme",
    "serviceAccount",
    "serviceAccountName",
];
/// A manifest can leave out the quotes of these, so even a number may be a password.
const TEXT_FIELDS: [&str; 3] = ["args", "command", "value"];
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// `path` has the keys that lead to the value, without positions in lists.
fn is_shown(path: &[String], value: &Value) -> bool {
    let is_below = |parts: &[&str]| path.iter().any(|key| parts.contains(&key.as_str()));
    let field = path.last().map_or("", String::as_str);
    if is_below(&FREE_PARTS) {
        return field == RESTARTED_AT;
    }
    if is_below(&SHOWN_PARTS) || SHOWN_FIELDS.contains(&field) {
        return true;
    }
    match value.as_str() {
        Some(text) => {
            let is_of_probe = path.iter().any(|key| key.ends_with("Probe"));
            is_of_probe && field == "path" && !text.contains('?')
        }
        None => !TEXT_FIELDS.contains(&field),
    }
}

/// Numbers the values that it hides. Unlike a hash, a number shows what has changed without letting
/// anyone test a guess.
#[derive(Debug, Default)]
pub struct Mask {
    hidden: Vec<Value>,
}

impl Mask {
    /// Masks a pod template, or the part of one that a workload has at `pointer`.
    pub fn apply(&mut self, pointer: &str, value: &Value) -> Value {
        let keys = pointer.split('/');
        let keys = keys.filter(|key| key.parse::<usize>().is_err());
        let mut path = keys.map(|key| key.replace("~1", "/")).collect();
        let mut masked = value.clone();
        self.hide(&mut path, &mut masked);
        masked
    }

    fn hide(&mut self, path: &mut Vec<String>, value: &mut Value) {
        match value {
            Value::Null => {}
            Value::Array(items) => items.iter_mut().for_each(|item| self.hide(path, item)),
            Value::Object(fields) => {
                fields.sort_keys();
                for (key, inner) in fields {
                    path.push(key.clone());
                    self.hide(path, inner);
                    path.pop();
                }
            }
            _ if is_shown(path, value) => {}
            _ => {
                let known = self.hidden.iter().position(|known| known == value);
                let index = known.unwrap_or(self.hidden.len());
                self.hidden.extend(known.is_none().then(|| value.clone()));
                *value = json!(format!("{HIDDEN} {})", index + 1));
            }
        }
    }
}

/// Removes what both have in common, except the names and images that say where a change is.
fn keep_differences(old: &mut Value, new: &mut Value) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            old.retain(|key, value| match new.get_mut(key) {
                Some(other) if other == value && key != "name" && key != "image" => {
                    new.shift_remove(key);
                    false
                }
                Some(other) => {
                    keep_differences(value, other);
                    true
                }
                None => true,
            });
        }
        (Value::Array(old), Value::Array(new)) => {
            for item in old.iter_mut().filter(|item| item["name"].is_string()) {
                if let Some(other) = new.iter_mut().find(|other| other["name"] == item["name"]) {
                    keep_differences(item, other);
                }
            }
        }
        _ => {}
    }
}

impl Receipt {
    /// Masks the fields of a pod template that are not known to be harmless. A whole template is
    /// reduced to what has changed.
    #[must_use]
    pub fn masked(mut self) -> Self {
        let pointers = self.before.keys().chain(self.after.keys());
        let pointers = pointers.filter(|pointer| pointer.starts_with(TEMPLATE));
        let mut mask = Mask::default();
        for pointer in pointers.cloned().collect::<BTreeSet<_>>() {
            let mut values = [&self.before, &self.after]
                .map(|fields| fields.get(&pointer).cloned().unwrap_or_default());
            if pointer == TEMPLATE {
                let [old, new] = &mut values;
                keep_differences(old, new);
            }
            let masked = values.each_ref().map(|value| mask.apply(&pointer, value));
            if masked == values && pointer != TEMPLATE {
                continue;
            }
            for (fields, value) in [&mut self.before, &mut self.after].into_iter().zip(masked) {
                fields.remove(&pointer);
                fields.insert(format!("{MASKED}{pointer}"), value);
            }
        }
        self
    }

    /// Returns true if an undo must find the true values first.
    #[must_use]
    pub fn is_masked(&self) -> bool {
        self.after.keys().any(|key| key.starts_with(MASKED))
    }

    /// Returns the pointers of the masked fields in the object.
    #[must_use]
    pub fn masked_pointers(&self) -> Vec<String> {
        let pointers = self.after.keys().filter_map(|key| masked_pointer(key));
        pointers.map(str::to_owned).collect()
    }

    /// Replaces the masked fields by their true values, for an undo.
    #[must_use]
    pub fn unmasked(&self, before: Fields, after: Fields) -> Self {
        let mut receipt = self.clone();
        for (fields, values) in [(&mut receipt.before, before), (&mut receipt.after, after)] {
            fields.retain(|key, _| !key.starts_with(MASKED));
            fields.extend(values);
        }
        receipt
    }

    /// Returns the fields before and after the write as a person may see them, by their pointers in
    /// the object. It also masks the receipts of earlier releases.
    #[must_use]
    pub fn shown_fields(&self) -> [Fields; 2] {
        let Self { before, after, .. } = self.clone().masked();
        let field = |(key, value): (String, Value)| match masked_pointer(&key) {
            Some(pointer) => Some((pointer.to_owned(), value)),
            None => (!key.starts_with(MASKED)).then_some((key, value)),
        };
        [before, after].map(|fields| fields.into_iter().filter_map(field).collect())
    }
}

impl Edit {
    /// Returns the true value that the edit writes, or `None` if it removes the field. `open` gets
    /// a context and a ciphertext.
    ///
    /// # Errors
    /// Returns why a hidden part is not known. The message quotes no value.
    pub fn opened(
        &self,
        object: &ChangedObject,
        open: impl Fn(&str, &str) -> Option<Vec<u8>>,
    ) -> Result<Option<Value>, String> {
        let Source::Earlier { value, sealed } = &self.to else {
            return Ok(None);
        };
        let unknown = || format!("Picket does not have the earlier value of {}", self.path);
        let mut value = value.parsed().ok_or_else(unknown)?;
        for part in sealed {
            let inner = part.path.0.strip_prefix(self.path.0.as_slice());
            let inner = FieldPath(inner.ok_or_else(unknown)?.to_vec());
            // A sealed part may only replace what the approver saw as hidden.
            if !inner.get(&value).is_some_and(has_hash) {
                return Err(unknown());
            }
            let text = open(&SealedValue::context(object, &part.path), &part.ciphertext);
            let text = text.ok_or_else(|| {
                format!(
                    "the earlier value of {} was not sealed for this actuator, which may have \
                     lost its key with its data folder. Set the value yourself",
                    part.path
                )
            })?;
            let opened = serde_json::from_slice(&text).map_err(|_| unknown())?;
            inner.set(&mut value, Some(opened));
        }
        if has_hash(&value) {
            return Err(unknown());
        }
        Ok(Some(value))
    }
}

fn has_hash(value: &Value) -> bool {
    value.to_string().contains(HASH_PREFIX)
}

fn masked_pointer(key: &str) -> Option<&str> {
    let pointer = key.strip_prefix(MASKED)?;
    pointer.starts_with(TEMPLATE).then_some(pointer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receipt(pointer: &str, before: Value, after: Value) -> Receipt {
        Receipt {
            before: [(pointer.to_owned(), before)].into(),
            after: [(pointer.to_owned(), after)].into(),
            ..Receipt::default()
        }
    }

    #[test]
    fn shows_only_the_listed_fields() {
        let template = |version: u32| {
            let value = format!("k7Qz{version}");
            let get = json!({"path": format!("/ready?{value}"), "httpHeaders": [{"name": "X", "value": value}]});
            json!({
                "metadata": {"annotations": {"name": value, "labels": value}},
                "spec": {"fieldOfTomorrow": value, "containers": [{
                    "name": "api", "image": format!("api:{version}"),
                    "command": [value], "args": [value, 7_654_320 + version],
                    "env": [{"name": "A", "value": value}, {"name": "B", "value": "k7Qz"}],
                    "readinessProbe": {"httpGet": get, "periodSeconds": version},
                    "livenessProbe": {"httpGet": {"path": format!("/live{version}")}},
                    "lifecycle": {"preStop": {"httpGet": {"path": value}, "exec": {"command": [value]}}},
                }], "volumes": [{"name": "v", "csi": {"volumeAttributes": {"name": value}}}]},
            })
        };
        let masked = receipt(TEMPLATE, template(2), template(1)).masked();
        let text = json!(masked).to_string();
        assert!(!text.contains("k7Qz") && !text.contains("76543"), "{text}");
        let [old, new] = masked.shown_fields();
        let [old, new] = [&old, &new].map(|fields| &fields[TEMPLATE]["spec"]["containers"][0]);
        assert_eq!([&old["image"], &new["image"]], ["api:2", "api:1"]);
        assert_eq!(new["readinessProbe"]["periodSeconds"], 1);
        assert_eq!(new["livenessProbe"]["httpGet"]["path"], "/live1");
        assert_ne!(old["env"][0], new["env"][0]);
        assert_eq!(new["env"][1], json!({"name": "B"}));
        assert_eq!(masked.clone().masked(), masked);
    }

    #[test]
    fn leaves_harmless_fields_where_they_are() {
        for field in [
            "spec/containers/0/image",
            "spec/containers/0/resources/limits/memory",
            "spec/securityContext/seccompProfile/type",
            "metadata/annotations/kubectl.kubernetes.io~1restartedAt",
        ] {
            let plain = receipt(&format!("{TEMPLATE}/{field}"), json!("a"), json!("b"));
            assert_eq!(plain.clone().masked(), plain);
        }
    }

    #[test]
    fn marks_a_receipt_even_if_the_write_removed_the_field() {
        let pointer = "/spec/template/spec/containers/0/args/1";
        let masked = receipt(pointer, json!("k7Qz"), Value::Null).masked();
        assert_eq!(masked.masked_pointers(), [pointer]);
        assert!(masked.is_masked());
    }
}
