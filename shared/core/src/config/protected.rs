//! Name patterns of workloads that Picket changes only with human approval (I13).

use crate::pattern::matches;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Name patterns of workloads that the cluster depends on, besides the built-in ones. `*` matches
/// any text. Workloads with a critical priority class, and those that serve cluster DNS, a webhook
/// or an APIService, are protected regardless of these lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Protected {
    /// System namespaces, besides `kube-*`, `openshift*` and `gke-*`.
    pub namespaces: Vec<String>,
    /// Further ingress controllers, storage and network components: names of workloads, or values of
    /// their labels `app`, `k8s-app`, `app.kubernetes.io/name` and `app.kubernetes.io/part-of`.
    pub components: Vec<String>,
}

const BUILT_IN_NAMESPACE_PATTERNS: [&str; 3] = ["kube-*", "openshift*", "gke-*"];

const BUILT_IN_COMPONENT_PATTERNS: [&str; 45] = [
    // Ingress controllers and gateways.
    "*ingress*",
    "apisix*",
    "contour*",
    "emissary*",
    "envoy-gateway*",
    "haproxy*",
    "kong*",
    "nginx-gateway*",
    "traefik*",
    // Networks, load balancers, meshes, DNS.
    "antrea*",
    "aws-load-balancer-controller*",
    "calico*",
    "cilium*",
    "coredns*",
    "external-dns*",
    "flannel*",
    "hubble*",
    "istio*",
    "kube-dns*",
    "kube-ovn*",
    "kube-vip*",
    "linkerd*",
    "metallb*",
    "multus*",
    "node-local-dns*",
    "submariner*",
    "tigera*",
    "weave*",
    // Storage drivers and operators.
    "*-csi*",
    "*provisioner*",
    "*snapshot-controller*",
    "ceph*",
    "csi-*",
    "linstor*",
    "longhorn*",
    "mayastor*",
    "openebs*",
    "piraeus*",
    "portworx*",
    "rook*",
    "topolvm*",
    "trident*",
    // Without these, the certificates and credentials of the components above expire.
    "cert-manager*",
    "external-secrets*",
    "spire*",
];

fn matches_any(built_in: &[&str], own: &[String], name: &str) -> bool {
    built_in.iter().any(|pattern| matches(pattern, name))
        || own.iter().any(|pattern| matches(pattern, name))
}

impl Protected {
    /// Returns true for a system namespace.
    #[must_use]
    pub fn is_system(&self, namespace: &str) -> bool {
        matches_any(&BUILT_IN_NAMESPACE_PATTERNS, &self.namespaces, namespace)
    }

    /// Returns true if one of a workload's names matches a protected component.
    #[must_use]
    pub fn is_component<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> bool {
        names
            .into_iter()
            .any(|name| matches_any(&BUILT_IN_COMPONENT_PATTERNS, &self.components, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protects_cluster_infrastructure_by_default() {
        let protected = Protected::default();
        for namespace in [
            "kube-system",
            "kube-public",
            "openshift",
            "openshift-dns",
            "gke-managed-system",
        ] {
            assert!(protected.is_system(namespace), "{namespace}");
        }
        for name in [
            "ingress-nginx-controller",
            "ebs-csi-controller",
            "nfs-subdir-external-provisioner",
            "calico-kube-controllers",
        ] {
            assert!(protected.is_component([name]), "{name}");
        }
        assert!(
            !protected.is_system("shop")
                && !protected.is_component(["cart", "forensics", "gateway"])
        );
        assert!(
            protected.is_component(["edge", "traefik"]),
            "a matching label is enough"
        );
    }

    #[test]
    fn own_patterns_add_to_the_built_in_ones() {
        let protected = Protected {
            namespaces: vec!["platform".to_owned()],
            components: vec!["edge-proxy".to_owned()],
        };
        assert!(protected.is_system("platform") && protected.is_system("kube-system"));
        assert!(protected.is_component(["edge-proxy"]) && protected.is_component(["cilium"]));
    }
}
