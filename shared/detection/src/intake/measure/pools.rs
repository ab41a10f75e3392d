//! Pools of connections to databases: old and new conventions, HikariCP by way of Prometheus, and
//! Go's `database/sql`.

use super::{Measure as M, MetricMapping, first_attribute};
use picket_core::signal::MetricPoint;

/// State values of a connection that is in use.
const IN_USE_STATE_VALUES: [&str; 3] = ["used", "inuse", "active"];

pub(super) fn map_to_measure(point: &MetricPoint) -> Option<MetricMapping<'_>> {
    let measure = match point.name.as_str() {
        "db.client.connection.count" | "db.client.connections.usage" | "db.sql.connection.open" => {
            let state = first_attribute(
                point,
                &[
                    "db.client.connection.state",
                    "db.client.connections.state",
                    "state",
                    "status",
                ],
            );
            if state.is_some_and(|state| !IN_USE_STATE_VALUES.contains(&state)) {
                return Some(MetricMapping::Redundant);
            }
            M::PoolUse
        }
        "hikaricp_connections_active" => M::PoolUse,
        "db.client.connection.max"
        | "db.client.connections.max"
        | "db.sql.connection.max_open"
        | "hikaricp_connections_max" => M::PoolLimit,
        "db.client.connection.pending_requests"
        | "db.client.connections.pending_requests"
        | "hikaricp_connections_pending" => M::PoolWaiting,
        _ => return None,
    };
    let pool = first_attribute(
        point,
        &[
            "db.client.connection.pool.name",
            "db.client.connections.pool.name",
            "pool.name",
            "pool",
        ],
    );
    Some(MetricMapping::Measure(measure, pool))
}
