//! Lists the served resources and parses request paths.

/// A kind of object and its name in paths.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Resource {
    /// Empty for the core group.
    pub group: &'static str,
    pub version: &'static str,
    pub plural: &'static str,
    pub kind: &'static str,
    pub namespaced: bool,
    /// True if only controllers write the status of these objects.
    pub has_status: bool,
}

const RBAC: &str = "rbac.authorization.k8s.io";
const TRIVY: &str = "aquasecurity.github.io";
const POLICY_REPORTS: &str = "wgpolicyk8s.io";
const OPEN_REPORTS: &str = "openreports.io";
const KUBESCAPE: &str = "spdx.softwarecomposition.kubescape.io";

/// Every resource that is served.
pub(super) const RESOURCES: [Resource; 58] = [
    Resource::cluster_scoped("", "v1", "namespaces", "Namespace"),
    Resource::cluster_scoped("", "v1", "nodes", "Node"),
    Resource::cluster_scoped("", "v1", "persistentvolumes", "PersistentVolume"),
    Resource::namespaced("", "v1", "pods", "Pod"),
    Resource::namespaced("", "v1", "persistentvolumeclaims", "PersistentVolumeClaim"),
    Resource::namespaced("", "v1", "resourcequotas", "ResourceQuota"),
    Resource::namespaced("", "v1", "secrets", "Secret").without_status(),
    Resource::namespaced("", "v1", "configmaps", "ConfigMap").without_status(),
    Resource::namespaced("", "v1", "services", "Service"),
    Resource::namespaced("", "v1", "events", "Event").without_status(),
    Resource::namespaced("apps", "v1", "deployments", "Deployment"),
    Resource::namespaced("apps", "v1", "replicasets", "ReplicaSet"),
    Resource::namespaced("apps", "v1", "statefulsets", "StatefulSet"),
    Resource::namespaced("apps", "v1", "daemonsets", "DaemonSet"),
    Resource::namespaced("apps", "v1", "controllerrevisions", "ControllerRevision")
        .without_status(),
    Resource::namespaced("batch", "v1", "jobs", "Job"),
    Resource::namespaced("batch", "v1", "cronjobs", "CronJob"),
    Resource::namespaced("discovery.k8s.io", "v1", "endpointslices", "EndpointSlice")
        .without_status(),
    Resource::namespaced(
        "networking.k8s.io",
        "v1",
        "networkpolicies",
        "NetworkPolicy",
    )
    .without_status(),
    // The simulated network plugin does not enforce these.
    Resource::cluster_scoped(
        "policy.networking.k8s.io",
        "v1alpha2",
        "clusternetworkpolicies",
        "ClusterNetworkPolicy",
    ),
    Resource::namespaced(
        "autoscaling",
        "v2",
        "horizontalpodautoscalers",
        "HorizontalPodAutoscaler",
    ),
    Resource::namespaced(
        "policy",
        "v1",
        "poddisruptionbudgets",
        "PodDisruptionBudget",
    ),
    Resource::cluster_scoped(
        "scheduling.k8s.io",
        "v1",
        "priorityclasses",
        "PriorityClass",
    )
    .without_status(),
    Resource::namespaced("cert-manager.io", "v1", "certificates", "Certificate"),
    Resource::namespaced(
        "cert-manager.io",
        "v1",
        "certificaterequests",
        "CertificateRequest",
    ),
    Resource::namespaced("cert-manager.io", "v1", "issuers", "Issuer"),
    Resource::cluster_scoped("cert-manager.io", "v1", "clusterissuers", "ClusterIssuer"),
    Resource::namespaced("acme.cert-manager.io", "v1", "orders", "Order"),
    Resource::namespaced("acme.cert-manager.io", "v1", "challenges", "Challenge"),
    Resource::namespaced("argoproj.io", "v1alpha1", "rollouts", "Rollout"),
    Resource::cluster_scoped(
        "admissionregistration.k8s.io",
        "v1",
        "validatingwebhookconfigurations",
        "ValidatingWebhookConfiguration",
    )
    .without_status(),
    Resource::cluster_scoped(
        "admissionregistration.k8s.io",
        "v1",
        "mutatingwebhookconfigurations",
        "MutatingWebhookConfiguration",
    )
    .without_status(),
    Resource::cluster_scoped("apiregistration.k8s.io", "v1", "apiservices", "APIService"),
    Resource::namespaced("", "v1", "limitranges", "LimitRange").without_status(),
    Resource::cluster_scoped("storage.k8s.io", "v1", "storageclasses", "StorageClass")
        .without_status(),
    Resource::namespaced(
        "autoscaling.k8s.io",
        "v1",
        "verticalpodautoscalers",
        "VerticalPodAutoscaler",
    ),
    Resource::namespaced(
        "cilium.io",
        "v2",
        "ciliumnetworkpolicies",
        "CiliumNetworkPolicy",
    ),
    Resource::cluster_scoped(
        "cilium.io",
        "v2",
        "ciliumclusterwidenetworkpolicies",
        "CiliumClusterwideNetworkPolicy",
    ),
    Resource::namespaced("", "v1", "replicationcontrollers", "ReplicationController"),
    Resource::namespaced("networking.k8s.io", "v1", "ingresses", "Ingress"),
    Resource::namespaced("gateway.networking.k8s.io", "v1", "httproutes", "HTTPRoute"),
    Resource::namespaced("gateway.networking.k8s.io", "v1", "gateways", "Gateway"),
    Resource::cluster_scoped("networking.k8s.io", "v1", "ingressclasses", "IngressClass")
        .without_status(),
    Resource::namespaced("", "v1", "serviceaccounts", "ServiceAccount").without_status(),
    Resource::namespaced(RBAC, "v1", "roles", "Role").without_status(),
    Resource::namespaced(RBAC, "v1", "rolebindings", "RoleBinding").without_status(),
    Resource::cluster_scoped(RBAC, "v1", "clusterroles", "ClusterRole").without_status(),
    Resource::cluster_scoped(RBAC, "v1", "clusterrolebindings", "ClusterRoleBinding")
        .without_status(),
    Resource::namespaced(
        TRIVY,
        "v1alpha1",
        "vulnerabilityreports",
        "VulnerabilityReport",
    )
    .without_status(),
    Resource::namespaced(TRIVY, "v1alpha1", "configauditreports", "ConfigAuditReport")
        .without_status(),
    Resource::namespaced(
        TRIVY,
        "v1alpha1",
        "exposedsecretreports",
        "ExposedSecretReport",
    )
    .without_status(),
    Resource::namespaced(POLICY_REPORTS, "v1alpha2", "policyreports", "PolicyReport")
        .without_status(),
    Resource::cluster_scoped(
        POLICY_REPORTS,
        "v1alpha2",
        "clusterpolicyreports",
        "ClusterPolicyReport",
    )
    .without_status(),
    Resource::namespaced(OPEN_REPORTS, "v1alpha1", "reports", "Report").without_status(),
    Resource::cluster_scoped(OPEN_REPORTS, "v1alpha1", "clusterreports", "ClusterReport")
        .without_status(),
    Resource::namespaced(
        KUBESCAPE,
        "v1beta1",
        "vulnerabilitymanifests",
        "VulnerabilityManifest",
    )
    .without_status(),
    Resource::namespaced(
        KUBESCAPE,
        "v1beta1",
        "workloadconfigurationscans",
        "WorkloadConfigurationScan",
    )
    .without_status(),
    Resource::namespaced(
        KUBESCAPE,
        "v1beta1",
        "workloadconfigurationscansummaries",
        "WorkloadConfigurationScanSummary",
    )
    .without_status(),
];

