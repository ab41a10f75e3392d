//! Recognises database metrics from Prometheus exporters.

use super::{Measure as M, MetricMapping, first_attribute};
use picket_core::signal::MetricPoint;

pub(super) fn map_to_measure(point: &MetricPoint) -> Option<MetricMapping<'_>> {
    let measure = match point.name.as_str() {
        // The number of available connections adds nothing to the number of current ones.
        "mongodb_ss_connections" if first_attribute(point, &["conn_type"]) != Some("current") => {
            return Some(MetricMapping::Redundant);
        }
        "pg_stat_database_numbackends"
        | "mysql_global_status_threads_connected"
        | "mysql_global_status_threads_running"
        | "mongodb_ss_connections"
        | "redis_connected_clients"
        | "redis_blocked_clients" => M::StoreClients,
        "redis_memory_used_bytes" => M::StoreMemory,
        _ => return None,
    };
    Some(MetricMapping::Measure(
        measure,
        first_attribute(point, &["datname"]),
    ))
}
