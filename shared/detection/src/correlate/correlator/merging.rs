//! Moves an incident to its cause, or merges it into the incident of that cause.

use super::tracked::anomaly_key;
use super::{Correlator, GroupKey, IncidentEvent};
use crate::correlate::blame::exceeds_errors;
use crate::correlate::evidence::{failing_share, has_confirmed_errors};
use crate::correlate::nodes::is_node;
use crate::correlate::roots::Roots;
use crate::correlate::symptoms::{
    AnomalyRole, anomaly_role, holds_incident_open, may_open_incident,
};
use picket_core::anomaly::{Anomaly, SHARED_FAULT};
use picket_core::decided::{Decided, Question};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::incident::IncidentStatus;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

impl Correlator {
    /// If the cause of an open incident turns out to be further down the call graph, makes that
    /// service the incident's root, or merges the incident into that service's incident.
    pub(super) fn update_roots(
        &mut self,
        roots: &mut Roots,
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
            // What is left of a fault after its harm says nothing about its cause.
            let goes_on = |a: &Anomaly| {
                let is_about_root = a.service == service || a.peer.as_ref() == Some(&service);
                may_open_incident(a)
                    && (is_about_root || open.members.contains_key(&anomaly_key(a)))
            };
            let deeper = deeper.filter(|_| {
                open.incident.shared_fault().is_some() || anomalies.iter().any(goes_on)
            });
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
                roots.set(&service, &service, "incident_is_older_than_the_cause");
                i += 1;
                continue;
            }
            if let Some(target) = self.position_of(&deeper) {
                let rule = roots.rule(&service, &deeper).unwrap_or_default();
                events.push(self.merge(i, target, rule, now));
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

    /// Returns the position of the open incident about a fault of this root.
    pub(super) fn position_of(&self, root: &ServiceId) -> Option<usize> {
        (self.open.iter()).position(|o| o.subject.is_none() && o.incident.service == *root)
    }

    /// Returns since when the root of each open incident has had a fault itself.
    pub(super) fn troubled_since(&self) -> BTreeMap<ServiceId, Timestamp> {
        let faults = self.open.iter().filter(|open| open.subject.is_none());
        let since = faults.filter_map(|open| {
            let root = &open.incident.service;
            let own = open.other_faults().filter(|a| a.service == *root);
            Some((root.clone(), own.map(|a| a.onset).min()?))
        });
        since.collect()
    }

    /// Takes two different positions of open incidents.
    pub(super) fn merge(
        &mut self,
        from: usize,
        into: usize,
        rule: &str,
        now: Timestamp,
    ) -> IncidentEvent {
        let merged = self.open.remove(from);
        let into = &mut self.open[into - usize::from(into > from)];
        let mut merged = into.absorb(merged);
        merged.status = IncidentStatus::Resolved;
        merged.merged_into = Some(into.incident.id.clone());
        merged.updated_at = now;
        let belongs = Decided::new(Question::Belongs, rule, &merged.service);
        merged.decided.push(belongs);
        IncidentEvent::Resolved(merged)
    }

    fn follows_own_rollout(&self, anomaly: &Anomaly, changed: &BTreeSet<ServiceId>) -> bool {
        changed.contains(&anomaly.service)
            && (self.changes.get(&anomaly.service))
                .is_some_and(|at| at.since_ms(anomaly.onset) <= self.later_ms)
    }

    /// Blames a release for the errors that began with it in an unchanged callee which nobody else
    /// calls. Otherwise, bad requests would open an incident at each end.
    pub(super) fn blame_released_callers(
        &self,
        roots: &mut Roots,
        anomalies: &[Anomaly],
        changed: &BTreeSet<ServiceId>,
        graph: &ServiceGraph,
    ) {
        for calls in anomalies.iter().filter(|a| failing_share(a).is_some()) {
            let Some(callee) = &calls.peer else { continue };
            let has_other_fault =
                |a: &Anomaly| a.service == *callee && a.harm.is_none() && holds_incident_open(a);
            if self.follows_own_rollout(calls, changed)
                && [&calls.service, callee]
                    .into_iter()
                    .all(|one| roots.get(one) == Some(one))
                && !changed.contains(callee)
                && !self.around.broken_by_change.contains(callee)
                && graph.callers(callee).len() == 1
                && !anomalies.iter().any(has_other_fault)
            {
                roots.set(callee, &calls.service, "only_caller_had_a_release");
            }
        }
    }

    /// Keeps errors in the incident that has them, while its root fails as much. A restart or a
    /// busy node shifts the blame for a while, which must not open a second incident.
    pub(super) fn keep_errors_together(
        &self,
        groups: &mut BTreeMap<GroupKey, Vec<Anomaly>>,
        changed: &BTreeSet<ServiceId>,
    ) {
        let worst = |group: &[Anomaly]| {
            let errors = group.iter().filter(|a| has_confirmed_errors(a));
            errors.filter_map(failing_share).reduce(f64::max)
        };
        let home_of = |(place, group): (&GroupKey, &Vec<Anomaly>)| {
            let failing = worst(group)?;
            if self.position_of(&place.0).is_some() || self.common.is_shared_fault(&place.0) {
                return None;
            }
            let home = self.open.iter().find(|o| {
                let is_known = |a: &Anomaly| match has_confirmed_errors(a) {
                    true => {
                        o.members.contains_key(&anomaly_key(a))
                            && !self.follows_own_rollout(a, changed)
                    }
                    false => a.harm.is_some() && o.incident.services.contains(&a.service),
                };
                o.incident.shared_fault().is_none()
                    && group
                        .iter()
                        .filter(|a| holds_incident_open(a))
                        .all(is_known)
            })?;
            let home: GroupKey = (home.incident.service.clone(), None);
            (!exceeds_errors(worst(groups.get(&home)?)?, failing)).then(|| (place.clone(), home))
        };
        let moves: Vec<_> = groups.iter().filter_map(home_of).collect();
        for (place, home) in moves {
            let group = groups.remove(&place).unwrap_or_default();
            groups.entry(home).or_default().extend(group);
        }
    }

    /// Removes from the incident of a shared cause the workloads that now have another cause, and
    /// the name that the cause had before.
    pub(super) fn release_former_victims(
        &mut self,
        roots: &Roots,
        were_shared: &BTreeSet<ServiceId>,
        anomalies: &[Anomaly],
    ) {
        let faults = anomalies.iter().filter(|a| may_open_incident(a));
        let harmed: BTreeSet<_> = faults.map(|a| &a.service).collect();
        for open in &mut self.open {
            let root = &open.incident.service;
            if open.incident.shared_fault().is_some()
                || self.common.is_root(root)
                || were_shared.contains(root)
            {
                open.members.retain(|_, a| match a.symptom {
                    SHARED_FAULT => a.service == *root,
                    _ if !a.is_harmless() && !harmed.contains(&a.service) => true,
                    _ => roots.get(&a.service).is_none_or(|other| other == root),
                });
            }
        }
    }
}
