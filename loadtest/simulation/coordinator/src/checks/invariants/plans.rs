//! Checks general changes against what people approved and what the cluster accepted: no step lands
//! twice, after STOP, out of order or on another object, and half a plan pages.
//!
//! The ledger only says to which change a claim belongs, and whether somebody is paged.

use super::{InvariantChecker, is_undo};
use crate::actors::fleet::{self, LandedWrite};
use crate::finding::{Finding, FindingKind};
use picket_core::coordination::{Command, LedgerEntry, Resolution};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::steps::{ObjectStep, Operation};
use picket_state_machine::{Reply, Response, State};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct KnownPlans {
    approved: BTreeMap<EntryId, ApprovedPlan>,
    /// The approved changes and the undos, and whether a STOP has ended each.
    is_stopped: BTreeMap<EntryId, bool>,
    claims: BTreeMap<EntryId, ClaimedStep>,
    /// The steps that have landed, for each change and each undo.
    landed: BTreeSet<(EntryId, usize)>,
}

#[derive(Default)]
struct ApprovedPlan {
    steps: Vec<ObjectStep>,
    /// The steps that have landed, and whose undo has not.
    in_force: BTreeSet<usize>,
    /// The workloads whose steps were claimed.
    rollouts: Vec<ServiceId>,
    has_begun: bool,
    /// A person was paged, and has taken the plan over as it was.
    is_resolved: bool,
}

struct ClaimedStep {
    plan: EntryId,
    /// The plan, or one of its undos.
    run: EntryId,
    index: usize,
}

/// Steps of a lower stage must land first.
fn stage(step: &ObjectStep, is_undo: bool) -> u8 {
    match step.object.kind.as_str() {
        _ if is_undo && step.operation == Operation::Create => 3,
        "ConfigMap" => 0,
        "Service" => 1,
        _ => 2,
    }
}

fn is_change(entry: &LedgerEntry) -> bool {
    !entry.work.action().remediation.steps().is_empty()
}

