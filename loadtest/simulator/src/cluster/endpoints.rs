//! The controller that writes the `EndpointSlice` of each Service.

use super::SimCluster;
use crate::store::ObjectKey;
use serde_json::{Value, json};

impl SimCluster {
    /// Writes a service's `EndpointSlice`.
    pub(super) fn write_endpoints(&mut self, at: usize) {
        self.endpoints.resize_with(self.services.len(), Vec::new);
        self.services[at].lacks_service = self.lacks_service(at);
        let service = &self.services[at];
        let (name, namespace) = (service.spec.name, service.spec.namespace);
        let slice = format!("{name}-1");
        let key = ObjectKey::new("discovery.k8s.io/v1", "EndpointSlice", namespace, &slice);
        if service.lacks_service {
            self.endpoints[at].clear();
            _ = self.store.delete(&key, None);
            return;
        }
        let pods: Vec<_> = service
            .pods
            .iter()
            .map(|pod| (pod.name.clone(), pod.is_ready()))
            .collect();
        if self.endpoints[at] == pods {
            return;
        }
        let of_pod = |pod: &crate::cluster::pod::Pod| {
            json!({
                "addresses": [pod.ip()],
                "conditions": {"ready": pod.is_ready(), "serving": pod.is_ready(), "terminating": false},
                "targetRef": {"kind": "Pod", "namespace": namespace, "name": pod.name, "uid": pod.uid},
            })
        };
        let endpoints: Vec<Value> = service.pods.iter().map(of_pod).collect();
        if self
            .store
            .update(&key, |slice| slice["endpoints"] = json!(endpoints))
            .is_none()
        {
            let made = self.store.create(json!({
                "apiVersion": "discovery.k8s.io/v1",
                "kind": "EndpointSlice",
                "metadata": {"name": slice, "namespace": namespace, "labels": {"kubernetes.io/service-name": name}, "annotations": {}},
                "addressType": "IPv4",
                "endpoints": endpoints,
                "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
            }));
            if let Err(error) = made {
                tracing::error!(%error, name, "cannot create an EndpointSlice");
            }
        }
        self.endpoints[at] = pods;
    }
}
