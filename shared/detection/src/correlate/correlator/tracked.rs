//! One incident with the anomalies that belong to it.

use super::StandaloneRiskKey;
use crate::correlate::symptoms::{responsible_agent, specificity_rank};
use picket_core::anomaly::{Anomaly, SHARED_FAULT, Symptom};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::graph::ServiceGraph;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::severity::{Severity, assess_severity, has_impact};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of graph edges stored with an incident.
const SUBGRAPH_EDGES_MAX: usize = 400;
/// Service, symptom, peer, object and alert.
type AnomalyKey = (
    ServiceId,
    Symptom,
    Option<ServiceId>,
    Option<String>,
    Option<String>,
);

#[derive(Clone, Debug)]
pub(super) struct TrackedIncident {
    pub incident: Incident,
    pub subject: StandaloneRiskKey,
    pub root_symptom: Symptom,
    pub members: BTreeMap<AnomalyKey, Anomaly>,
    pub last_active: Timestamp,
    /// When anomalies were last traced to the root service.
    pub root_seen: Timestamp,
    pub reported: Timestamp,
    /// Whether evidence of a recovery is missing.
    pub awaits_recovery: bool,
}

impl TrackedIncident {
    pub(super) fn new(
        id: IncidentId,
        root: ServiceId,
        subject: StandaloneRiskKey,
        root_symptom: Symptom,
        fingerprint: String,
        now: Timestamp,
    ) -> Self {
        let incident = Incident {
            id,
            agent: responsible_agent(root_symptom),
            fingerprint,
            services: vec![root.clone()],
            service: root,
            severity: Severity::Four,
            opened_at: now,
            onset: now,
            updated_at: now,
            status: IncidentStatus::Open,
            anomalies: Vec::new(),
            merged_into: None,
            subgraph: Vec::new(),
        };
        Self {
            incident,
            subject,
            root_symptom,
            members: BTreeMap::new(),
            last_active: now,
            root_seen: now,
            reported: now,
            awaits_recovery: false,
        }
    }

    /// Removes alerts that no longer fire. Measured anomalies are kept.
    pub(super) fn drop_resolved_alerts(&mut self, reported: &[Anomaly]) {
        let reported: BTreeSet<AnomalyKey> = reported.iter().map(anomaly_key).collect();
        self.members
            .retain(|key, anomaly| anomaly.alert_level().is_none() || reported.contains(key));
    }

    /// Adds or updates anomalies. Returns true if one of them is new.
    pub(super) fn add_anomalies(&mut self, anomalies: Vec<Anomaly>) -> bool {
        let mut has_new = false;
        for mut anomaly in anomalies {
            let key = anomaly_key(&anomaly);
            // The last place is for a shared cause that becomes clear late.
            let spare = usize::from(anomaly.symptom != SHARED_FAULT);
            let full = self.members.len() + spare >= Incident::ANOMALIES_MAX;
            match self.members.get_mut(&key) {
                Some(known) => {
                    anomaly.onset = anomaly.onset.min(known.onset);
                    *known = anomaly;
                }
                None if !full => {
                    self.members.insert(key, anomaly);
                    has_new = true;
                }
                None => {}
            }
        }
        has_new
    }

