//! Collects the problems of a cluster and reports each cause only once.

use super::change::add_changes;
use super::pod::PodContext;
use super::relations::Relations;
use super::service::{self, IndirectSymptom};
use super::startup;
use super::startup::StartingPods;
use super::warnings::WarningEvents;
use super::{Impact, Problem, ProblemReason, job, node, pluralise, volume, workload};
use super::{budget, drain, finalizer, port, route, selector, webhook};
use crate::checks::suspected_settings;
use picket_core::time::Timestamp;
use picket_inventory::Inventory;
use picket_inventory::{Kind, Object, ProblemSubject};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of workloads that the problem of a node lists.
const LISTED_WORKLOADS_MAX: usize = 5;

/// Returns the problems, in no particular order.
pub fn find_all_problems(inventory: &Inventory, now: Timestamp) -> Vec<Problem> {
    let warnings = WarningEvents::from_inventory(inventory, now);
    let starting = StartingPods::from_inventory(inventory, now);
    let (mut without_ready_pod, mut awaited_claims) = (BTreeSet::new(), BTreeSet::new());
    let mut of_workloads: BTreeMap<ProblemSubject, Problem> = BTreeMap::new();
    let relations = Relations::new(inventory, now);
    for (subject, group) in &relations.workloads {
        if relations.deleted_namespaces.contains(&subject.namespace) {
            continue;
        }
        let runs_to_its_end = [Kind::Job, Kind::CronJob]
            .iter()
            .any(|kind| kind.as_str() == subject.kind);
        let problem = if runs_to_its_end {
            job::find_job_problem
        } else {
            workload::find_workload_problem
        };
        let context = PodContext {
            inventory,
            warnings: &warnings,
            starting: &starting,
            namespace: &subject.namespace,
            usual_start_ms: startup::usual_start_ms(group.pods.iter().copied()),
            has_enough_pods: group
                .controller
                .is_some_and(|controller| controller.available.holds == Some(true)),
            now,
        };
        if group.live_pods().next().is_some() && group.ready_pod_count() == 0 {
            without_ready_pod.insert(subject.clone());
        }
        if let Some(mut found) = problem(subject, group, &context) {
            if found.reason == ProblemReason::UnboundVolume {
                let claims = group.pods.iter().flat_map(|pod| &pod.claims);
                awaited_claims.extend(claims.map(|name| (subject.namespace.clone(), name.clone())));
            }
            let object = relations.object(subject).map(|object| Object {
                fields: inventory.history.whole(object).clone(),
                ..object.clone()
            });
            found
                .evidence
                .extend(object.iter().flat_map(suspected_settings));
            of_workloads.insert(subject.clone(), found);
        }
    }
    // An autoscaler has no metrics until a pod is ready.
    let autoscalers = service::find_autoscaler_symptoms(&relations)
        .into_iter()
        .filter(|symptom| !symptom.of.iter().any(|of| without_ready_pod.contains(of)));
    let symptoms = (service::find_services_without_endpoints(&relations).into_iter())
        .chain(selector::find_deleted_services(&relations))
        .chain(selector::find_foreign_pods(&relations))
        .chain(port::find_missing_ports(&relations))
        .chain(route::find_broken_routes(&relations))
        .chain(autoscalers)
        .chain(webhook::find_unanswered_webhooks(&relations))
        .chain(budget::find_blocking_budgets(&relations))
        .chain(finalizer::find_stuck_objects(&relations));
    for symptom in symptoms {
        attach_symptom(symptom, &mut of_workloads);
    }
    for (subject, problem) in &mut of_workloads {
        let group = relations.workloads.get(subject);
        add_changes(
            inventory,
            group.and_then(|group| group.config_sources()),
            problem,
        );
    }
    name_awaited_workloads(inventory, &mut of_workloads);
    let mut of_nodes: Vec<Problem> = node::find_node_problems(inventory, now).collect();
    for drain in drain::blame_drains(&relations, &mut of_workloads) {
        add_drain(drain, &mut of_nodes);
    }
    let mut problems: Vec<Problem> = of_nodes
        .into_iter()
        .map(|node| merge_affected_workloads(node, &mut of_workloads))
        .collect();
    problems.extend(
        volume::find_volume_claim_problems(inventory, &warnings)
            .filter(|claim| !awaited_claims.contains(&claim.workload.key())),
    );
    problems.extend(of_workloads.into_values());
    problems
}

/// Points from a pod that waits in an init container to a workload that its settings name, and that
/// is down for a reason of its own. Another namespace's problems may be hidden from its team.
fn name_awaited_workloads(inventory: &Inventory, problems: &mut BTreeMap<ProblemSubject, Problem>) {
    let waiting = problems
        .values()
        .filter(|problem| problem.reason == ProblemReason::Initializing);
    let pairs = waiting.filter_map(|problem| {
        let callees = inventory.hinted_callees(&problem.workload).iter();
        let awaited = callees
            .filter_map(|callee| problems.get(callee))
            .find(|other| {
                other.impact == Impact::Down
                    && other.reason != ProblemReason::Initializing
                    && other.workload.namespace == problem.workload.namespace
            })?;
        Some((
            problem.workload.clone(),
            awaited.workload.clone(),
            awaited.reason,
        ))
    });
    for (waiting, awaited, reason) in Vec::from_iter(pairs) {
        let Some(problem) = problems.get_mut(&waiting) else {
            continue;
        };
        let name = format!("{} {}", awaited.kind, awaited.name);
        let fact = format!("Its settings name {name}, which is down ({reason})");
        problem.evidence.insert(0, fact);
        problem.edit_advice(|next| {
            next.step = format!("Repair {name} first. To see whether it waits for that");
        });
    }
}

/// Adds a symptom as evidence to the problem that explains it. If there is none, or the symptom is
/// worse, it becomes a problem itself.
fn attach_symptom(symptom: IndirectSymptom, problems: &mut BTreeMap<ProblemSubject, Problem>) {
    if let Some(alone) = &symptom.alone
        && let Some(known) = problems.get_mut(&alone.workload)
    {
        let mut lesser = alone.clone();
        // Whoever repairs the pods must still hear that no request will reach them.
        let outlasts_pods = alone.impact == Impact::Down
            && ProblemReason::OF_ROUTES.contains(&alone.reason)
            && known.reason.symptom().is_some();
        if lesser.impact < known.impact || outlasts_pods {
            std::mem::swap(known, &mut lesser);
        }
        known.affected.append(&mut lesser.affected);
        known.affected.sort();
        known.affected.dedup();
        known.evidence.push(lesser.summary);
        known.evidence.extend(lesser.evidence);
        return;
    }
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

/// A node has one problem. If it is not ready, that comes first, because no uncordon helps then.
fn add_drain(mut drain: Problem, of_nodes: &mut Vec<Problem>) {
    match of_nodes
        .iter_mut()
        .find(|known| known.workload == drain.workload)
    {
        Some(known) => {
            if drain.reason < known.reason {
                std::mem::swap(known, &mut drain);
            }
            known.evidence.push(drain.summary);
        }
        None => of_nodes.push(drain),
    }
}

/// Merges the workloads that only fail because of a node into the problem of that node.
fn merge_affected_workloads(
    mut node: Problem,
    problems: &mut BTreeMap<ProblemSubject, Problem>,
) -> Problem {
    if node.reason == ProblemReason::NodePressure {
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
    // The pods of a failed node are replaced elsewhere. Those of a drain have found no place.
    let drained = affected.iter();
    let drained = drained.filter(|problem| problem.reason == ProblemReason::FailedScheduling);
    node.affected = drained.map(|problem| problem.workload.clone()).collect();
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
