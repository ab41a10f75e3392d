//! Opens, updates, merges, reopens and resolves incidents.

mod callers;
mod ending;
mod limits;
mod merging;
mod tracked;
mod undone;

use super::blame::RootCauseFinder;
use super::causes::{CommonCauses, Round};
use super::evidence::is_harm_older;
use super::failure::Surroundings;
use super::nodes::assign_node_roots;
use super::roots::Roots;
use super::shared::GUESS_MAX_MS;
use super::symptoms::{
    AnomalyRole, anomaly_role, holds_incident_open, is_about_peer, is_outage, is_undone_work,
    may_open_incident,
};
use crate::detector::limits::ReachedLimits;
use picket_core::anomaly::{Anomaly, SHARED_FAULT, Symptom};
use picket_core::facts::ClusterFacts;
use picket_core::graph::ServiceGraph;
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind, Incident};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tracked::{TrackedIncident, anomaly_key, incident_fingerprint, root_symptom};

/// A cause may be detected this much later than its effect, because detection evaluates windows.
const CAUSE_DETECTION_LAG_MS: i64 = 30_000;
/// Incident timeouts grow with the services' reporting interval, up to an interval of this length.
const REPORTING_INTERVAL_MAX_MS: i64 = 600_000;
/// Maximum time to wait for a callee's own metrics before opening an incident for its callers'
/// anomalies.
const CALLEE_REPORT_WAIT_MAX_MS: i64 = 120_000;
/// Replaces it if most calls fail. A callee that they do not reach has nothing to report.
const OUTAGE_WAIT_MAX_MS: i64 = 20_000;

/// Settings of a [`Correlator`]. All durations are in event time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CorrelationSettings {
    /// Anomalies at most this far apart can have the same cause. A fault that recurs within this
    /// time reopens its resolved incident instead of opening a new one.
    pub dedup_window_ms: i64,
    /// Maximum number of open incidents per service.
    pub max_incidents_per_service: usize,
    /// Maximum number of an agent's open incidents in the cluster, not counting those of silent
    /// services.
    pub max_incidents: usize,
    /// Time without any of its anomalies after which an incident that has recovered is resolved.
    pub quiet_ms: i64,
    /// Maximum distance in the call graph over which latency is attributed to a callee and context
    /// is added to an incident.
    pub group_hops: u32,
    /// If only the callers of a service have anomalies, how long to wait for that service's own
    /// metrics before opening an incident.
    pub settle_ms: i64,
    /// Interval at which an open incident is reported again with its current values.
    pub refresh_ms: i64,
    /// Report only the incidents of this agent, or all if `None`.
    pub agent: Option<AgentKind>,
    /// Prefix of incident IDs: `inc` gives `inc-CLUSTER-1`.
    pub id_prefix: String,
}

impl Default for CorrelationSettings {
    fn default() -> Self {
        Self {
            dedup_window_ms: 120_000,
            max_incidents_per_service: 5,
            max_incidents: 500,
            quiet_ms: 25_000,
            group_hops: 2,
            settle_ms: 5_000,
            refresh_ms: 15_000,
            agent: None,
            id_prefix: "inc".to_owned(),
        }
    }
}

/// A change of an incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", content = "incident", rename_all = "snake_case")]
pub enum IncidentEvent {
    /// The incident was opened or reopened.
    Opened(Incident),
    /// The incident's services, severity, root cause or values changed.
    Updated(Incident),
    /// The incident has recovered, was accepted, gave way, or was merged into that of its cause.
    Resolved(Incident),
}

impl IncidentEvent {
    /// The incident, as it is after the event.
    #[must_use]
    pub const fn incident(&self) -> &Incident {
        match self {
            Self::Opened(incident) | Self::Updated(incident) | Self::Resolved(incident) => incident,
        }
    }
}

/// Symptom and object of a risk that gets its own incident, such as an expiring certificate. `None`
/// for a fault of the service.
type StandaloneRiskKey = Option<(Symptom, Option<String>)>;
/// The key by which anomalies are grouped into incidents: the root cause service and, for a risk
/// with its own incident, that risk.
type GroupKey = (ServiceId, StandaloneRiskKey);

/// What one round knows besides its anomalies.
#[derive(Copy, Clone)]
struct IncidentRound<'a> {
    roots: &'a Roots,
    graph: &'a ServiceGraph,
    facts: Option<&'a ClusterFacts>,
    seen: Timestamp,
    now: Timestamp,
}