impl Resource {
    const fn namespaced(
        group: &'static str,
        version: &'static str,
        plural: &'static str,
        kind: &'static str,
    ) -> Self {
        Self {
            group,
            version,
            plural,
            kind,
            namespaced: true,
            has_status: true,
        }
    }

    const fn cluster_scoped(
        group: &'static str,
        version: &'static str,
        plural: &'static str,
        kind: &'static str,
    ) -> Self {
        Self {
            namespaced: false,
            ..Self::namespaced(group, version, plural, kind)
        }
    }

    const fn without_status(self) -> Self {
        Self {
            has_status: false,
            ..self
        }
    }

    /// Returns the `apiVersion` of this resource's objects.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() {
            self.version.to_owned()
        } else {
            format!("{}/{}", self.group, self.version)
        }
    }

    /// Returns the name used in messages, such as `deployments.apps`.
    pub fn qualified_name(&self) -> String {
        if self.group.is_empty() {
            self.plural.to_owned()
        } else {
            format!("{}.{}", self.plural, self.group)
        }
    }
}

/// A parsed request path, which refers to a collection, an object or a subresource.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ResourcePath {
    pub resource: &'static Resource,
    /// `None` for all namespaces or a cluster-scoped object.
    pub namespace: Option<String>,
    /// `None` for a collection.
    pub name: Option<String>,
    pub subresource: Option<Subresource>,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Subresource {
    /// Served only for pods.
    Eviction,
    /// Served only for Deployments.
    Scale,
    /// Served only for custom resources, to be read or patched.
    Status,
}

