//! What speaks against more replicas.

use super::Objection::{Advice, Veto, Wait};
use super::{Candidate, Facts, Rule, awaits_result, is_catalogued};
use crate::self_healing::reason_to_wait_for_load_to_fall;
use picket_core::error_runbook::Step;
use picket_core::ids::ServiceId;

pub(super) const RULES: &[Rule] = &[
    (Veto, would_load_a_dependency),
    (Veto, would_not_share_the_load),
    (Advice, runbook_advises_against),
    (Wait, load_may_fall),
];

fn would_load_a_dependency(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    // A pod that is short of CPU sees all its calls slow, so those do not overrule a known surge.
    let struggles = |callee: &ServiceId| {
        !scene.troubles(callee).is_empty()
            || (scene.is_stateful(callee) && scene.is_short_of_cpu(callee))
            || (!is_catalogued(candidate) && facts.place.dependency.as_ref() == Some(callee))
    };
    let callee = scene.callees(one).into_iter().find(struggles)?;
    let name = callee.workload_name();
    (!scene.is_down(one)).then(|| format!("they would add to the load on {name}, which struggles"))
}

fn would_not_share_the_load(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    (!is_catalogued(candidate) && facts.scene.is_stateful(&candidate.action.service))
        .then(|| "a new replica would not have its data".to_owned())
}

fn runbook_advises_against(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let service = &candidate.action.service;
    facts
        .advice_against(Step::AddCapacity, service)
        .filter(|_| !is_catalogued(candidate) && !facts.scene.is_stateful(service))
}

/// A known surge needs replicas along its whole path, so its steps do not wait for each other.
fn load_may_fall(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let why = reason_to_wait_for_load_to_fall(facts.wait_inputs(true))
        .or_else(|| awaits_result(facts, candidate));
    why.filter(|_| !is_catalogued(candidate))
}
