//! What the cluster's API shows about the pods of a workload.

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The pods of a workload, divided by whether they run its current pod template.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkloadPods {
    pub desired: u32,
    /// Whether the controller still has pods to create or replace.
    pub is_rolling_out: bool,
    pub current: PodGroup,
    pub old: PodGroup,
    /// The longest time that a pod without restarts needed to become ready.
    pub startup_ms: Option<i64>,
    /// When the newest pod was created. The counts do not show that a pod has replaced another.
    pub newest_at: Option<Timestamp>,
}

/// Pods that have neither ended nor are being deleted.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodGroup {
    pub total: u32,
    pub ready: u32,
    /// The most restarts of any one container.
    pub restarts: u32,
    /// When a container last failed, including OOM kills.
    pub crashed_at: Option<Timestamp>,
    pub oom_killed_at: Option<Timestamp>,
    /// How long the container that failed last had been running.
    pub ran_ms: Option<i64>,
    /// When a pod last lost its readiness although its containers went on running, if it has not
    /// regained it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hangs_since: Option<Timestamp>,
}

impl WorkloadPods {
    #[must_use]
    pub const fn ready(&self) -> u32 {
        self.current.ready + self.old.ready
    }

    /// Returns how many pods are missing or not ready.
    #[must_use]
    pub fn lacking(&self) -> u32 {
        let total = self.current.total + self.old.total;
        self.desired.max(total).saturating_sub(self.ready())
    }
}

impl PodGroup {
    /// Returns how long pods must run without a crash before they count as repaired, if no
    /// telemetry shows it: twice as long as they ran before.
    #[must_use]
    pub fn quiet_needed_ms(&self) -> Option<i64> {
        self.ran_ms.map(|ms| ms.saturating_mul(2))
    }

    /// Returns the group of the pods of both groups.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            total: self.total + other.total,
            ready: self.ready + other.ready,
            restarts: self.restarts.max(other.restarts),
            crashed_at: self.crashed_at.max(other.crashed_at),
            oom_killed_at: self.oom_killed_at.max(other.oom_killed_at),
            hangs_since: self.hangs_since.max(other.hangs_since),
            ran_ms: (self.crashed_at, self.ran_ms)
                .max((other.crashed_at, other.ran_ms))
                .1,
        }
    }
}

/// Returns how long a workload may be without a ready pod while one starts, given the time that its
/// pods usually need.
#[must_use]
pub const fn start_grace_ms(usual_start_ms: Option<i64>) -> i64 {
    /// With the strategy `Recreate`, the old pod may first use up Kubernetes' default time to end.
    const TERMINATION_MS: i64 = 30_000;
    /// Applications commonly need up to 90 s.
    const UNKNOWN_START_MS: i64 = 150_000;
    /// A pod that has lost and regained its readiness seems to have started slowly.
    const GRACE_MS_MAX: i64 = 10 * 60_000;
    match usual_start_ms {
        None => UNKNOWN_START_MS,
        Some(ms) if ms < GRACE_MS_MAX / 2 => 2 * ms + TERMINATION_MS,
        Some(_) => GRACE_MS_MAX,
    }
}
