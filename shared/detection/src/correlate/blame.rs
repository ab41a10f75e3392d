//! Finds the service that a symptom comes from by following calls from caller to callee.

use super::evidence::{failing_share, has_confirmed_errors, may_explain};
use super::symptoms::{
    AnomalyRole, anomaly_role, cannot_come_from_callee, is_about_peer, is_only_evidence,
};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::graph::ServiceGraph;
use picket_core::harm::BUDGET_BURNING;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// A service with a recent rollout has a fault of its own if its error ratio is at least this share
/// of its callee's.
const OWN_FAULT_ERROR_SHARE_MIN: f64 = 0.5;
/// A service fails requests by itself if its error ratio exceeds `EXCESS_ERRORS_FACTOR` times that
/// of its callees plus `EXCESS_ERRORS_MARGIN`.
const EXCESS_ERRORS_FACTOR: f64 = 2.0;
const EXCESS_ERRORS_MARGIN: f64 = 0.1;
/// A callee whose latency reaches this multiple of the usual makes its callers time out. Only the
/// callers count those calls as failed.
const TIMEOUT_LATENCY_FACTOR: f64 = 3.0;
/// If a caller waits longer than this multiple of the latency that the callee measures, the delay
/// arises between them.
const EXCESS_LATENCY_FACTOR: f64 = 3.0;
/// Maximum number of hops from caller to callee in the search for a root cause.
const ROOT_CAUSE_HOPS_MAX: usize = 32;

/// The anomalies of one service. `own` is true if one of them cannot be caused by a callee.
#[derive(Default)]
struct ServiceAnomalies<'a> {
    anomalies: Vec<&'a Anomaly>,
    onset: Option<Timestamp>,
    own: bool,
}

impl ServiceAnomalies<'_> {
    fn may_explain(&self, effects: &[&Anomaly]) -> bool {
        self.anomalies.iter().any(|a| may_explain(a, effects))
    }
}

/// Finds the root cause of each service's current anomalies in the call graph.
pub(super) struct RootCauseFinder<'a> {
    by_service: BTreeMap<&'a ServiceId, ServiceAnomalies<'a>>,
    changed: &'a BTreeSet<ServiceId>,
    monitored: &'a BTreeSet<ServiceId>,
    graph: &'a ServiceGraph,
    hops: u32,
    /// Allowed delay, in ms, from the onset of a caller's anomalies to that of a callee that is
    /// blamed for them. A cause may be detected after its effect, because detection evaluates
    /// windows.
    later_ms: RangeInclusive<i64>,
}

impl<'a> RootCauseFinder<'a> {
    /// `changed` contains the services with a rollout so recent that it may have caused their
    /// anomalies. `monitored` contains the services that report the requests that they serve.
    pub fn new(
        anomalies: &'a [Anomaly],
        changed: &'a BTreeSet<ServiceId>,
        monitored: &'a BTreeSet<ServiceId>,
        graph: &'a ServiceGraph,
        hops: u32,
        later_ms: RangeInclusive<i64>,
    ) -> Self {
        let mut by_service: BTreeMap<&ServiceId, ServiceAnomalies<'_>> = BTreeMap::new();
        for anomaly in anomalies
            .iter()
            .filter(|a| anomaly_role(a) == AnomalyRole::Fault)
        {
            let entry = by_service.entry(&anomaly.service).or_default();
            entry.anomalies.push(anomaly);
            entry.own |= cannot_come_from_callee(anomaly.symptom);
        }
        for entry in by_service.values_mut() {
            let all = entry.anomalies.clone();
            (entry.anomalies).retain(|a| a.peer.is_none() || may_explain(a, &all));
            // An alert rule waits before it fires. It may also have stood for days, as may a
            // harmless deviation.
            let first = (all.iter())
                .min_by_key(|a| (is_only_evidence(a), a.alert_level().is_some(), a.onset));
            entry.onset = first.map(|a| a.onset);
        }
        // A callee whose deviations are too slight for the harm to its calls counts as healthy.
        let mut calls_to: BTreeMap<&ServiceId, Vec<&Anomaly>> = BTreeMap::new();
        for calls in anomalies.iter().filter(|a| !a.is_harmless()) {
            if let Some(callee) = &calls.peer {
                calls_to.entry(callee).or_default().push(calls);
            }
        }
        by_service.retain(|service, entry| {
            (calls_to.get(service)).is_none_or(|calls| entry.may_explain(calls))
        });
        Self {
            by_service,
            changed,
            monitored,
            graph,
            hops,
            later_ms,
        }
    }

