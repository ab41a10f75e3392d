//! Maps the metric names, units and attributes of all supported telemetry sources to a short list
//! of quantities ([`Measure`]).
//!
//! Later steps of detection use only these quantities. The names come from the sources'
//! documentation and from recordings.

mod calls;
mod containers;
mod levels;
mod peers;
mod pools;
mod queues;
mod runtimes;
mod spans;
mod stores;
mod workloads;

pub use calls::{CallMetric, CallMetricSource, CallSide};
pub(crate) use calls::{has_status, refusal, sent_calls, service_graph_endpoints};
pub use levels::is_error_log;
pub use peers::Peer;
pub(crate) use peers::probed_host;
pub(crate) use queues::{QueueReading, REDIS_LENGTH, REDIS_SIGN_OF_LIFE, read_queue};
pub(crate) use spans::{SpanCall, span_call};
pub(crate) use stores::{STORE_SERIES, StoreFact, read_store};

use picket_core::signal::{MetricPoint, MetricValue, SharedAttributes};

/// How fast an objective's error budget is spent, whichever tool reports it.
pub(crate) const BURN_RATE_METRIC: &str = "slo.burn_rate";

/// The quantity that a metric point measures, whatever name its sender uses for it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Measure {
    /// CPU that a container uses, in cores.
    CpuUse,
    /// CPU time that a container has used since it started, in seconds.
    CpuTime,
    /// Share of the scheduler's periods in which a container's CPU limit throttled it.
    CpuThrottled,
    /// CPU that a container may use, in cores.
    CpuLimit,
    /// CPU that is reserved for a container, in cores.
    CpuRequest,
    /// Working set of a container, in bytes.
    MemoryUse,
    /// Memory remaining below a container's limit, in bytes.
    MemoryFree,
    /// Memory that a container may use, in bytes.
    MemoryLimit,
    /// Memory that is reserved for a container, in bytes.
    MemoryRequest,
    /// Number of restarts of a container.
    Restarts,
    /// Whether a container is ready to serve requests.
    Ready,
    /// Free space on the disk that a container writes to, in bytes.
    DiskFree,
    /// Size of the disk that a container writes to, in bytes.
    DiskSize,
    /// Disk space that a container uses, in bytes.
    DiskUse,
    /// Free space on a volume, in bytes.
    VolumeFree,
    /// Size of a volume, in bytes.
    VolumeSize,
    /// Pods that a workload should have.
    ReplicasDesired,
    /// Number of a workload's pods that are available to serve requests.
    ReplicasAvailable,
    /// Time until a certificate expires, in seconds.
    CertificateLeft,
    /// Connections of a pool in use.
    PoolUse,
    /// Connections that a pool may have.
    PoolLimit,
    /// Requests that wait for a connection.
    PoolWaiting,
    /// Messages that wait to be processed.
    QueueLength,
    /// Memory that a language's runtime uses, in bytes.
    RuntimeMemory,
    /// The size to which one pool of a managed heap can grow, in bytes.
    HeapLimit,
    /// Time for which a language runtime paused the program, in seconds.
    RuntimePause,
    /// Share of the time that a runtime is busy.
    RuntimeBusy,
    /// Requests being served.
    RequestsActive,
    /// Number of clients that are connected to a database.
    StoreClients,
    /// Memory that a database uses, in bytes.
    StoreMemory,
    /// Burn rate of an error budget, as a multiple of the rate that the objective allows.
    BurnRate,
}

impl Measure {
    /// Returns true if this quantity adds detail to an incident but does not indicate a fault by
    /// itself.
    #[must_use]
    pub const fn is_supporting_detail(self) -> bool {
        matches!(
            self,
            Self::PoolWaiting
                | Self::QueueLength
                | Self::RuntimeMemory
                | Self::RuntimePause
                | Self::RuntimeBusy
                | Self::RequestsActive
                | Self::StoreClients
                | Self::StoreMemory
        )
    }
}

/// The value of a recognised metric, converted to the standard unit of its quantity.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct RecognisedMetricValue<'a> {
    pub measure: Measure,
    /// For a counter, the total since its start.
    pub value: f64,
    /// The volume, certificate, pool or queue.
    pub object: Option<&'a str>,
    /// True if the value describes the whole pod instead of one container.
    pub whole_pod: bool,
}

/// The interpretation of a metric point.
#[derive(Clone, Debug, PartialEq)]
pub enum MetricMeaning<'a> {
    /// Calls that were served or sent.
    Calls(CallMetric<'a>),
    /// The value of a known quantity, such as memory use.
    Reading(RecognisedMetricValue<'a>),
    /// The metric is ignored, because another one from the same sender provides better information.
    Redundant,
    /// The metric is not recognised.
    Unknown,
}

/// Interprets a metric point.
#[must_use]
pub fn interpret_metric(point: &MetricPoint) -> MetricMeaning<'_> {
    if let Some(calls) = calls::parse_call_metric(point) {
        return MetricMeaning::Calls(calls);
    }
    let found = containers::map_to_measure(point)
        .or_else(|| workloads::map_to_measure(point))
        .or_else(|| pools::map_to_measure(point))
        .or_else(|| queues::map_to_measure(point))
        .or_else(|| stores::map_to_measure(point))
        .or_else(|| runtimes::map_to_measure(point));
    match found {
        None => MetricMeaning::Unknown,
        Some(MetricMapping::Redundant) => MetricMeaning::Redundant,
        Some(MetricMapping::Measure(measure, object)) => {
            let value = match point.value {
                MetricValue::Gauge { value } | MetricValue::Sum { value, .. } => value,
                MetricValue::Histogram { sum, .. } => sum,
            };
            let value = value * unit_factor(&point.unit, measure);
            MetricMeaning::Reading(RecognisedMetricValue {
                measure,
                value,
                object,
                whole_pod: point.name.starts_with("k8s.pod."),
            })
        }
    }
}

enum MetricMapping<'a> {
    Measure(Measure, Option<&'a str>),
    Redundant,
}

impl MetricMapping<'_> {
    const fn without_object(measure: Measure) -> Option<Self> {
        Some(Self::Measure(measure, None))
    }
}

/// Returns the values of several attributes, which it finds in one pass.
#[inline]
pub(crate) fn values_of<'a, const N: usize>(
    attributes: &'a SharedAttributes,
    keys: [&str; N],
) -> [Option<&'a str>; N] {
    let mut values = [None; N];
    for (key, value) in attributes.pairs() {
        if let Some(place) = keys.iter().position(|wanted| *wanted == key) {
            values[place] = Some(value);
        }
    }
    values
}

/// An attribute of the point, or else of its resource.
fn first_attribute<'a>(point: &'a MetricPoint, keys: &[&str]) -> Option<&'a str> {
    let of = |key: &&str| {
        point
            .attributes
            .value(key)
            .or_else(|| point.resource.attributes.value(key))
    };
    keys.iter().find_map(of).filter(|text| !text.is_empty())
}

/// Returns the factor that converts `unit` to the standard unit of `measure`.
fn unit_factor(unit: &str, measure: Measure) -> f64 {
    let is_time = matches!(
        measure,
        Measure::CpuTime | Measure::CertificateLeft | Measure::RuntimePause
    );
    match unit {
        "ms" if is_time => 1e-3,
        "us" if is_time => 1e-6,
        "ns" if is_time => 1e-9,
        "KiBy" => 1_024.0,
        "MBy" => 1e6,
        "MiBy" => 1_048_576.0,
        _ => 1.0,
    }
}
