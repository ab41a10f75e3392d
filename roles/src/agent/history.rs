//! Connects the agents with the store. Requests run as background tasks, at most one of each kind,
//! so the agents never wait for the store.

use crate::store::client::{BusStore, StoreLine, read_stored_findings, retry, send_records};
use picket_agent_runtime::{AgentGroup, IncidentCase};
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::incident_curves::IncidentCurves;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::telemetry_coverage::TelemetryCoverage;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_detection::{Detector, LearnedServiceState};
use picket_nats::JetStreamBus;
use picket_store::{
    Baselines, FindingQuery, IncidentOccurrence, MetricSummary, StoreClient as _, StoreRequest,
    SummaryInterval, ValueSummary,
};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

/// Time between two saves of the baselines. It must be shorter than the bus's retention, because a
/// restarted agent replays the telemetry since the last save.
const BASELINE_SAVE_INTERVAL_MS: i64 = 10 * 60_000;
/// Maximum number of services whose baselines one step uploads, to keep the step short.
const BASELINE_UPLOADS_PER_STEP_MAX: usize = 25;
/// Maximum age of the metrics that are sent to the store. The detector keeps samples this long at
/// the default interval.
const METRIC_UPLOAD_AGE_MAX_MS: i64 = 29 * 60_000;
const INCIDENT_LOOKUP_DEADLINE: Duration = Duration::from_secs(120);
/// Time between two uploads of an incident's curves. The store appends the new points.
const CURVE_UPLOAD_INTERVAL_MS: i64 = 15_000;
/// The same for an incident that rests. The detector keeps its samples much longer.
const RESTING_CURVE_UPLOAD_INTERVAL_MS: i64 = 5 * 60_000;
/// Maximum number of incidents whose curves one step uploads, to keep the step short.
const CURVE_UPLOADS_PER_STEP_MAX: usize = 4;
const COVERAGE_INTERVAL_MS: i64 = 60_000;

pub struct HistorySync<B = JetStreamBus, S = JetStreamBus> {
    bus: B,
    store: S,
    /// The agent under whose name the process saves its baselines.
    agent: AgentKind,
    /// Whether this process writes metrics to the store. All agents read the same telemetry, so
    /// only one does.
    writes_measures: bool,
    loading: JoinSet<Vec<(ServiceId, LearnedServiceState)>>,
    findings: JoinSet<Vec<FindingRecord>>,
    clusters: BTreeMap<ClusterName, ClusterUploads>,
    /// For each incident, the fingerprint that was last used to search the store for earlier
    /// occurrences.
    looked_up: BTreeMap<IncidentId, String>,
    lookup: JoinSet<(IncidentId, Option<String>)>,
    /// When each incident's curves were last recorded, and the time of its diagnosis then.
    recorded: BTreeMap<IncidentId, (Timestamp, Option<Timestamp>)>,
    curves: JoinSet<()>,
}

impl HistorySync {
    /// Returns `None` without agents.
    pub fn start(bus: JetStreamBus, kinds: &[AgentKind]) -> Option<Self> {
        Self::with_store(bus.clone(), bus, kinds)
    }
}

