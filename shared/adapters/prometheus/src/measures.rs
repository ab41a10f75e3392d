//! Defines the queries that turn the metrics of exporters and proxies into the metrics that
//! detection uses.
//!
//! Queries aggregate on the server, to one series per container. This removes duplicates from
//! Prometheus pairs, kubelets that are scraped twice, and replicated exporters. `signals` reads the
//! remaining labels.

use super::requests::request_queries;
use picket_core::config::OwnRequestMetric;
use picket_core::request_metrics::{NOT_FOUND_METRIC, RequestMetric};

/// How the result of a metric's query is interpreted.
#[derive(Clone, Debug)]
pub(super) enum MetricQueryKind {
    /// With the name and the unit that detection uses.
    Gauge(&'static str, &'static str),
    Requests(RequestMetric),
    /// Raw samples, which detection reads like those from remote write.
    Sample,
}

/// A metric for detection and the query that produces it.
#[derive(Clone, Debug)]
pub(super) struct MetricQuery {
    /// The Prometheus metric that the query reads. The query is evaluated at that metric's scrape
    /// interval.
    pub source: String,
    pub kind: MetricQueryKind,
    pub query: String,
    /// The labels of the namespace and the pod, if they mean the same in all series of the query.
    pub shard_labels: Option<(&'static str, &'static str)>,
}

/// Completes a query for points that are `interval_ms` apart, restricted by `matchers`.
pub(super) fn fill_query(query: &str, interval_ms: i64, matchers: &str) -> String {
    with_matchers(query, matchers)
        .replace("$<", "")
        .replace("$>", "")
        .replace("$window", &format!("{}s", 4 * interval_ms / 1_000))
        .replace("$fresh", &format!("{}ms", interval_ms * 3 / 2))
}

/// Lets the selectors between `$<` and `$>` return each sample once. Without staleness markers, they
/// repeat a silent series for five minutes, as if its work had stopped. This suits only the past,
/// because a server may take longer than an interval to show a new sample.
pub(super) fn without_repeats(query: &str, interval_ms: i64) -> String {
    query
        .replace("$<", "last_over_time(")
        .replace("$>", &format!("[{}ms])", interval_ms - 1))
}

/// Adds `matchers` to every selector. This is a text replacement, so every selector in `query` must
/// have braces, and braces must not appear elsewhere.
pub(super) fn with_matchers(query: &str, matchers: &str) -> String {
    let matchers = matchers.trim().trim_end_matches(',');
    if matchers.is_empty() {
        query.to_owned()
    } else {
        query.replace('{', &format!("{{{matchers}, "))
    }
}

/// The labels that identify a container in kube-state-metrics. They have the prefix `exported_` if
/// `honor_labels` is off.
pub(super) const CONTAINER_LABELS: &str =
    "namespace, pod, container, exported_namespace, exported_pod, exported_container";
/// Excludes cAdvisor's series for whole pods and for the pause container.
const APP_CONTAINER_SELECTOR: &str = r#"{container!="", container!="POD"}"#;

/// Returns a query for the raw samples of a series, deduplicated across Prometheus replicas.
/// `selector` is a name, which may end with matchers in braces. Discovery goes by the name alone,
/// because the matching series may exist only during a fault.
pub(super) fn raw_sample_query(selector: &str) -> MetricQuery {
    let (source, matchers) = selector
        .trim_end_matches('}')
        .split_once('{')
        .unwrap_or((selector, ""));
    MetricQuery {
        source: source.to_owned(),
        kind: MetricQueryKind::Sample,
        shard_labels: Some(("namespace", "pod")),
        query: format!("max without (prometheus_replica) ($<{source}{{{matchers}}}$>)"),
    }
}

