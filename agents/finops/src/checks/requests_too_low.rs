//! Finds workloads that have suffered since Picket lowered their requests.

use crate::apply::HARM_AFTER_RIGHTSIZING;
use picket_agent_runtime::{Check, CheckInputs, Found, FoundSymptom};
use picket_core::finding::FindingSeverity;
use picket_core::requests::RequestRecord;
use picket_inventory::ProblemSubject;

pub const CHECK: Check = Check {
    name: "requests-too-low",
    controls: &[],
    kinds: &[],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let harmed = inputs.supplied.get::<Vec<RequestRecord>>();
    harmed.into_iter().flatten().filter_map(find).collect()
}

fn find(record: &RequestRecord) -> Option<Found> {
    let (service, harm) = (&record.service, record.harm.as_ref()?);
    let subject = ProblemSubject {
        namespace: service.namespace.clone(),
        kind: service.kind().unwrap_or("Deployment").to_owned(),
        name: service.workload_name().to_owned(),
    };
    let changes = record.changes.iter();
    let back: Vec<_> = changes.map(|one| one.reversed().to_string()).collect();
    let summary = format!("after Picket lowered its requests, {harm}");
    let found = Found::new(subject.clone(), FindingSeverity::Medium, summary)
        .with_fix(format!("Raise the requests again: {}", back.join(", ")))
        .with_symptom(subject, FoundSymptom::new(HARM_AFTER_RIGHTSIZING, 1.0));
    Some(found)
}
