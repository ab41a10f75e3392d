//! Lists the Prometheus series that are read, apart from those of requests, and how each is
//! converted. The remote write settings are generated from these tables.

use super::containers::ContainerSeriesKind as C;
use super::objects::ObjectSeriesKind as O;
use crate::intake::measure::STORE_SERIES;
use picket_core::config::{Config, OwnQueueMetric, OwnRequestMetric};
use picket_core::request_metrics::request_metrics;
use std::sync::LazyLock;

/// A series and the conversion of its samples.
pub(super) struct SeriesRule {
    pub series: &'static str,
    pub becomes: Conversion,
    /// True if Picket reads the raw samples of this series from the Prometheus query API, rather
    /// than the result of a PromQL expression over it.
    is_queried: bool,
}

pub(super) enum Conversion {
    OfContainer(C),
    OfObject(O),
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

/// The labels that Prometheus gives to a target.
const TARGET_LABELS: &[&str] = &[
    "container",
    "endpoint",
    "instance",
    "job",
    "namespace",
    "pod",
    "prometheus",
    "service",
];
const QUEUE: O = O::Queue(TARGET_LABELS);
static STORE_STATE: Conversion = Conversion::OfObject(O::StoreState(TARGET_LABELS));

static SERIES_RULES: &[SeriesRule] = &[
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
    queried_object_rule("celery_queue_length", QUEUE),
    queried_object_rule("celery_task_started_total", QUEUE),
    queried_object_rule("flower_events_total", QUEUE),
    queried_object_rule("kafka_consumergroup_current_offset_sum", QUEUE),
    queried_object_rule("kafka_consumergroup_lag_sum", QUEUE),
    queried_object_rule("rabbitmq_channel_messages_acked_total", QUEUE),
    queried_object_rule("rabbitmq_detailed_queue_messages_acked_total", QUEUE),
    queried_object_rule("rabbitmq_detailed_queue_messages_ready", QUEUE),
    queried_object_rule("rabbitmq_global_messages_acknowledged_total", QUEUE),
    queried_object_rule("rabbitmq_queue_messages_ready", QUEUE),
    queried_object_rule("redis_key_size", QUEUE),
    queried_object_rule("slo:current_burn_rate:ratio", O::BurnRate),
    queried_object_rule("pyrra_objective", O::Objective),
    queried_object_rule("pyrra_errors:rate5m", O::Failed),
    queried_object_rule("pyrra_requests:rate5m", O::Total),
];

/// Selects the further series of stores. Some of their metrics have hundreds that are not read.
static STORE_SELECTORS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let metrics = STORE_SERIES.chunk_by(|a, b| a.0 == b.0);
    metrics
        .filter(|rows| rule_for_series(rows[0].0).is_none())
        .map(|rows| match rows {
            [(name, Some((label, text)), _)] => format!("{name}{{{label}={text:?}}}"),
            _ => rows[0].0.to_owned(),
        })
        .collect()
});

pub(super) fn conversion_of_series(series: &str) -> Option<&'static Conversion> {
    let of_store = || {
        STORE_SERIES
            .iter()
            .any(|row| row.0 == series)
            .then_some(&STORE_STATE)
    };
    rule_for_series(series)
        .map(|rule| &rule.becomes)
        .or_else(of_store)
}

fn rule_for_series(series: &str) -> Option<&'static SeriesRule> {
    SERIES_RULES.iter().find(|row| row.series == series)
}

/// Returns the names of all series that are read, without duplicates. A metric of requests is also
/// listed without a suffix, which is the name of a native histogram.
#[must_use]
pub fn supported_series_names(own: &[OwnRequestMetric]) -> Vec<String> {
    let mut series: Vec<_> = SERIES_RULES
        .iter()
        .map(|row| row.series.to_owned())
        .chain(STORE_SERIES.iter().map(|row| row.0.to_owned()))
        .collect();
    for metric in request_metrics(own) {
        let suffixes = metric.suffixes().iter();
        series.extend(suffixes.map(|(suffix, _)| format!("{}{suffix}", metric.name)));
        series.push(metric.name);
    }
    series.sort_unstable();
    series.dedup();
    series
}

/// Returns the names of the series that are also read from the query API as raw samples. A name
/// may end with a matcher in braces.
#[must_use]
pub fn raw_queried_series_names() -> Vec<&'static str> {
    SERIES_RULES
        .iter()
        .filter(|row| row.is_queried)
        .map(|row| row.series)
        .chain(STORE_SELECTORS.iter().map(String::as_str))
        .collect()
}

/// Returns [`raw_queried_series_names`] and the series of the user's queues.
#[must_use]
pub fn queried_series_names(config: &Config) -> Vec<String> {
    let mut all = Vec::from_iter(raw_queried_series_names().into_iter().map(str::to_owned));
    let own = config.detection.queue_metrics.iter();
    for name in own.flat_map(OwnQueueMetric::series_names) {
        if !all.contains(name) {
            all.push(name.clone());
        }
    }
    all
}
