//! Finds the object that an alert is about from the alert's labels. Prometheus mixes an exporter's
//! labels with those of the measured object, and only the latter are used.

use super::resource::owner_of_pod;
use std::collections::BTreeMap;

/// Labels that name a workload, with its kind.
const WORKLOAD_LABELS: [(&str, &str); 9] = [
    ("deployment", "Deployment"),
    ("k8s_deployment_name", "Deployment"),
    ("statefulset", "StatefulSet"),
    ("k8s_statefulset_name", "StatefulSet"),
    ("daemonset", "DaemonSet"),
    ("k8s_daemonset_name", "DaemonSet"),
    ("cronjob", "CronJob"),
    // Helm charts and `kubectl autoscale` name an HPA after the Deployment that it scales.
    ("horizontalpodautoscaler", "Deployment"),
    ("hpa", "Deployment"),
];
/// The values of the label `workload_type` in the Kubernetes mixin.
const WORKLOAD_TYPES: [&str; 5] = ["Deployment", "StatefulSet", "DaemonSet", "CronJob", "Job"];
const NAMESPACE_LABELS: [&str; 4] = [
    "namespace",
    "kubernetes_namespace",
    "k8s_namespace_name",
    "service_namespace",
];
const POD_LABELS: [&str; 4] = ["pod", "pod_name", "kubernetes_pod_name", "k8s_pod_name"];
const NODE_LABELS: [&str; 6] = [
    "node",
    "nodename",
    "node_name",
    "kubernetes_node",
    "k8s_node_name",
    "kubernetes_io_hostname",
];
const SERVICE_LABELS: [&str; 6] = [
    "service",
    "service_name",
    "app",
    "app_kubernetes_io_name",
    "k8s_app",
    "job",
];
/// Prometheus adds the prefix `exported_` if the exporter and the measured object have the same
/// label. If any of these labels is present, the unprefixed labels describe the exporter.
const EXPORTED_LABELS: [&str; 6] = [
    "exported_namespace",
    "exported_pod",
    "exported_container",
    "exported_node",
    "exported_service",
    "exported_job",
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AlertSubject {
    /// Empty for a node, or if no label names a namespace.
    pub(super) namespace: String,
    /// The Kubernetes kind, or `Alert` if the alert names no object.
    pub(super) kind: String,
    /// Empty if neither an object nor the alert has a name.
    pub(super) name: String,
    pub(super) pod: Option<String>,
    pub(super) node: Option<String>,
}

struct Labels<'a> {
    all: &'a BTreeMap<String, String>,
    /// Whether a label of [`EXPORTED_LABELS`] is present.
    is_renamed: bool,
}

impl<'a> Labels<'a> {
    fn get_unprefixed(&self, name: &str) -> Option<&'a str> {
        self.all
            .get(name)
            .map(|text| text.trim())
            .filter(|text| !text.is_empty())
    }

    fn get_exported(&self, name: &str) -> Option<&'a str> {
        self.get_unprefixed(&format!("exported_{name}"))
    }

    /// Returns `exported_NAME`, or else `NAME`. Use this for labels that Prometheus does not put on
    /// the exporter's own scrape target.
    fn object_label(&self, name: &str) -> Option<&'a str> {
        self.get_exported(name)
            .or_else(|| self.get_unprefixed(name))
    }

    /// Returns the first of `names` that has the prefix `exported_`. Falls back to the plain labels
    /// only if the alert has none of [`EXPORTED_LABELS`], because otherwise they describe the
    /// exporter.
    fn object_label_excluding_exporter(&self, names: &[&str]) -> Option<&'a str> {
        let renamed = names.iter().find_map(|name| self.get_exported(name));
        renamed.or_else(|| {
            if self.is_renamed {
                None
            } else {
                names.iter().find_map(|name| self.get_unprefixed(name))
            }
        })
    }
}

