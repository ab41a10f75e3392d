//! Summarises long-term resource usage in bounded memory, for rightsizing.

use picket_core::time::{HOUR_MS, Timestamp};
use serde::{Deserialize, Serialize};

/// Long-term resource usage of one service, used for rightsizing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct UsageSummary {
    /// 95th percentile of a pod's CPU use, in cores (to within 5 %, rounded up).
    pub cpu_p95_cores: Option<f64>,
    /// Highest working set of a pod.
    pub memory_max_bytes: Option<f64>,
    /// CPU request of a pod, in cores.
    pub cpu_request_cores: Option<f64>,
    /// CPU limit of a pod, in cores.
    pub cpu_limit_cores: Option<f64>,
    /// Memory request of a pod.
    pub memory_request_bytes: Option<f64>,
    /// Memory limit of a pod.
    pub memory_limit_bytes: Option<f64>,
    /// Number of pods that currently report both CPU and memory usage.
    pub pods: usize,
    /// Number of windows in which both CPU and memory were read.
    pub points: u64,
    /// Number of distinct hours of the day, up to 24, in which CPU and memory usage were reported.
    pub hours: u32,
    /// Length of the period that the summary covers.
    pub span_ms: i64,
}

const CPU_BUCKET_COUNT: usize = 300;
const SMALLEST_CORES: f64 = 0.000_1;
const BUCKET_GROWTH_FACTOR: f64 = 1.05;

#[derive(Clone, Debug)]
struct HalfWindowUsage {
    first: Timestamp,
    last: Timestamp,
    cpu: Vec<u32>,
    cpu_count: u64,
    memory_max: Option<f64>,
    points: u64,
}

impl HalfWindowUsage {
    fn new(at: Timestamp) -> Self {
        Self {
            first: at,
            last: at,
            cpu: vec![0; CPU_BUCKET_COUNT],
            cpu_count: 0,
            memory_max: None,
            points: 0,
        }
    }
}

/// Long-term CPU and memory usage, stored as two halves of the rightsizing period. The older half
/// is dropped as a whole, which bounds memory and expires old peaks.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageHistory {
    now: Option<HalfWindowUsage>,
    before: Option<HalfWindowUsage>,
    cpu_read: MeasurementCoverage,
    memory_read: MeasurementCoverage,
}

/// When a resource was measured.
#[derive(Copy, Clone, Debug, Default)]
struct MeasurementCoverage {
    /// True if the resource was measured since the last window that was counted.
    lately: bool,
    /// Bit mask of the hours of the day in which the resource was measured.
    hours: u32,
}

impl MeasurementCoverage {
    const fn record(&mut self, at: Timestamp) {
        self.lately = true;
        self.hours |= 1 << at.0.div_euclid(HOUR_MS).rem_euclid(24);
    }
}

impl UsageHistory {
    fn current_half_window(&mut self, at: Timestamp, window_ms: i64) -> &mut HalfWindowUsage {
        if self
            .now
            .as_ref()
            .is_some_and(|g| at.since_ms(g.first) > window_ms / 2)
        {
            self.before = self.now.take();
        }
        let generation = self.now.get_or_insert_with(|| HalfWindowUsage::new(at));
        generation.last = generation.last.max(at);
        generation
    }

    pub fn record_cpu(&mut self, at: Timestamp, cores: f64, window_ms: i64) {
        let generation = self.current_half_window(at, window_ms);
        let bucket = ((cores.max(SMALLEST_CORES) / SMALLEST_CORES).ln() / BUCKET_GROWTH_FACTOR.ln())
            .ceil() as usize;
        generation.cpu[bucket.min(CPU_BUCKET_COUNT - 1)] += 1;
        generation.cpu_count += 1;
        self.cpu_read.record(at);
    }

    pub fn record_memory(&mut self, at: Timestamp, bytes: f64, window_ms: i64) {
        let generation = self.current_half_window(at, window_ms);
        generation.memory_max = Some(generation.memory_max.map_or(bytes, |m| m.max(bytes)));
        self.memory_read.record(at);
    }

    /// Closes a window. The window is counted only if both CPU and memory usage were reported since
    /// the last counted window.
    pub fn close_window(&mut self, at: Timestamp, window_ms: i64) {
        if self.cpu_read.lately && self.memory_read.lately {
            (self.cpu_read.lately, self.memory_read.lately) = (false, false);
            self.current_half_window(at, window_ms).points += 1;
        }
    }

    /// Returns the usage. The caller adds requests and limits.
    pub fn summary(&self) -> Option<UsageSummary> {
        let both: Vec<&HalfWindowUsage> = self.before.iter().chain(&self.now).collect();
        let (first, last) = (both.first()?.first, both.last()?.last);
        let cpu_count: u64 = both.iter().map(|g| g.cpu_count).sum();
        let mut seen = 0;
        let cpu_p95_cores = (cpu_count > 0)
            .then(|| {
                (0..CPU_BUCKET_COUNT).find(|i| {
                    seen += both.iter().map(|g| u64::from(g.cpu[*i])).sum::<u64>();
                    seen as f64 >= 0.95 * cpu_count as f64
                })
            })
            .flatten()
            .map(|bucket| SMALLEST_CORES * BUCKET_GROWTH_FACTOR.powi(bucket as i32));
        Some(UsageSummary {
            cpu_p95_cores,
            memory_max_bytes: both.iter().filter_map(|g| g.memory_max).reduce(f64::max),
            points: both.iter().map(|g| g.points).sum(),
            hours: (self.cpu_read.hours & self.memory_read.hours).count_ones(),
            span_ms: last.since_ms(first),
            ..UsageSummary::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_is_upper_bound_and_drops_old_peaks() {
        let mut long = UsageHistory::default();
        for i in 0..1_000 {
            let at = Timestamp(i * 5_000);
            long.record_cpu(at, 0.2 + f64::from((i % 100) as u32) * 0.001, 86_400_000);
            long.record_memory(at, 1e8 + i as f64, 86_400_000);
            long.close_window(at, 86_400_000);
        }
        let summary = long.summary().unwrap();
        let p95 = summary.cpu_p95_cores.unwrap();
        assert!((0.294..0.294 * 1.06).contains(&p95), "{p95}");
        assert_eq!(
            (summary.memory_max_bytes, summary.points, summary.hours),
            (Some(1e8 + 999.0), 1_000, 2)
        );
        for i in 0..3 {
            long.record_memory(Timestamp(100_000_000 + i * 50_000_000), 5.0, 86_400_000);
        }
        assert_eq!(long.summary().unwrap().memory_max_bytes, Some(5.0));
    }

    #[test]
    fn window_without_cpu_or_memory_is_not_counted() {
        let mut long = UsageHistory::default();
        for i in 0..100 {
            let at = Timestamp(i * 1_800_000);
            long.record_cpu(at, 0.2, 86_400_000);
            if i % 10 == 0 {
                long.record_memory(at, 1e8, 86_400_000);
            }
            long.close_window(at, 86_400_000);
        }
        let summary = long.summary().unwrap();
        assert_eq!(
            (summary.points, summary.hours),
            (5, 10),
            "only windows and hours with both CPU and memory usage must count"
        );
    }
}
