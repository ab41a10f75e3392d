//! The observer maintains the service graph, posts facts and grades actions. It is deterministic,
//! read-only and uses no model.

mod first_scan;
mod foreign_changes;
mod names;
mod paging;
mod problems;
mod published;

use crate::monitor::{Health, Sample, Watch};
use foreign_changes::{ForeignChanges, PROPOSALS_MAX};
use names::PublishedNames;
use picket_core::action::{Digest, Remediation};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::graph::ServiceGraph;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::incident_record::Freshness;
use picket_core::ledger::EntryState;
use picket_core::outcome::{Outcome, Report};
use picket_core::ports::{Bus, ClusterReader, Coordinator, PortError, PortResult};
use picket_core::proposal::Work;
use picket_core::signal::{Signal, SignalBatch};
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedFacts};
use picket_detection::edges::EdgeFinder;
use picket_detection::intake::{BacklogTicker, Intake};
use picket_detection::{DetectionSettings, Detector};
use problems::ProblemIncidents;
use published::ServicePublisher;
use std::collections::{BTreeMap, BTreeSet};

/// The settings of an observer.
#[derive(Clone, Debug)]
pub struct ObserverSettings {
    /// The cluster that the observer watches.
    pub cluster: ClusterName,
    /// A part of the name of the observer's durable consumer.
    pub name: String,
    /// Event time between two posts of facts.
    pub facts_period_ms: i64,
    /// Event time between two publications of the graph. An edge without calls is removed after
    /// twenty of them.
    pub graph_refresh_ms: i64,
    /// Event time between two updates of the baselines.
    pub tick_ms: i64,
    /// How long an action is watched.
    pub monitor_window_ms: i64,
    pub detection: DetectionSettings,
}

/// The error budget of a service: one request in a hundred may fail. A burn rate of 1 uses exactly
/// this budget.
const ERROR_BUDGET: f64 = 0.01;
/// An anomaly counts as over if it was last seen longer ago than this.
const EVENT_FRESH_MS: i64 = 10_000;
/// A standby observer takes over after this many missed readings.
const READINGS_MISSED: i64 = 4;
/// The maximum number of services in one command. A command may have a megabyte, and a service with
/// many callers takes one or two kilobytes.
const SERVICES_IN_COMMAND: usize = 500;
/// The target of an action is read directly for this long after the action, because a watch may
/// report its last pods late.
const TARGET_AFTER_MS: i64 = 60_000;
/// The maximum number of callers that are watched together with an action's target.
const CALLERS_MAX: usize = 8;
/// The maximum number of unrelated services that the target is compared with.
const PEERS_MAX: usize = 12;
/// An edge is removed after this many refresh intervals without a call.
const EDGE_REFRESHES: i64 = 20;
/// The time between two checks for problems in the cluster's API.
const PROBLEMS_EVERY_MS: i64 = 5_000;
/// The time between two updates of the names of workloads.
const NAMES_EVERY_MS: i64 = 10_000;
/// Agents cannot detect current problems from telemetry that is older than this.
const TELEMETRY_FRESH_MS: i64 = 120_000;
/// The time between two readings of the cluster's metrics API.
const USAGE_EVERY_MS: i64 = 30_000;
/// The metrics API is not used if telemetry has contained container metrics within this time.
const MEASURED_BY_OTHERS_MS: i64 = 600_000;

