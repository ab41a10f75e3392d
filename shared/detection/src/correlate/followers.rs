//! Joins a failure to that of another workload, where measured calls do not show the link: the
//! caller crashes, had a release, or has no traces, only its errors tell, or one write broke both.

use super::causes::{RECOVERY_MS, Round};
use super::failed_calls::{CallFailure, FailedCall};
use super::failure::{Failure, OwnFault};
use super::neighbours::leader;
use super::roots::Roots;
use super::symptoms::holds_incident_open;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::change::SAME_RELEASE_MS;
use picket_core::ids::ServiceId;
use picket_core::pages::is_later_fault;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A caller that misses its dependency shows that within this time. One that fails later has
/// another reason, unless it says that it cannot connect.
const MISSED_WITHIN_MS: i64 = 5 * 60_000;
/// The kubelet's back-off lasts up to five minutes, and a crash shows for minutes after the next start.
const CRASH_SHOWS_MS: i64 = 10 * 60_000;

/// How far an outage is followed from caller to caller, where only their settings show the calls.
const RELAYS_MAX: usize = 3;

/// What shows that a workload needs one that is down.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Tie {
    /// Its calls or its settings.
    Known,
    /// Its error names the host.
    Named,
    /// Its error names no host, and the other is a store in its namespace.
    Unnamed,
    /// It names a caller of the other, which fails too.
    Relayed,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Link {
    /// The leader has failed since then.
    Dependency {
        since: Timestamp,
        tie: Tie,
    },
    SameWrite,
    Neighbour,
}

impl Link {
    const fn tie(self) -> Option<Tie> {
        match self {
            Self::Dependency { tie, .. } => Some(tie),
            Self::SameWrite | Self::Neighbour => None,
        }
    }

    const fn rule(self) -> &'static str {
        match self {
            Self::Dependency { tie, .. } => match tie {
                Tie::Known => "dependency_went_down_first",
                Tie::Named => "error_names_a_workload_that_is_down",
                Tie::Unnamed => "cannot_connect_since_a_store_went_down",
                Tie::Relayed => "names_a_caller_of_one_that_is_down",
            },
            Self::SameWrite => "same_write_broke_its_pods",
            Self::Neighbour => "fails_with_a_neighbour",
        }
    }
}

#[derive(Clone, Debug)]
struct Lead {
    leader: ServiceId,
    link: Link,
    /// When the leader was last seen to fail.
    at: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Followers {
    leads: BTreeMap<ServiceId, Lead>,
    /// When each root began to fail by more than a delay. An anomaly dates only the last crash.
    failing_since: BTreeMap<ServiceId, Timestamp>,
    /// The same for its pods alone.
    pods_failing_since: BTreeMap<ServiceId, Timestamp>,
    /// For each caller that has outlasted its time to recover: the dependency that is back.
    returned: BTreeMap<ServiceId, ServiceId>,
}

impl Followers {
    pub fn is_leader(&self, service: &ServiceId) -> bool {
        self.leads.values().any(|lead| lead.leader == *service)
    }

    /// Returns the leader of a caller, if only its errors tie it to that.
    pub fn unseen_callee(&self, caller: &ServiceId) -> Option<&ServiceId> {
        let lead = self.leads.get(caller)?;
        matches!(lead.link.tie(), Some(Tie::Named | Tie::Unnamed)).then_some(&lead.leader)
    }

    pub fn returned_callee(&self, caller: &ServiceId) -> Option<&ServiceId> {
        self.returned.get(caller)
    }

