//! Gathers evidence from a service's memory, CPU and connection pools.

use super::{
    DiagnosticSignEvaluator, Observation, is_independent_of_request_metrics, is_local_symptom,
};
use crate::intervals::window_for_container_samples_ms;
use picket_core::anomaly::{DetectorKind, Symptom};
use picket_core::evidence::EvidenceSource;

/// Memory that rises for this long before the first OOM kill indicates a leak. If the limit is
/// merely too low, the container reaches it sooner.
const LEAK_MEMORY_RISE_MIN_MS: i64 = 45_000;
const LEAK_MEMORY_RISE_MIN_REPORTS: i64 = 9;
/// Memory must rise for this long before a forecast counts. A shorter rise may be normal startup.
const FORECAST_MEMORY_RISE_MIN_MS: i64 = 30_000;
const FORECAST_MEMORY_RISE_MIN_REPORTS: i64 = 6;
/// CPU usage counts as near the limit at or above this share of it, and as low below
/// `LOW_CPU_SHARE_OF_LIMIT`.
const HIGH_CPU_SHARE_OF_LIMIT: f64 = 0.8;
const LOW_CPU_SHARE_OF_LIMIT: f64 = 0.6;
/// A CPU limit that throttles this share of the periods slows requests down, however low the
/// average use is. At `CPU_THROTTLED_SHARE_HEAVY`, no burst of an idle program explains it.
pub const CPU_THROTTLED_SHARE: f64 = 0.1;
pub const CPU_THROTTLED_SHARE_HEAVY: f64 = 0.5;
/// The working set counts as at the memory limit at or above this share of it.
const FULL_MEMORY_SHARE_OF_LIMIT: f64 = 0.9;