/// Groups the anomalies of one cluster into incidents.
#[derive(Clone, Debug)]
pub struct Correlator {
    /// The configured settings, whose durations are lower bounds.
    configured: CorrelationSettings,
    /// The effective settings, adapted to the reporting interval.
    settings: CorrelationSettings,
    /// Maximum time by which a cause may be detected later than its effect.
    later_ms: i64,
    cluster: ClusterName,
    next: u64,
    open: Vec<TrackedIncident>,
    resolved: VecDeque<TrackedIncident>,
    waiting: BTreeMap<ServiceId, Timestamp>,
    /// The newest rollout of each service that had one.
    changes: BTreeMap<ServiceId, Timestamp>,
    /// Services that report the requests that they serve.
    monitored: BTreeSet<ServiceId>,
    around: Arc<Surroundings>,
    common: CommonCauses,
    limits: ReachedLimits,
}

impl Correlator {
    #[must_use]
    pub fn new(settings: CorrelationSettings, cluster: ClusterName) -> Self {
        Self {
            configured: settings.clone(),
            settings,
            later_ms: CAUSE_DETECTION_LAG_MS,
            cluster,
            next: 1,
            open: Vec::new(),
            resolved: VecDeque::new(),
            waiting: BTreeMap::new(),
            changes: BTreeMap::new(),
            monitored: BTreeSet::new(),
            around: Arc::default(),
            common: CommonCauses::default(),
            limits: ReachedLimits::default(),
        }
    }

    /// Extends the timeouts to suit the interval at which services report their requests
    /// ([`crate::Detector::median_request_report_interval_ms`]).
    pub fn set_reporting_interval(&mut self, interval_ms: i64) {
        let interval_ms = interval_ms.clamp(0, REPORTING_INTERVAL_MAX_MS);
        let (configured, settings) = (&self.configured, &mut self.settings);
        settings.settle_ms = configured
            .settle_ms
            .max(interval_ms.min(CALLEE_REPORT_WAIT_MAX_MS));
        settings.quiet_ms = configured.quiet_ms.max(interval_ms * 5 / 2);
        settings.dedup_window_ms = configured.dedup_window_ms.max(5 * interval_ms);
        self.later_ms = CAUSE_DETECTION_LAG_MS.max(interval_ms * 3 / 2);
    }

    /// The open incidents, oldest first.
    pub fn open_incidents(&self) -> impl Iterator<Item = &Incident> {
        self.open.iter().map(|o| &o.incident)
    }

    /// Returns the open incidents of shared causes that may still hold back the remedies of others.
    pub fn shared_incidents(&self, now: Timestamp) -> impl Iterator<Item = &Incident> {
        self.open_incidents().filter(move |one| {
            one.shared_fault().is_some()
                && (self.common.is_named(&one.service)
                    || now.since_ms(one.opened_at) < GUESS_MAX_MS)
        })
    }

    /// Sets the services that report the requests that they serve
    /// ([`crate::Detector::monitored_services`]). Any other service can be blamed on the evidence
    /// of its callers alone.
    pub fn set_monitored_services(&mut self, services: BTreeSet<ServiceId>) {
        self.monitored = services;
    }

    /// Sets what the search for a shared cause may use.
    pub fn set_surroundings(&mut self, around: Arc<Surroundings>) {
        self.around = around;
    }

    /// Records rollouts. A service with a recent rollout may be a cause even if its callee also
    /// shows anomalies.
    pub fn record_rollouts(&mut self, changes: &[ChangeEvent], seen: Timestamp) {
        self.changes
            .retain(|_, at| seen.since_ms(*at) <= self.settings.dedup_window_ms);
        for change in changes
            .iter()
            .filter(|c| c.kind == ChangeKind::Deployment && c.service.cluster == self.cluster)
        {
            let newest = self
                .changes
                .entry(change.service.clone())
                .or_insert(change.at);
            *newest = change.at.max(*newest);
        }
    }

    /// Forgets the rollouts of services whose failure another change explains.
    pub fn forget_rollouts(&mut self, services: &[ServiceId]) {
        self.changes
            .retain(|service, _| !services.contains(service));
    }

