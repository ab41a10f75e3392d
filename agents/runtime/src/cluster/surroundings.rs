//! Gathers what the search for a shared cause needs from telemetry and from the cluster's API.

mod failed_calls;

use super::ClusterView;
use crate::suspects::is_release;
use picket_core::anomaly::Anomaly;
use picket_core::change::Suspect;
use picket_core::clues::Clues;
use picket_core::facts::ClusterFacts;
use picket_core::harm::WORK_UNDONE;
use picket_core::ids::ServiceId;
use picket_core::incident::ChangeKind;
use picket_core::ports::Readings;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use picket_detection::Surroundings;
use std::collections::{BTreeMap, BTreeSet};

/// Releases are passed on if they are at most this much older than the oldest symptom.
const RELEASE_LOOKBACK_MS: i64 = 5 * 60_000;

/// Metrics count a request when it ends, so they may show an outage only this long after it.
const OUTAGE_MEMORY_MS: i64 = 2 * 60_000;

/// Parts of the errors with which programs say that they cannot reach another.
const NETWORK_WORDS: [&str; 11] = [
    "connect",
    "econn",
    "dial ",
    "reachable",
    "timeout",
    "timed out",
    "no such host",
    "resol",
    "getaddrinfo",
    "unknownhost",
    "not known",
];

#[derive(Debug, Default)]
pub(super) struct PodLosses {
    /// The workloads that have had a ready pod, each with the start and end of a recent time without.
    outages: BTreeMap<ServiceId, Option<(Timestamp, Option<Timestamp>)>>,
    /// When such workloads were deleted lately. One that is applied again has been down since.
    deleted: BTreeMap<ServiceId, Timestamp>,
}

impl PodLosses {
    pub fn update(&mut self, facts: &ClusterFacts, now: Timestamp) {
        self.deleted
            .retain(|_, at| now.since_ms(*at) <= OUTAGE_MEMORY_MS);
        let gone = self
            .outages
            .extract_if(.., |service, _| !facts.services.contains_key(service));
        self.deleted.extend(gone.map(|(service, _)| (service, now)));
        for (service, known) in &facts.services {
            if let Some(at) = self.deleted.remove(service) {
                self.outages.insert(service.clone(), Some((at, None)));
            }
            match (self.outages.get_mut(service), known.ready) {
                (Some(Some((_, None))), 0) => {}
                (Some(lost), 0) => *lost = Some((now, None)),
                (Some(Some((_, end @ None))), _) => *end = Some(now),
                (Some(lost), _) => {
                    lost.take_if(|(_, end)| *end < Some(now.plus_ms(-OUTAGE_MEMORY_MS)));
                }
                (None, 0) => {}
                (None, _) => drop(self.outages.insert(service.clone(), None)),
            }
        }
    }
}

/// See [`Surroundings::may_be_victims`].
fn may_be_victim(known: &Readings, is_down: impl Fn(&ServiceId) -> bool) -> bool {
    let mut callees = known
        .wiring
        .iter()
        .flat_map(|wiring| &wiring.hinted_callees);
    let pods = known.api.as_deref().and_then(|api| api.pods.as_ref());
    callees.any(is_down)
        || pods.is_some_and(|pods| pods.killed_by.is_some())
        || cannot_connect(known)
}

fn cannot_connect(known: &Readings) -> bool {
    known.api.as_deref().is_some_and(|api| {
        let words = api.last_words().unwrap_or_default().to_lowercase();
        NETWORK_WORDS.iter().any(|word| words.contains(word))
    })
}

