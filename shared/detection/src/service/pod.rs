//! One pod, or one process of a service that names no pod.

use super::container::Container;
use super::latest::{LatestGaugeValue, UsageShare};
use crate::intake::cadence::ReportingInterval;
use crate::intake::processes::PerProcessCounters;
use crate::methods::idleness::GaplessReportPeriod;
use picket_core::signal::Resource;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The detector tracks at most this many containers of a pod, and as many connection pools.
const CONTAINERS_OR_CONNECTION_POOLS_MAX: usize = 50;

/// Requests served per second, as of a counter's last point.
#[derive(Copy, Clone, Debug)]
pub(super) struct RequestRate {
    pub at: Timestamp,
    pub per_s: f64,
    pub every_ms: i64,
}

/// One counter of calls.
#[derive(Clone, Debug, Default)]
pub(super) struct CallCounter {
    pub processes: PerProcessCounters,
    /// True if the counter counts the pod's own incoming requests.
    pub served: bool,
    pub rate: Option<RequestRate>,
    pub last_seen: Timestamp,
    /// False if the pod had too many counters when this one appeared.
    pub keeps_buckets: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ConnectionPool {
    pub used: LatestGaugeValue,
    pub limit: LatestGaugeValue,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Pod {
    /// When the pod first reported. `None` if it may have existed before its service was first
    /// seen.
    pub appeared: Option<Timestamp>,
    uid: Option<String>,
    /// The uid of the previous pod with this name, whose last reports may still arrive.
    previous_uid: Option<String>,
    pub last_seen: Timestamp,
    pub cadence: ReportingInterval,
    pub node: Option<String>,
    /// Boxed, because a map reserves room for eleven entries.
    pub containers: BTreeMap<String, Box<Container>>,
    pub pools: BTreeMap<String, ConnectionPool>,
    /// In bytes, by memory pool.
    heap_limits: BTreeMap<String, u64>,
    pub counters: BTreeMap<u64, CallCounter>,
    /// Per metric and process: the reporting interval and the times of the last two reports.
    pub reported: BTreeMap<u64, (ReportingInterval, Timestamp, Option<Timestamp>)>,
}

/// Identifies a sender within a service by its pod, or else its process, or else its host.
pub(super) fn sender_key(resource: &Resource) -> &str {
    let attribute = |key: &str| resource.attributes.value(key);
    resource
        .pod
        .as_deref()
        .or_else(|| attribute("service.instance.id"))
        .or_else(|| attribute("host.name"))
        .unwrap_or("")
}

impl Pod {
    /// Records the uid in a report. A `StatefulSet` reuses the names of its pods, so a new uid
    /// discards the state of the previous pod. Returns true in that case.
    pub(super) fn observe_uid(&mut self, uid: &str, at: Timestamp) -> bool {
        if [&self.uid, &self.previous_uid]
            .iter()
            .any(|known| known.as_deref() == Some(uid))
        {
            return false;
        }
        let Some(previous) = self.uid.replace(uid.to_owned()) else {
            return false;
        };
        *self = Self {
            appeared: Some(at),
            uid: self.uid.take(),
            previous_uid: Some(previous),
            last_seen: at,
            ..Self::default()
        };
        true
    }

    /// A container by its name; `None` when there are too many.
    pub(super) fn get_or_insert_container(&mut self, name: &str) -> Option<&mut Container> {
        get_or_insert_bounded(&mut self.containers, name).map(Box::as_mut)
    }

    pub(super) fn set_heap_limit(&mut self, pool: &str, bytes: f64) {
        if let Some(limit) = get_or_insert_bounded(&mut self.heap_limits, pool) {
            *limit = bytes as u64;
        }
    }

    /// Pools that share the whole heap each report its size, so equal limits count once.
    pub(super) fn heap_limit(&self) -> Option<f64> {
        let distinct: BTreeSet<u64> = self.heap_limits.values().copied().collect();
        distinct
            .into_iter()
            .reduce(u64::saturating_add)
            .map(|bytes| bytes as f64)
    }

    pub(super) fn get_or_insert_pool(&mut self, name: &str) -> Option<&mut ConnectionPool> {
        get_or_insert_bounded(&mut self.pools, name)
    }

    /// Returns the usage share that `of` computes for each container. Falls back to the share of
    /// the whole pod if no container has one.
    pub(super) fn container_usage_shares(
        &self,
        of: impl Fn(&Container) -> Option<UsageShare>,
    ) -> impl Iterator<Item = (&str, UsageShare)> {
        let mut shares = self
            .containers
            .iter()
            .filter_map(move |(name, container)| Some((name.as_str(), of(container)?)))
            .peekable();
        // The empty name of the whole pod comes first.
        let whole = shares.next_if(|(name, _)| name.is_empty());
        let whole = whole.filter(|_| shares.peek().is_none());
        whole.into_iter().chain(shares)
    }

    pub(super) fn cpu_share(&self, now: Timestamp, stale_ms: i64) -> Option<UsageShare> {
        self.container_usage_shares(|c| c.cpu_share(now, stale_ms))
            .map(|(_, share)| share)
            .reduce(UsageShare::merge_keeping_highest)
    }

    pub(super) fn pool_share(&self, now: Timestamp, stale_ms: i64) -> Option<UsageShare> {
        self.pools
            .values()
            .filter_map(|pool| {
                UsageShare::from_usage_and_limit(&pool.used, pool.limit.value(), now, stale_ms)
            })
            .reduce(UsageShare::merge_keeping_highest)
    }

    /// Returns the time that all of the pod's request counters cover, or `None` if it has none.
    pub(super) fn request_report_period(&self) -> Option<GaplessReportPeriod> {
        self.counters
            .values()
            .filter(|c| c.served)
            .filter_map(|c| c.processes.gapless_report_period())
            .reduce(GaplessReportPeriod::intersection)
    }
}

fn get_or_insert_bounded<'a, T: Default>(
    parts: &'a mut BTreeMap<String, T>,
    name: &str,
) -> Option<&'a mut T> {
    if !parts.contains_key(name) {
        if parts.len() >= CONTAINERS_OR_CONNECTION_POOLS_MAX {
            return None;
        }
        parts.insert(name.to_owned(), T::default());
    }
    parts.get_mut(name)
}
