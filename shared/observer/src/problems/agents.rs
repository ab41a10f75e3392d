//! What the agents' incidents mean for a problem in the cluster's API. One fault is one incident,
//! and nobody is paged while an agent is dealing with it.

use picket_core::anomaly::{Anomaly, DetectorKind};
use picket_core::change::Suspect;
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{is_later_fault, keys_of_write};
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// For this long after an agent's incident has ended, an older problem is taken as its remains. The
/// old pods are still ending, and a problem stays listed for a minute after it was last seen.
const AFTERMATH_MS: i64 = 90_000;

/// The incidents of the agents in one cluster.
#[derive(Debug, Default)]
pub(super) struct AgentIncidents {
    open: BTreeMap<IncidentId, IncidentRecord>,
    /// The keys of the changes that each open incident blames.
    changes: BTreeMap<IncidentId, BTreeSet<String>>,
    /// The end and the onset of the last incident about a failure of each workload.
    resolved: BTreeMap<ServiceId, (Timestamp, Timestamp)>,
}

impl AgentIncidents {
    pub fn record(&mut self, record: IncidentRecord) {
        let incident = &record.incident;
        let earlier = self.open.remove(&incident.id);
        let is_open = incident.status == IncidentStatus::Open;
        let has_ended = |workload: &&ServiceId| {
            let was_over = earlier.as_ref().is_some_and(|was| is_over(was, workload));
            (!is_open || is_over(&record, workload)) && !was_over
        };
        if is_about_failure(&record) || earlier.as_ref().is_some_and(is_about_failure) {
            for workload in workloads_in(&record).filter(has_ended) {
                let last = self.resolved.entry(workload.clone()).or_default();
                *last = (incident.updated_at, incident.onset).max(*last);
            }
        }
        if is_open {
            let blamed = record.blamed_suspects().filter(|blamed| !blamed.is_hinted);
            let keys = blamed.flat_map(keys_of_write).collect();
            self.changes.insert(incident.id.clone(), keys);
            self.open.insert(incident.id.clone(), record);
        } else {
            self.changes.remove(&incident.id);
        }
    }

    /// Forgets the resolved incidents that can no longer explain a problem.
    pub fn forget_resolved(&mut self, has_problem: impl Fn(&ServiceId) -> bool, now: Timestamp) {
        self.resolved
            .retain(|workload, (at, _)| now.since_ms(*at) < AFTERMATH_MS || has_problem(workload));
    }

    /// Returns the open incident that covers a problem, preferring one that needs a person. An
    /// incident about cost or security covers no failure of the same workload. An incident of
    /// another workload covers it if the same change has caused both. A workload has a fault of its
    /// own if it `is_cut_off` later, or if a later change breaks it amid another workload's incident.
    pub fn covering(
        &self,
        problem: &ClusterProblem,
        best: Option<&Suspect>,
        is_cut_off: bool,
    ) -> Option<&IncidentRecord> {
        let has_symptom = |record: &IncidentRecord| {
            let mut anomalies = record.incident.anomalies.iter();
            anomalies.any(|anomaly| Some(anomaly.symptom) == problem.symptom)
        };
        let blamed = best.filter(|best| !best.is_hinted);
        let keys = blamed.map(keys_of_write).unwrap_or_default();
        let has_same_object = |record: &IncidentRecord| {
            let both = best.zip(record.suspects.first());
            both.is_some_and(|(own, theirs)| own.change.object == theirs.change.object)
        };
        let has_same_change = |record: &IncidentRecord| {
            let theirs = self.changes.get(&record.incident.id);
            theirs.is_some_and(|theirs| keys.iter().any(|key| theirs.contains(key)))
        };
        let began_before_change = |record: &IncidentRecord| {
            best.is_some_and(|own| own.is_later_than(&record.incident, record.trouble.as_ref()))
        };
        let takes_change_back = |record: &IncidentRecord| {
            let diagnosis = record.diagnosis.as_ref();
            let remedy = diagnosis.and_then(|found| found.verdict.remedy());
            remedy.is_some_and(|(_, action)| {
                action.remediation.revert().is_some() || !action.remediation.steps().is_empty()
            }) && has_same_object(record)
        };
        let has_same_cause = |record: &&IncidentRecord| {
            // A like edit has a repair of its own, so it need not wait for this incident's.
            let has_paged = record.needs_person_since.is_some();
            (has_same_object(record) || (has_paged && has_same_change(record)))
                && (takes_change_back(record) || !began_before_change(record))
                // The page links to the incident, which the workload's team must be able to open.
                && (problem.workload.namespace.is_empty()
                    || workloads_in(record).any(|other| other.namespace == problem.workload.namespace))
        };
        let is_earlier = |record: &IncidentRecord| {
            let is_part = !record.details().same_change.is_empty() && has_same_change(record);
            is_later_fault(problem.since, record.incident.onset)
                && !takes_change_back(record)
                && !is_part
        };
        let has_own_change = |record: &IncidentRecord| {
            blamed.is_some_and(|own| own.workload == problem.workload)
                && record.incident.service != problem.workload
                && began_before_change(record)
                && !has_same_object(record)
                && !has_same_change(record)
        };
        // A job has no requests, so an alert about it is about its runs.
        let is_job = matches!(problem.workload.kind(), Some("CronJob" | "Job"));
        let is_about_job =
            |record: &IncidentRecord| is_job && record.incident.agent == AgentKind::Sre;
        self.about(&problem.workload)
            .filter(|record| {
                is_about_failure(record) || has_symptom(record) || is_about_job(record)
            })
            .filter(|record| !is_only_slowed(&problem.workload, &record.incident))
            .filter(|record| !has_own_change(record))
            .chain(self.open.values().filter(has_same_cause))
            .filter(|record| !(is_cut_off && is_earlier(record)))
            // The incident of one victim does not stand for what many workloads share.
            .filter(|_| problem.affected.is_empty())
            .max_by_key(|record| record.needs_person_since.is_some())
    }

