//! Incidents. Correlation creates them, and diagnosis explains them.

use crate::anomaly::{Anomaly, SHARED_FAULT, STARVED_DELAY_MS, Symptom};
use crate::decided::Decided;
use crate::ids::{AgentKind, IncidentId, ServiceId};
use crate::severity::{Severity, has_impact};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentStatus {
    /// Anomalies are still detected.
    Open,
    /// None of the incident's anomalies has been detected for the configured time.
    Resolved,
}

/// A group of anomalies that belong together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Incident {
    pub id: IncidentId,
    /// The agent that handles the incident.
    pub agent: AgentKind,
    /// Identifies the service and the root symptom. Deduplication compares it.
    pub fingerprint: String,
    /// The service that shows the root symptom.
    pub service: ServiceId,
    /// All services with an anomaly, `service` first.
    pub services: Vec<ServiceId>,
    /// The severity. It only increases while the incident is open.
    pub severity: Severity,
    /// When the incident was detected (event time).
    pub opened_at: Timestamp,
    /// Start of the first anomaly that is not harmless.
    pub onset: Timestamp,
    /// Time of the last change.
    pub updated_at: Timestamp,
    pub status: IncidentStatus,
    /// The incident of the cause, in which this one goes on. Its status is `Resolved`, but the
    /// service has not recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merged_into: Option<IncidentId>,
    /// True if Picket stopped following it at a limit, in favour of graver ones. Its status is
    /// `Resolved`, but the service has not recovered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_given_way: bool,
    /// The anomalies, ordered by their start; at most [`Incident::ANOMALIES_MAX`].
    pub anomalies: Vec<Anomaly>,
    /// Calls (caller, callee) among its services and their neighbours.
    pub subgraph: Vec<(ServiceId, ServiceId)>,
    /// The rules that made `service` its root, and that put the other services into it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decided: Vec<Decided>,
}

impl Incident {
    /// Returns the time from the onset to the last update. Once it is over, that is the time to
    /// recover.
    #[must_use]
    pub fn lasted_ms(&self) -> i64 {
        self.updated_at.since_ms(self.onset).max(0)
    }

    /// Maximum number of anomalies kept per incident. It bounds memory use during an alert storm.
    pub const ANOMALIES_MAX: usize = 200;

    /// Prefix of the ids of the episodes that checks of objects open.
    pub const EPISODE_ID_PREFIX: &'static str = "ep-";

    /// Returns true if this record only carries the diagnosis and the proposals of a finding. An
    /// episode pages nobody and is not counted as an incident.
    #[must_use]
    pub fn is_episode(&self) -> bool {
        let is_waste = |a: &Anomaly| matches!(a.symptom, Symptom::OverRequested | Symptom::Idle);
        self.id.as_str().starts_with(Self::EPISODE_ID_PREFIX)
            || (!self.anomalies.is_empty() && self.anomalies.iter().all(is_waste))
    }

    /// Returns what is wrong with `service`, if the other services are its unrelated victims.
    #[must_use]
    pub fn shared_fault(&self) -> Option<&Anomaly> {
        let mut anomalies = self.anomalies.iter();
        anomalies.find(|a| a.symptom == SHARED_FAULT && a.service == self.service)
    }

    /// Returns the anomaly of a workload that is down, preferring the incident's own service.
    #[must_use]
    pub fn outage(&self) -> Option<&Anomaly> {
        let down = self.anomalies.iter().filter(|a| a.is_down());
        down.min_by_key(|a| (a.service != self.service, a.onset))
    }

    /// Returns the gravest [`Anomaly::least_severity`].
    #[must_use]
    pub fn least_severity(&self) -> Severity {
        let severities = self.anomalies.iter().map(Anomaly::least_severity);
        severities.max().unwrap_or(Severity::Four)
    }

    /// Returns true if it has a security event with the priority Error or higher.
    #[must_use]
    pub fn has_intrusion(&self) -> bool {
        self.anomalies.iter().any(Anomaly::is_intrusion)
    }

    /// Returns true if this is about a shared fault that reaches another workload on these nodes.
    #[must_use]
    pub fn exposes(&self, workload: &ServiceId, nodes: &BTreeSet<String>) -> bool {
        let root = &self.service;
        self.shared_fault().is_some()
            && root != workload
            && (root.kind() != Some("Node") || nodes.contains(root.workload_name()))
    }

    /// Returns true if a quarter of the harmed services fail, or are so slow that calls and probes
    /// may time out.
    #[must_use]
    pub fn is_severe(&self) -> bool {
        let harmed = |least_ms: f64| {
            let harm = self.anomalies.iter().filter(|a| has_impact(a.symptom));
            let enough = harm.filter(|a| {
                a.added_delay_ms()
                    .map_or(!a.is_harmless(), |ms| ms >= least_ms)
            });
            BTreeSet::from_iter(enough.map(|a| &a.service)).len()
        };
        4 * harmed(STARVED_DELAY_MS) >= harmed(f64::MIN)
    }

    /// Returns true if the only harm is a delay that users would not notice.
    #[must_use]
    pub fn is_mild(&self) -> bool {
        self.anomalies.iter().any(|a| a.added_delay_ms().is_some())
            && !self.anomalies.iter().any(Anomaly::is_noticeable)
    }

    /// Returns the symptoms of one service, without duplicates.
    #[must_use]
    pub fn symptoms_of(&self, service: &ServiceId) -> Vec<Symptom> {
        let mut found: Vec<_> = self
            .anomalies
            .iter()
            .filter(|a| &a.service == service)
            .map(|a| a.symptom)
            .collect();
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Returns all symptoms, without duplicates.
    #[must_use]
    pub fn symptoms(&self) -> Vec<Symptom> {
        let mut found: Vec<_> = self.anomalies.iter().map(|a| a.symptom).collect();
        found.sort_unstable();
        found.dedup();
        found
    }
}

/// A change that was seen in telemetry or in the cluster's API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeEvent {
    pub service: ServiceId,
    pub kind: ChangeKind,
    pub at: Timestamp,
    /// A description: `revision 4 (v1.8.2) rolled out`.
    pub what: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<crate::details::Release>,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// A new revision.
    Deployment,
    /// A change in the number of replicas.
    Scaling,
    /// Configuration or flags.
    Configuration,
    /// An action of Picket other than a rollback.
    Picket,
    PicketRollback,
}
