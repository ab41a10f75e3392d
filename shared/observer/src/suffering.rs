//! Finds whom a repair should help, and the changes by others that may help them instead. Both come
//! from the observer's own measurements.

use super::Observer;
use crate::grading::{ApiHealth, Outages, Sufferers, WatchedAction};
use crate::watching::{CALLERS_MAX, current_service_health};
use picket_core::action::RemediationKind;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::change::ObjectChange;
use picket_core::cluster_problem::Impact;
use picket_core::ids::ServiceId;
use picket_core::ports::{Bus, ClusterReader, Coordinator};
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The API dates a write in whole seconds, and by its own clock.
pub(super) const OWN_WRITE_MS: i64 = 2_000;
/// A change this shortly before a restart has not shown its effect yet.
const UNDECIDED_MS: i64 = 60_000;
/// It scales for autoscalers, which follow the fault or the repair.
const CONTROLLER_MANAGER: &str = "kube-controller-manager";

/// A harmless anomaly is no failure, but it helps to explain one of the same service.
pub(super) fn signs_of_failure(active: &[Anomaly]) -> std::vec::IntoIter<&Anomaly> {
    let all = active.iter().filter(|one| has_impact(one.symptom));
    let harmful = all.clone().filter(|one| !one.is_harmless());
    let failing: BTreeSet<_> = harmful.map(|one| &one.service).collect();
    Vec::from_iter(all.filter(|one| failing.contains(&one.service))).into_iter()
}

