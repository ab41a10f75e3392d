//! One failing workload with the callers that it takes along, and what is known about it.

use super::evidence::{delay_ms, failing_share};
use super::failed_calls::FailedCall;
use crate::detector::NodeLoad;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::clues::{
    AFTER_SECRET_MS, Clues, Difference, RequestCounts, SeenError, WAITING_MS,
};
use picket_core::graph::ServiceGraph;
use picket_core::harm::Degree;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The time from a release to the harm that it explains.
/// Telemetry may date the change later than the harm.
const AFTER_RELEASE_MS: RangeInclusive<i64> = -60_000..=180_000;

/// What is known about a cluster besides its anomalies and its calls.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// For the services with anomalies and the callees that they complain about.
    pub clues: BTreeMap<ServiceId, Clues>,
    pub nodes: BTreeMap<String, NodeLoad>,
    /// The workload that serves the cluster's DNS.
    pub dns: Option<ServiceId>,
    /// The start and the end so far of a recent time in which it had no ready pod.
    pub dns_outage: Option<(Timestamp, Timestamp)>,
    /// Since when each workload that had ready pods has had none.
    pub lost_pods: BTreeMap<ServiceId, Timestamp>,
    /// Since when each workload that was busy has used no CPU at all.
    pub stalled: BTreeMap<ServiceId, Timestamp>,
    /// The workloads that may crash or hang because of something else: a probe kills them, their
    /// last words are about the network, or they name a workload that is down.
    pub may_be_victims: BTreeSet<ServiceId>,
    /// The workloads whose last words are about the network.
    pub cannot_connect: BTreeSet<ServiceId>,
    /// The errors about calls that did not arrive. While lookups fail in a workload with harm, it
    /// also has those of the workloads without.
    pub failed_calls: BTreeMap<ServiceId, Vec<FailedCall>>,
    /// The databases, caches and brokers among `lost_pods` that have a Service.
    pub lost_stores: BTreeSet<ServiceId>,
    /// The workloads that the settings of each failing one name.
    pub hinted_callees: BTreeMap<ServiceId, BTreeSet<ServiceId>>,
    /// The time of each release whose pods were never ready.
    pub failed_releases: BTreeMap<ServiceId, Timestamp>,
    pub releases: Vec<(ServiceId, Timestamp)>,
    /// For each workload whose first suspect is no release: the key and the time of that write.
    pub suspected_writes: BTreeMap<ServiceId, (String, Timestamp)>,
    /// The workloads whose failure the change of an object explains.
    pub broken_by_change: BTreeSet<ServiceId>,
}

/// How much a workload explains its failure by itself.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OwnFault {
    #[default]
    None,
    /// It has a symptom that victims can get too, such as pods that are not ready.
    Possible,
    /// The pods of a new release have done badly from their start.
    Release,
    Certain,
}

impl Surroundings {
    pub(super) fn has(&self, service: &ServiceId, holds: impl Fn(&Clues) -> bool) -> bool {
        self.clues.get(service).is_some_and(holds)
    }

    fn is_down(&self, service: &ServiceId) -> bool {
        self.stalled.contains_key(service) || self.lost_pods.contains_key(service)
    }

