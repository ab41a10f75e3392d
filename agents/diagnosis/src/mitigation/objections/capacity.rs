//! What speaks against more replicas.

use super::Force::{Advice, Veto};
use super::{Candidate, Facts, Table, is_catalogued};
use picket_core::error_runbook::Step;
use picket_core::ids::ServiceId;
use picket_core::rules;

pub(super) const RULES: Table = &[
    (
        Veto,
        rules![would_load_a_dependency, would_not_share_the_load],
    ),
    (Advice, rules![runbook_advises_against]),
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