/// Returns the workload or node that the alert `name` is about.
pub(super) fn alert_subject(name: &str, all: &BTreeMap<String, String>) -> AlertSubject {
    let labels = Labels {
        all,
        is_renamed: EXPORTED_LABELS
            .iter()
            .any(|label| all.get(*label).is_some_and(|text| !text.is_empty())),
    };
    let namespace = labels
        .object_label_excluding_exporter(&NAMESPACE_LABELS)
        .or_else(|| {
            NAMESPACE_LABELS
                .iter()
                .find_map(|label| labels.get_unprefixed(label))
        });
    let pod = labels
        .object_label_excluding_exporter(&POD_LABELS)
        .filter(|pod| !is_reporting_exporter(name, pod, &labels));
    let is_about_nodes = is_node_alert(name, &labels);
    let node = labels
        .object_label_excluding_exporter(&NODE_LABELS)
        .or_else(|| labels.object_label("node").filter(|_| is_about_nodes));
    let of = |kind: &str, named: &str| AlertSubject {
        namespace: namespace.unwrap_or_default().to_owned(),
        kind: kind.to_owned(),
        name: named.to_owned(),
        pod: pod.map(str::to_owned),
        node: node.map(str::to_owned),
    };
    if let Some((kind, workload)) = workload_from_labels(&labels) {
        return of(kind, &workload);
    }
    if let Some(claim) = labels.object_label("persistentvolumeclaim") {
        return of("PersistentVolumeClaim", claim);
    }
    let affected = match node {
        Some(node) if is_about_nodes || pod.is_none() => Some(node.to_owned()),
        None if is_about_nodes => labels
            .object_label_excluding_exporter(&["instance"])
            .and_then(host_of_instance),
        _ => None,
    };
    if let Some(node) = affected {
        return AlertSubject {
            kind: "Node".to_owned(),
            name: node.clone(),
            node: Some(node),
            ..AlertSubject::default()
        };
    }
    if let Some(pod) = pod {
        let (kind, workload) = owner_of_pod(pod);
        return of(kind, workload);
    }
    let is_target = is_kubernetes_object_alert(name);
    if let Some(service) = SERVICE_LABELS
        .iter()
        .filter_map(|label| labels.object_label_excluding_exporter(&[label]))
        .map(strip_namespace_and_provider)
        .find(|s| is_target || !is_exporter(s))
    {
        return of("Deployment", service);
    }
    if let Some((host, namespace)) = ["target", "server", "addr", "instance"]
        .iter()
        .find_map(|label| service_of_url(labels.object_label_excluding_exporter(&[label])?))
    {
        return AlertSubject {
            namespace: namespace.unwrap_or_default(),
            ..of("Deployment", &host)
        };
    }
    if name.is_empty() {
        AlertSubject::default()
    } else {
        of("Alert", name)
    }
}

fn workload_from_labels(labels: &Labels<'_>) -> Option<(&'static str, String)> {
    if let Some(found) = WORKLOAD_LABELS
        .iter()
        .find_map(|(label, kind)| Some((*kind, labels.object_label(label)?.to_owned())))
    {
        return Some(found);
    }
    if let Some(job) = labels.object_label("job_name") {
        // A CronJob names its Jobs after itself and the scheduled minute.
        let schedule = job
            .rsplit_once('-')
            .filter(|(_, minute)| minute.len() >= 8 && minute.bytes().all(|b| b.is_ascii_digit()));
        return Some(schedule.map_or_else(
            || ("Job", job.to_owned()),
            |(schedule, _)| ("CronJob", schedule.to_owned()),
        ));
    }
    let (name, kind) = (
        labels.object_label("workload")?,
        labels.object_label("workload_type").unwrap_or("Deployment"),
    );
    Some((
        WORKLOAD_TYPES
            .into_iter()
            .find(|known| known.eq_ignore_ascii_case(kind))?,
        name.to_owned(),
    ))
}

/// Returns whether `pod` is only the exporter that reported the metric, and not the pod that the
/// alert is about.
fn is_reporting_exporter(alert: &str, pod: &str, labels: &Labels<'_>) -> bool {
    let workload = owner_of_pod(pod).1;
    // An exporter's pod can itself be the subject of an alert about Kubernetes objects.
    let is_subject = is_kubernetes_object_alert(alert) && !is_node_alert(alert, labels);
    is_exporter(workload) && !is_subject
}

fn is_exporter(name: &str) -> bool {
    ["exporter", "kube-state-metrics", "pushgateway", "cadvisor"]
        .iter()
        .any(|part| name.contains(part))
        || name == "kubelet"
}

/// Recognizes alerts on Kubernetes objects and scrape targets by the names that kube-prometheus and
/// similar rule sets use.
fn is_kubernetes_object_alert(alert: &str) -> bool {
    ["Kube", "Pod", "Container", "Target", "CPUThrottling"]
        .iter()
        .any(|start| alert.starts_with(start))
}

