//! Kinds of objects, and their paths in the API server.

use picket_core::outcome::ObjectRef;

/// A kind of object that Picket reads or writes.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// `apps/v1`.
    Deployment,
    /// `apps/v1`.
    ReplicaSet,
    /// `v1`.
    Pod,
    /// `v1`.
    PersistentVolumeClaim,
    /// `v1`.
    Secret,
    /// `networking.k8s.io/v1`.
    NetworkPolicy,
    /// `policy.networking.k8s.io`, where it is installed; cluster-scoped. Its version varies.
    ClusterNetworkPolicy,
    /// `policy/v1`. Read only.
    PodDisruptionBudget,
    /// `autoscaling/v2`.
    HorizontalPodAutoscaler,
    /// `v1`. Read only.
    ResourceQuota,
    /// `v1`; cluster-scoped. Picket changes it only to record the fence that blocks stale writes.
    Namespace,
    /// `v1`. Read only.
    Service,
    /// `admissionregistration.k8s.io/v1`; cluster-scoped. Read only.
    ValidatingWebhookConfiguration,
    /// `admissionregistration.k8s.io/v1`; cluster-scoped. Read only.
    MutatingWebhookConfiguration,
    /// `apiregistration.k8s.io/v1`; cluster-scoped. Read only.
    ApiService,
    /// `apps/v1`.
    StatefulSet,
    /// `apps/v1`.
    DaemonSet,
    /// `batch/v1`. Read only.
    Job,
    /// `batch/v1`. Read only.
    CronJob,
    /// `v1`; cluster-scoped. Read only.
    Node,
    /// `v1`. Read only.
    Event,
    /// `discovery.k8s.io/v1`. Read only.
    EndpointSlice,
    /// `cert-manager.io/v1`, where cert-manager is installed.
    Certificate,
    /// `argoproj.io/v1alpha1`, where Argo Rollouts is installed.
    Rollout,
    /// `v1`. Read only.
    LimitRange,
    /// `autoscaling.k8s.io/v1`, where the Vertical Pod Autoscaler is installed. Read only.
    VerticalPodAutoscaler,
    /// `v1`. Read only, and without its content.
    ConfigMap,
    /// `apps/v1`. Read only.
    ControllerRevision,
    /// `cert-manager.io/v1`. Read only.
    CertificateRequest,
    /// `acme.cert-manager.io/v1`. Read only.
    Order,
    /// `acme.cert-manager.io/v1`. Read only.
    Challenge,
    /// `cert-manager.io/v1`. Read only.
    Issuer,
    /// `cert-manager.io/v1`. Read only.
    ClusterIssuer,
    /// `networking.k8s.io/v1`. Read only.
    Ingress,
    /// `v1`. Read only.
    ServiceAccount,
    /// `rbac.authorization.k8s.io/v1`. Read only.
    Role,
    /// `rbac.authorization.k8s.io/v1`. Read only.
    RoleBinding,
    /// `rbac.authorization.k8s.io/v1`; cluster-scoped. Read only.
    ClusterRole,
    /// `rbac.authorization.k8s.io/v1`; cluster-scoped. Read only.
    ClusterRoleBinding,
    /// `v1`. Read only.
    ReplicationController,
    /// `cilium.io/v2`, where Cilium is installed. Read only.
    CiliumNetworkPolicy,
    /// `cilium.io/v2`; cluster-scoped. Read only.
    CiliumClusterwideNetworkPolicy,
    /// `aquasecurity.github.io/v1alpha1`. Read only.
    VulnerabilityReport,
    /// `aquasecurity.github.io/v1alpha1`. Read only.
    ConfigAuditReport,
    /// `aquasecurity.github.io/v1alpha1`. Read only.
    ExposedSecretReport,
    /// `wgpolicyk8s.io/v1alpha2`. Read only.
    PolicyReport,
    /// `wgpolicyk8s.io/v1alpha2`; cluster-scoped. Read only.
    ClusterPolicyReport,
    /// `openreports.io/v1alpha1`. Read only.
    Report,
    /// `openreports.io/v1alpha1`; cluster-scoped. Read only.
    ClusterReport,
    /// `spdx.softwarecomposition.kubescape.io/v1beta1`. Read only.
    VulnerabilityManifest,
    /// `spdx.softwarecomposition.kubescape.io/v1beta1`. Read only.
    WorkloadConfigurationScan,
    /// All that Kubescape stores about a workload, unless it scans continuously.
    WorkloadConfigurationScanSummary,
    /// `gateway.networking.k8s.io/v1`, where the Gateway API is installed. Read only.
    HttpRoute,
    /// `gateway.networking.k8s.io/v1`, where the Gateway API is installed. Read only.
    Gateway,
    /// `networking.k8s.io/v1`; cluster-scoped. Read only.
    IngressClass,
    /// `v1`; cluster-scoped. Read only.
    PersistentVolume,
}

