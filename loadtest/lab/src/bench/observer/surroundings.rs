//! The objects that surround the Deployments of a large cluster, in usual proportions.

use super::cluster::DEPLOYMENTS_PER_NAMESPACE;
use picket_inventory::Kind;
use serde_json::{Value, json};

/// Each kind, and for how many Deployments the cluster has one object of it.
const DEPLOYMENTS_PER_OBJECT: [(Kind, usize); 16] = [
    (Kind::Namespace, DEPLOYMENTS_PER_NAMESPACE),
    (Kind::LimitRange, DEPLOYMENTS_PER_NAMESPACE),
    (Kind::ResourceQuota, DEPLOYMENTS_PER_NAMESPACE),
    (Kind::Service, 1),
    (Kind::ServiceAccount, 1),
    (Kind::NetworkPolicy, 2),
    (Kind::Ingress, 5),
    (Kind::HorizontalPodAutoscaler, 5),
    (Kind::PodDisruptionBudget, 5),
    (Kind::Role, 5),
    (Kind::RoleBinding, 5),
    (Kind::PersistentVolumeClaim, 10),
    (Kind::VerticalPodAutoscaler, 10),
    (Kind::Node, 10),
    (Kind::ClusterRole, 20),
    (Kind::ClusterRoleBinding, 20),
];

/// Returns the objects to create with the Deployment of this number.
pub fn objects_around(workload: usize, namespace: &str) -> impl Iterator<Item = Value> {
    let kinds = DEPLOYMENTS_PER_OBJECT.into_iter();
    kinds
        .filter(move |(_, every)| workload.is_multiple_of(*every))
        .map(move |(kind, every)| {
            let app = format!("service-{workload}");
            let mut object = content(kind, &app, namespace);
            let name = match kind {
                Kind::Namespace => namespace.to_owned(),
                Kind::Node => format!("node-{}", workload / every),
                _ => app,
            };
            let labels =
                json!({"app.kubernetes.io/name": name, "app.kubernetes.io/part-of": namespace});
            object["apiVersion"] = json!(kind.api_version());
            object["kind"] = json!(kind.as_str());
            object["metadata"] = json!({"name": name, "labels": labels});
            if kind.is_namespaced() {
                object["metadata"]["namespace"] = json!(namespace);
            }
            object
        })
}

fn content(kind: Kind, app: &str, namespace: &str) -> Value {
    let labels = json!({"app.kubernetes.io/name": app});
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": app});
    let size = json!({"cpu": "16", "memory": "64Gi", "pods": "110"});
    let rule = json!({"apiGroups": [""], "resources": ["configmaps", "endpoints"], "verbs": ["get", "list", "watch"]});
    let binding = |role: &str| {
        json!({"roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": role, "name": app},
            "subjects": [{"kind": "ServiceAccount", "name": app, "namespace": namespace}]})
    };
    match kind {
        Kind::LimitRange => {
            json!({"spec": {"limits": [{"type": "Container", "defaultRequest": {"cpu": "100m", "memory": "128Mi"}}]}})
        }
        Kind::ResourceQuota => json!({"spec": {"hard": {"requests.cpu": "200", "pods": "1000"}}}),
        Kind::Service => {
            json!({"spec": {"type": "ClusterIP", "clusterIP": "10.96.0.7", "selector": labels, "sessionAffinity": "None",
                "ports": [{"name": "http", "port": 80, "targetPort": 8080, "protocol": "TCP"}]}})
        }
        Kind::NetworkPolicy => {
            json!({"spec": {"podSelector": {"matchLabels": labels}, "policyTypes": ["Ingress"], "ingress": [{
                "from": [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}}}],
                "ports": [{"port": 8080, "protocol": "TCP"}]}]}})
        }
        Kind::Ingress => {
            json!({"spec": {"ingressClassName": "nginx", "rules": [{"host": format!("{app}.example"), "http": {"paths": [
                {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": app, "port": {"number": 80}}}}]}}]}})
        }
        Kind::HorizontalPodAutoscaler => {
            json!({"spec": {"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 10, "metrics": [
                {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 70}}}]}})
        }
        Kind::PodDisruptionBudget => {
            json!({"spec": {"maxUnavailable": 1, "selector": {"matchLabels": labels}}, "status": {"disruptionsAllowed": 1}})
        }
        Kind::PersistentVolumeClaim => {
            json!({"spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "standard", "resources": {"requests": {"storage": "10Gi"}}},
                "status": {"phase": "Bound", "capacity": {"storage": "10Gi"}}})
        }
        Kind::VerticalPodAutoscaler => {
            json!({"spec": {"targetRef": target, "updatePolicy": {"updateMode": "Off"}}})
        }
        Kind::Node => {
            json!({"spec": {"providerID": format!("example:///{app}")},
                "status": {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]}})
        }
        Kind::Role => json!({"rules": vec![rule; 3]}),
        Kind::ClusterRole => json!({"rules": vec![rule; 12]}),
        Kind::RoleBinding => binding("Role"),
        Kind::ClusterRoleBinding => binding("ClusterRole"),
        _ => json!({}),
    }
}
