//! Finds the workload or node that a Falco event is about from the event's fields.

use super::attributes::sanitize;
use super::resource::owner_of_pod;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::signal::Resource;
use std::collections::BTreeMap;

const WORKLOAD_FIELDS: [(&str, &str); 3] = [
    ("k8s.deployment.name", "Deployment"),
    ("k8s.statefulset.name", "StatefulSet"),
    ("k8s.daemonset.name", "DaemonSet"),
];
/// Maps resource names in the Kubernetes audit log to kinds.
const AUDIT_RESOURCE_KINDS: [(&str, &str); 9] = [
    ("deployments", "Deployment"),
    ("statefulsets", "StatefulSet"),
    ("daemonsets", "DaemonSet"),
    ("cronjobs", "CronJob"),
    ("jobs", "Job"),
    ("secrets", "Secret"),
    ("configmaps", "ConfigMap"),
    ("services", "Service"),
    ("namespaces", "Namespace"),
];
/// Maps Falco fields to the resource attributes that identify the container when the event has no
/// pod name.
const IDENTIFYING_ATTRIBUTES: [(&str, &str); 2] = [
    ("container.id", "container.id"),
    ("container.name", "k8s.container.name"),
];

struct EventSubject<'a> {
    namespace: &'a str,
    kind: &'a str,
    name: &'a str,
    pod: Option<&'a str>,
}

/// Returns the workload that the fields name, or else the node that sent the event.
pub(super) fn event_resource(
    fields: &BTreeMap<String, String>,
    hostname: &str,
    cluster: &ClusterName,
) -> Resource {
    let field = |name: &str| {
        fields
            .get(name)
            .map(|text| text.trim())
            .filter(|text| !text.is_empty() && !["<NA>", "null"].contains(text))
    };
    let node = Some(hostname.trim()).filter(|name| !name.is_empty());
    let subject = subject_from_pod(&field)
        .or_else(|| subject_from_container(field("container.name")?))
        .or_else(|| subject_from_audit_event(&field));
    let subject = subject.or_else(|| {
        Some(EventSubject {
            namespace: "",
            kind: "Node",
            name: node?,
            pod: None,
        })
    });
    let cut = |text: &str| sanitize(text, 255);
    let service = match &subject {
        Some(at) => ServiceId::of_workload(
            cluster.clone(),
            &cut(at.namespace).replace('/', "_"),
            at.kind,
            &cut(at.name),
        ),
        None => ServiceId::new(
            cluster.clone(),
            &cut(field("k8s.ns.name").unwrap_or_default()).replace('/', "_"),
            "",
        ),
    };
    let identities = IDENTIFYING_ATTRIBUTES
        .iter()
        .filter_map(|(from, to)| Some(((*to).to_owned(), cut(field(from)?))));
    Resource {
        service,
        pod: subject.and_then(|subject| subject.pod).map(cut),
        node: node.map(cut),
        attributes: identities.filter(|(_, value)| value != "host").collect(),
        ..Resource::default()
    }
}

fn subject_from_pod<'a>(field: &impl Fn(&str) -> Option<&'a str>) -> Option<EventSubject<'a>> {
    let (namespace, pod) = (
        field("k8s.ns.name").unwrap_or_default(),
        field("k8s.pod.name"),
    );
    if let Some((name, kind)) = WORKLOAD_FIELDS
        .iter()
        .find_map(|(from, kind)| Some((field(from)?, *kind)))
    {
        return Some(EventSubject {
            namespace,
            kind,
            name,
            pod,
        });
    }
    let (kind, name) = owner_of_pod(pod?);
    Some(EventSubject {
        namespace,
        kind,
        name,
        pod,
    })
}

/// Docker's shim names a container `k8s_CONTAINER_POD_NAMESPACE_UID_ATTEMPT`.
fn subject_from_container(name: &str) -> Option<EventSubject<'_>> {
    let mut parts = name.strip_prefix("k8s_")?.split('_').skip(1);
    let (pod, namespace) = (parts.next()?, parts.next()?);
    let (kind, name) = owner_of_pod(pod);
    Some(EventSubject {
        namespace,
        kind,
        name,
        pod: Some(pod),
    })
}

/// Returns the target of the request in a Kubernetes audit event.
fn subject_from_audit_event<'a>(
    field: &impl Fn(&str) -> Option<&'a str>,
) -> Option<EventSubject<'a>> {
    let (resource, name) = (field("ka.target.resource")?, field("ka.target.name")?);
    let namespace = field("ka.target.namespace").unwrap_or_default();
    if resource == "pods" {
        let (kind, workload) = owner_of_pod(name);
        return Some(EventSubject {
            namespace,
            kind,
            name: workload,
            pod: Some(name),
        });
    }
    let kind = AUDIT_RESOURCE_KINDS
        .iter()
        .find(|(path, _)| *path == resource)
        .map_or(resource, |(_, kind)| kind);
    Some(EventSubject {
        namespace,
        kind,
        name,
        pod: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service_id_from_fields(hostname: &str, pairs: &[(&str, &str)]) -> String {
        event_resource(
            &pairs
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                .collect(),
            hostname,
            &"east".into(),
        )
        .service
        .to_string()
    }

    #[test]
    fn finds_workload_from_available_fields() {
        let shop = ("k8s.ns.name", "shop");
        for (fields, about) in [
            (
                vec![shop, ("k8s.pod.name", "cart-7d4b9c6f5-x2x9k")],
                "east/shop/cart",
            ),
            (
                vec![shop, ("k8s.pod.name", "db-0")],
                "east/shop/StatefulSet/db",
            ),
            (
                vec![shop, ("k8s.pod.name", "x"), ("k8s.deployment.name", "cart")],
                "east/shop/cart",
            ),
            (
                vec![
                    ("k8s.pod.name", "<NA>"),
                    ("container.name", "k8s_app_cart-7d4b9c6f5-x2x9k_shop_1-2_0"),
                ],
                "east/shop/cart",
            ),
            (
                vec![
                    ("ka.target.resource", "pods"),
                    ("ka.target.namespace", "shop"),
                    ("ka.target.name", "db-0"),
                ],
                "east/shop/StatefulSet/db",
            ),
            (
                vec![
                    ("ka.target.resource", "secrets"),
                    ("ka.target.namespace", "shop"),
                    ("ka.target.name", "key"),
                ],
                "east/shop/Secret/key",
            ),
            (
                vec![("container.id", "host"), ("k8s.pod.name", "")],
                "east//Node/worker-3",
            ),
        ] {
            assert_eq!(
                service_id_from_fields("worker-3", &fields),
                about,
                "{fields:?}"
            );
        }
        assert_eq!(service_id_from_fields("", &[shop]), "east/shop/");
    }
}
