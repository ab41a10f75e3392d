//! Generates telemetry as the Collector and SDKs send it by default, or as Prometheus scrapes it
//! from exporters. Names, units, attributes and intervals match recordings of real emitters. Data
//! that the recordings lack is not sent, except by the demo's setup in `five_seconds`.

mod batch;
mod containers;
mod cpu_time;
mod events;
mod exporters;
mod falco;
mod five_seconds;
mod history;
mod k8sattributes;
mod logs;
mod measured;
mod objects;
mod points;
mod programs;
mod runtime;
mod sampling;
mod spans;
mod visible;

pub(crate) use batch::ExportState;
pub use batch::Telemetry;
pub(crate) use history::IDLE_HISTORY_MS;

use crate::cluster::SimCluster;
use crate::cluster::pod::Pod;
use crate::parameters::SimParameters;
use crate::scenario::Scenario;
use crate::store::hash_text;
use cpu_time::CpuTimes;
pub use exporters::ScrapedSample;
use measured::PodMeasurements;
use std::fmt;

/// Interval at which the Collector sends batches, in seconds. All other intervals are multiples of
/// it.
const BATCH_INTERVAL_S: i64 = 5;
/// Number of traces in one batch after head sampling.
pub(crate) const TRACES_PER_BATCH: usize = 24;

/// A monitoring setup: which components send the telemetry of a cluster, and how often.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum MonitoringSetup {
    /// Default settings: SDKs every 60 s, `kubeletstats` every 20 s, `k8s_cluster` every 10 s, and
    /// the `k8sattributes` processor.
    Every60s,
    /// Same as `Every60s`, but without the `k8sattributes` processor.
    Every60sUnmarked,
    /// The SDKs and the Collector's receivers all report every 10 s.
    Every10s,
    /// Each application's SDK exports every 10, 30 or 60 s.
    Mixed,
    /// A Prometheus with kube-state-metrics, cAdvisor and node-exporter, and no SDKs. It scrapes
    /// every 30 s.
    Exporters,
    /// No telemetry. Only the cluster's API is available.
    ApiOnly,
}

/// The intervals at which the SDKs and the Collector's receivers report, in seconds.
struct ExportIntervals {
    /// The export intervals of the SDKs. Each application uses one of them.
    programs: &'static [i64],
    containers: i64,
    objects: i64,
}

impl MonitoringSetup {
    pub const ALL: [Self; 6] = [
        Self::Every60s,
        Self::Every60sUnmarked,
        Self::Every10s,
        Self::Mixed,
        Self::Exporters,
        Self::ApiOnly,
    ];

    /// Returns the name used on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Every60s => "60s",
            Self::Every60sUnmarked => "60s-without-k8sattributes",
            Self::Every10s => "10s",
            Self::Mixed => "mixed",
            Self::Exporters => "exporters",
            Self::ApiOnly => "api-only",
        }
    }

    /// Returns the reporting intervals, or `None` if this setup does not use OpenTelemetry.
    const fn intervals(self) -> Option<ExportIntervals> {
        match self {
            Self::Every60s | Self::Every60sUnmarked => Some(ExportIntervals {
                programs: &[60],
                containers: 20,
                objects: 10,
            }),
            Self::Every10s => Some(ExportIntervals {
                programs: &[10],
                containers: 10,
                objects: 10,
            }),
            Self::Mixed => Some(ExportIntervals {
                programs: &[10, 30, 60],
                containers: 20,
                objects: 10,
            }),
            Self::Exporters | Self::ApiOnly => None,
        }
    }

    /// Returns true if the Collector adds the pod and workload to each signal.
    const fn has_k8sattributes(self) -> bool {
        !matches!(self, Self::Every60sUnmarked)
    }

    /// Returns the simulator's parameters for this monitoring setup. Faults last at least ten
    /// minutes, and operators respond more slowly than in the demo.
    #[must_use]
    pub fn parameters(self, scenario: Scenario) -> SimParameters {
        SimParameters {
            emitter: Some(self),
            pace: REALISTIC_TELEMETRY_FAULT_SLOWDOWN,
            warm_after_s: 30,
            crash_back_off_s: (10.0, 300.0),
            person_after_page_s: (600.0, 900.0),
            ..scenario.parameters()
        }
    }
}

/// Factor by which faults develop more slowly in runs with `--emitter` than in the demo, where the
/// shortest faults last just over a minute.
pub const REALISTIC_TELEMETRY_FAULT_SLOWDOWN: f64 = 10.0;

impl fmt::Display for MonitoringSetup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl std::str::FromStr for MonitoringSetup {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let known = || Self::ALL.map(Self::as_str).join(", ");
        Self::ALL
            .into_iter()
            .find(|emitter| emitter.as_str() == text)
            .ok_or_else(|| format!("unknown emitter `{text}`; expected one of: {}", known()))
    }
}