    pub(super) fn current_failed_calls(
        &self,
        caller: &ServiceId,
        now: Timestamp,
    ) -> impl Iterator<Item = &FailedCall> + use<'_> {
        let calls = self.failed_calls.get(caller).into_iter().flatten();
        calls.filter(move |call| call.is_current(now))
    }

    pub(super) fn has_failed_lookups(&self, caller: &ServiceId, now: Timestamp) -> bool {
        self.current_failed_calls(caller, now)
            .any(FailedCall::is_lookup)
    }

    /// Returns the workloads that the errors of a caller name.
    pub(super) fn named_in_errors(
        &self,
        caller: &ServiceId,
    ) -> impl Iterator<Item = &ServiceId> + use<'_> {
        let calls = self.failed_calls.get(caller).into_iter().flatten();
        calls.flat_map(|call| &call.callees)
    }

    /// Returns the workloads that the settings or the errors of a caller name.
    pub(super) fn named_by(
        &self,
        caller: &ServiceId,
    ) -> impl Iterator<Item = &ServiceId> + use<'_> {
        let hinted = self.hinted_callees.get(caller).into_iter().flatten();
        hinted.chain(self.named_in_errors(caller))
    }

    /// Returns true if a caller names the callee, or names a failing workload that leads to it.
    pub(super) fn names(&self, caller: &ServiceId, callee: &ServiceId) -> bool {
        let mut todo: Vec<_> = self.named_by(caller).collect();
        let mut seen = BTreeSet::new();
        while let Some(named) = todo.pop() {
            if seen.insert(named) {
                todo.extend(self.named_by(named));
            }
        }
        seen.contains(callee)
    }

    /// See [`Failure::has_own_evidence`].
    pub(super) fn has_own_evidence(
        &self,
        root: &ServiceId,
        harm: &[&Anomaly],
        graph: &ServiceGraph,
    ) -> bool {
        let crashes = |a: &&Anomaly| a.service == *root && a.symptom == Symptom::CrashLoop;
        (self.stalled.contains_key(root) || harm.iter().any(crashes))
            && !self.may_be_victims.contains(root)
            && !graph
                .dependencies(root)
                .keys()
                .any(|callee| callee != root && self.is_down(callee))
    }

    pub(super) fn own_fault(
        &self,
        service: &ServiceId,
        anomalies: &[Anomaly],
        onset: Timestamp,
    ) -> OwnFault {
        use Symptom as S;
        let by_symptom = |a: &Anomaly| match a.symptom {
            S::OomKilled | S::FailedScheduling => OwnFault::Certain,
            S::Restarts | S::CrashLoop | S::ReplicasUnavailable | S::MemoryHigh => {
                OwnFault::Possible
            }
            S::ConnectionsSaturated | S::TrafficHigh | S::CpuHigh => OwnFault::Possible,
            _ => OwnFault::None,
        };
        let is_bad_release = |(of, at): &(ServiceId, Timestamp)| {
            of == service
                && AFTER_RELEASE_MS.contains(&onset.since_ms(*at))
                && !self.has(service, |clues| clues.good_start_since(*at).is_some())
        };
        let own = anomalies.iter().filter(|a| &a.service == service);
        // Old credentials are refused at once, so they explain no delay.
        let has_new_secret = |clues: &Clues| {
            let changed = clues.changed_secret.as_ref();
            changed.is_some_and(|(_, at)| AFTER_SECRET_MS.contains(&onset.since_ms(*at)))
                && own.clone().any(|a| a.symptom == S::ErrorRateHigh)
                && !clues.recent().show_waiting()
        };
        if self.broken_by_change.contains(service) || self.has(service, has_new_secret) {
            return OwnFault::Certain;
        }
        let is_new_worse =
            |clues: &Clues| (clues.contrast()).is_some_and(|one| one.by == Difference::NewRevision);
        let released = self.releases.iter().any(is_bad_release) || self.has(service, is_new_worse);
        let differs = self.has(service, |clues| clues.contrast().is_some());
        (own.map(by_symptom))
            .chain(released.then_some(OwnFault::Release))
            .chain((differs || self.lost_pods.contains_key(service)).then_some(OwnFault::Possible))
            .max()
            .unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Failure<'a> {
    pub root: ServiceId,
    /// The harm that was traced to `root`. Never empty.
    pub harm: Vec<&'a Anomaly>,
    pub onset: Timestamp,
    pub own: OwnFault,
    /// Whether the root keeps crashing or hangs, and nothing suggests that it is a victim. That
    /// others fail at the same time then says nothing about its cause.
    pub has_own_evidence: bool,
    /// Whether it is known for long enough that a change behind it would have been found.
    pub is_settled: bool,
    /// Since when it has had errors that no shared cause explained.
    pub apart_since: Option<Timestamp>,
    /// Whether its node is so slow that this explains its delays and timeouts.
    pub is_starved: bool,
    /// Whether it has been without pods for longer than a busy node explains.
    pub stays_down: bool,
    pub around: &'a Surroundings,
}

