//! The remedy `revert_change`. The state machine calls these functions, so changing an answer needs
//! a new rule level.

use super::scaling::AUTOSCALER;
use super::{Fields, Properties, Style, escape_segment, values_at};
use crate::action::{Digest, RemediationKind, Reversibility};
use crate::cause::Cause;
use crate::change::{ChangedObject, FieldChange, FieldPath, FieldValue, PathStep};
use crate::effects::{Effects, Replicas};
use crate::ids::AgentKind;
use crate::limits::{Message, Wording};
use crate::manifest::AgentManifest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A change of an object broke a workload that depends on it.
pub const BAD_CHANGE: Cause = Cause::named("bad_change");
/// Maximum size of a revert as JSON. Every coordinator node keeps it in memory.
pub const REVERT_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of reverts on offer for one workload.
pub const OFFERS_MAX: usize = 8;

/// The fields of a Service's spec that the API server assigns, or that can capture any address.
const ADDRESSES: [&str; 4] = [
    "clusterIP",
    "clusterIPs",
    "externalIPs",
    "healthCheckNodePort",
];

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: false,
    // The object must be as the change left it, which is part of the action itself.
    preconditions: &[],
};

pub(super) fn effects(revert: &Revert) -> Effects {
    let restarts = revert.needs_restart;
    Effects {
        has_earlier_values: true,
        replaces_pods: restarts,
        ends_rollout: restarts,
        replicas: if revert.is_of_autoscaler() {
            Replicas::EarlierAutoscaler
        } else {
            Replicas::Same
        },
        pods_max: revert.max_replicas().filter(|_| !restarts),
        may_remove_all_pods: revert.has_unknown_scale() && !restarts,
        widens_exposure: revert.widens_exposure(),
        ..PROPERTIES.effects()
    }
}

pub(super) fn describe(style: Style<'_>, revert: &Revert) -> String {
    let change = format!(
        "the change of {} {}",
        revert.object.kind, revert.object.name
    );
    match (style, revert.needs_restart) {
        (Style::Sentence(service), true) => format!("revert {change} and restart {service}"),
        (Style::Sentence(service), false) => format!("revert {change} for {service}"),
        (Style::Summary(_), true) => format!("Revert {change} and restart the pods"),
        (Style::Summary(_), false) => format!("Revert {change}"),
    }
}

/// Sets each field from `after` back to `before`. The coordinator accepts it only if the observer
/// reports its digest, so an agent cannot choose the values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revert {
    pub object: ChangedObject,
    /// The [`state_of`] the object after the change.
    pub state: String,
    pub fields: Vec<FieldChange>,
    /// True if the workload's pods read the object only when they start.
    pub needs_restart: bool,
}

impl Revert {
    /// Returns the digest that the observer reports in the facts of the workload.
    ///
    /// # Panics
    /// Never: the type has no map.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(&serde_json::to_vec(self).expect("serialization cannot fail"))
    }

    /// Checks that Picket may write these fields: those under `spec` of a Service, an Ingress or an
    /// autoscaler, or under `data` of a ConfigMap, all with exact values.
    ///
    /// # Errors
    /// Returns the first reason why it may not.
    pub fn check(&self) -> Result<(), Message> {
        let (object, wording) = (&self.object, Wording::Current);
        let kind = object.kind.as_str();
        let root = match kind {
            "ConfigMap" => "data",
            "Service" | "Ingress" | AUTOSCALER if !self.needs_restart => "spec",
            _ => return Err(wording.kind_not_revertible()),
        };
        if !is_object_name(&object.namespace) || !is_object_name(&object.name) {
            return Err(wording.invalid_object_name());
        }
        let size = serde_json::to_vec(self).map_or(usize::MAX, |bytes| bytes.len());
        if self.fields.is_empty() || size > REVERT_BYTES_MAX {
            return Err(wording.invalid_revert_size(REVERT_BYTES_MAX));
        }
        for field in &self.fields {
            let is_allowed = match keys(field)[..] {
                ["data"] => root == "data",
                [first, second, ..] => {
                    first == root && !(kind == "Service" && ADDRESSES.contains(&second))
                }
                _ => false,
            };
            if !is_allowed || !matches!(field.path.0.first(), Some(PathStep::Key(_))) {
                return Err(wording.field_not_revertible(root));
            }
            let is_exact = |value| value == &FieldValue::Absent || exact(value).is_some();
            if !is_exact(&field.before) || !is_exact(&field.after) {
                return Err(wording.value_not_revertible());
            }
        }
        Ok(())
    }

    /// Returns why a person must approve it. `is_trusted` is the policy's `revert_without_approval`.
    #[must_use]
    pub fn approval_reason(&self, is_trusted: bool) -> Option<Message> {
        let (object, wording) = (&self.object, Wording::Current);
        if self.widens_exposure() {
            return Some(wording.revert_widens_exposure(&object.kind, &object.name));
        }
        (!is_trusted).then(|| wording.revert_needs_person())
    }

    #[must_use]
    pub fn widens_exposure(&self) -> bool {
        widens_exposure(&self.object.kind, &self.fields)
    }

    #[must_use]
    pub fn is_of_autoscaler(&self) -> bool {
        self.object.kind == AUTOSCALER
    }

    /// Returns true if both write to the same object.
    #[must_use]
    pub fn shares_object(&self, other: &Self) -> bool {
        let (one, other) = (&self.object, &other.object);
        (&one.kind, &one.namespace, &one.name) == (&other.kind, &other.namespace, &other.name)
    }

    /// Returns the number of replicas above which the autoscaler removes pods afterwards, if the
    /// revert sets it.
    #[must_use]
    pub fn max_replicas(&self) -> Option<u32> {
        let is_max = |field: &&FieldChange| keys(field) == ["spec", "maxReplicas"];
        let max = exact(&self.fields.iter().find(is_max)?.before)?;
        u32::try_from(max.as_u64()?).ok()
    }

    /// Returns true if the revert can let an autoscaler remove any number of pods: it gives it
    /// another target, or a minimum of zero.
    #[must_use]
    pub fn has_unknown_scale(&self) -> bool {
        self.fields.iter().any(|field| match keys(field)[..] {
            ["spec", "scaleTargetRef", ..] => true,
            ["spec", "minReplicas"] => exact(&field.before) == Some(json!(0)),
            _ => false,
        })
    }
}

