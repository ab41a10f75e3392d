//! Ends the incidents of a namespace that someone deletes. Its pods, Services and metrics go in any
//! order, and none of that is a fault.

use super::ClusterView;
use crate::case::is_context;
use crate::intrusion::is_security_event;
use picket_core::anomaly::Anomaly;
use picket_core::incident::Incident;
use picket_core::time::Timestamp;
use picket_detection::IncidentEvent;

impl ClusterView {
    /// Drops the anomalies of deleted namespaces, and resolves the incidents that have no others.
    /// Callers elsewhere still suffer, and an intruder may delete a namespace too, so those stay.
    pub(super) fn leave_deleted_namespaces(
        &mut self,
        anomalies: &mut Vec<Anomaly>,
        now: Timestamp,
    ) -> Vec<IncidentEvent> {
        let deleted = &self.facts_cache.deleted_namespaces;
        let is_moot = |anomaly: &Anomaly| {
            deleted.contains(&anomaly.service.namespace) && !is_security_event(anomaly)
        };
        anomalies.retain(|anomaly| !is_moot(anomaly));
        let is_over = |incident: &&Incident| {
            let mut all = incident.anomalies.iter();
            // The episode of a finding ends with that finding.
            !incident.is_episode()
                && all.clone().any(is_moot)
                && all.all(|a| is_moot(a) || is_context(a) || a.is_harmless())
        };
        let mut events = Vec::new();
        for (profile, correlator) in &mut self.correlators {
            let over = correlator.open_incidents().filter(is_over);
            let over: Vec<_> = over.map(|incident| incident.fingerprint.clone()).collect();
            for fingerprint in over {
                tracing::info!(%fingerprint, "Ending an incident, because its namespace is deleted");
                // Each correlator also follows the incidents of the other agents.
                let ended = correlator.accept(&fingerprint, now);
                events.extend(ended.filter(|event| event.incident().agent == profile.kind));
            }
        }
        events
    }
}