const RBAC: &str = "rbac.authorization.k8s.io";
const TRIVY: &str = "aquasecurity.github.io";
const POLICY_REPORTS: &str = "wgpolicyk8s.io";
const OPEN_REPORTS: &str = "openreports.io";
const KUBESCAPE: &str = "spdx.softwarecomposition.kubescape.io";

/// How the API server names a kind.
struct ApiResourceName {
    kind: &'static str,
    plural: &'static str,
    group: &'static str,
    version: &'static str,
}

impl Kind {
    pub const ALL: [Self; 56] = [
        Self::Deployment,
        Self::ReplicaSet,
        Self::Pod,
        Self::PersistentVolumeClaim,
        Self::Secret,
        Self::NetworkPolicy,
        Self::ClusterNetworkPolicy,
        Self::PodDisruptionBudget,
        Self::HorizontalPodAutoscaler,
        Self::ResourceQuota,
        Self::Namespace,
        Self::Service,
        Self::ValidatingWebhookConfiguration,
        Self::MutatingWebhookConfiguration,
        Self::ApiService,
        Self::StatefulSet,
        Self::DaemonSet,
        Self::Job,
        Self::CronJob,
        Self::Node,
        Self::Event,
        Self::EndpointSlice,
        Self::Certificate,
        Self::Rollout,
        Self::LimitRange,
        Self::VerticalPodAutoscaler,
        Self::ConfigMap,
        Self::ControllerRevision,
        Self::CertificateRequest,
        Self::Order,
        Self::Challenge,
        Self::Issuer,
        Self::ClusterIssuer,
        Self::Ingress,
        Self::ServiceAccount,
        Self::Role,
        Self::RoleBinding,
        Self::ClusterRole,
        Self::ClusterRoleBinding,
        Self::ReplicationController,
        Self::CiliumNetworkPolicy,
        Self::CiliumClusterwideNetworkPolicy,
        Self::VulnerabilityReport,
        Self::ConfigAuditReport,
        Self::ExposedSecretReport,
        Self::PolicyReport,
        Self::ClusterPolicyReport,
        Self::Report,
        Self::ClusterReport,
        Self::VulnerabilityManifest,
        Self::WorkloadConfigurationScan,
        Self::WorkloadConfigurationScanSummary,
        Self::HttpRoute,
        Self::Gateway,
        Self::IngressClass,
        Self::PersistentVolume,
    ];

    /// The kinds that checks may ask for. [`crate::reduce`] decides which of their fields they see.
    pub const FOR_CHECKS: [Self; 40] = [
        Self::Deployment,
        Self::StatefulSet,
        Self::DaemonSet,
        Self::ReplicaSet,
        Self::ReplicationController,
        Self::Rollout,
        Self::Job,
        Self::CronJob,
        Self::Pod,
        Self::Node,
        Self::Namespace,
        Self::ApiService,
        Self::Service,
        Self::Ingress,
        Self::HttpRoute,
        Self::PersistentVolume,
        Self::PersistentVolumeClaim,
        Self::HorizontalPodAutoscaler,
        Self::VerticalPodAutoscaler,
        Self::NetworkPolicy,
        Self::PodDisruptionBudget,
        Self::LimitRange,
        Self::ResourceQuota,
        Self::ServiceAccount,
        Self::Role,
        Self::RoleBinding,
        Self::ClusterRole,
        Self::ClusterRoleBinding,
        Self::CiliumNetworkPolicy,
        Self::CiliumClusterwideNetworkPolicy,
        Self::VulnerabilityReport,
        Self::ConfigAuditReport,
        Self::ExposedSecretReport,
        Self::PolicyReport,
        Self::ClusterPolicyReport,
        Self::Report,
        Self::ClusterReport,
        Self::VulnerabilityManifest,
        Self::WorkloadConfigurationScan,
        Self::WorkloadConfigurationScanSummary,
    ];