/// Returns false only if it is certain that no client, host, path or outer port is added, and
/// that no selector loses a label.
pub(super) fn widens_exposure(kind: &str, taken_back: &[FieldChange]) -> bool {
    // These say how a request gets to its backend, and not who may send it.
    let inner: &[&str] = match kind {
        "Service" => &["targetPort", "appProtocol", "sessionAffinity"],
        "Ingress" => &["port"],
        _ => return false,
    };
    let outer = |value| exact(value).map(|value| without(value, inner));
    !taken_back.iter().all(|field| match keys(field)[..] {
        ["spec", "selector", _] => field.before != FieldValue::Absent,
        ["spec", "selector"] => false,
        ["spec", "type"] => exact(&field.before) == Some(json!("ClusterIP")),
        ref keys => {
            keys.iter().any(|key| inner.contains(key))
                || outer(&field.before) == outer(&field.after)
        }
    })
}

/// Returns true if the name is safe as a part of a request's path.
pub(crate) fn is_object_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'))
}

/// Returns the fields that take the change back in a cluster.
///
/// # Errors
/// Returns a message if the revert is not allowed, or the object has changed again.
pub fn fields(revert: &Revert, target: &Value) -> Result<Fields, String> {
    revert.check().map_err(String::from)?;
    if target["metadata"]["uid"] != revert.object.uid.as_str() {
        return Err("it was deleted and created again after the change".to_owned());
    }
    // The state of a ConfigMap is only a short checksum.
    let mut fields = revert.fields.iter();
    let has_other_data = revert.object.kind == "ConfigMap"
        && fields.any(|field| field.path.get(target) != field.after.parsed().as_ref());
    if has_other_data || state_of(target) != revert.state {
        return Err("it has changed again since the change to revert".to_owned());
    }
    let mut restored = target.clone();
    for field in &revert.fields {
        field.path.set(&mut restored, field.before.parsed());
    }
    let pointers: Vec<String> = revert.fields.iter().map(|f| pointer(&f.path)).collect();
    Ok(values_at(&restored, &pointers))
}

/// Returns the pointer of the field, or of the first list on its path: a merge patch replaces a
/// list as a whole, and an index may mean another item by the time of an undo.
fn pointer(path: &FieldPath) -> String {
    let keys = path.0.iter().map_while(|step| match step {
        PathStep::Key(key) => Some(format!("/{}", escape_segment(key))),
        PathStep::Item { .. } => None,
    });
    keys.collect()
}

fn keys(field: &FieldChange) -> Vec<&str> {
    let steps = field.path.0.iter();
    let keys = steps.filter_map(|step| match step {
        PathStep::Key(key) => Some(key.as_str()),
        PathStep::Item { .. } => None,
    });
    keys.collect()
}

fn exact(value: &FieldValue) -> Option<Value> {
    match value {
        FieldValue::Json(text) => serde_json::from_str(text).ok(),
        FieldValue::Absent | FieldValue::Redacted(_) => None,
    }
}

fn without(value: Value, keys: &[&str]) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(|one| without(one, keys)).collect(),
        Value::Object(fields) => fields
            .into_iter()
            .filter(|(key, _)| !keys.contains(&key.as_str()))
            .map(|(key, one)| (key, without(one, keys)))
            .collect(),
        other => other,
    }
}

