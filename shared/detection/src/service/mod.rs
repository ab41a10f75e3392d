//! The detector's state for one service: its pods, current aggregation window, series and
//! conditions.

mod alerts;
mod arrival;
mod calls;
mod clues;
mod conditions;
mod container;
mod controllers;
mod declared;
mod errors;
mod gauges;
mod harm;
mod idle;
mod latest;
mod learned;
mod observe;
mod pod;
mod readings;
mod recovery;
mod replicas;
mod requests;
mod rollouts;
pub(crate) mod security;
mod span_series;
mod store;
mod tallies;
mod unanswered;
mod undone;
mod window;
mod workload;

pub(crate) use arrival::{TelemetryTiming, median};
pub use clues::PodUsage;
pub(crate) use errors::classify_error;
pub(crate) use gauges::HighestNoveltyScores;
pub(crate) use undone::WorkNearby;

use crate::detector::limits::Limit;
use crate::intake::cadence::ReportingInterval;
use crate::intake::processes::PerProcessCounters;
use crate::methods::idleness::IdleTracker;
use crate::methods::joint::MultivariateDetector;
use crate::methods::series::Series;
use crate::methods::suppress::BreachCounter;
use crate::methods::use_summary::UsageHistory;
use crate::settings::DetectionSettings;
use calls::CallAggregator;
use latest::LatestGaugeValue;
use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use pod::Pod;
use requests::TracedCalls;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Bound on unknown gauges and on kinds of events per service.
const OBJECTS_PER_SERVICE_MAX: usize = 100;
/// A pod is removed after this long without a report.
const POD_EXPIRY_MS: i64 = 600_000;

#[derive(Clone, Debug, Default)]
struct Volume {
    capacity: LatestGaugeValue,
    available: VecDeque<(Timestamp, f64)>,
    cadence: ReportingInterval,
}

