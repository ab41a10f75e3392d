//! Derives the workload of a resource from its attributes or from generated names.
//!
//! Kubernetes derives the names of pods from those of their owners: `NAME-HASH-xxxxx` for a
//! Deployment, `NAME-0` for a `StatefulSet`, `NAME-MINUTES-xxxxx` for a `CronJob`, `NAME-xxxxx` for
//! a `DaemonSet`. Generated parts have no vowels, which distinguishes them from words.

use picket_core::ids::{ClusterName, ServiceId};
use picket_core::signal::Resource;
use picket_core::workload::DEPLOYMENT_CONFIG;

/// Attributes that name an owner, with the owner's kind. The highest owner comes first.
const OWNER_ATTRIBUTES: [(&str, &str); 5] = [
    ("k8s.deployment.name", "Deployment"),
    ("k8s.statefulset.name", "StatefulSet"),
    ("k8s.daemonset.name", "DaemonSet"),
    ("k8s.cronjob.name", "CronJob"),
    ("k8s.job.name", "Job"),
];
/// Length of the generated suffix of a pod's name.
const POD_SUFFIX_LEN: usize = 5;
/// Number of digits of the minutes since 1970 that a `CronJob` appends to the names of its Jobs.
const CRON_SUFFIX_LEN: usize = 8;

/// Returns the owner that the attributes of a resource name.
pub(super) fn workload_from_attributes(resource: &Resource) -> Option<ServiceId> {
    let attribute = |key: &str| {
        resource
            .attributes
            .value(key)
            .filter(|name| !name.is_empty())
    };
    let (cluster, namespace) = (
        &resource.service.cluster,
        resource.service.namespace.as_str(),
    );
    if let Some((name, kind)) = OWNER_ATTRIBUTES
        .iter()
        .find_map(|(key, kind)| Some((attribute(key)?, *kind)))
    {
        return Some(if kind == "Job" {
            workload_of_job(cluster, namespace, name)
        } else {
            workload_id(cluster, namespace, kind, name)
        });
    }
    attribute("k8s.replicaset.name").map(|name| workload_of_replica_set(cluster, namespace, name))
}

/// Returns the hash of a pod's template, which distinguishes the revisions of a Deployment. It is
/// part of the names of the pod and of its `ReplicaSet`.
pub(crate) fn pod_template_hash(resource: &Resource) -> Option<&str> {
    let set = match resource.attributes.value("k8s.replicaset.name") {
        Some(set) => set,
        None => {
            resource
                .pod
                .as_deref()?
                .rsplit_once('-')
                .filter(|(_, last)| last.len() == POD_SUFFIX_LEN && looks_generated(last))?
                .0
        }
    };
    replica_set_template_hash(set)
}

/// Returns the hash of the pod template from the name of a `ReplicaSet`.
pub(crate) fn replica_set_template_hash(set: &str) -> Option<&str> {
    let (_, hash) = set.rsplit_once('-')?;
    (is_template_hash(hash) && !(hash.len() == CRON_SUFFIX_LEN && is_all_digits(hash)))
        .then_some(hash)
}

/// Returns the workload of a pod, derived from the pod's name.
pub(super) fn workload_from_pod_name(
    cluster: &ClusterName,
    namespace: &str,
    pod: &str,
) -> ServiceId {
    let Some((rest, last)) = pod.rsplit_once('-').filter(|(rest, _)| !rest.is_empty()) else {
        return workload_id(cluster, namespace, "Pod", pod);
    };
    if (1..POD_SUFFIX_LEN).contains(&last.len()) && is_all_digits(last) {
        return workload_id(cluster, namespace, "StatefulSet", rest);
    }
    if last.len() != POD_SUFFIX_LEN || !looks_generated(last) {
        return workload_id(cluster, namespace, "Pod", pod);
    }
    match rest.rsplit_once('-') {
        Some((_, minutes)) if minutes.len() == CRON_SUFFIX_LEN && is_all_digits(minutes) => {
            workload_of_job(cluster, namespace, rest)
        }
        Some((workload, hash)) if is_template_hash(hash) => {
            workload_id(cluster, namespace, "Deployment", workload)
        }
        _ => workload_id(cluster, namespace, "DaemonSet", rest),
    }
}

