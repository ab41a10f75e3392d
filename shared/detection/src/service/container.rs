//! Tracks the usage, limits and restarts of a container.

use super::latest::{Latest, Share};
use picket_core::time::Timestamp;
use std::collections::VecDeque;

/// Number of memory readings checked for an OOM kill: the last ones before a restart and the first
/// after it.
const READINGS: usize = 4;
/// A restart without a reason counts as an OOM kill if usage reached this share of the limit.
const OOM_SHARE: f64 = 0.95;
/// This many restarts within `LOOP_MS` are a crash loop.
const LOOP_RESTARTS: usize = 3;
const LOOP_MS: i64 = 900_000;

/// State of a container. Metrics of the whole pod are stored under an empty container name.
#[derive(Clone, Debug, Default)]
pub(super) struct Container {
    pub memory: Latest,
    pub memory_free: Latest,
    pub memory_limit: Latest,
    pub memory_request: Latest,
    pub cpu: Latest,
    pub cpu_limit: Latest,
    pub cpu_request: Latest,
    pub restarts: Latest,
    /// 1 while it waits in `CrashLoopBackOff`.
    pub looping: Latest,
    pub disk_free: Latest,
    pub disk_size: Latest,
    pub disk_use: Latest,
    /// Start time of the CPU time counter, and thus of the container.
    pub started: Option<Timestamp>,
    shares: VecDeque<f64>,
    restarted: VecDeque<Timestamp>,
}

impl Container {
    /// Returns the reported memory limit, or else the sum of used and available memory.
    pub(super) fn limit(&self) -> Option<f64> {
        self.memory_limit
            .value()
            .or_else(|| Some(self.memory.value()? + self.memory_free.value()?))
    }

    pub(super) fn memory_share(&self, now: Timestamp, stale_ms: i64) -> Option<Share> {
        Share::of(&self.memory, self.limit(), now, stale_ms)
    }

    pub(super) fn cpu_share(&self, now: Timestamp, stale_ms: i64) -> Option<Share> {
        Share::of(&self.cpu, self.cpu_limit.value(), now, stale_ms)
    }

    /// Records the current memory usage as a share of the limit.
    pub(super) fn note_memory(&mut self) {
        let share = self
            .memory
            .value()
            .zip(self.limit())
            .filter(|(_, limit)| *limit > 0.0)
            .map(|(used, limit)| used / limit);
        if self.shares.len() >= READINGS {
            self.shares.pop_front();
        }
        self.shares.extend(share);
    }

    /// Records a restart. Returns true if memory was nearly full, which may be the only sign of an
    /// OOM kill.
    pub(super) fn restart(&mut self, at: Timestamp) -> bool {
        if self.restarted.len() >= LOOP_RESTARTS {
            self.restarted.pop_front();
        }
        self.restarted.push_back(at);
        let was_full = self.shares.iter().any(|share| *share >= OOM_SHARE);
        self.shares.clear();
        was_full
    }

    /// Returns true if the container is in a crash loop.
    pub(super) fn is_looping(&self, at: Timestamp) -> bool {
        self.restarted.len() >= LOOP_RESTARTS
            && self
                .restarted
                .front()
                .is_some_and(|first| at.since_ms(*first) <= LOOP_MS)
    }

    pub(super) fn restarted_at(&self) -> Option<Timestamp> {
        self.restarted.back().copied()
    }
}
