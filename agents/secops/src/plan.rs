//! Computes the agent's remedies that depend on the cluster's objects.

use crate::hardening::{SPARE_PRIVILEGES, changes_for};
use picket_agent_runtime::{Plan, PlanInputs, Planner};
use picket_core::action::Remediation;
use picket_inventory::Kind;

pub const PLANNER: Planner = Planner {
    kinds: &[
        Kind::Deployment,
        Kind::ReplicaSet,
        Kind::Pod,
        Kind::Service,
        Kind::NetworkPolicy,
        Kind::ApiService,
    ],
    run: |inputs| crate::containment::plan(inputs).or_else(|| plan_hardening(inputs)),
};

fn plan_hardening(inputs: &PlanInputs<'_>) -> Option<Plan> {
    let service = inputs.service;
    let symptoms = inputs.incident.symptoms_of(service);
    if !symptoms.contains(&SPARE_PRIVILEGES) {
        return None;
    }
    let kind = service
        .kind()
        .map_or(Some(Kind::Deployment), Kind::from_name)?;
    let objects = inputs.cluster.objects;
    let workload = objects.get(kind, &service.namespace, service.workload_name())?;
    let changes = changes_for(workload, &inputs.cluster);
    let note = "This needs approval: Picket cannot tell whether the image needs one of these \
                privileges. If the new pods crash, it undoes the change.";
    (!changes.is_empty()).then(|| Plan {
        note: note.to_owned(),
        ..Plan::new(Ok(Remediation::Harden { changes }))
    })
}