/// Identifies the content of an object as the API returns it. Metadata and status do not count.
///
/// For a ConfigMap it is a checksum of 16 bits, because a full digest would let anyone test guesses
/// of a password in it. So the writer also compares each field that it reverts.
#[must_use]
pub fn state_of(object: &Value) -> String {
    let (mut content, digits) = match object.get("spec") {
        Some(spec) => (spec.clone(), 32),
        None => {
            let part = |key| object[key].as_object().filter(|all| !all.is_empty());
            (json!([part("data"), part("binaryData")]), 4)
        }
    };
    content.sort_all_objects();
    Digest::of(content.to_string().as_bytes()).0[..digits].to_owned()
}

/// Returns a built-in manifest as it is from rule level 12 on. A revert needs approval until an
/// operator changes the policy, and the agent could roll back before, so it keeps its phase.
#[must_use]
pub fn with_revert_change(mut manifest: AgentManifest) -> AgentManifest {
    if manifest.name == AgentKind::Sre {
        let remedies = vec![RemediationKind::RevertChange, RemediationKind::Rollback];
        manifest.causes.insert(BAD_CHANGE, remedies);
    }
    manifest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty `before` stands for an absent field.
    fn revert(kind: &str, path: &str, before: &str, after: &str) -> Revert {
        let value = |text: &str| match text {
            "" => FieldValue::Absent,
            _ => FieldValue::Json(text.into()),
        };
        let steps = path.split('.').map(|key| PathStep::Key(key.into()));
        Revert {
            object: ChangedObject {
                kind: kind.into(),
                namespace: "shop".into(),
                name: "api".into(),
                uid: "1".into(),
            },
            state: String::new(),
            fields: vec![FieldChange {
                path: FieldPath(steps.collect()),
                before: value(before),
                after: value(after),
            }],
            needs_restart: false,
        }
    }

    #[test]
    fn only_exact_values_of_allowed_fields_can_be_reverted() {
        for (kind, path, is_allowed) in [
            ("Service", "spec.ports", true),
            ("ConfigMap", "data.url", true),
            ("ConfigMap", "spec.ports", false),
            ("Service", "spec", false),
            ("Service", "spec.clusterIP", false),
            ("Ingress", "metadata.annotations.auth", false),
            ("NetworkPolicy", "spec.ingress", false),
        ] {
            let checked = revert(kind, path, "1", "").check();
            assert_eq!(checked.is_ok(), is_allowed, "{kind} {path}");
        }
        let spoilers: [fn(&mut Revert); 6] = [
            |one| one.fields[0].before = FieldValue::Redacted("1".into()),
            |one| one.fields[0].after = FieldValue::Json("{".into()),
            |one| one.fields.clear(),
            |one| one.object.name = "../secrets".into(),
            |one| one.state = "0".repeat(REVERT_BYTES_MAX),
            |one| one.needs_restart = true,
        ];
        for (index, spoil) in spoilers.into_iter().enumerate() {
            let mut one = revert("Service", "spec.ports", "1", "2");
            spoil(&mut one);
            assert!(one.check().is_err(), "{index}");
        }
    }

    #[test]
    fn exposure_widens_unless_only_the_way_to_the_backend_changes() {
        let port =
            |outer: u16, inner: u16| json!([{"port": outer, "targetPort": inner}]).to_string();
        for (kind, path, before, after, widens) in [
            ("Service", "spec.ports", &*port(80, 1), &*port(80, 2), false),
            ("Service", "spec.ports", &*port(22, 1), &*port(80, 1), true),
            ("Service", "spec.selector.app", "1", "2", false),
            ("Service", "spec.selector.app", "", "2", true),
            ("Service", "spec.type", r#""ClusterIP""#, "2", false),
            ("Service", "spec.type", r#""NodePort""#, "2", true),
            ("Service", "spec.loadBalancerSourceRanges", "", "[1]", true),
            (
                "Ingress",
                "spec.defaultBackend.service.port",
                "1",
                "2",
                false,
            ),
            (
                "Ingress",
                "spec.defaultBackend.service.name",
                "1",
                "2",
                true,
            ),
            ("Ingress", "spec.tls", "", "[1]", true),
            ("ConfigMap", "data.url", "1", "2", false),
        ] {
            let found = revert(kind, path, before, after).widens_exposure();
            assert_eq!(found, widens, "{kind} {path} {before}");
        }
    }

    #[test]
    fn state_depends_on_content_alone() {
        for root in ["spec", "data"] {
            let state = state_of(&json!({root: {"a": "1", "b": "2"}}));
            let same = json!({"metadata": {"name": "x"}, root: {"b": "2", "a": "1"}});
            assert_eq!(state_of(&same), state);
            assert_ne!(state_of(&json!({root: {"a": "1", "b": "3"}})), state);
        }
    }
}
