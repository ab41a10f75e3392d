//! Combines telemetry and the cluster's API into the context of a diagnosis.

use super::ClusterView;
use crate::facts_cache::ClusterStateCache;
use crate::rollouts::unreported_rollout;
use picket_core::advice::WorkloadAdvice;
use picket_core::agent_notes::{AgentNotes, as_facts};
use picket_core::calibration::Reliability;
use picket_core::change::Suspect;
use picket_core::cluster_problem::SuspectedFailure;
use picket_core::evidence::Evidence;
use picket_core::harm::BACKLOG_GROWING;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, Incident};
use picket_core::mitigation::MitigationScope;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::post_mortem::PostMortem;
use picket_core::time::Timestamp;
use picket_detection::Detector;
use picket_diagnosis::mitigation::direct_callees;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Changes count as possible causes if they happened at most this many milliseconds, or this many
/// report intervals, before an incident.
const CHANGE_LOOKBACK_MS: i64 = 10 * 60_000;
const CHANGE_LOOKBACK_REPORTS: i64 = 3;
const NEIGHBOURS_MAX: usize = 64;

impl ClusterView {
    /// Returns the changes that telemetry reported, plus the rollouts of these services that only
    /// the cluster's API shows.
    pub(crate) fn changes_since(
        &self,
        services: &[ServiceId],
        since: Timestamp,
    ) -> Vec<ChangeEvent> {
        let mut changes = self.detector.changes_since(since);
        for service in services {
            let rollout = self.readings(service).and_then(|known| {
                unreported_rollout(service, &known.circumstances.history, &changes)
            });
            changes.extend(rollout.filter(|rollout| rollout.at >= since));
        }
        changes
    }

    /// Returns the workloads of this one's namespace.
    pub(crate) fn readings_beside(
        &self,
        workload: &ServiceId,
    ) -> impl Iterator<Item = (&ServiceId, &Readings)> + use<'_> {
        let namespace = workload.namespace.clone();
        let all = self.facts_cache.readings.iter();
        all.filter(move |(other, _)| other.namespace == namespace)
    }

    /// Adds what the costs of a restore depend on, for those of its workloads that the incident lacks.
    pub(crate) fn add_restored_workloads(
        &self,
        failure: &SuspectedFailure,
        context: &mut DiagnosisContext,
    ) {
        let best = failure.suspects.first().into_iter();
        let steps = best.flat_map(Suspect::restore_steps);
        for workload in steps.filter_map(|step| step.workload(&self.cluster)) {
            let wiring = self.readings(&workload).and_then(|it| it.wiring.clone());
            context
                .readings
                .entry(workload)
                .or_insert_with(|| Readings {
                    wiring,
                    ..Readings::default()
                });
        }
    }

    /// Returns the services that depend on `service`, with their distance.
    pub(crate) fn dependants(&self, service: &ServiceId) -> BTreeMap<ServiceId, u32> {
        self.graph.dependants(service)
    }

    /// Returns what the cluster's API says about the incident's service, and the failed connections
    /// of its services that are no symptom of it.
    pub(crate) fn facts_for_reader(&self, incident: &Incident, now: Timestamp) -> Vec<Evidence> {
        let known = self.readings(&incident.service);
        let api = known.into_iter().flat_map(|known| &known.api_evidence);
        let connections = self
            .detector
            .describe_failed_connections(&incident.services);
        as_facts('k', Some(incident.service.clone()), api.cloned(), now)
            .chain(as_facts('n', None, connections, now))
            .collect()
    }

    /// Returns the workloads without a Service that were released lately beside a backlog. Nothing
    /// may show that they consume it.
    fn released_workers(&self, incident: &Incident) -> Vec<ServiceId> {
        let backlogs = incident.anomalies.iter();
        let backlogs = backlogs.filter(|anomaly| anomaly.symptom == BACKLOG_GROWING);
        let namespaces: BTreeSet<_> = backlogs.map(|one| &one.service.namespace).collect();
        let since = incident.onset.plus_ms(-CHANGE_LOOKBACK_MS);
        let workers = self.facts_cache.readings.iter().filter(|(id, known)| {
            let release = || known.circumstances.history.latest_release();
            namespaces.contains(&id.namespace)
                && known.wiring.as_ref().is_some_and(|w| w.hosts.is_empty())
                && release().is_some_and(|release| release.created >= Some(since))
        });
        workers.map(|(id, _)| id.clone()).collect()
    }

    /// Returns who shares the work of the incident's workloads, what these call, and who calls any of
    /// them, the nearest first.
    fn neighbours(&self, incident: &Incident) -> Vec<ServiceId> {
        let mut found = Vec::from_iter(incident.services.iter().take(NEIGHBOURS_MAX / 2).cloned());
        let add = |found: &mut Vec<ServiceId>, more: Vec<ServiceId>| {
            for one in more {
                if found.len() < NEIGHBOURS_MAX && !found.contains(&one) {
                    found.push(one);
                }
            }
        };
        let siblings = found.iter().flat_map(|one| self.detector.siblings(one));
        let siblings = siblings.collect();
        add(&mut found, siblings);
        add(&mut found, self.released_workers(incident));
        // A proxy in between may have no symptom, so this takes two steps.
        for _ in 0..2 {
            let callees = found
                .iter()
                .flat_map(|one| direct_callees(one, self.readings(one), &self.graph));
            let callees = callees.collect();
            add(&mut found, callees);
            let hinted = self.facts_cache.readings.iter().filter(|(_, known)| {
                let mut named = known.wiring.iter().flat_map(|w| &w.hinted_callees);
                named.any(|callee| found.contains(callee))
            });
            let seen = found.iter().flat_map(|one| self.graph.callers(one));
            let callers = seen.chain(hinted.map(|(one, _)| one.clone())).collect();
            add(&mut found, callers);
        }
        found
    }

    /// Returns the context of an incident at the time up to which the metrics are complete. Later
    /// events may be missing from the metrics.
    pub(crate) fn diagnosis_context(
        &self,
        incident: &Incident,
        own: &[ChangeEvent],
        reliability: Reliability,
        post_mortems: Arc<Vec<PostMortem>>,
        mitigations: MitigationScope,
        now: Timestamp,
    ) -> DiagnosisContext {
        let mut services = incident.services.clone();
        services.extend(
            incident
                .subgraph
                .iter()
                .flat_map(|(a, b)| [a.clone(), b.clone()]),
        );
        services.extend(incident.anomalies.iter().filter_map(|a| a.peer.clone()));
        if !mitigations.permitted.is_empty() && !incident.is_episode() {
            services.extend(self.neighbours(incident));
        }
        services.sort_unstable();
        services.dedup();
        let interval_ms = self.report_interval_ms();
        let before_ms = CHANGE_LOOKBACK_MS.max(CHANGE_LOOKBACK_REPORTS * interval_ms);
        // Without traces, any workload of the namespace may be a caller or a callee.
        let workloads = self.facts_cache.readings.keys();
        let near = workloads.filter(|other| other.namespace == incident.service.namespace);
        let watched = BTreeSet::from_iter(near.chain(&services).cloned());
        let since = incident.onset.plus_ms(-before_ms);
        let mut changes = self.changes_since(&Vec::from_iter(watched), since);
        changes.extend(
            own.iter()
                .filter(|c| c.service.cluster == self.cluster)
                .cloned(),
        );
        let readings = |service: ServiceId| {
            let mut readings =
                merge_telemetry_and_api_readings(&self.detector, &self.facts_cache, &service, now);
            self.degraded.add_to(&service, &mut readings);
            readings.clues = Some(Box::new(self.clues(&service, now)));
            readings.advice = self.findings.advice.get(&service).cloned();
            readings.metrics_interval_ms = Some(interval_ms);
            // The limit in telemetry may be that of a pod from before a change or its undo.
            let has_old_pods = readings.pods.is_some_and(|pods| pods.old.total > 0);
            if has_old_pods || own.iter().any(|act| act.service == service) {
                readings.memory_limit_in_pods_bytes = None;
            }
            (service, readings)
        };
        DiagnosisContext {
            graph: self.graph.clone(),
            facts: self.facts_cache.facts.clone(),
            changes,
            readings: services.into_iter().map(readings).collect(),
            now: self.metrics_complete_until(now),
            reliability,
            post_mortems,
            mitigations,
            notes: AgentNotes::default(),
        }
    }
}

