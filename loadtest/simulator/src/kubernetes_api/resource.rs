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

/// A group and a version, under which resources are served.
#[derive(Copy, Clone)]
struct Api {
    group: &'static str,
    version: &'static str,
}

const CORE: Api = Api::new("", "v1");
const APPS: Api = Api::new("apps", "v1");
const BATCH: Api = Api::new("batch", "v1");
const NETWORKING: Api = Api::new("networking.k8s.io", "v1");
const CERT_MANAGER: Api = Api::new("cert-manager.io", "v1");
const ACME: Api = Api::new("acme.cert-manager.io", "v1");
const ADMISSION: Api = Api::new("admissionregistration.k8s.io", "v1");
const CILIUM: Api = Api::new("cilium.io", "v2");
const GATEWAY: Api = Api::new("gateway.networking.k8s.io", "v1");
const RBAC: Api = Api::new("rbac.authorization.k8s.io", "v1");
const TRIVY: Api = Api::new("aquasecurity.github.io", "v1alpha1");
const POLICY_REPORTS: Api = Api::new("wgpolicyk8s.io", "v1alpha2");
const OPEN_REPORTS: Api = Api::new("openreports.io", "v1alpha1");
const KUBESCAPE: Api = Api::new("spdx.softwarecomposition.kubescape.io", "v1beta1");

/// Every resource that is served.
pub(super) const RESOURCES: [Resource; 58] = [
    CORE.cluster_scoped("namespaces", "Namespace"),
    CORE.cluster_scoped("nodes", "Node"),
    CORE.cluster_scoped("persistentvolumes", "PersistentVolume"),
    CORE.namespaced("pods", "Pod"),
    CORE.namespaced("persistentvolumeclaims", "PersistentVolumeClaim"),
    CORE.namespaced("resourcequotas", "ResourceQuota"),
    CORE.namespaced("secrets", "Secret").without_status(),
    CORE.namespaced("configmaps", "ConfigMap").without_status(),
    CORE.namespaced("services", "Service"),
    CORE.namespaced("events", "Event").without_status(),
    APPS.namespaced("deployments", "Deployment"),
    APPS.namespaced("replicasets", "ReplicaSet"),
    APPS.namespaced("statefulsets", "StatefulSet"),
    APPS.namespaced("daemonsets", "DaemonSet"),
    APPS.namespaced("controllerrevisions", "ControllerRevision")
        .without_status(),
    BATCH.namespaced("jobs", "Job"),
    BATCH.namespaced("cronjobs", "CronJob"),
    Api::new("discovery.k8s.io", "v1")
        .namespaced("endpointslices", "EndpointSlice")
        .without_status(),
    NETWORKING
        .namespaced("networkpolicies", "NetworkPolicy")
        .without_status(),
    // The simulated network plugin does not enforce these.
    Api::new("policy.networking.k8s.io", "v1alpha2")
        .cluster_scoped("clusternetworkpolicies", "ClusterNetworkPolicy"),
    Api::new("autoscaling", "v2").namespaced("horizontalpodautoscalers", "HorizontalPodAutoscaler"),
    Api::new("policy", "v1").namespaced("poddisruptionbudgets", "PodDisruptionBudget"),
    Api::new("scheduling.k8s.io", "v1")
        .cluster_scoped("priorityclasses", "PriorityClass")
        .without_status(),
    CERT_MANAGER.namespaced("certificates", "Certificate"),
    CERT_MANAGER.namespaced("certificaterequests", "CertificateRequest"),
    CERT_MANAGER.namespaced("issuers", "Issuer"),
    CERT_MANAGER.cluster_scoped("clusterissuers", "ClusterIssuer"),
    ACME.namespaced("orders", "Order"),
    ACME.namespaced("challenges", "Challenge"),
    Api::new("argoproj.io", "v1alpha1").namespaced("rollouts", "Rollout"),
    ADMISSION
        .cluster_scoped(
            "validatingwebhookconfigurations",
            "ValidatingWebhookConfiguration",
        )
        .without_status(),
    ADMISSION
        .cluster_scoped(
            "mutatingwebhookconfigurations",
            "MutatingWebhookConfiguration",
        )
        .without_status(),
    Api::new("apiregistration.k8s.io", "v1").cluster_scoped("apiservices", "APIService"),
    CORE.namespaced("limitranges", "LimitRange")
        .without_status(),
    Api::new("storage.k8s.io", "v1")
        .cluster_scoped("storageclasses", "StorageClass")
        .without_status(),
    Api::new("autoscaling.k8s.io", "v1")
        .namespaced("verticalpodautoscalers", "VerticalPodAutoscaler"),
    CILIUM.namespaced("ciliumnetworkpolicies", "CiliumNetworkPolicy"),
    CILIUM.cluster_scoped(
        "ciliumclusterwidenetworkpolicies",
        "CiliumClusterwideNetworkPolicy",
    ),
    CORE.namespaced("replicationcontrollers", "ReplicationController"),
    NETWORKING.namespaced("ingresses", "Ingress"),
    GATEWAY.namespaced("httproutes", "HTTPRoute"),
    GATEWAY.namespaced("gateways", "Gateway"),
    NETWORKING
        .cluster_scoped("ingressclasses", "IngressClass")
        .without_status(),
    CORE.namespaced("serviceaccounts", "ServiceAccount")
        .without_status(),
    RBAC.namespaced("roles", "Role").without_status(),
    RBAC.namespaced("rolebindings", "RoleBinding")
        .without_status(),
    RBAC.cluster_scoped("clusterroles", "ClusterRole")
        .without_status(),
    RBAC.cluster_scoped("clusterrolebindings", "ClusterRoleBinding")
        .without_status(),
    TRIVY
        .namespaced("vulnerabilityreports", "VulnerabilityReport")
        .without_status(),
    TRIVY
        .namespaced("configauditreports", "ConfigAuditReport")
        .without_status(),
    TRIVY
        .namespaced("exposedsecretreports", "ExposedSecretReport")
        .without_status(),
    POLICY_REPORTS
        .namespaced("policyreports", "PolicyReport")
        .without_status(),
    POLICY_REPORTS
        .cluster_scoped("clusterpolicyreports", "ClusterPolicyReport")
        .without_status(),
    OPEN_REPORTS
        .namespaced("reports", "Report")
        .without_status(),
    OPEN_REPORTS
        .cluster_scoped("clusterreports", "ClusterReport")
        .without_status(),
    KUBESCAPE
        .namespaced("vulnerabilitymanifests", "VulnerabilityManifest")
        .without_status(),
    KUBESCAPE
        .namespaced("workloadconfigurationscans", "WorkloadConfigurationScan")
        .without_status(),
    KUBESCAPE
        .namespaced(
            "workloadconfigurationscansummaries",
            "WorkloadConfigurationScanSummary",
        )
        .without_status(),
];