impl ClusterView {
    pub(super) fn surroundings(&self, anomalies: &[Anomaly], now: Timestamp) -> Surroundings {
        let harm = || anomalies.iter().filter(|a| has_impact(a.symptom));
        let is_undone = |a: &&Anomaly| WORK_UNDONE.contains(&a.symptom) && !a.is_harmless();
        let undone = || anomalies.iter().filter(is_undone);
        let first = harm().map(|a| a.onset).min();
        let Some(onset) = first.or_else(|| undone().map(|a| a.onset).min()) else {
            return Surroundings::default();
        };
        let services = harm().flat_map(|a| [&a.service].into_iter().chain(&a.peer));
        let services: Vec<_> = BTreeSet::from_iter(services).into_iter().cloned().collect();
        let changes = self.changes_since(&services, onset.plus_ms(-RELEASE_LOOKBACK_MS));
        let releases = changes
            .into_iter()
            .filter(|c| c.kind == ChangeKind::Deployment);
        // Every recent release is a suspect, so only its pods can tell whether it is guilty.
        let explains = |best: &Suspect| best.is_certain || !(is_release(best) || best.is_hinted);
        let is_broken = |service: &&ServiceId| {
            self.readings(service).is_some_and(|known| {
                let mut suspects = known.failure.iter().flat_map(|failure| &failure.suspects);
                suspects.next().is_some_and(explains) || known.failed_release_at(now).is_some()
            })
        };
        let lost = self
            .pod_losses
            .outages
            .iter()
            .filter_map(|(one, loss)| match loss {
                Some((since, None)) => Some((one.clone(), *since)),
                _ => None,
            });
        let dns = self.detector.cluster_dns(&self.cluster);
        let dns_outage = dns
            .as_ref()
            .and_then(|dns| *self.pod_losses.outages.get(dns)?);
        let lost_pods: BTreeMap<_, _> = lost.collect();
        let stalled = self.detector.stalled_workloads(now);
        let is_down = |one: &ServiceId| lost_pods.contains_key(one) || stalled.contains_key(one);
        let suspects = services.iter().chain(stalled.keys());
        let victims = suspects.filter(|suspect| {
            self.readings(suspect)
                .is_some_and(|known| may_be_victim(known, is_down))
        });
        let known = || (services.iter()).filter_map(|one| Some((one, self.readings(one)?)));
        let sufferers: BTreeSet<_> = services
            .iter()
            .chain(undone().map(|a| &a.service))
            .collect();
        let wiring = |workload: &ServiceId| self.readings(workload)?.wiring.as_deref();
        let is_store = |workload: &&ServiceId| {
            wiring(workload).is_some_and(|wiring| wiring.is_stateful && !wiring.hosts.is_empty())
        };
        Surroundings {
            failed_calls: self.failed_calls(&sufferers, now),
            lost_stores: lost_pods.keys().filter(is_store).cloned().collect(),
            may_be_victims: victims.cloned().collect(),
            cannot_connect: known()
                .filter(|(_, known)| cannot_connect(known))
                .map(|(one, _)| one.clone())
                .collect(),
            hinted_callees: sufferers
                .iter()
                .filter_map(|&one| Some((one.clone(), wiring(one)?.hinted_callees.clone())))
                .collect(),
            suspected_writes: known()
                .filter_map(|(one, known)| {
                    let best = known.failure.as_ref()?.suspects.first()?;
                    let write = (best.cause_key(), best.change.at);
                    (!is_release(best) && !best.is_hinted).then(|| (one.clone(), write))
                })
                .collect(),
            failed_releases: known()
                .filter_map(|(one, known)| Some((one.clone(), known.failed_release_at(now)?)))
                .collect(),
            clues: (services.iter())
                .map(|one| (one.clone(), self.detector.clues(one, &self.graph, now)))
                .collect(),
            nodes: self.detector.node_loads(now),
            dns,
            dns_outage: dns_outage.map(|(since, end)| (since, end.unwrap_or(now))),
            lost_pods,
            stalled,
            releases: releases.map(|change| (change.service, change.at)).collect(),
            broken_by_change: services.iter().filter(is_broken).cloned().collect(),
        }
    }

    pub(super) fn clues(&self, service: &ServiceId, now: Timestamp) -> Clues {
        let mut clues = self.detector.clues(service, &self.graph, now);
        clues.logs = self.facts_cache.logs(service, now).cloned();
        if let Some(Some((since, None))) = self.pod_losses.outages.get(service) {
            clues.down_since = Some(*since);
        }
        // All correlators see the same failures.
        if let Some((_, correlator)) = self.correlators.first() {
            clues.unseen_callee = correlator.unseen_callee(service).cloned();
            clues.returned_callee = correlator.returned_callee(service, now).cloned();
        }
        let correlators = self.correlators.iter();
        let open = correlators.flat_map(|(_, correlator)| correlator.shared_incidents(now));
        for shared in open.filter(|one| one.exposes(service, &clues.nodes) && !one.is_mild()) {
            clues.is_amid_shared_fault = true;
            clues.is_amid_shared_outage |= shared.is_severe();
        }
        clues
    }
}

#[cfg(test)]
mod tests;
