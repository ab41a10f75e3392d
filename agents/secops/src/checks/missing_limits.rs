//! Without limits, one hijacked container can use up its node.

use super::in_each_container;
use crate::edits::Edits;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_core::quantity::parse_json_field;
use picket_inventory::fields::array_at;
use picket_inventory::{ClusterObjects, ContainerRole, Kind, Object};
use serde_json::Value;

pub const CHECK: Check = Check {
    name: "missing-limits",
    controls: &["C-0009", "C-0270", "C-0271"],
    kinds: picket_agent_runtime::workloads_and![Kind::LimitRange],
    run,
};

/// The resource, its control, and the unit of its limit in a patch, with that unit's size.
const RESOURCES: [(&str, &str, &str, f64); 2] = [
    ("cpu", "C-0270", "m", 0.001),
    ("memory", "C-0271", "Mi", 1_048_576.0),
];
/// The least limit in a patch, so that a tiny or missing request does not starve the container.
const SUGGESTED_UNITS_MIN: f64 = 1000.0;

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let pods = inputs.objects.newest_pods();
    in_each_container(inputs, |workload, container| {
        let pod = pods.get(&workload.subject());
        let admitted = pod.and_then(|pod| pod.containers().find(|c| c.name == container.name));
        let mut edits = Edits::of_container(workload, container);
        let (mut missing, mut controls) = (Vec::new(), vec!["C-0009"]);
        for (resource, control, unit, size) in RESOURCES {
            let has_limit = |spec: &Value| is_set(&spec["resources"]["limits"][resource]);
            if has_limit(container.fields)
                || has_limit(workload.pod_spec())
                || admitted.is_some_and(|one| has_limit(one.fields))
                || gets_default(inputs.objects, workload, resource)
            {
                continue;
            }
            let request = parse_json_field(&container.fields["resources"]["requests"][resource]);
            let heap = container.fields["heap"]
                .as_f64()
                .filter(|_| resource == "memory");
            // A heap of unknown size may not fit, and the pod's own requests must cover the limits.
            let has_own_size = !workload.pod_spec()["resources"].is_null();
            edits.withhold_if(container.fields["heap"].is_string() || has_own_size);
            let units = (2.0 * request.unwrap_or(0.0).max(heap.unwrap_or(0.0)) / size)
                .round()
                .max(SUGGESTED_UNITS_MIN);
            edits.set(
                &format!("/resources/limits/{resource}"),
                format!("{units}{unit}"),
            );
            missing.push(resource.replace("cpu", "CPU"));
            controls.push(control);
        }
        // Their bounds may refuse a guessed limit.
        let has = |kind| {
            inputs
                .objects
                .in_namespace(kind, &workload.namespace)
                .next()
                .is_some()
        };
        edits.withhold_if(has(Kind::LimitRange) || has(Kind::ResourceQuota));
        // Kubernetes allows no resources for ephemeral containers.
        (!missing.is_empty() && container.role != ContainerRole::Ephemeral).then(|| {
            let summary = format!("{container} has no limit for {}", missing.join(" and "));
            let fix = "Set resources.limits above the container's peak; the values in the patch are not measured";
            let found = Found::new(workload.subject(), FindingSeverity::Low, summary);
            edits.add_to(found.with_fix(fix).with_controls(controls))
        })
    })
}

/// A limit of zero means none.
fn is_set(amount: &Value) -> bool {
    !amount.is_null() && parse_json_field(amount) != Some(0.0)
}

fn gets_default(objects: &ClusterObjects, workload: &Object, resource: &str) -> bool {
    // A pod that exists has already got its defaults.
    let exists = workload.kind == Kind::Pod && workload.fields["status"]["phase"].is_string();
    let ranges = objects.in_namespace(Kind::LimitRange, &workload.namespace);
    let mut limits = ranges.flat_map(|range| array_at(&range.fields, "/spec/limits"));
    !exists
        && limits.any(|limit| {
            limit["type"] == "Container"
                && (is_set(&limit["default"][resource]) || is_set(&limit["max"][resource]))
        })
}
