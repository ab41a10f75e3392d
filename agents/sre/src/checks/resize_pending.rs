//! A pod whose resize waits keeps its old resources, although its specification shows the new ones.

use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::Kind;
use picket_inventory::fields::str_at;
use std::collections::BTreeMap;

pub const CHECK: Check = Check {
    name: "resize-pending",
    controls: &[],
    kinds: &Kind::WORKLOADS,
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let mut found = BTreeMap::new();
    for pod in inputs.objects.of_kind(Kind::Pod) {
        let (severity, why) = match str_at(&pod.fields, "/status/resizePending") {
            _ if pod.has_ended() => continue,
            None => continue,
            Some("Infeasible") => (FindingSeverity::Medium, "cannot provide them"),
            Some(_) => (FindingSeverity::Low, "has no room for them now"),
        };
        let subject = inputs.objects.workload_of(pod).subject();
        let summary = format!(
            "Pod {} waits for new resources (PodResizePending), because its node {why}",
            pod.name
        );
        let one = Found::new(subject.clone(), severity, summary)
            .with_fix("Resize the pod to less, or change the template so that the pod is replaced");
        found.entry(subject).or_insert(one);
    }
    found.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn reports_only_a_resize_that_waits() {
        let condition = |name: &str| json!({"conditions": [{"type": name, "status": "True", "reason": "Infeasible"}]});
        for (status, count) in [
            (condition("PodResizePending"), 1),
            (condition("PodResizeInProgress"), 0),
            (json!({"resize": "Deferred"}), 1),
            (json!({"resize": "InProgress"}), 0),
        ] {
            let pod = json!({"kind": "Pod", "metadata": {"name": "web"}, "status": status});
            assert_eq!(CHECK.find_in(&[pod]).len(), count);
        }
    }
}
