//! Finds the transitive callers and callees of a service.

use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;
use picket_core::severity::has_impact;
use std::collections::BTreeSet;

/// Returns every service that calls this one, directly or indirectly, according to
/// the graph and the incident.
#[must_use]
pub fn callers_of(
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> BTreeSet<ServiceId> {
    let mut found: BTreeSet<_> = context.graph.dependants(service).into_keys().collect();
    found.extend(reachable_from(service, incident, context, false));
    found
}

/// Returns every service that this one calls, directly or indirectly.
#[must_use]
pub fn callees_of(
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> BTreeSet<ServiceId> {
    let mut found: BTreeSet<_> = context.graph.dependencies(service).into_keys().collect();
    found.extend(reachable_from(service, incident, context, true));
    found
}

/// Returns true if a workload is in the incident only because it fails together with the root.
/// Nothing shows whom it calls, so it is taken for a caller of the root.
pub(crate) fn follows_root(
    one: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> bool {
    let clues = context.readings.get(one).and_then(|r| r.clues.as_ref());
    *one != incident.service
        && clues.is_some_and(|clues| clues.callees_unknown)
        && incident
            .anomalies
            .iter()
            .any(|a| a.service == *one && has_impact(a.symptom))
}

fn reachable_from(
    start: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
    down: bool,
) -> BTreeSet<ServiceId> {
    let followers = incident.services.iter();
    let presumed = followers.filter(|one| follows_root(one, incident, context));
    let pointed = incident
        .anomalies
        .iter()
        .filter_map(|a| a.peer.as_ref().map(|peer| (&a.service, peer)));
    let calls: Vec<_> = incident
        .subgraph
        .iter()
        .map(|(a, b)| (a, b))
        .chain(pointed)
        .chain(presumed.map(|one| (one, &incident.service)))
        .collect();
    let (mut found, mut todo) = (BTreeSet::new(), vec![start]);
    while let Some(here) = todo.pop() {
        for (caller, callee) in &calls {
            let (from, to) = if down {
                (caller, callee)
            } else {
                (callee, caller)
            };
            if *from == here && *to != start && found.insert((*to).clone()) {
                todo.push(to);
            }
        }
    }
    found
}