    /// Gives each follower the root of its leader.
    pub fn assign(&mut self, failures: &[Failure<'_>], round: Round<'_>, roots: &mut Roots) {
        self.failing_since = first_seen(failures, &self.failing_since, |_, a| {
            a.added_delay_ms().is_none() && !a.is_harmless()
        });
        self.pods_failing_since = first_seen(failures, &self.pods_failing_since, is_of_its_pods);
        let earlier = std::mem::take(&mut self.leads);
        let before = |one: &Failure<'_>| {
            let before = earlier.get(&one.root);
            before.filter(|lead| lead.link != Link::Neighbour)
        };
        for one in failures {
            let by = |tie| self.lost_dependency(one, tie, before(one), round, roots);
            let current = by(Tie::Known)
                .or_else(|| self.first_broken_alike(one, failures, &earlier, round))
                .or_else(|| by(Tie::Named))
                .or_else(|| by(Tie::Unnamed));
            self.follow(one, current);
        }
        for _ in 0..RELAYS_MAX {
            for one in failures {
                let lead = self.lost_dependency(one, Tie::Relayed, before(one), round, roots);
                self.follow(one, lead);
            }
        }
        let mut returned = std::mem::take(&mut self.returned);
        for one in failures {
            let lead = before(one).and_then(|lead| misses_it_still(one, lead, round));
            self.follow(one, lead);
            let direct =
                before(one).filter(|lead| lead.link.tie().is_some_and(|t| t != Tie::Relayed));
            let callee = direct.map(|lead| lead.leader.clone());
            if let Some(callee) = callee.or_else(|| returned.remove(&one.root))
                && !self.leads.contains_key(&one.root)
                && !round.around.lost_pods.contains_key(&callee)
            {
                self.returned.insert(one.root.clone(), callee);
            }
        }
        for one in failures {
            let before = earlier.get(&one.root);
            let before = before.filter(|lead| lead.link == Link::Neighbour);
            self.follow(one, neighbour(one, before, failures, round));
        }
        roots.deepen(|root| {
            let rule = self.leads.get(root)?.link.rule();
            Some((self.leaders_of(root).last()?, rule))
        });
        for lead in self.leads.values() {
            if roots.get(&lead.leader).is_none() {
                roots.set(&lead.leader, &lead.leader, "is_down_while_others_fail");
            }
        }
    }

    fn leaders_of(&self, service: &ServiceId) -> impl Iterator<Item = &ServiceId> + use<'_> {
        let leader_of = move |one: &ServiceId| self.leads.get(one).map(|lead| &lead.leader);
        std::iter::successors(leader_of(service), move |one| leader_of(one))
    }

    /// Keeps the first lead of a failure, and refuses one that would close a cycle.
    fn follow(&mut self, one: &Failure<'_>, lead: Option<Lead>) {
        let Some(lead) = lead else { return };
        let is_cycle =
            lead.leader == one.root || self.leaders_of(&lead.leader).any(|at| *at == one.root);
        if !is_cycle {
            self.leads.entry(one.root.clone()).or_insert(lead);
        }
    }