/// Returns true if a sender with this interval exports at this second. Each sender has its own
/// offset.
fn is_due(sender: &str, interval_s: i64, second: i64) -> bool {
    let phase = (hash_text(sender) % (interval_s / BATCH_INTERVAL_S).unsigned_abs()) as i64
        * BATCH_INTERVAL_S;
    second % interval_s == phase
}

impl SimCluster {
    /// Returns true if the Collector's next batch is due.
    #[must_use]
    pub fn telemetry_is_due(&self) -> bool {
        let interval_s = match self.parameters.emitter {
            Some(MonitoringSetup::ApiOnly) => return false,
            Some(_) => BATCH_INTERVAL_S,
            None => self.parameters.metric_interval_s,
        };
        self.now
            .since_ms(self.exported.until.unwrap_or(self.started_at))
            >= interval_s * 1000
    }

    /// Returns the telemetry since the last call. Call this whenever it is due, because gauges
    /// contain the current values.
    pub fn export_telemetry(&mut self) -> Telemetry {
        let emitter = self.parameters.emitter;
        let since = self.exported.until.unwrap_or(self.started_at);
        let lines = std::mem::take(&mut self.log_lines);
        let failed: Vec<f64> = self
            .services
            .iter_mut()
            .map(|service| std::mem::take(&mut service.failed_requests))
            .collect();
        let mut telemetry = Telemetry::default();
        let (requests, intervals, second) = if let Some(emitter) = emitter {
            let mut requests = self.sample_traces(since, TRACES_PER_BATCH);
            self.trace_small_services(since, &mut requests);
            let second = self.now.since_ms(self.started_at) / 1000;
            (requests, emitter.intervals(), second)
        } else {
            let requests = self.sample_traces(since, self.parameters.traces_per_interval);
            telemetry.falco = self.export_falco();
            // Every sender is due at second 0, so it reports in each batch, whatever the interval.
            (requests, Some(five_seconds::INTERVALS), 0)
        };
        let events = self.events_from_log_lines(&lines);
        let mut cpu_times = std::mem::take(&mut self.exported.cpu_times);
        let pods = self.measured_pods();
        cpu_times.accumulate(&pods);
        let sender = BatchBuilder::new(self, &pods, &cpu_times);
        if let Some(intervals) = intervals {
            let metrics = &mut telemetry.metrics.resource_metrics;
            if sender.is_five_seconds && self.exported.until.is_none() {
                sender.add_history(metrics);
            }
            sender.add_kubelet_metrics(&intervals, second, metrics);
            if second % intervals.objects == 0 {
                sender.add_object_metrics(metrics);
            }
            sender.add_sdk_metrics(&intervals, second, metrics);
            telemetry.traces.resource_spans = sender.resource_spans(requests);
            telemetry.logs.resource_logs = sender.log_records(&failed, second);
            telemetry
                .logs
                .resource_logs
                .extend(sender.event_records(events));
        }
        if sender.is_five_seconds {
            five_seconds::drop_unread_data(&mut telemetry);
            self.add_optional_metrics(since, &mut telemetry.metrics.resource_metrics);
        } else if emitter == Some(MonitoringSetup::Exporters) {
            telemetry.samples = sender.scrape_due_targets(second);
        }
        for service in &mut self.services {
            service.flow_bytes.clear();
        }
        self.exported.cpu_times = cpu_times;
        self.exported.until = Some(self.now);
        telemetry
    }
}

/// The data from which one batch is created.
struct BatchBuilder<'a> {
    cluster: &'a SimCluster,
    pods: &'a [PodMeasurements<'a>],
    cpu_times: &'a CpuTimes,
    /// True if the Collector has a `k8sattributes` processor.
    k8sattributes: bool,
    /// True for the demo's setup, which the module `five_seconds` describes.
    is_five_seconds: bool,
}

impl<'a> BatchBuilder<'a> {
    fn new(
        cluster: &'a SimCluster,
        pods: &'a [PodMeasurements<'a>],
        cpu_times: &'a CpuTimes,
    ) -> Self {
        let emitter = cluster.parameters.emitter;
        Self {
            cluster,
            pods,
            cpu_times,
            k8sattributes: emitter.is_none_or(MonitoringSetup::has_k8sattributes),
            is_five_seconds: emitter.is_none(),
        }
    }

    /// Returns the simulated pod, or `None` for a background pod.
    fn simulated_pod(&self, pod: &PodMeasurements<'_>) -> Option<&'a Pod> {
        pod.place
            .map(|(service, process)| &self.cluster.services[service].pods[process])
    }

    /// Returns the pod with this name.
    fn pod(&self, name: &str) -> Option<&'a PodMeasurements<'a>> {
        self.pods.iter().find(|pod| pod.name == name)
    }
}