    /// Processes the current anomalies from [`crate::Detector::tick`] and returns the resulting
    /// events. `seen` is the time up to which metrics have arrived
    /// ([`crate::Detector::metrics_complete_until`]). Incidents are opened and resolved at `now`.
    pub fn ingest(
        &mut self,
        anomalies: &[Anomaly],
        graph: &ServiceGraph,
        facts: Option<&ClusterFacts>,
        seen: Timestamp,
        now: Timestamp,
    ) -> Vec<IncidentEvent> {
        let mut anomalies: Vec<Anomaly> = anomalies
            .iter()
            .filter(|a| a.service.cluster == self.cluster)
            .cloned()
            .collect();
        anomalies.sort_by_key(|a| (a.onset, anomaly_key(a)));
        let undone: Vec<_> = anomalies.extract_if(.., |a| is_undone_work(a)).collect();
        let changed: BTreeSet<ServiceId> = self
            .changes
            .iter()
            .filter(|(_, at)| seen.since_ms(**at) <= self.settings.dedup_window_ms)
            .filter(|(s, at)| !self.around.has(s, |c| c.good_start_since(**at).is_some()))
            .filter(|(s, at)| !is_harm_older(s, at.plus_ms(-self.later_ms), &anomalies))
            .map(|(s, _)| s.clone())
            .collect();
        let monitored = std::mem::take(&mut self.monitored);
        let later_ms = -self.settings.dedup_window_ms..=self.later_ms;
        let blame = RootCauseFinder::new(
            &anomalies,
            &changed,
            &monitored,
            graph,
            self.settings.group_hops,
            later_ms.clone(),
        );
        let mut roots = blame.roots();
        self.blame_released_callers(&mut roots, &anomalies, &changed, graph);
        assign_node_roots(&anomalies, &mut roots);
        let troubled_since = self.troubled_since();
        let round = Round {
            anomalies: &anomalies,
            undone: &undone,
            troubled_since: &troubled_since,
            around: &self.around,
            graph,
            cluster: &self.cluster,
            monitored: monitored.len(),
            later_ms: &later_ms,
            seen,
        };
        let open_roots = self.open.iter().map(|o| &o.incident.service);
        let were_shared = open_roots
            .filter(|root| self.common.is_root(root))
            .cloned()
            .collect();
        let shared = self.common.assign(round, &mut roots).into_iter();
        let mut groups: BTreeMap<GroupKey, Vec<Anomaly>> = shared
            .map(|a| ((a.service.clone(), None), vec![a]))
            .collect();
        let mut events = Vec::new();
        self.update_roots(&mut roots, &anomalies, now, &mut events);
        self.release_former_victims(&roots, &were_shared, &anomalies);

        for anomaly in &anomalies {
            let root = roots.get(&anomaly.service).filter(|root| {
                anomaly_role(anomaly) == AnomalyRole::Fault
                    && !self.common.is_root(root)
                    && (!blame.has_own_fault(root)
                        || self.outlasts_its_cause(anomaly, &anomalies, seen))
            });
            if root.is_some_and(|root| {
                self.join_recovering_incident(anomaly, root, &anomalies, graph, seen, now)
            }) {
                continue;
            }
            let place = match anomaly_role(anomaly) {
                // The rules that fire for one workload are evidence of one intrusion.
                AnomalyRole::Standalone if anomaly.symptom == Symptom::SecurityFinding => {
                    (anomaly.service.clone(), Some((anomaly.symptom, None)))
                }
                AnomalyRole::Standalone => (
                    anomaly.service.clone(),
                    Some((anomaly.symptom, anomaly.object.clone())),
                ),
                // An alert stays with its first incident, so that another fault cannot close that
                // incident while the alert fires.
                AnomalyRole::Fault
                    if anomaly.alert_level().is_some() && self.is_in_open_incident(anomaly) =>
                {
                    (anomaly.service.clone(), None)
                }
                AnomalyRole::Fault => {
                    // An anomaly in the calls to a callee joins that callee's incident, if it has
                    // one. The calls of a victim of the DNS do not get that far.
                    let own = roots.get(&anomaly.service);
                    let is_cut_off = own.is_some() && own == self.common.failed_dns();
                    let through_peer = anomaly
                        .peer
                        .as_ref()
                        .and_then(|p| roots.get(p))
                        .filter(|r| !is_cut_off && roots.is_root(r));
                    (
                        through_peer.or(own).unwrap_or(&anomaly.service).clone(),
                        None,
                    )
                }
                AnomalyRole::Context => continue,
            };
            groups.entry(place).or_default().push(anomaly.clone());
        }
        self.monitored = monitored;
        self.keep_errors_together(&mut groups, &changed);
        self.drop_harmless_groups(&mut groups);
        self.attach_context_anomalies(&anomalies, graph, &mut groups);
        (self.waiting).retain(|root, _| groups.contains_key(&(root.clone(), None)));
        let round = IncidentRound {
            roots: &roots,
            graph,
            facts,
            seen,
            now,
        };
        for (place, group) in groups {
            self.open_or_update_incident(place, group, round, &mut events);
        }
        if (events.iter())
            .any(|e| matches!(e, IncidentEvent::Opened(new) if new.shared_fault().is_some()))
        {
            self.update_roots(&mut roots, &anomalies, now, &mut events);
        }
        let round = IncidentRound {
            roots: &roots,
            graph,
            facts,
            seen,
            now,
        };
        for (root, group) in self.place_undone_work(undone, graph, seen, now, &mut events) {
            self.open_or_update_incident((root, None), group, round, &mut events);
        }
        self.report_harm(graph, facts, now, &mut events);
        self.resolve_quiet_incidents(graph, facts, now, &mut events);
        match self.settings.agent {
            Some(agent) => events
                .into_iter()
                .filter(|e| e.incident().agent == agent)
                .collect(),
            None => events,
        }
    }

