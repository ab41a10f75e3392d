//! Tells the components of a cluster from the workloads of its users. Manifests have no
//! components, because their author could give any workload the same marks.

use picket_inventory::fields::array_at;
use picket_inventory::{ClusterObjects, Kind, Object};

/// Where Kubernetes, its distributions and the network plugins run their components.
const NAMESPACES: [&str; 6] = [
    "kube-system",
    "kube-flannel",
    "calico-system",
    "tigera-operator",
    "gke-managed-system",
    "gmp-system",
];

/// Returns true for a workload that keeps the cluster running, and so needs its privileges. The
/// namespace is not enough, because people and intruders put other workloads there too.
pub fn is_system(objects: &ClusterObjects, workload: &Object) -> bool {
    if objects.of_manifests.is_some() || !NAMESPACES.contains(&workload.namespace.as_str()) {
        return false;
    }
    let mut owners = array_at(&workload.fields, "/metadata/ownerReferences").iter();
    let class = workload.pod_spec()["priorityClassName"].as_str();
    workload.kind == Kind::DaemonSet
        || matches!(class, Some("system-node-critical" | "system-cluster-critical"))
        // A static pod, such as the API server.
        || owners.any(|owner| owner["kind"] == Kind::Node.as_str())
}

pub fn is_system_namespace(objects: &ClusterObjects, name: &str) -> bool {
    objects.of_manifests.is_none()
        && (NAMESPACES.contains(&name) || matches!(name, "kube-public" | "kube-node-lease"))
}
