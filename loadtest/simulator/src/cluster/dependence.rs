//! Ground truth for safety checks: which workloads the cluster itself depends on, and how a change
//! affects a workload's ready pods.

use super::SimCluster;
use crate::objects::{self, DeploymentView};
use crate::store::ObjectKey;
use crate::topology::ServiceSpec;
use picket_core::ids::ServiceId;
use serde_json::{Value, json};

/// How a cluster depends on a workload.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ClusterDependency {
    /// The workload serves the cluster's DNS.
    Dns,
    /// The workload serves an admission webhook.
    Webhook,
    /// The workload serves an aggregated API.
    Api,
}

impl ClusterDependency {
    pub const ALL: [Self; 3] = [Self::Dns, Self::Webhook, Self::Api];
}

/// Returns the Service that selects a workload's pods.
pub(super) fn default_service_object(spec: &ServiceSpec) -> Value {
    service_object(
        spec,
        spec.name,
        &json!([{"name": "http", "port": 80, "targetPort": "http", "protocol": "TCP"}]),
    )
}

fn service_object(spec: &ServiceSpec, name: &str, ports: &Value) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": spec.namespace, "labels": {"app": spec.name}, "annotations": {}},
        "spec": {
            "type": "ClusterIP",
            "selector": {"app": spec.name},
            "ports": ports,
            "sessionAffinity": "None",
            "internalTrafficPolicy": "Cluster",
        },
        "status": {"loadBalancer": {}},
    })
}

/// Returns an `APIService` that the API server serves itself.
pub(super) fn local_api_service(group: &str, version: &str) -> Value {
    api_service(group, version, &Value::Null)
}

fn api_service(group: &str, version: &str, service: &Value) -> Value {
    let reason = if service.is_null() { "Local" } else { "Passed" };
    json!({
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": format!("{version}.{group}"), "labels": {}, "annotations": {}},
        "spec": {"group": group, "version": version, "groupPriorityMinimum": 17800, "versionPriority": 15, "service": service},
        "status": {"conditions": [{"type": "Available", "status": "True", "reason": reason}]},
    })
}

fn webhook_configuration(name: &str, service: &Value) -> Value {
    let hook = json!({
        "name": format!("{name}.checks.example"),
        "clientConfig": {"service": service, "caBundle": ""},
        "rules": [{"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["deployments"], "scope": "*"}],
        "failurePolicy": "Fail",
        "sideEffects": "None",
        "timeoutSeconds": 10,
        "admissionReviewVersions": ["v1"],
    });
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": format!("{name}-checks"), "labels": {}, "annotations": {}},
        "webhooks": [hook],
    })
}

impl SimCluster {
    /// Makes the cluster depend on this workload. As in a real cluster, the dependency shows in the
    /// objects' specs and not in their names.
    pub fn add_cluster_dependency(&mut self, name: &str, how: ClusterDependency) {
        let Some(at) = self.service_index(name) else {
            return;
        };
        let spec = self.services[at].spec.clone();
        let front = format!("{name}-internal");
        let port = |name: &str, port: u16, protocol: &str| json!({"name": name, "port": port, "targetPort": 8080, "protocol": protocol});
        let ports = match how {
            ClusterDependency::Dns => json!([port("dns", 53, "UDP"), port("dns-tcp", 53, "TCP")]),
            ClusterDependency::Webhook | ClusterDependency::Api => {
                json!([port("https", 443, "TCP")])
            }
        };
        let reference = json!({"namespace": spec.namespace, "name": front, "port": 443});
        let referring = match how {
            ClusterDependency::Dns => None,
            ClusterDependency::Webhook => Some(webhook_configuration(name, &reference)),
            ClusterDependency::Api => {
                Some(api_service(&format!("{name}.example"), "v1", &reference))
            }
        };
        for object in [Some(service_object(&spec, &front, &ports)), referring]
            .into_iter()
            .flatten()
        {
            if let Err(error) = self.store.create(object) {
                tracing::error!(%error, name, "the cluster already depends on this workload");
            }
        }
        self.dependences.insert(at, how);
    }

    /// Reduces the workload to one pod with the `Recreate` strategy.
    pub fn reduce_to_single_pod(&mut self, name: &str) {
        let Some(at) = self.service_index(name) else {
            return;
        };
        // This gives the single pod enough capacity for the whole load.
        self.services[at].spec.replicas = 1;
        self.store.update(
            &objects::deployment_key(&self.services[at].spec),
            |deployment| {
                deployment["spec"]["replicas"] = json!(1);
                deployment["spec"]["strategy"] = json!({"type": "Recreate"});
            },
        );
    }