    /// Returns true if the open incident of the anomaly's service already contains the anomaly.
    fn is_in_open_incident(&self, anomaly: &Anomaly) -> bool {
        let of_service = self
            .open
            .iter()
            .find(|o| o.subject.is_none() && o.incident.service == anomaly.service);
        of_service.is_some_and(|o| o.members.contains_key(&anomaly_key(anomaly)))
    }

    /// Adds an anomaly to the incident of a cause that has just recovered, and returns true if it
    /// did. Callers recover later than the cause, so their anomalies may open a separate incident
    /// only after the quiet period, and not while they wait for a cause that still deviates.
    fn join_recovering_incident(
        &mut self,
        anomaly: &Anomaly,
        root: &ServiceId,
        current: &[Anomaly],
        graph: &ServiceGraph,
        seen: Timestamp,
        now: Timestamp,
    ) -> bool {
        if self.position_of(root).is_some() {
            return false;
        }
        let settings = &self.settings;
        let waits_for = |cause: &ServiceId| {
            let is_call = |a: &Anomaly| &a.service == root && a.peer.as_ref() == Some(cause);
            current.iter().any(is_call) && current.iter().any(|a| &a.service == cause)
        };
        let cause = self.open.iter_mut().find(|o| {
            o.subject.is_none()
                && o.incident.services.contains(root)
                // A recovering service can still affect only itself and its direct and indirect
                // callers.
                && (root == &o.incident.service || graph.dependants(&o.incident.service).contains_key(root))
                && (seen.since_ms(o.root_seen) < settings.quiet_ms || waits_for(&o.incident.service))
                && anomaly.onset <= o.root_seen.plus_ms(settings.settle_ms)
        });
        let Some(open) = cause else { return false };
        if holds_incident_open(anomaly) {
            open.last_active = now;
        }
        open.add_anomalies(vec![anomaly.clone()]);
        true
    }

    fn open_or_update_incident(
        &mut self,
        (root, subject): GroupKey,
        group: Vec<Anomaly>,
        IncidentRound {
            roots,
            graph,
            facts,
            seen,
            now,
        }: IncidentRound<'_>,
        events: &mut Vec<IncidentEvent>,
    ) {
        if let Some(open) = self
            .open
            .iter_mut()
            .find(|o| o.incident.service == root && o.subject == subject)
        {
            (open.last_active, open.root_seen) = (now, seen);
            open.drop_resolved_alerts(&group);
            let has_new = open.add_anomalies(group);
            let changed = open.rebuild_incident(graph, facts) || has_new;
            open.note_rules(roots);
            if changed || now.since_ms(open.reported) >= self.settings.refresh_ms {
                open.incident.updated_at = now;
                open.reported = now;
                events.push(IncidentEvent::Updated(open.incident.clone()));
            }
            return;
        }
        if !group.iter().any(may_open_incident)
            || (subject.is_none() && self.should_wait_for_callee(&root, &group, seen, now))
        {
            return;
        }
        let root_symptom = root_symptom(&root, &group);
        let print = incident_fingerprint(&root, root_symptom, subject.as_ref());
        let again = self.resolved.iter().position(|o| {
            now.since_ms(o.incident.updated_at) <= self.settings.dedup_window_ms
                && (o.incident.fingerprint == print || o.is_recurrence(&root, &subject, &group))
        });
        let mut open = if let Some(place) = again {
            let mut open = self.resolved[place].clone();
            open.reopen(&group);
            open
        } else {
            let id = format!("{}-{}-{}", self.settings.id_prefix, self.cluster, self.next);
            TrackedIncident::new(IncidentId(id), root, subject, root_symptom, print, now)
        };
        (open.last_active, open.root_seen, open.reported) = (now, seen, now);
        open.add_anomalies(group);
        open.rebuild_incident(graph, facts);
        open.note_rules(roots);
        open.incident.updated_at = now;
        if !self.make_room_for(&open, now, events) {
            return self.add_to_incident_of_service(open);
        }
        match again {
            Some(place) => drop(self.resolved.remove(place)),
            None => self.next += 1,
        }
        events.push(IncidentEvent::Opened(open.incident.clone()));
        self.open.push(open);
    }

