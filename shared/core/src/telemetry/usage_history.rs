//! What the containers of a workload have used over days, in all its present and past pods.

use crate::ids::{ClusterName, ServiceId};
use crate::time::{HOUR_MS, Timestamp};
use crate::topics;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The history of one workload. The observer publishes it on [`WorkloadHistory::topic`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkloadHistory {
    pub workload: ServiceId,
    /// The end of the time that was read.
    pub until: Timestamp,
    /// By name, sidecars included. If cAdvisor names no containers, the only key is
    /// [`crate::advice::WHOLE_POD`].
    pub containers: BTreeMap<String, ContainerHistory>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ContainerHistory {
    /// The hours in which memory was measured, oldest first.
    pub hours: Vec<UsageHour>,
    /// At index `p`, from 0 to 100, the largest `p`th percentile of any one pod, in cores.
    /// Empty if CPU use was never measured.
    pub cpu_percentiles: Vec<f32>,
    /// The most cores that a pod used in its first minutes. `None` if no start was seen.
    pub startup_cpu_cores: Option<f64>,
    /// The OOM kill at the highest limit.
    pub oom_kill: Option<OomKill>,
}

/// One hour of a container. It is stored as an array, because a history has hundreds.
#[derive(Copy, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredHour", into = "StoredHour")]
pub struct UsageHour {
    pub start: Timestamp,
    /// The mean number of pods whose CPU use was measured.
    pub pods: f64,
    /// The mean use of one running pod.
    pub cpu_mean_cores: f64,
    /// The largest working set of any pod.
    pub memory_peak_bytes: f64,
}

#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OomKill {
    /// When it was last reported.
    pub at: Timestamp,
    /// `None` if the container had no memory limit.
    pub limit_bytes: Option<f64>,
}

#[derive(Serialize, Deserialize)]
struct StoredHour(i32, f32, f32, u64);

impl From<UsageHour> for StoredHour {
    fn from(hour: UsageHour) -> Self {
        Self(
            (hour.start.0 / HOUR_MS) as i32,
            hour.pods as f32,
            hour.cpu_mean_cores as f32,
            hour.memory_peak_bytes as u64,
        )
    }
}

impl From<StoredHour> for UsageHour {
    fn from(StoredHour(hour, pods, cores, bytes): StoredHour) -> Self {
        Self {
            start: Timestamp(i64::from(hour) * HOUR_MS),
            pods: pods.into(),
            cpu_mean_cores: cores.into(),
            memory_peak_bytes: bytes as f64,
        }
    }
}

impl WorkloadHistory {
    #[must_use]
    pub fn topic_prefix(cluster: &ClusterName) -> String {
        topics::USAGE.of(cluster).name
    }

    #[must_use]
    pub fn topic(workload: &ServiceId) -> String {
        topics::USAGE.of_service(workload).name
    }
}

impl ContainerHistory {
    /// Returns the largest per-pod percentile in cores. A fraction of a percent is rounded up.
    #[must_use]
    pub fn cpu_percentile(&self, percent: f64) -> Option<f64> {
        let cores = self.cpu_percentiles.get(percent.ceil() as usize)?;
        Some(f64::from(*cores))
    }

    #[must_use]
    pub fn memory_peak_bytes(&self) -> Option<f64> {
        let peaks = self.hours.iter().map(|hour| hour.memory_peak_bytes);
        peaks.reduce(f64::max)
    }
}