/// The observer of one cluster.
#[derive(Debug)]
pub struct Observer<B, C, R> {
    settings: ObserverSettings,
    bus: B,
    coordinator: C,
    reader: R,
    intake: Intake,
    detector: Detector,
    edges: EdgeFinder,
    graph: ServiceGraph,
    active: Vec<Anomaly>,
    epoch: Option<u64>,
    /// Whether another observer has taken over. This one is on standby until the other one stops
    /// posting facts.
    is_standby: bool,
    seq: u64,
    revision: u64,
    watches: BTreeMap<EntryId, (ServiceId, Watch)>,
    /// The watched actions that already have a good grade. The observer still looks for harm until
    /// their window ends.
    settled: BTreeSet<EntryId>,
    /// Whether pods of the target were missing or not ready when the action was permitted.
    lacked_pods: BTreeMap<EntryId, Option<bool>>,
    /// Actions that the last round found in the ledger and that are not watched yet.
    pending_watches: Vec<LedgerEntry>,
    grades: Vec<(EntryId, Outcome)>,
    foreign_changes: ForeignChanges,
    /// The last facts that the coordinator accepted.
    posted: Option<ClusterFacts>,
    published: ServicePublisher,
    /// The targets of open and recent actions, with the time at which they were last open.
    targets: BTreeMap<ServiceId, Timestamp>,
    facts_at: Option<Timestamp>,
    graph_at: Option<Timestamp>,
    tick_at: Option<Timestamp>,
    problems: ProblemIncidents,
    problems_at: Option<Timestamp>,
    names: PublishedNames,
    names_at: Option<Timestamp>,
    usage_at: Option<Timestamp>,
    /// The times of the newest signal from other senders, and of their newest container metric.
    others_at: (Option<Timestamp>, Option<Timestamp>),
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Creates an observer. The first step registers it.
    #[must_use]
    pub fn new(settings: ObserverSettings, bus: B, coordinator: C, reader: R) -> Self {
        let intake = Intake::new(&settings.name, &settings.cluster, false);
        let detector = Detector::new(settings.detection.clone());
        Self {
            settings,
            bus,
            coordinator,
            reader,
            intake,
            detector,
            edges: EdgeFinder::default(),
            graph: ServiceGraph::default(),
            active: Vec::new(),
            epoch: None,
            is_standby: false,
            seq: 0,
            revision: 0,
            watches: BTreeMap::new(),
            settled: BTreeSet::new(),
            lacked_pods: BTreeMap::new(),
            pending_watches: Vec::new(),
            grades: Vec::new(),
            foreign_changes: ForeignChanges::default(),
            posted: None,
            published: ServicePublisher::default(),
            targets: BTreeMap::new(),
            facts_at: None,
            graph_at: None,
            tick_at: None,
            problems: ProblemIncidents::default(),
            problems_at: None,
            names: PublishedNames::default(),
            names_at: None,
            usage_at: None,
            others_at: (None, None),
        }
    }

    /// Runs one round: telemetry, graph, facts, grades. A standby observer only updates its
    /// baselines until the facts of its cluster are outdated.
    ///
    /// # Errors
    /// Returns an error if a port is unavailable. The caller can call this again without loss.
    pub async fn step(&mut self, now: Timestamp) -> PortResult<()> {
        let epoch = match self.epoch {
            Some(epoch) => epoch,
            None if self.is_standby && !self.is_needed().await? => {
                return self.ingest_telemetry(now).await;
            }
            None => self.register(now).await?,
        };
        // The watch starts now and not at the beginning of the round that found the action, because
        // that round may have taken long.
        for entry in std::mem::take(&mut self.pending_watches) {
            // The watch of a change in a git repository starts with its delivery. The coordinator
            // limits the time for that.
            match self.has_arrived(&entry).await {
                Ok(true) => self.watch(&entry, now),
                Ok(false) => self.pending_watches.push(entry),
                Err(error) => {
                    tracing::warn!(entry = %entry.id, %error, "failed to check whether the change was delivered");
                    self.pending_watches.push(entry);
                }
            }
        }
        self.ingest_telemetry(now).await?;
        if due(&mut self.facts_at, now, self.settings.facts_period_ms) {
            self.post_facts(epoch).await?;
        }
        if due(&mut self.graph_at, now, self.settings.graph_refresh_ms) {
            self.publish_graph(now).await?;
        }
        self.publish_cluster_state(now).await?;
        self.follow_ledger(now).await?;
        self.send_grades(epoch).await
    }

