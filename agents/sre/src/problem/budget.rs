//! PodDisruptionBudgets that allow no eviction even when all their pods are ready.

use super::ProblemReason;
use super::relations::{Fault, RISK_GRACE_MS, Relations};
use super::service::IndirectSymptom;
use picket_core::change::{ObjectChange, PathStep};
use picket_core::owner_reference::Owner;
use picket_core::workload::NodeDrain;
use picket_inventory::fields::{array_at, selects, string_map_at};
use picket_inventory::{Kind, Object, ProblemSubject, pluralise};
use serde_json::json;
use std::collections::BTreeMap;

pub fn find_blocking_budgets(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let mut drains = relations.inventory.drains_by_workload();
    drains.retain(|_, drain| relations.now.since_ms(drain.since) >= RISK_GRACE_MS);
    let budgets = relations.objects.of_kind(Kind::PodDisruptionBudget);
    budgets
        .filter_map(|budget| symptom(relations, budget, &drains))
        .collect()
}

fn symptom(
    relations: &Relations<'_>,
    budget: &Object,
    drains: &BTreeMap<ProblemSubject, NodeDrain>,
) -> Option<IndirectSymptom> {
    let spec = &budget.fields["spec"];
    let field = ["maxUnavailable", "minAvailable"]
        .into_iter()
        .find(|field| !spec[field].is_null())?;
    let blocks = |total: u64| budget.allows_no_eviction(total);
    // Many charts protect a single replica, and operators close their budgets for a while. Both
    // matter only to a drain.
    let is_owned = !array_at(&budget.fields, "/metadata/ownerReferences").is_empty();
    if !spec["selector"].is_object()
        || !blocks(1)
        || (drains.is_empty() && (is_owned || !blocks(2)))
    {
        return None;
    }
    let wanted = string_map_at(spec, "/selector/matchLabels");
    let selected: Vec<_> = (relations.running_in(&budget.namespace))
        .filter(|(_, labels)| {
            wanted
                .iter()
                .all(|(name, value)| labels.get(name) == Some(value))
        })
        .filter(|(_, labels)| selects(&spec["selector"], &json!(labels)))
        .map(|(workload, _)| workload)
        .collect();
    let total = selected
        .iter()
        .map(|one| u64::from(relations.workloads[*one].desired_pod_count()))
        .sum();
    if total == 0 || !blocks(total) {
        return None;
    }
    let drain = selected.iter().find_map(|workload| drains.get(*workload));
    let is_passing = || {
        let is_meant_for_more = !blocks(u64::from(u32::MAX));
        is_meant_for_more
            && selected
                .iter()
                .any(|one| is_scaled_down(relations, budget, one, &blocks))
    };
    if drain.is_none() && (is_owned || !blocks(2) || is_passing()) {
        return None;
    }
    let effect = drain.map_or_else(
        || "their nodes".to_owned(),
        |drain| format!("the cordoned node {}", drain.node),
    );
    let what = format!(
        "PodDisruptionBudget {} allows no eviction: spec.{field} is {} with {}, so {effect} cannot be drained",
        budget.name,
        spec[field],
        pluralise(total as usize, "pod")
    );
    let place = Owner::read(&budget.fields).map(|owner| format!(", in {owner}"));
    let advice = format!(
        "Allow one pod to be unavailable, or add a replica{}",
        place.unwrap_or_default()
    );
    relations.risk(Fault::new(
        budget.subject(),
        ProblemReason::EvictionBlocked,
        what,
        &advice,
    ))
}

/// Returns true if a workload has few pods only for now: an autoscaler may add enough, or it was
/// scaled after the budget was written.
fn is_scaled_down(
    relations: &Relations<'_>,
    budget: &Object,
    workload: &ProblemSubject,
    blocks: &impl Fn(u64) -> bool,
) -> bool {
    let mut autoscalers = relations.inventory.autoscalers.iter();
    let is_autoscaled = autoscalers.any(|(key, one)| {
        key.0 == workload.namespace && one.target == workload.name && !blocks(one.max.into())
    });
    let last_write = |subject: &ProblemSubject, field: &str| {
        let step = PathStep::Key(field.to_owned());
        let writes =
            |change: &&ObjectChange| change.fields.iter().any(|one| one.path.0.contains(&step));
        relations
            .changes_of(subject)
            .into_iter()
            .find(writes)
            .map(|change| change.at)
    };
    is_autoscaled || last_write(workload, "replicas") > last_write(&budget.subject(), "spec")
}
