//! The observer maintains the service graph, reports the state of each service (its "facts") to the
//! coordinator and grades actions. It is deterministic, read-only and uses no model.
//!
//! Architecture invariant: this crate reads no clock and never waits. The caller passes the time to
//! `step`.

mod activity;
mod clocks;
mod containment;
mod duty;
mod evidence;
mod facts;
mod failures;
mod first_scan;
mod foreign_changes;
mod grading;
mod graph;
mod isolated;
mod kept_data;
mod logs;
mod lookups;
mod lost_metrics;
mod names;
mod objects;
mod outages;
mod outbox;
mod paging;
mod problems;
mod published;
mod rest;
mod restores;
mod revision_health;
#[cfg(test)]
mod samples;
mod security_rules;
mod settings;
mod suffering;
mod suggestions;
mod telemetry;
mod triggers;
mod unclear;
mod unused_routes;
mod watching;

pub use objects::ObjectPublisher;
pub use settings::ObserverSettings;

use crate::grading::WatchedAction;
use activity::ActivityPublisher;
use clocks::mark_if_due;
use containment::SuspectPod;
use failures::{Observations, SuspectedFailures};
use foreign_changes::ExternalChangeTracker;
use isolated::IsolatedPods;
use names::PublishedNames;
use outbox::CONCURRENT_PUTS;
use picket_core::action::Digest;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::blind_spot::BlindSpot;
use picket_core::cluster_problem::ClusterProblem;
use picket_core::coordination::LedgerEntry;
use picket_core::facts::ClusterFacts;
use picket_core::graph::ServiceGraph;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::incident_record::Freshness;
use picket_core::outcome::Outcome;
use picket_core::pods::WorkloadPods;
use picket_core::ports::{Bus, ClusterReader, Coordinator, PortError, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_detection::edges::CallEdgeFinder;
use picket_detection::intake::{BacklogTicker, TelemetryConsumer};
use picket_detection::{Acceptance, Detector};
use picket_inventory::activity::ActivitySource;
use picket_inventory::published::ObjectSource;
use problems::ProblemIncidents;
use published::ServicePublisher;
use revision_health::RevisionHealthTracker;
use security_rules::FiredRules;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The time between two checks for problems in the cluster's API.
const PROBLEM_SCAN_INTERVAL_MS: i64 = 5_000;
/// A host counts as failing for this long after a failed call.
const FAILED_HOST_AGE_MS_MAX: i64 = 5 * 60_000;
/// The time between two updates of the names of workloads.
const WORKLOAD_NAMES_INTERVAL_MS: i64 = 10_000;
/// Agents cannot detect current problems from telemetry that is older than this.
const TELEMETRY_AGE_MS_MAX: i64 = 120_000;
/// The time between two polls of the cluster's metrics API.
const METRICS_API_INTERVAL_MS: i64 = 30_000;
/// The metrics API is not used if telemetry has contained container metrics within this time.
const CONTAINER_METRICS_AGE_MS_MAX: i64 = 600_000;

/// The observer of one cluster.
#[derive(Debug)]
pub struct Observer<B, C, R> {
    settings: ObserverSettings,
    bus: B,
    coordinator: C,
    reader: R,
    intake: TelemetryConsumer,
    /// Whether the last pull returned old telemetry, so that more may wait.
    is_behind: bool,
    detector: Detector,
    edges: CallEdgeFinder,
    graph: ServiceGraph,
    active: Vec<Anomaly>,
    epoch: Option<u64>,
    /// When another observer took over. This observer stays on standby until the active one stops
    /// reporting the cluster's state.
    standby_since: Option<Timestamp>,
    /// Why this step goes without the coordinator.
    coordinator_error: Option<PortError>,
    /// How far the coordinator's clock was ahead when it last answered.
    clock_offset_ms: i64,
    /// The revision of the last facts that were read from the bus.
    facts_revision: u64,
    seq: u64,
    revision: u64,
    has_read_ledger: bool,
    watches: BTreeMap<EntryId, (ServiceId, WatchedAction)>,
    /// The watched actions that were already graded `Recovered` or `NoEffect`. The observer still
    /// looks for harm until their monitoring window ends.
    settled: BTreeSet<EntryId>,
    unclear: unclear::UnclearActions,
    /// The pods of each action's target when the action was permitted.
    pods_at_permit: BTreeMap<EntryId, (Timestamp, WorkloadPods)>,
    /// The watches of running plans, which must know the state before their first step.
    prepared_watches: BTreeMap<EntryId, WatchedAction>,
    /// The pods before the last read of the cluster, until the ledger has been read too. That read
    /// may already show the effect of a permit that the observer has not seen yet.
    earlier_pods: BTreeMap<ServiceId, (Timestamp, WorkloadPods)>,
    /// When the last successful read of the cluster began.
    pods_read_at: Timestamp,
    /// Actions that the last round found in the ledger and that are not watched yet.
    pending_watches: Vec<LedgerEntry>,
    suspects: BTreeMap<EntryId, SuspectPod>,
    isolated: IsolatedPods,
    fired_rules: FiredRules,
    triggers: triggers::TriggerInputs,
    suggestions: suggestions::SuggestionSupport,
    grades: Vec<(EntryId, Outcome)>,
    foreign_changes: ExternalChangeTracker,
    /// The cluster's state as it was last published on the bus.
    known: Option<ClusterFacts>,
    /// See [`ClusterReader::deleted_namespaces`]. Their workloads are left out of `known`.
    deleted_namespaces: BTreeSet<String>,
    /// The last report of the cluster's state that the coordinator accepted.
    posted: Option<ClusterFacts>,
    /// Whether that report began with a full one, of which rule level 1 stores only some fields.
    was_posted_in_full: bool,
    published: ServicePublisher,
    objects: Option<ObjectPublisher>,
    activity: Option<ActivityPublisher>,
    logs: Option<logs::LogSchedule>,
    lookups: Option<lookups::Lookups>,
    revision_health: RevisionHealthTracker,
    /// The target services of open and recent actions, each with the last time at which it had an
    /// open action.
    targets: BTreeMap<ServiceId, Timestamp>,
    facts_at: Option<Timestamp>,
    graph_at: Option<Timestamp>,
    tick_at: Option<Timestamp>,
    blind_sample_at: Option<Timestamp>,
    problems: ProblemIncidents,
    problems_at: Option<Timestamp>,
    lost_metrics: lost_metrics::LostMetrics,
    /// The result of the last scan; `None` if the problems are unknown.
    listed_problems: Option<Vec<ClusterProblem>>,
    failures: SuspectedFailures,
    names: PublishedNames,
    names_at: Option<Timestamp>,
    usage_at: Option<Timestamp>,
    /// The revision of the last acceptance of a new level that was read.
    accepted_revision: u64,
    weeks: picket_detection::WeekFeed,
    /// The times of the newest telemetry signal and of the newest container metric, excluding those
    /// that this observer published.
    others_at: (Option<Timestamp>, Option<Timestamp>),
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Creates an observer. The first step registers it.
    #[must_use]
    pub fn new(settings: ObserverSettings, bus: B, coordinator: C, reader: R) -> Self {
        let intake = TelemetryConsumer::new(&settings.name, &settings.cluster, false)
            .with_own_metrics(&settings.detection);
        let detector = Detector::new(settings.detection.clone());
        Self {
            weeks: picket_detection::WeekFeed::new(&settings.cluster),
            settings,
            bus,
            coordinator,
            reader,
            intake,
            is_behind: false,
            detector,
            edges: CallEdgeFinder::default(),
            graph: ServiceGraph::default(),
            active: Vec::new(),
            epoch: None,
            standby_since: None,
            coordinator_error: None,
            clock_offset_ms: 0,
            facts_revision: 0,
            seq: 0,
            revision: 0,
            has_read_ledger: false,
            watches: BTreeMap::new(),
            settled: BTreeSet::new(),
            unclear: unclear::UnclearActions::default(),
            pods_at_permit: BTreeMap::new(),
            prepared_watches: BTreeMap::new(),
            earlier_pods: BTreeMap::new(),
            pods_read_at: Timestamp::default(),
            pending_watches: Vec::new(),
            suspects: BTreeMap::new(),
            isolated: IsolatedPods::default(),
            fired_rules: FiredRules::default(),
            triggers: triggers::TriggerInputs::default(),
            suggestions: suggestions::SuggestionSupport::default(),
            grades: Vec::new(),
            foreign_changes: ExternalChangeTracker::default(),
            known: None,
            deleted_namespaces: BTreeSet::new(),
            posted: None,
            was_posted_in_full: false,
            published: ServicePublisher::default(),
            objects: None,
            activity: None,
            logs: None,
            lookups: None,
            revision_health: RevisionHealthTracker::default(),
            targets: BTreeMap::new(),
            facts_at: None,
            graph_at: None,
            tick_at: None,
            blind_sample_at: None,
            problems: ProblemIncidents::default(),
            problems_at: None,
            lost_metrics: lost_metrics::LostMetrics::default(),
            listed_problems: None,
            failures: SuspectedFailures::default(),
            names: PublishedNames::default(),
            names_at: None,
            usage_at: None,
            accepted_revision: 0,
            others_at: (None, None),
        }
    }

    /// Also publishes the objects that the agents' checks ask for. Without a source, the results of
    /// those checks are unknown.
    #[must_use]
    pub fn with_objects(mut self, source: Option<Arc<dyn ObjectSource>>) -> Self {
        self.objects =
            source.map(|source| ObjectPublisher::new(self.settings.cluster.clone(), source));
        self
    }

    /// Also publishes log patterns and events. Without a source, there are no changes, and only the
    /// events that arrive as telemetry.
    #[must_use]
    pub fn with_activity(mut self, source: Option<Arc<dyn ActivitySource>>) -> Self {
        self.activity.get_or_insert_default().source = source;
        self
    }

    /// Runs one round: ingests telemetry, updates the service graph, reports the cluster's state
    /// and grades actions. A standby observer only updates its baselines until the active one stops
    /// reporting. Without the coordinator, an observer still publishes facts, incidents and pages.
    ///
    /// # Errors
    /// Returns an error if a port is unavailable, except that a coordinator without an answer is a
    /// blind spot. The caller can call this again without loss.
    pub async fn step(&mut self, now: Timestamp) -> PortResult<()> {
        if self.take_duty(now).await? {
            self.work(now).await?;
        } else {
            self.ingest_telemetry(now).await?;
        }
        let refusal = self.coordinator_error.clone();
        refusal.filter(|e| !e.is_outage()).map_or(Ok(()), Err)
    }

    async fn work(&mut self, now: Timestamp) -> PortResult<()> {
        if !self.pending_watches.is_empty() {
            // A grade needs what the previous observer saw, even if no facts were accepted yet.
            let (bus, cluster) = (&self.bus, &self.settings.cluster);
            self.published.load_from_bus(bus, cluster, now).await?;
        }
        // Monitoring starts now and not at the beginning of the round that found the action,
        // because that round may have taken long.
        for entry in std::mem::take(&mut self.pending_watches) {
            // For a change made through git, monitoring starts only once the change has reached the
            // cluster. The coordinator enforces a timeout for that.
            match self.has_change_reached_cluster(&entry).await {
                Ok(true) if entry.work.action().kind().is_containment() => {
                    self.begin_grading_containment(&entry, now);
                }
                Ok(true) => self.start_watching_action(&entry, now),
                Ok(false) => self.pending_watches.push(entry),
                Err(error) => {
                    tracing::warn!(entry = %entry.id, %error, "failed to check whether the change was delivered");
                    self.pending_watches.push(entry);
                }
            }
        }
        // No error may keep the problems in the cluster's API from paging.
        let mut result = self.ingest_telemetry(now).await;
        self.fired_rules.expire(now);
        if result.is_ok() && mark_if_due(&mut self.facts_at, now, self.settings.facts_period_ms) {
            result = self.report_cluster_state(now).await;
            if self.standby_since.is_some() {
                return result;
            }
        }
        if result.is_ok() && mark_if_due(&mut self.graph_at, now, self.settings.graph_refresh_ms) {
            result = self.publish_graph(now).await;
        }
        result.and(self.publish_cluster_state(now).await)?;
        if self.connected_epoch().is_some() {
            self.coordinator_error = self.follow_ledger(now).await.err();
        }
        let inspected = Box::pin(self.inspect_next_suspect(now)).await;
        if let Some(epoch) = self.connected_epoch() {
            self.coordinator_error = self.send_grades(epoch).await.err();
        }
        inspected?;
        Box::pin(self.isolated.step(&self.bus, &self.reader, now)).await?;
        // These come last, because no action may wait for them.
        Box::pin(self.follow_logs(now)).await;
        if let Err(error) = Box::pin(self.answer_lookups(now)).await {
            tracing::warn!(%error, "failed to answer a tool's lookup");
        }
        if let Some(activity) = &mut self.activity {
            activity.step(&self.bus, &self.settings.cluster, now).await;
        }
        match &mut self.objects {
            Some(objects) => objects.step(&self.bus, now).await,
            None => Ok(()),
        }
    }

    /// Reads one more part of the old telemetry that a restarted observer finds. Returns false if
    /// none is left. A step reads only one part, and takes several round trips to the hub.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable. The caller can call this again without loss.
    pub async fn read_backlog(&mut self, now: Timestamp) -> PortResult<bool> {
        if self.is_behind {
            self.read_telemetry(now).await?;
        }
        Ok(self.is_behind)
    }

    /// Returns the limits and the failed reads that lose data.
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let mut spots = self.reader.blind_spots();
        spots.extend(self.intake.blind_spots());
        spots.extend(self.detector.blind_spots());
        spots.extend(self.edges.blind_spots());
        spots.extend(self.problems.blind_spot());
        spots.extend(clocks::coordinator_skew(self.clock_offset_ms));
        spots.extend(self.failures.blind_spot());
        spots.extend(self.logs.iter().flat_map(logs::LogSchedule::blind_spots));
        spots.extend(self.published.lost_graph.clone());
        spots.extend(
            self.coordinator_error
                .as_ref()
                .map(BlindSpot::without_coordinator),
        );
        spots.extend(self.objects.as_ref().and_then(ObjectPublisher::blind_spot));
        spots
    }

    /// Makes the next steps publish everything again, because the bus has lost its values.
    pub fn forget_published(&mut self) {
        self.published.forget_published();
        self.names.forget_published();
        self.problems.forget_published();
        self.graph_at = None;
        if let Some(activity) = &mut self.activity {
            activity.forget_published();
        }
        if let Some(objects) = &mut self.objects {
            objects.forget_published();
        }
    }

    /// Publishes the incidents, names and metrics that come from the cluster's API.
    async fn publish_cluster_state(&mut self, now: Timestamp) -> PortResult<()> {
        let is_scan_due = mark_if_due(&mut self.problems_at, now, PROBLEM_SCAN_INTERVAL_MS);
        if is_scan_due {
            self.listed_problems = self.spare_routes(self.reader.problems(now).await, now);
            self.search_suspects(now).await;
            self.read_page_settings(now).await;
        }
        if is_scan_due && let Some(listed) = &self.listed_problems {
            let cluster = &self.settings.cluster;
            let lost = self.lost_metrics.problem(
                cluster,
                self.detector.metrics_reports(),
                self.problems.is_open(&ServiceId::metrics_of(cluster)),
                now,
            );
            let found = Vec::from_iter(lost.into_iter().chain(listed.iter().cloned()));
            let facts = self.known.as_ref().map(|facts| &facts.services);
            let is_seen_by_agents = self
                .others_at
                .0
                .is_some_and(|at| now.since_ms(at) <= TELEMETRY_AGE_MS_MAX);
            self.problems
                .update(&self.bus, cluster, &found, facts, is_seen_by_agents, now)
                .await?;
        }
        if mark_if_due(&mut self.names_at, now, WORKLOAD_NAMES_INTERVAL_MS)
            && let Some(names) = self.reader.names()
        {
            let news = self
                .names
                .update(&self.bus, &self.settings.cluster, &names, now)
                .await?;
            for names in news {
                self.problems.note_names(&names);
                self.triggers.signed.register_workload(names.clone(), now);
                self.detector.register_workload(names);
            }
            let before = (self.graph.version(), self.graph.has_source());
            self.edges
                .resolve_probe_flows(&mut self.graph, &self.detector);
            // The flows have already waited for the names, so what they add is published at once.
            if (self.graph.version(), self.graph.has_source()) != before {
                self.graph_at = None;
            }
        }
        let is_measured_by_others = self
            .others_at
            .1
            .is_some_and(|at| now.since_ms(at) <= CONTAINER_METRICS_AGE_MS_MAX);
        if !is_measured_by_others && mark_if_due(&mut self.usage_at, now, METRICS_API_INTERVAL_MS) {
            // All points have the same time, so their order does not matter.
            let batches = self.reader.usage().await;
            let keyed: Vec<_> = batches
                .iter()
                .map(|batch| (batch, Digest::of(&to_json_bytes(batch))))
                .collect();
            for together in keyed.chunks(CONCURRENT_PUTS) {
                let mut sends = Vec::new();
                for (batch, key) in together {
                    sends.push(self.bus.publish(batch, key));
                }
                futures::future::try_join_all(sends).await?;
            }
        }
        Ok(())
    }

    async fn search_suspects(&mut self, now: Timestamp) {
        self.edges
            .forget_failures_before(now.plus_ms(-FAILED_HOST_AGE_MS_MAX));
        // While the cluster is unknown, so is the end of a failure.
        let (Some(problems), Some(known)) = (&self.listed_problems, &self.known) else {
            return;
        };
        // The observer's own anomalies make the suspects known by the time an agent diagnoses.
        let losses: Vec<_> = self.detector.losses_of_pods().collect();
        let own = suffering::signs_of_failure(&self.active).chain(&losses);
        let seen = Observations {
            problems,
            anomalies: own.chain(self.problems.anomalies_of_agents()).collect(),
            graph: &self.graph,
            edges: &self.edges,
            facts: &known.services,
        };
        self.failures.search(&self.reader, &seen, now).await;
        self.problems.note_suspects(self.failures.found());
    }

    async fn ingest_telemetry(&mut self, now: Timestamp) -> PortResult<()> {
        let Some(at) = self.read_telemetry(now).await? else {
            return Ok(());
        };
        let topic = topics::FRESHNESS.at(&self.settings.cluster);
        topic.put(&self.bus, &Freshness { at }).await?;
        self.weeks.update(&self.bus, &mut self.detector).await;
        self.read_acceptances().await
    }

    /// Returns the time of the update of the baselines, if one was due.
    async fn read_telemetry(&mut self, now: Timestamp) -> PortResult<Option<Timestamp>> {
        self.intake.set_time(now);
        let is_past = !self.intake.is_caught_up(now, TELEMETRY_AGE_MS_MAX);
        let mut readers = telemetry::SignalReaders {
            detector: &mut self.detector,
            edges: &mut self.edges,
            graph: &mut self.graph,
            signed: &mut self.triggers.signed,
            suspects: &mut self.suspects,
            isolated: &mut self.isolated,
            activity: &mut self.activity,
            newest: &mut self.others_at.0,
            newest_of_container: &mut self.others_at.1,
            backlog: is_past.then(|| BacklogTicker::new(self.tick_at, self.settings.tick_ms, now)),
            now,
        };
        let draining = self
            .intake
            .drain(&self.bus, |signal| readers.observe(signal));
        let taken = draining.await?;
        self.tick_at = readers
            .backlog
            .and_then(|backlog| backlog.last_tick())
            .or(self.tick_at);
        self.is_behind = taken > 0 && !self.intake.is_caught_up(now, TELEMETRY_AGE_MS_MAX);
        if taken == 0 {
            // Without telemetry, nothing else would prompt the samples of an action's pods.
            if self.intake.is_without_measurements()
                && mark_if_due(&mut self.blind_sample_at, now, self.settings.tick_ms)
            {
                self.record_samples(now);
            }
            return Ok(None);
        }
        let data_now = self
            .intake
            .newest_event_time()
            .map_or(now, |newest| newest.min(now));
        if mark_if_due(&mut self.tick_at, data_now, self.settings.tick_ms) {
            if let Some(facts) = self.known.as_ref().filter(|_| !is_past) {
                let readings = |service: &ServiceId| self.published.readings(service);
                self.detector.observe_workloads(facts, readings, data_now);
            }
            self.active = self.detector.tick(data_now);
            self.fired_rules.record(&self.active);
            self.record_samples(self.detector.metrics_complete_until(data_now));
            return Ok(Some(data_now));
        }
        Ok(None)
    }

    /// Reads the levels that people have accepted, so that actions are graded against them.
    async fn read_acceptances(&mut self) -> PortResult<()> {
        let accepted = Acceptance::TOPICS.of(&self.settings.cluster);
        for acceptance in accepted
            .read_new(&self.bus, &mut self.accepted_revision)
            .await?
        {
            self.detector.accept(&acceptance);
        }
        Ok(())
    }
}

fn to_json_bytes<T: serde::Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("serialization cannot fail")
}

/// A metric's current value and its baseline, if they are known.
type CurrentAndBaseline = Option<(f64, Option<f64>)>;

/// Returns the latency (p95, in seconds) and the error ratio of a service.
fn latency_and_error_ratio(
    detector: &Detector,
    service: &ServiceId,
) -> (CurrentAndBaseline, CurrentAndBaseline) {
    let (mut latency, mut errors) = (None, None);
    for series in detector.series_of(service) {
        let Some((_, value)) = series.points.last() else {
            continue;
        };
        match series.symptom {
            // The detector stores latency in milliseconds.
            Symptom::LatencyHigh => {
                latency = Some((*value / 1000.0, series.expected.map(|e| e / 1000.0)))
            }
            Symptom::ErrorRateHigh => errors = Some((*value, series.expected)),
            _ => {}
        }
    }
    (latency, errors)
}