    /// Publishes the incidents, names and metrics that come from the cluster's API.
    async fn publish_cluster_state(&mut self, now: Timestamp) -> PortResult<()> {
        if due(&mut self.problems_at, now, PROBLEMS_EVERY_MS)
            && let Some(found) = self.reader.problems(now).await
        {
            let facts = self.posted.as_ref().map(|facts| &facts.services);
            let is_seen_by_agents = self
                .others_at
                .0
                .is_some_and(|at| now.since_ms(at) <= TELEMETRY_FRESH_MS);
            self.problems
                .update(
                    &self.bus,
                    &self.settings.cluster,
                    &found,
                    facts,
                    is_seen_by_agents,
                    now,
                )
                .await?;
        }
        if due(&mut self.names_at, now, NAMES_EVERY_MS)
            && let Some(names) = self.reader.names()
        {
            let news = self
                .names
                .update(&self.bus, &self.settings.cluster, &names, now)
                .await?;
            news.into_iter()
                .for_each(|names| self.detector.register_workload(names));
        }
        let is_measured_by_others = self
            .others_at
            .1
            .is_some_and(|at| now.since_ms(at) <= MEASURED_BY_OTHERS_MS);
        if !is_measured_by_others && due(&mut self.usage_at, now, USAGE_EVERY_MS) {
            for batch in self.reader.usage().await {
                self.bus.publish(&batch, &Digest::of(&json(&batch))).await?;
            }
        }
        Ok(())
    }

    async fn has_arrived(&self, entry: &LedgerEntry) -> PortResult<bool> {
        match &entry.report {
            Some(Report::Applied { receipt }) if receipt.object.delivered().is_some() => {
                self.reader.shows(receipt).await
            }
            _ => Ok(true),
        }
    }

    async fn register(&mut self, now: Timestamp) -> PortResult<u64> {
        let id = format!("register-observer-{}-{}", self.settings.cluster, now.0);
        match self
            .coordinator
            .submit(id.into(), Command::Register)
            .await?
        {
            Answer::Epoch { epoch } => {
                (self.epoch, self.is_standby) = (Some(epoch), false);
                Ok(epoch)
            }
            other => Err(PortError::refused("register", format!("{other:?}"))),
        }
    }

    /// Returns whether the active observer has missed several readings.
    async fn is_needed(&self) -> PortResult<bool> {
        let ages_ms = self.coordinator.status().await?.facts_age_ms;
        Ok(ages_ms
            .get(&self.settings.cluster)
            .is_none_or(|age_ms| *age_ms > READINGS_MISSED * self.settings.facts_period_ms))
    }

    async fn ingest_telemetry(&mut self, now: Timestamp) -> PortResult<()> {
        let (detector, edges, graph) = (&mut self.detector, &mut self.edges, &mut self.graph);
        let (newest, newest_of_container) = (&mut self.others_at.0, &mut self.others_at.1);
        let is_past = !self.intake.is_live(now, TELEMETRY_FRESH_MS);
        let mut backlog =
            is_past.then(|| BacklogTicker::new(self.tick_at, self.settings.tick_ms, now));
        let taken = self
            .intake
            .drain(&self.bus, |signal| {
                let at = Some(signal.at());
                let is_of_container = matches!(signal, Signal::Metric(point) if point.name == "container.memory.working_set");
                let is_new = at > *newest || (is_of_container && at > *newest_of_container);
                if is_new && !signal.resource().attributes.contains_key(SignalBatch::SOURCE) {
                    *newest = (*newest).max(at);
                    if is_of_container {
                        *newest_of_container = (*newest_of_container).max(at);
                    }
                }
                if let Some(at) = backlog.as_mut().and_then(|backlog| backlog.advance(signal.at())) {
                    detector.tick(at);
                }
                detector.observe(signal);
                edges.observe(signal, graph, detector);
            })
            .await?;
        self.tick_at = backlog
            .and_then(|backlog| backlog.last_tick())
            .or(self.tick_at);
        if taken == 0 {
            return Ok(());
        }
        let data_now = self.intake.newest().map_or(now, |newest| newest.min(now));
        if due(&mut self.tick_at, data_now, self.settings.tick_ms) {
            self.active = self.detector.tick(data_now);
            self.record_samples(self.detector.seen_until(data_now));
            let freshness = Freshness { at: data_now };
            self.bus
                .put(&Freshness::topic(&self.settings.cluster), json(&freshness))
                .await?;
        }
        Ok(())
    }