/// Gives the detector the limits from the cluster's API, which only some exporters report.
pub(super) fn declare_limits(detector: &mut Detector, cache: &ClusterStateCache) {
    for (service, known) in &cache.readings {
        if let Some(main) = &known.container {
            detector.declare_limits(
                service,
                main,
                known.memory_limit_bytes,
                known.cpu_limit_cores,
            );
        }
        for other in &known.containers {
            detector.declare_limits(service, &other.name, other.memory_limit_bytes, None);
        }
    }
}

pub(super) fn readings_of_all_services(
    detector: &Detector,
    facts_cache: &ClusterStateCache,
    advice: &BTreeMap<ServiceId, WorkloadAdvice>,
    now: Timestamp,
) -> BTreeMap<ServiceId, Readings> {
    let readings = |service: &ServiceId| Readings {
        advice: advice.get(service).cloned(),
        ..merge_telemetry_and_api_readings(detector, facts_cache, service, now)
    };
    // A CronJob sends no telemetry between its runs.
    let services: BTreeSet<_> = detector.services().chain(advice.keys()).collect();
    let services = services.into_iter();
    services.map(|id| (id.clone(), readings(id))).collect()
}

/// Returns a service's metrics from telemetry, completed with values from the cluster's API.
fn merge_telemetry_and_api_readings(
    detector: &Detector,
    facts_cache: &ClusterStateCache,
    service: &ServiceId,
    now: Timestamp,
) -> Readings {
    let seen = detector.readings(service, now);
    let Some(known) = facts_cache.readings.get(service) else {
        return seen;
    };
    Readings {
        memory_limit_bytes: known.memory_limit_bytes.or(seen.memory_limit_bytes),
        cpu_request_cores: known.cpu_request_cores.or(seen.cpu_request_cores),
        cpu_limit_cores: known.cpu_limit_cores.or(seen.cpu_limit_cores),
        memory_request_bytes: known.memory_request_bytes.or(seen.memory_request_bytes),
        replicas_desired: known.replicas_desired.or(seen.replicas_desired),
        replicas_before_zero: known.replicas_before_zero,
        replicas_last_seen: known.replicas_last_seen,
        pods: known.pods,
        revision: known.revision.or(seen.revision),
        autoscaler: known.autoscaler.clone(),
        circumstances: known.circumstances.clone(),
        wiring: known.wiring.clone(),
        api: known.api.clone(),
        last_writes: known.last_writes.clone(),
        // Telemetry contains the container that reported last, which does not identify the main one
        // among several.
        container: known.container.clone().or_else(|| {
            seen.container
                .clone()
                .filter(|_| known.containers.is_empty())
        }),
        containers: known.containers.clone(),
        ..seen
    }
}
