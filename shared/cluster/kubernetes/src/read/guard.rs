//! Finds the workloads that the cluster itself depends on. An operator must approve every change to
//! them (I13).
//!
//! The selectors of Services show which workloads serve the cluster's DNS, a webhook configuration
//! or an `APIService`. If the credentials cannot list one of these kinds, every other workload is
//! [`Guard::Unknown`].

use super::reader::text_at;
use crate::client::objects::{Kind, VersionedStore};
use picket_core::config::Protected;
use picket_core::guard::Guard;
use picket_core::ports::{PortError, PortResult};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

const DNS_PORT: u64 = 53;
const CRITICAL_PRIORITY_CLASSES: [&str; 2] = ["system-cluster-critical", "system-node-critical"];
/// The namespace in `deploy/kubernetes/rbac.yaml`, the name of Picket's image, and the value of its
/// labels.
const PICKET_NAME: &str = "picket";
/// Labels that contain the name of an application.
const NAME_LABELS: [&str; 4] = [
    "app",
    "k8s-app",
    "app.kubernetes.io/name",
    "app.kubernetes.io/part-of",
];

/// The kinds that Picket lists only to find the Services that the cluster depends on.
pub(crate) const DEPENDENCY_KINDS: [Kind; 4] = [
    Kind::Service,
    Kind::ValidatingWebhookConfiguration,
    Kind::MutatingWebhookConfiguration,
    Kind::ApiService,
];

/// A Service that the cluster depends on.
struct CriticalService {
    guard: Guard,
    /// The labels that select its pods; `None` for a Service without a selector, which may use any
    /// pod of its namespace.
    selector: Option<Map<String, Value>>,
}

/// The Services that the cluster depends on.
pub(crate) struct CriticalServices {
    by_namespace: BTreeMap<String, Vec<CriticalService>>,
    /// Whether all kinds in [`DEPENDENCY_KINDS`] could be read.
    complete: bool,
}

