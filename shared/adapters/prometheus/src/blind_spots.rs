//! Says what Picket cannot see because of Prometheus.

use super::answer::LONG_QUERY;
use super::clusters::CLUSTER_CHECK;
use super::reader::MetricReader;
use picket_core::blind_spot::BlindSpot;
use picket_core::ports::PortError;
use picket_core::time::format_duration_ms;

/// Series that every cluster can have, and what they show.
const USUAL_SERIES: [(&str, &str); 5] = [
    ("kube_pod_container_status_restarts_total", "restarts"),
    ("kube_pod_container_status_ready", "readiness"),
    ("kube_pod_container_resource_requests", "requests"),
    ("container_cpu_usage_seconds_total", "CPU use"),
    ("container_memory_working_set_bytes", "memory use"),
];
const RELIEF: &str = "Give Prometheus more CPU, raise its limits for queries, or select fewer series with prometheus_matchers.";

pub(super) fn of_server(error: &PortError) -> BlindSpot {
    let (kind, fix) = match error {
        PortError::Refused { what, .. } if what == CLUSTER_CHECK => (
            "prometheus_mixed_clusters",
            "Select this cluster's series with prometheus_matchers.",
        ),
        PortError::NotFound { .. } => return without_samples(),
        _ => (
            "prometheus_down",
            "Check that Prometheus runs, and that prometheus_url and its credentials are right.",
        ),
    };
    BlindSpot::new(kind, format!("No metrics are read: {error}."), fix)
}

pub(super) fn without_samples() -> BlindSpot {
    BlindSpot::new(
        "prometheus_empty",
        "Prometheus has no recent metrics of containers or requests.",
        "Check its targets, its clock and prometheus_matchers.",
    )
}

pub(super) fn partial_answers() -> BlindSpot {
    BlindSpot::new(
        "prometheus_partial",
        "Prometheus answers without the data of one of its stores, so metrics may have gaps.",
        "Check the stores behind prometheus_url.",
    )
}

pub(super) fn unpublished(error: &PortError) -> BlindSpot {
    BlindSpot::new(
        "prometheus_unpublished",
        format!("The metrics from Prometheus do not reach the agents: {error}."),
        "Check the bus and, for a joined cluster, its link and its quota at the hub.",
    )
}

pub(super) fn behind(ms: i64) -> BlindSpot {
    let age = format_duration_ms(ms);
    BlindSpot::new(
        "prometheus_behind",
        format!("Picket is still reading the metrics of {age} ago, so it finds new faults late."),
        format!("This is usual for some minutes after a start or an outage. If it lasts: {RELIEF}"),
    )
}

/// Returns the failing queries, the usual series that the server lacks, and the summed routes.
pub(super) fn of_metrics(readers: &[MetricReader]) -> Vec<BlindSpot> {
    let failing = readers.iter().filter_map(|reader| {
        let (shard, error) = reader.failure.as_ref()?;
        let namespaces = shard.namespaces(&reader.counts);
        let example = namespaces.iter().find(|(name, _)| !name.is_empty());
        let place = example.map_or(String::new(), |(name, _)| {
            format!(", as in the namespace {name}")
        });
        let what = format!("Queries of {} fail{place}: {error}.", reader.measure.source);
        let fix = match error {
            PortError::Refused { what, .. } if what == LONG_QUERY => {
                "Set prometheus_url to an http:// or https:// address that accepts POST requests."
            }
            _ => RELIEF,
        };
        Some(BlindSpot::new("prometheus_query", what, fix))
    });
    let has = |name: &str| {
        readers
            .iter()
            .any(|one| one.measure.source == name && !one.counts.is_empty())
    };
    let (names, shown): (Vec<_>, Vec<_>) = USUAL_SERIES
        .into_iter()
        .filter(|(name, _)| !has(name))
        .unzip();
    let missing = (!names.is_empty()).then(|| BlindSpot {
        is_notice: true,
        ..BlindSpot::new(
            "prometheus_missing_series",
            format!(
                "Prometheus does not show the containers' {}.",
                shown.join(", ")
            ),
            format!("Scrape and keep {}.", names.join(", ")),
        )
    });
    let summed = readers.iter().filter_map(|reader| {
        let summed = reader.counts.iter().filter(|(name, _)| !reader.routes.are_kept_in(name));
        let (largest, _) = summed.max_by(|a, b| a.1.total_cmp(b.1))?;
        let what = format!(
            "{} has too many series to compare each route with itself, as in the namespace {largest:?}.",
            reader.measure.source
        );
        let fix = "Label requests with the template of their route, without ids, or send them with OpenTelemetry.";
        Some(BlindSpot { is_notice: true, ..BlindSpot::new("prometheus_routes", what, fix) })
    });
    failing.chain(missing).chain(summed).collect()
}