impl<B: Bus + Clone + 'static, S: StoreLine> HistorySync<B, S> {
    pub fn with_store(bus: B, store: S, kinds: &[AgentKind]) -> Option<Self> {
        // Prefer the baselines of the FinOps agent, because only they include idle time.
        let agent = *kinds
            .iter()
            .min_by_key(|kind| (**kind != AgentKind::FinOps, **kind))?;
        Some(Self {
            bus,
            store,
            agent,
            writes_measures: kinds.contains(&AgentKind::Sre),
            loading: JoinSet::new(),
            findings: JoinSet::new(),
            clusters: BTreeMap::new(),
            looked_up: BTreeMap::new(),
            lookup: JoinSet::new(),
            recorded: BTreeMap::new(),
            curves: JoinSet::new(),
        })
    }

    /// Starts to load the baselines and the findings of the clusters that are new to this replica.
    pub fn set_clusters(&mut self, own: &[ClusterName]) {
        self.clusters.retain(|name, _| own.contains(name));
        let mut new = own.to_vec();
        new.retain(|name| !self.clusters.contains_key(name));
        if !new.is_empty() {
            let uploads = new.iter().map(|name| (name.clone(), Default::default()));
            self.clusters.extend(uploads);
            let store = || self.store.clone();
            self.loading
                .spawn(load_baselines(store(), self.agent, new.clone()));
            self.findings.spawn(load_findings(store(), new));
        }
    }

    /// Passes the store's responses to the agents, and starts the next requests. Stored findings
    /// wait until the agents have read the newer ones from the bus, which `has_stepped` says.
    pub async fn step(
        &mut self,
        agents: &mut AgentGroup<
            impl Bus,
            impl Coordinator,
            impl DiagnosticEngine,
            impl SafetyPolicyEngine,
        >,
        has_stepped: bool,
        now: Timestamp,
    ) -> PortResult<()> {
        if let Some(Ok(stored)) = self.loading.try_join_next() {
            tracing::info!(services = stored.len(), "read baselines from the store");
            agents.restore_detector_state(stored);
        }
        if has_stepped && let Some(Ok(stored)) = self.findings.try_join_next() {
            agents.restore_findings(stored, now);
        }
        for (cluster, detector) in agents.live_detectors(now) {
            let outbox = self.clusters.entry(cluster.clone()).or_default();
            if self.writes_measures {
                outbox.upload_metric_summaries(&self.store, detector);
                outbox.publish_coverage(&self.bus, cluster, detector, now);
            }
            // Save only after the stored baselines are loaded. Otherwise newly learned baselines
            // would overwrite weeks of history.
            if self.loading.is_empty() {
                outbox.send_baselines(&self.store, self.agent, detector, now);
            }
        }
        if is_idle(&mut self.curves) {
            let due = self.take_due_curves(agents.cases().collect(), now);
            self.upload_curves(due.iter().filter_map(|id| agents.curves_of(id)).collect());
        }
        self.start_incident_lookup(agents.cases().collect());
        match self.lookup.try_join_next() {
            Some(Ok((id, text))) => agents.attach_incident_history(&id, text).await,
            _ => Ok(()),
        }
    }

    /// Returns the incidents whose curves have waited longest. An episode can last for months, so it
    /// is recorded only when it is diagnosed.
    fn take_due_curves(
        &mut self,
        cases: BTreeMap<&IncidentId, &IncidentCase>,
        now: Timestamp,
    ) -> Vec<IncidentId> {
        self.recorded.retain(|id, _| cases.contains_key(id));
        let mut due = Vec::new();
        for (id, case) in cases {
            let diagnosed_at = case.diagnosis.as_ref().map(|diagnosis| diagnosis.at);
            let (last, is_episode) = (self.recorded.get(id).copied(), case.incident.is_episode());
            let interval_ms = if case.is_resting(now) {
                RESTING_CURVE_UPLOAD_INTERVAL_MS
            } else {
                CURVE_UPLOAD_INTERVAL_MS
            };
            let is_due = last.is_none_or(|(at, known)| {
                let is_first_diagnosis = known.is_none() && diagnosed_at.is_some();
                is_first_diagnosis || (!is_episode && now.since_ms(at) >= interval_ms)
            });
            if is_due {
                due.push((is_episode, last, id.clone(), diagnosed_at));
            }
        }
        due.sort_unstable();
        due.truncate(CURVE_UPLOADS_PER_STEP_MAX);
        for (_, _, id, diagnosed_at) in &due {
            self.recorded.insert(id.clone(), (now, *diagnosed_at));
        }
        due.into_iter().map(|(_, _, id, _)| id).collect()
    }

    fn upload_curves(&mut self, curves: Vec<IncidentCurves>) {
        if curves.is_empty() {
            return;
        }
        let (store, question) = (self.store.clone(), |curves| StoreRequest::PutCurves {
            curves,
        });
        self.curves
            .spawn(async move { send_records(&store, "store curves", curves, question).await });
    }

    /// Asks the store for earlier occurrences of the newest incident that has not been looked up
    /// yet.
    fn start_incident_lookup(&mut self, cases: BTreeMap<&IncidentId, &IncidentCase>) {
        self.looked_up.retain(|id, _| cases.contains_key(id));
        let new = cases
            .values()
            .map(|case| &case.incident)
            .filter(|incident| self.looked_up.get(&incident.id) != Some(&incident.fingerprint))
            .max_by_key(|incident| incident.opened_at);
        if let Some(incident) = new.filter(|_| self.lookup.is_empty()) {
            self.looked_up
                .insert(incident.id.clone(), incident.fingerprint.clone());
            self.lookup
                .spawn(find_earlier_occurrence(self.store.clone(), incident.into()));
        }
    }
}

/// Tracks the uploads of one cluster's metric summaries and baselines to the store.
#[derive(Default)]
struct ClusterUploads {
    measures: JoinSet<()>,
    next_minute: Timestamp,
    baselines: JoinSet<()>,
    next_save: Timestamp,
    unsaved: Vec<ServiceId>,
    coverage: JoinSet<()>,
    next_coverage: Timestamp,
}

