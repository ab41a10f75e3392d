//! `k8s_cluster`: the API server's data about containers, pods and their controllers.

use super::BatchBuilder;
use super::containers::COLLECTOR_VERSION;
use super::points::{MeasurementPeriod, resource_metrics, string_attribute};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use serde_json::Value;

const RECEIVER_SCOPE_NAME: &str =
    "github.com/open-telemetry/opentelemetry-collector-contrib/receiver/k8sclusterreceiver";

/// A metric's name, its unit, and the object field that contains its value.
type MetricField = (&'static str, &'static str, &'static str);

/// API version and kind, the prefix of the attributes, and the metrics.
const METRICS_BY_KIND: [(&str, &str, &str, &[MetricField]); 6] = [
    (
        "apps/v1",
        "Deployment",
        "k8s.deployment",
        &[
            ("k8s.deployment.desired", "{pod}", "/spec/replicas"),
            (
                "k8s.deployment.available",
                "{pod}",
                "/status/availableReplicas",
            ),
        ],
    ),
    (
        "apps/v1",
        "ReplicaSet",
        "k8s.replicaset",
        &[
            ("k8s.replicaset.desired", "{pod}", "/spec/replicas"),
            (
                "k8s.replicaset.available",
                "{pod}",
                "/status/availableReplicas",
            ),
        ],
    ),
    (
        "apps/v1",
        "StatefulSet",
        "k8s.statefulset",
        &[
            ("k8s.statefulset.desired_pods", "{pod}", "/spec/replicas"),
            (
                "k8s.statefulset.ready_pods",
                "{pod}",
                "/status/readyReplicas",
            ),
            (
                "k8s.statefulset.current_pods",
                "{pod}",
                "/status/currentReplicas",
            ),
            (
                "k8s.statefulset.updated_pods",
                "{pod}",
                "/status/updatedReplicas",
            ),
        ],
    ),
    (
        "apps/v1",
        "DaemonSet",
        "k8s.daemonset",
        &[
            (
                "k8s.daemonset.current_scheduled_nodes",
                "{node}",
                "/status/currentNumberScheduled",
            ),
            (
                "k8s.daemonset.desired_scheduled_nodes",
                "{node}",
                "/status/desiredNumberScheduled",
            ),
            (
                "k8s.daemonset.misscheduled_nodes",
                "{node}",
                "/status/numberMisscheduled",
            ),
            ("k8s.daemonset.ready_nodes", "{node}", "/status/numberReady"),
        ],
    ),
    (
        "batch/v1",
        "CronJob",
        "k8s.cronjob",
        &[("k8s.cronjob.active_jobs", "{job}", "/status/active")],
    ),
    (
        "batch/v1",
        "Job",
        "k8s.job",
        &[
            ("k8s.job.active_pods", "{pod}", "/status/active"),
            (
                "k8s.job.desired_successful_pods",
                "{pod}",
                "/spec/completions",
            ),
            ("k8s.job.failed_pods", "{pod}", "/status/failed"),
            ("k8s.job.max_parallel_pods", "{pod}", "/spec/parallelism"),
            ("k8s.job.successful_pods", "{pod}", "/status/succeeded"),
        ],
    ),
];

fn field_as_number(object: &Value, pointer: &str) -> f64 {
    match object.pointer(pointer) {
        Some(Value::Array(list)) => list.len() as f64,
        Some(value) => value.as_f64().unwrap_or(0.0),
        None => 0.0,
    }
}

impl BatchBuilder<'_> {
    pub(super) fn add_object_metrics(&self, sent: &mut Vec<otlp::ResourceMetrics>) {
        let span = MeasurementPeriod {
            from: self.cluster.started_at,
            at: self.cluster.now,
        };
        let mut push = |attributes: Vec<KeyValue>, metrics| {
            sent.push(resource_metrics(
                attributes,
                vec![(RECEIVER_SCOPE_NAME, COLLECTOR_VERSION, metrics)],
            ))
        };
        for (api_version, kind, prefix, fields) in METRICS_BY_KIND {
            for object in self.cluster.store.list(api_version, kind, None) {
                let named = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
                // No controller writes the status of the workloads that a test adds.
                if self.is_five_seconds && self.cluster.service_index(named("name")).is_none() {
                    continue;
                }
                let mut attributes = vec![
                    string_attribute(&format!("{prefix}.name"), named("name")),
                    string_attribute(&format!("{prefix}.uid"), named("uid")),
                    string_attribute("k8s.namespace.name", named("namespace")),
                ];
                self.add_namespace_attribute(&mut attributes, named("namespace"));
                push(
                    attributes,
                    fields
                        .iter()
                        .map(|(name, unit, field)| {
                            span.int_gauge(name, unit, field_as_number(&object, field))
                        })
                        .collect(),
                );
            }
        }
        for object in self.cluster.store.list("v1", "Namespace", None) {
            let named = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
            let mut attributes = vec![
                string_attribute("k8s.namespace.name", named("name")),
                string_attribute("k8s.namespace.uid", named("uid")),
            ];
            self.add_namespace_attribute(&mut attributes, named("name"));
            push(
                attributes,
                vec![span.int_gauge("k8s.namespace.phase", "", 1.0)],
            );
        }
        for object in self.cluster.store.list("v1", "Node", None) {
            let named = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
            let attributes = vec![
                string_attribute("k8s.node.name", named("name")),
                string_attribute("k8s.node.uid", named("uid")),
            ];
            push(
                attributes,
                vec![span.int_gauge("k8s.node.condition_ready", "", 1.0)],
            );
        }
        for pod in self.pods {
            let identity = || {
                vec![
                    string_attribute("k8s.namespace.name", pod.namespace),
                    string_attribute("k8s.node.name", pod.node),
                    string_attribute("k8s.pod.name", pod.name),
                    string_attribute("k8s.pod.uid", pod.uid),
                ]
            };
            if !self.is_five_seconds {
                let mut attributes = identity();
                self.add_pod_attributes(&mut attributes, pod, None);
                push(
                    attributes,
                    vec![span.int_gauge("k8s.pod.phase", "", pod.phase as f64)],
                );
            }
            for container in &pod.containers {
                let (image, tag) = container
                    .image
                    .rsplit_once(':')
                    .unwrap_or((container.image, "latest"));
                let mut attributes = identity();
                attributes.extend([
                    string_attribute("container.id", container.id.clone()),
                    string_attribute("container.image.name", image),
                    string_attribute("container.image.tag", tag),
                    string_attribute("k8s.container.name", container.name),
                ]);
                self.add_pod_attributes(&mut attributes, pod, Some(container));
                attributes.extend(self.status_reasons(pod));
                let limits = [
                    container.cpu_request.map(|value| {
                        span.double_gauge("k8s.container.cpu_request", "{cpu}", value)
                    }),
                    container
                        .cpu_limit
                        .map(|value| span.double_gauge("k8s.container.cpu_limit", "{cpu}", value)),
                    container
                        .memory_request
                        .map(|value| span.int_gauge("k8s.container.memory_request", "By", value)),
                    container
                        .memory_limit
                        .map(|value| span.int_gauge("k8s.container.memory_limit", "By", value)),
                ];
                let mut metrics: Vec<_> = limits.into_iter().flatten().collect();
                metrics.push(span.int_gauge(
                    "k8s.container.ready",
                    "",
                    f64::from(u8::from(container.is_ready)),
                ));
                metrics.push(span.int_gauge(
                    "k8s.container.restarts",
                    "{restart}",
                    f64::from(container.restarts),
                ));
                push(attributes, metrics);
            }
        }
    }
}