    const fn resource(self) -> ApiResourceName {
        let (kind, plural, group, version) = match self {
            Self::Deployment => ("Deployment", "deployments", "apps", "v1"),
            Self::ReplicaSet => ("ReplicaSet", "replicasets", "apps", "v1"),
            Self::Pod => ("Pod", "pods", "", "v1"),
            Self::PersistentVolumeClaim => {
                ("PersistentVolumeClaim", "persistentvolumeclaims", "", "v1")
            }
            Self::PersistentVolume => ("PersistentVolume", "persistentvolumes", "", "v1"),
            Self::Secret => ("Secret", "secrets", "", "v1"),
            Self::NetworkPolicy => (
                "NetworkPolicy",
                "networkpolicies",
                "networking.k8s.io",
                "v1",
            ),
            Self::ClusterNetworkPolicy => (
                "ClusterNetworkPolicy",
                "clusternetworkpolicies",
                "policy.networking.k8s.io",
                "v1alpha2",
            ),
            Self::PodDisruptionBudget => (
                "PodDisruptionBudget",
                "poddisruptionbudgets",
                "policy",
                "v1",
            ),
            Self::HorizontalPodAutoscaler => (
                "HorizontalPodAutoscaler",
                "horizontalpodautoscalers",
                "autoscaling",
                "v2",
            ),
            Self::ResourceQuota => ("ResourceQuota", "resourcequotas", "", "v1"),
            Self::Namespace => ("Namespace", "namespaces", "", "v1"),
            Self::Service => ("Service", "services", "", "v1"),
            Self::ValidatingWebhookConfiguration => (
                "ValidatingWebhookConfiguration",
                "validatingwebhookconfigurations",
                "admissionregistration.k8s.io",
                "v1",
            ),
            Self::MutatingWebhookConfiguration => (
                "MutatingWebhookConfiguration",
                "mutatingwebhookconfigurations",
                "admissionregistration.k8s.io",
                "v1",
            ),
            Self::ApiService => ("APIService", "apiservices", "apiregistration.k8s.io", "v1"),
            Self::StatefulSet => ("StatefulSet", "statefulsets", "apps", "v1"),
            Self::DaemonSet => ("DaemonSet", "daemonsets", "apps", "v1"),
            Self::Job => ("Job", "jobs", "batch", "v1"),
            Self::CronJob => ("CronJob", "cronjobs", "batch", "v1"),
            Self::Node => ("Node", "nodes", "", "v1"),
            Self::Event => ("Event", "events", "", "v1"),
            Self::EndpointSlice => ("EndpointSlice", "endpointslices", "discovery.k8s.io", "v1"),
            Self::Certificate => ("Certificate", "certificates", "cert-manager.io", "v1"),
            Self::Rollout => ("Rollout", "rollouts", "argoproj.io", "v1alpha1"),
            Self::LimitRange => ("LimitRange", "limitranges", "", "v1"),
            Self::VerticalPodAutoscaler => (
                "VerticalPodAutoscaler",
                "verticalpodautoscalers",
                "autoscaling.k8s.io",
                "v1",
            ),
            Self::ConfigMap => ("ConfigMap", "configmaps", "", "v1"),
            Self::ControllerRevision => ("ControllerRevision", "controllerrevisions", "apps", "v1"),
            Self::CertificateRequest => (
                "CertificateRequest",
                "certificaterequests",
                "cert-manager.io",
                "v1",
            ),
            Self::Order => ("Order", "orders", "acme.cert-manager.io", "v1"),
            Self::Challenge => ("Challenge", "challenges", "acme.cert-manager.io", "v1"),
            Self::Issuer => ("Issuer", "issuers", "cert-manager.io", "v1"),
            Self::ClusterIssuer => ("ClusterIssuer", "clusterissuers", "cert-manager.io", "v1"),
            Self::Ingress => ("Ingress", "ingresses", "networking.k8s.io", "v1"),
            Self::HttpRoute => ("HTTPRoute", "httproutes", "gateway.networking.k8s.io", "v1"),
            Self::Gateway => ("Gateway", "gateways", "gateway.networking.k8s.io", "v1"),
            Self::IngressClass => ("IngressClass", "ingressclasses", "networking.k8s.io", "v1"),
            Self::ServiceAccount => ("ServiceAccount", "serviceaccounts", "", "v1"),
            Self::Role => ("Role", "roles", RBAC, "v1"),
            Self::RoleBinding => ("RoleBinding", "rolebindings", RBAC, "v1"),
            Self::ClusterRole => ("ClusterRole", "clusterroles", RBAC, "v1"),
            Self::ClusterRoleBinding => ("ClusterRoleBinding", "clusterrolebindings", RBAC, "v1"),
            Self::CiliumNetworkPolicy => (
                "CiliumNetworkPolicy",
                "ciliumnetworkpolicies",
                "cilium.io",
                "v2",
            ),
            Self::CiliumClusterwideNetworkPolicy => (
                "CiliumClusterwideNetworkPolicy",
                "ciliumclusterwidenetworkpolicies",
                "cilium.io",
                "v2",
            ),
            Self::ReplicationController => {
                ("ReplicationController", "replicationcontrollers", "", "v1")
            }
            Self::VulnerabilityReport => (
                "VulnerabilityReport",
                "vulnerabilityreports",
                TRIVY,
                "v1alpha1",
            ),
            Self::ConfigAuditReport => {
                ("ConfigAuditReport", "configauditreports", TRIVY, "v1alpha1")
            }
            Self::ExposedSecretReport => (
                "ExposedSecretReport",
                "exposedsecretreports",
                TRIVY,
                "v1alpha1",
            ),
            Self::PolicyReport => ("PolicyReport", "policyreports", POLICY_REPORTS, "v1alpha2"),
            Self::ClusterPolicyReport => (
                "ClusterPolicyReport",
                "clusterpolicyreports",
                POLICY_REPORTS,
                "v1alpha2",
            ),
            Self::Report => ("Report", "reports", OPEN_REPORTS, "v1alpha1"),
            Self::ClusterReport => ("ClusterReport", "clusterreports", OPEN_REPORTS, "v1alpha1"),
            Self::VulnerabilityManifest => (
                "VulnerabilityManifest",
                "vulnerabilitymanifests",
                KUBESCAPE,
                "v1beta1",
            ),
            Self::WorkloadConfigurationScan => (
                "WorkloadConfigurationScan",
                "workloadconfigurationscans",
                KUBESCAPE,
                "v1beta1",
            ),
            Self::WorkloadConfigurationScanSummary => (
                "WorkloadConfigurationScanSummary",
                "workloadconfigurationscansummaries",
                KUBESCAPE,
                "v1beta1",
            ),
        };
        ApiResourceName {
            kind,
            plural,
            group,
            version,
        }
    }

