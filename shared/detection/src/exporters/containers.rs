//! Converts the container metrics of kube-state-metrics and cAdvisor.

use super::expiring_map::ExpiringMap;
use super::sample::Sample;
use picket_core::signal::{MetricPoint, Resource};
use picket_core::time::Timestamp;

/// Longest time between two samples, in ms, from which CPU usage is computed. An average over a
/// longer time does not show the current usage.
const CPU_SAMPLE_GAP_MAX_MS: i64 = 400_000;
/// The throttled share is computed from at least this many periods. An idle container runs in few
/// periods, and one throttled period among them means nothing.
const PERIODS_MIN: f64 = 10.0;
const OOM_KILLED: &str = "OOMKilled";

/// Meaning of a container series.
#[derive(Copy, Clone, Debug)]
pub(super) enum ContainerSeriesKind {
    /// Number of restarts.
    Restarts,
    /// Reason of the last termination, in the label `reason`.
    Ended,
    /// Reason why the container is waiting, in the label `reason`.
    Waits,
    /// 1 if the container is ready to serve requests.
    Ready,
    /// Resource limit or request. The fields are the metric names for memory and for CPU.
    Amount(&'static str, &'static str),
    /// Memory in use, in bytes.
    Memory,
    /// CPU time used since the container started, in seconds.
    CpuTime,
    /// Number of the scheduler's periods in which the container ran.
    Periods,
    /// Number of those in which it reached its CPU limit.
    ThrottledPeriods,
}

/// Namespace, pod and container.
type ContainerKey = (String, String, String);

#[derive(Clone, Debug, Default)]
struct Container {
    restarts: Option<f64>,
    /// The latest restart count, which is not emitted until the termination reason arrives.
    unexplained: Option<MetricPoint>,
    /// Time of the last sample with a termination reason, and whether that reason was `OOMKilled`.
    ended: Option<(Timestamp, bool)>,
    cpu: Option<(Timestamp, f64)>,
    /// The latest samples of the throttled periods and of all periods. A scrape delivers them one
    /// after the other.
    periods: [Option<(Timestamp, f64)>; 2],
    /// Their values at the previous scrape.
    periods_before: Option<(f64, f64)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ContainerMetricConverter(ExpiringMap<ContainerKey, Container>);

impl ContainerMetricConverter {
    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.0.remove_older_than(oldest);
    }

    pub fn convert(
        &mut self,
        sample: &Sample<'_>,
        what: ContainerSeriesKind,
        points: &mut Vec<MetricPoint>,
    ) {
        // cAdvisor also exports series for whole pods, which have no container name, and for the
        // container that holds a pod's network.
        let (Some(pod), Some(container)) = (
            sample.object_label("pod"),
            sample
                .object_label("container")
                .filter(|name| *name != "POD"),
        ) else {
            return;
        };
        let namespace = sample.object_label("namespace").unwrap_or_default();
        let mut resource = sample.resource(namespace, Some(pod));
        resource.node = sample.label("node").map(str::to_owned);
        resource
            .attributes
            .insert("k8s.container.name".to_owned(), container.to_owned());
        let key = || (namespace.to_owned(), pod.to_owned(), container.to_owned());
        match what {
            ContainerSeriesKind::Restarts => {
                if let Some(known) = self.0.touch(key(), sample.at) {
                    known.record_restarts(
                        sample.gauge(
                            resource,
                            "k8s.container.restarts",
                            "{restart}",
                            sample.value,
                        ),
                        sample.value,
                        points,
                    );
                }
            }
            ContainerSeriesKind::Ended if sample.value > 0.0 => {
                if let Some(known) = self.0.touch(key(), sample.at) {
                    known.ended = Some((sample.at, sample.label("reason") == Some(OOM_KILLED)));
                    points.extend(known.take_restart_with_reason());
                }
            }
            ContainerSeriesKind::Waits if sample.value > 0.0 => {
                if let Some(reason) = sample.label("reason") {
                    resource.attributes.insert(
                        "k8s.container.status.waiting_reason".to_owned(),
                        reason.to_owned(),
                    );
                    points.push(sample.gauge(resource, "k8s.container.ready", "", 0.0));
                }
            }
            // A value of 0 is ignored. A container that is not ready may be waiting after a crash,
            // which `Waits` reports with the reason. A second point without the reason would
            // contradict it.
            ContainerSeriesKind::Ready if sample.value > 0.0 => {
                points.push(sample.gauge(resource, "k8s.container.ready", "", 1.0))
            }
            ContainerSeriesKind::Ended
            | ContainerSeriesKind::Waits
            | ContainerSeriesKind::Ready => {}
            ContainerSeriesKind::Amount(memory, cpu) => match sample.label("resource") {
                Some("memory") => points.push(sample.gauge(resource, memory, "By", sample.value)),
                Some("cpu") => points.push(sample.gauge(resource, cpu, "{cpu}", sample.value)),
                _ => {}
            },
            ContainerSeriesKind::Memory => points.push(sample.gauge(
                resource,
                "container.memory.working_set",
                "By",
                sample.value,
            )),
            ContainerSeriesKind::Periods | ContainerSeriesKind::ThrottledPeriods => {
                let is_divisor = matches!(what, ContainerSeriesKind::Periods);
                let known = self.0.touch(key(), sample.at);
                if let Some(share) = known.and_then(|c| c.throttled_share(is_divisor, sample)) {
                    points.push(sample.gauge(resource, "container.cpu.throttled", "1", share));
                }
            }
            ContainerSeriesKind::CpuTime => {
                // Some kubelets also export a series for each core.
                if sample.label("cpu").is_none_or(|cpu| cpu == "total") {
                    points.extend(self.cpu_usage_point(sample, key(), resource));
                }
            }
        }
    }

