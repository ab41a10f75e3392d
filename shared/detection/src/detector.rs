//! Detects anomalies in telemetry signals.

mod attribution;
mod backends;
mod clues;
mod flows;
mod history;
pub(crate) mod learned;
pub(crate) mod limits;
mod metric_loss;
pub(crate) mod published_weeks;
mod recovery;
mod routes;
mod services;
mod triggers;
mod undone;

pub use clues::NodeLoad;
pub(crate) use clues::{SECRET_ATTRIBUTE, SECRET_CHANGED_METRIC};
pub use recovery::Acceptance;
pub(crate) use services::ServiceTable;

use crate::attribution::directory::{
    UnattributedCounter, UnattributedReason, UnattributedSignals, WorkloadDirectory,
    described_resource,
};
use crate::detector::learned::LearnedServiceState;
use crate::detector::limits::{Limit, ReachedLimits};
use crate::intake::alerts::AlertTracker;
use crate::intake::changes::ChangeLog;
use crate::methods::connections::ConnectionWatch;
use crate::methods::idleness::Idleness;
use crate::methods::series::{Series, SeriesView};
use crate::methods::use_summary::UsageSummary;
use crate::service::{
    DetectedAnomaly, HighestNoveltyScores, ServiceState, TelemetryTiming, median,
};
use crate::settings::DetectionSettings;
use attribution::Attributions;
use picket_core::anomaly::Anomaly;
use picket_core::blind_spot::BlindSpot;
use picket_core::facts::ClusterFacts;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::incident::ChangeEvent;
use picket_core::policy::{DETECTION_SENSITIVITY, SettingValues};
use picket_core::ports::Readings;
use picket_core::request_metrics::NOT_FOUND_METRIC;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_core::workload_names::WorkloadNames;
use std::collections::{BTreeMap, BTreeSet};

/// Detects anomalies in every service that appears in the signals.
///
/// It takes time as an argument and draws randomness from a seeded stream: the same signals and
/// ticks give the same anomalies.
#[derive(Clone, Debug)]
pub struct Detector {
    settings: DetectionSettings,
    sensitivity: SettingValues,
    directory: WorkloadDirectory,
    lost: UnattributedCounter,
    services: ServiceTable,
    namespaces: BTreeMap<(ClusterName, String), BTreeSet<String>>,
    /// State restored from the store, by service. It is applied once the service sends telemetry.
    stored: BTreeMap<ServiceId, LearnedServiceState>,
    alerts: AlertTracker,
    changes: ChangeLog,
    /// When each Secret last changed, by namespace and name.
    secrets: BTreeMap<(String, String), Timestamp>,
    connections: ConnectionWatch,
    /// The ingress proxies that count their answers without a route.
    proxies: BTreeMap<ServiceId, routes::Proxy>,
    /// The ingress proxies whose backends' requests count for the workloads behind them.
    forwarders: BTreeSet<ServiceId>,
    /// The ports of workloads to which a scraper has connected.
    scraped_ports: BTreeSet<(ServiceId, u16)>,
    closed: Option<Timestamp>,
    active: Vec<Anomaly>,
    limits: ReachedLimits,
    /// Services whose levels a person accepted at a time that the telemetry has not reached yet.
    accepted: BTreeSet<(Timestamp, ServiceId)>,
    /// The observer's epoch and the number of its last snapshot that was read.
    facts_read: Option<(u64, u64)>,
    /// Median delay of the measurements of requests, or else of all metrics.
    late_ms: i64,
    /// The highest recent novelty scores of gauges that have no dedicated detector.
    records: HighestNoveltyScores,
    attributions: Attributions,
    sources: metric_loss::MetricSources,
}

impl Detector {
    #[must_use]
    pub fn new(settings: DetectionSettings) -> Self {
        Self {
            settings,
            sensitivity: SettingValues::default(),
            directory: WorkloadDirectory::default(),
            lost: UnattributedCounter::default(),
            services: ServiceTable::default(),
            namespaces: BTreeMap::new(),
            stored: BTreeMap::new(),
            alerts: AlertTracker::default(),
            changes: ChangeLog::default(),
            secrets: BTreeMap::new(),
            connections: ConnectionWatch::default(),
            proxies: BTreeMap::new(),
            forwarders: BTreeSet::new(),
            scraped_ports: BTreeSet::new(),
            closed: None,
            active: Vec::new(),
            limits: ReachedLimits::default(),
            accepted: BTreeSet::new(),
            facts_read: None,
            late_ms: 0,
            records: HighestNoveltyScores::default(),
            attributions: Attributions::default(),
            sources: metric_loss::MetricSources::default(),
        }
    }