    /// Maps each service with anomalies to the service that causes them. A service maps to itself
    /// if no callee explains its anomalies.
    pub fn root_cause_by_service(&self) -> BTreeMap<ServiceId, ServiceId> {
        let accused = self
            .by_service
            .values()
            .flat_map(|caller| &caller.anomalies);
        let accused = accused
            .filter(|a| !a.is_harmless())
            .filter_map(|a| a.peer.as_ref());
        let accused = accused.filter(|callee| self.is_blamed_by_callers(callee));
        self.by_service
            .keys()
            .map(|service| ((*service).clone(), self.root_cause_service(service)))
            .chain(accused.map(|callee| (callee.clone(), callee.clone())))
            .collect()
    }

    /// Returns true if a service has anomalies that no callee can have caused.
    pub fn has_own_fault(&self, service: &ServiceId) -> bool {
        self.by_service.get(service).is_some_and(|s| s.own)
            || self.is_worse_than_callees_explain(service)
            || (self.changed.contains(service) && self.blamed_callee(service).is_none())
    }

    fn root_cause_service(&self, service: &ServiceId) -> ServiceId {
        let mut at = service.clone();
        let mut seen = BTreeSet::from([at.clone()]);
        while seen.len() <= ROOT_CAUSE_HOPS_MAX {
            let Some(next) = self.blamed_callee(&at) else {
                break;
            };
            if !seen.insert(next.clone()) {
                // The calls form a cycle. Blame the service whose anomalies began first.
                let first = seen
                    .iter()
                    .filter_map(|s| Some((self.by_service.get(s)?.onset?, s)))
                    .min();
                return first.map_or(at, |(_, s)| s.clone());
            }
            at = next;
        }
        at
    }

    /// Returns the callee that causes a service's anomalies, unless the service's own rollout
    /// explains them better.
    fn blamed_callee(&self, service: &ServiceId) -> Option<ServiceId> {
        self.find_callee_explaining_anomalies(service)
            .filter(|callee| {
                !(self.changed.contains(service) && self.is_worse_than_callee(service, callee))
            })
    }

    /// Returns true if the service fails or slows down more than the callee can explain. Errors and
    /// latency that come from a callee are normally weaker in the caller.
    fn is_worse_than_callee(&self, service: &ServiceId, callee: &ServiceId) -> bool {
        let of = |service: &ServiceId, symptom: Symptom| self.anomaly_of(service, symptom);
        let seen_by_caller = self
            .by_service
            .get(service)
            .into_iter()
            .flat_map(|s| &s.anomalies);
        let seen_by_caller = seen_by_caller.filter(|a| {
            a.symptom == Symptom::DependencyErrorsHigh && a.peer.as_ref() == Some(callee)
        });
        let failing = of(callee, Symptom::ErrorRateHigh)
            .into_iter()
            .chain(seen_by_caller.copied())
            .map(|a| a.value)
            .fold(0.0, f64::max);
        let slowing = |a: &Anomaly| a.value / a.expected.max(f64::MIN_POSITIVE);
        of(service, Symptom::ErrorRateHigh)
            .is_some_and(|a| a.value >= OWN_FAULT_ERROR_SHARE_MIN * failing)
            || of(service, Symptom::LatencyHigh)
                .is_some_and(|a| slowing(a) > of(callee, Symptom::LatencyHigh).map_or(1.0, slowing))
    }