    /// Records the current health of each watched target, its callers and its peers.
    fn record_samples(&mut self, at: Timestamp) {
        let acted_on: BTreeSet<_> = self
            .watches
            .values()
            .map(|(service, _)| service.clone())
            .collect();
        let posted = self.posted.as_ref();
        for (service, watch) in self.watches.values_mut() {
            let health = |of: &ServiceId| health(&self.detector, &self.active, of, at);
            let callers = watch
                .before
                .callers
                .keys()
                .map(|of| (of.clone(), health(of)))
                .collect();
            // A service with an action of its own is no longer suitable for comparison.
            let peers = watch
                .before
                .peers
                .keys()
                .filter(|of| !acted_on.contains(*of))
                .map(|of| (of.clone(), health(of)))
                .collect();
            watch.after.push(Sample {
                target: health(service),
                callers,
                peers,
                lacks_pods: lacks_pods(posted, service),
            });
        }
    }

    async fn post_facts(&mut self, epoch: u64) -> PortResult<()> {
        // The time is read from the coordinator before the cluster is read, so the facts can only
        // be younger than they claim [M9].
        let echo = self.coordinator.now(self.revision).await?;
        // The reservations are read first too. An action that is claimed meanwhile may then be
        // counted twice, but a released one is never missed.
        let open = self.coordinator.entries(0).await?;
        let reserved = open
            .iter()
            .filter(|e| e.holds_budget())
            .map(expected_unready_pods)
            .collect();
        self.targets
            .retain(|_, open_at| echo.since_ms(*open_at) < TARGET_AFTER_MS);
        let of_cluster = open
            .iter()
            .map(|e| &e.work.action().service)
            .filter(|service| service.cluster == self.settings.cluster);
        self.targets
            .extend(of_cluster.map(|service| (service.clone(), echo)));
        let read = self
            .reader
            .read(&reserved, &self.targets.keys().cloned().collect())
            .await?;
        // Watches may not have reported the newest changes yet.
        let echo = echo.plus_ms(-self.reader.staleness_ms());
        let mut readings = BTreeMap::new();
        let mut services = BTreeMap::new();
        for (id, facts, sizes) in read {
            self.graph.observe_service(&id);
            self.foreign_changes.read(&id, &sizes, echo);
            services.insert(id.clone(), self.complete(&id, facts));
            readings.insert(id, sizes);
        }
        let cluster = self.settings.cluster.clone();
        let facts = ClusterFacts {
            cluster,
            observer_epoch: epoch,
            seq: self.seq,
            echo,
            graph_version: self.graph.version(),
            services,
        };
        self.post(&facts).await?;
        self.published.update(&self.bus, &facts, &readings).await?;
        let published = PublishedFacts {
            facts: facts.without_services(),
            readings: BTreeMap::new(),
            services_apart: true,
        };
        self.bus
            .put(&topics::facts(&self.settings.cluster), json(&published))
            .await
    }

