//! Gives the failures that have one cause the same root, and keeps it while the victims recover.

use super::evidence::failing_share;
use super::failure::{Failure, OwnFault, Surroundings};
use super::followers::Followers;
use super::nodes::is_node;
use super::roots::Roots;
use super::shared::{Search, SharedCause, TOGETHER_MS};
use super::starvation::Starvation;
use crate::detector::NodeLoad;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, SHARED_FAULT};
use picket_core::graph::ServiceGraph;
use picket_core::harm::Degree;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// Symptoms outlast their cause by up to two reports of metrics. A victim that fails for longer gets
/// an incident of its own.
pub(super) const RECOVERY_MS: i64 = 3 * 60_000;
/// The observer needs about this long to find the change behind a failure.
const SETTLE_MS: i64 = 15_000;

#[derive(Copy, Clone)]
pub(super) struct Round<'a> {
    pub anomalies: &'a [Anomaly],
    /// The work that is left undone, which is not among `anomalies`.
    pub undone: &'a [Anomaly],
    /// Since when the root of each open incident has had a fault itself.
    pub troubled_since: &'a BTreeMap<ServiceId, Timestamp>,
    pub around: &'a Surroundings,
    pub graph: &'a ServiceGraph,
    pub cluster: &'a ClusterName,
    pub monitored: usize,
    /// The allowed time from an effect to the detection of its cause.
    pub later_ms: &'a RangeInclusive<i64>,
    pub seen: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(super) struct CommonCauses {
    /// For each failing service: when it was first seen, the best explanation that it has had, and
    /// when that last showed. It may be repaired long before its symptoms end.
    known: BTreeMap<ServiceId, (Timestamp, OwnFault, Timestamp)>,
    followers: Followers,
    /// Each with the last time at which the evidence showed it.
    shared: Vec<(SharedCause, Timestamp)>,
    /// Since when each service has had errors that no shared cause explained.
    apart: BTreeMap<ServiceId, Timestamp>,
    starvation: Starvation,
}

impl CommonCauses {
    /// Returns true for a root that was not found by following calls.
    pub fn is_root(&self, root: &ServiceId) -> bool {
        self.shared.iter().any(|(cause, _)| cause.root == *root) || self.followers.is_leader(root)
    }

    /// Returns true for the root of a [`SHARED_FAULT`].
    pub fn is_shared_fault(&self, root: &ServiceId) -> bool {
        (self.shared.iter()).any(|(cause, _)| cause.root == *root && cause.what.is_some())
    }

    /// Returns true for a shared cause that more than its victims show.
    pub fn is_named(&self, root: &ServiceId) -> bool {
        (self.shared.iter()).any(|(cause, _)| cause.root == *root && cause.is_named)
    }

    fn dns(&self) -> Option<&SharedCause> {
        let mut causes = self.shared.iter().map(|(cause, _)| cause);
        causes.find(|cause| cause.is_dns())
    }

    /// Returns the root that stands for the DNS, while that has victims or they recover.
    pub fn failed_dns(&self) -> Option<&ServiceId> {
        Some(&self.dns()?.root)
    }

    /// Returns the fault of the DNS, if this workload is one of its victims.
    pub fn dns_fault_of(&self, victim: &ServiceId, seen: Timestamp) -> Option<Anomaly> {
        let dns = self.dns().filter(|dns| dns.victims.contains(victim))?;
        shared_fault(dns, seen)
    }

    pub const fn followers(&self) -> &Followers {
        &self.followers
    }

    /// Changes `roots`, and returns an anomaly for each shared cause that has victims now.
    pub fn assign(&mut self, round: Round<'_>, roots: &mut Roots) -> Vec<Anomaly> {
        self.known
            .retain(|service, _| roots.get(service).is_some() || roots.is_root(service));
        let failures = self.failures(round, roots);
        self.followers.assign(&failures, round, roots);
        let failures = self.failures(round, roots);
        let lag_ms = *round.later_ms.end();
        let mut search = Search {
            together_ms: match failures.iter().any(Failure::has_only_metrics) {
                true => TOGETHER_MS.max(lag_ms),
                false => TOGETHER_MS,
            },
            lag_ms,
            failures,
            undone: round.undone,
            around: round.around,
            graph: round.graph,
            cluster: round.cluster,
            monitored: round.monitored,
            now: round.seen,
        };
        let mut earlier = std::mem::take(&mut self.shared);
        earlier.retain(|(_, at)| round.seen.since_ms(*at) <= RECOVERY_MS);
        self.starvation
            .mark_victims(&mut search, &nodes_among(&earlier));
        let found = find_causes(&mut search, &earlier);
        self.apart.clear();
        for one in search.failures.iter().filter(|one| one.stands_out()) {
            let since = one.apart_since.unwrap_or(round.seen);
            let failing = one.harm.iter().filter(|a| has_errors(a));
            self.apart
                .extend(failing.map(|a| (a.service.clone(), since)));
        }
        let mut anomalies = Vec::new();
        for (mut cause, at) in found {
            let mut continued: BTreeSet<_> = cause.victims.clone();
            let same = earlier.extract_if(.., |(before, _)| continues(&cause, before));
            let mut former_roots = Vec::new();
            for (before, _) in same.collect::<Vec<_>>() {
                former_roots.push(before.root.clone());
                inherit(&mut cause, before, round);
            }
            roots.deepen(|root| {
                continued
                    .contains(root)
                    .then_some((&cause.root, cause.rule))
            });
            continued.extend(former_roots);
            for one in continued.iter().chain([&cause.root]) {
                roots.set(one, &cause.root, cause.rule);
            }
            anomalies.extend(shared_fault(&cause, round.seen));
            self.shared.push((cause, at));
        }
        self.shared.append(&mut earlier);
        anomalies
    }

