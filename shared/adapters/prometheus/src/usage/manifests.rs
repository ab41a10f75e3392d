//! Rebuilds the manifests of workloads and autoscalers from kube-state-metrics, for a user who has
//! no access to the cluster.

use super::pods::{Pod, whole_pod};
use super::{KINDS_WITH_TEMPLATE, UsageReader, container_of, label, value_of};
use crate::answer::Series;
use crate::server::{SERVER_NAME, Transport};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::{HOUR_MS, Timestamp};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Containers whose last samples are this close ran together.
const TOGETHER_MS: i64 = 300_000;
/// Metrics of a container's resources, each with the field that it shows.
const RESOURCE_METRICS: [(&str, &str); 4] = [
    ("kube_pod_container_resource_requests", "requests"),
    ("kube_pod_container_resource_limits", "limits"),
    ("kube_pod_init_container_resource_requests", "requests"),
    ("kube_pod_init_container_resource_limits", "limits"),
];
/// The largest heap, as Micrometer, both Prometheus clients for Java and OpenTelemetry report it.
const HEAP_SELECTORS: [&str; 3] = [
    r#"jvm_memory_max_bytes{area="heap"}"#,
    r#"jvm_memory_bytes_max{area="heap"}"#,
    r#"jvm_memory_limit_bytes{jvm_memory_type="heap"}"#,
];

/// The known fields of containers, by namespace, pod and name.
type Specs = BTreeMap<[String; 3], Value>;
/// By namespace and pod.
type ContainerNames = BTreeMap<[String; 2], BTreeSet<String>>;

impl<T: Transport> UsageReader<T> {
    /// Returns manifests for the workloads whose usage was read and that still run, each as its
    /// newest pod shows it, and for their autoscalers.
    ///
    /// # Errors
    /// Returns an error if the server fails, or has no requests of containers.
    pub async fn read_manifests(&self) -> PortResult<Vec<Value>> {
        let Some(end) = self.last_sample() else {
            return Ok(Vec::new());
        };
        let specs = self.read_specs(end).await?;
        let names = self.read_container_names(end).await?;
        let mut manifests = self.workload_manifests(&specs, &names, end);
        let mut answers = Vec::new();
        for metric in [
            "horizontalpodautoscaler_info",
            "horizontalpodautoscaler_spec_min_replicas",
            "horizontalpodautoscaler_spec_max_replicas",
            "horizontalpodautoscaler_spec_target_metric",
            "verticalpodautoscaler_spec_updatepolicy_updatemode",
        ] {
            let query = format!("last_over_time(kube_{metric}{{}}[1h])");
            answers.push(self.instant(&query, end).await?);
        }
        if let [horizontal, least, most, targets, vertical] = answers.as_slice() {
            manifests.extend(
                horizontal
                    .iter()
                    .map(|info| horizontal_autoscaler(info, least, most, targets)),
            );
            let modes = vertical.iter().filter(|mode| value_of(mode) == Some(1.0));
            manifests.extend(modes.map(vertical_autoscaler));
        }
        Ok(manifests)
    }

    pub(super) fn last_sample(&self) -> Option<Timestamp> {
        let pods = self.pods.by_workload().into_values().flatten();
        pods.filter_map(|(_, pod)| life_of(pod))
            .map(|(last, _)| last)
            .max()
    }

