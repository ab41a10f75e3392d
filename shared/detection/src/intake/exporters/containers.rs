//! Converts the container metrics of kube-state-metrics and cAdvisor.

use super::expiring_map::ExpiringMap;
use super::sample::{Sample, packed_attributes};
use picket_core::keys::key_of;
use picket_core::signal::{MetricPoint, MetricValue, Signal};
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

/// What the labels of a container's series say.
#[derive(Clone, Debug)]
pub(super) struct ContainerSeries {
    kind: ContainerSeriesKind,
    /// Key of the namespace, the pod and the container.
    container: u64,
    is_about_oom_kill: bool,
    /// The point that each sample becomes, with another time and value.
    point: Box<Signal>,
}

impl ContainerSeries {
    /// Returns `None` if the series says nothing about one container that Picket uses.
    pub fn read(sample: &Sample<'_>, kind: ContainerSeriesKind) -> Option<Self> {
        use ContainerSeriesKind as K;
        // cAdvisor also exports series for whole pods, which have no container name, and for the
        // container that holds a pod's network.
        let pod = sample.object_label("pod")?;
        let container = sample
            .object_label("container")
            .filter(|name| *name != "POD")?;
        let namespace = sample.object_label("namespace").unwrap_or_default();
        let (name, unit) = match kind {
            K::Restarts | K::Ended => ("k8s.container.restarts", "{restart}"),
            K::Waits | K::Ready => ("k8s.container.ready", ""),
            K::Amount(memory, cpu) => match sample.label("resource")? {
                "memory" => (memory, "By"),
                "cpu" => (cpu, "{cpu}"),
                _ => return None,
            },
            K::Memory => ("container.memory.working_set", "By"),
            K::Periods | K::ThrottledPeriods => ("container.cpu.throttled", "1"),
            // Some kubelets also export a series for each core.
            K::CpuTime if sample.label("cpu").is_some_and(|cpu| cpu != "total") => return None,
            K::CpuTime => ("container.cpu.usage", "{cpu}"),
        };
        let waiting_reason = match kind {
            K::Waits => Some(sample.label("reason")?),
            _ => None,
        };
        let mut resource = sample.resource(namespace, Some(pod));
        resource.node = sample.label("node").map(str::to_owned);
        resource.attributes = packed_attributes(&[
            ("k8s.container.name", Some(container)),
            ("k8s.container.status.waiting_reason", waiting_reason),
        ]);
        Some(Self {
            kind,
            container: key_of((namespace, pod, container)),
            is_about_oom_kill: sample.label("reason") == Some(OOM_KILLED),
            point: Box::new(Signal::Metric(sample.gauge(resource, name, unit, 0.0))),
        })
    }

    fn point(&mut self, at: Timestamp, value: f64) -> &Signal {
        if let Signal::Metric(point) = &mut *self.point {
            (point.at, point.value) = (at, MetricValue::Gauge { value });
        }
        &self.point
    }
}

#[derive(Clone, Debug, Default)]
struct Container {
    restarts: Option<f64>,
    /// The latest restart count, which is not emitted until the termination reason arrives.
    unexplained: Option<Box<MetricPoint>>,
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
pub(super) struct ContainerMetricConverter(ExpiringMap<Container>);

impl ContainerMetricConverter {
    pub fn is_full(&self) -> bool {
        self.0.is_full()
    }

    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.0.remove_older_than(oldest);
    }

    pub fn convert(
        &mut self,
        sample: &Sample<'_>,
        series: &mut ContainerSeries,
        each: &mut dyn FnMut(&Signal),
    ) {
        if let Some(value) = self.value(sample, series, each) {
            each(series.point(sample.at, value));
        }
    }

    /// Returns the value of the sample's own point, if it has one. Passes a restart that has waited
    /// for this sample to `each`.
    fn value(
        &mut self,
        sample: &Sample<'_>,
        series: &mut ContainerSeries,
        each: &mut dyn FnMut(&Signal),
    ) -> Option<f64> {
        use ContainerSeriesKind as K;
        let (key, at, is_set) = (series.container, sample.at, sample.value > 0.0);
        match series.kind {
            K::Restarts => self.0.touch(key, at)?.record_restarts(sample, series, each),
            K::Ended if is_set => {
                let known = self.0.touch(key, at)?;
                known.ended = Some((at, series.is_about_oom_kill));
                each(&known.take_restart_with_reason()?);
                None
            }
            K::Ended => None,
            K::Waits => is_set.then_some(0.0),
            // A value of 0 is ignored. A container that is not ready may be waiting after a crash,
            // which `Waits` reports with the reason. A second point without the reason would
            // contradict it.
            K::Ready => is_set.then_some(1.0),
            K::Amount(..) | K::Memory => Some(sample.value),
            K::Periods => self.0.touch(key, at)?.throttled_share(true, sample),
            K::ThrottledPeriods => self.0.touch(key, at)?.throttled_share(false, sample),
            K::CpuTime => self.0.touch(key, at)?.cpu_usage(sample),
        }
    }
}

impl Container {
    /// Returns the average number of cores used since the previous sample.
    fn cpu_usage(&mut self, sample: &Sample<'_>) -> Option<f64> {
        if self.cpu.is_some_and(|(at, _)| at >= sample.at) {
            return None;
        }
        let (before_at, before) = self.cpu.replace((sample.at, sample.value))?;
        let (used_s, after_ms) = (sample.value - before, sample.at.since_ms(before_at));
        // The counter falls when the container restarts. The CPU time used before the restart is
        // then unknown.
        let is_rate = used_s >= 0.0 && after_ms <= CPU_SAMPLE_GAP_MAX_MS;
        is_rate.then(|| used_s / (after_ms as f64 / 1_000.0))
    }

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
    /// Returns the count if it has not risen.
    fn record_restarts(
        &mut self,
        sample: &Sample<'_>,
        series: &mut ContainerSeries,
        each: &mut dyn FnMut(&Signal),
    ) -> Option<f64> {
        if let Some(point) = self.unexplained.take() {
            each(&Signal::Metric(*point));
        }
        let before = self.restarts.replace(sample.value);
        if !before.is_some_and(|before| sample.value > before) {
            return Some(sample.value);
        }
        if let Signal::Metric(point) = series.point(sample.at, sample.value) {
            self.unexplained = Some(Box::new(point.clone()));
        }
        each(&self.take_restart_with_reason()?);
        None
    }

    fn take_restart_with_reason(&mut self) -> Option<Signal> {
        let (ended_at, out_of_memory) = self.ended?;
        let mut point = self.unexplained.take_if(|point| point.at <= ended_at)?;
        if out_of_memory {
            point.resource.attributes.insert(
                "k8s.container.status.last_terminated_reason".to_owned(),
                OOM_KILLED.to_owned(),
            );
        }
        Some(Signal::Metric(*point))
    }
}
