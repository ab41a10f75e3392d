//! Workloads that serve only while their variable, their ConfigMap and their Service are right, and
//! the changes with which a person breaks them.

use super::SimCluster;
use super::pod::Pod;
use crate::objects;
use crate::store::ObjectKey;
use crate::topology::ServiceSpec;
use serde_json::{Value, json};

/// The value of the variable without which the program does not start.
pub const RIGHT_VALUE: &str = "k7Qz-right-2f9a";
/// The value that [`Misconfiguration::AppliedAgain`] gives it.
pub const WRONG_VALUE: &str = "m3Xv-wrong-81cd";
const VARIABLE: &str = "BACKEND_PASSWORD";
const RIGHT_MODE: &str = "serve";

/// A change that breaks one of the `configured_services`.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Misconfiguration {
    /// The Deployment is deleted with its ReplicaSets, and created again with a wrong variable.
    AppliedAgain,
    ServiceDeleted,
    /// Running pods keep what they have loaded.
    ConfigMapDeleted,
    /// Running pods keep what they have loaded.
    ConfigMapEdited,
}

fn config_map_key(spec: &ServiceSpec) -> ObjectKey {
    let name = format!("{}-settings", spec.name);
    ObjectKey::new("v1", "ConfigMap", spec.namespace, &name)
}

fn service_key(spec: &ServiceSpec) -> ObjectKey {
    ObjectKey::new("v1", "Service", spec.namespace, spec.name)
}

fn configured_deployment(spec: &ServiceSpec, value: &str) -> Value {
    let mut deployment = objects::deployment(spec, "v1.0.0");
    let container = &mut deployment["spec"]["template"]["spec"]["containers"][0];
    container["env"] = json!([{"name": VARIABLE, "value": value}]);
    container["envFrom"] = json!([{"configMapRef": {"name": config_map_key(spec).name}}]);
    deployment
}

/// Returns the workload and its ConfigMap as they are at the start.
pub(super) fn initial_objects(spec: &ServiceSpec) -> Vec<Value> {
    let config_map = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": config_map_key(spec).name, "namespace": spec.namespace, "labels": {"app": spec.name}},
        "data": {"MODE": RIGHT_MODE},
    });
    vec![config_map, configured_deployment(spec, RIGHT_VALUE)]
}

impl SimCluster {
    pub(super) fn is_configured(&self, at: usize) -> bool {
        let name = self.services[at].spec.name;
        self.parameters.configured_services.contains(&name)
    }

    /// Returns true if the pod's program would exit when it reads its configuration now.
    pub(super) fn is_misconfigured(&self, at: usize, pod: &Pod) -> bool {
        if !self.is_configured(at) {
            return false;
        }
        let spec = &self.services[at].spec;
        let has_variable = self.store.get(&pod.key(spec)).is_some_and(|pod| {
            let variables = pod["spec"]["containers"][0]["env"].as_array();
            let right = json!({"name": VARIABLE, "value": RIGHT_VALUE});
            variables.is_some_and(|variables| variables.contains(&right))
        });
        let settings = self.store.get(&config_map_key(spec));
        !has_variable || settings.is_none_or(|settings| settings["data"]["MODE"] != RIGHT_MODE)
    }

    /// Returns true if no Service leads to the workload's pods.
    pub(super) fn lacks_service(&self, at: usize) -> bool {
        let spec = &self.services[at].spec;
        let selects = |service: &Value| service["spec"]["selector"] == json!({"app": spec.name});
        self.is_configured(at)
            && !(self.store.get(&service_key(spec))).is_some_and(|service| selects(service))
    }

    /// Makes the change, as a person does.
    ///
    /// # Panics
    /// If the cluster has no such service.
    pub fn misconfigure(&mut self, name: &str, change: Misconfiguration) {
        let at = self.service_index(name).expect("a service of the cluster");
        let spec = self.services[at].spec.clone();
        match change {
            Misconfiguration::AppliedAgain => self.apply_again(at, &spec),
            Misconfiguration::ServiceDeleted => _ = self.store.delete(&service_key(&spec), None),
            Misconfiguration::ConfigMapDeleted => {
                _ = self.store.delete(&config_map_key(&spec), None);
            }
            Misconfiguration::ConfigMapEdited => {
                let edit = |settings: &mut Value| settings["data"]["MODE"] = json!("sevre");
                self.store.update(&config_map_key(&spec), edit);
            }
        }
    }

    fn apply_again(&mut self, at: usize, spec: &ServiceSpec) {
        let sets = self.replica_sets_of(at);
        let service = &mut self.services[at];
        let pods = std::mem::take(&mut service.pods);
        service.deployment = None;
        service.revision = 0;
        let keys = std::iter::once(objects::deployment_key(spec))
            .chain(sets.iter().filter_map(|set| ObjectKey::from_object(set)))
            .chain(pods.iter().map(|pod| pod.key(spec)));
        for key in keys {
            _ = self.store.delete(&key, None);
        }
        _ = self.store.create(configured_deployment(spec, WRONG_VALUE));
    }

    /// Returns true if the service's requests reach a ready pod, and all of its pods are ready.
    #[must_use]
    pub fn serves(&self, name: &str) -> bool {
        self.service_index(name).is_some_and(|at| {
            let service = &self.services[at];
            let ready = service.ready_pod_count();
            ready > 0 && ready == service.pods.len() && !service.is_cut_off()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Misconfiguration::*;
    use super::*;
    use crate::parameters::SimParameters;
    use picket_core::time::Timestamp;

    #[test]
    fn workload_fails_until_each_object_is_put_back() {
        let parameters = SimParameters {
            configured_services: &["cart"],
            ..SimParameters::default()
        };
        for change in [ServiceDeleted, ConfigMapDeleted, ConfigMapEdited] {
            let mut cluster = SimCluster::new("east", 1, Timestamp(0), parameters.clone());
            let at = cluster.service_index("cart").unwrap();
            let spec = cluster.services[at].spec.clone();
            let other = match change {
                ServiceDeleted => service_key(&spec),
                _ => config_map_key(&spec),
            };
            let good = [objects::deployment_key(&spec), other].map(|key| {
                let mut object = (**cluster.store.get(&key).unwrap()).clone();
                object["metadata"]["uid"].take();
                object["metadata"]["resourceVersion"].take();
                object
            });
            cluster.misconfigure("cart", AppliedAgain);
            cluster.misconfigure("cart", change);
            for object in good {
                cluster.advance(cluster.now().plus_ms(30_000));
                assert!(!cluster.serves("cart"), "{change:?}");
                let store = &mut cluster.store;
                let written = store.replace(object.clone());
                written.or_else(|_| store.create(object)).unwrap();
            }
            cluster.advance(cluster.now().plus_ms(90_000));
            assert!(cluster.serves("cart"), "{change:?}");
        }
    }
}