    /// Returns true if the service fails or waits more than its callees' own measurements explain.
    /// Then the service itself, or the connection to its callees, has a fault in addition to any
    /// that the callees have.
    fn is_worse_than_callees_explain(&self, service: &ServiceId) -> bool {
        let Some(entry) = self.by_service.get(service) else {
            return false;
        };
        let peers = entry.anomalies.iter().filter_map(|a| a.peer.clone());
        let callees: BTreeSet<ServiceId> = self
            .graph
            .callees(service)
            .into_iter()
            .chain(peers)
            .collect();
        // A callee that is down or restarting does not measure the calls that it misses.
        if callees
            .iter()
            .any(|callee| self.by_service.get(callee).is_some_and(|s| s.own))
        {
            return false;
        }
        let waits = |a: &Anomaly| {
            a.symptom == Symptom::DependencyLatencyHigh
                && a.peer
                    .as_ref()
                    .and_then(|p| self.anomaly_of(p, Symptom::LatencyHigh))
                    .is_some_and(|own| a.value > EXCESS_LATENCY_FACTOR * own.value)
        };
        // Calls queue on a busy node, which says nothing about where their errors come from.
        let inherits_errors = |a: &&Anomaly| has_confirmed_errors(a) && self.callee_confirms(a);
        if entry.anomalies.iter().copied().any(waits)
            && !entry.anomalies.iter().any(inherits_errors)
        {
            return true;
        }
        let slow = |a: &Anomaly| {
            a.value >= TIMEOUT_LATENCY_FACTOR * a.expected && may_explain(a, &entry.anomalies)
        };
        let waited_for = entry
            .anomalies
            .iter()
            .copied()
            .filter(|a| a.symptom == Symptom::DependencyLatencyHigh);
        if waited_for
            .chain(
                callees
                    .iter()
                    .filter_map(|c| self.anomaly_of(c, Symptom::LatencyHigh)),
            )
            .any(slow)
        {
            return false;
        }
        let failed_calls = entry
            .anomalies
            .iter()
            .copied()
            .filter(|a| a.symptom == Symptom::DependencyErrorsHigh);
        let by_callees = callees
            .iter()
            .filter_map(|c| self.anomaly_of(c, Symptom::ErrorRateHigh));
        let calls = failed_calls.clone().map(|a| a.value).fold(0.0, f64::max);
        let served = by_callees.map(|a| a.value).fold(0.0, f64::max);
        let own = self
            .anomaly_of(service, Symptom::ErrorRateHigh)
            .is_some_and(|a| exceeds_errors(calls.max(served), a.value));
        // Only callees with anomalies of their own can be compared.
        let between = failed_calls
            .filter(|a| {
                a.peer
                    .as_ref()
                    .is_some_and(|p| self.by_service.contains_key(p))
            })
            .any(|a| exceeds_errors(served, a.value));
        own || between
    }

    /// Returns true if calls are harmed, and their callee measures the same in its requests. Their
    /// onsets may then be far apart, because harm takes longer to confirm where it is diluted.
    fn callee_confirms(&self, calls: &Anomaly) -> bool {
        let symptom = failing_share(calls).map_or(Symptom::LatencyHigh, |_| Symptom::ErrorRateHigh);
        let served = (calls.peer.as_ref()).and_then(|callee| self.anomaly_of(callee, symptom));
        calls.confirmed_harm().is_some() && served.is_some_and(|a| may_explain(a, &[calls]))
    }

