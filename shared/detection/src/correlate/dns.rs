//! Asks whether the cluster's DNS is what several workloads lack.

use super::crowd::median;
use super::failed_calls::{CallFailure, FailedCall};
use super::failure::{Failure, OwnFault, Surroundings};
use super::shared::{Description, SPREAD_MS, Search, SharedCause, TOGETHER_MS};
use picket_core::decided::DNS_DOES_NOT_ANSWER;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// A workload whose lookups fail, although nothing is known to be wrong with the name.
struct Witness<'a> {
    workload: &'a ServiceId,
    lookup: &'a FailedCall,
    /// `None` if only its errors show that it suffers, or a change behind its harm may yet be found.
    harmed_since: Option<Timestamp>,
}

/// Returns false if the name may be misspelt, or gone with its Service or its pod.
fn blames_resolver(lookup: &FailedCall, around: &Surroundings) -> bool {
    let is_gone = |callee: &ServiceId| around.lost_pods.contains_key(callee);
    match lookup.failure {
        CallFailure::NoConnection => false,
        _ if lookup.should_resolve => true,
        CallFailure::UnknownName => false,
        CallFailure::NoResolver => !lookup.callees.iter().any(is_gone),
        CallFailure::Lookup => lookup.host.is_none(),
    }
}

/// A resolver also gives no answer if only the servers of one domain fail.
fn miss_the_same_name(first: &FailedCall, second: &FailedCall) -> bool {
    let (Some(one), Some(other)) = (&first.host, &second.host) else {
        return false;
    };
    let is_short_for = |short: &str, long: &str| {
        long.strip_prefix(short)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    !(first.should_resolve || second.should_resolve)
        && (is_short_for(one, other) || is_short_for(other, one))
}

impl<'a> Search<'a> {
    fn witnesses(&self) -> Vec<Witness<'a>> {
        let around = self.around;
        let mut witnesses = Vec::new();
        for workload in around.failed_calls.keys() {
            let has_it = |failure: &&Failure<'_>| failure.services().contains(workload);
            let failure = self.failures.iter().find(has_it);
            if around.dns.as_ref() == Some(workload)
                || failure.is_some_and(|f| f.own == OwnFault::Certain)
            {
                continue;
            }
            let stopped = self.undone.iter().find(|a| a.service == *workload);
            let harmed_since = match failure {
                Some(failure) => failure.is_settled.then_some(failure.onset),
                None => stopped.map(|a| a.onset),
            };
            for lookup in around.current_failed_calls(workload, self.now) {
                if blames_resolver(lookup, around) {
                    witnesses.push(Witness {
                        workload,
                        lookup,
                        harmed_since,
                    });
                }
            }
        }
        witnesses
    }

    /// Returns true if lookups began to fail with the harm of one workload, and also fail in one that
    /// is unrelated to it. A caller may only repeat the error of its callee.
    fn fail_in_unrelated_workloads(
        &self,
        witnesses: &[Witness<'_>],
        known_since: Option<Timestamp>,
    ) -> bool {
        witnesses.iter().any(|harmed| {
            let Some(onset) = harmed.harmed_since else {
                return false;
            };
            let earliest = known_since.unwrap_or(onset).plus_ms(-SPREAD_MS);
            let mut related = self.graph.dependencies(harmed.workload);
            related.extend(self.graph.dependants(harmed.workload));
            witnesses.iter().any(|other| {
                let (first, second) = (harmed.lookup, other.lookup);
                let apart_ms = first.first_at.since_ms(second.first_at).abs();
                other.workload != harmed.workload
                    && first.first_at.min(second.first_at) >= earliest
                    && (apart_ms <= SPREAD_MS || known_since.is_some())
                    && !miss_the_same_name(first, second)
                    && !related.contains_key(other.workload)
                    && !self.around.names(harmed.workload, other.workload)
                    && !self.around.names(other.workload, harmed.workload)
            })
        })
    }

    /// Blames the DNS if lookups fail in unrelated workloads, or if calls get lost while the DNS
    /// server fails too.
    pub fn dns(&mut self, earlier: &[(SharedCause, Timestamp)]) -> Option<SharedCause> {
        let (around, now, lag_ms) = (self.around, self.now, self.lag_ms);
        let dns = around.dns.as_ref();
        // A store needs no lookups to run, and a victim that crashes says that it cannot connect.
        let has_other_cause = |one: &Failure<'_>| {
            let crashes = one.has_own_evidence && !around.stalled.contains_key(&one.root);
            (crashes || around.lost_stores.contains(&one.root))
                && !around.has_failed_lookups(&one.root, now)
        };
        let is_victim = |one: &Failure<'_>| {
            Some(&one.root) != dns
                && !has_other_cause(one)
                && (one.has_failed_lookups(now)
                    || (one.own < OwnFault::Release && one.may_be_between_pods()))
        };
        let lookups = self.select(|one| one.own < OwnFault::Certain && one.has_failed_lookups(now));
        let stopped = self.undone.iter();
        let stopped: Vec<_> = stopped
            .filter(|a| around.has_failed_lookups(&a.service, now))
            .collect();
        let server = self.failures.iter().find(|one| Some(&one.root) == dns);
        let (down_since, down_until) = around.dns_outage.unzip();
        let near_server = down_since.or(server.map(|one| one.onset)).map(|since| {
            self.select(|one| is_victim(one) && one.onset.since_ms(since).abs() <= SPREAD_MS)
        });
        let known = earlier.iter().find(|(cause, _)| cause.is_dns());
        let known_since = known.map(|(cause, _)| cause.onset);
        let (harmed, why) = match near_server {
            _ if self.fail_in_unrelated_workloads(&self.witnesses(), known_since) => {
                (lookups, "lookups of names fail in unrelated workloads")
            }
            Some(near) if self.are_unrelated(&near, 2 - lookups.len().min(1)) => {
                (near, "its server became unhealthy")
            }
            _ => return None,
        };
        let stopped_at = stopped.iter().map(|a| a.onset).min();
        let onset = median(harmed.iter().map(|one| one.onset)).or(stopped_at)?;
        // A slow server delays requests before the first lookup fails.
        let began = onset.plus_ms(-2 * self.together_ms);
        let root = dns.cloned().unwrap_or_else(|| self.whole_cluster());
        let what = Description::new("The cluster's DNS", "does not answer", "did not answer")
            .with_detail(": ", why);
        let calls = around.failed_calls.values().flatten();
        let failed_at = calls.filter(|c| c.is_lookup()).map(|c| c.last_at).max();
        let until = failed_at.max(down_until).unwrap_or(now);
        let until = until.plus_ms(TOGETHER_MS);
        let is_hit = |one: &Failure<'_>| {
            is_victim(one) && (one.onset >= began || one.has_failed_lookups(now))
        };
        let harm = self.select(is_hit).into_iter().flat_map(|one| &one.harm);
        let callees: BTreeSet<_> = harm.filter_map(|a| a.peer.clone()).collect();
        // Their callees slow down too, and a slight delay on a busy node hides when that began.
        let is_slowed = |one: &Failure<'_>| {
            (one.own < OwnFault::Release && one.is_only_slow())
                && one.services().iter().any(|one| callees.contains(*one))
                && (one.onset >= began || !one.harm.iter().any(|a| a.is_noticeable()))
        };
        // Stopped work is no failure, so its workers are added here.
        let has_failure = |worker: &ServiceId| {
            let mut failures = self.failures.iter();
            failures.any(|one| one.services().contains(worker))
        };
        let workers = stopped.iter().map(|a| a.service.clone());
        let workers: Vec<_> = workers.filter(|worker| !has_failure(worker)).collect();
        let fault = (root, Some(what));
        let taken = self.take(DNS_DOES_NOT_ANSWER, fault.clone(), true, |one| {
            (is_hit(one) || is_slowed(one)) && !one.has_news_after(until, lag_ms)
        });
        let mut cause = taken.or_else(|| {
            let onset = stopped_at.filter(|_| !workers.is_empty())?;
            Some(SharedCause::named(DNS_DOES_NOT_ANSWER, fault, onset))
        })?;
        cause.victims.extend(workers);
        Some(SharedCause { until, ..cause })
    }
}
