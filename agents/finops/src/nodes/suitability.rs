//! Whether a node suits a pod, whatever else runs there.

use picket_inventory::fields::{array_at, selects, str_at};
use picket_inventory::{ClusterObjects, Kind, Object};
use serde_json::{Value, json};
use std::cell::OnceCell;

/// Old volumes name their zones in these labels, separated by two underscores.
const ZONE_LABELS: [&str; 2] = [
    "topology.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/zone",
];

/// The first test that a node fails.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Suitability {
    NotSelected,
    Tainted,
    WithoutVolume,
    Suitable,
}

/// What a pod demands of a node. Pods with the same demands share them, and with them the answers.
#[derive(Default)]
pub(super) struct Demands<'a> {
    labels: Option<&'a Value>,
    affinity: Option<&'a Value>,
    tolerations: &'a [Value],
    /// A node selector for each volume.
    volumes: Vec<Value>,
    answers: Vec<OnceCell<Suitability>>,
}

/// Returns the name of each of a pod's claims, with its volume if that is known.
pub(super) fn claims_of<'a>(
    pod: &'a Object,
    objects: &'a ClusterObjects,
) -> impl Iterator<Item = (&'a str, Option<&'a Object>)> {
    let volumes = array_at(pod.pod_spec(), "/volumes").iter();
    volumes
        .filter_map(|volume| str_at(volume, "/persistentVolumeClaim/claimName"))
        .map(|name| {
            let claim = objects.get(Kind::PersistentVolumeClaim, &pod.namespace, name);
            let volume = claim.and_then(|claim| str_at(&claim.fields, "/spec/volumeName"));
            (
                name,
                volume.and_then(|volume| objects.get(Kind::PersistentVolume, "", volume)),
            )
        })
}

fn selector_of_volume(volume: &Object) -> Option<Value> {
    volume.fields.pointer("/spec/nodeAffinity/required").cloned().or_else(|| {
        let zones = ZONE_LABELS.iter().find_map(|key| crate::cost::label(volume, key))?;
        let zones: Vec<_> = zones.split("__").collect();
        let terms = ZONE_LABELS.map(|key| json!({"matchExpressions": [{"key": key, "operator": "In", "values": zones}]}));
        Some(json!({"nodeSelectorTerms": terms}))
    })
}

impl<'a> Demands<'a> {
    pub fn of(pod: &'a Object, objects: &'a ClusterObjects) -> Self {
        let spec = pod.pod_spec();
        Self {
            labels: spec.get("nodeSelector"),
            affinity: spec["affinity"]["nodeAffinity"]
                .get("requiredDuringSchedulingIgnoredDuringExecution"),
            tolerations: array_at(spec, "/tolerations"),
            volumes: claims_of(pod, objects)
                .filter_map(|(_, volume)| selector_of_volume(volume?))
                .collect(),
            answers: Vec::new(),
        }
    }

    /// Returns a text that equal demands share.
    pub fn key(&self) -> String {
        serde_json::to_string(&(self.labels, self.affinity, self.tolerations, &self.volumes))
            .unwrap_or_default()
    }

    pub fn for_nodes(self, count: usize) -> Self {
        Self {
            answers: vec![OnceCell::new(); count],
            ..self
        }
    }

    pub fn of_node(&self, position: usize, node: &Object) -> Suitability {
        *self.answers[position].get_or_init(|| {
            let labels = &node.fields["metadata"]["labels"];
            let mut wanted = self.labels.and_then(Value::as_object).into_iter().flatten();
            let mut taints = array_at(&node.fields, "/spec/taints").iter();
            let is_tolerated = |taint: &Value| {
                taint["effect"] == "PreferNoSchedule"
                    || self
                        .tolerations
                        .iter()
                        .any(|toleration| tolerates(toleration, taint))
            };
            if !wanted.all(|(key, value)| labels[key] == *value)
                || !self
                    .affinity
                    .is_none_or(|selector| selects_node(selector, node))
            {
                Suitability::NotSelected
            } else if !taints.all(is_tolerated) {
                Suitability::Tainted
            } else if !self
                .volumes
                .iter()
                .all(|selector| selects_node(selector, node))
            {
                Suitability::WithoutVolume
            } else {
                Suitability::Suitable
            }
        })
    }
}

fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let agrees =
        |field: &str| str_at(toleration, field).is_none_or(|own| Some(own) == str_at(taint, field));
    agrees("/key")
        && agrees("/effect")
        && (toleration["operator"] == "Exists"
            || str_at(toleration, "/value") == str_at(taint, "/value"))
}

fn selects_node(selector: &Value, node: &Object) -> bool {
    let (labels, name) = (
        &node.fields["metadata"]["labels"],
        json!({"metadata.name": node.name}),
    );
    array_at(selector, "/nodeSelectorTerms").iter().any(|term| {
        let on_labels = array_at(term, "/matchExpressions")
            .iter()
            .map(|rule| (rule, labels));
        let on_name = array_at(term, "/matchFields")
            .iter()
            .map(|rule| (rule, &name));
        let mut rules = on_labels.chain(on_name).peekable();
        rules.peek().is_some() && rules.all(|(rule, labels)| holds(rule, labels))
    })
}

/// A node selector has two operators more than a label selector.
fn holds(rule: &Value, labels: &Value) -> bool {
    let number = |text: &Value| text.as_str()?.parse::<i64>().ok();
    let numbers = || number(&labels[rule["key"].as_str()?]).zip(number(&rule["values"][0]));
    match rule["operator"].as_str() {
        Some("Gt") => numbers().is_some_and(|(own, bound)| own > bound),
        Some("Lt") => numbers().is_some_and(|(own, bound)| own < bound),
        _ => selects(&json!({"matchExpressions": [rule]}), labels),
    }
}
