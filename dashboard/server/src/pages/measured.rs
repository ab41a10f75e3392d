//! Decides whether the absence of findings is a result, or only a lack of data.

use super::clusters::{GAP_MIN_MS, coverage_of, workloads};
use crate::view::View;
use picket_core::access::Target;
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::parts::Part;
use picket_store::PageQuery;

const NAMES_MAX: usize = 3;

/// Returns the selected cluster or else all, without those where the caller's team has no workload.
pub fn clusters_of_caller<'a>(view: &'a View, selected: &str) -> Vec<&'a ClusterName> {
    let mut names = Vec::from_iter(view.clusters());
    names.retain(|name| {
        (selected.is_empty() || name.as_str() == selected)
            && (view.access.sees(&Target::cluster(name)) || !workloads(view, name).is_empty())
    });
    names
}

/// The bus keeps the findings of an agent that has stopped.
pub fn is_running(view: &View, kind: AgentKind) -> bool {
    let (agent, mut parts) = (Part::Agent { kind }, view.polled.parts.iter());
    !parts.any(|one| one.part == agent && one.standing.is_unhealthy())
}

/// A check has a result as soon as one workload has data, and that may be another team's.
fn lacks_usage(view: &View, cluster: &ClusterName, namespace: &str) -> bool {
    let mut own = workloads(view, cluster);
    own.retain(|one| namespace.is_empty() || one.service.namespace == namespace);
    !own.is_empty() && own.iter().all(|one| !coverage_of(view, &one.service).usage)
}

/// Returns why the agent may have missed findings. An empty namespace stands for all.
pub fn gap(
    view: &View,
    cluster: &ClusterName,
    namespace: &str,
    kind: AgentKind,
) -> Option<&'static str> {
    let silence_ms = view.status().and_then(|status| status.silence_ms(cluster));
    let has_results = (view.inventory.checks.values())
        .any(|one| one.cluster == *cluster && one.agent == kind && one.unknown.is_empty());
    if !view.access.sees_agent(kind) {
        Some("your role does not cover every agent")
    } else if view.polled.coordinator.is_old || silence_ms.is_none_or(|ms| ms >= GAP_MIN_MS) {
        Some("the cluster's present state is unknown")
    } else if !is_running(view, kind) {
        Some("an agent is not working")
    } else if kind == AgentKind::FinOps && lacks_usage(view, cluster, namespace) {
        Some("Picket has no metrics of memory and CPU use")
    } else {
        (!has_results).then_some("some checks have no result")
    }
}

/// Says where these agents may have missed findings, and why; empty if they checked everything.
pub fn describe_gaps(view: &View, filters: &PageQuery, agents: &[AgentKind]) -> String {
    let clusters = clusters_of_caller(view, &filters.cluster);
    if clusters.is_empty() {
        return "Not measured: Picket sees no workload here.".to_owned();
    }
    let gaps = clusters.into_iter().filter_map(|cluster| {
        let why = agents
            .iter()
            .find_map(|kind| gap(view, cluster, &filters.namespace, *kind))?;
        Some(format!("Not measured in {cluster}: {why}."))
    });
    let mut sentences: Vec<String> = gaps.collect();
    let count = sentences.len();
    if count > NAMES_MAX {
        sentences.truncate(NAMES_MAX);
        sentences.push(format!("In all, {count} clusters are not measured."));
    }
    sentences.join(" ")
}