    /// Returns true if opening an incident should wait because only callers show anomalies. The
    /// callee may report in the next window, or may have recovered from a restart by then.
    /// Anomalies that are retained but no longer observed open no incident.
    fn should_wait_for_callee(
        &mut self,
        root: &ServiceId,
        group: &[Anomaly],
        seen: Timestamp,
        now: Timestamp,
    ) -> bool {
        // The victims of a shared cause recover one by one, and the last has no fault of its own.
        let is_delay = |a: &Anomaly| a.harm.is_some() && a.added_delay_ms().is_some();
        let may_be_leftover = !self.common.is_shared_fault(root)
            && self
                .open
                .iter()
                .any(|o| o.incident.shared_fault().is_some())
            && group
                .iter()
                .filter(|a| holds_incident_open(a))
                .all(is_delay);
        let is_own =
            |a: &Anomaly| anomaly_role(a) == AnomalyRole::Fault && !is_about_peer(a.symptom);
        if !may_be_leftover && group.iter().any(is_own) {
            return false;
        }
        let since = *self.waiting.entry(root.clone()).or_insert(now);
        let is_current = group
            .iter()
            .any(|a| seen.since_ms(a.last_seen) < self.settings.settle_ms);
        let wait_ms = if group.iter().any(is_outage) {
            self.settings.settle_ms.min(OUTAGE_WAIT_MAX_MS)
        } else {
            self.settings.settle_ms
        };
        now.since_ms(since) < wait_ms || !is_current
    }

    /// Adds each anomaly that only provides context to the incident of its service, or else to the
    /// nearest one within `group_hops`. Such an anomaly never opens an incident or keeps one open.
    fn attach_context_anomalies(
        &mut self,
        anomalies: &[Anomaly],
        graph: &ServiceGraph,
        groups: &mut BTreeMap<GroupKey, Vec<Anomaly>>,
    ) {
        let hops = self.settings.group_hops;
        let distance = |root: &ServiceId, shows: bool, service: &ServiceId| {
            if shows {
                Some(0)
            } else {
                graph.distance(root, service).filter(|d| *d <= hops)
            }
        };
        let mut joined: Vec<(GroupKey, Anomaly)> = Vec::new();
        let is_shared = |group: &Vec<Anomaly>| group[0].symptom == SHARED_FAULT;
        for anomaly in anomalies
            .iter()
            .filter(|a| anomaly_role(a) == AnomalyRole::Context)
        {
            let near = groups
                .iter()
                .filter(|(place, _)| place.1.is_none())
                .filter_map(|(place, group)| {
                    let shows = group.iter().any(|a| a.service == anomaly.service);
                    Some((distance(&place.0, shows, &anomaly.service)?, place))
                });
            if let Some((_, place)) = near.min() {
                // The incident of a shared cause needs its room for the victims.
                if !is_shared(&groups[place]) || place.0 == anomaly.service {
                    joined.push((place.clone(), anomaly.clone()));
                }
                continue;
            }
            // A shared cause changes traffic everywhere, which says nothing about a past fault.
            if groups.values().any(is_shared) {
                continue;
            }
            let open = self
                .open
                .iter_mut()
                .filter(|o| o.subject.is_none())
                .filter_map(|o| {
                    let shows = o.incident.services.contains(&anomaly.service);
                    Some((distance(&o.incident.service, shows, &anomaly.service)?, o))
                });
            if let Some((_, open)) =
                open.min_by_key(|(distance, o)| (*distance, o.incident.opened_at))
            {
                open.add_anomalies(vec![anomaly.clone()]);
            }
        }
        for (place, anomaly) in joined {
            groups.entry(place).or_default().push(anomaly);
        }
    }
}
