//! Copies the fields of an object that the history tracks, and hides the confidential ones.

use crate::Kind;
use crate::fields::array_at;
use crate::reduce::credential::is_credential;
use picket_core::change::FieldChange;
use picket_core::redact::{has_generated_word, has_secret};
use picket_core::revert::state_of;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

pub(crate) use picket_core::change::HASH_PREFIX;
const HASH_BYTES: usize = "[hash:5d41402abc4b]".len();
/// A hash stands for a longer annotation or value of a ConfigMap.
const TEXT_BYTES_MAX: usize = 16 * 1024;
/// Lists of names and values, whose values are often credentials.
const LISTS_OF_SECRETS: [&str; 5] = ["env", "httpHeaders", "headers", "set", "add"];
/// Fields whose texts can be anything, or are long and mean nothing to a reader.
const OPAQUE_FIELDS: [&str; 6] = [
    "args",
    "command",
    "caBundle",
    "options",
    "volumeAttributes",
    "binaryData",
];
/// Starts of the annotations that tools and controllers write for their own use. Some hold a copy
/// of the whole object.
const ROUTINE_ANNOTATIONS: [&str; 15] = [
    "picket.dev/",
    "kubectl.kubernetes.io/last-applied-configuration",
    "kubernetes.io/change-cause",
    "deployment.kubernetes.io/",
    "deprecated.daemonset.template.generation",
    "control-plane.alpha.kubernetes.io/leader",
    "autoscaling.alpha.kubernetes.io/",
    "rollout.argoproj.io/",
    "kapp.k14s.io/original",
    "objectset.rio.cattle.io/",
    "banzaicloud.com/last-applied",
    "field.cattle.io/publicEndpoints",
    "cloud.google.com/neg-status",
    "ingress.kubernetes.io/backends",
    "metallb.io/ip-allocated-from-pool",
];
/// Starts of the taints that follow a node's conditions or announce its removal.
const ROUTINE_TAINTS: [&str; 5] = [
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "karpenter.sh/",
    "ToBeDeletedByClusterAutoscaler",
    "DeletionCandidateOfClusterAutoscaler",
];

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct HashKey(pub [u8; 32]);

impl HashKey {
    /// The hash is too short for anyone to extend it.
    pub fn hash(&self, value: &Value) -> String {
        let bytes = self.number(value).to_be_bytes();
        format!("{HASH_PREFIX}{}]", hex::encode(&bytes[..6]))
    }

    pub fn number(&self, value: &Value) -> u64 {
        let keyed = Sha256::new().chain_update(self.0);
        let hash = keyed.chain_update(value.to_string()).finalize();
        let bytes = hash.into_iter().take(8);
        bytes.fold(0, |number, byte| (number << 8) | u64::from(byte))
    }

    /// Returns true if one side is the hash of the other. Releases differ in what they hide.
    pub fn hides_same_value(&self, field: &FieldChange) -> bool {
        let (Some(old), Some(new)) = (field.before.parsed(), field.after.parsed()) else {
            return false;
        };
        new == self.hash(&old) || old == self.hash(&new)
    }
}

impl std::fmt::Debug for HashKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HashKey")
    }
}

pub(crate) fn copy(kind: Kind, raw: &Value, with_content: bool, key: &HashKey) -> Value {
    // On the other kinds, annotations are the notes of controllers.
    let has_annotations = !matches!(
        kind,
        Kind::ConfigMap | Kind::Node | Kind::PersistentVolumeClaim
    );
    let metadata = map_fields(&raw["metadata"], |name, value| match name {
        "name" | "namespace" | "uid" | "creationTimestamp" | "deletionTimestamp" | "labels"
        | "finalizers" | "ownerReferences" => hide(name, value, key),
        "annotations" if has_annotations => hide(name, value, key),
        _ => None,
    });
    map_fields(raw, |name, value| match (kind, name) {
        (_, "metadata") => Some(metadata.clone()),
        (_, "apiVersion" | "kind" | "status") | (Kind::ServiceAccount, "secrets") => None,
        (Kind::ConfigMap, _) if !with_content => None,
        (Kind::ConfigMap, "data") => Some(screen_data(value, key)),
        (Kind::Node, "spec") => Some(node_spec(value)),
        (Kind::PersistentVolumeClaim, "spec") => Some(map_fields(value, |name, value| {
            (name != "volumeName").then(|| value.clone())
        })),
        _ => hide(name, value, key),
    })
}

/// Returns the whole copy of a workload as text, and leaves only its outline in `copy`.
pub(super) fn fold(kind: Kind, copy: &mut Value) -> Option<Arc<str>> {
    let text = Kind::WORKLOADS.contains(&kind).then(|| copy.to_string())?;
    *copy = outline(copy, &["spec", "template", "metadata", "labels"]);
    Some(text.into())
}

fn outline(copy: &Value, path: &[&str]) -> Value {
    let Some((next, rest)) = path.split_first() else {
        return copy.clone();
    };
    map_fields(copy, |name, value| match name {
        _ if name == *next => Some(outline(value, rest)),
        "metadata" => Some(map_fields(value, |name, value| {
            (name != "labels" && name != "annotations").then(|| value.clone())
        })),
        _ => None,
    })
}