    /// Returns the average number of cores used since the previous sample.
    fn cpu_usage_point(
        &mut self,
        sample: &Sample<'_>,
        key: ContainerKey,
        resource: Resource,
    ) -> Option<MetricPoint> {
        let known = self.0.touch(key, sample.at)?;
        if known.cpu.is_some_and(|(at, _)| at >= sample.at) {
            return None;
        }
        let (before_at, before) = known.cpu.replace((sample.at, sample.value))?;
        let (used_s, after_ms) = (sample.value - before, sample.at.since_ms(before_at));
        // The counter falls when the container restarts. The CPU time used before the restart is
        // then unknown.
        let is_rate = used_s >= 0.0 && after_ms <= CPU_SAMPLE_GAP_MAX_MS;
        is_rate.then(|| {
            sample.gauge(
                resource,
                "container.cpu.usage",
                "{cpu}",
                used_s / (after_ms as f64 / 1_000.0),
            )
        })
    }
}

impl Container {
    /// Returns the share of throttled periods since the previous scrape. The counters fall when the
    /// container restarts.
    fn throttled_share(&mut self, is_divisor: bool, sample: &Sample<'_>) -> Option<f64> {
        let own = &mut self.periods[usize::from(is_divisor)];
        if own.is_some_and(|(at, _)| at >= sample.at) {
            return None;
        }
        *own = Some((sample.at, sample.value));
        let (throttled, all) = self.periods[0].zip(self.periods[1])?;
        let now = (throttled.0 == all.0).then_some((throttled.1, all.1))?;
        let before = self.periods_before.replace(now)?;
        let (throttled, all) = (now.0 - before.0, now.1 - before.1);
        (throttled >= 0.0 && all >= PERIODS_MIN).then(|| throttled / all)
    }

    /// Emits a restart together with its reason, which the same scrape delivers in another series.
    /// If the reason is still missing at the next scrape, the restart is emitted without it.
    fn record_restarts(&mut self, point: MetricPoint, value: f64, points: &mut Vec<MetricPoint>) {
        points.extend(self.unexplained.take());
        let rose = self
            .restarts
            .replace(value)
            .is_some_and(|before| value > before);
        if rose {
            self.unexplained = Some(point);
            points.extend(self.take_restart_with_reason());
        } else {
            points.push(point);
        }
    }

    fn take_restart_with_reason(&mut self) -> Option<MetricPoint> {
        let (ended_at, out_of_memory) = self.ended?;
        let mut point = self.unexplained.take_if(|point| point.at <= ended_at)?;
        if out_of_memory {
            point.resource.attributes.insert(
                "k8s.container.status.last_terminated_reason".to_owned(),
                OOM_KILLED.to_owned(),
            );
        }
        Some(point)
    }
}
