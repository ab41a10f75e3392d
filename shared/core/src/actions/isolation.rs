//! Works out which labels a quarantine takes from a pod, and what still reaches the pod afterwards.
//!
//! NetworkPolicies add up: a policy without rules takes away nothing that another one allows. So
//! the pod has to leave every allow rule, and a rule that selects it anyway defeats the quarantine.

use crate::ids::ServiceId;
use crate::quarantine::{LABEL, label_value, pod_policy_name};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

pub type Labels = BTreeMap<String, String>;

/// A ReplicaSet releases a pod that loses this label.
const TEMPLATE_HASH: &str = "pod-template-hash";

/// What no NetworkPolicy closes.
pub const ALWAYS_OPEN: [&str; 3] = [
    "connections that are already open may survive, depending on the network plugin",
    "the pod's own node can still reach it, and be reached from it",
    "credentials that were copied from the pod still work from elsewhere",
];

/// The result of quarantining one pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Isolation {
    /// The labels that the pod loses.
    pub removed: Labels,
    /// The NetworkPolicies that still admit traffic, such as `allow-all (ingress and egress)`.
    pub admitting: Vec<String>,
    /// NetworkPolicies do not apply to a pod in its node's network.
    pub is_host_network: bool,
}

impl Isolation {
    /// Evaluates a pod or a pod template against the Services and NetworkPolicies of its namespace.
    /// For a pod that is quarantined already, use [`admitting_policies`].
    #[must_use]
    pub fn evaluate(
        service: &ServiceId,
        pod: &Value,
        workload_selector: &Value,
        services: &[Value],
        policies: &[Value],
    ) -> Self {
        let by_service = services
            .iter()
            .map(|service| serde_json::json!({"matchLabels": service["spec"]["selector"]}));
        let by_service: Vec<Value> = by_service.collect();
        let selectors: Vec<&Value> = std::iter::once(workload_selector)
            .chain(&by_service)
            .chain(policies.iter().flat_map(allow_selectors))
            .collect();
        let mut kept = labels_of(pod);
        let mut removed = Labels::from_iter(kept.remove_entry(TEMPLATE_HASH));
        kept.insert(LABEL.to_owned(), label_value(&service.name));
        // Losing a label can bring the pod under a rule that excluded it.
        loop {
            let keys: Vec<&str> = selectors
                .iter()
                .filter(|selector| selects(selector, &kept))
                .flat_map(|selector| required_keys(selector))
                .filter(|key| *key != LABEL && kept.contains_key(*key))
                .collect();
            if keys.is_empty() {
                break;
            }
            removed.extend(keys.into_iter().filter_map(|key| kept.remove_entry(key)));
        }
        Self {
            removed,
            admitting: admitting_policies(&kept, policies),
            is_host_network: pod["spec"]["hostNetwork"] == true,
        }
    }

    /// Returns a sentence that starts with "not isolated" if the policies leave the pod reachable.
    /// `None` promises nothing: only a probe shows that a plugin enforces them.
    #[must_use]
    pub fn gap(&self) -> Option<String> {
        let why = match self.admitting.as_slice() {
            _ if self.is_host_network => {
                "the pod uses its node's network, to which no NetworkPolicy applies".to_owned()
            }
            [] => return None,
            [one] => format!("the NetworkPolicy {one} still admits traffic"),
            all => format!("the NetworkPolicies {} still admit traffic", all.join(", ")),
        };
        Some(format!("not isolated: {why}"))
    }
}

/// Returns the labels of an object or a pod template.
#[must_use]
pub fn labels_of(object: &Value) -> Labels {
    Labels::deserialize(&object["metadata"]["labels"]).unwrap_or_default()
}

/// Names the NetworkPolicies of a pod's namespace that allow it any traffic, with the directions.
#[must_use]
pub fn admitting_policies(labels: &Labels, policies: &[Value]) -> Vec<String> {
    let describe = |policy: &Value| {
        let open = allowed_directions(policy);
        let name = policy["metadata"]["name"].as_str().unwrap_or("?");
        (!open.is_empty() && selects(&policy["spec"]["podSelector"], labels))
            .then(|| format!("{name} ({})", open.join(" and ")))
    };
    policies.iter().filter_map(describe).collect()
}

/// Returns the directions in which a policy has an allow rule that is in force.
fn allowed_directions(policy: &Value) -> Vec<&'static str> {
    let spec = &policy["spec"];
    // Without `policyTypes`, every direction that has rules is in force.
    let is_in_force = |name: &str| {
        items(&spec["policyTypes"]).is_empty()
            || items(&spec["policyTypes"]).iter().any(|one| one == name)
    };
    [("ingress", "Ingress"), ("egress", "Egress")]
        .into_iter()
        .filter(|(key, name)| !items(&spec[key]).is_empty() && is_in_force(name))
        .map(|(key, _)| key)
        .collect()
}