impl DiagnosticSignEvaluator<'_> {
    pub(super) fn observe_own_resource_problem(&self) -> Observation {
        let name = &self.service.name;
        self.observation_from_optional_anomaly(
            self.anomalies_of(self.service).find(|a| {
                is_local_symptom(a.symptom)
                    && (!is_independent_of_request_metrics(a.symptom)
                        || a.symptom == Symptom::DiskFilling)
            }),
            &format!("{name} has a problem with its own resources"),
            &format!("memory, CPU, pods and connections of {name} are as usual"),
        )
    }

    pub(super) fn observe_memory_forecast(&self) -> Observation {
        let name = &self.service.name;
        let sure = self.memory_rise_duration_ms().is_some_and(|ms| {
            ms >= self.memory_rise_threshold_ms(
                FORECAST_MEMORY_RISE_MIN_MS,
                FORECAST_MEMORY_RISE_MIN_REPORTS,
            )
        });
        let yes = format!("memory of {name} rises towards its limit and does not level off");
        self.observation_from_condition(
            sure,
            EvidenceSource::Anomaly,
            None,
            yes,
            format!("memory of {name} shows no sustained rise towards its limit"),
        )
    }

    pub(super) fn observe_long_memory_rise(&self) -> Observation {
        let name = &self.service.name;
        let ramp = self.memory_rise_duration_ms();
        let seconds = ramp.unwrap_or(0) / 1000;
        let long = ramp.is_some_and(|ms| {
            ms >= self
                .memory_rise_threshold_ms(LEAK_MEMORY_RISE_MIN_MS, LEAK_MEMORY_RISE_MIN_REPORTS)
        });
        self.observation_from_condition(
            long,
            EvidenceSource::Anomaly,
            None,
            format!("memory of {name} rose for {seconds} s"),
            format!("memory of {name} did not rise for long"),
        )
    }

    pub(super) fn observe_short_memory_rise(&self) -> Observation {
        let name = &self.service.name;
        let long_ms =
            self.memory_rise_threshold_ms(LEAK_MEMORY_RISE_MIN_MS, LEAK_MEMORY_RISE_MIN_REPORTS);
        if self
            .readings
            .is_none_or(|r| r.memory_working_set_max_bytes.is_none())
        {
            return self.observation_without_data("the memory");
        }
        let short = self
            .earliest_anomaly_with_symptom(Symptom::OomKilled)
            .is_some()
            && self.memory_rise_duration_ms().is_none_or(|ms| ms < long_ms);
        self.observation_from_condition(
            short,
            EvidenceSource::Anomaly,
            None,
            format!("{name} was killed without a long rise of memory before"),
            format!("{name} was not killed after a short rise of memory"),
        )
    }

    pub(super) fn observe_working_set_at_limit(&self) -> Observation {
        let name = &self.service.name;
        let both = self
            .readings
            .and_then(|r| {
                // A webhook may give the pods another limit than their workload specifies.
                let in_pods = r
                    .memory_limit_in_pods_bytes
                    .filter(|_| r.containers.is_empty());
                r.memory_working_set_max_bytes
                    .zip(in_pods.or(r.memory_limit_bytes))
            })
            .filter(|(_, limit)| *limit > 0.0);
        let Some((used, limit)) = both else {
            return self.observation_without_data("working set and limit");
        };
        let is_full = used >= FULL_MEMORY_SHARE_OF_LIMIT * limit;
        // The API knows that the limit was reached, so the samples have missed the peak.
        let pods = self.readings.and_then(|r| r.pods);
        if !is_full && pods.is_some_and(|pods| pods.current.oom_killed_at.is_some()) {
            return self.observation_without_data("the peak of the working set");
        }
        let figures = format!(
            "{:.0} of {:.0} MiB",
            used / 1_048_576.0,
            limit / 1_048_576.0
        );
        self.observation_from_condition(
            is_full,
            EvidenceSource::Facts,
            None,
            format!("the working set of {name} reaches its limit: {figures}"),
            format!("the working set of {name} stays below its limit: {figures}"),
        )
    }

    pub(super) fn observe_cpu_near_limit(&self) -> Observation {
        let name = &self.service.name;
        if let Some(share) = self.cpu_throttled().filter(|s| *s >= CPU_THROTTLED_SHARE) {
            return self.throttling_observation(true, share);
        }
        let figures = self.cpu_utilization().map_or_else(
            || "above its baseline".to_owned(),
            |u| format!("{:.0} % of its limit", u * 100.0),
        );
        let near = self.cpu_utilization().map_or_else(
            || {
                self.earliest_anomaly_with_symptom(Symptom::CpuHigh)
                    .is_some()
            },
            |u| {
                u >= HIGH_CPU_SHARE_OF_LIMIT
                    || (u >= LOW_CPU_SHARE_OF_LIMIT
                        && self
                            .earliest_anomaly_with_symptom(Symptom::CpuHigh)
                            .is_some())
            },
        );
        self.observation_from_condition(
            near,
            EvidenceSource::Facts,
            None,
            format!("CPU of {name} is near its limit"),
            format!("CPU of {name} is not near its limit"),
        )
        .with_measured_values(&figures)
    }

    pub(super) fn observe_cpu_throttled(&self) -> Observation {
        self.cpu_throttled().map_or_else(
            || self.observation_without_data("CPU throttling"),
            |share| self.throttling_observation(share >= CPU_THROTTLED_SHARE_HEAVY, share),
        )
    }

    fn throttling_observation(&self, is_present: bool, share: f64) -> Observation {
        let (name, percent) = (&self.service.name, share * 100.0);
        let text = format!("the CPU limit throttles {name} {percent:.0} % of the time");
        self.build_observation(is_present, text, EvidenceSource::Facts, None)
    }

    pub(super) fn observe_low_cpu_use(&self) -> Observation {
        let name = &self.service.name;
        let high = self
            .earliest_anomaly_with_symptom(Symptom::CpuHigh)
            .is_some()
            || self
                .cpu_throttled()
                .is_some_and(|share| share >= CPU_THROTTLED_SHARE_HEAVY);
        let modest = match self.cpu_utilization() {
            Some(used) => Some(used < LOW_CPU_SHARE_OF_LIMIT && !high),
            None if high => Some(false),
            None => self
                .earliest_anomaly_with_symptom(Symptom::CpuLow)
                .map(|_| true),
        };
        let Some(modest) = modest else {
            return self.observation_without_data("CPU");
        };
        self.observation_from_condition(
            modest,
            EvidenceSource::Facts,
            None,
            format!("CPU of {name} is well below its limit"),
            format!("CPU of {name} is busy"),
        )
    }

    pub(super) fn observe_requests_waiting(&self) -> Observation {
        let name = &self.service.name;
        if let Some(pool) = self.earliest_anomaly_with_symptom(Symptom::ConnectionsSaturated) {
            self.observation_from_anomaly(pool, format!("requests to {name} wait for a connection"))
        } else {
            self.absent_observation(format!("{name} has connections left"))
        }
    }

    pub(super) fn observe_full_pools_on_one_node(&self) -> Observation {
        let name = &self.service.name;
        let Some((full, all, node)) = self.readings.and_then(|r| r.pools_full.clone()) else {
            return self.observation_without_data("pools by pod");
        };
        let node_name = node.as_deref().unwrap_or("one node");
        self.observation_from_condition(
            node.is_some() && full > 0 && full < all,
            EvidenceSource::Facts,
            None,
            format!(
                "only {full} of {all} pods of {name} are affected, all on {node_name}: \
                         the node may be the cause"
            ),
            format!("the problem of {name} is not limited to the pods of one node"),
        )
    }

    /// Returns how long memory usage rose, until the first OOM kill or until the rise was last
    /// seen. Usage that is high but constant does not count.
    fn memory_rise_duration_ms(&self) -> Option<i64> {
        let rise = self
            .earliest_anomaly_with_symptom(Symptom::MemoryHigh)
            .filter(|a| a.detector == DetectorKind::Forecast)?;
        let until = self
            .earliest_anomaly_with_symptom(Symptom::OomKilled)
            .map_or(rise.last_seen, |kill| kill.onset);
        Some(until.since_ms(rise.onset))
    }

    fn memory_rise_threshold_ms(&self, least_ms: i64, reports: i64) -> i64 {
        window_for_container_samples_ms(least_ms, reports, self.service, self.context)
    }

    fn cpu_throttled(&self) -> Option<f64> {
        self.readings?.cpu_throttled.filter(|v| v.is_finite())
    }

    fn cpu_utilization(&self) -> Option<f64> {
        self.readings
            .and_then(|r| r.cpu_utilization)
            .filter(|v| v.is_finite())
    }
}