impl ClusterUploads {
    fn publish_coverage(
        &mut self,
        bus: &(impl Bus + Clone + 'static),
        cluster: &ClusterName,
        detector: &Detector,
        now: Timestamp,
    ) {
        let has_looked = detector.last_window_end().is_some();
        if !has_looked || now < self.next_coverage || !is_idle(&mut self.coverage) {
            return;
        }
        self.next_coverage = now.plus_ms(COVERAGE_INTERVAL_MS);
        let measure = |service| (service, detector.readings(service, now));
        let mut coverage = TelemetryCoverage::new(cluster, detector.services().map(measure), now);
        coverage.note_deviations(detector.active_anomalies());
        for (service, own) in &mut coverage.services {
            use picket_core::anomaly::Symptom::{ErrorRateHigh, LatencyHigh};
            // An SDK reports once a minute, and may skip a report.
            let latest = |symptom| detector.latest_value(service, symptom, now.plus_ms(-180_000));
            [own.failed, own.p95_ms] = [ErrorRateHigh, LatencyHigh]
                .map(|symptom| latest(symptom).map(|value| value as f32));
        }
        let (bus, topic) = (
            bus.clone(),
            topics::TELEMETRY_COVERAGE.of(&coverage.cluster),
        );
        self.coverage.spawn(async move {
            if let Err(error) = topic.put(&bus, &coverage).await {
                tracing::debug!(%error, "failed to publish the telemetry coverage");
            }
        });
    }

    fn upload_metric_summaries(&mut self, store: &impl StoreLine, detector: &Detector) {
        let Some(closed) = detector
            .last_window_end()
            .filter(|_| is_idle(&mut self.measures))
        else {
            return;
        };
        let oldest =
            SummaryInterval::Minute.interval_start(closed.plus_ms(-METRIC_UPLOAD_AGE_MAX_MS));
        let at = self.next_minute.max(oldest);
        let end = at.plus_ms(SummaryInterval::Minute.ms());
        if end > closed {
            return;
        }
        self.next_minute = end;
        let measures =
            detector
                .series_values_in_period(at..end)
                .filter_map(|(service, series, values)| {
                    Some(MetricSummary {
                        summary: ValueSummary::from_values(values)?,
                        service: service.clone(),
                        series: series.to_owned(),
                        at,
                    })
                });
        let measures = measures
            .filter(|one| one.validation_error().is_none())
            .collect();
        let (store, question) = (store.clone(), |measures| StoreRequest::PutMeasures {
            measures,
        });
        self.measures
            .spawn(async move { send_records(&store, "store metrics", measures, question).await });
    }

    fn send_baselines(
        &mut self,
        store: &impl StoreLine,
        agent: AgentKind,
        detector: &Detector,
        now: Timestamp,
    ) {
        if self.unsaved.is_empty() && now >= self.next_save {
            self.unsaved = detector.services().cloned().collect();
            self.unsaved.retain(Baselines::can_be_stored);
        }
        if self.unsaved.is_empty() || !is_idle(&mut self.baselines) {
            return;
        }
        self.next_save = now.plus_ms(BASELINE_SAVE_INTERVAL_MS);
        let rest = self
            .unsaved
            .len()
            .saturating_sub(BASELINE_UPLOADS_PER_STEP_MAX);
        let services = self.unsaved.drain(rest..).filter_map(|service| {
            Some(Baselines {
                learned: serde_json::to_value(detector.learned_state(&service)?).ok()?,
                service,
                at: now,
            })
        });
        let (store, services) = (store.clone(), services.collect());
        let question = move |services| StoreRequest::PutBaselines { agent, services };
        self.baselines.spawn(async move {
            send_records(&store, "store baselines", services, question).await
        });
    }
}

fn is_idle(task: &mut JoinSet<()>) -> bool {
    task.is_empty() || task.try_join_next().is_some()
}

async fn load_baselines(
    line: impl StoreLine,
    agent: AgentKind,
    clusters: Vec<ClusterName>,
) -> Vec<(ServiceId, LearnedServiceState)> {
    let (mut all, mut after, store) = (Vec::new(), None, BusStore(&line));
    loop {
        let (mut services, next) =
            retry("read baselines", || store.baselines(agent, after.clone())).await;
        services.retain(|one| clusters.contains(&one.service.cluster));
        for Baselines {
            service, learned, ..
        } in services
        {
            match serde_json::from_value(learned) {
                Ok(learned) => all.push((service, learned)),
                Err(error) => tracing::warn!(%service, %error, "ignoring stored baselines"),
            }
        }
        after = next;
        if after.is_none() {
            return all;
        }
    }
}

async fn load_findings(store: impl StoreLine, clusters: Vec<ClusterName>) -> Vec<FindingRecord> {
    let read = || read_stored_findings(&store, FindingQuery::default());
    let mut all = retry("read findings", read).await;
    all.retain(|record| clusters.contains(&record.cluster));
    all
}

async fn find_earlier_occurrence(
    line: impl StoreLine,
    incident: IncidentOccurrence,
) -> (IncidentId, Option<String>) {
    let (id, store) = (incident.id.clone(), BusStore(&line));
    // One incident that cannot be looked up must not block the others.
    let asked = retry("look up earlier incidents", || {
        store.seen_before(incident.clone())
    });
    match tokio::time::timeout(INCIDENT_LOOKUP_DEADLINE, asked).await {
        Ok(seen) => (id, seen.map(|seen| seen.to_string())),
        _ => (id, None),
    }
}