/// Recognizes alerts on nodes by their name or by the node exporter's job.
fn is_node_alert(alert: &str, labels: &Labels<'_>) -> bool {
    let rest = ["KubernetesNode", "KubeNode", "Kubelet", "Node", "Host"]
        .iter()
        .find_map(|start| alert.strip_prefix(start));
    let is_named = rest.is_some_and(|rest| {
        !rest.starts_with("JS") && !rest.starts_with(|c: char| c.is_lowercase())
    });
    is_named
        || (labels
            .get_unprefixed("job")
            .is_some_and(|job| strip_namespace_and_provider(job).ends_with("node-exporter"))
            && !is_kubernetes_object_alert(alert))
}

/// Extracts the name from `namespace/name` (Prometheus Operator jobs) or `name@provider` (Traefik
/// services).
fn strip_namespace_and_provider(name: &str) -> &str {
    let name = name.rsplit('/').next().unwrap_or(name);
    name.split('@').next().unwrap_or(name)
}

/// Extracts the host from `host:port`, `[v6]:port` or `host`.
fn host_of_instance(instance: &str) -> Option<String> {
    let host = match instance.strip_prefix('[') {
        Some(v6) => v6.split(']').next()?,
        None if instance.matches(':').count() > 1 => instance,
        None => instance.split(':').next()?,
    };
    (!host.is_empty()).then(|| host.to_owned())
}

