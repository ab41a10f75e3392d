//! The names that a quarantine uses in a cluster, and its NetworkPolicy before and after it is lifted.

use super::{Properties, Style, object_beside};
use crate::action::{Digest, RemediationKind, Reversibility};
use crate::cause::Cause;
use crate::effects::{Effects, Isolates};
use crate::hardening::MISSING_HARDENING;
use crate::ids::ServiceId;
use crate::manifest::AgentManifest;
use crate::outcome::ObjectRef;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The label of a quarantined pod. Its value is [`label_value`].
pub const LABEL: &str = "picket.dev/quarantine";
/// The value of [`LABEL`] that a lifted policy selects. No pod has it.
pub const LIFTED: &str = "lifted";
/// The annotation of a quarantined pod that records its removed labels, as a JSON object.
pub const REMOVED_LABELS_ANNOTATION: &str = "picket.dev/removed-labels";
/// The annotation of a quarantined pod that names the workload that it was taken from.
pub const WORKLOAD_ANNOTATION: &str = "picket.dev/quarantined-from";

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: false,
    // A quarantine has no preconditions, because it must not be delayed.
    preconditions: &[],
};

pub(super) fn effects(isolates: Isolates) -> Effects {
    Effects {
        isolates,
        ..PROPERTIES.effects()
    }
}

/// Returns the policy that denies the traffic of a workload's quarantined pods.
#[must_use]
pub fn deny_policy(service: &ServiceId, cluster_wide: bool) -> ObjectRef {
    if !cluster_wide {
        return object_beside(service, "NetworkPolicy", &pod_policy_name(&service.name));
    }
    ObjectRef {
        kind: "ClusterNetworkPolicy".to_owned(),
        namespace: String::new(),
        name: cluster_policy_name(service),
    }
}

pub(super) fn describe(style: Style<'_>) -> String {
    match style {
        Style::Sentence(service) => format!("quarantine {service} by NetworkPolicy"),
        Style::Summary(_) => "Quarantine the pods with a NetworkPolicy".to_owned(),
    }
}

pub(super) fn describe_denial(style: Style<'_>, cluster_wide: bool) -> String {
    let scope = if cluster_wide { "Cluster" } else { "" };
    match style {
        Style::Sentence(service) => {
            format!("deny the traffic of quarantined pods of {service} by {scope}NetworkPolicy")
        }
        Style::Summary(_) => "Block the traffic of quarantined pods".to_owned(),
    }
}

pub(super) fn describe_pod(style: Style<'_>, pod: &str) -> String {
    match style {
        Style::Sentence(service) => format!("quarantine pod {pod} of {service}"),
        Style::Summary(_) => format!("Quarantine pod {pod}"),
    }
}

/// Returns the value of [`LABEL`] for a workload's pods: its name, or a digest if the name is too
/// long for a label, has a kind in front of it, or is [`LIFTED`].
#[must_use]
pub fn label_value(service: &str) -> String {
    if service.len() <= 63 && !service.contains('/') && service != LIFTED {
        return service.to_owned();
    }
    Digest::of(service.as_bytes()).0[..32].to_owned()
}

/// Returns a built-in manifest as it is from rule level 11 on. The steps of a containment do less
/// than `quarantine`, and `harden` always needs approval, so what the agent has earned covers them.
#[must_use]
pub fn with_containment(mut manifest: AgentManifest) -> AgentManifest {
    use RemediationKind as R;
    if let Some(remedies) = manifest.causes.get_mut(&Cause::SuspiciousWorkload) {
        *remedies = vec![R::DenyTraffic, R::QuarantinePod, R::Quarantine];
        manifest.causes.insert(MISSING_HARDENING, vec![R::Harden]);
    }
    manifest
}

/// Returns the name of a service's policy.
#[must_use]
pub fn policy_name(service: &str) -> String {
    match service.split_once('/') {
        Some((kind, name)) => format!("picket-quarantine.{}.{name}", kind.to_lowercase()),
        None => format!("picket-quarantine-{service}"),
    }
}

/// Returns the name of the NetworkPolicy for a workload's quarantined pods.
#[must_use]
pub fn pod_policy_name(service: &str) -> String {
    format!("picket-quarantine.pods.{}", label_value(service))
}

/// Returns the name of the ClusterNetworkPolicy for a workload's quarantined pods.
#[must_use]
pub fn cluster_policy_name(service: &ServiceId) -> String {
    let value = label_value(&service.name);
    format!("picket-quarantine.{}.{value}", service.namespace)
}