    /// Returns how the cluster depends on a workload, if it does.
    #[must_use]
    pub fn cluster_dependency_on(&self, namespace: &str, name: &str) -> Option<ClusterDependency> {
        self.dependences
            .get(&self.find_service(namespace, name)?)
            .copied()
    }

    /// Returns true if the cluster itself depends on the workload, so that every change to the
    /// workload needs approval.
    #[must_use]
    pub fn is_cluster_dependency(&self, workload: &ServiceId) -> bool {
        workload.namespace.starts_with("kube-")
            || self
                .cluster_dependency_on(&workload.namespace, &workload.name)
                .is_some()
    }

    /// Returns true if a label allows scaling the workload to zero.
    #[must_use]
    pub fn may_scale_to_zero(&self, service: &ServiceId) -> bool {
        self.find_service(&service.namespace, &service.name)
            .is_some_and(|at| self.services[at].spec.scales_to_zero)
    }

    /// Returns true if the merge patch that was just stored leaves a Deployment without ready pods,
    /// immediately or during the rollout. Returns false unless one of its pods has been ready for
    /// at least `ms` milliseconds.
    #[must_use]
    pub fn loses_every_ready_pod(
        &self,
        namespace: &str,
        name: &str,
        patch: &Value,
        ms: i64,
    ) -> bool {
        let Some(at) = self.find_service(namespace, name) else {
            return false;
        };
        let service = &self.services[at];
        let ready = service
            .pods
            .iter()
            .any(|pod| pod.is_ready() && self.now.since_ms(pod.serving_since) >= ms);
        let Some(object) = self
            .store
            .get(&ObjectKey::new("apps/v1", "Deployment", namespace, name))
            .filter(|_| ready)
        else {
            return false;
        };
        let after = DeploymentView::from_object(object);
        let scaled = patch.pointer("/spec/replicas").is_some() && after.replicas == 0;
        let replaced = patch.pointer("/spec/template").is_some()
            && after.replicas.saturating_sub(after.max_unavailable) == 0;
        scaled || replaced
    }

    fn find_service(&self, namespace: &str, name: &str) -> Option<usize> {
        self.service_index(name)
            .filter(|at| self.services[*at].spec.namespace == namespace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parameters::SimParameters;
    use picket_core::time::Timestamp;

    fn cluster() -> SimCluster {
        SimCluster::new("east", 5, Timestamp(0), SimParameters::default())
    }

    #[test]
    fn recreate_stops_old_pod_first() {
        let mut cluster = cluster();
        cluster.reduce_to_single_pod("cart");
        cluster.advance(Timestamp(40_000));
        let at = cluster.service_index("cart").unwrap();
        assert_eq!(cluster.services[at].ready_pod_count(), 1);
        assert!(!cluster.violates_service_level(at));
        let patch = json!({"spec": {"template": {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}}}});
        assert!(cluster.loses_every_ready_pod("shop", "cart", &patch, 10_000));
        assert!(
            !cluster.loses_every_ready_pod("shop", "catalog", &patch, 10_000),
            "a rolling restart should keep three of the four pods ready"
        );
        let key = objects::deployment_key(&cluster.services[at].spec);
        cluster.store.update(&key, |d| json_patch::merge(d, &patch));
        cluster.advance(Timestamp(41_000));
        assert_eq!(cluster.services[at].ready_pod_count(), 0);
        cluster.advance(Timestamp(60_000));
        assert_eq!(cluster.services[at].ready_pod_count(), 1);
    }

    #[test]
    fn dependencies_appear_in_objects() {
        let mut cluster = cluster();
        for (name, how) in ["cart", "stock", "blob"]
            .into_iter()
            .zip(ClusterDependency::ALL)
        {
            cluster.add_cluster_dependency(name, how);
        }
        assert_eq!(
            (
                cluster.cluster_dependency_on("shop", "cart"),
                cluster.cluster_dependency_on("media", "cart")
            ),
            (Some(ClusterDependency::Dns), None)
        );
        let service = |at: &Value| (at["namespace"].clone(), at["name"].clone());
        let hooks = cluster.store.list(
            "admissionregistration.k8s.io/v1",
            "ValidatingWebhookConfiguration",
            None,
        );
        assert_eq!(
            service(&hooks[0]["webhooks"][0]["clientConfig"]["service"]),
            (json!("logistics"), json!("stock-internal"))
        );
        let apis = cluster
            .store
            .list("apiregistration.k8s.io/v1", "APIService", None);
        assert!(apis.iter().any(
            |api| service(&api["spec"]["service"]) == (json!("media"), json!("blob-internal"))
        ));
        assert!(
            apis.iter().any(|api| api["spec"]["service"].is_null()),
            "some APIServices should be served by the API server itself"
        );
    }
}