fn node_spec(spec: &Value) -> Value {
    let is_chosen = |taint: &&Value| {
        let name = taint["key"].as_str().unwrap_or_default();
        !ROUTINE_TAINTS.iter().any(|start| name.starts_with(start))
    };
    let taints = array_at(spec, "/taints").iter().filter(is_chosen);
    let taints: Vec<_> = taints.cloned().collect();
    map_fields(spec, |name, value| match name {
        "taints" if !taints.is_empty() => Some(taints.clone().into()),
        "unschedulable" => Some(value.clone()),
        _ => None,
    })
}

/// Copies the value of the field `name`; `None` if it is not tracked.
fn hide(name: &str, value: &Value, key: &HashKey) -> Option<Value> {
    Some(match (name, value) {
        (_, Value::Null) => return None,
        // These keys are the user's, so they mean nothing here.
        ("labels" | "matchLabels" | "nodeSelector" | "selector", _) => value.clone(),
        ("annotations", _) => {
            let is_kept = |name: &str| !ROUTINE_ANNOTATIONS.iter().any(|it| name.starts_with(it));
            let kept = screen_texts(value, key, is_kept);
            return (kept != Value::Object(Map::new())).then_some(kept);
        }
        // Every container has these defaults, and they take memory.
        ("terminationMessagePath" | "terminationMessagePolicy", _) => return None,
        ("url" | "path", _) if is_confidential(name, value) => key.hash(value).into(),
        _ if OPAQUE_FIELDS.contains(&name) => hash_texts(value, key),
        (_, Value::Object(_)) => map_fields(value, |inner, value| {
            if inner == "value" && LISTS_OF_SECRETS.contains(&name) {
                Some(key.hash(value).into())
            } else {
                hide(inner, value, key)
            }
        }),
        (_, Value::Array(items)) => {
            let copy = |item| hide(name, item, key).unwrap_or_default();
            items.iter().map(copy).collect()
        }
        _ => value.clone(),
    })
}

fn hash_texts(value: &Value, key: &HashKey) -> Value {
    match value {
        Value::Object(_) => map_fields(value, |_, value| Some(hash_texts(value, key))),
        Value::Array(items) => items.iter().map(|item| hash_texts(item, key)).collect(),
        _ => key.hash(value).into(),
    }
}

/// Copies the data of a ConfigMap, or screens an earlier copy again. Any of its keys may hold a
/// generated password, whereas the generated texts in annotations are checksums and ids.
pub(super) fn screen_data(data: &Value, key: &HashKey) -> Value {
    map_fields(&screen_texts(data, key, |_| true), |name, screened| {
        let text = data[name].as_str().unwrap_or_default();
        Some(
            if text.starts_with(HASH_PREFIX) && text.len() == HASH_BYTES {
                text.into()
            } else if screened == text && has_generated_word(text) {
                key.hash(screened).into()
            } else {
                screened.clone()
            },
        )
    })
}

/// Copies a map of texts. A text is hashed as a whole, because a secret can span several lines.
fn screen_texts(texts: &Value, key: &HashKey, is_kept: impl Fn(&str) -> bool) -> Value {
    map_fields(texts, |name, value| {
        is_kept(name).then(|| {
            // Operators keep copies of a pod template, with the values of its variables.
            let fits = value.as_str().is_some_and(|text| {
                text.len() <= TEXT_BYTES_MAX && !text.contains("\"containers\"")
            });
            if fits && !is_confidential(name, value) {
                value.clone()
            } else {
                key.hash(value).into()
            }
        })
    })
}

pub(super) fn is_confidential(name: &str, value: &Value) -> bool {
    let line = format!("{name}: {}", value.as_str().unwrap_or_default());
    // A password that looks like a reference must not be shown.
    let plain = value
        .as_str()
        .map(|text| text.trim_start_matches(['$', '<', '!', '%', '@', '_']));
    is_credential(name, value)
        || plain
            .is_some_and(|text| !text.starts_with(['(', '{']) && is_credential(name, &text.into()))
        || has_secret(&line)
}

/// Builds an object without spare capacity, because the history holds many small ones.
fn map_fields(object: &Value, copy: impl Fn(&str, &Value) -> Option<Value>) -> Value {
    let fields = object.as_object().into_iter().flatten();
    let copies = fields.filter_map(|(name, value)| Some((name.clone(), copy(name, value)?)));
    let copies: Vec<_> = copies.collect();
    let mut map = Map::with_capacity(copies.len());
    map.extend(copies);
    map.into()
}

/// Returns the state that the actuator finds when it reads the object. For an ExternalName Service,
/// the API server leaves `internalTrafficPolicy` out of a read, but not out of a watch event.
pub(super) fn state_as_read(raw: &Value) -> String {
    let mut spec = raw["spec"].clone();
    if spec["type"] == "ExternalName"
        && let Some(fields) = spec.as_object_mut()
        && fields.remove("internalTrafficPolicy").is_some()
    {
        return state_of(&serde_json::json!({ "spec": spec }));
    }
    state_of(raw)
}