    fn anomaly_of(&self, service: &ServiceId, symptom: Symptom) -> Option<&'a Anomaly> {
        self.by_service
            .get(service)?
            .anomalies
            .iter()
            .find(|a| a.symptom == symptom && &a.service == service)
            .copied()
    }

    fn find_callee_explaining_anomalies(&self, service: &ServiceId) -> Option<ServiceId> {
        let entry = self.by_service.get(service)?;
        if entry.own || self.is_worse_than_callees_explain(service) {
            return None;
        }
        let onset = entry.onset?;
        let is_enough = |callee: &ServiceId| {
            (self.by_service.get(callee)).is_some_and(|theirs| theirs.may_explain(&entry.anomalies))
        };
        // Failing or slow calls name the callee. Of several callees, the one with the highest
        // anomaly score is used. The calls to it may have become slow later than the service
        // itself, which may still suffer from an earlier fault.
        let pointed = entry
            .anomalies
            .iter()
            .filter(|a| is_about_peer(a.symptom))
            .filter_map(|a| Some((a.peer.as_ref()?, a)));
        let pointed = pointed
            .filter(|(peer, a)| {
                *peer != service
                    && is_enough(peer)
                    && (self.callee_confirms(a)
                        || self.callee_anomaly_began_in_time(peer, onset)
                        || self.callee_anomaly_began_in_time(peer, a.onset)
                        || self.has_crashed_since_before(peer, a.onset))
            })
            .max_by(|a, b| {
                let by_harm = b.1.is_harmless().cmp(&a.1.is_harmless());
                by_harm
                    .then(a.1.score.total_cmp(&b.1.score))
                    .then(b.0.cmp(a.0))
            });
        if let Some((peer, _)) = pointed {
            return Some(peer.clone());
        }
        if entry.anomalies.iter().any(|a| {
            is_about_peer(a.symptom)
                && a.peer
                    .as_ref()
                    .is_some_and(|p| self.is_blamed_by_callers(p))
        }) {
            let accused = entry
                .anomalies
                .iter()
                .filter_map(|a| a.peer.as_ref())
                .find(|p| self.is_blamed_by_callers(p));
            return accused.cloned();
        }
        // Otherwise, blame slowness and failures on the nearest callee with anomalies. A full
        // connection pool can also result from waiting for a callee.
        let inheritable = |a: &&Anomaly| {
            is_about_peer(a.symptom)
                || matches!(
                    a.symptom,
                    Symptom::LatencyHigh
                        | Symptom::ErrorRateHigh
                        | Symptom::ConnectionsSaturated
                        | BUDGET_BURNING
                )
                || (a.alert_level().is_some() && !cannot_come_from_callee(a.symptom))
        };
        if !entry.anomalies.iter().all(inheritable) {
            return None;
        }
        let near = self
            .graph
            .dependencies(service)
            .into_iter()
            .filter(|(callee, hops)| {
                *hops <= self.hops
                    && is_enough(callee)
                    && self.callee_anomaly_began_in_time(callee, onset)
            });
        near.min_by(|a, b| {
            a.1.cmp(&b.1)
                .then_with(|| self.onset(&a.0).cmp(&self.onset(&b.0)))
                .then_with(|| a.0.cmp(&b.0))
        })
        .map(|(callee, _)| callee)
    }

    fn onset(&self, service: &ServiceId) -> Option<Timestamp> {
        self.by_service.get(service).and_then(|s| s.onset)
    }

    /// Returns true if a callee's anomalies began at a time that allows them to be the cause of a
    /// caller's anomalies that began at `onset`.
    fn callee_anomaly_began_in_time(&self, callee: &ServiceId, onset: Timestamp) -> bool {
        self.onset(callee)
            .is_some_and(|began| self.later_ms.contains(&began.since_ms(onset)))
    }

    /// Returns true if a callee's pods were crashing already at `onset`. Its callers may notice that
    /// much later, when the last pod fails.
    fn has_crashed_since_before(&self, callee: &ServiceId, onset: Timestamp) -> bool {
        self.anomaly_of(callee, Symptom::CrashLoop)
            .is_some_and(|a| a.alert_level().is_none() && a.onset <= onset)
    }

    /// Returns true if a callee without anomalies is blamed because calls to it are slow or fail.
    /// Two such callers are always enough. One is enough if the callee does not report its own
    /// requests, is inside the cluster, and is that caller's only slow or failing callee. Otherwise
    /// the cause may be something that several callees have in common, or the connection out of the
    /// cluster. A caller that serves several namespaces is asked about each of them apart.
    fn is_blamed_by_callers(&self, callee: &ServiceId) -> bool {
        if self.by_service.contains_key(callee) {
            return false;
        }
        let complains =
            |s: &&ServiceAnomalies<'_>| s.anomalies.iter().any(|a| a.peer.as_ref() == Some(callee));
        let mut accusers = self.by_service.values().filter(complains);
        let Some(accuser) = accusers.next() else {
            return false;
        };
        let is_only_one = || {
            accuser.anomalies.iter().all(|a| {
                a.peer
                    .as_ref()
                    .is_none_or(|peer| peer == callee || are_apart(&a.service, callee, peer))
            })
        };
        accusers.next().is_some()
            || (!self.monitored.contains(callee) && !is_outside_cluster(callee) && is_only_one())
    }
}

/// Returns true if two callees in the cluster seem to have nothing in common but their caller.
fn are_apart(caller: &ServiceId, callee: &ServiceId, other: &ServiceId) -> bool {
    let namespaces = [&caller.namespace, &callee.namespace, &other.namespace];
    !other.namespace.is_empty() && BTreeSet::from(namespaces).len() == namespaces.len()
}

/// Returns true if an error ratio of `failing` is more than one of `cause` explains.
pub(super) fn exceeds_errors(cause: f64, failing: f64) -> bool {
    failing > EXCESS_ERRORS_FACTOR * cause + EXCESS_ERRORS_MARGIN
}

/// Returns true for a host outside the cluster. It has no namespace, and its name is a domain or an
/// address.
fn is_outside_cluster(service: &ServiceId) -> bool {
    service.namespace.is_empty() && service.name.contains(['.', ':'])
}