    /// Posts the changes since the last accepted facts, or all facts if the coordinator does not
    /// support changes.
    async fn post(&mut self, facts: &ClusterFacts) -> PortResult<()> {
        let (mut known, mut is_complete) = match self
            .posted
            .take()
            .filter(|known| known.observer_epoch == facts.observer_epoch)
        {
            Some(known) => (known, false),
            None => {
                // The first command of a large cluster contains only some of the services. Its old
                // timestamp prevents actions until the rest has followed.
                let first = self.page(facts.clone(), Timestamp::default());
                self.post_whole(&first).await?;
                let is_complete = first.services.len() == facts.services.len();
                (first, is_complete)
            }
        };
        while !is_complete {
            let (changes, gone) = facts.changes_since(&known);
            let changed = changes.services.len();
            let page = self.page(changes, known.echo);
            is_complete = page.services.len() == changed;
            let command = Command::PostChanges {
                facts: Box::new(page.clone()),
                since: known.seq,
                gone: gone.clone(),
            };
            match self.submit_facts("-changes", command).await {
                Ok(Answer::Refused { .. }) | Err(PortError::Refused { .. }) => {
                    // A coordinator of the first releases does not support this command and needs
                    // all facts at once.
                    self.seq += 1;
                    known = ClusterFacts {
                        seq: self.seq,
                        ..facts.clone()
                    };
                    is_complete = true;
                    self.post_whole(&known).await?;
                }
                Ok(_) => known.apply_changes(page, &gone),
                Err(error) => return Err(error),
            }
        }
        self.posted = Some(known);
        Ok(())
    }

