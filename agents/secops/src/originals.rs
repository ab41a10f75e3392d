//! Recognises the bindings that Kubernetes and Picket's chart bring. A name proves nothing, so the
//! subjects and the rights must be the original ones too.

use crate::rights::Right::{
    self, Administer, ApproveCertificates, ChangeDns, ChangeServices, ChangeWorkloads, CreatePods,
    CreateTokens, CreateVolumes, Escalate, ProxyNodes, ReadSecrets,
};
use crate::rights::{Grant, principal, role_of, texts};
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ClusterObjects, Kind, Object};
use picket_manifests::Manifests;
use serde_json::Value;
use std::sync::LazyLock;

/// The controllers of Kubernetes 1.34 that have dangerous rights. Their rules differ between
/// versions, so Picket compares these rights.
#[rustfmt::skip]
const CONTROLLERS: [(&str, &[Right]); 16] = {
    use Right::{ChangeIngresses, ChangeNetworkPolicies, ChangeWebhooks, Exec, ForwardPorts};
    [
        ("bootstrap-signer", &[ReadSecrets]),
        ("token-cleaner", &[ReadSecrets]),
        ("certificate-controller", &[ApproveCertificates]),
        ("clusterrole-aggregation-controller", &[Escalate]),
        ("cronjob-controller", &[ChangeWorkloads]),
        ("daemon-set-controller", &[CreatePods]),
        ("deployment-controller", &[ChangeWorkloads]),
        ("expand-controller", &[ReadSecrets]),
        ("generic-garbage-collector", &[ReadSecrets, ChangeWorkloads, Exec, ProxyNodes, ChangeWebhooks,
            ApproveCertificates, ChangeDns, ForwardPorts, ChangeServices, ChangeIngresses, ChangeNetworkPolicies]),
        ("job-controller", &[CreatePods, ChangeWorkloads]),
        ("namespace-controller", &[ReadSecrets, Exec, ProxyNodes, ChangeWebhooks, ForwardPorts, ChangeServices,
            ChangeIngresses, ChangeNetworkPolicies]),
        ("persistent-volume-binder", &[CreatePods, CreateVolumes, ReadSecrets, ChangeServices]),
        ("replicaset-controller", &[CreatePods, ChangeWorkloads]),
        ("replication-controller", &[CreatePods]),
        ("resourcequota-controller", &[ReadSecrets]),
        ("statefulset-controller", &[CreatePods]),
    ]
};

/// The other roles of Kubernetes and kubeadm, each with its subjects and rights.
#[rustfmt::skip]
const OTHERS: [(&str, &[&str], &[Right]); 6] = [
    ("cluster-admin", &["system:masters", "kubeadm:cluster-admins"], &[Administer]),
    ("system:kube-controller-manager", &["system:kube-controller-manager"], &[ReadSecrets, CreateTokens]),
    ("system:controller:root-ca-cert-publisher", &["system:serviceaccount:kube-system:root-ca-cert-publisher"], &[ChangeDns]),
    ("system:kubelet-api-admin", &["kube-apiserver-kubelet-client"], &[ProxyNodes]),
    ("system:public-info-viewer", &["system:authenticated", "system:unauthenticated"], &[]),
    ("kubeadm:bootstrap-signer-clusterinfo", &["system:anonymous"], &[]),
];