impl Api {
    const fn new(group: &'static str, version: &'static str) -> Self {
        Self { group, version }
    }

    const fn namespaced(self, plural: &'static str, kind: &'static str) -> Resource {
        Resource {
            group: self.group,
            version: self.version,
            plural,
            kind,
            namespaced: true,
            has_status: true,
        }
    }

    const fn cluster_scoped(self, plural: &'static str, kind: &'static str) -> Resource {
        Resource {
            namespaced: false,
            ..self.namespaced(plural, kind)
        }
    }
}

impl Resource {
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
        let cart = "/apis/apps/v1/namespaces/shop/deployments/cart";
        for (path, kind, namespace, name) in [
            (cart, "Deployment", Some("shop"), Some("cart")),
            ("/api/v1/pods", "Pod", None, None),
            ("/api/v1/namespaces/shop", "Namespace", None, Some("shop")),
        ] {
            let place = ResourcePath::parse(path).unwrap();
            assert_eq!(place.resource.kind, kind, "{path}");
            assert_eq!(place.namespace.as_deref(), namespace, "{path}");
            assert_eq!(place.name.as_deref(), name, "{path}");
        }
        let eviction = ResourcePath::parse("/api/v1/namespaces/shop/pods/a/eviction");
        assert_eq!(eviction.unwrap().rule_name(), "pods/eviction");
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
