//! Simulates a Prometheus that scrapes kube-state-metrics, the kubelets with cAdvisor, and
//! node-exporter, as kube-prometheus-stack sets it up. The applications expose no metrics, so there
//! are no request metrics.
//!
//! Names and labels match kube-state-metrics 2, Kubernetes 1.33 and node-exporter 1. This module
//! creates only the series that pass the `remote_write` filter that Picket prints.

use super::measured::{ContainerMeasurements, PodMeasurements, jitter};
use super::{BatchBuilder, is_due};
use crate::cluster::SimCluster;
use crate::cluster::histogram::BUCKET_BOUNDS_S;
use crate::cluster::pod::Pod;
use crate::store::hash_text;
use crate::topology::NODES;
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;

/// A scraped sample: the labels of its series, the time of the scrape, and the value.
pub type ScrapedSample = (BTreeMap<String, String>, Timestamp, f64);

/// Scrape interval of kube-prometheus-stack.
const SCRAPE_INTERVAL_S: i64 = 30;
/// Disk of each node.
const NODE_DISK_BYTES: f64 = 120e9;

type Labels<'a> = &'a [(&'a str, &'a str)];

/// Kind of a workload, and its series in kube-state-metrics, each with the object's field that
/// contains the value.
type WorkloadSeries = (&'static str, [(&'static str, &'static str); 2]);

const SERIES_BY_WORKLOAD_KIND: [WorkloadSeries; 3] = [
    (
        "Deployment",
        [
            ("kube_deployment_spec_replicas", "/spec/replicas"),
            (
                "kube_deployment_status_replicas_available",
                "/status/availableReplicas",
            ),
        ],
    ),
    (
        "StatefulSet",
        [
            ("kube_statefulset_replicas", "/spec/replicas"),
            (
                "kube_statefulset_status_replicas_ready",
                "/status/readyReplicas",
            ),
        ],
    ),
    (
        "DaemonSet",
        [
            (
                "kube_daemonset_status_desired_number_scheduled",
                "/status/desiredNumberScheduled",
            ),
            ("kube_daemonset_status_number_ready", "/status/numberReady"),
        ],
    ),
];

/// One scrape of one target.
struct Scrape<'a> {
    /// The labels that Prometheus adds to every series. The series' own labels take precedence.
    target: Labels<'a>,
    at: Timestamp,
    samples: &'a mut Vec<ScrapedSample>,
}

impl Scrape<'_> {
    fn add(&mut self, name: &str, labels: &[Labels<'_>], value: f64) {
        let name = [("__name__", name)];
        let all = self
            .target
            .iter()
            .chain(labels.iter().copied().flatten())
            .chain(&name);
        let labels = all
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        self.samples.push((labels, self.at, value));
    }
}

fn node_address(node: &str, port: u16) -> String {
    format!("10.0.0.{}:{port}", 10 + hash_text(node) % 200)
}

impl SimCluster {
    /// Returns the current value of every series, named `NAME{LABEL="VALUE",…}`, for a real
    /// Prometheus to scrape. Here, the applications also expose their requests.
    #[must_use]
    pub fn prometheus_series(&self) -> BTreeMap<String, f64> {
        let (pods, mut samples) = (self.measured_pods(), Vec::new());
        let sender = BatchBuilder::new(self, &pods, &self.exported.cpu_times);
        let mut scrape = Scrape {
            target: &[],
            at: self.now,
            samples: &mut samples,
        };
        sender.add_kube_state_series(&mut scrape);
        sender.add_request_series(&mut scrape);
        for node in NODES {
            scrape.add("kube_node_info", &[&[("node", node)]], 1.0);
            sender.add_volume_series(node, &mut scrape);
        }
        for node in NODES {
            let mut scrape = Scrape {
                target: &[("node", node)],
                at: self.now,
                samples: &mut samples,
            };
            sender.add_cadvisor_series(node, &mut scrape);
        }
        let named = samples.into_iter().map(|(mut labels, _, value)| {
            let name = labels.remove("__name__").unwrap_or_default();
            let labels: Vec<_> = labels.iter().map(|(k, v)| format!("{k}={v:?}")).collect();
            (format!("{name}{{{}}}", labels.join(",")), value)
        });
        named.collect()
    }
}