    fn failures<'a>(&mut self, round: Round<'a>, roots: &Roots) -> Vec<Failure<'a>> {
        let mut by_root: BTreeMap<&ServiceId, Vec<&Anomaly>> = BTreeMap::new();
        for anomaly in round.anomalies {
            let root = roots.get(&anomaly.service).filter(|root| !is_node(root));
            if let Some(root) = root.filter(|_| is_measured_harm(anomaly)) {
                by_root.entry(root).or_default().push(anomaly);
            }
        }
        let failure = |(root, harm): (&ServiceId, Vec<&'a Anomaly>)| {
            // On a busy node, a service is often slow long before its fault begins.
            let gravity = |a: &&&Anomaly| {
                (
                    a.is_harmless(),
                    a.added_delay_ms().is_some(),
                    !a.is_noticeable(),
                    a.onset,
                )
            };
            let onset = harm.iter().min_by_key(gravity)?.onset;
            let mut own = round.around.own_fault(root, round.anomalies, onset);
            let is_changed = |a: &&Anomaly| round.around.broken_by_change.contains(&a.service);
            if harm.iter().any(is_changed) {
                own = OwnFault::Certain;
            }
            let services: BTreeSet<_> = harm.iter().map(|a| &a.service).chain([root]).collect();
            let mut first_seen = round.seen;
            for service in services {
                let known = self.known.entry(service.clone());
                let (since, best, shown) =
                    known.or_insert((round.seen, OwnFault::None, round.seen));
                first_seen = first_seen.min(*since);
                if service == root {
                    // Later requests can clear a release.
                    let lasting = Some(own).filter(|own| *own != OwnFault::Release);
                    let lasting = lasting.unwrap_or_default();
                    // A fault that is over does not explain harm that began after it.
                    if lasting >= *best || onset.since_ms(*shown) > *round.later_ms.end() {
                        (*best, *shown) = (lasting, round.seen);
                    }
                    own = own.max(*best);
                }
            }
            let failing = harm.iter().filter(|a| has_errors(a));
            let apart_since = failing
                .filter_map(|a| self.apart.get(&a.service).copied())
                .min();
            Some(Failure {
                root: root.clone(),
                is_settled: round.seen.since_ms(first_seen) >= SETTLE_MS,
                around: round.around,
                apart_since,
                is_starved: false,
                stays_down: false,
                has_own_evidence: round.around.has_own_evidence(root, &harm, round.graph),
                harm,
                onset,
                own,
            })
        };
        by_root.into_iter().filter_map(failure).collect()
    }
}

fn nodes_among(causes: &[(SharedCause, Timestamp)]) -> Vec<&SharedCause> {
    let causes = causes.iter().map(|(cause, _)| cause);
    causes.filter(|cause| is_node(&cause.root)).collect()
}

fn has_errors(anomaly: &Anomaly) -> bool {
    failing_share(anomaly).is_some() && !anomaly.is_harmless()
}

/// Slight delays count, because they show a busy node. Stray errors occur somewhere at any time.
fn is_measured_harm(anomaly: &Anomaly) -> bool {
    let is_stray = anomaly.is_harmless()
        && failing_share(anomaly).is_some_and(|share| Degree::of(share) < Degree::Outage);
    has_impact(anomaly.symptom) && anomaly.alert_level().is_none() && !is_stray
}

/// Returns true if `cause` is an earlier one, or a better name for it.
fn continues(cause: &SharedCause, before: &SharedCause) -> bool {
    before.root == cause.root || (!before.is_named && !before.victims.is_disjoint(&cause.victims))
}