/// Recent occurrences of an event such as a restart. They are reported as an anomaly for `hold_ms`.
#[derive(Clone, Debug)]
struct RecentEvent {
    first: Timestamp,
    last: Timestamp,
    count: u64,
    pod: Option<String>,
    series: String,
    hold_ms: i64,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SeriesKey<'a> {
    Latency,
    Errors,
    Rate,
    /// The field is the container name. It is empty if the pods have only one container.
    Cpu(&'a str),
    Memory(&'a str),
    ErrorLogs,
    PeerLatency(&'a str),
    PeerErrors(&'a str),
}

/// A detected anomaly whose peer name has not been resolved yet.
#[derive(Clone, Debug)]
pub(crate) struct DetectedAnomaly {
    pub anomaly: Anomaly,
    pub peer_name: Option<String>,
}

/// The state of one service.
#[derive(Clone, Debug)]
pub(crate) struct ServiceState {
    id: ServiceId,
    arrival: TelemetryTiming,
    last_seen: Timestamp,
    /// Reporting interval of its metrics.
    cadence: ReportingInterval,
    /// Interval at which one process reports the requests that it serves.
    requests_every_ms: Option<i64>,
    pods: BTreeMap<String, Pod>,
    /// No pod was last seen before this time. It saves a search for every report beyond the limit.
    pods_seen_since: Option<Timestamp>,
    /// Name of the main container, as opposed to its sidecars.
    main: String,
    served: CallAggregator,
    /// The requests that an ingress has reported since the detector last took this count.
    pub forwarded: f64,
    pub failures: unanswered::FailureReports,
    /// Outgoing calls, by the name of the callee.
    sent: BTreeMap<String, CallAggregator>,
    traced: TracedCalls,
    tallies: tallies::Tallies,
    store: store::StoreWatch,
    undone: undone::UndoneWork,
    errors: errors::ErrorPatterns,
    /// Shortest interval of the rates that arrived since the rate series was last updated.
    pending_rate_interval_ms: Option<i64>,
    /// Time of the newest measurement in each CPU and memory series.
    read: BTreeMap<String, Timestamp>,
    desired: LatestGaugeValue,
    available: LatestGaugeValue,
    shortage: replicas::ReplicaShortage,
    workload: workload::WorkloadState,
    volumes: BTreeMap<String, Volume>,
    certificates: BTreeMap<String, (Timestamp, f64)>,
    /// Latest burn rate of each objective's error budget.
    burn_rates: BTreeMap<String, LatestGaugeValue>,
    /// Since when the highest has been above the fast rate, and above the slow one.
    burning_since: [Option<Timestamp>; 2],
    recent_burn_rate: f64,
    error_logs: u64,
    recent_events: BTreeMap<(Symptom, Option<String>), RecentEvent>,
    findings: security::SecurityFindings,
    series: BTreeMap<String, Series>,
    /// Series from spans, by the name of the series that metrics give for the same calls.
    span_series: BTreeMap<String, Series>,
    /// Whether it had harm when the last window closed.
    is_in_incident: bool,
    /// Anomalies of an earlier detector whose series have no points here yet.
    inherited: Vec<Anomaly>,
    gauges: BTreeMap<String, gauges::UnrecognisedGauge>,
    /// Counters of the time for which language runtimes paused the program, by series.
    pauses: BTreeMap<String, PerProcessCounters>,
    /// For each condition: the number of consecutive windows in which it was met, the time of the
    /// last evaluated measurement, and the kind of detector that last found it met.
    gates: BTreeMap<(Symptom, Option<String>), (BreachCounter, Timestamp, DetectorKind)>,
    joint: MultivariateDetector,
    long: UsageHistory,
    requests: IdleTracker,
    version: Option<String>,
    /// Pod templates of the service, each with the time of its last report.
    templates: BTreeMap<String, Timestamp>,
    /// Time of the first report.
    known_since: Option<Timestamp>,
    /// The limits that have lost data since the last tick.
    pub reached: BTreeSet<Limit>,
    /// See [`DetectionSettings::series_max`].
    series_max: usize,
}

impl ServiceState {
    pub fn new(id: ServiceId, settings: &DetectionSettings) -> Self {
        let seed = settings.seed ^ fnv1a(&id.to_string());
        Self {
            id,
            arrival: TelemetryTiming::default(),
            last_seen: Timestamp(0),
            cadence: ReportingInterval::default(),
            requests_every_ms: None,
            pods: BTreeMap::new(),
            pods_seen_since: None,
            main: String::new(),
            served: CallAggregator::default(),
            forwarded: 0.0,
            failures: unanswered::FailureReports::default(),
            sent: BTreeMap::new(),
            traced: TracedCalls::default(),
            tallies: tallies::Tallies::default(),
            store: store::StoreWatch::default(),
            undone: undone::UndoneWork::default(),
            errors: errors::ErrorPatterns::default(),
            pending_rate_interval_ms: None,
            read: BTreeMap::new(),
            desired: LatestGaugeValue::default(),
            available: LatestGaugeValue::default(),
            shortage: replicas::ReplicaShortage::default(),
            workload: workload::WorkloadState::default(),
            volumes: BTreeMap::new(),
            certificates: BTreeMap::new(),
            burn_rates: BTreeMap::new(),
            burning_since: [None; 2],
            recent_burn_rate: 0.0,
            error_logs: 0,
            recent_events: BTreeMap::new(),
            findings: security::SecurityFindings::default(),
            series: BTreeMap::new(),
            span_series: BTreeMap::new(),
            is_in_incident: false,
            inherited: Vec::new(),
            gauges: BTreeMap::new(),
            pauses: BTreeMap::new(),
            gates: BTreeMap::new(),
            joint: MultivariateDetector::new(seed),
            long: UsageHistory::default(),
            requests: IdleTracker::default(),
            version: None,
            templates: BTreeMap::new(),
            known_since: None,
            reached: BTreeSet::new(),
            series_max: settings.series_max,
        }
    }

    pub const fn last_seen(&self) -> Timestamp {
        self.last_seen
    }

    /// Returns the interval at which the service reports the requests that it serves.
    pub const fn request_report_interval_ms(&self) -> Option<i64> {
        self.requests_every_ms
    }

    pub const fn telemetry_timing(&self) -> &TelemetryTiming {
        &self.arrival
    }

    pub const fn telemetry_timing_mut(&mut self) -> &mut TelemetryTiming {
        &mut self.arrival
    }

    /// Returns the pods that still report. A pod counts as gone if it misses a report that the
    /// service's other pods made.
    fn live_pods(&self, settings: &DetectionSettings) -> impl Iterator<Item = &Pod> {
        let newest = self
            .pods
            .values()
            .map(|pod| pod.last_seen)
            .max()
            .unwrap_or_default();
        let silent_ms = settings.interval_ms + settings.interval_ms / 2;
        self.pods.values().filter(move |pod| {
            newest.since_ms(pod.last_seen) <= pod.cadence.overdue_after_ms(silent_ms)
        })
    }

    /// Returns the highest burn rate of the service's error budgets. Values that are no longer
    /// reported are ignored.
    pub fn burn_rate(&self, now: Timestamp, settings: &DetectionSettings) -> Option<f64> {
        let stamped = self.arrival.sender_time(now);
        self.burn_rates
            .values()
            .filter_map(|rate| rate.value_if_fresh(stamped, settings.stale_after_ms()))
            .reduce(f64::max)
    }

    /// Returns one series for each measure.
    pub fn series(&self) -> impl Iterator<Item = &Series> {
        self.series
            .iter()
            .map(|(name, series)| self.span_series_in_use(name).unwrap_or(series))
    }

    fn is_reporting(&self, now: Timestamp, settings: &DetectionSettings) -> bool {
        self.arrival.sender_time(now).since_ms(self.last_seen)
            <= self.cadence.timeout_ms(settings.stale_after_ms())
    }
}

/// Returns the FNV-1a hash of a name. It seeds the Isolation Forest, so unlike the standard hasher,
/// it must not change between Rust versions.
fn fnv1a(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