/// Returns the selectors by which a policy allows traffic: that of its own pods, and those of their
/// peers. A peer's namespace is not compared, because removing one label too many is harmless.
fn allow_selectors(policy: &Value) -> Vec<&Value> {
    let spec = &policy["spec"];
    let mut selectors = Vec::new();
    for direction in allowed_directions(policy) {
        selectors.push(&spec["podSelector"]);
        for rule in items(&spec[direction]) {
            let peers = items(&rule["from"]).iter().chain(items(&rule["to"]));
            selectors.extend(peers.map(|peer| &peer["podSelector"]));
        }
    }
    selectors
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns whether a label selector matches. An empty one matches every pod, and so does an unknown
/// operator, because it cannot be shown not to.
#[must_use]
pub fn selects(selector: &Value, labels: &Labels) -> bool {
    let mut wanted = selector["matchLabels"].as_object().into_iter().flatten();
    wanted.all(|(key, value)| labels.get(key).is_some_and(|own| value == own))
        && items(&selector["matchExpressions"]).iter().all(|rule| {
            let own = rule["key"].as_str().and_then(|key| labels.get(key));
            let is_listed = own.is_some_and(|own| items(&rule["values"]).iter().any(|v| v == own));
            match rule["operator"].as_str() {
                Some("In") => is_listed,
                Some("NotIn") => !is_listed,
                Some("Exists") => own.is_some(),
                Some("DoesNotExist") => own.is_none(),
                _ => true,
            }
        })
}

/// Returns the labels without which a selector does not match.
fn required_keys(selector: &Value) -> impl Iterator<Item = &str> {
    let plain = selector["matchLabels"].as_object().into_iter().flatten();
    let by_rule = items(&selector["matchExpressions"])
        .iter()
        .filter(|rule| rule["operator"] == "In" || rule["operator"] == "Exists")
        .filter_map(|rule| rule["key"].as_str());
    plain.map(|(key, _)| key.as_str()).chain(by_rule)
}

/// Returns a manifest for Cilium that denies the traffic of a workload's quarantined pods, whatever
/// other policies allow.
#[must_use]
pub fn cilium_rule(service: &ServiceId) -> String {
    let spec = [
        "endpointSelector:",
        &format!(
            "  matchLabels: {{{LABEL}: {:?}}}",
            label_value(&service.name)
        ),
        "ingressDeny: [{fromEntities: [all]}]",
        "egressDeny: [{toEntities: [all]}]",
    ];
    manifest("cilium.io/v2", "CiliumNetworkPolicy", service, &spec)
}

/// Same as [`cilium_rule`], for Calico. It comes before every Kubernetes NetworkPolicy.
#[must_use]
pub fn calico_rule(service: &ServiceId) -> String {
    let spec = [
        "order: 0",
        &format!("selector: {LABEL} == {:?}", label_value(&service.name)),
        "types: [Ingress, Egress]",
        "ingress: [{action: Deny}]",
        "egress: [{action: Deny}]",
    ];
    manifest("projectcalico.org/v3", "NetworkPolicy", service, &spec)
}

fn manifest(version: &str, kind: &str, service: &ServiceId, spec: &[&str]) -> String {
    // Calico reads what comes before a dot as the name of a tier.
    let name = pod_policy_name(&service.name).replace('.', "-");
    format!(
        "apiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name:?}, namespace: {:?}}}\n\
         spec:\n  {}\n",
        service.namespace,
        spec.join("\n  ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn policy(name: &str, spec: &Value) -> Value {
        json!({"metadata": {"name": name}, "spec": spec})
    }

    fn evaluate(policies: &[Value]) -> Isolation {
        let labels = json!({"app": "cart", "pod-template-hash": "7d", "role": "web",
            "db": "client", "tier": "front", "team": "a"});
        let services = [
            json!({"spec": {"selector": {"role": "web"}}}),
            json!({"spec": {"selector": {"team": "b"}}}),
            json!({"spec": {"type": "ExternalName"}}),
        ];
        Isolation::evaluate(
            &ServiceId::new("east", "shop", "cart"),
            &json!({"metadata": {"labels": labels}}),
            &json!({"matchLabels": {"app": "cart"}}),
            &services,
            policies,
        )
    }

    #[test]
    fn pod_leaves_its_replica_set_services_and_allow_rules() {
        let peer = json!({"podSelector": {"matchLabels": {"db": "client"}}});
        // This rule selects the pod only once it has lost `app`.
        let late = json!({"matchExpressions": [
            {"key": "tier", "operator": "Exists"}, {"key": "app", "operator": "DoesNotExist"}]});
        let found = evaluate(&[
            policy(
                "db",
                &json!({"podSelector": {"matchLabels": {"app": "db"}}, "ingress": [{"from": [peer]}]}),
            ),
            policy("late", &json!({"podSelector": late, "egress": [{}]})),
            policy(
                "deny",
                &json!({"podSelector": {"matchLabels": {"team": "a"}}}),
            ),
        ]);
        assert_eq!(
            Vec::from_iter(found.removed.keys()),
            ["app", "db", "pod-template-hash", "role", "tier"]
        );
        assert_eq!(found.gap(), None);
    }

    #[test]
    fn names_the_policies_that_no_label_escapes() {
        let others =
            json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["cart"]}]});
        let found = evaluate(&[
            policy(
                "dns",
                &json!({"podSelector": {}, "egress": [{"ports": [{"port": 53}]}]}),
            ),
            policy(
                "others",
                &json!({"podSelector": others, "ingress": [{}], "egress": [{}]}),
            ),
            policy(
                "unused",
                &json!({"podSelector": {}, "policyTypes": ["Ingress"], "egress": [{}]}),
            ),
        ]);
        assert_eq!(
            found.gap().unwrap(),
            "not isolated: the NetworkPolicies dns (egress), others (ingress and egress) still \
             admit traffic"
        );
    }

    #[test]
    fn pod_in_the_network_of_its_node_is_not_isolated() {
        let (service, pod) = (
            ServiceId::new("east", "shop", "cart"),
            json!({"spec": {"hostNetwork": true}}),
        );
        let found = Isolation::evaluate(&service, &pod, &Value::Null, &[], &[]);
        assert!(found.gap().unwrap().contains("node's network"));
    }
}