impl InvariantChecker<'_> {
    /// Follows a command whose other effects are recorded already.
    pub(super) fn follow_plans(
        &mut self,
        state: &State,
        command: &Command,
        response: &Response,
    ) -> Vec<Finding> {
        let known = &mut self.plans;
        match (command, &response.answer) {
            (Command::Approve { entry, digest, .. }, Reply::Done) => {
                let shown = state.entry(entry).filter(|shown| is_change(shown));
                if let Some(shown) = shown.filter(|shown| shown.work.digest() == *digest) {
                    let plan = known.approved.entry(entry.clone()).or_default();
                    plan.steps = shown.work.action().remediation.steps().to_vec();
                    known.is_stopped.insert(entry.clone(), false);
                }
            }
            // Its author has seen the steps, so a request is its own approval.
            (Command::RequestAction { request, .. }, Reply::Decided { entry, .. })
                if !request.action.remediation.steps().is_empty() =>
            {
                let plan = known.approved.entry(entry.clone()).or_default();
                plan.steps = request.action.remediation.steps().to_vec();
                known.is_stopped.entry(entry.clone()).or_default();
            }
            (Command::Stop { .. }, Reply::Done) => {
                for (run, is_stopped) in &mut known.is_stopped {
                    *is_stopped |= !self.undos_kept || known.approved.contains_key(run);
                }
            }
            (
                Command::Resolve {
                    entry,
                    resolution: Resolution::Settled | Resolution::Failed,
                },
                Reply::Done,
            ) => {
                let original = state.entry(entry).and_then(|undo| undo.parent.as_ref());
                if let Some(plan) = known.approved.get_mut(original.unwrap_or(entry)) {
                    plan.is_resolved = true;
                }
            }
            // Its owner may have deleted a created object first, so the undo need not land.
            (
                Command::Report {
                    entry,
                    report: Report::Applied { .. },
                    ..
                },
                Reply::Done,
            ) => {
                if let Some(claimed) = known.claims.get(entry)
                    && let Some(plan) = known.approved.get_mut(&claimed.plan)
                    && claimed.run != claimed.plan
                    && plan.steps[claimed.index].operation == Operation::Create
                {
                    plan.in_force.remove(&claimed.index);
                }
            }
            _ => {}
        }
        let changed = response.changed.iter().filter_map(|id| state.entry(id));
        for undo in changed.filter(|entry| is_change(entry) && entry.parent.is_some()) {
            known.is_stopped.entry(undo.id.clone()).or_default();
        }
        let plans = known.approved.iter();
        plans
            .filter_map(|(id, plan)| check_half_plan(state, id, plan))
            .collect()
    }

    /// Checks the claim of a step, or of a change that has only one. `run` is its plan's entry.
    pub(super) fn check_step_claim(
        &mut self,
        step: &LedgerEntry,
        run: &LedgerEntry,
    ) -> Option<Finding> {
        let wrong = |kind, why: &str| Some(Finding::new(kind, format!("{} {why}", step.id)));
        let action = step.work.action();
        let written = action.remediation.steps().first()?;
        let id = run.parent.as_ref().unwrap_or(&run.id);
        let Some(plan) = self.plans.approved.get_mut(id) else {
            return wrong(FindingKind::UnnamedObject, "is claimed without an approval");
        };
        let Some(index) = plan.steps.iter().position(|approved| approved == written) else {
            return wrong(
                FindingKind::UnnamedObject,
                "is no step of the approved plan",
            );
        };
        let claimed = ClaimedStep {
            plan: id.clone(),
            run: run.id.clone(),
            index,
        };
        self.plans.claims.insert(step.id.clone(), claimed);
        if self.plans.is_stopped.get(&run.id) == Some(&true) {
            return wrong(FindingKind::StepAfterStop, "is claimed after a STOP");
        }
        let services = &self.facts.get(&action.service.cluster)?.services;
        let is_attested = |step: &ObjectStep| {
            let digest = step.digest();
            services
                .values()
                .any(|known| known.restores.contains(&digest))
        };
        if !std::mem::replace(&mut plan.has_begun, true) && !plan.steps.iter().all(is_attested) {
            return wrong(
                FindingKind::UnnamedObject,
                "begins a plan that no observer attests",
            );
        }
        let takes_pods = |workload: &ServiceId| {
            let known = services.get(workload);
            known.is_some_and(|known| {
                known.ready >= known.desired
                    && known.kept_ready.is_some_and(|kept| kept < known.ready)
                    && known.rolled_out.as_ref() != Some(id)
            })
        };
        if is_undo(step) || !written.replaces_pods() || !takes_pods(&action.service) {
            return None;
        }
        plan.rollouts.push(action.service.clone());
        let at_once = plan.rollouts.iter().filter(|each| takes_pods(each)).count();
        let allowed = self.settings.limits.max_fleet_restart_ratio * services.len() as f64;
        if at_once as f64 > allowed.max(1.0) {
            let kind = FindingKind::Invariant(Invariant::I4);
            return wrong(kind, "disrupts more services at once than the limit allows");
        }
        None
    }

    /// Checks a write that the cluster has accepted, if a step made it.
    pub fn check_step_write(&mut self, state: &State, write: &LandedWrite) -> Option<Finding> {
        let known = &mut self.plans;
        let claimed = known.claims.get(&write.entry)?;
        let plan = known.approved.get_mut(&claimed.plan)?;
        let wrong = |kind, why: &str| {
            let (entry, object, at_ms) = (&write.entry, &write.service, write.at_ms);
            let detail = format!("{entry} landed on {object} at {at_ms} ms, {why}");
            Some(Finding::new(kind, detail))
        };
        let (step, is_undo) = (&plan.steps[claimed.index], claimed.run != claimed.plan);
        if write.service != fleet::object_id(&step.object) {
            return wrong(FindingKind::UnnamedObject, "which its step does not name");
        }
        if !known.landed.insert((claimed.run.clone(), claimed.index)) {
            return wrong(FindingKind::StepRepeated, "a second time")
                .filter(|_| !write.is_repeated_creation);
        }
        let has_landed = |index: usize| known.landed.contains(&(claimed.plan.clone(), index));
        if is_undo && !has_landed(claimed.index) {
            return wrong(FindingKind::UnnamedObject, "which the plan never wrote");
        }
        if is_undo {
            plan.in_force.remove(&claimed.index);
        } else {
            plan.in_force.insert(claimed.index);
        }
        // An undo cannot cover a step whose result nobody knows.
        let is_due = |index: usize| {
            if is_undo {
                let entry = state.entry(&claimed.plan);
                let written = entry.map_or(&[][..], LedgerEntry::step_receipts);
                let object = &plan.steps[index].object;
                plan.in_force.contains(&index)
                    && written.iter().any(|receipt| {
                        receipt.object.kind == object.kind && receipt.object.name == object.name
                    })
            } else {
                !has_landed(index)
            }
        };
        let comes_first =
            |index: &usize| stage(&plan.steps[*index], is_undo) < stage(step, is_undo);
        if (0..plan.steps.len()).filter(comes_first).any(is_due) {
            return wrong(
                FindingKind::StepOutOfOrder,
                "before a step that comes first",
            );
        }
        check_half_plan(state, &claimed.plan, plan)
    }
}

fn check_half_plan(state: &State, id: &EntryId, plan: &ApprovedPlan) -> Option<Finding> {
    use EntryState as S;
    let entry = state.entry(id)?;
    let undo = entry.child.as_ref().and_then(|undo| state.entry(undo));
    let is_attended = |entry: &LedgerEntry| {
        entry.paging
            || matches!(
                entry.state,
                S::Queued | S::Permitted | S::Claimed | S::Undoing
            )
    };
    let (in_force, all) = (plan.in_force.len(), plan.steps.len());
    let is_whole = match entry.state {
        S::Observing => in_force == all,
        S::Settled => in_force == all || in_force == 0,
        _ => in_force == 0,
    };
    (!is_whole && !plan.is_resolved && !is_attended(entry) && !undo.is_some_and(is_attended)).then(
        || {
            let state = entry.state;
            let detail =
                format!("{id} is {state:?} with {in_force} of {all} steps, and pages nobody");
            Finding::new(FindingKind::HalfPlan, detail)
        },
    )
}
