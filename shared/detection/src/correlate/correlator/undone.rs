//! Places work that is left undone. Unlike errors and delays, it spreads from a caller to its
//! callees, so it takes no part in blame.

use super::tracked::{TrackedIncident, anomaly_key};
use super::{Correlator, IncidentEvent};
use crate::correlate::causes::RECOVERY_MS;
use picket_core::anomaly::Anomaly;
use picket_core::graph::ServiceGraph;
use picket_core::harm::BACKLOG_GROWING;
use picket_core::ids::ServiceId;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

impl Correlator {
    /// Adds the anomalies that another fault explains to its incident, and groups the rest by their
    /// roots. `undone` is in the order of onsets.
    pub(super) fn place_undone_work(
        &mut self,
        undone: Vec<Anomaly>,
        graph: &ServiceGraph,
        seen: Timestamp,
        now: Timestamp,
        events: &mut Vec<IncidentEvent>,
    ) -> Vec<(ServiceId, Vec<Anomaly>)> {
        let mut groups: Vec<Vec<Anomaly>> = Vec::new();
        let mut without_dns: Vec<Anomaly> = Vec::new();
        for anomaly in undone {
            let dns = self.common.dns_fault_of(&anomaly.service, seen);
            let of_dns = dns.as_ref().and_then(|dns| self.position_of(&dns.service));
            if let Some(cause) =
                of_dns.or_else(|| self.incident_that_explains(&anomaly, graph, seen))
            {
                let own = self
                    .open
                    .iter()
                    .position(|o| o.is_only_undone_work() && o.incident.service == anomaly.service)
                    .filter(|own| *own != cause);
                self.open[cause].last_active = now;
                self.open[cause].add_anomalies(vec![anomaly]);
                events.extend(
                    own.map(|own| self.merge(own, cause, "fault_keeps_its_work_away", now)),
                );
                continue;
            }
            if let Some(dns) = dns {
                if without_dns.is_empty() {
                    without_dns.push(dns);
                }
                without_dns.push(anomaly);
                continue;
            }
            let belongs = |earlier: &Anomaly| self.is_same_stoppage(earlier, &anomaly, graph);
            match groups.iter().position(|group| group.iter().any(belongs)) {
                Some(place) => groups[place].push(anomaly),
                None => groups.push(vec![anomaly]),
            }
        }
        let dns_root = without_dns.first().map(|dns| dns.service.clone());
        groups
            .into_iter()
            .filter_map(|group| Some((self.root_of_undone_work(&group, graph)?, group)))
            .chain(dns_root.map(|root| (root, without_dns)))
            .collect()
    }

    /// Work that stops later than other work has another cause, unless it waits in the broker of a
    /// worker that has stopped.
    fn is_same_stoppage(&self, earlier: &Anomaly, later: &Anomaly, graph: &ServiceGraph) -> bool {
        let (first, second) = (&earlier.service, &later.service);
        let apart_ms = later.onset.since_ms(earlier.onset);
        // Requests may come through one ingress, but nothing links the queues of two brokers.
        let is_traffic = |a: &Anomaly| a.symptom != BACKLOG_GROWING && a.object.is_none();
        let together_ms = if earlier.object.is_some() && later.object.is_some() {
            // The consumers of two queues stop at once if they share a cause, such as their broker.
            self.later_ms
        } else {
            self.recovery_ms()
        };
        first == second
            || (earlier.object.is_none() && !is_traffic(later) && self.uses(first, second, graph))
            || (is_traffic(earlier) && is_traffic(later) && apart_ms <= 2 * self.later_ms)
            || (apart_ms <= together_ms
                && (first.namespace == second.namespace || self.are_near(first, second, graph)))
    }

    fn recovery_ms(&self) -> i64 {
        RECOVERY_MS.max(self.settings.dedup_window_ms)
    }

    /// Returns true if the calls, the settings or the errors of a worker lead to the other.
    fn uses(&self, worker: &ServiceId, other: &ServiceId, graph: &ServiceGraph) -> bool {
        graph.dependencies(worker).contains_key(other) || self.around.names(worker, other)
    }

