//! The limits of a general change, beyond those of every action. It exists from
//! [`crate::RuleLevel::CHANGES`] on, and none of these functions finds anything in another action.

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{facts, hold, origin};
use picket_core::action::{Action, RemediationKind};
use picket_core::facts::ClusterFacts;
use picket_core::guard::Guard;
use picket_core::ids::ServiceId;
use picket_core::limits::{
    LimitRule, RolloutCost, Violation, can_ever_fit, check_target, cost_pods, unavailable_pods,
};
use picket_core::origin::Origin;
use picket_core::preview::Preview;

/// Returns the parts that write another workload than the action's own.
pub(crate) fn other_parts(action: &Action) -> Vec<Action> {
    let mut parts = action.parts();
    parts.retain(|part| part.service != action.service);
    parts
}

/// Returns the workloads that the steps write.
pub(crate) fn written_workloads(action: &Action) -> impl Iterator<Item = ServiceId> {
    let steps = action.remediation.steps().iter();
    steps.filter_map(|step| step.workload(&action.service.cluster))
}

/// Returns true if one of the two is a change, and both write the same object or workload.
pub(crate) fn overlaps(one: &Action, other: &Action) -> bool {
    let writes = |change: &Action, to: &Action| {
        change.kind() == RemediationKind::Change
            && change.service.cluster == to.service.cluster
            && (written_workloads(change).any(|workload| workload == to.service)
                || change.objects().iter().any(|at| to.objects().contains(at)))
    };
    writes(one, other) || writes(other, one)
}

/// Checks that no agent has chosen a value, and that Picket may write each workload.
pub(crate) fn violations(state: &State, facts: &ClusterFacts, action: &Action) -> Vec<Violation> {
    let (steps, wording) = (action.remediation.steps(), state.wording());
    if steps.is_empty() {
        return Vec::new();
    }
    let namespace = &action.service.namespace;
    let all = facts.services.iter();
    let neighbours = all.filter(|(id, _)| id.namespace == *namespace);
    let neighbours: Vec<_> = neighbours.map(|(_, known)| known).collect();
    if neighbours.iter().any(|known| known.guard == Guard::Picket) {
        let why = wording.change_beside_picket(namespace);
        return vec![Violation::new(LimitRule::NotAllowed, None, why)];
    }
    let checked = if is_planted(Fault::StepUnattested) {
        &steps[..1]
    } else {
        steps
    };
    let unattested = checked.iter().find(|step| {
        let digest = step.digest();
        let mut attested = neighbours.iter().map(|known| &known.restores);
        !attested.any(|digests| digests.contains(&digest))
    });
    let mut broken = Vec::new();
    if let Some(step) = unattested {
        let why = wording.step_not_attested(&step.object.kind, &step.object.name);
        broken.push(Violation::new(LimitRule::NotPossible, None, why));
    }
    let (rules, counted) = (&state.settings.limits, RolloutCost::Strategy);
    for part in other_parts(action) {
        broken.extend(check_target(rules, facts, &part, counted, wording));
    }
    broken
}

/// Returns what the approver of a change must know. No phase or policy spares the approval (I7).
pub(crate) fn approval_reasons(state: &State, entry: &Entry) -> Vec<Violation> {
    let (action, wording) = (entry.view.work.action(), state.wording());
    if action.kind() != RemediationKind::Change {
        return Vec::new();
    }
    let others = written_workloads(action).filter(|workload| *workload != action.service);
    let mut reasons: Vec<_> = others
        .filter_map(|workload| hold::violation(state, entry.agent(), &workload))
        .collect();
    for step in action.remediation.steps() {
        if step.widens_exposure() {
            let why = wording.revert_widens_exposure(&step.object.kind, &step.object.name);
            reasons.push(Violation::new(LimitRule::NeedsPerson, None, why));
        }
    }
    // A request is its own approval, and this is no objection that its author overrides.
    if origin::of(state, entry) != Origin::Request && !is_planted(Fault::ChangeTrusted) {
        let why = wording.change_always_needs_person();
        reasons.push(Violation::new(LimitRule::NeedsPerson, None, why));
    }
    reasons
}

/// Returns false if the preview of a change does not pin down every write.
pub(crate) fn is_covered_by(action: &Action, preview: &Preview) -> bool {
    match (action.remediation.steps().len(), preview.step_digests.len()) {
        (0, _) => true,
        (_, 0) => preview.digest.is_some() || preview.request.is_some(),
        (steps, digests) => steps == digests && steps > 1 && preview.request.is_none(),
    }
}

/// What the step on one workload takes of the disruption budget.
struct Share {
    part: Action,
    /// The ready pods that it takes away.
    taken: u32,
    cost: u32,
}

fn shares(state: &State, action: &Action) -> Vec<Share> {
    if action.kind() != RemediationKind::Change {
        return Vec::new();
    }
    let all = action.parts().into_iter().filter_map(|part| {
        let known = facts::of_service(state, &part.service)?;
        Some(Share {
            taken: unavailable_pods(RolloutCost::Strategy, &part, known),
            cost: cost_pods(RolloutCost::Strategy, &part, known),
            part,
        })
    });
    all.filter(|share| share.cost > 0).collect()
}

/// Returns true for a plan, and for a change whose preview may still make it one.
fn may_be_plan(entry: &Entry) -> bool {
    let is_stepwise = |preview: &Preview| preview.is_pending || !preview.step_digests.is_empty();
    entry.is_plan() || (!entry.is_undo() && entry.view.preview.as_deref().is_none_or(is_stepwise))
}

/// Returns the pods that a change reserves when it starts, and the part by which the budget judges
/// them. A plan starts with its lightest rollout, and a commit starts all at once.
pub(crate) fn first_share(state: &State, entry: &Entry) -> Option<(Action, u32)> {
    let all = shares(state, entry.view.work.action());
    if may_be_plan(entry) {
        let lightest = all.into_iter().min_by_key(|share| share.taken)?;
        return Some((lightest.part, lightest.cost));
    }
    let taken = all.iter().map(|share| share.taken);
    let taken = taken.fold(0, u32::saturating_add);
    let heaviest = all.into_iter().max_by_key(|share| share.taken)?;
    Some((heaviest.part, taken.max(1)))
}

/// Returns a part with its cost for which even the healthy, idle cluster has no room.
pub(crate) fn oversized_share(
    state: &State,
    facts: &ClusterFacts,
    action: &Action,
) -> Option<(Action, u32)> {
    let mut all = shares(state, action).into_iter();
    let rules = &state.settings.limits;
    all.find(|share| !can_ever_fit(rules, facts, &share.part, share.cost))
        .map(|share| (share.part, share.cost))
}