/// Returns the spec of a NetworkPolicy that allows nothing to pods with this value of [`LABEL`].
#[must_use]
pub fn deny_policy_spec(value: &str) -> Value {
    json!({"podSelector": {"matchLabels": {LABEL: value}}, "policyTypes": ["Ingress", "Egress"]})
}

/// Same as [`deny_policy_spec`], for a ClusterNetworkPolicy. It overrides every NetworkPolicy, but
/// cannot name senders outside the cluster.
#[must_use]
pub fn cluster_deny_policy_spec(namespace: &str, value: &str) -> Value {
    let everywhere = [
        json!({"namespaces": {}}),
        json!({"networks": ["0.0.0.0/0", "::/0"]}),
    ];
    json!({
        "tier": "Admin",
        "priority": 0,
        "subject": {"pods": {
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
            "podSelector": {"matchLabels": {LABEL: value}},
        }},
        "ingress": [{"action": "Deny", "from": [{"namespaces": {}}]}],
        "egress": [{"action": "Deny", "to": everywhere}],
    })
}

/// The selector of a workload's pods. Journals store it, and older ones contain only the labels.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PodSelector {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pod_labels: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pod_expressions: Option<Value>,
}

impl PodSelector {
    /// Reads the selector of a workload or its manifest.
    #[must_use]
    pub fn from_workload(workload: &Value) -> Self {
        let selector = &workload["spec"]["selector"];
        let (labels, expressions) = (&selector["matchLabels"], &selector["matchExpressions"]);
        let has_labels = labels.as_object().is_some_and(|all| !all.is_empty());
        let has_expressions = expressions.as_array().is_some_and(|all| !all.is_empty());
        Self {
            pod_labels: has_labels.then(|| labels.clone()),
            pod_expressions: has_expressions.then(|| expressions.clone()),
        }
    }

    /// Returns the spec that allows the pods nothing.
    ///
    /// Network policies are additive: traffic that another policy allows stays allowed, and a rule
    /// for name resolution here would open a port that the namespace has closed.
    ///
    /// # Errors
    /// Returns a message if the selector is empty, because it would match the whole namespace.
    pub fn isolation_policy_spec(&self) -> Result<Value, &'static str> {
        let selector: Map<String, Value> = [
            ("matchLabels", &self.pod_labels),
            ("matchExpressions", &self.pod_expressions),
        ]
        .into_iter()
        .filter_map(|(key, part)| Some((key.to_owned(), part.clone()?)))
        .collect();
        if selector.is_empty() {
            return Err("the workload has no selector for its pods");
        }
        Ok(json!({"podSelector": selector, "policyTypes": ["Ingress", "Egress"]}))
    }
}

/// Returns the spec of a lifted quarantine. It selects no pod.
///
/// The policy is not deleted, because Picket's role has no permission for that, and a GitOps
/// controller that does not prune would keep the policy although its file is gone.
#[must_use]
pub fn lifted_policy_spec() -> Value {
    deny_policy_spec(LIFTED)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy_selector_for(selector: &Value) -> Result<Value, &'static str> {
        let spec = PodSelector::from_workload(&json!({"spec": {"selector": selector}}))
            .isolation_policy_spec()?;
        Ok(spec["podSelector"].clone())
    }

    #[test]
    fn policy_has_the_whole_selector_of_the_workload() {
        let stable = json!([{"key": "track", "operator": "NotIn", "values": ["canary"]}]);
        let both = json!({"matchLabels": {"app": "cart"}, "matchExpressions": stable});
        assert_eq!(policy_selector_for(&both), Ok(both));
        assert_eq!(
            policy_selector_for(&json!({"matchLabels": {}, "matchExpressions": stable})),
            Ok(json!({"matchExpressions": stable}))
        );
    }

    #[test]
    fn empty_selector_is_refused() {
        for empty in [
            json!(null),
            json!({"matchLabels": {}, "matchExpressions": []}),
        ] {
            assert!(policy_selector_for(&empty).is_err(), "{empty}");
        }
    }

    #[test]
    fn selector_with_labels_alone_keeps_its_stored_form() {
        let stored = json!({"pod_labels": {"app": "cart"}});
        let selector = PodSelector::deserialize(&stored).unwrap();
        assert_eq!(serde_json::to_value(&selector).unwrap(), stored);
        assert_eq!(
            selector.isolation_policy_spec().unwrap()["podSelector"],
            json!({"matchLabels": {"app": "cart"}})
        );
    }
}