    async fn post_whole(&mut self, facts: &ClusterFacts) -> PortResult<()> {
        match self
            .submit_facts(
                "",
                Command::PostFacts {
                    facts: Box::new(facts.clone()),
                },
            )
            .await?
        {
            Answer::Refused { violations } => {
                (self.epoch, self.is_standby) = (None, true);
                Err(PortError::refused("facts", format!("{violations:?}")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the part of these services that fits into one command. While some are missing, the
    /// facts keep the timestamp `echo`.
    fn page(&mut self, mut facts: ClusterFacts, echo: Timestamp) -> ClusterFacts {
        self.seq += 1;
        facts.seq = self.seq;
        if let Some(next) = facts.services.keys().nth(SERVICES_IN_COMMAND).cloned() {
            drop(facts.services.split_off(&next));
            facts.echo = echo;
        }
        facts
    }

    async fn submit_facts(&self, suffix: &str, command: Command) -> PortResult<Answer> {
        let id = format!(
            "facts-{}-{}-{}{suffix}",
            self.settings.cluster,
            self.epoch.unwrap_or_default(),
            self.seq
        );
        self.coordinator.submit(id.into(), command).await
    }

    /// Completes the facts from the cluster's API with the graph and the telemetry.
    fn complete(&self, id: &ServiceId, mut facts: ServiceFacts) -> ServiceFacts {
        facts.dependants = self.graph.dependants(id).into_keys().collect();
        let touched: BTreeSet<_> = self
            .graph
            .callers(id)
            .into_iter()
            .map(|s| s.namespace)
            .chain([id.namespace.clone()])
            .collect();
        facts.namespaces_touched = touched.into_iter().collect();
        let (_, errors) = service_level(&self.detector, id);
        // Service level objectives that users define take precedence over the estimate from the
        // error ratio.
        let configured = self
            .tick_at
            .and_then(|now| self.detector.burn_rate(id, now));
        facts.error_budget_burn =
            configured.unwrap_or_else(|| errors.map_or(0.0, |(now, _)| now / ERROR_BUDGET));
        facts
    }

    async fn publish_graph(&mut self, now: Timestamp) -> PortResult<()> {
        self.graph
            .forget_calls_before(now.plus_ms(-EDGE_REFRESHES * self.settings.graph_refresh_ms));
        self.published
            .update_graph(
                &self.bus,
                &self.settings.cluster,
                json(&self.graph.snapshot()),
                now,
            )
            .await
    }

    async fn follow_ledger(&mut self, now: Timestamp) -> PortResult<()> {
        let page = self.coordinator.watch(self.revision, 0).await?;
        let entries = if page.compacted || self.revision == 0 {
            self.coordinator.entries(PROPOSALS_MAX).await?
        } else {
            page.changes.into_iter().map(|c| c.entry).collect()
        };
        self.revision = page.revision;
        for entry in entries {
            self.apply_entry(entry);
        }
        // Actions are graded by metrics from the time after them, which may arrive late.
        let seen = self.detector.seen_until(now);
        let window_ms = self.settings.monitor_window_ms;
        let is_over = |watch: &Watch| seen.since_ms(watch.applied_at) >= window_ms;
        let settled = &self.settled;
        self.watches
            .retain(|id, (_, watch)| !(settled.contains(id) && is_over(watch)));
        self.settled.retain(|id| self.watches.contains_key(id));
        for (id, (_, watch)) in &self.watches {
            if self.grades.iter().any(|(known, _)| known == id) {
                continue;
            }
            let is_settled = self.settled.contains(id);
            let grade = if is_settled {
                watch.late_harm(window_ms)
            } else {
                watch.grade(seen, window_ms)
            };
            self.grades
                .extend(grade.map(|outcome| (id.clone(), outcome)));
        }
        for (id, outcome) in &self.grades {
            let is_good = matches!(
                outcome,
                Outcome::Recovered { .. } | Outcome::NoEffect { .. }
            );
            match self.watches.get(id) {
                // A good grade lets the next action begin. The observer still watches this one
                // until its window ends.
                Some((_, watch)) if is_good && !watch.undo && !is_over(watch) => {
                    self.settled.insert(id.clone());
                }
                // The observer repeats the grade until the ledger shows it, because an undo that is
                // impossible now may be possible after the next reading.
                Some(_) if self.settled.contains(id) => {}
                _ => drop(self.watches.remove(id)),
            }
        }
        Ok(())
    }

    fn apply_entry(&mut self, entry: LedgerEntry) {
        if entry.work.action().service.cluster != self.settings.cluster {
            return;
        }
        self.foreign_changes.apply_entry(&entry);
        self.pending_watches.retain(|known| known.id != entry.id);
        let is_settled = entry.state == EntryState::Settled
            && entry.child.is_none()
            && !matches!(entry.outcome, Some(Outcome::Regressed { .. }));
        match entry.state {
            EntryState::Observing => self.pending_watches.push(entry),
            EntryState::Permitted => {
                let lacked = lacks_pods(self.posted.as_ref(), &entry.work.action().service);
                self.lacked_pods.insert(entry.id, lacked);
            }
            EntryState::Claimed => {}
            _ => {
                self.lacked_pods.remove(&entry.id);
                if !(is_settled && self.settled.contains(&entry.id)) {
                    self.watches.remove(&entry.id);
                }
            }
        }
    }

    fn watch(&mut self, entry: &LedgerEntry, now: Timestamp) {
        let service = &entry.work.action().service;
        if !self.watches.contains_key(&entry.id) {
            // Harm that appears from now on may come from this action, so the earlier watches of
            // the service end.
            let settled = &self.settled;
            self.watches
                .retain(|id, (of, _)| !(settled.contains(id) && of == service));
            let at = self.detector.seen_until(now);
            let health = |of: &ServiceId| health(&self.detector, &self.active, of, at);
            let acted_on: BTreeSet<_> = self
                .watches
                .values()
                .map(|(service, _)| service.clone())
                .collect();
            let before = Sample {
                target: health(service),
                callers: callers(&self.graph, service)
                    .into_iter()
                    .map(|of| (of.clone(), health(&of)))
                    .collect(),
                peers: peers(&self.graph, service, &acted_on)
                    .into_iter()
                    .map(|of| (of.clone(), health(&of)))
                    .collect(),
                lacks_pods: self.lacked_pods.remove(&entry.id).flatten(),
            };
            let watch = Watch {
                kind: entry.work.action().kind(),
                undo: matches!(entry.work, Work::Undo { .. }),
                symptoms: entry.proposal.symptoms.clone(),
                applied_at: now,
                before,
                after: Vec::new(),
            };
            self.watches
                .insert(entry.id.clone(), (service.clone(), watch));
        }
    }

    async fn send_grades(&mut self, epoch: u64) -> PortResult<()> {
        while let Some((entry, outcome)) = self.grades.first().cloned() {
            let is_late =
                self.settled.contains(&entry) && matches!(outcome, Outcome::Regressed { .. });
            let late = if is_late {
                format!("-{}", self.seq)
            } else {
                String::new()
            };
            let command = Command::Grade {
                entry: entry.clone(),
                observer_epoch: epoch,
                outcome,
            };
            self.coordinator
                .submit(format!("grade-{entry}-{epoch}{late}").into(), command)
                .await?;
            self.grades.remove(0);
        }
        while let Some((entry, evidence)) = self.foreign_changes.first().cloned() {
            let id = format!("foreign-{entry}-{epoch}");
            let command = Command::ForeignEvidence {
                entry,
                observer_epoch: epoch,
                evidence: Box::new(evidence),
            };
            self.coordinator.submit(id.into(), command).await?;
            self.foreign_changes.mark_submitted();
        }
        Ok(())
    }
}

/// Returns whether a pod of the service is missing or not ready; `None` if the facts do not contain
/// the service.
fn lacks_pods(posted: Option<&ClusterFacts>, service: &ServiceId) -> Option<bool> {
    let known = posted?.services.get(service)?;
    Some(known.ready < known.desired.max(known.total))
}

/// Returns the callers that are watched together with the service.
fn callers(graph: &ServiceGraph, service: &ServiceId) -> Vec<ServiceId> {
    graph
        .callers(service)
        .into_iter()
        .filter(|caller| caller != service)
        .take(CALLERS_MAX)
        .collect()
}

/// Returns services of the same cluster that have no direct or indirect calls to or from this one,
/// spread evenly over their names.
fn peers(
    graph: &ServiceGraph,
    service: &ServiceId,
    acted_on: &BTreeSet<ServiceId>,
) -> Vec<ServiceId> {
    let (above, below) = (graph.dependants(service), graph.dependencies(service));
    let unrelated = |of: &&ServiceId| {
        *of != service
            && of.cluster == service.cluster
            && !above.contains_key(*of)
            && !below.contains_key(*of)
            && !acted_on.contains(*of)
    };
    let all: Vec<_> = graph.services().filter(unrelated).collect();
    all.iter()
        .step_by(all.len().div_ceil(PEERS_MAX).max(1))
        .map(|of| (*of).clone())
        .collect()
}

/// Returns the number of pods that may be not ready because of the action: those that it takes down
/// and those that it adds.
fn expected_unready_pods(entry: &LedgerEntry) -> (EntryId, u32) {
    let added = match entry.work.action().remediation {
        Remediation::Scale { replicas, from } => replicas.abs_diff(from),
        _ => 0,
    };
    (entry.id.clone(), entry.cost_pods.max(added))
}

fn due(last: &mut Option<Timestamp>, now: Timestamp, period_ms: i64) -> bool {
    let is_due = last.is_none_or(|last| now.since_ms(last) >= period_ms);
    if is_due {
        *last = Some(now);
    }
    is_due
}

fn json<T: serde::Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("boundary types are plain data")
}

/// The current and the usual value.
type Level = Option<(f64, Option<f64>)>;

/// Returns the latency (p95, in seconds) and the error ratio of a service.
fn service_level(detector: &Detector, service: &ServiceId) -> (Level, Level) {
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

fn health(detector: &Detector, active: &[Anomaly], service: &ServiceId, at: Timestamp) -> Health {
    let (latency, errors) = service_level(detector, service);
    // The detector reports an event as active for some time after it. Here it counts only while it
    // still happens.
    let fresh = |a: &&Anomaly| &a.service == service && at.since_ms(a.last_seen) <= EVENT_FRESH_MS;
    let mut symptoms: Vec<_> = active.iter().filter(fresh).map(|a| a.symptom).collect();
    symptoms.sort_unstable();
    symptoms.dedup();
    Health {
        at,
        active: symptoms,
        p95_s: latency.map(|l| l.0),
        p95_usual_s: latency.and_then(|l| l.1),
        error_ratio: errors.map(|e| e.0),
        error_ratio_usual: errors.and_then(|e| e.1),
        reported: detector.requests_reported(service),
    }
}