    async fn read_specs(&self, end: Timestamp) -> PortResult<Specs> {
        let mut specs = Specs::new();
        for (metric, field) in RESOURCE_METRICS {
            let query = format!(r#"last_over_time({metric}{{resource=~"cpu|memory"}}[1d])"#);
            for series in self.instant(&query, end).await? {
                let spec = specs
                    .entry(container_of(&series).map(str::to_owned))
                    .or_default();
                let amount = value_of(&series).map(|amount| amount.to_string());
                spec["resources"][field][label(&series, "resource")] = json!(amount);
            }
        }
        if specs.is_empty() {
            let what = format!("{} in {SERVER_NAME}", RESOURCE_METRICS[0].0);
            return Err(PortError::NotFound { what });
        }
        for selector in HEAP_SELECTORS {
            let query = format!(
                "sum by (namespace, pod, container) (max by (namespace, pod, container, id, \
                 jvm_memory_pool_name) (last_over_time({selector}[1h]) > 0))"
            );
            for series in self.instant(&query, end).await? {
                let spec = specs
                    .entry(container_of(&series).map(str::to_owned))
                    .or_default();
                let option = format!("-Xmx{:.0}", value_of(&series).unwrap_or_default());
                spec["env"] = json!([{"name": "JAVA_TOOL_OPTIONS", "value": option}]);
            }
        }
        Ok(specs)
    }

    /// Asks only if cAdvisor has not named the containers of some pod.
    async fn read_container_names(&self, end: Timestamp) -> PortResult<ContainerNames> {
        let mut names = ContainerNames::new();
        let is_needed = self
            .pods
            .by_workload()
            .into_values()
            .flatten()
            .any(|(_, pod)| whole_pod(pod).is_some());
        if is_needed {
            for metric in ["kube_pod_container_info", RESOURCE_METRICS[0].0] {
                let query = format!("last_over_time({metric}{{}}[1d])");
                for series in self.instant(&query, end).await? {
                    let [namespace, pod, name] = container_of(&series).map(str::to_owned);
                    names.entry([namespace, pod]).or_default().insert(name);
                }
            }
        }
        Ok(names)
    }

    fn workload_manifests(
        &self,
        specs: &Specs,
        names: &ContainerNames,
        end: Timestamp,
    ) -> Vec<Value> {
        let mut manifests = Vec::new();
        for ((namespace, kind, name), pods) in self.pods.by_workload() {
            let lives = pods
                .iter()
                .filter_map(|(name, pod)| Some((life_of(pod)?, *name, *pod)));
            let Some(((last, _), newest, pod)) = lives.clone().max_by_key(|(life, ..)| *life)
            else {
                continue;
            };
            let is_recent = |at: Timestamp| last.since_ms(at) <= TOGETHER_MS;
            let (mut containers, mut has_spec) = (Vec::new(), false);
            let lasting: Vec<&String> = if whole_pod(pod).is_some() {
                let own = names.get(&[namespace, newest].map(str::to_owned));
                own.into_iter().flatten().collect()
            } else {
                // An init container has ended long before its pod.
                pod.iter()
                    .filter(|(name, container)| {
                        !name.is_empty() && container.life.is_some_and(|(_, at)| is_recent(at))
                    })
                    .map(|(name, _)| name)
                    .collect()
            };
            for name in lasting {
                let spec = specs.get(&[namespace, newest, name.as_str()].map(str::to_owned));
                has_spec |= spec.is_some();
                let mut spec = spec.cloned().unwrap_or_default();
                spec["name"] = json!(name);
                containers.push(spec);
            }
            // Between the runs of a CronJob, only its finished pods show that it exists.
            let exists = end.since_ms(last) <= HOUR_MS || (kind == "CronJob" && has_spec);
            if !exists {
                continue;
            }
            let running = lives.filter(|((at, _), ..)| is_recent(*at));
            if !KINDS_WITH_TEMPLATE.contains(&kind) {
                let owners = json!([{"kind": kind, "name": name, "controller": kind != "Pod"}]);
                manifests.extend(running.map(|(_, pod, _)| {
                    let metadata =
                        json!({"namespace": namespace, "name": pod, "ownerReferences": owners});
                    json!({"kind": "Pod", "metadata": metadata, "spec": {"containers": containers}})
                }));
                continue;
            }
            let replicas = running.count();
            let mut spec =
                json!({"replicas": replicas, "template": {"spec": {"containers": containers}}});
            if kind == "CronJob" {
                spec = json!({"jobTemplate": {"spec": spec}});
            }
            manifests.push(json!({
                "kind": kind,
                "metadata": {"namespace": namespace, "name": name},
                "spec": spec,
                "status": {"desiredNumberScheduled": replicas},
            }));
        }
        manifests
    }
}

/// Returns the times of a pod's last and first sample. The newest pod has the greatest.
fn life_of(pod: &Pod) -> Option<(Timestamp, Timestamp)> {
    let lives = pod.values().filter_map(|container| container.life);
    lives.map(|(first, last)| (last, first)).max()
}

fn horizontal_autoscaler(
    info: &Series,
    least: &[Series],
    most: &[Series],
    targets: &[Series],
) -> Value {
    const KEY: [&str; 2] = ["namespace", "horizontalpodautoscaler"];
    let is_own = |other: &&Series| {
        KEY.iter()
            .all(|name| label(other, name) == label(info, name))
    };
    let whole = |series: &Series| value_of(series).map(|value| value as u64);
    let mut metrics = Vec::new();
    for target in targets.iter().filter(is_own) {
        let metric = json!({"type": "Resource", "resource": {
            "name": label(target, "metric_name"),
            "target": {"type": "Utilization", "averageUtilization": whole(target)},
        }});
        // Other targets do not depend on the request.
        if label(target, "metric_target_type") == "utilization" && !metrics.contains(&metric) {
            metrics.push(metric);
        }
    }
    if metrics.is_empty() && targets.iter().any(|target| is_own(&target)) {
        // An autoscaler without metrics would follow CPU utilisation.
        metrics.push(json!({"type": "External"}));
    }
    let mut metadata = json!({"namespace": label(info, KEY[0]), "name": label(info, KEY[1])});
    // The series name no owner, so only KEDA's default name shows it.
    if let Some(name) = label(info, KEY[1]).strip_prefix("keda-hpa-") {
        metadata["ownerReferences"] =
            json!([{"kind": "ScaledObject", "name": name, "controller": true}]);
        // It may have further triggers.
        metrics.push(json!({"type": "External"}));
    }
    json!({
        "kind": "HorizontalPodAutoscaler",
        "metadata": metadata,
        "spec": {
            "scaleTargetRef": {"kind": label(info, "scaletargetref_kind"), "name": label(info, "scaletargetref_name")},
            "minReplicas": least.iter().find(is_own).and_then(whole),
            "maxReplicas": most.iter().find(is_own).and_then(whole),
            "metrics": metrics,
        },
    })
}

fn vertical_autoscaler(mode: &Series) -> Value {
    json!({
        "kind": "VerticalPodAutoscaler",
        "metadata": {"namespace": label(mode, "namespace"), "name": label(mode, "verticalpodautoscaler")},
        "spec": {
            "targetRef": {"kind": label(mode, "target_kind"), "name": label(mode, "target_name")},
            "updatePolicy": {"updateMode": label(mode, "update_mode")},
        },
    })
}