impl BatchBuilder<'_> {
    /// Returns the samples of the targets that are due.
    pub(super) fn scrape_due_targets(&self, second: i64) -> Vec<ScrapedSample> {
        let (mut samples, at) = (Vec::new(), self.cluster.now);
        if is_due("kube-state-metrics", SCRAPE_INTERVAL_S, second) {
            let target: Labels<'_> = &[
                ("job", "kube-state-metrics"),
                ("instance", "10.1.0.9:8080"),
                ("endpoint", "http"),
                ("service", "kube-prometheus-stack-kube-state-metrics"),
                ("namespace", "monitoring"),
                (
                    "pod",
                    "kube-prometheus-stack-kube-state-metrics-7c9d4b8f6-x2x7k",
                ),
                ("container", "kube-state-metrics"),
            ];
            self.add_kube_state_series(&mut Scrape {
                target,
                at,
                samples: &mut samples,
            });
        }
        for node in NODES {
            if is_due(&format!("kubelet of {node}"), SCRAPE_INTERVAL_S, second) {
                let instance = node_address(node, 10_250);
                let of_kubelet = |path| {
                    [
                        ("job", "kubelet"),
                        ("instance", &*instance),
                        ("endpoint", "https-metrics"),
                        ("metrics_path", path),
                        ("node", node),
                    ]
                };
                self.add_cadvisor_series(
                    node,
                    &mut Scrape {
                        target: &of_kubelet("/metrics/cadvisor"),
                        at,
                        samples: &mut samples,
                    },
                );
                self.add_volume_series(
                    node,
                    &mut Scrape {
                        target: &of_kubelet("/metrics"),
                        at,
                        samples: &mut samples,
                    },
                );
            }
            if is_due(
                &format!("node-exporter of {node}"),
                SCRAPE_INTERVAL_S,
                second,
            ) {
                let (instance, pod) = (
                    node_address(node, 9_100),
                    format!("kube-prometheus-stack-prometheus-node-exporter-{node}"),
                );
                let target: Labels<'_> = &[
                    ("job", "node-exporter"),
                    ("instance", &instance),
                    ("endpoint", "http-metrics"),
                    ("namespace", "monitoring"),
                    ("pod", &pod),
                    ("container", "node-exporter"),
                ];
                let mut scrape = Scrape {
                    target,
                    at,
                    samples: &mut samples,
                };
                scrape.add(
                    "node_uname_info",
                    &[&[
                        ("nodename", node),
                        ("sysname", "Linux"),
                        ("machine", "x86_64"),
                    ]],
                    1.0,
                );
                let disk: Labels<'_> = &[
                    ("device", "/dev/nvme0n1p1"),
                    ("fstype", "ext4"),
                    ("mountpoint", "/"),
                ];
                scrape.add("node_filesystem_size_bytes", &[disk], NODE_DISK_BYTES);
                scrape.add(
                    "node_filesystem_avail_bytes",
                    &[disk],
                    (66e9 + 4e6 * jitter(node, at, 1)).round(),
                );
            }
        }
        samples
    }

    /// Adds the kube-state-metrics series for workloads and containers.
    fn add_kube_state_series(&self, scrape: &mut Scrape<'_>) {
        for (kind, series) in SERIES_BY_WORKLOAD_KIND {
            for object in self.cluster.store.list("apps/v1", kind, None) {
                let named = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
                let workload = kind.to_ascii_lowercase();
                for (name, field) in series {
                    let value = object.pointer(field).and_then(Value::as_f64).unwrap_or(0.0);
                    scrape.add(
                        name,
                        &[&[
                            ("namespace", named("namespace")),
                            (&workload, named("name")),
                        ]],
                        value,
                    );
                }
            }
        }
        for pod in self.pods {
            let of_pod: Labels<'_> = &[
                ("namespace", pod.namespace),
                ("pod", pod.name),
                ("uid", pod.uid),
            ];
            let process = self.simulated_pod(pod);
            for container in &pod.containers {
                let own: Labels<'_> = &[("container", container.name)];
                let is_main = container.name == pod.workload.1;
                scrape.add(
                    "kube_pod_container_status_restarts_total",
                    &[of_pod, own],
                    f64::from(container.restarts),
                );
                scrape.add(
                    "kube_pod_container_status_ready",
                    &[of_pod, own],
                    f64::from(u8::from(container.is_ready)),
                );
                for (name, reason) in [
                    (
                        "kube_pod_container_status_last_terminated_reason",
                        process.and_then(|process| process.last_terminated),
                    ),
                    (
                        "kube_pod_container_status_waiting_reason",
                        process.and_then(Pod::waiting_reason),
                    ),
                ] {
                    if let Some(reason) = reason.filter(|_| is_main) {
                        scrape.add(name, &[of_pod, own, &[("reason", reason)]], 1.0);
                    }
                }
                add_requests_and_limits(container, pod.node, [of_pod, own], scrape);
            }
            if let Some(claim) = self.volume_claim_name(pod) {
                let volume: Labels<'_> = &[("persistentvolumeclaim", &claim), ("volume", "data")];
                scrape.add(
                    "kube_pod_spec_volumes_persistentvolumeclaims_info",
                    &[of_pod, volume],
                    1.0,
                );
            }
        }
    }

    /// Adds the cAdvisor series for the pods and running containers of a node.
    fn add_cadvisor_series(&self, node: &str, scrape: &mut Scrape<'_>) {
        for pod in self
            .pods
            .iter()
            .filter(|pod| pod.node == node && pod.phase == 2)
        {
            let of_pod: Labels<'_> = &[("namespace", pod.namespace), ("pod", pod.name)];
            let slice = format!(
                "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod{}.slice",
                pod.uid.replace('-', "_")
            );
            let running = || {
                pod.containers
                    .iter()
                    .filter(|container| container.is_running)
            };
            let memory_bytes: f64 = running().map(|container| container.memory_bytes).sum();
            let whole: Labels<'_> = &[("id", &slice)];
            scrape.add(
                "container_memory_working_set_bytes",
                &[of_pod, whole],
                memory_bytes.round(),
            );
            scrape.add(
                "container_cpu_usage_seconds_total",
                &[of_pod, whole, &[("cpu", "total")]],
                running().map(|c| c.cpu_s).sum(),
            );
            for container in running() {
                let id = format!("{slice}/cri-containerd-{}.scope", container.id);
                let own: Labels<'_> = &[
                    ("container", container.name),
                    ("id", &id),
                    ("image", container.image),
                    ("name", &container.id),
                ];
                scrape.add(
                    "container_memory_working_set_bytes",
                    &[of_pod, own],
                    container.memory_bytes.round(),
                );
                scrape.add(
                    "container_cpu_usage_seconds_total",
                    &[of_pod, own, &[("cpu", "total")]],
                    container.cpu_s,
                );
                if let Some((throttled, all)) = self.cpu_times.periods(&container.id) {
                    for (name, periods) in [
                        ("container_cpu_cfs_throttled_periods_total", throttled),
                        ("container_cpu_cfs_periods_total", all),
                    ] {
                        scrape.add(name, &[of_pod, own], periods.round());
                    }
                }
            }
        }
    }

    /// Adds the kubelet's series for the volumes on a node.
    fn add_volume_series(&self, node: &str, scrape: &mut Scrape<'_>) {
        for pod in self.pods.iter().filter(|pod| pod.node == node) {
            let volume = pod
                .place
                .and_then(|(service, _)| self.cluster.services[service].volume.as_ref());
            if let (Some(claim), Some(volume)) = (self.volume_claim_name(pod), volume) {
                let labels: Labels<'_> = &[
                    ("namespace", pod.namespace),
                    ("persistentvolumeclaim", &claim),
                ];
                scrape.add(
                    "kubelet_volume_stats_available_bytes",
                    &[labels],
                    (volume.capacity_bytes - volume.used_bytes).max(0.0).round(),
                );
                scrape.add(
                    "kubelet_volume_stats_capacity_bytes",
                    &[labels],
                    volume.capacity_bytes,
                );
            }
        }
    }

    /// Adds the histograms that the applications' Prometheus clients expose.
    fn add_request_series(&self, scrape: &mut Scrape<'_>) {
        for pod in self.pods {
            let served = self.simulated_pod(pod).into_iter().flat_map(|p| &p.server);
            for (code, histogram) in served.filter(|(_, histogram)| histogram.count() > 0) {
                let code = code.to_string();
                let labels: Labels<'_> = &[
                    ("namespace", pod.namespace),
                    ("pod", pod.name),
                    ("code", &code),
                ];
                let bounds = BUCKET_BOUNDS_S.iter().map(ToString::to_string);
                let mut up_to = 0.0;
                for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(histogram.counts) {
                    up_to += count as f64;
                    let name = "http_request_duration_seconds_bucket";
                    scrape.add(name, &[labels, &[("le", &bound)]], up_to);
                }
                scrape.add("http_request_duration_seconds_count", &[labels], up_to);
            }
        }
    }

    fn volume_claim_name(&self, pod: &PodMeasurements<'_>) -> Option<String> {
        let service = &self.cluster.services[pod.place?.0];
        service.volume.as_ref().map(|_| service.spec.claim_name())
    }
}