/// Returns the DeploymentConfig that may own a pod named `NAME-NUMBER-xxxxx`, which
/// [`workload_from_pod_name`] cannot distinguish from a pod of the DaemonSet `NAME-NUMBER`.
pub(super) fn as_deployment_config(guessed: &ServiceId) -> Option<ServiceId> {
    let (name, number) = guessed.workload_name().rsplit_once('-')?;
    (guessed.kind() == Some("DaemonSet") && is_all_digits(number)).then(|| {
        workload_id(
            &guessed.cluster,
            &guessed.namespace,
            DEPLOYMENT_CONFIG,
            name,
        )
    })
}

fn workload_of_job(cluster: &ClusterName, namespace: &str, job: &str) -> ServiceId {
    match job.rsplit_once('-') {
        Some((cron, minutes)) if minutes.len() == CRON_SUFFIX_LEN && is_all_digits(minutes) => {
            workload_id(cluster, namespace, "CronJob", cron)
        }
        _ => workload_id(cluster, namespace, "Job", job),
    }
}

fn workload_of_replica_set(cluster: &ClusterName, namespace: &str, name: &str) -> ServiceId {
    match name.rsplit_once('-') {
        Some((workload, hash)) if is_template_hash(hash) => {
            workload_id(cluster, namespace, "Deployment", workload)
        }
        _ => workload_id(cluster, namespace, "ReplicaSet", name),
    }
}

fn workload_id(cluster: &ClusterName, namespace: &str, kind: &str, name: &str) -> ServiceId {
    ServiceId::of_workload(cluster.clone(), namespace, kind, name)
}

fn is_template_hash(text: &str) -> bool {
    (6..=10).contains(&text.len()) && looks_generated(text)
}

fn looks_generated(text: &str) -> bool {
    text.bytes()
        .all(|b| b.is_ascii_digit() || (b.is_ascii_lowercase() && !b"aeiou".contains(&b)))
}

fn is_all_digits(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_of_one_revision_share_a_template() {
        let of_pod = |pod: &str| Resource {
            pod: Some(pod.to_owned()),
            ..Resource::default()
        };
        for (pod, template) in [
            ("web-7d4b9c6f5-x2x9k", Some("7d4b9c6f5")),
            ("db-0", None),
            ("agent-x2x9k", None),
            ("backup-28839771-llc5x", None),
            ("payment-service", None),
            ("web", None),
        ] {
            assert_eq!(pod_template_hash(&of_pod(pod)), template, "{pod}");
        }
        let mut named = of_pod("web-0");
        named
            .attributes
            .insert("k8s.replicaset.name".to_owned(), "web-786b94f3".to_owned());
        assert_eq!(pod_template_hash(&named), Some("786b94f3"));
    }

    #[test]
    fn derives_workload_from_pod_name() {
        for (pod, workload) in [
            ("web-7d4b9c6f5-x2x9k", "web"),
            ("otelcol-786b94f3-67cf69944f-6zv25", "otelcol-786b94f3"),
            ("db-0", "StatefulSet/db"),
            ("agent-x2x9k", "DaemonSet/agent"),
            ("backup-28839771-llc5x", "CronJob/backup"),
            ("etcd-minikube", "Pod/etcd-minikube"),
            ("web", "Pod/web"),
            ("payment-service", "Pod/payment-service"),
            ("-0", "Pod/-0"),
        ] {
            assert_eq!(
                workload_from_pod_name(&"east".into(), "shop", pod).name,
                workload,
                "{pod}"
            );
        }
    }
}
