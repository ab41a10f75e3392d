//! Reads CPU and memory usage of containers from the cluster's metrics API, for clusters whose
//! telemetry contains neither.

use super::reader::text_at;
use crate::ApiObjects;
use crate::client::error::CallKind;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::{PortError, PortResult};
use picket_core::quantity;
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// This path exists only if a metrics server is installed.
const METRICS_API_PATH: &str = "/apis/metrics.k8s.io/v1beta1";
/// A slow metrics server must not delay the reports to the coordinator.
const USAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of signals in one batch. Messages on the bus are limited to a few megabytes.
const SIGNALS_PER_BATCH_MAX: usize = 1_500;

/// The workload and the limits of a pod.
pub(crate) struct PodInfo {
    pub workload: ServiceId,
    /// The memory limits of its containers, as written in the manifest.
    pub memory_limits: BTreeMap<String, String>,
}

impl ApiObjects {
    /// Reads the usage of the pods in each of `namespaces`, or in the cluster if there are none.
    /// A Role cannot grant the request for the whole cluster.
    pub(crate) async fn read_pod_metrics(&self, namespaces: &[String]) -> Vec<PortResult<Value>> {
        let mut reads = Vec::new();
        for namespace in namespaces {
            reads.push(
                self.read_usage_at(format!("{METRICS_API_PATH}/namespaces/{namespace}/pods")),
            );
        }
        if namespaces.is_empty() {
            reads.push(self.read_usage_at(format!("{METRICS_API_PATH}/pods")));
        }
        futures::future::join_all(reads).await
    }

    async fn read_usage_at(&self, path: String) -> PortResult<Value> {
        let what = "usage of pods".to_owned();
        let read = self.call(
            what.clone(),
            CallKind::Read,
            "GET",
            path,
            "application/json",
            Vec::new(),
        );
        let answer = tokio::time::timeout(USAGE_TIMEOUT, read).await;
        answer.unwrap_or(Err(PortError::Timeout { what }))
    }
}

/// Converts the usage to telemetry, grouped by namespace. Unknown pods are left out.
pub(crate) fn usage_to_signals(
    cluster: &ClusterName,
    usage: &Value,
    pod_of: impl Fn(&str, &str) -> Option<PodInfo>,
) -> Vec<SignalBatch> {
    let mut batches: BTreeMap<String, Vec<Signal>> = BTreeMap::new();
    for pod in usage["items"].as_array().into_iter().flatten() {
        let (Some(namespace), Some(name)) = (
            text_at(pod, "/metadata/namespace"),
            text_at(pod, "/metadata/name"),
        ) else {
            continue;
        };
        let at = text_at(pod, "/timestamp").and_then(|at| at.parse::<jiff::Timestamp>().ok());
        let (Some(at), Some(known)) = (at, pod_of(namespace, name)) else {
            continue;
        };
        for container in pod["containers"].as_array().into_iter().flatten() {
            let Some(container_name) = text_at(container, "/name") else {
                continue;
            };
            let resource = Resource {
                service: known.workload.clone(),
                pod: Some(name.to_owned()),
                attributes: [
                    ("k8s.container.name", container_name),
                    (SignalBatch::SOURCE_ATTRIBUTE, "metrics.k8s.io"),
                ]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into_iter()
                .collect(),
                ..Resource::default()
            };
            let of = |pointer: &str| {
                container
                    .pointer(pointer)
                    .and_then(quantity::parse_json_field)
            };
            let limit = known
                .memory_limits
                .get(container_name)
                .and_then(|limit| quantity::parse(limit));
            let measures = [
                ("container.cpu.usage", "{cpu}", of("/usage/cpu")),
                ("container.memory.working_set", "By", of("/usage/memory")),
                ("k8s.container.memory_limit", "By", limit),
            ];
            let points = measures.into_iter().filter_map(|(name, unit, value)| {
                Some(Signal::Metric(MetricPoint {
                    resource: resource.clone(),
                    name: name.to_owned(),
                    unit: unit.to_owned(),
                    attributes: Default::default(),
                    at: Timestamp(at.as_millisecond()),
                    value: MetricValue::Gauge { value: value? },
                }))
            });
            batches
                .entry(namespace.to_owned())
                .or_default()
                .extend(points);
        }
    }
    let mut made = Vec::new();
    for (namespace, signals) in batches {
        for part in signals.chunks(SIGNALS_PER_BATCH_MAX) {
            let (cluster, namespace, signals) = (cluster.clone(), namespace.clone(), part.to_vec());
            made.push(SignalBatch {
                cluster,
                namespace,
                kind: SignalKind::Metrics,
                replay: false,
                signals,
            });
        }
    }
    made
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn asks_each_namespace_and_keeps_the_answers_of_the_others() {
        let router = axum::Router::new().route(
            "/apis/metrics.k8s.io/v1beta1/namespaces/shop/pods",
            axum::routing::get(async || axum::Json(json!({"items": []}))),
        );
        let objects = ApiObjects::new(crate::client_from_router(router, "t"), 5_000);
        let answers = objects
            .read_pod_metrics(&["shop".into(), "other".into()])
            .await;
        assert!(matches!(answers.as_slice(), [Ok(_), Err(_)]), "{answers:?}");
    }

    #[test]
    fn each_container_has_its_usage_and_its_limit() {
        // A response of metrics-server 0.7.
        let usage = json!({"kind": "PodMetricsList", "apiVersion": "metrics.k8s.io/v1beta1", "metadata": {}, "items": [
            {"metadata": {"name": "db-0", "namespace": "shop", "creationTimestamp": "2026-01-05T09:00:10Z", "labels": {"app": "db"}},
             "timestamp": "2026-01-05T09:00:00Z", "window": "15.031s",
             "containers": [{"name": "db", "usage": {"cpu": "12345678n", "memory": "65536Ki"}}]},
            {"metadata": {"name": "gone", "namespace": "shop"}, "timestamp": "2026-01-05T09:00:00Z", "containers": []}]});
        let known = |_: &str, pod: &str| {
            let workload = ServiceId::of_workload("east", "shop", "StatefulSet", "db");
            (pod == "db-0").then(|| PodInfo {
                workload,
                memory_limits: [("db".to_owned(), "128Mi".to_owned())].into(),
            })
        };
        let batches = usage_to_signals(&"east".into(), &usage, known);
        let [batch] = batches.as_slice() else {
            panic!("{batches:?}")
        };
        let read: Vec<(&str, f64)> = batch
            .signals
            .iter()
            .map(|signal| match signal {
                Signal::Metric(MetricPoint {
                    name,
                    value: MetricValue::Gauge { value },
                    ..
                }) => (name.as_str(), *value),
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(
            read,
            [
                ("container.cpu.usage", 0.012_345_678),
                ("container.memory.working_set", 67_108_864.0),
                ("k8s.container.memory_limit", 134_217_728.0)
            ]
        );
        assert_eq!(batch.signals[0].resource().service.name, "StatefulSet/db");
        assert_eq!(batch.signals[0].at(), Timestamp(1_767_603_600_000));
    }
}
