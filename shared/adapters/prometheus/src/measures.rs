//! Defines the queries that turn the metrics of exporters and proxies into the metrics that
//! detection uses.
//!
//! Queries aggregate on the server, to one series per container or, for requests, per pod, status
//! class, callee and bucket. This removes duplicates from Prometheus pairs, kubelets that are
//! scraped twice, and replicated exporters. `signals` reads the remaining labels.

/// How the result of a metric's query is interpreted.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum MetricQueryKind {
    Gauge,
    /// Cumulative buckets with their bound in the label `le`.
    Histogram,
    /// Raw samples, which detection reads like those from remote write.
    Sample,
}

/// A metric for detection and the query that produces it.
#[derive(Clone, Debug)]
pub(super) struct MetricQuery {
    /// The Prometheus metric that the query reads. The query is evaluated at that metric's scrape
    /// interval.
    pub source: &'static str,
    /// The metric name that detection uses.
    pub name: &'static str,
    pub unit: &'static str,
    pub kind: MetricQueryKind,
    query: String,
}

impl MetricQuery {
    /// Returns the query for points that are `interval_ms` apart, restricted by `matchers`.
    pub fn query(&self, interval_ms: i64, matchers: &str) -> String {
        with_matchers(&self.query, matchers)
            .replace("$window", &format!("{}s", 4 * interval_ms / 1_000))
            .replace("$fresh", &format!("{}ms", interval_ms * 3 / 2))
    }
}

