//! What the view of a cluster knows about changes of requests.

use super::ClusterView;
use crate::requests::Needs;
use picket_core::action::Action;
use picket_core::anomaly::Anomaly;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{Bus, PortResult, Readings};
use picket_core::requests::RequestChange;
use picket_core::time::Timestamp;

impl ClusterView {
    /// Adds a workload's requests and their record, and raises its advice to the floors.
    pub(crate) fn add_requests(&self, service: &ServiceId, readings: &mut Readings) {
        if let Some(known) = self.readings(service) {
            readings.requests.clone_from(&known.requests);
        }
        readings.request_record = self.requests.get(service).cloned();
        if let (Some(record), Some(advice)) = (&readings.request_record, &mut readings.advice) {
            record.apply_floors(advice);
        }
    }

    /// Returns true while the last change of the workload's requests allows no further step.
    pub(super) fn is_resting(&self, service: &ServiceId, now: Timestamp) -> bool {
        let both = self.requests.get(service).zip(self.readings(service));
        both.is_some_and(|(record, known)| record.is_resting(&known.requests, now))
    }

    pub(super) fn watch_requests(&mut self, anomalies: &[Anomaly], now: Timestamp) {
        let (detector, known) = (&self.detector, &self.facts_cache.readings);
        let memory_of =
            |service: &ServiceId, name: &str| detector.memory_in_use(service, name, now);
        let needs_of = |service: &ServiceId| {
            let wiring = known.get(service).and_then(|own| own.wiring.as_ref());
            let hinted = wiring.into_iter().flat_map(|wiring| &wiring.hinted_callees);
            let called = self.graph.dependencies(service).into_keys();
            let all = called.chain(hinted.cloned());
            Needs {
                dependencies: all.filter(|other| other != service).collect(),
                last_secret_change: detector.last_secret_change(service),
            }
        };
        self.requests
            .watch(known, anomalies, memory_of, needs_of, now);
    }

    /// Gives the checks the records of harm, and stores all records.
    pub(crate) async fn publish_requests(
        &mut self,
        bus: &impl Bus,
        now: Timestamp,
    ) -> PortResult<()> {
        let known = &self.facts_cache.readings;
        self.findings.supply(self.requests.harmed(known));
        self.requests.publish(bus, known, now).await
    }

    /// Returns an open incident of the workload or of a service that depends on it.
    pub(crate) fn incident_around(&self, service: &ServiceId) -> Option<&Incident> {
        let callers = self.dependants(service);
        let is_near = |other: &ServiceId| other == service || callers.contains_key(other);
        let correlators = self.correlators.iter();
        correlators
            .flat_map(|(_, correlator)| correlator.open_incidents())
            .filter(|open| !open.is_episode())
            .find(|open| is_near(&open.service) || open.services.iter().any(is_near))
    }

    /// Returns why an action that lowers requests must not run now.
    pub(crate) fn reason_not_to_lower(&self, action: &Action, now: Timestamp) -> Option<String> {
        let mut changes = action.remediation.request_changes().iter();
        if !changes.any(RequestChange::lowers) {
            return None;
        }
        if let Some(open) = self.incident_around(&action.service) {
            let service = &open.service;
            return Some(format!("waiting for the open incident on {service} to end"));
        }
        let why = "the last change of its requests is recent, or did harm";
        self.is_resting(&action.service, now)
            .then(|| why.to_owned())
    }
}