/// Lists a kind. Returns `None` if the credentials do not allow it or the server does not have the
/// kind.
pub(crate) async fn try_list<O: VersionedStore>(
    objects: &O,
    kind: Kind,
) -> PortResult<Option<Vec<Value>>> {
    match objects.list(kind, None).await {
        Ok(list) => Ok(Some(list)),
        Err(PortError::Refused { .. } | PortError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

impl CriticalServices {
    /// Reads the cluster's Services and the objects that refer to them.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn read<O: VersionedStore>(objects: &O) -> PortResult<Self> {
        let mut lists = BTreeMap::new();
        for kind in DEPENDENCY_KINDS {
            lists.insert(kind, try_list(objects, kind).await?);
        }
        Ok(Self::from_lists(
            &lists
                .iter()
                .map(|(kind, list)| (*kind, list.as_ref().map(|list| list.iter().collect())))
                .collect(),
        ))
    }

    /// Finds the critical Services among the objects of each kind in [`DEPENDENCY_KINDS`]. A list
    /// is `None` if the credentials cannot list its kind.
    pub fn from_lists(lists: &BTreeMap<Kind, Option<Vec<&Value>>>) -> Self {
        let of = |kind: Kind| lists.get(&kind).into_iter().flatten().flatten().copied();
        let mut referred = BTreeMap::new();
        for hook in of(Kind::ValidatingWebhookConfiguration)
            .chain(of(Kind::MutatingWebhookConfiguration))
            .flat_map(webhooks)
        {
            referred.extend(
                referenced_service(hook, "/clientConfig/service").map(|at| (at, Guard::Webhook)),
            );
        }
        referred.extend(of(Kind::ApiService).filter_map(|api| {
            Some((referenced_service(api, "/spec/service")?, Guard::ApiService))
        }));
        let mut by_namespace: BTreeMap<String, Vec<CriticalService>> = BTreeMap::new();
        for service in of(Kind::Service) {
            let (Some(namespace), Some(name)) = (
                text_at(service, "/metadata/namespace"),
                text_at(service, "/metadata/name"),
            ) else {
                continue;
            };
            let guard = if serves_dns(service) {
                Some(Guard::ClusterDns)
            } else {
                referred.get(&(namespace, name)).copied()
            };
            if let Some(guard) = guard {
                let selector = service
                    .pointer("/spec/selector")
                    .and_then(Value::as_object)
                    .filter(|selector| !selector.is_empty());
                by_namespace
                    .entry(namespace.to_owned())
                    .or_default()
                    .push(CriticalService {
                        guard,
                        selector: selector.cloned(),
                    });
            }
        }
        let complete = lists.values().all(Option::is_some);
        Self {
            by_namespace,
            complete,
        }
    }

    /// Returns whether, and why, an operator must approve a change to this workload.
    pub fn guard_for_workload(&self, workload: &Value, protected: &Protected) -> Guard {
        let namespace = text_at(workload, "/metadata/namespace").unwrap_or_default();
        if is_picket_workload(workload, namespace) {
            return Guard::Picket;
        }
        if protected.is_system(namespace) {
            return Guard::SystemNamespace;
        }
        if text_at(workload, "/spec/template/spec/priorityClassName")
            .is_some_and(|class| CRITICAL_PRIORITY_CLASSES.contains(&class))
        {
            return Guard::PriorityClass;
        }
        let backed = self.by_namespace.get(namespace).into_iter().flatten();
        let behind = backed
            .filter_map(|backed| backed.protection_reason(workload))
            .min_by_key(|guard| *guard == Guard::Unknown);
        if let Some(guard) = behind.filter(|guard| *guard != Guard::Unknown) {
            return guard;
        }
        if protected.is_component(application_names(workload)) {
            return Guard::Component;
        }
        behind.unwrap_or(if self.complete {
            Guard::Free
        } else {
            Guard::Unknown
        })
    }
}

impl CriticalService {
    /// Returns why the workload is protected if this Service selects its pods, and `None`
    /// otherwise.
    fn protection_reason(&self, workload: &Value) -> Option<Guard> {
        let Some(selector) = &self.selector else {
            return Some(Guard::Unknown);
        };
        let labels = workload.pointer("/spec/template/metadata/labels")?;
        selector
            .iter()
            .all(|(key, value)| labels.get(key) == Some(value))
            .then_some(self.guard)
    }
}

fn webhooks(configuration: &Value) -> impl Iterator<Item = &Value> {
    configuration
        .get("webhooks")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

/// Returns the namespace and name of the Service that an object refers to.
fn referenced_service<'a>(object: &'a Value, pointer: &str) -> Option<(&'a str, &'a str)> {
    let service = object.pointer(pointer)?;
    Some((text_at(service, "/namespace")?, text_at(service, "/name")?))
}

fn serves_dns(service: &Value) -> bool {
    service
        .pointer("/spec/ports")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .any(|port| port["port"].as_u64() == Some(DNS_PORT))
}

/// Returns the name of a workload and the application names in its labels.
fn application_names(workload: &Value) -> impl Iterator<Item = &str> {
    let labels = ["/metadata/labels", "/spec/template/metadata/labels"]
        .into_iter()
        .filter_map(move |at| workload.pointer(at));
    let declared = labels.flat_map(|labels| {
        NAME_LABELS
            .into_iter()
            .filter_map(move |key| labels.get(key)?.as_str())
    });
    text_at(workload, "/metadata/name")
        .into_iter()
        .chain(declared)
}

fn is_picket_workload(workload: &Value, namespace: &str) -> bool {
    let containers = workload
        .pointer("/spec/template/spec/containers")
        .and_then(Value::as_array);
    let runs_picket = |container: &Value| {
        container["image"]
            .as_str()
            .is_some_and(|image| image_name(image) == PICKET_NAME)
    };
    namespace == PICKET_NAME
        || application_names(workload).any(|name| name == PICKET_NAME)
        || containers.into_iter().flatten().any(runs_picket)
}

/// Returns the name without registry and tag: `picket` for
/// `registry.example:5000/ops/picket:1.2@sha256:…`.
fn image_name(image: &str) -> &str {
    let last = image.rsplit('/').next().unwrap_or_default();
    last.split([':', '@']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InMemoryObjects;
    use serde_json::json;

    fn deployment(namespace: &str, name: &str) -> Value {
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": namespace, "name": name},
            "spec": {"template": {"metadata": {"labels": {"app": name, "tier": "back"}}, "spec": {"containers": [{"image": "registry/shop:1"}]}}}})
    }

    fn service(namespace: &str, name: &str, spec: &Value) -> Value {
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": namespace, "name": name}, "spec": spec})
    }

    async fn guard_for(objects: &InMemoryObjects, deployment: &Value) -> Guard {
        CriticalServices::read(objects)
            .await
            .unwrap()
            .guard_for_workload(deployment, &Protected::default())
    }

    #[tokio::test]
    async fn guards_dns_webhooks_and_api_services() {
        let objects = InMemoryObjects::default();
        for (name, port) in [
            ("names", 53),
            ("checker", 443),
            ("figures", 443),
            ("web", 80),
        ] {
            objects.put(service(
                "ops",
                name,
                &json!({"selector": {"app": name}, "ports": [{"port": port, "protocol": "TCP"}]}),
            ));
        }
        let referred =
            |name: &str| json!({"namespace": "ops", "name": name, "path": "/x", "port": 443});
        objects.put(json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "checks"},
            "webhooks": [{"name": "far.example", "clientConfig": {"url": "https://far.example"}}, {"name": "a.b.c", "clientConfig": {"service": referred("checker")}}]}));
        objects.put(json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.apps"}, "spec": {"service": null}}));
        objects.put(json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.figures.example"},
            "spec": {"service": referred("figures")}}));
        for (name, guarded) in [
            ("names", Guard::ClusterDns),
            ("checker", Guard::Webhook),
            ("figures", Guard::ApiService),
            ("web", Guard::Free),
        ] {
            assert_eq!(
                guard_for(&objects, &deployment("ops", name)).await,
                guarded,
                "{name}"
            );
            assert_eq!(
                guard_for(&objects, &deployment("shop", name)).await,
                Guard::Free,
                "a workload named {name} in another namespace must not be protected"
            );
        }
        objects.put(service("ops", "checker", &json!({"clusterIP": "None"})));
        assert_eq!(
            guard_for(&objects, &deployment("ops", "web")).await,
            Guard::Unknown,
            "any pod may be behind a Service without a selector"
        );
    }

    #[tokio::test]
    async fn guards_by_workload_properties() {
        let objects = InMemoryObjects::default();
        let with = |part: &str, key: &str, value: Value| {
            let mut deployment = deployment("shop", "edge");
            deployment["spec"]["template"][part][key] = value;
            deployment
        };
        let priority = |class: &str| with("spec", "priorityClassName", json!(class));
        let picket = json!([{"image": "ghcr.io/x/picket:1.0@sha256:ab"}]);
        let traefik = json!({"app": "edge", "tier": "back", "app.kubernetes.io/name": "traefik"});
        let resolver = deployment("kube-system", "resolver");
        for (deployment, guarded) in [
            (resolver, Guard::SystemNamespace),
            (deployment("picket", "nats"), Guard::Picket),
            (with("spec", "containers", picket), Guard::Picket),
            (priority("system-node-critical"), Guard::PriorityClass),
            (priority("high"), Guard::Free),
            (with("metadata", "labels", traefik), Guard::Component),
            (deployment("shop", "edge"), Guard::Free),
        ] {
            assert_eq!(
                guard_for(&objects, &deployment).await,
                guarded,
                "{deployment}"
            );
        }
    }
}
