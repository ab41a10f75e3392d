//! Returns the cluster's metrics in the format of Prometheus exporters: kube-state-metrics, the
//! kubelet with cAdvisor, and the histograms of programs.

use crate::cluster::SimCluster;
use crate::cluster::histogram::BUCKET_BOUNDS_S;
use crate::cluster::pod::Pod;
use crate::cluster::service::ServiceState;
use crate::topology::NODES;
use std::collections::BTreeMap;

/// The collected samples. Each is a series in the form `NAME{LABELS}` with its value.
#[derive(Default)]
struct Series(Vec<(String, f64)>);

impl Series {
    fn add(&mut self, name: &str, labels: &str, value: f64) {
        self.0.push((format!("{name}{{{labels}}}"), value));
    }
}

impl SimCluster {
    /// Returns the current value of every series, named `NAME{LABEL="VALUE",…}`.
    pub fn prometheus_series(&mut self) -> Vec<(String, f64)> {
        let since_s = self
            .exposed
            .at
            .map_or(0.0, |at| self.now.since_ms(at) as f64 / 1_000.0);
        self.exposed.at = Some(self.now);
        let mut series = Series::default();
        for node in NODES {
            series.add("kube_node_info", &format!("node=\"{node}\""), 1.0);
        }
        let mut cpu_s = BTreeMap::new();
        for service in &self.services {
            add_service_series(service, &mut series);
            for pod in &service.pods {
                let used_s = self
                    .exposed
                    .cpu_s
                    .get(&pod.name)
                    .copied()
                    .unwrap_or_default()
                    + pod.cpu * since_s;
                cpu_s.insert(pod.name.clone(), used_s);
                add_pod_series(service, pod, used_s, &mut series);
            }
        }
        self.exposed.cpu_s = cpu_s;
        series.0
    }
}

fn add_service_series(service: &ServiceState, series: &mut Series) {
    let spec = &service.spec;
    let labels = format!(
        "namespace=\"{}\",deployment=\"{}\"",
        spec.namespace, spec.name
    );
    series.add(
        "kube_deployment_spec_replicas",
        &labels,
        f64::from(service.desired_replicas()),
    );
    series.add(
        "kube_deployment_status_replicas_available",
        &labels,
        service.ready_pod_count() as f64,
    );
    let Some(volume) = &service.volume else {
        return;
    };
    let labels = format!(
        "namespace=\"{}\",persistentvolumeclaim=\"{}\"",
        spec.namespace,
        spec.claim_name()
    );
    series.add(
        "kubelet_volume_stats_available_bytes",
        &labels,
        (volume.capacity_bytes - volume.used_bytes).max(0.0),
    );
    series.add(
        "kubelet_volume_stats_capacity_bytes",
        &labels,
        volume.capacity_bytes,
    );
    for pod in &service.pods {
        series.add(
            "kube_pod_spec_volumes_persistentvolumeclaims_info",
            &format!("{labels},pod=\"{}\",volume=\"data\"", pod.name),
            1.0,
        );
    }
}

fn add_pod_series(service: &ServiceState, pod: &Pod, cpu_s: f64, series: &mut Series) {
    let of_pod = format!(
        "namespace=\"{}\",pod=\"{}\"",
        service.spec.namespace, pod.name
    );
    let labels = format!("{of_pod},container=\"{}\"", service.spec.name);
    series.add(
        "kube_pod_container_status_restarts_total",
        &labels,
        f64::from(pod.restarts),
    );
    series.add(
        "kube_pod_container_status_ready",
        &labels,
        f64::from(u8::from(pod.is_ready())),
    );
    if let Some(reason) = pod.last_terminated {
        series.add(
            "kube_pod_container_status_last_terminated_reason",
            &format!("{labels},reason=\"{reason}\""),
            1.0,
        );
    }
    if let Some(reason) = pod.waiting_reason() {
        series.add(
            "kube_pod_container_status_waiting_reason",
            &format!("{labels},reason=\"{reason}\""),
            1.0,
        );
    } else {
        // cAdvisor reports only running containers.
        series.add(
            "container_memory_working_set_bytes",
            &format!("{labels},node=\"{}\"", pod.node),
            pod.memory_bytes.round(),
        );
        series.add(
            "container_cpu_usage_seconds_total",
            &format!("{labels},cpu=\"total\",node=\"{}\"", pod.node),
            cpu_s,
        );
    }
    let amounts = [
        (
            "requests",
            Some(pod.memory_request_bytes),
            Some(pod.cpu_request),
        ),
        ("limits", Some(pod.memory_limit_bytes), pod.cpu_limit),
    ];
    for (what, memory, cpu) in amounts {
        for (resource, unit, amount) in [("memory", "byte", memory), ("cpu", "core", cpu)] {
            if let Some(amount) = amount {
                let labels = format!("{labels},resource=\"{resource}\",unit=\"{unit}\"");
                series.add(
                    &format!("kube_pod_container_resource_{what}"),
                    &labels,
                    amount,
                );
            }
        }
    }
    for (code, histogram) in pod
        .server
        .iter()
        .filter(|(_, histogram)| histogram.count() > 0)
    {
        let labels = format!("{of_pod},code=\"{code}\"");
        let mut up_to = 0;
        for (place, count) in histogram.counts.iter().enumerate() {
            up_to += count;
            let bound = BUCKET_BOUNDS_S
                .get(place)
                .map_or_else(|| "+Inf".to_owned(), ToString::to_string);
            series.add(
                "http_request_duration_seconds_bucket",
                &format!("{labels},le=\"{bound}\""),
                up_to as f64,
            );
        }
        series.add("http_request_duration_seconds_count", &labels, up_to as f64);
    }
}
