//! Joins a failure to that of another workload, where measured calls do not show the link: the
//! caller crashes, had a release, or has no traces, or one write broke both.

use super::causes::{RECOVERY_MS, Round};
use super::failure::{Failure, OwnFault};
use super::neighbours::leader;
use super::roots::Roots;
use super::symptoms::holds_incident_open;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::change::SAME_RELEASE_MS;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A caller that misses its dependency shows that within this time. One that fails later has
/// another reason, unless it says that it cannot connect.
const MISSED_WITHIN_MS: i64 = 5 * 60_000;
/// The kubelet's back-off lasts up to five minutes, and a crash shows for minutes after the next start.
const CRASH_SHOWS_MS: i64 = 10 * 60_000;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Link {
    /// The leader has failed since then.
    Dependency {
        since: Timestamp,
    },
    SameWrite,
    Neighbour,
}

impl Link {
    const fn rule(self) -> &'static str {
        match self {
            Self::Dependency { .. } => "dependency_went_down_first",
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
}

impl Followers {
    pub fn is_leader(&self, service: &ServiceId) -> bool {
        self.leads.values().any(|lead| lead.leader == *service)
    }

    /// Gives each follower the root of its leader.
    pub fn assign(&mut self, failures: &[Failure<'_>], round: Round<'_>, roots: &mut Roots) {
        self.failing_since = first_seen(failures, &self.failing_since, |_, a| {
            a.added_delay_ms().is_none() && !a.is_harmless()
        });
        self.pods_failing_since = first_seen(failures, &self.pods_failing_since, is_of_its_pods);
        let earlier = std::mem::take(&mut self.leads);
        for one in failures {
            let before = earlier.get(&one.root);
            let before = before.filter(|lead| lead.link != Link::Neighbour);
            let current = self.lost_dependency(one, before, round, roots);
            let current = current.or_else(|| self.first_broken_alike(one, failures, round));
            self.follow(
                one,
                current.or_else(|| misses_it_still(one, before?, round)),
            );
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

    /// Returns the first workload whose pods the same write broke. Taking it back mends them all.
    fn first_broken_alike(
        &self,
        one: &Failure<'_>,
        failures: &[Failure<'_>],
        round: Round<'_>,
    ) -> Option<Lead> {
        let writes = &round.around.suspected_writes;
        let write = writes.get(&one.root).filter(|_| has_failing_pods(one))?;
        let alike = failures.iter().map(|other| &other.root);
        let (_, first) = alike
            .filter(|other| writes.get(*other) == Some(write))
            .filter_map(|other| Some((self.pods_failing_since.get(other)?, other)))
            .min()?;
        Some(Lead {
            leader: first.clone(),
            link: Link::SameWrite,
            at: round.seen,
        })
    }

    /// Returns a dependency that has no ready pod, and failed before this failure began.
    fn lost_dependency(
        &self,
        one: &Failure<'_>,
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
        let cannot_connect = around.cannot_connect.contains(caller);
        let own = one.harm.iter().filter(|a| a.service == *caller);
        let accused = own.filter(|a| !a.is_harmless()).flat_map(|a| &a.peer);
        let named = around.hinted_callees.get(caller).into_iter().flatten();
        // Pods that do not run make no calls that could fail.
        let mut called = round.graph.callees(caller);
        called.retain(|callee| {
            has_failing_pods(one) && (cannot_connect || callee.namespace == caller.namespace)
        });
        let callees = accused.chain(named).chain(&called);
        let reached = callees.flat_map(|callee| [callee].into_iter().chain(roots.get(callee)));
        let down = reached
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
            let may_be_late = cannot_connect && roots.get(other).is_some();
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
        let (since, first) = down.filter(explains).min()?;
        Some(Lead {
            leader: first.clone(),
            link: Link::Dependency { since },
            at: round.seen,
        })
    }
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
        matches!(before.link, Link::Dependency { since } if has_fault_of_its_own(one, since));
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
    let current = leader(one, failures, round.later_ms).map(|leader| Lead {
        leader: leader.clone(),
        link: Link::Neighbour,
        at: round.seen,
    });
    match (recovering, current) {
        (Some(before), Some(now)) if before.leader == now.leader => Some(now),
        (before, now) => before.cloned().or(now),
    }
}