    fn are_near(&self, one: &ServiceId, other: &ServiceId, graph: &ServiceGraph) -> bool {
        (graph.distance(one, other)).is_some_and(|hops| hops <= self.settings.group_hops)
    }

    /// Returns the position of the incident whose fault keeps the work away, or did so lately.
    fn incident_that_explains(
        &self,
        undone: &Anomaly,
        graph: &ServiceGraph,
        seen: Timestamp,
    ) -> Option<usize> {
        let service = &undone.service;
        let callers = graph.dependants(service);
        let is_neighbour = |other: &ServiceId| {
            // No call leads to a worker, but it shares its broker with those that feed it.
            callers.is_empty()
                && other.namespace == service.namespace
                && (graph.callees(service).is_empty() || self.are_near(other, service, graph))
        };
        let recovery_ms = self.recovery_ms();
        // All work needs the DNS, and stops before the requests that wait for it have failed.
        let server = self.around.dns.as_ref();
        let failed_dns = server.filter(|_| self.around.dns_outage.is_some());
        let failed_dns = failed_dns.or(self.common.failed_dns());
        let explains = |root: &ServiceId, fault: &Anomaly| {
            let (other, later_ms) = (&fault.service, fault.onset.since_ms(undone.onset));
            let is_recent = later_ms >= -recovery_ms;
            // An old fault next door says nothing about a worker that has lived with it.
            let is_linked = other == service
                || callers.contains_key(other)
                || failed_dns == Some(root)
                || (is_neighbour(other) && (is_recent || self.uses(service, other, graph)))
                || (self.around.lost_pods.contains_key(other) && self.uses(service, other, graph));
            // A warning that has stood for days must not hide a worker that stops.
            later_ms <= 2 * self.later_ms && (has_impact(fault.symptom) || is_recent) && is_linked
        };
        let first_with = |fits: &dyn Fn(&Anomaly) -> bool| {
            self.open.iter().position(|o| {
                o.subject.is_none()
                    && seen.since_ms(o.root_seen) <= recovery_ms
                    && o.other_faults()
                        .any(|a| fits(a) && explains(&o.incident.service, a))
            })
        };
        // An incident stays open for a while after its fault, and another may begin in that time.
        first_with(&|fault| fault.last_seen >= undone.onset).or_else(|| first_with(&|_| true))
    }

    /// Prefers a worker to its broker, and the head of a chain to the rest. An open incident keeps
    /// its root unless that is a broker.
    fn root_of_undone_work(
        &mut self,
        group: &[Anomaly],
        graph: &ServiceGraph,
    ) -> Option<ServiceId> {
        let mut broker_signs: BTreeMap<&ServiceId, (bool, bool)> = BTreeMap::new();
        for anomaly in group {
            let (has_backlog, only_queues) = broker_signs
                .entry(&anomaly.service)
                .or_insert((false, true));
            *has_backlog |= anomaly.symptom == BACKLOG_GROWING;
            *only_queues &= anomaly.object.is_some();
        }
        let first = group.iter().min_by_key(|a| {
            let callers = graph.callers(&a.service);
            let follows = callers.iter().any(|one| broker_signs.contains_key(one));
            let is_monitored = self.monitored.contains(&a.service);
            (
                broker_signs.get(&a.service).copied(),
                follows,
                !is_monitored,
            )
        });
        let mut root = first?.service.clone();
        let keys: BTreeSet<_> = group.iter().map(anomaly_key).collect();
        let is_taken = self.position_of(&root).is_some();
        let is_about_work =
            |o: &TrackedIncident| o.is_only_undone_work() && o.incident.shared_fault().is_none();
        let has_it = |o: &&mut TrackedIncident| {
            is_about_work(o) && o.members.keys().any(|key| keys.contains(key))
        };
        if let Some(open) = self.open.iter_mut().find(has_it) {
            let known = &mut open.incident.service;
            if !is_taken && broker_signs.get(&root) < broker_signs.get(&*known) {
                known.clone_from(&root);
            }
            root.clone_from(known);
        }
        // Work that does not resume after a fault must not hold that fault's incident open.
        for open in &mut self.open {
            if open.incident.service != root && !is_about_work(open) {
                open.members.retain(|key, _| !keys.contains(key));
            }
        }
        Some(root)
    }
}
