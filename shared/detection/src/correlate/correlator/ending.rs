//! Ends incidents.

use super::tracked::{TrackedIncident, anomaly_key};
use super::{Correlator, GroupKey, IncidentEvent};
use crate::Detector;
use crate::correlate::symptoms::{
    AnomalyRole, anomaly_role, cannot_come_from_callee, holds_incident_open,
};
use picket_core::anomaly::{Anomaly, SHARED_FAULT};
use picket_core::facts::ClusterFacts;
use picket_core::graph::ServiceGraph;
use picket_core::incident::IncidentStatus;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Resolved incidents remembered for reopening.
const RESOLVED_INCIDENTS_KEPT_MAX: usize = 200;

impl Correlator {
    /// Holds each incident open until the detector has evidence of its recovery. Call this before
    /// [`Self::ingest`].
    pub fn check_recoveries(&mut self, detector: &Detector, now: Timestamp) {
        for open in &mut self.open {
            open.awaits_recovery = !detector.has_recovered(open.members.values(), now);
            open.is_out_of_sight = open.members.values().any(|a| detector.is_out_of_sight(a));
            open.has_lost_evidence = open.members.values().any(|a| detector.has_dropped(a));
            if open.is_out_of_sight {
                // The quiet time begins once the metrics are back.
                open.last_active = now;
            }
            // What was deleted cannot relapse.
            if open
                .members
                .values()
                .all(|a| detector.is_deleted(&a.service))
            {
                open.last_active = open.last_active.min(now.plus_ms(-self.settings.quiet_ms));
            }
        }
    }

    /// Also holds the incidents with an anomaly for which `lasts` is true. Call this after
    /// [`Self::check_recoveries`].
    pub fn hold_open(&mut self, lasts: impl Fn(&Anomaly) -> bool) {
        for open in &mut self.open {
            open.awaits_recovery |= open.members.values().any(|a| !a.is_harmless() && lasts(a));
        }
    }

    /// Resolves the open incident with this fingerprint, because a person has accepted its levels.
    /// It opens again if an anomaly remains.
    pub fn accept(&mut self, fingerprint: &str, now: Timestamp) -> Option<IncidentEvent> {
        let mut open = self.open.iter();
        let place = open.position(|o| o.incident.fingerprint == fingerprint)?;
        let accepted = self.open.remove(place);
        Some(self.resolve(accepted, now))
    }

    /// Returns true for a caller's anomaly whose cause has recovered less than a report ago. Without
    /// the cause, it would look like a fault of the caller.
    pub(super) fn outlasts_its_cause(
        &self,
        anomaly: &Anomaly,
        current: &[Anomaly],
        seen: Timestamp,
    ) -> bool {
        !cannot_come_from_callee(anomaly.symptom)
            && self.open.iter().any(|o| {
                let lasts = |a: &Anomaly| {
                    a.service == o.incident.service
                        && anomaly_role(a) == AnomalyRole::Fault
                        && !a.is_harmless()
                };
                seen.since_ms(o.root_seen) < self.settings.settle_ms
                    && o.members
                        .get(&anomaly_key(anomaly))
                        .is_some_and(|known| !known.is_harmless())
                    && !self.common.is_shared_fault(&o.incident.service)
                    && !current.iter().any(lasts)
            })
    }

    /// Removes the groups that hold no incident open, and dates each shared cause by its first harm.
    pub(super) fn drop_harmless_groups(&mut self, groups: &mut BTreeMap<GroupKey, Vec<Anomaly>>) {
        groups.retain(|(root, _), group| {
            let faults = group.iter().filter(|a| holds_incident_open(a));
            let Some(onset) = faults.map(|a| a.onset).min() else {
                if let Some(place) = self.position_of(root) {
                    self.open[place].add_anomalies(std::mem::take(group));
                }
                return false;
            };
            for cause in group.iter_mut().filter(|a| a.symptom == SHARED_FAULT) {
                cause.onset = cause.onset.max(onset);
            }
            true
        });
    }

    /// Reports the harm that has ended or changed in this round, so that no page states old harm.
    pub(super) fn report_harm(
        &mut self,
        graph: &ServiceGraph,
        facts: Option<&ClusterFacts>,
        now: Timestamp,
        events: &mut Vec<IncidentEvent>,
    ) {
        for open in &mut self.open {
            let is_stale = now.since_ms(open.reported) >= self.settings.refresh_ms;
            let has_moved = open.incident.services.first() != Some(&open.incident.service);
            if open.close_round(is_stale) || has_moved {
                open.rebuild_incident(graph, facts);
                (open.incident.updated_at, open.reported) = (now, now);
                events.push(IncidentEvent::Updated(open.incident.clone()));
            }
        }
    }

    /// Resolves recovered incidents that have had no anomaly for `quiet_ms`, and forgets old
    /// resolved ones.
    pub(super) fn resolve_quiet_incidents(
        &mut self,
        graph: &ServiceGraph,
        facts: Option<&ClusterFacts>,
        now: Timestamp,
        events: &mut Vec<IncidentEvent>,
    ) {
        let quiet_ms = self.settings.quiet_ms;
        let (over, open): (Vec<_>, Vec<_>) = std::mem::take(&mut self.open)
            .into_iter()
            .partition(|o| !o.awaits_recovery && now.since_ms(o.last_active) >= quiet_ms);
        self.open = open;
        for mut open in over {
            open.rebuild_incident(graph, facts);
            events.push(self.resolve(open, now));
        }
        while self.resolved.len() > RESOLVED_INCIDENTS_KEPT_MAX
            || self.resolved.front().is_some_and(|o| {
                now.since_ms(o.incident.updated_at) > self.settings.dedup_window_ms
            })
        {
            self.resolved.pop_front();
        }
    }

    pub(super) fn resolve(&mut self, mut open: TrackedIncident, now: Timestamp) -> IncidentEvent {
        (open.incident.status, open.incident.updated_at) = (IncidentStatus::Resolved, now);
        open.incident.has_given_way = open.has_lost_evidence;
        let event = IncidentEvent::Resolved(open.incident.clone());
        self.resolved.push_back(open);
        event
    }
}
