//! Tells the history how each workload serves, and attests the steps back to its last good state.

use super::facts::is_rollout_complete;
use super::{Observer, to_json_bytes};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::change::NoRestore;
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::facts::ServiceFacts;
use picket_core::harm::Degree;
use picket_core::ids::ServiceId;
use picket_core::ports::{Bus, ClusterReader, Coordinator, Readings};
use picket_core::time::Timestamp;
use picket_core::trigger::is_harm;
use picket_inventory::Serving;
use std::collections::{BTreeMap, BTreeSet};

/// A crash, an anomaly or a report describes the present for this long.
const RECENT_MS: i64 = 30_000;
/// A workload's readings are one message on the bus, of at most a megabyte.
const SUSPECTS_BESIDE_RESTORE_BYTES_MAX: usize = 512 * 1024;

fn is_harmful(problem: &ClusterProblem) -> bool {
    !problem.has_ended && problem.impact != Impact::AtRisk
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    pub(super) fn attest_restores(
        &mut self,
        services: &mut BTreeMap<ServiceId, ServiceFacts>,
        readings: &mut BTreeMap<ServiceId, Readings>,
        now: Timestamp,
    ) {
        let source = self.activity.as_ref().and_then(|it| it.source.as_ref());
        let found =
            source.map(|source| source.follow_good_states(&self.serving(readings, now), now));
        for ((id, known), restore) in readings.iter_mut().zip(found.unwrap_or_default()) {
            let is_full = known.failure.as_ref().is_some_and(|failure| {
                to_json_bytes(failure).len() > SUSPECTS_BESIDE_RESTORE_BYTES_MAX
            });
            match restore {
                Ok(_) if is_full => {
                    let why = "too many large changes are suspected; see its incident";
                    known.no_restore = Some(NoRestore::Refused(why.to_owned()));
                }
                Ok(restore) => {
                    self.failures.offer_restore(id, &restore, now);
                    known.restore = restore.steps;
                }
                Err(why) => known.no_restore = Some(why),
            }
        }
        let mut shared = self.failures.reverts_by_other_user();
        for (id, facts) in services {
            facts.reverts = self.failures.reverts_of(id);
            facts.restores = self.failures.restores_of(id);
            facts.shared_reverts = shared.remove(id).unwrap_or_default();
        }
    }

    fn serving<'a>(
        &self,
        readings: &'a BTreeMap<ServiceId, Readings>,
        now: Timestamp,
    ) -> Vec<(&'a ServiceId, Serving)> {
        let (suffering, since) = (self.suffering_or_blamed(now), now.plus_ms(-RECENT_MS));
        let judge = |id: &ServiceId, known: &Readings| {
            let pods = known.pods.unwrap_or_default();
            // Pods can stay ready while they fail every request, and a baseline learns that.
            let errors = self
                .detector
                .latest_value(id, Symptom::ErrorRateHigh, since);
            if suffering.contains(id)
                || pods.current.crashed_at >= Some(since)
                || errors.map(Degree::of) == Some(Degree::Outage)
            {
                Serving::Harmed
            } else if pods.desired > 0
                && is_rollout_complete(pods)
                && self.listed_problems.is_some()
                && !self.detector.has_lost_metrics_of(id)
            {
                Serving::Well
            } else {
                Serving::Unsettled
            }
        };
        let all = readings.iter();
        all.map(|(id, known)| (id, judge(id, known))).collect()
    }

    /// Returns the workloads that fail, and those that may be the reason.
    fn suffering_or_blamed(&self, now: Timestamp) -> BTreeSet<ServiceId> {
        let is_current = |anomaly: &&Anomaly| {
            is_harm(anomaly)
                && (anomaly.ongoing_harm().is_some()
                    || now.since_ms(anomaly.last_seen) <= RECENT_MS)
        };
        let (mut found, mut callers) = (BTreeSet::new(), BTreeMap::<_, bool>::new());
        for anomaly in self.active.iter().filter(is_current) {
            found.insert(anomaly.service.clone());
            // A name that is no workload may be the Service of any callee.
            let blamed = anomaly.peer.as_ref();
            let blamed = blamed.filter(|peer| self.published.readings(peer).is_some());
            *callers.entry(&anomaly.service).or_default() |= blamed.is_some();
            found.extend(blamed.cloned());
        }
        let problems = self.listed_problems.iter().flatten();
        for problem in problems.filter(|problem| is_harmful(problem)) {
            found.extend(problem.affected.iter().chain([&problem.workload]).cloned());
            // A workload that has long been broken says nothing about those that it calls.
            if !problem.was_there_before {
                callers.entry(&problem.workload).or_default();
            }
        }
        for (caller, _) in callers.into_iter().filter(|(_, blames_one)| !blames_one) {
            found.extend(self.callees_of(caller));
        }
        for failure in self.failures.found().values() {
            if failure.problem.as_ref().is_none_or(is_harmful) {
                found.extend(failure.suspects.iter().map(|it| it.workload.clone()));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failures::tests::{OneChange, edited_service};
    use crate::samples::{self, at, id};
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::coordination::Answer;
    use picket_core::pods::{PodGroup, WorkloadPods};
    use picket_test_kit::ScriptedCoordinator;

    #[test]
    fn ready_pods_serve_well_only_while_their_callers_do() {
        use Serving::{Harmed, Unsettled, Well};
        let coordinator = ScriptedCoordinator::answering(|_, _| Ok(Answer::Done));
        let (bus, reader) = (InMemoryBus::default(), OneChange(edited_service("api")));
        let mut observer = Observer::new(samples::settings(), bus, coordinator, reader);
        observer
            .graph
            .observe_call(&id("front"), &id("api"), at(0), 1);
        let with_ready = |ready| Readings {
            pods: Some(WorkloadPods {
                desired: 1,
                current: PodGroup {
                    total: 1,
                    ready,
                    ..PodGroup::default()
                },
                ..WorkloadPods::default()
            }),
            ..Readings::default()
        };
        let ready = [("api", 1), ("front", 1), ("other", 1), ("starting", 0)];
        let readings = ready
            .map(|(name, ready)| (id(name), with_ready(ready)))
            .into();
        let errors = samples::anomaly(id("front"), Symptom::ErrorRateHigh, at(0));
        let down = samples::problem(id("api"), "NoEndpoints", at(0));
        for (anomalies, problems, expected) in [
            (vec![], None, [Unsettled; 4]),
            (vec![], Some(vec![]), [Well, Well, Well, Unsettled]),
            (
                vec![errors],
                Some(vec![]),
                [Harmed, Harmed, Well, Unsettled],
            ),
            (vec![], Some(vec![down]), [Harmed, Well, Well, Unsettled]),
        ] {
            observer.active = anomalies;
            observer.listed_problems = problems;
            let found = observer.serving(&readings, at(5)).into_iter();
            assert_eq!(found.map(|(_, it)| it).collect::<Vec<_>>(), expected);
        }
    }
}