pub(super) fn all_metric_queries(own: &[OwnRequestMetric]) -> Vec<MetricQuery> {
    let gauge = |source: &str, name, unit, query| MetricQuery {
        source: source.to_owned(),
        kind: MetricQueryKind::Gauge(name, unit),
        shard_labels: (!source.starts_with("kubelet_volume")).then_some(("namespace", "pod")),
        query,
    };
    let deployment =
        |metric: &str| format!("max by (namespace, exported_namespace, deployment) ({metric}{{}})");
    let mut all = vec![
        gauge(
            "traefik_entrypoint_requests_total",
            NOT_FOUND_METRIC,
            "{request}",
            // The series for a status appears only with its first answer.
            "sum by (namespace, pod) (max without (prometheus_replica) \
             (traefik_entrypoint_requests_total{code=\"404\"})) \
             or 0 * count by (namespace, pod) (traefik_entrypoint_requests_total{})"
                .to_owned(),
        ),
        gauge(
            "kube_deployment_spec_replicas",
            "k8s.deployment.desired",
            "{pod}",
            deployment("kube_deployment_spec_replicas"),
        ),
        gauge(
            "kube_deployment_status_replicas_available",
            "k8s.deployment.available",
            "{pod}",
            deployment("kube_deployment_status_replicas_available"),
        ),
        gauge(
            "kube_pod_container_status_restarts_total",
            "k8s.container.restarts",
            "{restart}",
            restarts_query(),
        ),
        gauge(
            "kube_pod_container_status_ready",
            "k8s.container.ready",
            "",
            readiness_query(),
        ),
        gauge(
            "container_memory_working_set_bytes",
            "container.memory.working_set",
            "By",
            // cAdvisor sets its own timestamps, so Prometheus does not mark the series of a removed
            // container as stale.
            format!(
                "max by (namespace, pod, container, node) \
                 (last_over_time(container_memory_working_set_bytes{APP_CONTAINER_SELECTOR}[$fresh]))"
            ),
        ),
        gauge(
            "container_cpu_usage_seconds_total",
            "container.cpu.usage",
            "{cpu}",
            format!(
                "max by (namespace, pod, container) \
                 (rate(container_cpu_usage_seconds_total{APP_CONTAINER_SELECTOR}[$window]))"
            ),
        ),
        gauge(
            "container_cpu_cfs_throttled_periods_total",
            "container.cpu.throttled",
            "1",
            // An idle container runs in few periods, and one throttled period among them means
            // nothing.
            format!(
                "max by (namespace, pod, container) \
                 (irate(container_cpu_cfs_throttled_periods_total{APP_CONTAINER_SELECTOR}[$window]) / \
                 (irate(container_cpu_cfs_periods_total{APP_CONTAINER_SELECTOR}[$window]) > 0.3))"
            ),
        ),
        gauge(
            "kubelet_volume_stats_available_bytes",
            "k8s.volume.available",
            "By",
            volume_query("kubelet_volume_stats_available_bytes"),
        ),
        gauge(
            "kubelet_volume_stats_capacity_bytes",
            "k8s.volume.capacity",
            "By",
            volume_query("kubelet_volume_stats_capacity_bytes"),
        ),
    ];
    for (resource, unit, limit, request) in [
        (
            "memory",
            "By",
            "k8s.container.memory_limit",
            "k8s.container.memory_request",
        ),
        (
            "cpu",
            "{cpu}",
            "k8s.container.cpu_limit",
            "k8s.container.cpu_request",
        ),
    ] {
        for (source, name) in [
            ("kube_pod_container_resource_limits", limit),
            ("kube_pod_container_resource_requests", request),
        ] {
            all.push(gauge(
                source,
                name,
                unit,
                max_by_container(&format!(r#"{source}{{resource="{resource}"}}"#)),
            ));
        }
    }
    all.extend(request_queries(own));
    all
}

fn max_by_container(selector: &str) -> String {
    format!("max by ({CONTAINER_LABELS}) ({selector})")
}

/// Returns the query for restarts, with a reason label on OOM-killed containers.
fn restarts_query() -> String {
    let restarts = max_by_container("kube_pod_container_status_restarts_total{}");
    let killed =
        max_by_container(r#"kube_pod_container_status_last_terminated_reason{reason="OOMKilled"}"#);
    format!(
        "label_replace({restarts} and on ({CONTAINER_LABELS}) ({killed} == 1), \
         \"last_terminated_reason\", \"OOMKilled\", \"\", \"\") or on ({CONTAINER_LABELS}) {restarts}"
    )
}

/// Returns the query for readiness, with a reason label on containers in a crash loop.
fn readiness_query() -> String {
    let looping =
        max_by_container(r#"kube_pod_container_status_waiting_reason{reason="CrashLoopBackOff"}"#);
    format!(
        "label_replace(0 * ({looping} == 1), \"waiting_reason\", \"CrashLoopBackOff\", \"\", \
         \"\") or on ({CONTAINER_LABELS}) {}",
        max_by_container("kube_pod_container_status_ready{}")
    )
}

/// Joins a volume metric with the pods that use the volume, because the kubelet reports only the
/// claim.
fn volume_query(metric: &str) -> String {
    let used = copy_labels(
        "kube_pod_spec_volumes_persistentvolumeclaims_info{}",
        &[("namespace", "exported_namespace"), ("pod", "exported_pod")],
    );
    format!(
        "max by (namespace, persistentvolumeclaim) ({metric}{{}}) * on (namespace, \
         persistentvolumeclaim) group_right () max by (namespace, persistentvolumeclaim, pod) \
         ({used})"
    )
}

/// Copies the non-empty labels in `labels`, given as (to, from).
pub(super) fn copy_labels(query: &str, labels: &[(&str, &str)]) -> String {
    labels.iter().fold(query.to_owned(), |query, (to, from)| {
        format!(r#"label_replace({query}, "{to}", "$1", "{from}", "(.+)")"#)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raw_query_keeps_its_own_matcher() {
        let raw = raw_sample_query(r#"redis_errors_total{err="OOM"}"#);
        assert_eq!(raw.source, "redis_errors_total");
        assert_eq!(
            fill_query(&raw.query, 30_000, r#"cluster="east""#),
            r#"max without (prometheus_replica) (redis_errors_total{cluster="east", err="OOM"})"#
        );
    }

    #[test]
    fn adds_matchers_to_every_selector() {
        for measure in all_metric_queries(&[]) {
            let query = fill_query(&measure.query, 30_000, r#"cluster="east""#);
            assert_eq!(
                query.matches('{').count(),
                query.matches(r#"{cluster="east", "#).count(),
                "{query}"
            );
            assert!(
                !query.contains("$window") && !query.contains("$fresh"),
                "{query}"
            );
        }
    }
}
