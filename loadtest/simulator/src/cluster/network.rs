//! Simulates what the labels of a pod decide: which `ReplicaSet` owns it, and which network policies
//! apply to it. The policies are evaluated here and not by Picket's code, so that an error in one is
//! not repeated in the other.

use super::SimCluster;
use super::pod::Pod;
use crate::objects::POD_TEMPLATE_HASH;
use crate::store::ObjectKey;
use serde_json::{Value, json};

impl SimCluster {
    /// Forgets deleted pods. Like a `ReplicaSet`, releases the pods that no longer have its labels,
    /// and adopts those that have them again.
    pub(super) fn release_and_adopt_pods(&mut self, at: usize) {
        let (store, service) = (&mut self.store, &mut self.services[at]);
        let owned = std::mem::take(&mut service.pods).into_iter();
        let released = std::mem::take(&mut service.released).into_iter();
        let pods = owned.map(|pod| (pod, true));
        for (pod, was_owned) in pods.chain(released.map(|pod| (pod, false))) {
            let key = pod.key(&service.spec);
            let Some(object) = store.get(&key) else {
                continue;
            };
            let labels = &object["metadata"]["labels"];
            let is_owned = pod.replica_set.is_none()
                || (labels["app"] == service.spec.name
                    && labels[POD_TEMPLATE_HASH] == pod.template_hash);
            if let Some((name, uid)) = pod.replica_set.as_ref().filter(|_| is_owned != was_owned) {
                let owners = Vec::from_iter(is_owned.then(|| {
                    json!({
                        "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": name, "uid": uid,
                        "controller": true, "blockOwnerDeletion": true,
                    })
                }));
                store.update(&key, |pod| {
                    pod["metadata"]["ownerReferences"] = json!(owners)
                });
            }
            if is_owned {
                service.pods.push(pod);
            } else {
                service.released.push(pod);
            }
        }
    }

    pub(super) fn read_network_policies(&mut self, at: usize) {
        let pods = &self.services[at].pods;
        let is_cut_off = |pod| !self.allows(at, pod, "Ingress");
        self.services[at].quarantined = !pods.is_empty() && pods.iter().all(is_cut_off);
    }

    /// Returns true if the pod can neither accept nor open a connection.
    pub(crate) fn is_isolated(&self, at: usize, pod: &Pod) -> bool {
        !self.allows(at, pod, "Ingress") && !self.allows(at, pod, "Egress")
    }

    /// Returns whether a new connection to this address succeeds, or `None` if no ready pod has it.
    #[must_use]
    pub fn accepts_connection(&self, ip: &str) -> Option<bool> {
        self.services.iter().enumerate().find_map(|(at, service)| {
            let mut pods = service.pods.iter().chain(&service.released);
            let pod = pods.find(|pod| pod.is_ready() && pod.ip() == ip)?;
            Some(self.allows(at, pod, "Ingress"))
        })
    }

    /// Policies add up: traffic passes if none selects the pod, or if one of them has a rule. Peers
    /// and ports are not simulated, so every rule admits everything.
    fn allows(&self, at: usize, pod: &Pod, direction: &str) -> bool {
        let namespace = self.services[at].spec.namespace;
        let mut policies =
            self.store
                .list("networking.k8s.io/v1", "NetworkPolicy", Some(namespace));
        if policies.is_empty() {
            return true;
        }
        let Some(object) = self
            .store
            .get(&ObjectKey::new("v1", "Pod", namespace, &pod.name))
        else {
            return true;
        };
        let field = direction.to_lowercase();
        let has_rule = |spec: &Value| !items(&spec[&field]).is_empty();
        policies.retain(|policy| {
            let spec = &policy["spec"];
            let applies = match items(&spec["policyTypes"]) {
                [] => direction == "Ingress" || has_rule(spec),
                types => types.iter().any(|one| one == direction),
            };
            applies && selects(&spec["podSelector"], &object["metadata"]["labels"])
        });
        policies.is_empty() || policies.iter().any(|policy| has_rule(&policy["spec"]))
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn selects(selector: &Value, labels: &Value) -> bool {
    let mut wanted = selector["matchLabels"].as_object().into_iter().flatten();
    wanted.all(|(key, value)| labels[key] == *value)
        && items(&selector["matchExpressions"]).iter().all(|term| {
            let value = &labels[term["key"].as_str().unwrap_or_default()];
            match term["operator"].as_str() {
                Some("In") => items(&term["values"]).contains(value),
                Some("NotIn") => !items(&term["values"]).contains(value),
                Some("Exists") => !value.is_null(),
                _ => value.is_null(),
            }
        })
}