/// Adds `matchers` to every selector. This is a text replacement, so every selector in `query` must
/// have braces, and braces must not appear elsewhere.
pub(super) fn with_matchers(query: &str, matchers: &str) -> String {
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

/// Istio's label for the code of a gRPC call, whose HTTP status is 200 even if it fails.
const GRPC_STATUS_LABEL: &str = "grpc_response_status";

/// Returns a query for the raw samples of a series, deduplicated across Prometheus replicas.
pub(super) fn raw_sample_query(source: &'static str) -> MetricQuery {
    MetricQuery {
        source,
        name: source,
        unit: "",
        kind: MetricQueryKind::Sample,
        query: format!("max without (prometheus_replica) ({source}{{}})"),
    }
}

/// Returns all queries. If several count the same requests of a pod, the first one wins, so
/// application metrics come before proxy metrics.
pub(super) fn all_metric_queries() -> Vec<MetricQuery> {
    let gauge = |source, name, unit, query| MetricQuery {
        source,
        name,
        unit,
        kind: MetricQueryKind::Gauge,
        query,
    };
    let deployment =
        |metric: &str| format!("max by (namespace, exported_namespace, deployment) ({metric}{{}})");
    let mut all = vec![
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
    all.extend(incoming_request_queries());
    all.extend(outgoing_request_queries());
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
fn copy_labels(query: &str, labels: &[(&str, &str)]) -> String {
    labels.iter().fold(query.to_owned(), |query, (to, from)| {
        format!(r#"label_replace({query}, "{to}", "$1", "{from}", "(.+)")"#)
    })
}

/// Describes a histogram of request durations and its labels.
struct RequestHistogram {
    /// The metric name without `_bucket`.
    family: &'static str,
    source: &'static str,
    unit: &'static str,
    matchers: &'static str,
    /// Labels that may contain the status. Only the first digit is used.
    statuses: &'static [&'static str],
    /// Labels to copy, as (to, from), in this order.
    copies: &'static [(&'static str, &'static str)],
    /// The labels that the inner `sum by` keeps. It runs before `copies` is applied.
    kept: &'static str,
}

impl RequestHistogram {
    fn to_metric_query(&self, name: &'static str, by: &str) -> MetricQuery {
        let Self {
            family,
            matchers,
            kept,
            ..
        } = self;
        let sum = format!(
            "sum by ({kept}, le) (max without (prometheus_replica) \
             ({family}_bucket{{{matchers}}}))"
        );
        let mut classified = with_status_class(sum, self.statuses);
        if kept.contains(GRPC_STATUS_LABEL) {
            classified = format!(
                r#"label_replace({classified}, "class", "5", "{GRPC_STATUS_LABEL}", "2|4|12|13|14|15")"#
            );
        }
        let query = format!(
            "sum by ({by}, class, le) ({})",
            copy_labels(&classified, self.copies)
        );
        MetricQuery {
            source: self.source,
            name,
            unit: self.unit,
            kind: MetricQueryKind::Histogram,
            query,
        }
    }
}

/// Adds the label `class` with the first digit of the HTTP status. This reduces the number of
/// series and is enough to recognize failures.
fn with_status_class(query: String, statuses: &[&str]) -> String {
    statuses.iter().fold(query, |query, status| {
        format!(r#"label_replace({query}, "class", "$1", "{status}", "([1-5]).*")"#)
    })
}

/// Returns the queries for incoming requests, counted by the pods or their sidecar proxies.
fn incoming_request_queries() -> Vec<MetricQuery> {
    let own = |family, source, unit, statuses, kept| RequestHistogram {
        family,
        source,
        unit,
        matchers: r#"pod!="""#,
        statuses,
        copies: &[],
        kept,
    };
    let all = [
        own(
            "http_server_request_duration_seconds",
            "http_server_request_duration_seconds_count",
            "s",
            &["http_response_status_code"],
            "namespace, pod, http_response_status_code",
        ),
        own(
            "http_server_duration_milliseconds",
            "http_server_duration_milliseconds_count",
            "ms",
            &["http_status_code"],
            "namespace, pod, http_status_code",
        ),
        own(
            "http_server_requests_seconds",
            "http_server_requests_seconds_count",
            "s",
            &["status"],
            "namespace, pod, status",
        ),
        own(
            "http_request_duration_seconds",
            "http_request_duration_seconds_count",
            "s",
            &["code", "status", "status_code"],
            "namespace, pod, code, status, status_code",
        ),
        own(
            "coredns_dns_request_duration_seconds",
            "coredns_dns_request_duration_seconds_count",
            "s",
            &[],
            "namespace, pod",
        ),
        RequestHistogram {
            family: "istio_request_duration_milliseconds",
            source: "istio_request_duration_milliseconds_count",
            unit: "ms",
            matchers: r#"reporter="destination", pod!="""#,
            statuses: &["response_code"],
            copies: &[],
            kept: "namespace, pod, response_code, grpc_response_status",
        },
        RequestHistogram {
            family: "response_latency_ms",
            source: "response_latency_ms_count",
            unit: "ms",
            matchers: r#"direction="inbound", pod!="""#,
            statuses: &["status_code"],
            copies: &[],
            kept: "namespace, pod, status_code",
        },
    ];
    all.iter()
        .map(|requests| requests.to_metric_query("http.server.request.duration", "namespace, pod"))
        .collect()
}

/// Returns the queries for outgoing requests, counted by proxies and ingress controllers.
fn outgoing_request_queries() -> Vec<MetricQuery> {
    let all = [
        RequestHistogram {
            family: "istio_request_duration_milliseconds",
            source: "istio_request_duration_milliseconds_count",
            unit: "ms",
            // Calls to external or unknown destinations have no service.
            matchers: r#"reporter="source", pod!="", destination_service_namespace!~"|unknown""#,
            statuses: &["response_code"],
            copies: &[
                ("peer", "destination_service_name"),
                ("peer_namespace", "destination_service_namespace"),
            ],
            kept: "namespace, pod, response_code, grpc_response_status, \
                   destination_service_name, destination_service_namespace",
        },
        RequestHistogram {
            family: "response_latency_ms",
            source: "response_latency_ms_count",
            unit: "ms",
            matchers: r#"direction="outbound", pod!="", dst_service!="""#,
            statuses: &["status_code"],
            copies: &[("peer", "dst_service"), ("peer_namespace", "dst_namespace")],
            kept: "namespace, pod, status_code, dst_service, dst_namespace",
        },
        RequestHistogram {
            family: "nginx_ingress_controller_request_duration_seconds",
            source: "nginx_ingress_controller_request_duration_seconds_count",
            unit: "s",
            matchers: r#"controller_pod!="""#,
            statuses: &["status"],
            copies: &[
                ("peer", "service"),
                ("peer", "exported_service"),
                ("peer_namespace", "namespace"),
                ("peer_namespace", "exported_namespace"),
                ("namespace", "controller_namespace"),
                ("pod", "controller_pod"),
            ],
            kept: "controller_namespace, controller_pod, namespace, exported_namespace, service, \
                   exported_service, status",
        },
    ];
    let by = "namespace, pod, peer, peer_namespace";
    let mut measures: Vec<_> = all
        .iter()
        .map(|requests| requests.to_metric_query("http.client.request.duration", by))
        .collect();
    measures.push(traefik_request_query());
    measures
}

/// Traefik names an Ingress backend `NAMESPACE-SERVICE-PORT@kubernetes`, and the names may contain
/// dashes themselves. The query matches this against the known Services and drops ambiguous
/// matches. The port may be a two-word name such as `http-web`.
///
/// An `IngressRoute` uses the same form only for routes with several Services. Other routes end
/// with a hash.
fn traefik_request_query() -> MetricQuery {
    let family =
        r#"traefik_service_request_duration_seconds_bucket{protocol!="websocket", pod!=""}"#;
    let calls = format!(
        "sum by (namespace, pod, code, service, exported_service, le) (max without \
         (prometheus_replica) ({family}))"
    );
    let calls = with_status_class(calls, &["code"]);
    let names = [
        ("peer", "service"),
        ("peer", "exported_service"),
        ("peer_namespace", "namespace"),
        ("peer_namespace", "exported_namespace"),
    ];
    let services = format!(
        r#"max by (route, peer, peer_namespace) (label_join({}, "route", "-", "peer_namespace", "peer"))"#,
        copy_labels("kube_service_info{}", &names)
    );
    let services = format!("({services} and on (route) (count by (route) ({services}) == 1))");
    let routed = |port: &str| {
        let routed = ["service", "exported_service"].iter().fold(calls.clone(), |query, label| {
            format!(r#"label_replace({query}, "route", "$1", "{label}", "(.+)-({port}@kubernetes|[0-9]+@kubernetescrd)")"#)
        });
        format!("{routed} * on (route) group_left (peer, peer_namespace) {services}")
    };
    let query = format!(
        "sum by (namespace, pod, peer, peer_namespace, class, le) ({} or on (namespace, pod, \
         code, service, exported_service, le) {})",
        routed("[^-]+"),
        routed("[^-]+-[^-]+")
    );
    MetricQuery {
        source: "traefik_service_request_duration_seconds_count",
        name: "http.client.request.duration",
        unit: "s",
        kind: MetricQueryKind::Histogram,
        query,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds_matchers_to_every_selector() {
        for measure in all_metric_queries() {
            let query = measure.query(30_000, r#"cluster="east""#);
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