    /// Returns the kind with this name, as used in an [`ObjectRef`].
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Returns the value of an object's `kind` field, such as `Deployment`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.resource().kind
    }

    /// Returns the resource name in API paths, such as `deployments`.
    #[must_use]
    pub const fn plural(self) -> &'static str {
        self.resource().plural
    }

    /// Returns the API group; empty for the core group.
    #[must_use]
    pub const fn group(self) -> &'static str {
        self.resource().group
    }

    /// Returns true if objects of this kind belong to a namespace.
    #[must_use]
    pub const fn is_namespaced(self) -> bool {
        !matches!(
            self,
            Self::Namespace
                | Self::ClusterNetworkPolicy
                | Self::Node
                | Self::IngressClass
                | Self::PersistentVolume
                | Self::ValidatingWebhookConfiguration
                | Self::MutatingWebhookConfiguration
                | Self::ApiService
                | Self::ClusterIssuer
                | Self::ClusterRole
                | Self::ClusterRoleBinding
                | Self::ClusterPolicyReport
                | Self::ClusterReport
                | Self::CiliumClusterwideNetworkPolicy
        )
    }

    /// Returns true if an add-on provides this kind. A cluster without the add-on does not serve
    /// it.
    #[must_use]
    pub const fn is_optional(self) -> bool {
        matches!(
            self,
            Self::Certificate
                | Self::ClusterNetworkPolicy
                | Self::Rollout
                | Self::VerticalPodAutoscaler
                | Self::CertificateRequest
                | Self::Order
                | Self::Challenge
                | Self::CiliumNetworkPolicy
                | Self::CiliumClusterwideNetworkPolicy
                | Self::HttpRoute
                | Self::Gateway
                | Self::Issuer
                | Self::ClusterIssuer
        ) || self.is_report()
    }

    /// Returns true if another security tool writes its results into objects of this kind.
    #[must_use]
    pub const fn is_report(self) -> bool {
        matches!(
            self,
            Self::VulnerabilityReport
                | Self::ConfigAuditReport
                | Self::ExposedSecretReport
                | Self::PolicyReport
                | Self::ClusterPolicyReport
                | Self::Report
                | Self::ClusterReport
                | Self::VulnerabilityManifest
                | Self::WorkloadConfigurationScan
                | Self::WorkloadConfigurationScanSummary
        )
    }

    /// Returns true if lists and watches leave out the objects' `spec`, so that each object needs a
    /// request of its own.
    #[must_use]
    pub const fn is_listed_without_spec(self) -> bool {
        matches!(
            self,
            Self::VulnerabilityManifest
                | Self::WorkloadConfigurationScan
                | Self::WorkloadConfigurationScanSummary
        )
    }

    /// Returns true if Picket asks only for the metadata of its objects, because their content may
    /// be confidential.
    #[must_use]
    pub const fn is_read_without_content(self) -> bool {
        matches!(self, Self::ConfigMap)
    }

    /// Returns the `apiVersion` of its objects.
    #[must_use]
    pub fn api_version(self) -> String {
        let ApiResourceName { group, version, .. } = self.resource();
        if group.is_empty() {
            version.to_owned()
        } else {
            format!("{group}/{version}")
        }
    }

    /// Returns the path of the collection, in one namespace or in all.
    #[must_use]
    pub fn collection_path(self, namespace: Option<&str>) -> String {
        let root = if self.group().is_empty() {
            "/api"
        } else {
            "/apis"
        };
        let root = format!("{root}/{}", self.api_version());
        match namespace {
            Some(namespace) => format!("{root}/namespaces/{namespace}/{}", self.plural()),
            None => format!("{root}/{}", self.plural()),
        }
    }

    /// Returns a reference to a namespace.
    #[must_use]
    pub fn namespace_ref(name: &str) -> ObjectRef {
        Self::Namespace.object_ref("", name)
    }

    /// Returns a reference to an object.
    #[must_use]
    pub fn object_ref(self, namespace: &str, name: &str) -> ObjectRef {
        ObjectRef {
            kind: self.as_str().to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_is_found_by_its_name() {
        for kind in Kind::ALL {
            assert_eq!(Kind::from_name(kind.as_str()), Some(kind));
        }
        assert_eq!(Kind::from_name("Gadget"), None);
    }

    #[test]
    fn collections_have_the_paths_of_kubernetes() {
        assert_eq!(Kind::Pod.collection_path(None), "/api/v1/pods");
        assert_eq!(
            Kind::EndpointSlice.collection_path(Some("shop")),
            "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
        );
    }
}
