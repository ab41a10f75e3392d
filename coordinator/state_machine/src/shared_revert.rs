//! A revert or a step changes every workload that uses its object, so the safeguards of each apply.
//! Below [`crate::RuleLevel::KEPT_DATA`], no stored facts name such a workload.

use crate::entry::Entry;
use crate::state::State;
use crate::{change, history_limits, hold, phase};
use picket_core::action::{Action, Digest, Remediation};
use picket_core::facts::{SHARED_REVERTS_MAX, ServiceFacts};
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::phase::Phase;
use picket_core::steps::ObjectStep;

/// A message names this many workloads, and counts the others.
const NAMES_MAX: usize = 8;

/// Returns what the action does to objects that several workloads can use, and its digests.
fn shared_part(action: &Action) -> Option<(Remediation, Vec<Digest>)> {
    if let Some(revert) = action.remediation.revert() {
        return Some((action.remediation.clone(), vec![revert.digest()]));
    }
    let mut steps = action.remediation.steps().to_vec();
    steps.retain(|step| step.workload(&action.service.cluster).is_none());
    let digests: Vec<_> = steps.iter().map(ObjectStep::digest).collect();
    (!digests.is_empty()).then_some((Remediation::Change { steps }, digests))
}

/// Returns that part as an action on each user of the objects, except those that the action names.
fn effects_on_others<'a>(state: &'a State, entry: &Entry) -> Vec<(Action, &'a ServiceFacts)> {
    let action = entry.view.work.action();
    let book = state.clusters.get(entry.cluster());
    let facts = book.and_then(|book| book.facts.as_ref());
    let (Some((remediation, digests)), Some(facts)) = (shared_part(action), facts) else {
        return Vec::new();
    };
    let mut named: Vec<_> = change::written_workloads(action).collect();
    named.push(action.service.clone());
    facts
        .services
        .iter()
        .filter(|(id, _)| id.namespace == action.service.namespace && !named.contains(id))
        .filter(|(_, known)| {
            let mut used = known.shared_reverts.iter().chain(&known.restores);
            used.any(|digest| digests.contains(digest))
                || known.shared_reverts.len() >= SHARED_REVERTS_MAX
        })
        .map(|(id, known)| {
            let effect = Action {
                service: id.clone(),
                remediation: remediation.clone(),
            };
            (effect, known)
        })
        .collect()
}

fn because_of(state: &State, effect: &Action, rule: LimitRule, why: Message) -> Violation {
    let why = state.wording().also_changes_guarded(&effect.service, why);
    Violation::new(rule, None, why)
}

/// Returns the first safeguard of another workload that forbids the revert.
pub(crate) fn violation(state: &State, entry: &Entry) -> Option<Violation> {
    let (agent, wording) = (entry.agent(), state.wording());
    let effects = effects_on_others(state, entry);
    effects.iter().find_map(|(effect, known)| {
        let (rule, why) = if known.protected {
            (LimitRule::Protected, wording.not_managed(&effect.service))
        } else if let Some(freeze) = history_limits::freeze_violation(state, agent, effect) {
            (freeze.rule, freeze.message())
        } else if phase::lowest_cap(state, agent, effect) == Phase::Observe {
            let why = wording.capped_for_other(Phase::Observe);
            (LimitRule::NotAllowed, why)
        } else {
            return None;
        };
        Some(because_of(state, effect, rule, why))
    })
}

/// Returns the first safeguard of another workload that asks for a person.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let (agent, wording) = (entry.agent(), state.wording());
    let effects = effects_on_others(state, entry);
    effects.iter().find_map(|(effect, known)| {
        let why = if let Some(why) = known.guard.approval_reason() {
            why
        } else if let Some(held) = hold::violation(state, agent, &effect.service) {
            held.message()
        } else if phase::lowest_cap(state, agent, effect) < Phase::Autonomous {
            wording.capped_for_other(Phase::Assist)
        } else if state.settings.rules.contains_key(&agent) {
            wording.rules_not_asked_for_other()
        } else {
            return None;
        };
        Some(because_of(state, effect, LimitRule::NeedsPerson, why))
    })
}

/// Names the other workloads to the approver. This alone asks for no approval.
pub(crate) fn note_for_approver(state: &State, entry: &Entry) -> Option<Violation> {
    let effects = effects_on_others(state, entry);
    let named = effects.iter().take(NAMES_MAX);
    let mut names = Vec::from_iter(named.map(|(effect, _)| effect.service.name.clone()));
    if effects.len() > NAMES_MAX {
        names.push(format!("+{}", effects.len() - NAMES_MAX));
    }
    (!names.is_empty()).then(|| {
        let why = state.wording().also_changes(names.join(", "));
        Violation::new(LimitRule::NeedsPerson, None, why)
    })
}
