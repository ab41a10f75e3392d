//! Finds the service that a symptom comes from by following calls from caller to callee.
//!
//! Each step asks two tables, in which the first rule that holds decides: whether the service has a
//! fault of its own, and otherwise which callee explains it.

use super::evidence::{failing_share, has_confirmed_errors, may_explain};
use super::roots::Roots;
use super::symptoms::{
    AnomalyRole, anomaly_role, cannot_come_from_callee, is_about_peer, is_only_evidence,
};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::decided::Rule;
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

type OwnTest = fn(&RootCauseFinder<'_>, &ServiceId) -> bool;
type CalleeTest = fn(&RootCauseFinder<'_>, &ServiceId) -> Option<ServiceId>;

const OWN_FAULT: &[Rule<OwnTest>] = picket_core::rules![
    no_callee_causes_its_symptom,
    waits_longer_than_callee_works,
    fails_more_than_its_callees,
    is_worse_since_its_release,
];
const CALLEE_AT_FAULT: &[Rule<CalleeTest>] = picket_core::rules![
    calls_a_callee_that_deviates,
    calls_an_accused_callee,
    has_a_deviating_callee_nearby,
];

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
    pub fn roots(&self) -> Roots {
        let mut roots = Roots::default();
        for service in self.by_service.keys() {
            let (root, rule) = self.root_of(service);
            roots.set(service, &root, rule);
        }
        let calls = self.by_service.values().flat_map(|one| &one.anomalies);
        let accused = calls.filter(|a| !a.is_harmless()).flat_map(|a| &a.peer);
        for callee in accused.filter(|callee| self.is_blamed_by_callers(callee)) {
            roots.set(callee, callee, "only_its_callers_show_the_fault");
        }
        roots
    }

    /// Returns true if a service has anomalies that no callee can have caused.
    pub fn has_own_fault(&self, service: &ServiceId) -> bool {
        OWN_FAULT.iter().any(|rule| (rule.test)(self, service))
    }

    /// Returns the end of the walk, and the rule that decided its first step.
    fn root_of(&self, service: &ServiceId) -> (ServiceId, &'static str) {
        let (mut next, rule) = self.step(service);
        let mut at = service.clone();
        let mut seen = BTreeSet::from([at.clone()]);
        while let Some(callee) = next.filter(|_| seen.len() <= ROOT_CAUSE_HOPS_MAX) {
            if !seen.insert(callee.clone()) {
                let first = seen.iter().filter_map(|s| Some((self.onset(s)?, s))).min();
                let root = first.map_or(at, |(_, s)| s.clone());
                return (root, "first_in_a_cycle_of_calls");
            }
            next = self.step(&callee).0;
            at = callee;
        }
        (at, rule)
    }

    /// Returns the callee that causes a service's anomalies, and the rule that says so or denies it.
    fn step(&self, service: &ServiceId) -> (Option<ServiceId>, &'static str) {
        if let Some(rule) = OWN_FAULT.iter().find(|rule| (rule.test)(self, service)) {
            return (None, rule.name);
        }
        let (callee, rule) = self.callee_at_fault(service).unzip();
        (callee, rule.unwrap_or("no_callee_explains_it"))
    }

    fn callee_at_fault(&self, service: &ServiceId) -> Option<(ServiceId, &'static str)> {
        let mut rules = CALLEE_AT_FAULT.iter();
        rules.find_map(|rule| Some(((rule.test)(self, service)?, rule.name)))
    }

    fn anomalies(&self, service: &ServiceId) -> &[&'a Anomaly] {
        let entry = self.by_service.get(service);
        entry.map_or(&[], |entry| &entry.anomalies)
    }

    /// Returns `None` if a callee is down or restarts, because it does not measure the calls that
    /// it misses.
    fn measuring_callees(&self, service: &ServiceId) -> Option<BTreeSet<ServiceId>> {
        let peers = self
            .anomalies(service)
            .iter()
            .filter_map(|a| a.peer.clone());
        let callees: BTreeSet<_> = peers.chain(self.graph.callees(service)).collect();
        let is_blind = |callee: &ServiceId| no_callee_causes_its_symptom(self, callee);
        (!callees.iter().any(is_blind)).then_some(callees)
    }

    /// Returns true if the callee deviates enough for the harm of the service.
    fn may_explain(&self, callee: &ServiceId, service: &ServiceId) -> bool {
        let theirs = self.by_service.get(callee);
        theirs.is_some_and(|theirs| theirs.may_explain(self.anomalies(service)))
    }

    /// Returns true if the service fails or slows down more than the callee can explain. Errors and
    /// latency that come from a callee are normally weaker in the caller.
    fn is_worse_than_callee(&self, service: &ServiceId, callee: &ServiceId) -> bool {
        let of = |service: &ServiceId, symptom: Symptom| self.anomaly_of(service, symptom);
        let seen_by_caller = self.anomalies(service).iter().filter(|a| {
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

    /// Returns true if calls are harmed, and their callee measures the same in its requests. Their
    /// onsets may then be far apart, because harm takes longer to confirm where it is diluted.
    fn callee_confirms(&self, calls: &Anomaly) -> bool {
        let symptom = failing_share(calls).map_or(Symptom::LatencyHigh, |_| Symptom::ErrorRateHigh);
        let served = (calls.peer.as_ref()).and_then(|callee| self.anomaly_of(callee, symptom));
        calls.confirmed_harm().is_some() && served.is_some_and(|a| may_explain(a, &[calls]))
    }

    fn anomaly_of(&self, service: &ServiceId, symptom: Symptom) -> Option<&'a Anomaly> {
        let mut all = self.anomalies(service).iter().copied();
        all.find(|a| a.symptom == symptom)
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

fn no_callee_causes_its_symptom(finder: &RootCauseFinder<'_>, service: &ServiceId) -> bool {
    finder.by_service.get(service).is_some_and(|one| one.own)
}

/// The delay arises in the service, or on the way to its callee.
fn waits_longer_than_callee_works(finder: &RootCauseFinder<'_>, service: &ServiceId) -> bool {
    let waits = |a: &&Anomaly| {
        let served = (a.peer.as_ref()).and_then(|p| finder.anomaly_of(p, Symptom::LatencyHigh));
        a.symptom == Symptom::DependencyLatencyHigh
            && served.is_some_and(|served| a.value > EXCESS_LATENCY_FACTOR * served.value)
    };
    // Calls queue on a busy node, which says nothing about where their errors come from.
    let inherits_errors = |a: &&Anomaly| has_confirmed_errors(a) && finder.callee_confirms(a);
    let anomalies = finder.anomalies(service);
    anomalies.iter().any(waits)
        && !anomalies.iter().any(inherits_errors)
        && finder.measuring_callees(service).is_some()
}

/// The errors arise in the service, or on the way to its callees.
fn fails_more_than_its_callees(finder: &RootCauseFinder<'_>, service: &ServiceId) -> bool {
    let Some(callees) = finder.measuring_callees(service) else {
        return false;
    };
    let anomalies = finder.anomalies(service);
    let own = |symptom: Symptom| (anomalies.iter().copied()).filter(move |a| a.symptom == symptom);
    let theirs =
        |symptom: Symptom| (callees.iter()).filter_map(move |c| finder.anomaly_of(c, symptom));
    let times_out =
        |a: &Anomaly| a.value >= TIMEOUT_LATENCY_FACTOR * a.expected && may_explain(a, anomalies);
    let mut delays = own(Symptom::DependencyLatencyHigh).chain(theirs(Symptom::LatencyHigh));
    if delays.any(times_out) {
        return false;
    }
    let worst = |most: f64, a: &Anomaly| most.max(a.value);
    let calls = own(Symptom::DependencyErrorsHigh).fold(0.0, worst);
    let served = theirs(Symptom::ErrorRateHigh).fold(0.0, worst);
    // Only callees with anomalies of their own can be compared.
    let deviates = |callee: &ServiceId| finder.by_service.contains_key(callee);
    let requests = finder.anomaly_of(service, Symptom::ErrorRateHigh);
    requests.is_some_and(|a| exceeds_errors(calls.max(served), a.value))
        || own(Symptom::DependencyErrorsHigh)
            .any(|a| a.peer.as_ref().is_some_and(deviates) && exceeds_errors(served, a.value))
}

fn is_worse_since_its_release(finder: &RootCauseFinder<'_>, service: &ServiceId) -> bool {
    finder.changed.contains(service)
        && (finder.callee_at_fault(service))
            .is_none_or(|(callee, _)| finder.is_worse_than_callee(service, &callee))
}

/// Of several callees, the one with the highest score is blamed. The calls to it may have become
/// slow later than the service itself, which may still suffer from an earlier fault.
fn calls_a_callee_that_deviates(
    finder: &RootCauseFinder<'_>,
    service: &ServiceId,
) -> Option<ServiceId> {
    let onset = finder.onset(service)?;
    let calls = (finder.anomalies(service).iter())
        .filter(|a| is_about_peer(a.symptom))
        .filter_map(|a| Some((a.peer.as_ref()?, a)));
    let explained = calls.filter(|(peer, a)| {
        *peer != service
            && finder.may_explain(peer, service)
            && (finder.callee_confirms(a)
                || finder.callee_anomaly_began_in_time(peer, onset)
                || finder.callee_anomaly_began_in_time(peer, a.onset)
                || finder.has_crashed_since_before(peer, a.onset))
    });
    let (callee, _) = explained.max_by(|a, b| {
        let by_harm = b.1.is_harmless().cmp(&a.1.is_harmless());
        by_harm
            .then(a.1.score.total_cmp(&b.1.score))
            .then(b.0.cmp(a.0))
    })?;
    Some(callee.clone())
}

fn calls_an_accused_callee(finder: &RootCauseFinder<'_>, service: &ServiceId) -> Option<ServiceId> {
    let calls = (finder.anomalies(service).iter()).filter(|a| is_about_peer(a.symptom));
    let mut callees = calls.filter_map(|a| a.peer.as_ref());
    callees
        .find(|one| finder.is_blamed_by_callers(one))
        .cloned()
}

fn has_a_deviating_callee_nearby(
    finder: &RootCauseFinder<'_>,
    service: &ServiceId,
) -> Option<ServiceId> {
    let onset = finder.onset(service)?;
    // A full connection pool can also result from waiting for a callee.
    let is_inheritable = |a: &&Anomaly| {
        is_about_peer(a.symptom)
            || a.alert_level().is_some()
            || matches!(
                a.symptom,
                Symptom::LatencyHigh
                    | Symptom::ErrorRateHigh
                    | Symptom::ConnectionsSaturated
                    | BUDGET_BURNING
            )
    };
    if !finder.anomalies(service).iter().all(is_inheritable) {
        return None;
    }
    let dependencies = finder.graph.dependencies(service).into_iter();
    let near = dependencies.filter(|(callee, hops)| {
        *hops <= finder.hops
            && finder.may_explain(callee, service)
            && finder.callee_anomaly_began_in_time(callee, onset)
    });
    let (.., nearest) = near
        .map(|(callee, hops)| (hops, finder.onset(&callee), callee))
        .min()?;
    Some(nearest)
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