/// Returns the target, its callees, and all that depend on one of them. Each hint is a caller and
/// its callee.
fn linked_by_hints<'a>(
    target: &'a ServiceId,
    hints: impl Iterator<Item = (&'a ServiceId, &'a ServiceId)>,
) -> BTreeSet<&'a ServiceId> {
    let (mut callers, mut next) = (BTreeMap::<_, Vec<_>>::new(), vec![target]);
    for (caller, callee) in hints {
        callers.entry(callee).or_default().push(caller);
        next.extend((caller == target).then_some(callee));
    }
    let mut linked = BTreeSet::new();
    while let Some(one) = next.pop() {
        linked.insert(one);
        next.extend(callers.remove(one).unwrap_or_default());
    }
    linked
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    pub(super) fn hinted_callees(&self, of: &ServiceId) -> Option<&BTreeSet<ServiceId>> {
        Some(&self.published.readings(of)?.wiring.as_ref()?.hinted_callees)
    }

    /// Returns true if a caller has a fault that does not come from `target`. If none of its calls
    /// is unusual, that holds only where the target's own figures can judge the repair.
    pub(super) fn has_other_fault(
        &self,
        caller: &ServiceId,
        target: &ServiceId,
        is_target_seen: bool,
    ) -> bool {
        let own = self.active.iter().filter(|one| one.service == *caller);
        let mut blamed = own.filter_map(|one| one.peer.as_ref()).peekable();
        // A name that is no workload may be the target's Service.
        let is_other = |peer: &ServiceId| peer != target && self.published.readings(peer).is_some();
        (is_target_seen || blamed.peek().is_some()) && blamed.all(is_other)
    }

    /// Adds the sufferers to the watch of a repair: the target and its callers or, if these do not
    /// show the fault, the services around it.
    pub(super) fn find_sufferers(&self, target: &ServiceId, watch: &mut WatchedAction) {
        let (before, callers) = (&watch.before, self.graph.callers(target));
        let health = |of: &ServiceId| {
            current_service_health(&self.detector, &self.active, of, before.target.at)
        };
        let suffers = |of: &&ServiceId| {
            let health = health(of);
            *of != target
                && (health.leaves_work_undone()
                    || (health.is_reporting() && health.suffers(&health)))
        };
        let has_target = before.target.suffers(&before.target);
        // The symptoms are those of the whole incident, also those that have ended.
        let mut problems = self.listed_problems.iter().flatten();
        let is_cut_off = before.target.active.contains(&Symptom::ReplicasUnavailable)
            || problems.any(|problem| {
                // One that has just ended counts too, because the write precedes the watch.
                problem.impact == Impact::Down
                    && (problem.workload == *target || problem.affected.contains(target))
            });
        let have_pods_recovered = before.has_sound_pods()
            && !is_cut_off
            && self.outages_around(target, watch) == Outages::default();
        let has_broken_pods = (watch.were_pods_broken() && !have_pods_recovered)
            || matches!(before.api, ApiHealth::Problem(_))
            || before
                .pods
                .is_some_and(|(_, pods)| pods.ready() == 0 || pods.lacking() > 0);
        // The failing requests may never reach the target.
        let is_seen =
            has_target && before.target.is_reporting() && !before.target.leaves_work_undone();
        let near = callers.iter().chain(watch.revert_for.iter().flatten());
        let near = near.filter(|of| !self.has_other_fault(of, target, is_seen));
        let mut others: BTreeSet<_> = near.filter(suffers).take(CALLERS_MAX).cloned().collect();
        let mut are_callers = !others.is_empty();
        let is_placed = are_callers || is_seen || (has_broken_pods && !callers.is_empty());
        let is_confirmed = has_broken_pods
            || (others.iter().chain([target])).any(|of| health(of).has_symptom_of_harm());
        if !(is_placed && is_confirmed) {
            let mut around = self.graph.dependencies(target);
            let shared = self
                .graph
                .callees(target)
                .into_iter()
                .chain([target.clone()]);
            around.extend(shared.flat_map(|one| self.graph.dependants(&one)));
            let workloads = self.known.iter().flat_map(|all| all.services.keys());
            let hints = workloads.flat_map(|caller| {
                let callees = self.hinted_callees(caller).into_iter().flatten();
                callees.map(move |callee| (caller, callee))
            });
            let hinted = linked_by_hints(target, hints);
            let is_linked = |of: &ServiceId| around.contains_key(of) || hinted.contains(of);
            let is_around = |of: &&ServiceId| of.namespace == target.namespace || is_linked(of);
            let all = self.detector.services().filter(is_around);
            // A few bad requests must not pass for the fault while work nearby is left undone.
            let all = all.filter(|of| !is_placed || health(of).leaves_work_undone());
            let mut more: Vec<_> = all.filter(suffers).cloned().collect();
            // Hints may be incomplete, so they put sufferers first but rule none out.
            more.sort_by_key(|of| !is_linked(of));
            more.truncate(CALLERS_MAX);
            are_callers &= more.is_empty();
            others.extend(more);
        }
        // An observer that started after the permit has not seen the state before the action.
        let is_late = before.pods.is_none();
        let is_forecast = before.target.active.contains(&Symptom::MemoryHigh);
        if !has_target && others.is_empty() && (is_late || is_forecast) {
            return;
        }
        let is_client = |of: &ServiceId| {
            callers.contains(of)
                || self
                    .hinted_callees(of)
                    .is_some_and(|all| all.contains(target))
        };
        let down = self
            .active
            .iter()
            .filter(|a| a.is_down() && a.harm.is_none() && is_client(&a.service));
        let down = down.filter(|_| watch.kind == RemediationKind::RolloutRestart);
        let down_clients: BTreeSet<_> = down.take(CALLERS_MAX).map(|a| a.service.clone()).collect();
        let healths: Vec<_> = others
            .union(&down_clients)
            .map(|of| (of.clone(), health(of)))
            .collect();
        watch.before.callers.extend(healths);
        watch.before.peers.retain(|of, _| !others.contains(of));
        watch.sufferers = Some(Sufferers {
            has_target,
            others,
            are_callers,
            down_clients,
            has_broken_pods,
            other_change: None,
        });
    }

    /// Notes the first change of the target, of a sufferer, or of what they depend on.
    pub(super) fn find_other_change(&self, target: &ServiceId, watch: &mut WatchedAction) {
        let source = self.activity.as_ref().and_then(|one| one.source.as_ref());
        let (Some(source), Some(all)) = (source, &watch.sufferers) else {
            return;
        };
        if all.other_change.is_some() {
            return;
        }
        // What else a caller depends on cannot mend its calls to the target.
        let harmed = || {
            all.others
                .iter()
                .filter(|_| !all.are_callers)
                .chain(&all.down_clients)
                .chain([target])
        };
        let anomalies = self
            .active
            .iter()
            .filter(|one| harmed().any(|of| *of == one.service));
        let blamed = anomalies.clone().filter_map(|one| one.peer.as_ref());
        let related: BTreeSet<_> = harmed().chain(blamed).chain(&all.others).collect();
        let suspects = harmed().filter_map(|of| self.failures.of(of));
        let suspects: Vec<_> = suspects.flat_map(|failure| &failure.suspects).collect();
        // Without known calls, any workload of the namespace may be the one at fault.
        let is_alone = self
            .graph
            .calls_around(std::slice::from_ref(target))
            .is_empty();
        let is_related = |ObjectChange { object, .. }: &&ObjectChange| {
            let (namespace, name) = (&object.namespace, &object.name);
            let workload =
                ServiceId::of_workload(target.cluster.clone(), namespace, &object.kind, name);
            related
                .iter()
                .any(|of| of.namespace == *namespace && of.workload_name() == name)
                || suspects.iter().any(|one| one.change.object == *object)
                || (is_alone
                    && !all.has_broken_pods
                    && self.published.readings(&workload).is_some())
        };
        let onset = anomalies
            .map(|one| one.onset)
            .min()
            .unwrap_or(watch.applied_at);
        let namespaces: BTreeSet<_> = related.iter().map(|of| &of.namespace).collect();
        let since = watch.applied_at.plus_ms(-UNDECIDED_MS);
        let changes: Vec<_> = namespaces
            .iter()
            .flat_map(|one| source.changes_since(one, since))
            .collect();
        let first = changes_by_others(&changes, target, watch, onset)
            .filter(is_related)
            .min_by_key(|one| one.at);
        if let (Some(ObjectChange { at, object, .. }), Some(all)) = (first, &mut watch.sufferers) {
            all.other_change = Some((*at, format!("{} {}", object.kind, object.name)));
        }
    }
}

