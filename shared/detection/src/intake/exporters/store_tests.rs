//! Follows the samples of databases, caches and brokers to their state.

use super::tests::sample;
use super::{PrometheusSampleConverter, raw_queried_series_names};
use crate::{DetectionSettings, Detector};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::signal::Signal;
use picket_core::store_state::{StoreState, StoreTrouble as T};
use picket_core::time::Timestamp;

/// Reports before the change. The first value of a series holds for all of them.
const HISTORY: i64 = 20;
const LOCKS: &str = "pg_locks_count mode=accessexclusivelock";

fn at(report: i64) -> Timestamp {
    Timestamp(1_700_000_000_000 + 30_000 * report)
}

/// Returns the state of `db`, `silent` intervals after the last report. Each series has the form
/// `NAME LABEL=VALUE …: VALUE …`, and `-` is no sample. Prometheus and OTLP must agree.
fn state(all: &[&str], silent: i64) -> Option<StoreState> {
    let all = Vec::from_iter(all.iter().map(|one| one.split_once(": ").unwrap()));
    let last = all[0].1.split(' ').count() as i64 - 1;
    let [queried, pushed] = [false, true].map(|is_otlp| {
        let mut converter = PrometheusSampleConverter::default();
        let mut detector = Detector::new(DetectionSettings::default());
        for report in -HISTORY..=last {
            for (series, values) in &all {
                let value = values.split(' ').take(report.max(0) as usize + 1).last();
                let Ok(value) = value.unwrap().parse::<f64>() else {
                    continue;
                };
                let pod = if series.contains("pod=") {
                    ""
                } else {
                    "pod=db-0"
                };
                let series = format!("{series} namespace=shop {pod}");
                let mut signal = sample(&series, at(report).0 / 1_000, value);
                if is_otlp && let Signal::Metric(point) = &mut signal {
                    point.resource.service.namespace = "shop".into();
                    point.resource.pod = point.attributes.value("pod").map(str::to_owned);
                    point.attributes = (point.attributes.pairs())
                        .filter(|(name, _)| *name != "__name__")
                        .map(|(name, text)| (name.to_owned(), text.to_owned()))
                        .collect();
                }
                // The bus may deliver a batch again.
                for _ in 0..2 {
                    if !converter.convert(&signal, &mut |signal| detector.observe(signal)) {
                        detector.observe(&signal);
                    }
                }
            }
        }
        let db = ServiceId::new("east", "shop", "StatefulSet/db");
        detector
            .clues(&db, &ServiceGraph::default(), at(last + silent))
            .store
    });
    assert_eq!(queried, pushed, "{all:?}");
    queried
}

#[track_caller]
fn shows(trouble: T, all: &[&str]) {
    assert_eq!(state(all, 0).unwrap().troubles, [(trouble, at(1))]);
}

#[track_caller]
fn is_well(all: &[&str]) {
    let troubles = state(all, 0).unwrap().troubles;
    assert!(troubles.is_empty(), "{troubles:?}");
}

#[test]
fn only_a_store_that_once_answered_is_unreachable() {
    shows(T::Unreachable, &["memcached_up: 1 0 0"]);
    shows(T::Unreachable, &["pg_up: 1 -", "pg_up pod=db-1: - 0"]);
    assert_eq!(
        state(&["redis_up: 1 0 0"], 0).unwrap().answered_at,
        Some(at(0))
    );
    assert_eq!(state(&["mysql_up: 0 0"], 0), Some(StoreState::default()));
    is_well(&["pg_up: 1 1", "pg_up pod=db-1: 0 0"]);
}

#[test]
fn stale_or_invalid_data_is_no_state() {
    let stale = state(&["cnpg_backends_waiting_total: 0 2 2"], 3).unwrap();
    assert_eq!((stale.answered_at, stale.troubles.len()), (Some(at(2)), 0));
    assert_eq!(state(&["pg_up: NaN -1 inf"], 0), None);
    is_well(&["cnpg_backends_waiting_total: 0 2 - - - 2"]);
}

