//! A Deployment of tier 1 has too few replicas.

use crate::{FEW_REPLICAS, REPLICAS_MIN};
use picket_agent_runtime::{Check, CheckInputs, Found, FoundSymptom};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::u32_at;
use picket_inventory::{Kind, Object};

pub const CHECK: Check = Check {
    name: "few-replicas",
    controls: &[],
    kinds: &[Kind::Deployment],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let deployments = inputs.objects.of_kind(Kind::Deployment);
    deployments.filter_map(find).collect()
}

fn find(deployment: &Object) -> Option<Found> {
    let is_important = deployment.fields["metadata"]["labels"]["picket.dev/tier"] == "1";
    let replicas = u32_at(&deployment.fields, "/spec/replicas").unwrap_or(1);
    // Zero replicas mean that a user switched the workload off.
    if !is_important || !(1..REPLICAS_MIN).contains(&replicas) {
        return None;
    }
    let summary = format!("It has {replicas} of the {REPLICAS_MIN} replicas that tier 1 needs");
    let symptom = FoundSymptom::new(FEW_REPLICAS, f64::from(replicas));
    let found = Found::new(deployment.subject(), FindingSeverity::Medium, summary)
        .with_fix(format!("Set spec.replicas to {REPLICAS_MIN}"))
        .with_symptom(deployment.subject(), symptom);
    Some(found)
}
