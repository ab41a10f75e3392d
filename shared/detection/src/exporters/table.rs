//! Lists the Prometheus series that are read, and how each is converted. The remote write settings
//! are generated from this table.

use super::containers::ContainerSeriesKind as C;
use super::objects::ObjectSeriesKind as O;

/// A series and the conversion of its samples.
pub(super) struct SeriesRule {
    pub series: &'static str,
    pub becomes: Conversion,
    /// True if Picket reads the raw samples of this series from the Prometheus query API, rather
    /// than the result of a PromQL expression over it.
    is_queried: bool,
}

pub(super) enum Conversion {
    Requests(RequestHistogramRule),
    OfContainer(C),
    OfObject(O),
}

/// Describes a Prometheus histogram of request durations and the meaning of its labels.
#[derive(Debug)]
pub(super) struct RequestHistogramRule {
    /// Name of the series without `_bucket`.
    pub family: &'static str,
    /// Name of the resulting metric.
    pub becomes: &'static str,
    pub unit: &'static str,
    /// Labels and values that a series must have.
    pub only: &'static [(&'static str, &'static str)],
    /// Labels that may contain the status code. Only its first digit is used.
    pub statuses: &'static [&'static str],
    /// Labels with the namespace and the pod.
    pub sender: (&'static str, &'static str),
    /// Labels with the namespace and the name of the callee.
    pub callee: Option<(&'static str, &'static str)>,
}

const SERVER_DURATION_METRIC: &str = "http.server.request.duration";
const CLIENT_DURATION_METRIC: &str = "http.client.request.duration";
const POD_LABELS: (&str, &str) = ("namespace", "pod");

const fn server_histogram(
    series: &'static str,
    family: &'static str,
    unit: &'static str,
    only: &'static [(&'static str, &'static str)],
    statuses: &'static [&'static str],
) -> SeriesRule {
    let requests = RequestHistogramRule {
        family,
        becomes: SERVER_DURATION_METRIC,
        unit,
        only,
        statuses,
        sender: POD_LABELS,
        callee: None,
    };
    SeriesRule {
        series,
        becomes: Conversion::Requests(requests),
        is_queried: false,
    }
}

const fn container_rule(series: &'static str, what: C) -> SeriesRule {
    SeriesRule {
        series,
        becomes: Conversion::OfContainer(what),
        is_queried: false,
    }
}

const fn object_rule(series: &'static str, what: O) -> SeriesRule {
    SeriesRule {
        series,
        becomes: Conversion::OfObject(what),
        is_queried: false,
    }
}

const fn queried_object_rule(series: &'static str, what: O) -> SeriesRule {
    SeriesRule {
        series,
        becomes: Conversion::OfObject(what),
        is_queried: true,
    }
}