#[test]
fn only_long_and_unusual_locks_count() {
    shows(T::Locked, &[&format!("{LOCKS}: 0 1 1")]);
    let waiting = "pg_stat_activity_count wait_event_type=Lock: - 4 6";
    shows(T::Locked, &[waiting, "pg_up: 1"]);
    is_well(&[&format!("{waiting} -"), "pg_up: 1"]);
    is_well(&["pg_locks_count mode=accesssharelock: 1 90 90", "pg_up: 1"]);
    for values in ["0 1 0 1", "1 1 1", "0 1 1 0 1 1 0 1 1 0 1 1 0 1 1"] {
        is_well(&[&format!("{LOCKS}: {values}")]);
    }
    let twice = format!("{LOCKS}: 0 {}0 1 1", "1 ".repeat(20));
    assert_eq!(state(&[&twice], 0).unwrap().troubles, [(T::Locked, at(22))]);
}

#[test]
fn a_sidecar_describes_its_own_pod() {
    for server in [
        "localhost:5432",
        "/run/pg:5432",
        "[::1]:5432",
        "10.1.1.7:5432",
    ] {
        let series = format!("{LOCKS} instance=10.1.1.7:9187 server={server}: 0 1 1");
        shows(T::Locked, &[&series]);
    }
}

#[test]
fn roles_count_only_when_they_change() {
    shows(T::ReadOnly, &["mysql_global_variables_read_only: 0 1 1"]);
    shows(
        T::ReadOnly,
        &[
            "redis_instance_info role=master: 1 -",
            "redis_instance_info role=slave: - 1",
        ],
    );
    for old in ["0 1 1", "0 - -"] {
        let old = format!("pg_replication_is_replica: {old}");
        shows(
            T::FailedOver,
            &[&old, "pg_replication_is_replica pod=db-1: 1 0"],
        );
    }
    is_well(&["mongodb_ss_repl_isWritablePrimary: 0 0"]);
    is_well(&["mysql_global_variables_read_only: 0 1 0"]);
    for other in ["1", "- 0"] {
        let other = format!("pg_replication_is_replica pod=db-1: {other}");
        is_well(&["pg_replication_is_replica: 0 - - - -", &other]);
    }
}

#[test]
fn connections_add_up_within_a_pod() {
    let limit = "pg_settings_max_connections: 100";
    let orders = "pg_stat_database_numbackends datname=orders: 5 60";
    let mail = "pg_stat_database_numbackends datname=mail: 37";
    shows(T::OutOfConnections, &[orders, limit, mail]);
    is_well(&[orders, limit, "pg_stat_database_numbackends pod=db-1: 37"]);
    shows(
        T::OutOfConnections,
        &[
            "mongodb_ss_connections conn_type=current: 9 500",
            "mongodb_ss_connections conn_type=available: 491 0",
        ],
    );
}

#[test]
fn redis_has_its_limit_in_either_series_or_in_both() {
    let series = [
        "redis_connected_clients: 5 100",
        "redis_max_clients: 100",
        "redis_config_maxclients: 100",
    ];
    shows(T::OutOfConnections, &series[..2]);
    shows(T::OutOfConnections, &series);
}

#[test]
fn a_store_is_full_only_if_it_refuses_writes() {
    let used = "redis_memory_used_bytes: 10 100";
    let limit = "redis_memory_max_bytes: 100";
    let policy = |name| format!("redis_instance_info maxmemory_policy={name}: 1");
    shows(T::Full, &[used, limit, &policy("noeviction")]);
    is_well(&[used, limit, &policy("allkeys-lru")]);
    shows(T::Full, &["redis_errors_total err=OOM: 7 20 41"]);
    is_well(&["redis_errors_total err=OOM: 7 20 20"]);
    shows(
        T::Full,
        &[
            "rabbitmq_alarms_free_disk_space_watermark: 0 1",
            "rabbitmq_alarms_memory_used_watermark: 0",
        ],
    );
}

#[test]
fn each_metric_is_queried_once_for_the_series_that_are_read() {
    for selector in [
        r#"cnpg_pg_settings_setting{name="max_connections"}"#,
        "mongodb_ss_connections",
        "redis_instance_info",
    ] {
        let mut queried = raw_queried_series_names();
        queried.retain(|one| one.split('{').next() == selector.split('{').next());
        assert_eq!(queried, [selector]);
    }
}
