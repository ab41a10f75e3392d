//! Says whether anomalies are over, continues those of an earlier detector, and accepts new levels.

use super::Detector;
use crate::correlate::needs_evidence_of_recovery;
use picket_core::anomaly::{Anomaly, DetectorKind};
use picket_core::ids::{ClusterName, IncidentId, ServiceId};
use picket_core::incident::Incident;
use picket_core::time::Timestamp;
use picket_core::topic::Topic;
use picket_core::topics;
use serde::{Deserialize, Serialize};

/// A person's decision that the levels in an incident are the new normal. Agents and observers read
/// it from the bus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acceptance {
    pub incident: IncidentId,
    pub services: Vec<ServiceId>,
    /// The time of the incident's state that the person saw. Later anomalies are not accepted.
    pub at: Timestamp,
    pub by: String,
    pub why: String,
}

impl Acceptance {
    #[must_use]
    pub fn new(incident: &Incident, by: String, why: String) -> Self {
        Self {
            incident: incident.id.clone(),
            services: incident.services.clone(),
            at: incident.updated_at,
            by,
            why,
        }
    }

    pub const TOPICS: Topic<Self> = topics::ACCEPTED.bind();

    /// Returns the prefix of a cluster's topics. The id of the incident follows it.
    #[must_use]
    pub fn topic_prefix(cluster: &ClusterName) -> String {
        topics::ACCEPTED.of(cluster).name
    }

    /// Returns the incident's last decision, as operators see it.
    #[must_use]
    pub fn decision(&self) -> String {
        format!("accepted by {}: {}", self.by, self.why)
    }
}

impl Detector {
    /// Returns true if measurements show that the incident's anomalies, which are no longer
    /// reported, have ended. It is also true for what a limit has dropped, which bounds the number of
    /// incidents. Those end as having given way.
    #[must_use]
    pub fn has_recovered<'a>(
        &self,
        anomalies: impl IntoIterator<Item = &'a Anomaly>,
        now: Timestamp,
    ) -> bool {
        let mut anomalies = anomalies.into_iter();
        anomalies.all(|anomaly| {
            if self.is_out_of_sight(anomaly) {
                return false;
            }
            if anomaly.is_about_connections() {
                return !self.connections.lasts(anomaly);
            }
            if self.alerts.inherited.may_still_fire(anomaly, now) {
                return false;
            }
            let state = self.services.get(&anomaly.service);
            if state.is_some_and(|state| state.is_still_exhausted(anomaly, now)) {
                return false;
            }
            !needs_evidence_of_recovery(anomaly)
                || state.is_none_or(|state| state.has_recovered(anomaly, now, &self.settings))
        })
    }

    /// Returns true if a limit has dropped the anomaly's alert or service.
    pub(crate) fn has_dropped(&self, anomaly: &Anomaly) -> bool {
        self.alerts.has_dropped(anomaly)
            || (anomaly.confirmed_harm().is_some() && !self.has_seen(&anomaly.service))
    }

    pub(crate) fn is_deleted(&self, service: &ServiceId) -> bool {
        self.services
            .get(service)
            .is_some_and(|state| state.is_deleted())
    }

    /// Continues an anomaly of an incident that was open before a restart. Its series is judged
    /// against the level from before that incident, whatever this detector has learned.
    pub fn inherit_anomaly(&mut self, anomaly: &Anomaly) {
        self.alerts.inherited.add(anomaly);
        if anomaly.is_about_connections() {
            self.connections.inherit(anomaly);
        } else if needs_evidence_of_recovery(anomaly)
            && let Some(position) = self.find_or_add_service(&anomaly.service, anomaly.last_seen)
        {
            self.services.state_at(position).inherit_anomaly(anomaly);
        }
    }

    /// Makes the levels in an incident the baselines. While old telemetry is read, this takes effect
    /// when it reaches the time of the acceptance.
    pub fn accept(&mut self, acceptance: &Acceptance) {
        let room = self
            .settings
            .services_max
            .saturating_sub(self.accepted.len());
        let services = acceptance.services.iter().take(room);
        self.accepted
            .extend(services.map(|service| (acceptance.at, service.clone())));
        if let Some(now) = self.closed {
            self.apply_acceptances(now);
        }
    }

    pub(super) fn apply_acceptances(&mut self, now: Timestamp) {
        self.accepted.retain(|(at, service)| {
            if *at > now {
                return true;
            }
            if let Some(state) = self.services.get_mut(service) {
                state.accept_levels(*at, now, &self.settings);
            }
            self.connections.accept(service, *at);
            self.active.retain(|a| {
                let is_level = a.detector == DetectorKind::Baseline
                    || a.is_about_connections()
                    || crate::undone::WorkWatch::SYMPTOMS.contains(&a.symptom);
                a.service != *service || !is_level
            });
            false
        });
    }
}
