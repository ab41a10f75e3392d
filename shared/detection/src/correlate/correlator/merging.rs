//! Moves an incident to its cause, or merges it into the incident of that cause.

use super::{Correlator, IncidentEvent};
use crate::correlate::nodes::is_node;
use crate::correlate::symptoms::{AnomalyRole, anomaly_role};
use picket_core::anomaly::{Anomaly, SHARED_FAULT};
use picket_core::ids::ServiceId;
use picket_core::incident::IncidentStatus;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

impl Correlator {
    /// If the cause of an open incident turns out to be further down the call graph, makes that
    /// service the incident's root, or merges the incident into that service's incident.
    pub(super) fn update_roots(
        &mut self,
        roots: &mut BTreeMap<ServiceId, ServiceId>,
        anomalies: &[Anomaly],
        now: Timestamp,
        events: &mut Vec<IncidentEvent>,
    ) {
        let mut i = 0;
        while i < self.open.len() {
            let open = &self.open[i];
            let service = open.incident.service.clone();
            let deeper = (open.subject.is_none())
                .then(|| roots.get(&service).filter(|r| **r != service).cloned())
                .flatten();
            let Some(deeper) = deeper else {
                i += 1;
                continue;
            };
            // A fault that began well after the incident is not its cause and gets a separate
            // incident.
            let about = |a: &&Anomaly| a.service == deeper || a.peer.as_ref() == Some(&deeper);
            let began = anomalies
                .iter()
                .filter(|a| anomaly_role(a) == AnomalyRole::Fault)
                .filter(about)
                .map(|a| a.onset)
                .min();
            // A cause that workloads share may become clear long after their incidents opened.
            let is_shared = is_node(&deeper) || self.common.is_root(&deeper);
            if !is_shared
                && began.is_some_and(|began| began.since_ms(open.incident.onset) > self.later_ms)
            {
                i += 1;
                continue;
            }
            let young =
                is_shared || now.since_ms(open.incident.opened_at) <= self.settings.dedup_window_ms;
            if !young {
                // An incident older than the deduplication window keeps its root cause service and
                // its anomalies.
                for root in roots
                    .iter_mut()
                    .filter(|(from, _)| **from == service)
                    .map(|(_, root)| root)
                {
                    root.clone_from(&service);
                }
                i += 1;
                continue;
            }
            if let Some(target) = self
                .open
                .iter()
                .position(|o| o.subject.is_none() && o.incident.service == deeper)
            {
                let mut merged = self.open.remove(i);
                let target = if target > i { target - 1 } else { target };
                let into = &mut self.open[target];
                into.incident.severity =
                    into.incident.severity.more_severe(merged.incident.severity);
                into.add_anomalies(merged.members.into_values().collect());
                merged.incident.status = IncidentStatus::Resolved;
                merged.incident.merged_into = Some(into.incident.id.clone());
                merged.incident.updated_at = now;
                events.push(IncidentEvent::Resolved(merged.incident));
            } else {
                // A shared cause opens an incident of its own, because that of a victim may count
                // as repaired. `open_or_update_incident` reports the update.
                let incident = &mut self.open[i].incident;
                if incident.shared_fault().is_some() || !self.common.is_shared_fault(&deeper) {
                    incident.service = deeper;
                }
                i += 1;
            }
        }
    }

    /// Removes from the incident of a shared cause the workloads that now have another cause, and
    /// the name that the cause had before.
    pub(super) fn release_former_victims(&mut self, roots: &BTreeMap<ServiceId, ServiceId>) {
        for open in &mut self.open {
            let root = &open.incident.service;
            if open.incident.shared_fault().is_some() || self.common.is_root(root) {
                open.members.retain(|_, a| match a.symptom {
                    SHARED_FAULT => a.service == *root,
                    _ => roots.get(&a.service).is_none_or(|other| other == root),
                });
            }
        }
    }
}