/// If several series count the same requests of a pod, the first one is used. The series of
/// applications therefore precede those of proxies.
static SERIES_RULES: &[SeriesRule] = &[
    server_histogram(
        "http_server_request_duration_seconds_bucket",
        "http_server_request_duration_seconds",
        "s",
        &[],
        &["http_response_status_code"],
    ),
    server_histogram(
        "http_server_duration_milliseconds_bucket",
        "http_server_duration_milliseconds",
        "ms",
        &[],
        &["http_status_code"],
    ),
    server_histogram(
        "http_server_requests_seconds_bucket",
        "http_server_requests_seconds",
        "s",
        &[],
        &["status"],
    ),
    server_histogram(
        "http_request_duration_seconds_bucket",
        "http_request_duration_seconds",
        "s",
        &[],
        &["code", "status", "status_code"],
    ),
    server_histogram(
        "coredns_dns_request_duration_seconds_bucket",
        "coredns_dns_request_duration_seconds",
        "s",
        &[],
        &[],
    ),
    server_histogram(
        "istio_request_duration_milliseconds_bucket",
        "istio_request_duration_milliseconds",
        "ms",
        &[("reporter", "destination")],
        &["response_code"],
    ),
    server_histogram(
        "response_latency_ms_bucket",
        "response_latency_ms",
        "ms",
        &[("direction", "inbound")],
        &["status_code"],
    ),
    SeriesRule {
        series: "istio_request_duration_milliseconds_bucket",
        becomes: Conversion::Requests(RequestHistogramRule {
            family: "istio_request_duration_milliseconds",
            becomes: CLIENT_DURATION_METRIC,
            unit: "ms",
            only: &[("reporter", "source")],
            statuses: &["response_code"],
            sender: POD_LABELS,
            callee: Some(("destination_service_namespace", "destination_service_name")),
        }),
        is_queried: false,
    },
    SeriesRule {
        series: "response_latency_ms_bucket",
        becomes: Conversion::Requests(RequestHistogramRule {
            family: "response_latency_ms",
            becomes: CLIENT_DURATION_METRIC,
            unit: "ms",
            only: &[("direction", "outbound")],
            statuses: &["status_code"],
            sender: POD_LABELS,
            callee: Some(("dst_namespace", "dst_service")),
        }),
        is_queried: false,
    },
    SeriesRule {
        series: "nginx_ingress_controller_request_duration_seconds_bucket",
        becomes: Conversion::Requests(RequestHistogramRule {
            family: "nginx_ingress_controller_request_duration_seconds",
            becomes: CLIENT_DURATION_METRIC,
            unit: "s",
            only: &[],
            statuses: &["status"],
            sender: ("controller_namespace", "controller_pod"),
            callee: Some(("namespace", "service")),
        }),
        is_queried: false,
    },
    container_rule("container_memory_working_set_bytes", C::Memory),
    container_rule("container_cpu_usage_seconds_total", C::CpuTime),
    container_rule(
        "container_cpu_cfs_throttled_periods_total",
        C::ThrottledPeriods,
    ),
    container_rule("container_cpu_cfs_periods_total", C::Periods),
    container_rule("kube_pod_container_status_restarts_total", C::Restarts),
    container_rule("kube_pod_container_status_last_terminated_reason", C::Ended),
    container_rule("kube_pod_container_status_waiting_reason", C::Waits),
    container_rule("kube_pod_container_status_ready", C::Ready),
    container_rule(
        "kube_pod_container_resource_limits",
        C::Amount("k8s.container.memory_limit", "k8s.container.cpu_limit"),
    ),
    container_rule(
        "kube_pod_container_resource_requests",
        C::Amount("k8s.container.memory_request", "k8s.container.cpu_request"),
    ),
    object_rule(
        "kube_deployment_spec_replicas",
        O::Pods(
            "deployment",
            "k8s.deployment.name",
            "k8s.deployment.desired",
        ),
    ),
    object_rule(
        "kube_deployment_status_replicas_available",
        O::Pods(
            "deployment",
            "k8s.deployment.name",
            "k8s.deployment.available",
        ),
    ),
    queried_object_rule(
        "kube_statefulset_replicas",
        O::Pods(
            "statefulset",
            "k8s.statefulset.name",
            "k8s.statefulset.desired_pods",
        ),
    ),
    queried_object_rule(
        "kube_statefulset_status_replicas_ready",
        O::Pods(
            "statefulset",
            "k8s.statefulset.name",
            "k8s.statefulset.ready_pods",
        ),
    ),
    queried_object_rule(
        "kube_daemonset_status_desired_number_scheduled",
        O::Pods(
            "daemonset",
            "k8s.daemonset.name",
            "k8s.daemonset.desired_scheduled_nodes",
        ),
    ),
    queried_object_rule(
        "kube_daemonset_status_number_ready",
        O::Pods(
            "daemonset",
            "k8s.daemonset.name",
            "k8s.daemonset.ready_nodes",
        ),
    ),
    object_rule(
        "kube_pod_spec_volumes_persistentvolumeclaims_info",
        O::VolumeUser,
    ),
    object_rule(
        "kubelet_volume_stats_available_bytes",
        O::Volume("k8s.volume.available"),
    ),
    object_rule(
        "kubelet_volume_stats_capacity_bytes",
        O::Volume("k8s.volume.capacity"),
    ),
    queried_object_rule("kube_secret_metadata_resource_version", O::SecretVersion),
    queried_object_rule("node_uname_info", O::NodeName),
    queried_object_rule(
        "node_filesystem_avail_bytes",
        O::NodeDisk("system.filesystem.available"),
    ),
    queried_object_rule(
        "node_filesystem_size_bytes",
        O::NodeDisk("system.filesystem.capacity"),
    ),
    queried_object_rule("pg_stat_database_numbackends", O::Store("datname")),
    queried_object_rule("mysql_global_status_threads_connected", O::Store("")),
    queried_object_rule("mysql_global_status_threads_running", O::Store("")),
    queried_object_rule("mongodb_ss_connections", O::Store("conn_type")),
    queried_object_rule("redis_connected_clients", O::Store("")),
    queried_object_rule("redis_blocked_clients", O::Store("")),
    queried_object_rule("redis_memory_used_bytes", O::Store("")),
    queried_object_rule("rabbitmq_queue_messages_ready", O::Store("queue")),
    queried_object_rule("kafka_consumergroup_lag_sum", O::ConsumerGroup),
    queried_object_rule("slo:current_burn_rate:ratio", O::BurnRate),
    queried_object_rule("pyrra_objective", O::Objective),
    queried_object_rule("pyrra_errors:rate5m", O::Failed),
    queried_object_rule("pyrra_requests:rate5m", O::Total),
];

/// Returns the rules for a series, each with its index in `SERIES_RULES`.
pub(super) fn rules_for_series(series: &str) -> impl Iterator<Item = (usize, &'static SeriesRule)> {
    SERIES_RULES
        .iter()
        .enumerate()
        .filter(move |(_, row)| row.series == series)
}

/// Returns the names of all series that are read, without duplicates. A histogram of requests has
/// two names: with `_bucket` for a classic histogram, and without for a native one.
#[must_use]
pub fn supported_series_names() -> Vec<&'static str> {
    let native = |row: &SeriesRule| {
        if let Conversion::Requests(requests) = &row.becomes {
            Some(requests.family)
        } else {
            None
        }
    };
    let mut series: Vec<_> = SERIES_RULES
        .iter()
        .flat_map(|row| [Some(row.series), native(row)])
        .flatten()
        .collect();
    series.sort_unstable();
    series.dedup();
    series
}

/// Returns the names of the series that are also read from the query API as raw samples.
#[must_use]
pub fn raw_queried_series_names() -> Vec<&'static str> {
    SERIES_RULES
        .iter()
        .filter(|row| row.is_queried)
        .map(|row| row.series)
        .collect()
}
