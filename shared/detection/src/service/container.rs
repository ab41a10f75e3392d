//! Tracks the usage, limits and restarts of a container.

use super::latest::{LatestGaugeValue, UsageShare};
use picket_core::time::Timestamp;
use std::collections::VecDeque;

/// Number of memory samples checked for an OOM kill: the last ones before a restart and the first
/// after it.
const OOM_CHECK_MEMORY_SAMPLE_COUNT: usize = 4;
/// A restart without a reason counts as an OOM kill if usage reached this share of the limit.
const OOM_MEMORY_SHARE_MIN: f64 = 0.95;
/// This many restarts within `CRASH_LOOP_WINDOW_MS` are a crash loop.
const CRASH_LOOP_RESTARTS_MIN: usize = 3;
const CRASH_LOOP_WINDOW_MS: i64 = 900_000;
/// A container that has used CPU in every report for this long does not rest between jobs.
const BUSY_MIN_MS: i64 = 5 * 60_000;
/// Even a server without clients uses more, for its timers and probes.
const STALLED_CORES_MAX: f64 = 1e-6;

/// State of a container. Metrics of the whole pod are stored under an empty container name.
#[derive(Clone, Debug, Default)]
pub(super) struct Container {
    pub memory: LatestGaugeValue,
    pub memory_free: LatestGaugeValue,
    pub memory_limit: LatestGaugeValue,
    pub memory_request: LatestGaugeValue,
    pub cpu: LatestGaugeValue,
    pub cpu_throttled: LatestGaugeValue,
    pub cpu_limit: LatestGaugeValue,
    pub cpu_request: LatestGaugeValue,
    pub restarts: LatestGaugeValue,
    /// 1 while the container is in `CrashLoopBackOff`.
    pub looping: LatestGaugeValue,
    pub disk_free: LatestGaugeValue,
    pub disk_size: LatestGaugeValue,
    pub disk_use: LatestGaugeValue,
    /// Start time of the CPU time counter, and thus of the container.
    pub started: Option<Timestamp>,
    busy_since: Option<Timestamp>,
    /// Since when it has used no CPU, if it was always busy before.
    pub stalled_since: Option<Timestamp>,
    shares: VecDeque<f64>,
    restarted: VecDeque<Timestamp>,
}

impl Container {
    /// Returns the reported memory limit, or else the sum of used and available memory.
    pub(super) fn memory_limit_bytes(&self) -> Option<f64> {
        self.memory_limit
            .value()
            .or_else(|| Some(self.memory.value()? + self.memory_free.value()?))
    }

    pub(super) fn memory_share(&self, now: Timestamp, stale_ms: i64) -> Option<UsageShare> {
        UsageShare::from_usage_and_limit(&self.memory, self.memory_limit_bytes(), now, stale_ms)
    }

    pub(super) fn cpu_share(&self, now: Timestamp, stale_ms: i64) -> Option<UsageShare> {
        UsageShare::from_usage_and_limit(&self.cpu, self.cpu_limit.value(), now, stale_ms)
    }

    pub(super) fn record_cpu(&mut self, at: Timestamp, cores: f64) {
        if !self.cpu.set(at, cores) {
            return;
        }
        if cores > STALLED_CORES_MAX {
            self.busy_since.get_or_insert(at);
            self.stalled_since = None;
        } else if (self.busy_since.take()).is_some_and(|since| at.since_ms(since) >= BUSY_MIN_MS) {
            // A rate spans a few reports, so the stall began before it shows.
            let every_ms = self.cpu.reporting_interval().last_interval_ms();
            self.stalled_since = Some(at.plus_ms(every_ms.saturating_mul(-2)));
        }
    }

    /// Records the current memory usage as a share of the limit.
    pub(super) fn record_memory_share(&mut self) {
        let share = self
            .memory
            .value()
            .zip(self.memory_limit_bytes())
            .filter(|(_, limit)| *limit > 0.0)
            .map(|(used, limit)| used / limit);
        if self.shares.len() >= OOM_CHECK_MEMORY_SAMPLE_COUNT {
            self.shares.pop_front();
        }
        self.shares.extend(share);
    }

    /// Records a restart. Returns true if memory was nearly full, which may be the only sign of an
    /// OOM kill.
    pub(super) fn record_restart(&mut self, at: Timestamp) -> bool {
        if self.restarted.len() >= CRASH_LOOP_RESTARTS_MIN {
            self.restarted.pop_front();
        }
        self.restarted.push_back(at);
        let was_full = self
            .shares
            .iter()
            .any(|share| *share >= OOM_MEMORY_SHARE_MIN);
        self.shares.clear();
        was_full
    }

    /// Returns true if the container is in a crash loop.
    pub(super) fn is_crash_looping(&self, at: Timestamp) -> bool {
        self.restarted.len() >= CRASH_LOOP_RESTARTS_MIN
            && self
                .restarted
                .front()
                .is_some_and(|first| at.since_ms(*first) <= CRASH_LOOP_WINDOW_MS)
    }

    pub(super) fn restarted_at(&self) -> Option<Timestamp> {
        self.restarted.back().copied()
    }
}
