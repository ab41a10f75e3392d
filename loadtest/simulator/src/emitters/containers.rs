//! `kubeletstats`: the metrics of each kubelet about its node, pods and containers.

use super::measured::{ContainerMeasurements, PodMeasurements, jitter};
use super::points::{MeasurementPeriod, cumulative_sum, resource_metrics, string_attribute};
use super::{BatchBuilder, ExportIntervals, is_due};
use crate::topology::NODES;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use picket_core::time::Timestamp;

pub(super) const RECEIVER_SCOPE_NAME: &str =
    "github.com/open-telemetry/opentelemetry-collector-contrib/receiver/kubeletstatsreceiver";
pub(super) const COLLECTOR_VERSION: &str = "0.158.0";
/// Disk and memory of each node.
const NODE_DISK_BYTES: f64 = 120e9;
const NODE_MEMORY_BYTES: f64 = 64e9;
/// Network traffic of one request in each direction, in bytes.
const REQUEST_BYTES: f64 = 3_200.0;

/// Metrics that nodes, pods and containers have in common.
struct ResourceUsage {
    cores: f64,
    cpu_s: f64,
    memory_bytes: f64,
    /// Available memory in bytes. `None` if there is no limit.
    memory_available: Option<f64>,
    disk_used: f64,
    disk_available: f64,
}

impl ResourceUsage {
    fn metrics(&self, prefix: &str, span: MeasurementPeriod) -> Vec<otlp::Metric> {
        let name = |of: &str| format!("{prefix}{of}");
        let mut metrics = vec![
            cumulative_sum(
                &name("cpu.time"),
                "s",
                true,
                span.double_points(vec![(Vec::new(), self.cpu_s)]),
            ),
            span.double_gauge(&name("cpu.usage"), "{cpu}", self.cores),
            span.int_gauge(&name("filesystem.available"), "By", self.disk_available),
            span.int_gauge(&name("filesystem.capacity"), "By", NODE_DISK_BYTES),
            span.int_gauge(&name("filesystem.usage"), "By", self.disk_used),
            span.int_gauge(&name("memory.major_page_faults"), "1", 3.0),
            span.int_gauge(&name("memory.page_faults"), "1", 40.0 * self.cpu_s),
            span.int_gauge(&name("memory.rss"), "By", 0.94 * self.memory_bytes),
            span.int_gauge(&name("memory.usage"), "By", 1.03 * self.memory_bytes),
            span.int_gauge(&name("memory.working_set"), "By", self.memory_bytes),
        ];
        metrics.extend(
            self.memory_available
                .map(|left| span.int_gauge(&name("memory.available"), "By", left.max(0.0))),
        );
        metrics
    }
}

fn network_metrics(prefix: &str, span: MeasurementPeriod, bytes: f64) -> [otlp::Metric; 2] {
    let both = |value: f64| {
        ["receive", "transmit"]
            .map(|direction| {
                (
                    vec![
                        string_attribute("interface", "eth0"),
                        string_attribute("direction", direction),
                    ],
                    value as i64,
                )
            })
            .to_vec()
    };
    [
        cumulative_sum(
            &format!("{prefix}network.errors"),
            "1",
            true,
            span.int_points(both(0.0)),
        ),
        cumulative_sum(
            &format!("{prefix}network.io"),
            "By",
            true,
            span.int_points(both(bytes)),
        ),
    ]
}

fn pod_identity(pod: &PodMeasurements<'_>) -> Vec<KeyValue> {
    vec![
        string_attribute("k8s.namespace.name", pod.namespace),
        string_attribute("k8s.pod.name", pod.name),
        string_attribute("k8s.pod.uid", pod.uid),
    ]
}

