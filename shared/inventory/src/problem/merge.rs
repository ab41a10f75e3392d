//! Collects the problems of a cluster and reports each cause only once.

use super::service::{self, IndirectSymptom};
use super::warnings::WarningEvents;
use super::{Problem, ProblemReason, certificate, job, node, pluralise, volume, workload};
use crate::change::config_map_changes_before;
use crate::inventory::Inventory;
use crate::{Kind, ProblemSubject};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Maximum number of workloads that the problem of a node lists.
const LISTED_WORKLOADS_MAX: usize = 5;

/// Returns all problems, worst first.
pub fn find_all_problems(inventory: &Inventory, now: Timestamp) -> Vec<Problem> {
    let warnings = WarningEvents::from_inventory(inventory, now);
    let mut of_workloads: BTreeMap<ProblemSubject, Problem> = BTreeMap::new();
    for (subject, group) in inventory.objects_by_workload() {
        let runs_to_its_end = [Kind::Job, Kind::CronJob]
            .iter()
            .any(|kind| kind.as_str() == subject.kind);
        let problem = if runs_to_its_end {
            job::find_job_problem
        } else {
            workload::find_workload_problem
        };
        if let Some(mut found) = problem(&subject, &group, inventory, &warnings, now) {
            let changes = group.config_sources().map(|config| {
                config_map_changes_before(inventory, &subject.namespace, config, found.since)
            });
            found.evidence.extend(
                changes
                    .into_iter()
                    .flatten()
                    .map(|change| workload::capitalise_first_letter(&change)),
            );
            of_workloads.insert(subject, found);
        }
    }
    for symptom in service::find_services_without_endpoints(inventory, now)
        .into_iter()
        .chain(service::find_autoscaler_symptoms(inventory, now))
    {
        attach_symptom(symptom, &mut of_workloads);
    }
    let mut problems: Vec<Problem> = node::find_node_problems(inventory)
        .map(|node| merge_affected_workloads(node, &mut of_workloads))
        .collect();
    let waits_for_volume = |namespace: &str| {
        let mut found = of_workloads
            .values()
            .filter(|problem| problem.workload.namespace == namespace);
        found.any(|problem| problem.reason == ProblemReason::UnboundVolume)
    };
    problems.extend(
        volume::find_volume_claim_problems(inventory, &warnings)
            .filter(|claim| !waits_for_volume(&claim.workload.namespace)),
    );
    problems.extend(certificate::find_certificate_problems(inventory, now));
    problems.extend(of_workloads.into_values());
    problems
        .sort_by(|a, b| (a.impact, a.since, &a.workload).cmp(&(b.impact, b.since, &b.workload)));
    problems
}

/// Adds a symptom as evidence to the problem that explains it. If there is none, the symptom
/// becomes a problem itself.
fn attach_symptom(symptom: IndirectSymptom, problems: &mut BTreeMap<ProblemSubject, Problem>) {
    let mut is_explained = false;
    for workload in &symptom.of {
        if let Some(problem) = problems.get_mut(workload) {
            problem.evidence.push(symptom.evidence.clone());
            is_explained = true;
        }
    }
    if let Some(alone) = symptom.alone.filter(|_| !is_explained) {
        problems.insert(alone.workload.clone(), alone);
    }
}

/// Merges the workloads that only fail because of a node into the problem of that node.
fn merge_affected_workloads(
    mut node: Problem,
    problems: &mut BTreeMap<ProblemSubject, Problem>,
) -> Problem {
    if node.reason != ProblemReason::NodeNotReady {
        return node;
    }
    let comes_from_it = |problem: &Problem| problem.node.as_ref() == Some(&node.workload.name);
    let affected: Vec<Problem> = problems
        .extract_if(.., |_, problem| comes_from_it(problem))
        .map(|(_, problem)| problem)
        .collect();
    node.impact = affected
        .iter()
        .map(|problem| problem.impact)
        .chain([node.impact])
        .min()
        .unwrap_or(node.impact);
    let named: Vec<_> = affected
        .iter()
        .take(LISTED_WORKLOADS_MAX)
        .map(|problem| problem.workload.to_string())
        .collect();
    if !named.is_empty() {
        let more = affected.len() - named.len();
        let more = if more > 0 {
            format!(" and {more} more")
        } else {
            String::new()
        };
        node.evidence.push(format!(
            "This affects {}: {}{more}",
            pluralise(affected.len(), "workload"),
            named.join(", ")
        ));
    }
    node
}