    /// Returns the first workload whose pods the same write broke. Taking it back mends them all, but
    /// not one that was in trouble before: its incident is about something else.
    fn first_broken_alike(
        &self,
        one: &Failure<'_>,
        failures: &[Failure<'_>],
        earlier: &BTreeMap<ServiceId, Lead>,
        round: Round<'_>,
    ) -> Option<Lead> {
        let writes = &round.around.suspected_writes;
        let write = writes.get(&one.root).filter(|_| has_failing_pods(one))?;
        // A write that is made again is younger than the failures that it began.
        let so_far = earlier.get(&one.root);
        let so_far = so_far.filter(|lead| lead.link == Link::SameWrite);
        let is_broken_by_it = |workload: &ServiceId| {
            let since = [&self.pods_failing_since, round.troubled_since];
            let mut since = since.into_iter().filter_map(|all| all.get(workload));
            let is_joined =
                so_far.is_some_and(|lead| *workload == one.root || *workload == lead.leader);
            is_joined || !since.any(|at| is_later_fault(write.1, *at))
        };
        let alike = failures.iter().map(|other| &other.root);
        let (_, first) = alike
            .filter(|other| writes.get(*other) == Some(write))
            .filter(|other| is_broken_by_it(other) && is_broken_by_it(&one.root))
            .filter_map(|other| Some((self.pods_failing_since.get(other)?, other)))
            .min()?;
        Some(Lead {
            leader: first.clone(),
            link: Link::SameWrite,
            at: round.seen,
        })
    }

    /// Returns the workloads to which a tie of this kind leads, whether they are down or not.
    fn tied_to(
        &self,
        one: &Failure<'_>,
        tie: Tie,
        round: Round<'_>,
        roots: &Roots,
    ) -> Vec<ServiceId> {
        let (around, caller) = (round.around, &one.root);
        match tie {
            Tie::Known => known_dependencies(one, round, roots),
            Tie::Named => around.named_in_errors(caller).cloned().collect(),
            // A guess yields to whatever speaks for a fault of the caller.
            _ if one.own >= OwnFault::Release => Vec::new(),
            Tie::Unnamed => stores_it_may_miss(caller, round),
            Tie::Relayed if one.has_own_evidence => Vec::new(),
            Tie::Relayed => {
                let measured = round.graph.callees(caller);
                let unmeasured = around.named_by(caller).filter(|c| !measured.contains(c));
                unmeasured
                    .filter_map(|callee| self.leads.get(callee))
                    .filter(|lead| lead.link.tie().is_some())
                    .map(|lead| lead.leader.clone())
                    .collect()
            }
        }
    }

    /// Returns a dependency that has no ready pod, and failed before this failure began.
    fn lost_dependency(
        &self,
        one: &Failure<'_>,
        tie: Tie,
        before: Option<&Lead>,
        round: Round<'_>,
        roots: &Roots,
    ) -> Option<Lead> {
        let (around, caller) = (round.around, &one.root);
        // A dependency often fails requests before it goes down, and only then do pods crash.
        let crashed = self.pods_failing_since.get(caller);
        let crashed = crashed.filter(|_| one.own < OwnFault::Release);
        let began = *crashed
            .or(self.failing_since.get(caller))
            .unwrap_or(&one.onset);
        let mut tied = self.tied_to(one, tie, round, roots);
        // A caller may stop repeating its error, or log it too seldom.
        if matches!(tie, Tie::Named | Tie::Unnamed)
            && let Some(lead) = before.filter(|lead| lead.link.tie() == Some(tie))
        {
            tied.push(lead.leader.clone());
        }
        let down = tied
            .iter()
            .filter(|other| *other != caller)
            .filter_map(|other| {
                let lost_at = *around.lost_pods.get(other)?;
                let since = self
                    .pods_failing_since
                    .get(other)
                    .copied()
                    .unwrap_or(lost_at);
                Some((since, other))
            });
        let explains = |(since, other): &(Timestamp, &ServiceId)| {
            // Pods are dated exactly, and requests only to a report.
            let early_ms = if has_failing_pods(one) {
                SAME_RELEASE_MS
            } else {
                *round.later_ms.end()
            };
            let may_be_late = matches!(tie, Tie::Known | Tie::Named)
                && cannot_connect(caller, other, round)
                && roots.get(other).is_some();
            // It may have failed before it went down, as a database with a full volume does.
            let faults = round.anomalies.iter().filter(|a| a.service == **other);
            let signs = faults.filter(|a| holds_incident_open(a)).map(|a| a.onset);
            let is_in_time = signs.chain([*since]).any(|at| {
                let later_ms = began.since_ms(at);
                later_ms >= -early_ms && (later_ms <= MISSED_WITHIN_MS || may_be_late)
            });
            (is_in_time || before.is_some_and(|lead| lead.leader == **other))
                && !has_fault_of_its_own(one, *since)
        };
        let (since, first) = down.filter(explains).min_by_key(|&(since, other)| {
            let is_its_own = tie == Tie::Unnamed && is_named_after(other, caller);
            (!is_its_own, since, other)
        })?;
        Some(Lead {
            leader: first.clone(),
            link: Link::Dependency { since, tie },
            at: round.seen,
        })
    }
}

/// Returns true if the last words or the current errors of a caller may be about this callee.
fn cannot_connect(caller: &ServiceId, callee: &ServiceId, round: Round<'_>) -> bool {
    let mut calls = round.around.current_failed_calls(caller, round.seen);
    round.around.cannot_connect.contains(caller) || calls.any(|call| call.may_go_to(callee))
}

/// Returns the callees that calls or settings show, and the roots of their failures.
fn known_dependencies(one: &Failure<'_>, round: Round<'_>, roots: &Roots) -> Vec<ServiceId> {
    let caller = &one.root;
    let own = one.harm.iter().filter(|a| a.service == *caller);
    let accused = own.filter(|a| !a.is_harmless()).flat_map(|a| &a.peer);
    let hinted = round.around.hinted_callees.get(caller);
    // Pods that do not run make no calls that could fail.
    let mut called = round.graph.callees(caller);
    called.retain(|callee| {
        cannot_connect(caller, callee, round)
            || (has_failing_pods(one) && callee.namespace == caller.namespace)
    });
    let callees = accused.chain(hinted.into_iter().flatten()).chain(&called);
    let reached = callees.flat_map(|callee| [callee].into_iter().chain(roots.get(callee)));
    reached.cloned().collect()
}

/// Returns the stores of a caller's namespace since whose outage it cannot connect, and does not say
/// to what. Spans often leave out the calls to a store, but the probe sees them all.
fn stores_it_may_miss(caller: &ServiceId, round: Round<'_>) -> Vec<ServiceId> {
    let around = round.around;
    let may_miss = |store: &&ServiceId| {
        let Some(lost_at) = around.lost_pods.get(*store) else {
            return false;
        };
        // A pod counts as ready until several probes have failed.
        let earliest = lost_at.plus_ms(-2 * round.later_ms.end());
        let calls = around.current_failed_calls(caller, round.seen);
        let new: Vec<_> = calls.filter(|call| call.first_at >= earliest).collect();
        let is_refused = |call: &&FailedCall| call.failure == CallFailure::NoConnection;
        new.iter().any(is_refused) && new.iter().all(|call| call.host.is_none())
    };
    let stores = around.lost_stores.iter();
    stores
        .filter(|store| store.namespace == caller.namespace && !round.graph.has_probe())
        .filter(may_miss)
        .cloned()
        .collect()
}

/// Returns true for `orders-db` and `mongodb-orders`, if the caller is `orders`.
fn is_named_after(store: &ServiceId, caller: &ServiceId) -> bool {
    let dashed = |workload: &ServiceId| format!("-{}-", workload.workload_name());
    dashed(store).contains(&dashed(caller))
}

/// Returns since when each failure has had an anomaly that `counts`.
fn first_seen(
    failures: &[Failure<'_>],
    earlier: &BTreeMap<ServiceId, Timestamp>,
    counts: fn(&ServiceId, &Anomaly) -> bool,
) -> BTreeMap<ServiceId, Timestamp> {
    let since = |one: &Failure<'_>| {
        let counted = one.harm.iter().filter(|a| counts(&one.root, a));
        let first = counted.map(|a| a.onset).min()?;
        let known = [earlier, &one.around.lost_pods].map(|all| all.get(&one.root).copied());
        let first = known.into_iter().flatten().fold(first, Timestamp::min);
        Some((one.root.clone(), first))
    };
    failures.iter().filter_map(since).collect()
}

fn is_of_its_pods(root: &ServiceId, anomaly: &Anomaly) -> bool {
    use Symptom as S;
    anomaly.service == *root
        && matches!(
            anomaly.symptom,
            S::Restarts | S::CrashLoop | S::ReplicasUnavailable
        )
}

fn has_failing_pods(one: &Failure<'_>) -> bool {
    one.harm.iter().any(|a| is_of_its_pods(&one.root, a))
}

/// Returns true for what the return of a dependency that failed at `since` will not mend: a lack of
/// memory, or a release whose pods failed before the dependency or together with it.
fn has_fault_of_its_own(one: &Failure<'_>, since: Timestamp) -> bool {
    let (around, latest) = (one.around, since.plus_ms(SAME_RELEASE_MS));
    let together = since.plus_ms(-SAME_RELEASE_MS)..=latest;
    let is_with_it = |(of, at): &(ServiceId, Timestamp)| *of == one.root && together.contains(at);
    (one.harm.iter()).any(|a| a.service == one.root && a.symptom == Symptom::OomKilled)
        || (around.failed_releases.get(&one.root)).is_some_and(|at| *at <= latest)
        || (has_failing_pods(one) && around.releases.iter().any(is_with_it))
}

/// Once the cause is gone, requests recover within two reports, and crashed pods after the
/// kubelet's back-off.
fn misses_it_still(one: &Failure<'_>, before: &Lead, round: Round<'_>) -> Option<Lead> {
    let works_again = !one.around.lost_pods.contains_key(&one.root)
        && one.harm.iter().all(|a| a.ongoing_harm().is_none());
    let recovery_ms = if has_failing_pods(one) && works_again {
        CRASH_SHOWS_MS
    } else if has_failing_pods(one) {
        RECOVERY_MS
    } else {
        2 * round.later_ms.end()
    };
    let has_own_fault =
        matches!(before.link, Link::Dependency { since, .. } if has_fault_of_its_own(one, since));
    (round.seen.since_ms(before.at) <= recovery_ms && !has_own_fault).then(|| before.clone())
}

fn neighbour(
    one: &Failure<'_>,
    before: Option<&Lead>,
    failures: &[Failure<'_>],
    round: Round<'_>,
) -> Option<Lead> {
    let recovering = before.filter(|lead| {
        round.seen.since_ms(lead.at) <= RECOVERY_MS
            && one.own < OwnFault::Release
            && !one.has_own_evidence
            && one.onset <= lead.at.plus_ms(*round.later_ms.end())
            && failures.iter().all(|other| other.root != lead.leader)
    });
    let so_far = before.map(|lead| &lead.leader);
    let current = leader(one, failures, round.later_ms, so_far, round.seen).map(|leader| Lead {
        leader: leader.clone(),
        link: Link::Neighbour,
        at: round.seen,
    });
    match (recovering, current) {
        (Some(before), Some(now)) if before.leader == now.leader => Some(now),
        (before, now) => before.cloned().or(now),
    }
}
