//! Makes one plan of the repairs that one change calls for in a namespace. The engine sees the plan
//! as the way back of the best suspect, and decides about it as about any other.

use super::Agent;
use crate::IncidentCase;
use crate::cluster::ClusterView;
use crate::restores::{covers, is_restore, join, overlaps, restore_of, sees_other_value};
use crate::suspects::{is_release, keys_of_change};
use picket_core::action::{Action, RemediationKind};
use picket_core::change::{NoRestore, Suspect, WayBack};
use picket_core::cluster_problem::SuspectedFailure;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::pages::ONE_GO_MS;
use picket_core::pods::WorkloadPods;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, Readings, SafetyPolicyEngine};
use picket_core::steps::{ObjectStep, STEPS_MAX};
use picket_core::time::Timestamp;
use picket_diagnosis::size::rollback_remediation;
use std::collections::{BTreeMap, BTreeSet};

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    /// Gives the best suspect the way back that fits the whole change. The suspects that a plan
    /// covers are no rivals any more.
    pub(super) fn choose_way_back(
        &self,
        case: &IncidentCase,
        failure: &mut SuspectedFailure,
        view: &ClusterView,
    ) {
        let Some(way_back) = self.other_way_back(case, &failure.suspects, view) else {
            return;
        };
        let mut best = failure.suspects.remove(0);
        best.way_back = way_back;
        let plan = restore_of(&best);
        failure.suspects.retain(|other| !covers(&plan, other));
        failure.suspects.insert(0, best);
    }

    /// Returns `None` if the observer's way back stands.
    fn other_way_back(
        &self,
        case: &IncidentCase,
        suspects: &[Suspect],
        view: &ClusterView,
    ) -> Option<WayBack> {
        let best = suspects.first().filter(|best| can_join(best))?;
        let own = best.restore_steps();
        if let Some(plan) = self.actions_in_flight().find(|plan| covers(plan, best)) {
            return Some(WayBack::Restore(plan.remediation.steps().to_vec()));
        }
        // A rollback must not do what a person has denied.
        if self.denials.has_denied_step(own) {
            return Some(WayBack::Restore(own.to_vec()));
        }
        if case.restoring.is_refused {
            return can_roll_back(best, view).then_some(WayBack::OwnRemedy);
        }
        if !self.is_free(best, view) {
            return None;
        }
        let mut others = self.suspects_of_change(case, suspects, view);
        others.retain(|other| can_join(other) && self.is_free(other, view));
        others.sort_by(|a, b| a.workload.cmp(&b.workload));
        let plan = join(
            &best.workload,
            own,
            others.into_iter().map(Suspect::restore_steps),
        );
        (plan != own).then(|| {
            tracing::debug!(workload = %best.workload, steps = plan.len(), "Joined one change's repairs");
            WayBack::Restore(plan)
        })
    }

    fn actions_in_flight(&self) -> impl Iterator<Item = &Action> {
        self.cases
            .values()
            .filter_map(IncidentCase::action_in_flight)
    }

    /// Returns false if the suspect's steps would hold up a plan, or have it refused.
    fn is_free(&self, suspect: &Suspect, view: &ClusterView) -> bool {
        let facts = view.facts();
        let known = facts.and_then(|facts| facts.services.get(&suspect.workload));
        let restore = restore_of(suspect);
        let readings = view.readings(&suspect.workload);
        let hold = readings.and_then(|known| known.circumstances.update_hold);
        let open = self.cases.values().filter(|case| case.is_open());
        let refused = open.filter_map(|case| case.restoring.refused_plan.as_ref());
        let mut obstacles = self.actions_in_flight().chain(refused);
        known.is_some_and(|known| !known.protected)
            && !hold.is_some_and(|hold| hold.blocks(&restore))
            && !self.denials.has_denied_repair_of(suspect)
            && !obstacles.any(|other| overlaps(other, &restore))
    }

    /// Returns what the change of the first of the case's `suspects` has broken in its namespace.
    /// The observer knows of a broken workload before that has a case.
    fn suspects_of_change<'a>(
        &'a self,
        case: &IncidentCase,
        suspects: &'a [Suspect],
        view: &'a ClusterView,
    ) -> Vec<&'a Suspect> {
        let Some(best) = suspects.first() else {
            return Vec::new();
        };
        let keys_of = |suspect: &Suspect| keys_of_change(suspect, view.readings(&suspect.workload));
        let mut keys = keys_of(best);
        if let Some(change) = self.changes.get(case.shown_id())
            && !change.keys.is_disjoint(&keys)
        {
            keys.extend(change.keys.iter().cloned());
        }
        let failures = view
            .readings_beside(&best.workload)
            .filter_map(|(_, known)| known.failure.as_deref())
            .filter(|failure| failure.problem.iter().any(|problem| !problem.has_ended));
        let of_cases = self.cases.values().map(IncidentCase::current_suspects);
        let lists = failures
            .map(|failure| failure.suspects.as_slice())
            .chain(of_cases);
        let is_near = |suspect: &&Suspect| is_beside(&suspect.workload, &best.workload);
        let of_others = lists
            .flat_map(blamed)
            .filter(is_near)
            .filter(|suspect| !keys_of(suspect).is_disjoint(&keys));
        // Unlike writes count too, if they came in one go and explain the same failure.
        let own = blamed(suspects)
            .filter(is_near)
            .filter(|suspect| suspect.change.at.since_ms(best.change.at).abs() <= ONE_GO_MS);
        of_others.chain(own).collect()
    }

    /// Returns true if the action takes back a change that has also written another workload, which
    /// is not known to be broken yet, and not well either.
    pub(super) fn may_join_more(
        &self,
        case: &IncidentCase,
        action: &Action,
        view: &ClusterView,
    ) -> bool {
        use RemediationKind as R;
        let best = case.current_suspects().first();
        let Some(best) = best.filter(|best| can_join(best) && best.workload == action.service)
        else {
            return false;
        };
        let restored = action.workloads();
        let is_in_time = |step: &ObjectStep| {
            let mut own = best.restore_steps().iter();
            own.any(|own| own.good_until.since_ms(step.good_until).abs() <= ONE_GO_MS)
        };
        let is_unsettled = |pods: WorkloadPods| {
            pods.is_rolling_out || pods.lacking() > 0 || pods.current.crashed_at.is_some()
        };
        let may_follow = |(workload, known): (&ServiceId, &Readings)| {
            known.restore.iter().any(is_in_time)
                && known.pods.is_some_and(is_unsettled)
                && !restored.contains(workload)
        };
        matches!(action.kind(), R::Rollback | R::RevertChange | R::Change)
            && action.remediation.steps().len() < STEPS_MAX
            && case.offered_playbook().is_none()
            && view.readings_beside(&action.service).any(may_follow)
            && self.is_free(best, view)
    }

    /// Returns why an action must wait, if it and another case's write one object, and one of them is
    /// a restore.
    pub(super) fn reason_to_wait_for_restore(&self, action: &Action) -> Option<String> {
        let mut others = self.actions_in_flight();
        let other = others
            .find(|other| (is_restore(action) || is_restore(other)) && overlaps(action, other))?;
        Some(format!("waiting for the action on {}", other.service))
    }

    fn plans_in_flight(&self) -> BTreeMap<&EntryId, &LedgerEntry> {
        let busy = self.cases.values().filter(|it| it.has_action_in_flight());
        let plans = busy.filter_map(IncidentCase::restore_entry);
        plans.map(|plan| (&plan.id, plan)).collect()
    }

    /// Returns the plan of another case that stands for the repair of this one.
    pub(super) fn plan_to_share(
        &self,
        case: &IncidentCase,
        diagnosis: &Diagnosis,
    ) -> Option<&LedgerEntry> {
        let remedy = diagnosis.verdict.remedy();
        self.plans_in_flight().into_values().find(|plan| {
            let steps = plan.work.action().remediation.steps();
            case.can_share(plan) && remedy.is_none_or(|(_, own)| own.remediation.steps() == steps)
        })
    }

    pub(super) fn wake_for_plans(&mut self, now: Timestamp) {
        let mut covered = Vec::new();
        for plan in self.plans_in_flight().into_values() {
            let cases = self.cases.iter().filter(|(_, case)| case.can_share(plan));
            covered.extend(cases.map(|(id, _)| (id.clone(), plan.id.clone())));
        }
        for (id, plan) in covered {
            if let Some(case) = self.cases.get_mut(&id) {
                case.wake_for(plan, now);
            }
        }
    }

    /// Returns the open cases that follow this entry, if it is a restore.
    pub(super) fn cases_of_plan(&self, plan: &EntryId) -> Vec<&IncidentCase> {
        let follows = |case: &&IncidentCase| case.restore_entry().is_some_and(|it| it.id == *plan);
        let open = self.cases.values().filter(|case| case.is_open());
        open.filter(follows).collect()
    }

    /// Returns the restores that wait for an approval which would be of no use: a step is no longer
    /// attested or needed, its object has changed again, or only other changes are suspected.
    pub(super) fn outdated_plans(&self, cluster: &ClusterName, view: &ClusterView) -> Vec<EntryId> {
        let Some(facts) = view.facts() else {
            return Vec::new();
        };
        let is_outdated = |plan: &&LedgerEntry| {
            let action = plan.work.action();
            let near = facts.services.iter();
            let near = near.filter(|(workload, _)| is_beside(workload, &action.service));
            let attested: BTreeSet<_> = near.flat_map(|(_, known)| &known.restores).collect();
            let cases = self.cases_of_plan(&plan.id).into_iter();
            let suspects: Vec<_> = cases.flat_map(IncidentCase::current_suspects).collect();
            // An attestation lingers for minutes, and a step that fails would halt the others.
            let is_stale = |step: &ObjectStep| {
                let known = step.workload(cluster).and_then(|it| view.readings(&it));
                let mut newer = suspects.iter().flat_map(|it| it.restore_steps());
                !attested.contains(&step.digest())
                    || (!step.edits.is_empty()
                        && known.is_some_and(|it| it.no_restore == Some(NoRestore::AlreadyThere)))
                    || newer.any(|newer| sees_other_value(step, newer))
            };
            action.remediation.steps().iter().any(is_stale)
                || !(suspects.is_empty() || suspects.iter().any(|it| covers(action, it)))
        };
        // The merge of a pull request ends the attestation too.
        let waiting = self.plans_in_flight().into_values().filter(|plan| {
            plan.state == EntryState::AwaitingApproval
                && plan.pull_request().is_none()
                && plan.work.action().service.cluster == *cluster
        });
        let outdated = waiting.filter(is_outdated);
        outdated.map(|plan| plan.id.clone()).collect()
    }
}

/// Returns true if a rollback takes back at least a part of what the suspect's restore does.
pub(super) fn can_roll_back(suspect: &Suspect, view: &ClusterView) -> bool {
    let known = view.readings(&suspect.workload);
    is_release(suspect) && known.and_then(rollback_remediation).is_some()
}

fn can_join(suspect: &Suspect) -> bool {
    !suspect.restore_steps().is_empty() && !suspect.is_hinted && suspect.repeated_by.is_none()
}

fn is_beside(workload: &ServiceId, other: &ServiceId) -> bool {
    workload.cluster == other.cluster && workload.namespace == other.namespace
}

/// Every recent release of a callee is a suspect of its caller, so that alone does not blame it.
fn blamed(suspects: &[Suspect]) -> impl Iterator<Item = &Suspect> {
    suspects.iter().filter(move |suspect| {
        suspect.is_certain
            || suspect.way_back != WayBack::OwnRemedy
            || suspect.workload == suspects[0].workload
    })
}