/// Returns true for a binding that every cluster has, if neither it nor its role is widened.
pub fn is_of_kubernetes(objects: &ClusterObjects, binding: &Object, grants: &[Grant<'_>]) -> bool {
    let role = str_at(&binding.fields, "/roleRef/name").unwrap_or_default();
    let is_within = |subjects: &[&str], rights: &[Right]| {
        let mut own = array_at(&binding.fields, "/subjects").iter();
        own.all(|subject| subjects.contains(&principal(subject, binding).as_str()))
            && (rights == [Administer] || grants.iter().all(|grant| rights.contains(&grant.right)))
    };
    // Anyone has a public role, so it must not read more than it did.
    let is_public = |rule: &Value| {
        texts(&rule["verbs"]).eq(["get"])
            && (texts(&rule["resourceNames"]).eq(["cluster-info"])
                || (rule["resources"].is_null()
                    && texts(&rule["nonResourceURLs"]).all(|url| !url.contains('*'))))
    };
    let rules = role_of(objects, binding).map_or(&[][..], |role| array_at(&role.fields, "/rules"));
    CONTROLLERS.iter().any(|(name, rights)| {
        role.strip_prefix("system:controller:") == Some(name)
            && is_within(
                &[&format!("system:serviceaccount:kube-system:{name}")],
                rights,
            )
    }) || OTHERS.iter().any(|(name, subjects, rights)| {
        role == *name
            && is_within(subjects, rights)
            && (!rights.is_empty() || rules.iter().all(is_public))
    })
}

/// The roles that the chart's templates write themselves. A name stands for all that end so.
const TEMPLATE_ROLES: &str = r#"
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: picket-keys}, rules: [
  {apiGroups: [""], resources: [secrets], verbs: [create]},
  {apiGroups: [""], resources: [secrets], verbs: [get, update], resourceNames: [keys]},
  {apiGroups: [""], resources: [namespaces], verbs: [get], resourceNames: [kube-system]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: picket-coordinator}, rules: [
  {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create]}]}
"#;

static CHART: LazyLock<ClusterObjects> = LazyLock::new(|| {
    let mut manifests = Manifests::in_namespaces(&[]);
    for text in [
        include_str!("../../../deploy/helm/picket/manifests/rbac.yaml"),
        include_str!("../../../deploy/helm/picket/manifests/changer.yaml"),
        include_str!("../../../deploy/helm/picket/manifests/quarantine.yaml"),
        include_str!("../../../deploy/helm/picket/manifests/config-maps.yaml"),
        TEMPLATE_ROLES,
    ] {
        // Without the originals, the chart's bindings are reported like any others.
        drop(manifests.read_text("the chart", text, None));
    }
    manifests.objects
});

/// Returns true for a binding that gives one of Picket's accounts no more than the chart does.
pub fn is_of_chart(objects: &ClusterObjects, binding: &Object) -> bool {
    let ([subject], Some(role)) = (
        array_at(&binding.fields, "/subjects"),
        role_of(objects, binding),
    ) else {
        return false;
    };
    let account = str_at(subject, "/name").unwrap_or_default();
    let namespace = str_at(subject, "/namespace").unwrap_or(&binding.namespace);
    let (release, part) = account.rsplit_once('-').unwrap_or(("picket", account));
    let prefixes = [format!("{release}-{namespace}-"), format!("{release}-")];
    let mut names = prefixes
        .iter()
        .filter_map(|prefix| role.name.strip_prefix(prefix));
    let original = names.find_map(|name| {
        let name = if name == "flows" { "keys" } else { name };
        CHART
            .get(Kind::ClusterRole, "", &format!("picket-{name}"))
            .filter(|_| name.starts_with(part))
    });
    let is_original = |rule: &Value| {
        let mut originals = original
            .into_iter()
            .flat_map(|role| array_at(&role.fields, "/rules"));
        originals.any(|original| {
            let is_allowed =
                |name: &str| texts(&original["resourceNames"]).any(|end| name.ends_with(end));
            let mut lists = ["apiGroups", "resources", "verbs", "nonResourceURLs"].into_iter();
            lists.all(|list| {
                texts(&rule[list]).all(|one| texts(&original[list]).any(|own| own == one))
            }) && (original["resourceNames"].is_null()
                || (texts(&rule["resourceNames"]).next().is_some()
                    && texts(&rule["resourceNames"]).all(is_allowed)))
        })
    };
    subject["kind"] == "ServiceAccount"
        && binding.name == role.name
        && original.is_some()
        && role.fields["aggregationRule"].is_null()
        && array_at(&role.fields, "/rules").iter().all(is_original)
}

/// Returns true for the workload for which the chart makes an account. Another may borrow it.
pub fn is_named_as_in_chart(workload: &Object, account: &str) -> bool {
    let part = account.rsplit('-').next();
    (workload.name == account || (workload.kind == Kind::Job && workload.name.starts_with(account)))
        && workload.containers().any(|one| Some(one.name) == part)
}