/// Adds what an earlier form of a cause has shown.
fn inherit(cause: &mut SharedCause, before: SharedCause, round: Round<'_>) {
    cause.onset = cause.onset.min(before.onset);
    cause.victims.extend(before.victims);
    // The worst victims recover last.
    let is_recovering = round.seen.since_ms(before.until) <= RECOVERY_MS;
    if cause.crowd.is_mild() && !before.crowd.is_mild() && is_recovering {
        (cause.crowd, cause.until) = (before.crowd, before.until);
    }
    // Each new root pages again, so a guess changes only if the harm spreads to other nodes.
    let has_spread = round.around.nodes.len() > 1 && !is_node(&cause.root);
    if !(cause.is_named || before.root == cause.root || has_spread) {
        (cause.root, cause.what) = (before.root, before.what);
        cause.rule = before.rule;
    }
}

/// Returns the causes with the time of their evidence. A cause that was named keeps its victims
/// before they count towards one without a name.
fn find_causes(
    search: &mut Search<'_>,
    earlier: &[(SharedCause, Timestamp)],
) -> Vec<(SharedCause, Timestamp)> {
    let (around, graph, now, lag_ms) = (search.around, search.graph, search.now, search.lag_ms);
    let mut found: Vec<(SharedCause, Timestamp)> = Vec::new();
    let mut add = |cause: Option<SharedCause>, at| {
        let Some(cause) = cause else { return };
        match found.iter_mut().find(|(same, _)| same.root == cause.root) {
            Some((same, _)) => same.victims.extend(cause.victims),
            None => found.push((cause, at)),
        }
    };
    let recovering = |search: &mut Search<'_>, (cause, _): &(SharedCause, Timestamp)| {
        let root = (cause.root.clone(), cause.what.clone());
        let soon = cause.onset.plus_ms(2 * search.together_ms);
        let mut same = search.take(cause.rule, root, cause.is_named, |one| {
            // The metrics of a victim may show the harm only when it is over.
            let is_late = cause.is_named && one.own == OwnFault::None && !one.is_settled;
            // Nothing but timing links a workload that is down to its victims.
            let is_in_time =
                one.onset >= cause.onset && (cause.what.is_some() || one.onset <= soon);
            let may_follow = (cause.has_victim(one)
                && (one.own < OwnFault::Release || cause.crowd.clears_release(one)))
                || (is_late && is_in_time);
            // A node does not explain a new workload whose pods on other nodes do as badly.
            let is_exposed = !is_node(&cause.root)
                || cause.victims.contains(&one.root)
                || one.suffers_only_on(cause.root.workload_name());
            // A hung neighbour is a better explanation than a guess that nothing supports any more.
            let is_guess = !cause.is_named || cause.what.is_none();
            let is_explained = (!cause.is_named && around.stalled.contains_key(&one.root))
                || (is_guess
                    && one.root != cause.root
                    && (one.has_own_evidence || one.calls_one_that_is_down(graph, &cause.root)));
            !is_explained
                && is_exposed
                && may_follow
                && ((one.is_starved && is_node(&cause.root))
                    || !one.has_news_after(cause.until, lag_ms))
                && cause.crowd.admits(one)
        })?;
        (same.crowd, same.until) = (cause.crowd, cause.until);
        Some(same)
    };
    add(search.dns(earlier), now);
    for (name, load) in &around.nodes {
        add(search.named_node(name, load), now);
    }
    // Telemetry also names nodes that the cluster's API does not show.
    let bad_nodes = search.failures.iter().filter_map(Failure::only_bad_node);
    for name in bad_nodes.cloned().collect::<BTreeSet<_>>() {
        if !around.nodes.contains_key(&name) {
            add(search.named_node(&name, &NodeLoad::default()), now);
        }
    }
    add(search.dependency(earlier), now);
    for before in earlier.iter().filter(|(cause, _)| cause.is_named) {
        add(recovering(search, before), before.1);
    }
    let mut kept = search.take_beyond_guessing(&nodes_among(earlier));
    for (name, load) in &around.nodes {
        add(search.busy_node(name, load), now);
    }
    add(search.unnamed(), now);
    for before in earlier.iter().filter(|(cause, _)| !cause.is_named) {
        add(recovering(search, before), before.1);
    }
    search.failures.append(&mut kept);
    // Two guesses about the same hour are one incident.
    let mut guesses = found.extract_if(.., |(cause, _)| !cause.is_named);
    let guess = guesses.next().map(|(mut cause, at)| {
        cause
            .victims
            .extend(guesses.by_ref().flat_map(|(other, _)| other.victims));
        (cause, at)
    });
    drop(guesses);
    found.extend(guess);
    found
}

fn shared_fault(cause: &SharedCause, seen: Timestamp) -> Option<Anomaly> {
    let what = cause.what.clone()?;
    Some(Anomaly {
        service: cause.root.clone(),
        pod: None,
        symptom: SHARED_FAULT,
        detector: DetectorKind::Direct,
        series: what.sentence,
        score: 10.0,
        direction: Direction::Up,
        value: cause.victims.len() as f64,
        expected: 0.0,
        onset: cause.onset,
        last_seen: seen,
        peer: None,
        object: None,
        alert: None,
        fault: Some(Box::new(what.parts)),
        harm: None,
    })
}