    /// Returns the anomalies of the SRE agent's incidents, without those that it takes from the
    /// observer. Otherwise each would keep the other's failure open.
    pub fn measured_anomalies(&self) -> impl Iterator<Item = &Anomaly> {
        let incidents = self.open.values().map(|record| &record.incident);
        let of_sre = incidents.filter(|incident| incident.agent == AgentKind::Sre);
        let anomalies = of_sre.flat_map(|incident| &incident.anomalies);
        anomalies.filter(|anomaly| anomaly.detector != DetectorKind::Direct)
    }

    pub fn service_of(&self, id: &IncidentId) -> Option<&ServiceId> {
        Some(&self.open.get(id)?.incident.service)
    }

    pub fn exposes(&self, workload: &ServiceId, nodes: &BTreeSet<String>) -> bool {
        let mut incidents = self.open.values().map(|record| &record.incident);
        incidents.any(|one| !one.is_mild() && one.exposes(workload, nodes))
    }

    /// Returns an incident for which an agent changes the workload at present, or has lately.
    pub fn acting_on(&self, workload: &ServiceId) -> Option<&IncidentRecord> {
        self.about(workload)
            .find(|record| record.entry.is_some() && record.needs_person_since.is_none())
    }

    /// Returns true if a problem is what remains of an incident that an agent has resolved. The
    /// cluster's API shows an OOM kill or a crash for up to an hour after all pods are ready again.
    pub fn has_resolved(&self, problem: &ClusterProblem, is_cut_off: bool, now: Timestamp) -> bool {
        let is_old_crash = problem.impact == Impact::AtRisk && super::is_crash(problem);
        self.resolved
            .get(&problem.workload)
            .is_some_and(|&(at, onset)| {
                problem.since <= at
                    && (is_old_crash || now.since_ms(at) < AFTERMATH_MS)
                    && !(is_cut_off && is_later_fault(problem.since, onset))
            })
    }

    pub fn is_about(&self, workload: &ServiceId) -> bool {
        self.about(workload).next().is_some()
    }

    fn about(&self, workload: &ServiceId) -> impl Iterator<Item = &IncidentRecord> {
        let records = self.open.values();
        records.filter(move |record| {
            workloads_in(record).any(|one| one == workload) && !is_over(record, workload)
        })
    }
}

/// A workload that no request reaches has no anomaly, so only the suspect names it.
fn workloads_in(record: &IncidentRecord) -> impl Iterator<Item = &ServiceId> {
    let changed = record.suspects.first().map(|suspect| &suspect.workload);
    let broken = record.details().same_change.iter();
    let broken = broken.map(|broken| &broken.workload);
    record.incident.services.iter().chain(changed).chain(broken)
}

/// Returns true if the workload's part of an incident has ended, while others may go on.
fn is_over(record: &IncidentRecord, workload: &ServiceId) -> bool {
    let mut broken = record.details().same_change.iter();
    broken.any(|broken| broken.is_over && broken.workload == *workload)
}

/// A shared cause that delays a workload does not explain what else is wrong with it.
fn is_only_slowed(workload: &ServiceId, incident: &Incident) -> bool {
    let mut own = incident.anomalies.iter().filter(|a| a.service == *workload);
    incident.shared_fault().is_some()
        && incident.service != *workload
        && !own.any(|a| has_impact(a.symptom) && !a.is_harmless() && a.added_delay_ms().is_none())
}

fn is_about_failure(record: &IncidentRecord) -> bool {
    let mut anomalies = record.incident.anomalies.iter();
    anomalies.any(|anomaly| has_impact(anomaly.symptom) && !anomaly.is_harmless())
}