impl BatchBuilder<'_> {
    pub(super) fn add_kubelet_metrics(
        &self,
        intervals: &ExportIntervals,
        second: i64,
        sent: &mut Vec<otlp::ResourceMetrics>,
    ) {
        for node in NODES
            .into_iter()
            .filter(|node| is_due(node, intervals.containers, second))
        {
            if !self.is_five_seconds {
                self.add_node_metrics(node, sent);
            }
            for pod in self
                .pods
                .iter()
                .filter(|pod| pod.node == node && pod.phase == 2)
            {
                if !self.is_five_seconds {
                    self.add_pod_metrics(pod, sent);
                }
                let running = pod.containers.iter().filter(|one| one.is_running);
                let now = self.cluster.now;
                sent.extend(running.map(|one| self.container_metrics(pod, one, now)));
            }
        }
    }

    fn add_node_metrics(&self, node: &str, sent: &mut Vec<otlp::ResourceMetrics>) {
        let span = MeasurementPeriod {
            from: self.cluster.started_at,
            at: self.cluster.now,
        };
        let containers = || {
            self.pods
                .iter()
                .filter(|pod| pod.node == node)
                .flat_map(|pod| &pod.containers)
                .filter(|c| c.is_running)
        };
        let memory_bytes = containers()
            .map(|container| container.memory_bytes)
            .sum::<f64>()
            + 2e9;
        let usage = ResourceUsage {
            cores: containers().map(|container| container.cores).sum::<f64>() + 0.2,
            cpu_s: 0.2 * span.at.since_ms(span.from) as f64 / 1000.0
                + self.cpu_times.node_cpu_seconds(node),
            memory_bytes,
            memory_available: Some(NODE_MEMORY_BYTES - memory_bytes),
            disk_used: NODE_DISK_BYTES - self.disk_available(node),
            disk_available: self.disk_available(node),
        };
        let mut metrics = usage.metrics("k8s.node.", span);
        metrics.extend(network_metrics(
            "k8s.node.",
            span,
            REQUEST_BYTES
                * self
                    .pods
                    .iter()
                    .filter(|p| p.node == node)
                    .map(|p| p.requests)
                    .sum::<f64>(),
        ));
        sent.push(resource_metrics(
            vec![string_attribute("k8s.node.name", node)],
            vec![(RECEIVER_SCOPE_NAME, COLLECTOR_VERSION, metrics)],
        ));
    }

    /// Returns the free disk space. It varies, because images and logs are added and removed.
    fn disk_available(&self, node: &str) -> f64 {
        66e9 + 4e6 * jitter(node, self.cluster.now, 1)
    }

    fn add_pod_metrics(&self, pod: &PodMeasurements<'_>, sent: &mut Vec<otlp::ResourceMetrics>) {
        let at = self.cluster.now;
        let running = || {
            pod.containers
                .iter()
                .filter(|container| container.is_running)
        };
        let limits: Option<f64> = pod
            .containers
            .iter()
            .map(|container| container.memory_limit)
            .sum();
        let memory_bytes = running()
            .map(|container| container.memory_bytes)
            .sum::<f64>();
        let usage = ResourceUsage {
            cores: running().map(|container| container.cores).sum(),
            cpu_s: self.cpu_times.pod_cpu_seconds(pod.uid),
            memory_bytes,
            memory_available: limits.map(|limit| limit - memory_bytes),
            disk_used: self.disk_used(pod),
            disk_available: self.disk_available(pod.node),
        };
        let span = MeasurementPeriod {
            from: pod.created_at,
            at,
        };
        let mut metrics = usage.metrics("k8s.pod.", span);
        metrics.extend(network_metrics(
            "k8s.pod.",
            span,
            REQUEST_BYTES * pod.requests,
        ));
        let mut attributes = pod_identity(pod);
        self.add_pod_attributes(&mut attributes, pod, None);
        sent.push(resource_metrics(
            attributes,
            vec![(RECEIVER_SCOPE_NAME, COLLECTOR_VERSION, metrics)],
        ));
    }

    pub(super) fn container_metrics(
        &self,
        pod: &PodMeasurements<'_>,
        container: &ContainerMeasurements<'_>,
        at: Timestamp,
    ) -> otlp::ResourceMetrics {
        let mut attributes = pod_identity(pod);
        attributes.push(string_attribute("k8s.container.name", container.name));
        self.add_pod_attributes(&mut attributes, pod, Some(container));
        let from = container.since;
        let metrics = self
            .usage_of(pod, container)
            .metrics("container.", MeasurementPeriod { from, at });
        resource_metrics(
            attributes,
            vec![(RECEIVER_SCOPE_NAME, COLLECTOR_VERSION, metrics)],
        )
    }

    fn usage_of(
        &self,
        pod: &PodMeasurements<'_>,
        container: &ContainerMeasurements<'_>,
    ) -> ResourceUsage {
        ResourceUsage {
            cores: container.cores,
            cpu_s: container.cpu_s,
            memory_bytes: container.memory_bytes,
            memory_available: container
                .memory_limit
                .map(|limit| limit - container.memory_bytes),
            disk_used: self.disk_used(pod),
            disk_available: self.disk_available(pod.node),
        }
    }

    /// Returns the disk usage of a pod: its log, which is rotated, and temporary files.
    fn disk_used(&self, pod: &PodMeasurements<'_>) -> f64 {
        98_304.0 + (pod.requests * 40.0) % 10e6 + 4_096.0 * pod.jitter(self.cluster.now, 2).round()
    }
}
