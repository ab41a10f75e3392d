//! Derives the sending service from the attributes of an OTLP resource.

use super::attributes::convert_attributes;
use super::redaction::{redact_attributes, redact_resource_attribute};
use opentelemetry_proto::tonic::resource::v1::Resource as OtlpResource;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::signal::Resource;
use std::collections::BTreeMap;

/// Attributes that name the workload if `service.name` is missing, in order of preference.
const WORKLOAD_ATTRIBUTES: [&str; 5] = [
    "k8s.deployment.name",
    "k8s.statefulset.name",
    "k8s.daemonset.name",
    "k8s.cronjob.name",
    "k8s.job.name",
];

/// Converts a resource. `cluster` comes from the sender's token.
pub(super) fn convert_resource(sent: Option<&OtlpResource>, cluster: &ClusterName) -> Resource {
    let sent = sent.map_or(&[][..], |resource| &resource.attributes);
    from_attributes(
        convert_attributes(&redact_attributes(sent, redact_resource_attribute)),
        cluster,
    )
}

/// Moves attributes that have a dedicated field into that field.
pub(super) fn from_attributes(
    mut attributes: BTreeMap<String, String>,
    cluster: &ClusterName,
) -> Resource {
    let mut take = |name: &str| attributes.remove(name).filter(|text| !text.is_empty());
    let service_namespace = take("service.namespace");
    let namespace = take("k8s.namespace.name")
        .or(service_namespace)
        .unwrap_or_default();
    // SDKs without a configured name send a placeholder such as `unknown_service:python`.
    let named = take("service.name").filter(|name| !name.starts_with("unknown_service"));
    let pod = take("k8s.pod.name");
    let node = take("k8s.node.name");
    let version = take("service.version");
    let name = named
        .or_else(|| {
            WORKLOAD_ATTRIBUTES
                .iter()
                .find_map(|workload| attributes.get(*workload).cloned())
        })
        .unwrap_or_default();
    // Only the token determines the cluster.
    attributes.remove("k8s.cluster.name");
    Resource {
        service: service_id(cluster, &namespace, &name),
        pod,
        node,
        version,
        attributes: attributes.into(),
    }
}

/// Replaces slashes in the namespace, because they separate the parts of a formatted id.
pub(super) fn service_id(cluster: &ClusterName, namespace: &str, name: &str) -> ServiceId {
    ServiceId {
        cluster: cluster.clone(),
        namespace: if namespace.bytes().any(|byte| byte == b'/') {
            namespace.replace('/', "_")
        } else {
            namespace.to_owned()
        },
        name: name.to_owned(),
    }
}

/// Infers the kind and name of a pod's workload from the naming patterns of Deployments,
/// StatefulSets, DaemonSets and CronJobs. If no pattern matches, the pod's name is used as the
/// workload name.
pub(super) fn owner_of_pod(pod: &str) -> (&'static str, &str) {
    // The alphabet of Kubernetes' generated suffixes has no vowels.
    let generated = |text: &str| {
        text.bytes()
            .all(|b| b.is_ascii_digit() || (b.is_ascii_lowercase() && !b"aeiou".contains(&b)))
    };
    let Some((rest, last)) = pod.rsplit_once('-') else {
        return ("Deployment", pod);
    };
    if !last.is_empty() && last.bytes().all(|b| b.is_ascii_digit()) && last.len() < 5 {
        return ("StatefulSet", rest);
    }
    if last.len() != 5 || !generated(last) {
        return ("Deployment", pod);
    }
    match rest.rsplit_once('-') {
        // A CronJob names its Jobs after itself plus the scheduled time in minutes.
        Some((schedule, minute))
            if minute.len() == 8
                && minute.starts_with(['2', '3'])
                && minute.bytes().all(|b| b.is_ascii_digit()) =>
        {
            ("CronJob", schedule)
        }
        Some((workload, hash)) if (6..=10).contains(&hash.len()) && generated(hash) => {
            ("Deployment", workload)
        }
        _ => ("DaemonSet", rest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resource_with(pairs: &[(&str, &str)]) -> Resource {
        from_attributes(
            pairs
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                .collect(),
            &"east".into(),
        )
    }

    #[test]
    fn extracts_service_id_from_attributes() {
        let got = resource_with(&[
            ("service.name", "cart"),
            ("k8s.namespace.name", "shop"),
            ("service.namespace", "other"),
            ("k8s.pod.name", "cart-1"),
            ("k8s.cluster.name", "west"),
            ("x", "y"),
        ]);
        assert_eq!(got.service, ServiceId::new("east", "shop", "cart"));
        assert_eq!(got.pod.as_deref(), Some("cart-1"));
        assert_eq!(
            got.attributes,
            BTreeMap::from([("x".to_owned(), "y".to_owned())]).into()
        );
    }

    #[test]
    fn unnamed_sender_falls_back_to_workload() {
        assert_eq!(
            resource_with(&[
                ("service.name", "unknown_service:python"),
                ("k8s.deployment.name", "cart"),
                ("service.namespace", "a/b")
            ])
            .service,
            ServiceId::new("east", "a_b", "cart")
        );
        assert_eq!(resource_with(&[]).service, ServiceId::new("east", "", ""));
    }

    #[test]
    fn infers_workload_from_pod_name() {
        for (pod, kind, workload) in [
            ("web-7d4b9c6f5-x2x9k", "Deployment", "web"),
            ("my-api-6d4cf56db6-8v6zx", "Deployment", "my-api"),
            ("db-0", "StatefulSet", "db"),
            ("agent-x2x9k", "DaemonSet", "agent"),
            ("backup-28391040-x2x9k", "CronJob", "backup"),
            ("web", "Deployment", "web"),
            ("payment-service", "Deployment", "payment-service"),
        ] {
            assert_eq!(owner_of_pod(pod), (kind, workload), "{pod}");
        }
    }
}