impl Failure<'_> {
    pub fn services(&self) -> BTreeSet<&ServiceId> {
        let harmed = self.harm.iter().map(|a| &a.service);
        harmed.chain([&self.root]).collect()
    }

    /// Returns when the first harm began. `onset` is that of the gravest.
    pub fn first_onset(&self) -> Timestamp {
        let harm = self.harm.iter().filter(|a| !a.is_harmless());
        harm.map(|a| a.onset).fold(self.onset, Timestamp::min)
    }

    /// Returns true if only metrics show the harm, and not whom the harmed call.
    pub fn has_only_metrics(&self) -> bool {
        let is_untraced = |clues: &Clues| clues.callees_unknown && !clues.pods.is_empty();
        (self.harm.iter()).any(|a| self.around.has(&a.service, is_untraced))
    }

    /// Returns true if requests take as long as those that run into a timeout.
    pub fn waits(&self) -> bool {
        self.added_delay_ms() >= Some(WAITING_MS)
            || self.clues().any(|one| one.recent().show_waiting())
    }

    pub fn added_delay_ms(&self) -> Option<f64> {
        (self.harm.iter().copied().filter_map(delay_ms)).reduce(f64::max)
    }

    /// Returns how many times as long as usual its most delayed requests take.
    pub fn slowdown(&self) -> Option<f64> {
        let delays = self
            .harm
            .iter()
            .filter_map(|a| Some((delay_ms(a)?, a.expected)));
        let (added_ms, usual_ms) = delays.max_by(|a, b| a.0.total_cmp(&b.0))?;
        (usual_ms > 0.0).then(|| 1.0 + added_ms / usual_ms)
    }

    /// Returns true if its requests take less than a second longer on average, and no single route
    /// suffers. Between two wide buckets, a percentile can be several times too high.
    pub fn is_a_little_slow_on_average(&self) -> bool {
        self.harm.iter().all(|a| {
            let is_a_little_slow = |clues: &Clues| {
                let (recent, usual_ms) = (clues.recent(), clues.usual_ms.unwrap_or(0.0));
                recent.all >= 1.0 && recent.mean_ms() - usual_ms <= WAITING_MS
            };
            a.harm.as_ref().is_none_or(|harm| harm.route.is_none())
                && self.around.has(&a.service, is_a_little_slow)
        })
    }

    pub fn is_only_slow(&self) -> bool {
        self.harm.iter().all(|a| a.added_delay_ms().is_some())
    }

    pub fn has_failed_lookups(&self, now: Timestamp) -> bool {
        let mut harm = self.harm.iter();
        harm.any(|a| self.around.has_failed_lookups(&a.service, now))
    }

    /// Returns true if calls get lost on their way: those of the root, or those to a root that
    /// shows nothing itself.
    pub fn is_between_pods(&self) -> bool {
        let mut own = self
            .harm
            .iter()
            .filter(|a| a.service == self.root)
            .peekable();
        let is_slight = |a: &Anomaly| a.is_harmless() && a.added_delay_ms().is_some();
        own.peek().is_none() || own.any(|a| a.peer.is_some() && !is_slight(a))
    }

    pub fn may_be_between_pods(&self) -> bool {
        self.is_between_pods() || self.around.has(&self.root, |clues| clues.callees_unknown)
    }

    /// Returns the node of the root's pods that do badly, if its pods elsewhere are well.
    pub fn only_bad_node(&self) -> Option<&String> {
        let contrast = self.around.clues.get(&self.root)?.contrast()?;
        let node = contrast.bad_pods.first()?.node.as_ref()?;
        let is_of_node = matches!(contrast.by, Difference::Node(_))
            || (contrast.by == Difference::Pods
                && contrast.bad_pods.len() == 1
                && self.around.has(&self.root, |clues| clues.nodes.len() > 1));
        is_of_node.then_some(node)
    }

    pub fn runs_on(&self, node: &str) -> bool {
        let is_there = |clues: &Clues| clues.nodes.contains(node);
        match self.only_bad_node() {
            Some(bad) => bad == node,
            None => (self.services().iter()).any(|one| self.around.has(one, is_there)),
        }
    }

    pub fn suffers_only_on(&self, node: &str) -> bool {
        let is_spread = self.around.has(&self.root, |clues| clues.nodes.len() > 1);
        self.runs_on(node) && (!is_spread || self.only_bad_node().is_some())
    }

    fn clues(&self) -> impl Iterator<Item = &Clues> {
        (self.services().into_iter()).filter_map(|one| self.around.clues.get(one))
    }

    fn calls(&self) -> impl Iterator<Item = (&ServiceId, RequestCounts)> {
        let calls = self.clues().flat_map(|clues| &clues.calls);
        (calls.map(|(callee, calls)| (callee, *calls))).filter(|(_, calls)| calls.all >= 2.0)
    }

    /// Returns true if calls to the root fail while its callers reach other pods, so that the
    /// network and the DNS work for them.
    pub fn is_confined(&self) -> bool {
        let arrive = |(callee, calls): (&ServiceId, RequestCounts)| {
            *callee != self.root
                && (calls.failed == 0.0 || self.around.has(callee, |c| c.recent().all >= 1.0))
        };
        let fail = |(callee, calls): (&ServiceId, RequestCounts)| {
            *callee == self.root && calls.failed > 0.0
        };
        self.calls().any(fail) && self.calls().any(arrive)
    }

    /// Returns the newest error of a root whose calls are known and do not fail.
    pub fn own_error(&self, now: Timestamp) -> Option<&SeenError> {
        let clues = self.around.clues.get(&self.root)?;
        let is_own = !self.is_only_slow() && !clues.callees_unknown && !self.is_between_pods();
        (clues.current_errors(now).filter(|_| is_own)).max_by_key(|error| error.first_at)
    }

    /// Returns true if the failure began, the root lost its pods, or an error first appeared after
    /// this time. Metrics may date the harm `lag_ms` too late.
    pub fn has_news_after(&self, time: Timestamp, lag_ms: i64) -> bool {
        let mut errors = self.clues().flat_map(|clues| &clues.errors);
        self.onset.since_ms(time) > if self.has_only_metrics() { lag_ms } else { 0 }
            || self.around.lost_pods.get(&self.root) > Some(&time)
            || errors.any(|e| e.first_at > time)
    }

    /// Returns true for what a slow node does not explain: evidence of its own, a lasting loss of its
    /// pods, or errors that come quickly, hit most requests, or did either before the node slowed them down.
    pub fn stands_out(&self) -> bool {
        let is_out = |a: &&Anomaly| {
            a.peer.is_none() && failing_share(a).map(Degree::of) == Some(Degree::Outage)
        };
        // A starved workload loses its pods when its probes time out.
        let has_pods = !self.around.lost_pods.contains_key(&self.root);
        !self.is_starved
            && (self.has_own_evidence
                || self.stays_down
                || self.apart_since.is_some()
                || self.fails_by_itself()
                || (has_pods && self.harm.iter().any(is_out)))
    }

    /// Returns true if a workload that the root is known to call, other than `besides`, hangs or has
    /// no pods. That explains it better than what only happened at the same time.
    pub fn calls_one_that_is_down(&self, graph: &ServiceGraph, besides: &ServiceId) -> bool {
        let mut callees = graph.dependencies(&self.root).into_keys();
        !self.is_starved && callees.any(|callee| callee != *besides && self.around.is_down(&callee))
    }

    /// Returns true if requests fail quickly, which no lack of CPU explains while the root has pods.
    pub fn fails_by_itself(&self) -> bool {
        let has_pods = !self.around.lost_pods.contains_key(&self.root);
        let fails = |a: &&Anomaly| a.symptom == Symptom::ErrorRateHigh;
        // If most requests ran into a timeout, that would show in the mean.
        let fails_most = |a: &&Anomaly| failing_share(a).map(Degree::of) == Some(Degree::Outage);
        let is_quick = !self.waits()
            || (self.harm.iter().any(fails_most) && self.is_a_little_slow_on_average());
        has_pods && self.harm.iter().any(fails) && is_quick
    }
}