impl Subresource {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Eviction => "eviction",
            Self::Scale => "scale",
            Self::Status => "status",
        }
    }

    fn parse(plural: &str, name: &str) -> Option<Self> {
        match (plural, name) {
            ("pods", "eviction") => Some(Self::Eviction),
            ("deployments", "scale") => Some(Self::Scale),
            ("certificates" | "rollouts", "status") => Some(Self::Status),
            _ => None,
        }
    }
}

impl ResourcePath {
    /// Parses a path. Returns `None` if the resource is not served.
    pub fn parse(path: &str) -> Option<Self> {
        let mut steps = path.trim_matches('/').split('/');
        let (group, version) = match steps.next()? {
            "api" => ("", steps.next()?),
            "apis" => (steps.next()?, steps.next()?),
            _ => return None,
        };
        let rest: Vec<&str> = steps.collect();
        let (namespace, plural, name, sub) = match rest[..] {
            [plural] => (None, plural, None, None),
            [
                plural @ ("namespaces" | "clusterissuers" | "clusternetworkpolicies"),
                name,
            ] => (None, plural, Some(name), None),
            ["namespaces", namespace, plural] => (Some(namespace), plural, None, None),
            ["namespaces", namespace, plural, name] => (Some(namespace), plural, Some(name), None),
            ["namespaces", namespace, plural, name, sub] => (
                Some(namespace),
                plural,
                Some(name),
                Some(Subresource::parse(plural, sub)?),
            ),
            _ => return None,
        };
        let resource = RESOURCES
            .iter()
            .find(|r| r.group == group && r.version == version && r.plural == plural)?;
        (resource.namespaced || namespace.is_none()).then_some(())?;
        (namespace != Some("") && name != Some("")).then(|| Self {
            resource,
            namespace: namespace.map(ToOwned::to_owned),
            name: name.map(ToOwned::to_owned),
            subresource: sub,
        })
    }

    /// Returns the name used in RBAC rules, such as `deployments` or `pods/eviction`.
    pub fn rule_name(&self) -> String {
        match self.subresource {
            Some(sub) => format!("{}/{}", self.resource.plural, sub.as_str()),
            None => self.resource.plural.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_object_and_collection_paths() {
        let place = ResourcePath::parse("/apis/apps/v1/namespaces/shop/deployments/cart").unwrap();
        assert_eq!(
            (
                place.resource.kind,
                place.namespace.as_deref(),
                place.name.as_deref()
            ),
            ("Deployment", Some("shop"), Some("cart"))
        );
        assert_eq!(ResourcePath::parse("/api/v1/pods").unwrap().namespace, None);
        assert_eq!(
            ResourcePath::parse("/api/v1/namespaces/shop/pods/a/eviction")
                .unwrap()
                .rule_name(),
            "pods/eviction"
        );
        let place = ResourcePath::parse("/api/v1/namespaces/shop").unwrap();
        assert_eq!(
            (place.resource.kind, place.namespace, place.name.as_deref()),
            ("Namespace", None, Some("shop"))
        );
        for nothing in [
            "/",
            "/api/v1",
            "/api/v1/deployments",
            "/apis/apps/v2/deployments",
            "/apis/apps/v1/namespaces/a/deployments/b/eviction",
            "/api/v1/namespaces//pods",
            "/api/v1/namespaces/shop/namespaces",
        ] {
            assert_eq!(ResourcePath::parse(nothing), None, "{nothing}");
        }
    }
}