    /// Applies the values of [`DETECTION_SENSITIVITY`] from the next window on.
    pub fn set_sensitivity(&mut self, values: SettingValues) {
        self.sensitivity = values;
    }

    /// Registers the names by which signals can identify a workload.
    pub fn register_workload(&mut self, names: WorkloadNames) {
        self.attributions.invalidate();
        self.attributions.forget_previous_signal();
        self.directory.set_time(self.closed.unwrap_or_default());
        self.directory.update(names);
    }

    pub(crate) const fn directory(&self) -> &WorkloadDirectory {
        &self.directory
    }

    /// Records what the cluster's API shows about the services that send telemetry. `readings`
    /// returns the observer's readings of a workload. A snapshot counts only once, so that it gets
    /// old if the observer stops.
    pub fn observe_workloads<'a>(
        &mut self,
        facts: &ClusterFacts,
        readings: impl Fn(&ServiceId) -> Option<&'a Readings>,
        now: Timestamp,
    ) {
        let snapshot = (facts.observer_epoch, facts.seq);
        if self.facts_read.replace(snapshot) != Some(snapshot) {
            for (service, state) in self.services.iter_mut() {
                state.observe_workload(readings(service), now);
            }
            self.connections.observe_callees(readings, now);
        }
    }

    /// Supplies the limits that the cluster's API shows for a container of a service. They apply to
    /// the pods for which telemetry reports none.
    pub fn declare_limits(
        &mut self,
        service: &ServiceId,
        container: &str,
        memory_bytes: Option<f64>,
        cpu_cores: Option<f64>,
    ) {
        if let Some(state) = self.services.get_mut(service) {
            state.declare_limits(container, memory_bytes, cpu_cores);
        }
    }

    /// Returns the workload that a signal describes. This need not be the sender, because
    /// collectors report on other workloads.
    ///
    /// # Errors
    /// Returns the reason if no workload can be identified.
    pub fn workload_of(&self, signal: &Signal) -> Result<ServiceId, UnattributedReason> {
        self.resolve_workload(&described_resource(signal))
    }

    /// Returns true if the observer has registered the workload.
    pub(crate) fn is_registered_workload(&self, workload: &ServiceId) -> bool {
        self.directory.contains(workload)
    }

    pub(crate) fn has_seen(&self, service: &ServiceId) -> bool {
        self.services.position(service).is_some()
    }

    /// Signals that belonged to no workload, by sender and reason.
    pub fn unattributed_signals(&self) -> impl Iterator<Item = UnattributedSignals> {
        self.lost.counts_by_sender()
    }

    /// Processes a signal. Ignores non-finite values and out-of-order points, and counts signals
    /// that belong to no workload.
    pub fn observe(&mut self, signal: &Signal) {
        let directory = &self.directory;
        if self.alerts.observe(signal, |resource| {
            directory
                .resolve(resource)
                .unwrap_or_else(|_| resource.service.clone())
        }) {
            return;
        }
        match signal {
            Signal::Flow(flow) => return self.observe_flow(flow),
            Signal::Metric(point) if point.name == NOT_FOUND_METRIC => {
                return self.observe_not_found(point);
            }
            Signal::Metric(point) if point.name == SECRET_CHANGED_METRIC => {
                return self.observe_secret_change(point);
            }
            _ => {}
        }
        if self.observe_queue(signal) {
            return;
        }
        let resource = described_resource(signal);
        let position = self.attribute(signal, &resource);
        let Some(position) = position.or_else(|| self.place_stray_intrusion(signal)) else {
            return;
        };
        if self.is_counted_for_backends(position, signal) {
            return;
        }
        let state = self.services.state_at(position);
        match signal {
            Signal::Metric(point) => {
                state.observe_metric(point, &resource, &self.settings, &mut self.changes);
                let forwarded = std::mem::take(&mut state.forwarded);
                if forwarded > 0.0 {
                    self.observe_forwarded(position, point, forwarded);
                    self.note_failures_of_siblings(position);
                }
            }
            Signal::Log(log) => {
                state.observe_log(log, &resource, &self.settings, &mut self.changes)
            }
            Signal::Event(event) => state.observe_security(event),
            Signal::Span(span) => state.observe_span(span),
            Signal::Flow(_) => {}
        }
    }

    /// Returns the anomalies of the last [`Self::tick`].
    #[must_use]
    pub fn active_anomalies(&self) -> &[Anomaly] {
        &self.active
    }

    /// Ends the current aggregation window and returns all active anomalies. If less than 80 % of
    /// the evaluation interval has passed, which allows for jitter, returns the previous result.
    pub fn tick(&mut self, now: Timestamp) -> Vec<Anomaly> {
        self.attributions.forget_previous_signal();
        let closed = *self.closed.get_or_insert(now);
        // If the clock was set back, evaluate now instead of waiting until it catches up.
        if (0..self.settings.interval_ms * 4 / 5).contains(&now.since_ms(closed)) {
            return self.active.clone();
        }
        self.closed = Some(now);
        self.sources.tick(now);
        self.forget_ended_services(now);
        self.apply_restored_state();
        self.apply_acceptances(now);
        self.estimate_delays(now);
        let nearby = self.work_nearby(now);
        let mut found = Vec::new();
        for (id, state) in self.services.iter_mut() {
            let sensitivity = self.sensitivity.get_for(&DETECTION_SENSITIVITY, id);
            let settings = DetectionSettings {
                threshold_sigma: self.settings.threshold_sigma / sensitivity,
                ..self.settings.clone()
            };
            found.append(&mut state.close_window(now, &settings, &mut self.records));
            found.append(&mut state.close_undone(now, settings.threshold_sigma, &nearby));
            for limit in std::mem::take(&mut state.reached) {
                self.limits.record(limit, now, id);
            }
        }
        if std::mem::take(&mut self.alerts.is_full) {
            self.limits.record(Limit::Alerts, now, "");
        }
        self.alerts.place_awaited(&self.directory);
        self.alerts.mark_outdated(&self.directory);
        self.active = found.into_iter().map(|f| self.resolve_peer(f)).collect();
        self.active
            .extend(self.alerts.anomalies(now, &self.services));
        self.active.extend(self.connections.tick(now));
        let unreached = self.lost_routes(now);
        self.active.extend(unreached);
        self.active.clone()
    }

    fn estimate_delays(&mut self, now: Timestamp) {
        let delays: Vec<i64> = self
            .services
            .values_mut()
            .filter_map(|state| state.telemetry_timing_mut().close_window(now))
            .collect();
        let Some(of_all) = median(delays) else {
            return;
        };
        // If most workloads have only scraped metrics, their delay must not make the clocks of the
        // other senders look wrong.
        let timings = self.services.values().map(ServiceState::telemetry_timing);
        let usual_ms = median(
            timings
                .filter_map(TelemetryTiming::other_delay_ms)
                .collect(),
        )
        .filter(|of_others| of_others.abs() < of_all.abs())
        .unwrap_or(of_all);
        for state in self.services.values_mut() {
            state
                .telemetry_timing_mut()
                .estimate_offset_and_delay(usual_ms, self.settings.interval_ms);
        }
        let metrics = self
            .services
            .values()
            .map(ServiceState::telemetry_timing)
            .filter(|arrival| arrival.has_metrics());
        let requests = self.services.values();
        self.late_ms = median(
            requests
                .filter_map(ServiceState::request_delay_ms)
                .collect(),
        )
        .or_else(|| median(metrics.map(TelemetryTiming::metric_delay_ms).collect()))
        .unwrap_or(0);
    }

    /// How often services usually report metrics about the requests that they serve.
    #[must_use]
    pub fn median_request_report_interval_ms(&self) -> i64 {
        let intervals = self
            .services
            .values()
            .filter_map(ServiceState::request_report_interval_ms)
            .collect();
        median(intervals).unwrap_or(self.settings.interval_ms)
    }

    /// Returns `now` minus the usual delay with which requests become known, or that of metrics if
    /// no service reports requests. Compare measurements with other data as of this time, because
    /// they do not show later events yet.
    #[must_use]
    pub const fn metrics_complete_until(&self, now: Timestamp) -> Timestamp {
        now.plus_ms(-self.late_ms)
    }

    fn resolve_peer(&self, found: DetectedAnomaly) -> Anomaly {
        let DetectedAnomaly { anomaly, peer_name } = found;
        let peer = peer_name.map(|name| self.resolve_callee(&anomaly.service, &name));
        Anomaly { peer, ..anomaly }
    }

    /// Resolves the name that a caller uses for its callee. Tries the directory, then the forms
    /// `name`, `name.namespace` and `namespace/name`, preferring the caller's namespace. Hosts
    /// outside the cluster get no namespace.
    #[must_use]
    pub fn resolve_callee(&self, caller: &ServiceId, text: &str) -> ServiceId {
        if let Some(workload) = self.directory.resolve_callee(caller, text) {
            return workload.clone();
        }
        let known = |name: &str| {
            self.namespaces
                .get(&(caller.cluster.clone(), name.to_owned()))
        };
        let of =
            |namespace: &str, name: &str| ServiceId::new(caller.cluster.clone(), namespace, name);
        if let Some(namespaces) = known(text) {
            let namespace = namespaces
                .get(&caller.namespace)
                .or_else(|| namespaces.first());
            return of(namespace.unwrap_or(&caller.namespace), text);
        }
        if let Some((namespace, name)) = text.split_once('/') {
            return of(namespace, name);
        }
        let Some((name, rest)) = text.split_once('.') else {
            return of(&caller.namespace, text);
        };
        let (namespace, domain) = rest.split_once('.').unwrap_or((rest, ""));
        let is_within = domain == "svc"
            || domain.starts_with("svc.")
            || known(name).is_some_and(|n| n.contains(namespace));
        if is_within {
            of(namespace, name)
        } else {
            of("", text)
        }
    }

    /// Returns the latest measurements of a service. They are empty if the service is unknown.
    #[must_use]
    pub fn readings(&self, service: &ServiceId, now: Timestamp) -> Readings {
        self.services
            .get(service)
            .map_or_else(Readings::default, |s| {
                s.readings(
                    now,
                    &self.settings,
                    self.changes.current_and_previous_revision(service),
                )
            })
    }

    /// Returns an anomaly for each workload that has lost its last ready pod, without any grace.
    pub fn losses_of_pods(&self) -> impl Iterator<Item = Anomaly> {
        let existing = self.services.values().filter(|state| !state.is_deleted());
        existing.filter_map(ServiceState::loss_of_pods)
    }

    /// Returns how long the pods of a service needed to start when they last did.
    #[must_use]
    pub fn usual_start_ms(&self, service: &ServiceId) -> Option<i64> {
        self.services.get(service)?.usual_start_ms()
    }

    /// Returns the highest current working set of a service's container, in bytes.
    #[must_use]
    pub fn memory_in_use(
        &self,
        service: &ServiceId,
        container: &str,
        now: Timestamp,
    ) -> Option<f64> {
        let state = self.services.get(service)?;
        state.memory_in_use(container, now, &self.settings)
    }

    /// Returns when the requests that a service serves were last reported, and the usual time
    /// between two reports in ms.
    #[must_use]
    pub fn last_request_report(&self, service: &ServiceId) -> Option<(Timestamp, i64)> {
        self.services
            .get(service)?
            .last_request_report(&self.settings)
    }

    /// Returns the services that report the requests that they serve, and for which the detector
    /// would report unusual values.
    #[must_use]
    pub fn monitored_services(&self, now: Timestamp) -> BTreeSet<ServiceId> {
        self.services
            .iter()
            .filter(|(_, state)| state.is_monitored(now, &self.settings))
            .map(|(service, _)| service.clone())
            .collect()
    }

    /// Returns the shares of a service's newest requests that fail and that are late, beyond what is
    /// usual for their routes.
    #[must_use]
    pub fn recent_harm(&self, service: &ServiceId) -> Option<[f64; 2]> {
        self.services.get(service)?.recent_harm()
    }

    /// Returns the highest burn rate of a service's error budgets, as a multiple of the rate that
    /// the objective allows. The values come from the recording rules of the objectives. Returns
    /// `None` if there are none.
    #[must_use]
    pub fn burn_rate(&self, service: &ServiceId, now: Timestamp) -> Option<f64> {
        self.services.get(service)?.burn_rate(now, &self.settings)
    }

    /// Returns the rollouts and other changes from `since` on, oldest first.
    #[must_use]
    pub fn changes_since(&self, since: Timestamp) -> Vec<ChangeEvent> {
        self.changes.changes_since(since)
    }

    /// The series of a service with their history and baseline.
    #[must_use]
    pub fn series_of(&self, service: &ServiceId) -> Vec<SeriesView> {
        self.services
            .get(service)
            .map_or_else(Vec::new, |s| s.series().map(Series::view).collect())
    }

    /// Every service seen, sorted.
    pub fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.services.iter().map(|(id, _)| id)
    }

    /// Returns a service's resource usage over the long window, for rightsizing.
    #[must_use]
    pub fn long_window_usage(&self, service: &ServiceId) -> Option<UsageSummary> {
        self.services.get(service)?.long_window_usage()
    }

    /// Returns how long a service has had no requests, up to the last tick. Time counts only while
    /// `replicas` pods report their requests.
    pub fn idleness(&mut self, service: &ServiceId, replicas: u32) -> Option<Idleness> {
        Some(
            self.services
                .get_mut(service)?
                .idleness(replicas, self.closed?, &self.settings),
        )
    }

    /// Discards the idle time that a service had before `at`.
    pub fn reset_idle_time(&mut self, service: &ServiceId, at: Timestamp) {
        if let Some(state) = self.services.get_mut(service) {
            state.reset_idle_time(at);
        }
    }

    /// Returns the limits that have lately lost data, as of the last tick.
    #[must_use]
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        self.limits.blind_spots(self.closed.unwrap_or_default())
    }
}
