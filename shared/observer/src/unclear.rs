//! Closes an action without a clear result once its fault has ended, whoever has ended it.

use super::Observer;
use crate::grading::serves_steadily;
use crate::watching::{current_service_health, watched_callers};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, IncidentId, ServiceId};
use picket_core::outcome::Outcome;
use picket_core::ports::{Bus, ClusterReader, Coordinator};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Two reports of a service that reports once a minute.
const WELL_FOR_MS: i64 = 120_000;

#[derive(Debug, Default)]
pub(super) struct UnclearActions(BTreeMap<EntryId, UnclearAction>);

#[derive(Debug)]
struct UnclearAction {
    target: ServiceId,
    incident: IncidentId,
    well_since: Option<Timestamp>,
}

impl UnclearActions {
    pub fn follow(&mut self, entry: &LedgerEntry) {
        if entry.ends_with_its_fault() {
            let action = UnclearAction {
                target: entry.work.action().service.clone(),
                incident: entry.proposal.incident.clone(),
                well_since: None,
            };
            self.0.entry(entry.id.clone()).or_insert(action);
        } else {
            self.0.remove(&entry.id);
        }
    }

    pub fn contains(&self, id: &EntryId) -> bool {
        self.0.contains_key(id)
    }
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    pub(super) fn close_unclear_actions(&mut self, at: Timestamp) {
        let mut unclear = std::mem::take(&mut self.unclear);
        for (id, action) in &mut unclear.0 {
            if self.may_still_fail(action, at) {
                action.well_since = None;
                continue;
            }
            let well_for_ms = at.since_ms(*action.well_since.get_or_insert(at));
            // Few requests come with pauses, so a silence only puts the end off.
            if well_for_ms >= WELL_FOR_MS && !self.is_silent(&action.target, at) {
                // If the coordinator refuses, the wait begins again.
                action.well_since = None;
                let why = "the fault has ended, and nothing shows that the action ended it".into();
                self.grades.push((id.clone(), Outcome::NoEffect { why }));
            }
        }
        self.unclear = unclear;
    }

    fn may_still_fail(&self, action: &UnclearAction, at: Timestamp) -> bool {
        let target = &action.target;
        let lacks_pods = self.pods_of(target).is_some_and(|(read_at, pods)| {
            pods.desired > 0 && (pods.lacking() > 0 || !serves_steadily(&pods, read_at))
        });
        let suffers = |of: &ServiceId| {
            let health = current_service_health(&self.detector, &self.active, of, at);
            health.has_symptom_of_harm() || (health.is_reporting() && health.suffers(&health))
        };
        self.known.is_none()
            || self.detector.has_lost_metrics_of(target)
            || self
                .problems
                .service_of_incident(&action.incident)
                .is_some()
            || self.problems.is_open(target)
            || lacks_pods
            || suffers(target)
            || watched_callers(&self.graph, target).iter().any(suffers)
    }

    /// Returns true if a workload with pods has stopped reporting its requests.
    fn is_silent(&self, target: &ServiceId, at: Timestamp) -> bool {
        let health = current_service_health(&self.detector, &self.active, target, at);
        let has_pods = self
            .pods_of(target)
            .is_some_and(|(_, pods)| pods.desired > 0);
        has_pods && health.reported.is_some() && !health.is_reporting()
    }
}