/// Leaves out the action's own write. Earlier changes count only against a restart, because other
/// repairs may answer them, and only after the onset, because they may be the cause.
pub(super) fn changes_by_others<'a>(
    changes: &'a [ObjectChange],
    target: &ServiceId,
    watch: &WatchedAction,
    onset: Timestamp,
) -> impl Iterator<Item = &'a ObjectChange> {
    let written_at = watch.applied_at.plus_ms(OWN_WRITE_MS);
    let is_of_target = |one: &ObjectChange| {
        (one.object.namespace == target.namespace && one.object.name == target.workload_name())
            || watch.put_back.contains(&one.object)
    };
    let own = changes.iter().rfind(|one| {
        is_of_target(one) && (one.at <= written_at || one.manager.as_deref() == Some("picket"))
    });
    let is_restart = watch.kind == RemediationKind::RolloutRestart && watch.put_back.is_empty();
    let since = if is_restart {
        onset.min(written_at)
    } else {
        written_at
    };
    changes.iter().filter(move |one| {
        one.at > since && Some(*one) != own && one.manager.as_deref() != Some(CONTROLLER_MANAGER)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_link_a_client_to_all_that_depend_on_its_database() {
        let [reports, db, api, front, search] = ["reports", "db", "api", "front", "search"]
            .map(|name| ServiceId::new("east", name, name));
        let hints = [
            (&reports, &db),
            (&api, &db),
            (&front, &api),
            (&api, &front),
            (&front, &search),
        ];
        let linked = |target| linked_by_hints(target, hints.into_iter());
        assert_eq!(linked(&reports), [&reports, &db, &api, &front].into());
        assert_eq!(linked(&search), [&search, &api, &front].into());
    }
}