    /// Rebuilds the incident from its anomalies. Returns true if its services, root or severity
    /// changed.
    pub(super) fn rebuild_incident(
        &mut self,
        graph: &ServiceGraph,
        facts: Option<&ClusterFacts>,
    ) -> bool {
        let mut anomalies: Vec<Anomaly> = self.members.values().cloned().collect();
        anomalies.sort_by_key(|a| (a.onset, anomaly_key(a)));
        let incident = &mut self.incident;
        let root = incident.service.clone();
        let mut services = vec![root.clone()];
        for anomaly in &anomalies {
            if !services.contains(&anomaly.service) {
                services.push(anomaly.service.clone());
            }
        }
        let symptoms: BTreeSet<Symptom> = anomalies.iter().map(|a| a.symptom).collect();
        let degraded: BTreeSet<&ServiceId> = anomalies
            .iter()
            .filter(|a| has_impact(a.symptom))
            .map(|a| &a.service)
            .collect();
        let graded = match &self.subject {
            // A risk with its own incident, such as an expiring certificate, gets a severity that
            // does not depend on other faults of its service.
            Some((symptom, _)) => {
                if has_impact(*symptom) {
                    Severity::Three
                } else {
                    Severity::Four
                }
            }
            None => {
                let symptoms: Vec<Symptom> = symptoms.into_iter().collect();
                // If there are only alerts and the service is unknown, the alerts' own severity
                // decides.
                let plain = ServiceFacts::default();
                let known = facts.and_then(|f| f.services.get(&root));
                let has_only_alerts = anomalies.iter().all(|a| a.alert_level().is_some());
                assess_severity(
                    &symptoms,
                    degraded.len(),
                    known.or_else(|| has_only_alerts.then_some(&plain)),
                )
            }
        };
        let reported = anomalies.iter().filter_map(Anomaly::alert_level).max();
        let severity = reported
            .map_or(graded, |level| graded.more_severe(level.severity()))
            .more_severe(incident.severity);
        let moved = incident.services.first() != Some(&root);
        if moved {
            self.root_symptom = root_symptom(&root, &anomalies);
            incident.agent = responsible_agent(self.root_symptom);
            incident.fingerprint =
                incident_fingerprint(&root, self.root_symptom, self.subject.as_ref());
        }
        let changed =
            moved || incident.services.len() != services.len() || incident.severity != severity;
        if changed || incident.subgraph.is_empty() {
            incident.subgraph = graph.calls_around(&services);
            incident.subgraph.truncate(SUBGRAPH_EDGES_MAX);
        }
        incident.onset = anomalies
            .iter()
            .map(|a| a.onset)
            .min()
            .unwrap_or(incident.onset)
            .min(incident.opened_at);
        incident.severity = severity;
        incident.services = services;
        incident.anomalies = anomalies;
        changed
    }

    /// Returns true if a group of anomalies is a recurrence of this resolved incident.
    pub(super) fn is_recurrence(
        &self,
        root: &ServiceId,
        subject: &StandaloneRiskKey,
        group: &[Anomaly],
    ) -> bool {
        &self.incident.service == root
            && &self.subject == subject
            && group
                .iter()
                .any(|a| &a.service == root && a.symptom == self.root_symptom)
    }
}

pub(super) fn anomaly_key(anomaly: &Anomaly) -> AnomalyKey {
    // The key of an alert must not change when the alert is attributed to a node.
    let peer = anomaly
        .peer
        .clone()
        .filter(|_| anomaly.alert_level().is_none());
    (
        anomaly.service.clone(),
        anomaly.symptom,
        peer,
        anomaly.object.clone(),
        anomaly.alert.clone(),
    )
}

/// Returns the most specific symptom of the root cause service, or of its callers if that service
/// shows none.
pub(super) fn root_symptom(root: &ServiceId, anomalies: &[Anomaly]) -> Symptom {
    let most_specific = |own: bool| {
        anomalies
            .iter()
            .filter(|a| !own || &a.service == root)
            .min_by_key(|a| (specificity_rank(a.symptom), a.onset))
            .map(|a| a.symptom)
    };
    most_specific(true)
        .or_else(|| most_specific(false))
        .unwrap_or(Symptom::JointlyUnusual)
}

pub(super) fn incident_fingerprint(
    root: &ServiceId,
    symptom: Symptom,
    subject: Option<&(Symptom, Option<String>)>,
) -> String {
    match subject.and_then(|(_, object)| object.as_deref()) {
        Some(object) => format!("{root}|{symptom}|{object}"),
        None => format!("{root}|{symptom}"),
    }
}