fn add_requests_and_limits(
    container: &ContainerMeasurements<'_>,
    node: &str,
    [of_pod, own]: [Labels<'_>; 2],
    scrape: &mut Scrape<'_>,
) {
    for (name, resource, unit, amount) in [
        (
            "kube_pod_container_resource_requests",
            "cpu",
            "core",
            container.cpu_request,
        ),
        (
            "kube_pod_container_resource_requests",
            "memory",
            "byte",
            container.memory_request,
        ),
        (
            "kube_pod_container_resource_limits",
            "cpu",
            "core",
            container.cpu_limit,
        ),
        (
            "kube_pod_container_resource_limits",
            "memory",
            "byte",
            container.memory_limit,
        ),
    ] {
        if let Some(amount) = amount {
            scrape.add(
                name,
                &[
                    of_pod,
                    own,
                    &[("resource", resource), ("unit", unit), ("node", node)],
                ],
                amount,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::SimCluster;
    use crate::emitters::MonitoringSetup;
    use crate::scenario::Scenario;
    use picket_core::time::Timestamp;
    use std::collections::BTreeMap;

    #[test]
    fn scrapes_every_30s_without_request_metrics() {
        let mut cluster = SimCluster::new(
            "east",
            1,
            Timestamp(0),
            MonitoringSetup::Exporters.parameters(Scenario::Demo),
        );
        let mut times: BTreeMap<String, Vec<i64>> = BTreeMap::new();
        let mut is_throttled = false;
        for second in (5..=120).step_by(5) {
            cluster.advance(Timestamp(second * 1_000));
            assert!(cluster.telemetry_is_due());
            let telemetry = cluster.export_telemetry();
            assert!(
                telemetry.metrics.resource_metrics.is_empty()
                    && telemetry.traces.resource_spans.is_empty()
            );
            for (labels, at, value) in &telemetry.samples {
                assert!(
                    value.is_finite() && !labels["__name__"].contains("request_"),
                    "{labels:?}"
                );
                is_throttled |= labels["__name__"].contains("throttled") && *value > 0.0;
                let scrapes = times.entry(labels["instance"].clone()).or_default();
                if scrapes.last() != Some(&at.0) {
                    scrapes.push(at.0);
                }
            }
        }
        assert!(times.len() > 4, "{times:?}");
        assert!(is_throttled, "a limit must throttle before it is reached");
        for scrapes in times.values() {
            assert!(
                scrapes.len() == 4 && scrapes.windows(2).all(|pair| pair[1] - pair[0] == 30_000),
                "{times:?}"
            );
        }
    }
}
