//! The view of one cluster that the agents of a process share.

mod context;
mod deleted_namespaces;
mod readiness;
mod requests;
mod surroundings;

use super::crashes::{UnprovenRecoveries, crash_anomalies};
use super::degraded::DegradedServices;
use super::facts_cache::ClusterStateCache;
use super::findings::{ClusterFindings, UsageRound, is_episode_of_check};
use super::left_open::{REDETECTION_WAIT_MS, REDETECTION_WAIT_REPORTS, is_far_ahead};
use super::open_intrusions::OpenIntrusions;
use super::requests::RequestRecords;
use super::suspects::{clears_rollout, problem_anomaly};
use super::worsening::Worsenings;
use super::{AgentProfile, AgentSettings, WorkloadUsage};
use context::{declare_limits, readings_of_all_services};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::blind_spot::BlindSpot;
use picket_core::facts::ClusterFacts;
use picket_core::graph::ServiceGraph;
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::ports::{Bus, PortResult, Readings};
use picket_core::severity::has_impact;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_detection::intake::{BacklogTicker, TelemetryConsumer};
use picket_detection::{
    CorrelationSettings, Correlator, Detector, IncidentEvent, UnattributedSignals,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An agent proposes nothing while its newest telemetry is older than this.
const LIVE_TELEMETRY_AGE_MAX_MS: i64 = 20_000;

/// After this long without a report, the observer or its link is down.
const OBSERVER_SILENCE_MAX_MS: i64 = 60_000;

pub(super) struct ClusterView {
    cluster: ClusterName,
    intake: TelemetryConsumer,
    pub detector: Detector,
    pub findings: ClusterFindings,
    pub requests: RequestRecords,
    pub intrusions: OpenIntrusions,
    /// One correlator per agent, so that hundreds of FinOps findings cannot crowd out the incidents
    /// of the other agents.
    correlators: Vec<(AgentProfile, Correlator)>,
    graph: Arc<ServiceGraph>,
    facts_cache: ClusterStateCache,
    /// The number of the observer's last report, and when it arrived.
    last_report: Option<(u64, Timestamp)>,
    degraded: DegradedServices,
    worsenings: Worsenings,
    unproven: UnprovenRecoveries,
    pod_losses: surroundings::PodLosses,
    pub readiness: readiness::Readiness,
    graph_revision: u64,
    names_revision: u64,
    weeks: picket_detection::WeekFeed,
    last_tick: Option<BaselineUpdateTime>,
    /// When the cluster's API was last checked for crashes while there was no telemetry at all.
    last_blind_look: Option<Timestamp>,
    /// Whether the last read found telemetry, so that more may wait.
    pub(super) is_receiving: bool,
    /// When the cluster last had its turn, and for how long one turn may read telemetry.
    pub(super) read_at: Option<Timestamp>,
    pub(super) reading_ms: f64,
    /// How long the telemetry has been current since this process started, without outages.
    live_ms: i64,
    /// The time of the previous step, if the telemetry was current then.
    last_live_step: Option<Timestamp>,
    /// Whether the incidents from before the restart have been handled.
    took_over: bool,
}

/// The time of a baseline update, and the newest telemetry at that time.
#[derive(Copy, Clone, Debug)]
struct BaselineUpdateTime {
    at: Timestamp,
    newest: Timestamp,
}

impl ClusterView {
    pub(super) fn new(
        cluster: &ClusterName,
        profiles: &[AgentProfile],
        settings: &AgentSettings,
    ) -> Self {
        let kinds: Vec<_> = profiles
            .iter()
            .map(|profile| profile.kind.as_str())
            .collect();
        let name = format!("agent-{}-{}", kinds.join("-"), settings.name);
        let correlators = profiles.iter().map(|profile| {
            let settings = CorrelationSettings {
                agent: Some(profile.kind),
                id_prefix: format!("inc-{}-{}", profile.kind, settings.name),
                ..settings.correlation.clone()
            };
            (profile.clone(), Correlator::new(settings, cluster.clone()))
        });
        Self {
            cluster: cluster.clone(),
            intake: TelemetryConsumer::new(&name, cluster, settings.replay)
                .with_own_metrics(&settings.detection),
            detector: Detector::new(settings.detection.clone()),
            findings: ClusterFindings::new(cluster, profiles, settings.check_acceptance.clone()),
            requests: RequestRecords::default(),
            intrusions: OpenIntrusions::default(),
            correlators: correlators.collect(),
            graph: Arc::default(),
            facts_cache: ClusterStateCache::default(),
            last_report: None,
            degraded: DegradedServices::default(),
            worsenings: Worsenings::default(),
            unproven: UnprovenRecoveries::default(),
            pod_losses: surroundings::PodLosses::default(),
            readiness: readiness::Readiness::default(),
            graph_revision: 0,
            names_revision: 0,
            weeks: picket_detection::WeekFeed::new(cluster),
            last_tick: None,
            last_blind_look: None,
            is_receiving: false,
            read_at: None,
            reading_ms: f64::INFINITY,
            live_ms: 0,
            last_live_step: None,
            took_over: false,
        }
    }

    /// Returns true once telemetry has been current for long enough after a restart that every
    /// ongoing problem has been detected again. Returns false after
    /// [`Self::mark_old_incidents_resolved`].
    pub(super) fn can_resolve_old_incidents(&self) -> bool {
        let seen_after_ms =
            REDETECTION_WAIT_MS.max(REDETECTION_WAIT_REPORTS * self.report_interval_ms());
        !self.took_over && self.live_ms >= seen_after_ms
    }

    /// Returns the usual time in ms between two reports of a service about its requests.
    pub(super) fn report_interval_ms(&self) -> i64 {
        self.detector.median_request_report_interval_ms()
    }

    pub(super) const fn mark_old_incidents_resolved(&mut self) {
        self.took_over = true;
    }

    /// Returns whether the telemetry is current, allowing for the usual report interval. In a
    /// cluster without any, the observer's reports must be.
    pub(super) fn is_telemetry_current(&self, now: Timestamp) -> bool {
        if self.last_blind_look.is_some() && self.intake.is_without_measurements() {
            return !self.is_observer_silent(now);
        }
        // Each step asks several times, and the usual interval is a median over all services.
        let is_within = |age_ms: i64| self.intake.is_caught_up(now, age_ms);
        is_within(LIVE_TELEMETRY_AGE_MAX_MS)
            || is_within(self.report_interval_ms().saturating_mul(5) / 2)
    }

    /// Returns the age of the telemetry that the last step read, if that was too old to act on.
    /// Silence is no lag.
    pub(super) fn lag_ms(&self, now: Timestamp) -> Option<i64> {
        let newest = self.intake.newest_event_time()?;
        (self.is_receiving && !self.is_telemetry_current(now)).then(|| now.since_ms(newest))
    }

    pub(super) const fn is_behind(&self) -> bool {
        self.read_at.is_none() || self.intake.has_more()
    }

    pub(super) const fn used_signal_count(&self) -> u64 {
        self.intake.used_signal_count()
    }

    pub(super) fn is_observer_silent(&self, now: Timestamp) -> bool {
        self.last_report
            .is_some_and(|(_, at)| now.since_ms(at) > OBSERVER_SILENCE_MAX_MS)
    }

    /// Like [`Self::is_telemetry_current`], but false in a cluster without any.
    pub(super) fn has_current_telemetry(&self, now: Timestamp) -> bool {
        self.last_tick.is_some() && self.is_telemetry_current(now)
    }

    /// Returns an open incident with an impact that belongs to another agent.
    pub(super) fn open_incident_of_other_agent(&self, kind: AgentKind) -> Option<&Incident> {
        let (_, correlator) = self
            .correlators
            .iter()
            .find(|(profile, _)| profile.kind == kind)?;
        correlator.open_incidents().find(|i| {
            i.agent != kind
                && i.anomalies
                    .iter()
                    .any(|a| has_impact(a.symptom) || a.is_noticeable())
        })
    }

    pub(super) fn facts(&self) -> Option<&ClusterFacts> {
        self.facts_cache.facts.as_deref()
    }

    pub(super) fn readings(&self, service: &ServiceId) -> Option<&Readings> {
        self.facts_cache.readings.get(service)
    }

    /// Returns an open incident as it is now. Its events report only changes at once, so the last
    /// one may show a lasting symptom as many seconds old.
    pub(super) fn current(&self, reported: &Incident) -> Incident {
        let correlators = self.correlators.iter();
        // After a restart, the correlator knows the incident by another id.
        let open = correlators
            .flat_map(|(_, correlator)| correlator.open_incidents())
            .find(|open| open.agent == reported.agent && open.fingerprint == reported.fingerprint);
        let mut anomalies = open.unwrap_or(reported).anomalies.clone();
        if let (Some(seen), [anomaly]) = (self.findings.anomaly_of(reported), &mut anomalies[..]) {
            anomaly.last_seen = seen.last_seen;
        }
        for anomaly in &mut anomalies {
            if anomaly.ongoing_harm().is_some()
                && !self.still_shows(anomaly)
                && let Some(harm) = &mut anomaly.harm
            {
                harm.goes_on = false;
            }
        }
        self.redate(&mut anomalies);
        Incident {
            anomalies,
            ..reported.clone()
        }
    }

    /// An incident keeps the last copy of an anomaly that it no longer gets. Silence ends no harm.
    fn still_shows(&self, kept: &Anomaly) -> bool {
        let is_same = |a: &&Anomaly| a.symptom == kept.symptom && a.service == kept.service;
        let mut same = self.detector.active_anomalies().iter().filter(is_same);
        let report = self.detector.last_request_report(&kept.service);
        let is_silent = report.is_none_or(|(at, _)| at <= kept.last_seen);
        (is_silent && same.clone().all(|a| a.harm.is_none()))
            || same.any(|a| a.ongoing_harm().is_some())
    }

    fn redate(&self, anomalies: &mut [Anomaly]) {
        let worse = anomalies
            .iter()
            .filter(|a| self.worsenings.step(a).is_some());
        let Some(onset) = worse.map(|a| a.onset).min() else {
            return;
        };
        let services = BTreeSet::from_iter(anomalies.iter().map(|a| a.service.clone()));
        let changes = self.changes_since(&Vec::from_iter(services), onset);
        for anomaly in anomalies {
            self.worsenings.redate(anomaly, &changes, &self.graph);
        }
    }

    /// Returns what telemetry shows of a service.
    pub(super) fn measured(&self, service: &ServiceId, now: Timestamp) -> Readings {
        self.detector.readings(service, now)
    }

    /// Returns since when the service's requests have been slow or failing, if they still are.
    pub(super) fn degraded_since(&self, service: &ServiceId) -> Option<Timestamp> {
        self.degraded.since(service)
    }

    /// Reads the call graph, workload names and cluster state that the observer last published. If
    /// a value is unreadable, the previous one is kept.
    pub(super) async fn refresh<B: Bus>(&mut self, bus: &B) -> PortResult<()> {
        let graph = topics::GRAPH.of(&self.cluster);
        if let Some(snapshot) = graph.get_new(bus, &mut self.graph_revision).await? {
            self.graph = Arc::new(ServiceGraph::from_snapshot(&snapshot));
        }
        let changed = topics::NAMES.of(&self.cluster);
        for names in changed.read_new(bus, &mut self.names_revision).await? {
            self.detector.register_workload(names);
        }
        self.weeks.update(bus, &mut self.detector).await;
        // A quiet cluster has no new logs, and saves the request.
        let has_incident = |(_, one): &(_, Correlator)| one.open_incidents().next().is_some();
        let has_anomaly = !self.detector.active_anomalies().is_empty();
        if has_anomaly || self.correlators.iter().any(has_incident) {
            self.facts_cache.refresh_logs(bus, &self.cluster).await?;
        }
        self.facts_cache.refresh(bus, &self.cluster).await
    }

    /// Returns false for a workload that was deleted or has no ready pod.
    pub(super) fn runs(&self, service: &ServiceId) -> bool {
        let facts = self.facts().and_then(|all| all.services.get(service));
        facts.is_some_and(|facts| facts.ready > 0)
    }

    /// Resolves an incident whose levels a person has accepted, or the episode of a finding.
    pub(super) fn accept(&mut self, incident: &Incident, now: Timestamp) -> Option<IncidentEvent> {
        if is_episode_of_check(&incident.id) {
            return Some(IncidentEvent::Resolved(Incident {
                status: IncidentStatus::Resolved,
                updated_at: now,
                ..incident.clone()
            }));
        }
        let mut correlators = self.correlators.iter_mut();
        let (_, correlator) = correlators.find(|(profile, _)| profile.kind == incident.agent)?;
        correlator.accept(&incident.fingerprint, now)
    }

    /// Returns the counts of signals that could not be attributed to a workload.
    pub(super) fn unattributed_signals(&self) -> impl Iterator<Item = UnattributedSignals> {
        self.detector.unattributed_signals()
    }

    pub(super) fn blind_spots(&self) -> Vec<BlindSpot> {
        let all = [
            self.intake.blind_spots(),
            self.detector.blind_spots(),
            self.findings.blind_spots(),
        ];
        let now = self.last_tick.map(|tick| tick.at).max(self.last_blind_look);
        let correlators = self.correlators.iter();
        let limits = correlators.flat_map(|(_, one)| one.blind_spots(now.unwrap_or_default()));
        let spots = all.into_iter().flatten().chain(limits);
        spots.map(|spot| spot.in_cluster(&self.cluster)).collect()
    }

    /// Reads telemetry, and updates the baselines and the correlation when they are due.
    pub(super) async fn detect_incidents<B: Bus>(
        &mut self,
        bus: &B,
        settings: &AgentSettings,
        now: Timestamp,
    ) -> PortResult<Vec<IncidentEvent>> {
        let seq = self.facts().map(|facts| facts.seq);
        if seq != self.last_report.map(|(seq, _)| seq) {
            self.last_report = seq.map(|seq| (seq, now));
        }
        if !settings.replay {
            self.intake.set_time(now);
        }
        let mut backlog = (!self.is_telemetry_current(now))
            .then(|| BacklogTicker::new(self.last_tick.map(|tick| tick.at), settings.tick_ms, now));
        let (detector, cache) = (&mut self.detector, &self.facts_cache);
        let take = |signal: &Signal| {
            if let Some(at) = backlog
                .as_mut()
                .and_then(|backlog| backlog.advance(signal.at()))
            {
                declare_limits(detector, cache);
                self.intrusions.record(&detector.tick(at));
            }
            detector.observe(signal);
        };
        let until = (settings.stopwatch)() + self.reading_ms;
        let has_time = || (settings.stopwatch)() < until;
        let signals = self.intake.drain_while(bus, take, has_time).await?;
        self.is_receiving = signals > 0;
        if let Some(at) = backlog.and_then(|backlog| backlog.last_tick()) {
            self.last_tick = Some(BaselineUpdateTime { at, newest: at });
        }
        let live_step = self.is_telemetry_current(now).then_some(now);
        if let (Some(before), Some(_)) = (self.last_live_step, live_step) {
            self.live_ms += now.since_ms(before);
        }
        self.last_live_step = live_step;
        let Some(newest) = self.intake.newest_event_time() else {
            return Ok(self.look_without_telemetry(settings, now));
        };
        // The API shows the present, so it says nothing about old or recorded telemetry.
        if let (Some(facts), Some(_), false) = (&self.facts_cache.facts, live_step, settings.replay)
        {
            let readings = |service: &ServiceId| self.facts_cache.readings.get(service);
            self.detector.observe_workloads(facts, readings, now);
        }
        // While the agent works through a backlog, use the telemetry's timestamps as the current
        // time.
        let data_now = if self.is_telemetry_current(now) {
            now
        } else {
            newest.min(now)
        };
        if self.last_tick.is_some_and(|last| {
            !is_baseline_update_due(
                last,
                BaselineUpdateTime {
                    at: data_now,
                    newest,
                },
                signals == 0,
                settings.tick_ms,
            )
        }) {
            return Ok(Vec::new());
        }
        self.last_tick = Some(BaselineUpdateTime {
            at: data_now,
            newest,
        });
        declare_limits(&mut self.detector, &self.facts_cache);
        let deviations = self.detector.tick(data_now);
        Ok(self.correlate(deviations, settings, data_now))
    }

    /// Finds incidents by the cluster's API alone. The detector's time stands still, because
    /// telemetry about the past may yet arrive.
    fn look_without_telemetry(
        &mut self,
        settings: &AgentSettings,
        now: Timestamp,
    ) -> Vec<IncidentEvent> {
        let last = self.last_blind_look;
        if settings.replay || last.is_some_and(|at| now.since_ms(at) < settings.tick_ms) {
            return Vec::new();
        }
        self.last_blind_look = Some(now);
        // That an old report shows no new crash is no evidence of a recovery.
        if self.is_observer_silent(now) {
            return Vec::new();
        }
        self.correlate(Vec::new(), settings, now)
    }

    fn correlate(
        &mut self,
        mut deviations: Vec<Anomaly>,
        settings: &AgentSettings,
        now: Timestamp,
    ) -> Vec<IncidentEvent> {
        let seen = self.detector.metrics_complete_until(now);
        self.degraded.observe(&deviations, seen, |service| {
            Some(self.detector.readings(service, now).requests_reported?.1)
        });
        self.worsenings.observe(&deviations, seen);
        self.redate(&mut deviations);
        // Telemetry that shows the same symptom also names the pod and the container.
        let known = self.facts_cache.readings.iter();
        let mut crashes: Vec<_> = known
            .flat_map(|(service, known)| {
                let is_measured = || self.measured(service, now).is_measured();
                crash_anomalies(service, known, is_measured, now)
            })
            .collect();
        crashes.retain(|crash| {
            let is_same = |a: &Anomaly| a.symptom == crash.symptom && a.service == crash.service;
            !deviations.iter().any(is_same)
        });
        deviations.append(&mut crashes);
        let mut cleared = Vec::new();
        for (service, known) in &self.facts_cache.readings {
            if let Some(failure) = known.failure.as_ref().filter(|_| !settings.replay) {
                deviations.extend(problem_anomaly(service, known, &deviations, now));
                cleared.extend(clears_rollout(failure, service).then(|| service.clone()));
            }
        }
        let mut events = self.leave_deleted_namespaces(&mut deviations, now);
        let is_measured = |service: &_| self.detector.readings(service, now).is_measured();
        self.unproven
            .update(&self.facts_cache.readings, is_measured, now);
        let deviating: Vec<_> = deviations.iter().map(|a| a.service.clone()).collect();
        let changes = self.changes_since(
            &deviating,
            seen.plus_ms(-settings.correlation.dedup_window_ms),
        );
        let (interval_ms, monitored) = (
            self.detector.median_request_report_interval_ms(),
            self.detector.monitored_services(now),
        );
        self.watch_requests(&deviations, now);
        if let Some(facts) = self.facts_cache.facts.as_ref().filter(|_| !settings.replay) {
            self.pod_losses.update(facts, now);
            if !self.is_observer_silent(now) {
                self.readiness.update(facts, now);
            }
        }
        let around = Arc::new(self.surroundings(&deviations, now));
        let mut readings = BTreeMap::new();
        let mut profiles = self.correlators.iter();
        if profiles.any(|(profile, _)| !profile.usage_checks.is_empty()) {
            let (cache, advice) = (&self.facts_cache, &self.findings.advice);
            readings = readings_of_all_services(&self.detector, cache, advice, now);
        }
        for (service, readings) in &mut readings {
            self.add_requests(service, readings);
        }
        let services = readings.keys();
        let resting: BTreeSet<_> = services.filter(|id| self.is_resting(id, now)).collect();
        for (profile, correlator) in &mut self.correlators {
            let mut anomalies = deviations.clone();
            if profile.kind == AgentKind::SecOps && !settings.replay {
                let objects = self.findings.inputs(profile.kind, now).objects;
                self.intrusions.update(&mut anomalies, objects, now);
            }
            if !profile.usage_checks.is_empty() && self.last_tick.is_some() {
                let cache = &self.facts_cache;
                let round = UsageRound {
                    facts: cache.facts.as_deref(),
                    is_current: self.last_live_step.is_some(),
                    may_end: self.took_over,
                    seen,
                    now,
                };
                let measure = |(service, readings)| {
                    WorkloadUsage::measure(&mut self.detector, service, readings, seen)
                };
                let usage: Vec<_> = readings.iter().map(measure).collect();
                anomalies.extend(self.findings.run_usage_checks(profile.kind, &usage, round));
                // The finding stays, but each step has an episode of its own.
                anomalies.retain(|a| {
                    a.symptom != Symptom::OverRequested || !resting.contains(&a.service)
                });
            }
            correlator.record_rollouts(&changes, seen);
            correlator.forget_rollouts(&cleared);
            correlator.set_surroundings(around.clone());
            correlator.set_reporting_interval(interval_ms);
            correlator.set_monitored_services(monitored.clone());
            correlator.check_recoveries(&self.detector, now);
            correlator
                .hold_open(|a| self.unproven.covers(a) || self.intrusions.is_being_contained(a));
            let is_ahead = is_far_ahead(self.facts_cache.facts.as_deref(), now);
            correlator.hold_open(|a| is_ahead && a.alert.is_some());
            let known = correlator.blind_spots(now);
            events.extend(correlator.ingest(
                &anomalies,
                &self.graph,
                self.facts_cache.facts.as_deref(),
                seen,
                now,
            ));
            for spot in correlator.blind_spots(now) {
                if known.iter().all(|earlier| earlier.kind != spot.kind) {
                    tracing::warn!(
                        cluster = self.cluster.as_str(),
                        "{} {}",
                        spot.what,
                        spot.fix
                    );
                }
            }
        }
        events
    }

    /// Returns the time up to which the metrics are complete at `now`.
    pub(super) const fn metrics_complete_until(&self, now: Timestamp) -> Timestamp {
        self.detector.metrics_complete_until(now)
    }
}

/// Returns whether the baselines should be updated now. Senders report at a fixed interval, so
/// updates follow their reports. An independent timer would see new data half an interval later on
/// average.
fn is_baseline_update_due(
    last: BaselineUpdateTime,
    now: BaselineUpdateTime,
    all_in: bool,
    tick_ms: i64,
) -> bool {
    let since_ms = now.at.since_ms(last.at);
    let reported = now.newest.since_ms(last.newest) >= tick_ms;
    if reported && all_in {
        10 * since_ms >= 8 * tick_ms
    } else {
        since_ms
            >= if reported {
                tick_ms
            } else {
                tick_ms + tick_ms / 2
            }
    }
}

#[cfg(test)]
mod tests;