/// Returns the service and namespace in a probe address such as `redis://redis.shop.svc:6379`, or
/// `None` for an IP address.
fn service_of_url(address: &str) -> Option<(String, Option<String>)> {
    let authority = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = authority.split(['/', '?']).next()?;
    let host = host_of_instance(authority.rsplit('@').next()?)?;
    if host.parse::<std::net::IpAddr>().is_ok() || host == "localhost" {
        return None;
    }
    let mut parts = host.split('.');
    let (name, namespace, third) = (parts.next()?, parts.next(), parts.next());
    match third {
        Some("svc") => Some((name.to_owned(), namespace.map(str::to_owned))),
        // An external host name is kept in full.
        _ => Some((host.clone(), None)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format_subject(name: &str, pairs: &[(&str, &str)]) -> String {
        let subject = alert_subject(
            name,
            &pairs
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                .collect(),
        );
        format!("{} {}/{}", subject.namespace, subject.kind, subject.name)
    }

    #[test]
    fn alert_subject_is_measured_object_not_exporter() {
        let ksm = ("pod", "monitoring-kube-state-metrics-5c6b55bbf9-h892t");
        let ksm_job = ("job", "kube-state-metrics");
        let node_exporter = [
            ("job", "node-exporter"),
            ("pod", "node-exporter-x2x9k"),
            ("namespace", "monitoring"),
            ("instance", "10.0.0.21:9100"),
        ];
        for (name, labels, about) in [
            (
                "KubeDeploymentReplicasMismatch",
                vec![ksm, ksm_job, ("namespace", "shop"), ("deployment", "cart")],
                "shop Deployment/cart",
            ),
            (
                "KubeStatefulSetReplicasMismatch",
                vec![ksm, ksm_job, ("namespace", "shop"), ("statefulset", "db")],
                "shop StatefulSet/db",
            ),
            (
                "KubeDaemonSetRolloutStuck",
                vec![
                    ksm,
                    ksm_job,
                    ("namespace", "kube-system"),
                    ("daemonset", "cni"),
                ],
                "kube-system DaemonSet/cni",
            ),
            (
                "KubeJobFailed",
                vec![
                    ksm,
                    ksm_job,
                    ("namespace", "shop"),
                    ("job_name", "backup-28391040"),
                ],
                "shop CronJob/backup",
            ),
            (
                "KubeJobFailed",
                vec![ksm, ksm_job, ("namespace", "shop"), ("job_name", "migrate")],
                "shop Job/migrate",
            ),
            (
                "KubePodCrashLooping",
                vec![
                    ksm_job,
                    ("namespace", "shop"),
                    ("pod", "cart-7d4b9c6f5-x2x9k"),
                ],
                "shop Deployment/cart",
            ),
            (
                "KubePodNotReady",
                vec![ksm_job, ("namespace", "shop"), ("pod", "db-0")],
                "shop StatefulSet/db",
            ),
            (
                "KubePodCrashLooping",
                vec![
                    ksm_job,
                    ("namespace", "monitoring"),
                    ("pod", "node-exporter-x2x9k"),
                ],
                "monitoring DaemonSet/node-exporter",
            ),
            (
                "KubeNodeNotReady",
                vec![
                    ksm,
                    ksm_job,
                    ("namespace", "monitoring"),
                    ("node", "worker-3"),
                ],
                " Node/worker-3",
            ),
            (
                "KubeletTooManyPods",
                vec![("node", "worker-3"), ("instance", "10.0.0.23:10250")],
                " Node/worker-3",
            ),
            (
                "NodeFilesystemAlmostOutOfSpace",
                node_exporter.to_vec(),
                " Node/10.0.0.21",
            ),
            ("DiskSlow", node_exporter.to_vec(), " Node/10.0.0.21"),
            (
                "HostOutOfMemory",
                vec![("instance", "[fd00::21]:9100")],
                " Node/fd00::21",
            ),
            (
                "NodeJSHeapHigh",
                vec![
                    ("namespace", "shop"),
                    ("pod", "web-7d4b9c6f5-x2x9k"),
                    ("instance", "10.2.0.1:3000"),
                ],
                "shop Deployment/web",
            ),
            (
                "TargetDown",
                vec![
                    ("job", "node-exporter"),
                    ("namespace", "monitoring"),
                    ("service", "node-exporter"),
                ],
                "monitoring Deployment/node-exporter",
            ),
            (
                "KubePersistentVolumeFillingUp",
                vec![
                    ("job", "kubelet"),
                    ("node", "worker-3"),
                    ("namespace", "shop"),
                    ("persistentvolumeclaim", "data-db-0"),
                ],
                "shop PersistentVolumeClaim/data-db-0",
            ),
            (
                "RedisDown",
                vec![
                    ("job", "redis-exporter"),
                    ("pod", "redis-exporter-7d4b9c6f5-x2x9k"),
                    ("instance", "redis://cache.shop.svc:6379"),
                ],
                "shop Deployment/cache",
            ),
            (
                "ProbeFailed",
                vec![
                    ("job", "blackbox-exporter"),
                    ("instance", "https://shop.example/login"),
                ],
                " Deployment/shop.example",
            ),
            (
                "PostgresqlDown",
                vec![
                    ("job", "postgres-exporter"),
                    ("instance", "10.2.0.7:9187"),
                    ("namespace", "db"),
                ],
                "db Alert/PostgresqlDown",
            ),
        ] {
            assert_eq!(format_subject(name, &labels), about, "{name} {labels:?}");
        }
    }

    #[test]
    fn prefers_exported_labels() {
        let exporter = [
            ("namespace", "monitoring"),
            ("pod", "kube-state-metrics-5c6b55bbf9-h892t"),
            ("service", "kube-state-metrics"),
        ];
        let with = |more: &[(&'static str, &'static str)]| [&exporter[..], more].concat();
        assert_eq!(
            format_subject(
                "KubePodCrashLooping",
                &with(&[
                    ("exported_namespace", "shop"),
                    ("exported_pod", "checkout-7d4b9c6f5-x2x9k")
                ])
            ),
            "shop Deployment/checkout"
        );
        assert_eq!(
            format_subject(
                "Stuck",
                &with(&[("exported_namespace", "shop"), ("deployment", "cart")])
            ),
            "shop Deployment/cart"
        );
        assert_eq!(
            format_subject("BackupOld", &with(&[("exported_job", "backup")])),
            "monitoring Deployment/backup"
        );
        assert_eq!(
            format_subject(
                "SlowRoute",
                &[
                    ("namespace", "ingress-nginx"),
                    ("exported_namespace", "shop"),
                    ("exported_service", "cart")
                ]
            ),
            "shop Deployment/cart"
        );
    }

    #[test]
    fn reads_alternative_workload_labels() {
        assert_eq!(
            format_subject(
                "Slow",
                &[
                    ("namespace", "shop"),
                    ("workload", "db"),
                    ("workload_type", "statefulset")
                ]
            ),
            "shop StatefulSet/db"
        );
        assert_eq!(
            format_subject(
                "Slow",
                &[
                    ("k8s_namespace_name", "shop"),
                    ("k8s_deployment_name", "cart")
                ]
            ),
            "shop Deployment/cart"
        );
        assert_eq!(
            format_subject(
                "Slow",
                &[("service_name", "cart"), ("service_namespace", "shop")]
            ),
            "shop Deployment/cart"
        );
        assert_eq!(
            format_subject("Slow", &[("job", "shop/cart")]),
            " Deployment/cart"
        );
        assert_eq!(
            format_subject("High memory usage", &[("team", "blue")]),
            " Alert/High memory usage"
        );
        assert_eq!(format_subject("", &[]), " /");
    }
}
