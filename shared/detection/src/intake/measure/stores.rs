//! Recognises database metrics from Prometheus exporters.

use super::{Measure as M, MetricMapping, first_attribute};
use StoreFact as F;
use picket_core::signal::{MetricPoint, MetricValue};

/// What a series says about a database, a cache or a broker. A flag is set if it is above zero.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StoreFact {
    Up,
    Primary,
    /// Also a primary that is set to read-only.
    Replica,
    /// Locks that keep everyone out, or sessions that wait for a lock.
    Locks,
    IdleTransactionSeconds,
    Connections,
    FreeConnections,
    ConnectionLimit,
    /// The same limit in a second series, which must not be added to the first.
    RepeatedConnectionLimit,
    ConnectionAlarm,
    Memory,
    MemoryLimit,
    NeverEvicts,
    /// Counts the writes that found no memory.
    RefusedWrites,
    SpaceAlarm,
}

/// A metric, the label and value that its series must have, and their meaning.
type StoreSeries = (
    &'static str,
    Option<(&'static str, &'static str)>,
    StoreFact,
);

/// The rows of one metric follow each other.
pub(crate) static STORE_SERIES: &[StoreSeries] = &[
    ("pg_up", None, F::Up),
    ("pg_replication_is_replica", None, F::Replica),
    (
        "pg_settings_default_transaction_read_only",
        None,
        F::Replica,
    ),
    (
        "pg_locks_count",
        Some(("mode", "accessexclusivelock")),
        F::Locks,
    ),
    (
        "pg_stat_activity_count",
        Some(("wait_event_type", "Lock")),
        F::Locks,
    ),
    (
        "pg_stat_activity_max_tx_duration",
        Some(("state", "idle in transaction")),
        F::IdleTransactionSeconds,
    ),
    ("pg_stat_database_numbackends", None, F::Connections),
    ("pg_settings_max_connections", None, F::ConnectionLimit),
    ("cnpg_collector_up", None, F::Up),
    ("cnpg_pg_replication_in_recovery", None, F::Replica),
    ("cnpg_backends_waiting_total", None, F::Locks),
    ("cnpg_backends_total", None, F::Connections),
    (
        "cnpg_pg_settings_setting",
        Some(("name", "max_connections")),
        F::ConnectionLimit,
    ),
    ("mysql_up", None, F::Up),
    ("mysql_global_variables_read_only", None, F::Replica),
    (
        "mysql_global_status_innodb_row_lock_current_waits",
        None,
        F::Locks,
    ),
    (
        "mysql_global_status_threads_connected",
        None,
        F::Connections,
    ),
    (
        "mysql_global_variables_max_connections",
        None,
        F::ConnectionLimit,
    ),
    ("redis_up", None, F::Up),
    ("redis_instance_info", Some(("role", "master")), F::Primary),
    ("redis_instance_info", Some(("role", "slave")), F::Replica),
    (
        "redis_instance_info",
        Some(("maxmemory_policy", "noeviction")),
        F::NeverEvicts,
    ),
    ("redis_connected_clients", None, F::Connections),
    ("redis_config_maxclients", None, F::ConnectionLimit),
    // The exporter has this one even if the server forbids the command `CONFIG`.
    ("redis_max_clients", None, F::RepeatedConnectionLimit),
    ("redis_memory_used_bytes", None, F::Memory),
    ("redis_memory_max_bytes", None, F::MemoryLimit),
    ("redis_errors_total", Some(("err", "OOM")), F::RefusedWrites),
    ("mongodb_up", None, F::Up),
    ("mongodb_ss_repl_isWritablePrimary", None, F::Primary),
    (
        "mongodb_ss_globalLock_currentQueue",
        Some(("count_type", "total")),
        F::Locks,
    ),
    (
        "mongodb_ss_connections",
        Some(("conn_type", "current")),
        F::Connections,
    ),
    (
        "mongodb_ss_connections",
        Some(("conn_type", "available")),
        F::FreeConnections,
    ),
    ("memcached_up", None, F::Up),
    ("memcached_current_connections", None, F::Connections),
    ("memcached_max_connections", None, F::ConnectionLimit),
    (
        "rabbitmq_alarms_file_descriptor_limit",
        None,
        F::ConnectionAlarm,
    ),
    (
        "rabbitmq_alarms_free_disk_space_watermark",
        None,
        F::SpaceAlarm,
    ),
    ("rabbitmq_alarms_memory_used_watermark", None, F::SpaceAlarm),
];

pub(crate) fn read_store(point: &MetricPoint) -> impl Iterator<Item = (StoreFact, f64)> {
    let named = STORE_SERIES.iter().filter(move |row| row.0 == point.name);
    named.filter_map(move |&(_, only, fact)| {
        let (MetricValue::Gauge { value } | MetricValue::Sum { value, .. }) = point.value else {
            return None;
        };
        let fits = only.is_none_or(|(label, text)| point.attributes.value(label) == Some(text));
        (fits && value.is_finite() && value >= 0.0).then_some((fact, value))
    })
}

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
        // The state of the store says more than the novelty of a gauge.
        _ => return read_store(point).next().map(|_| MetricMapping::Redundant),
    };
    Some(MetricMapping::Measure(
        measure,
        first_attribute(point, &["datname"]),
    ))
}
