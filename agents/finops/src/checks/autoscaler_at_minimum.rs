//! An autoscaler that never adds a pod suggests that its minimum is more than the load needs.

use crate::pod_size;
use crate::price::Prices;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_core::owner_reference::Owner;
use picket_core::time::DAY_MS;
use picket_inventory::fields::{array_at, str_at, timestamp_at, u32_at};
use picket_inventory::{ClusterObjects, Kind, Object};

/// Two weeks hold two weekly peaks.
const UNCHANGED_DAYS_MIN: i64 = 14;
/// So many pods are there for availability, whatever the load.
const AVAILABLE_PODS: u32 = 2;

pub const CHECK: Check = Check {
    name: "autoscaler-at-minimum",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![Kind::HorizontalPodAutoscaler],
    run: |inputs| {
        let autoscalers = inputs.objects.of_kind(Kind::HorizontalPodAutoscaler);
        autoscalers.filter_map(|one| judge(inputs, one)).collect()
    },
};

pub fn minimum(autoscaler: &Object) -> u32 {
    u32_at(&autoscaler.fields, "/spec/minReplicas").unwrap_or(1)
}

pub fn target_of<'a>(objects: &'a ClusterObjects, autoscaler: &Object) -> Option<&'a Object> {
    let target = &autoscaler.fields["spec"]["scaleTargetRef"];
    let kind = Kind::from_name(str_at(target, "/kind")?)?;
    objects.get(kind, &autoscaler.namespace, str_at(target, "/name")?)
}

fn judge(inputs: &CheckInputs<'_>, autoscaler: &Object) -> Option<Found> {
    let (fields, minimum) = (&autoscaler.fields, minimum(autoscaler));
    let since = timestamp_at(fields, "/status/lastScaleTime")
        .or_else(|| timestamp_at(fields, "/metadata/creationTimestamp"))?;
    // An autoscaler without metrics stays where it is, whatever the load.
    let has_metrics = array_at(fields, "/status/conditions")
        .iter()
        .any(|one| one["type"] == "ScalingActive" && one["status"] == "True");
    if !has_metrics
        || minimum <= AVAILABLE_PODS
        || u32_at(fields, "/spec/maxReplicas")? <= minimum
        || u32_at(fields, "/status/currentReplicas")? != minimum
        || inputs.now.since_ms(since) < UNCHANGED_DAYS_MIN * DAY_MS
    {
        return None;
    }
    let workload = target_of(inputs.objects, autoscaler)?;
    let summary = format!(
        "autoscaler {} has stayed at its minimum of {minimum} pods since {:.10}",
        autoscaler.name,
        since.to_rfc3339()
    );
    let field = Owner::read(fields).map(|owner| owner.field_for_bound("minReplicas"));
    let field = field.as_deref().unwrap_or("minReplicas");
    let fix =
        format!("Lower {field}, unless the pods are there for availability or for sudden load");
    let mut found = Found::new(workload.subject(), FindingSeverity::Low, summary).with_fix(fix);
    let assumption = "the estimate is for one pod fewer";
    found.evidence.push(assumption.to_owned());
    let (cores, bytes) = pod_size::reserved(inputs.objects.template_of(workload));
    let prices = Prices::of(inputs.supplied);
    prices.monthly(cores, bytes).add_to(&mut found);
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::time::Timestamp;
    use serde_json::json;

    #[test]
    fn needs_two_weeks_at_a_high_minimum_with_working_metrics() {
        let now = Timestamp::parse("2026-03-20T00:00:00Z").unwrap();
        for (minimum, current, day, active, saving) in [
            (4, 4, 1, "True", Some(16.0)),
            (4, 5, 1, "True", None),
            (4, 4, 7, "True", None),
            (4, 4, 1, "False", None),
            (2, 2, 1, "True", None),
            (9, 9, 1, "True", None),
        ] {
            let metadata = json!({"namespace": "shop", "name": "web"});
            let objects = ClusterObjects::of_manifests(&[
                json!({"kind": "Deployment", "metadata": metadata,
                    "spec": {"template": {"spec": {"containers": [{"resources": {"requests": {"cpu": 1}}}]}}}}),
                json!({"kind": "HorizontalPodAutoscaler", "metadata": metadata,
                    "spec": {"minReplicas": minimum, "maxReplicas": 9, "scaleTargetRef": {"kind": "Deployment", "name": "web"}},
                    "status": {"currentReplicas": current, "lastScaleTime": format!("2026-03-0{day}T00:00:00Z"),
                        "conditions": [{"type": "ScalingActive", "status": active}]}}),
            ]);
            let found = (CHECK.run)(&CheckInputs::new(None, &objects, now));
            assert_eq!(
                found.first().map(|one| one.monthly_saving_usd),
                saving.map(Some),
                "{minimum} {current} {day} {active}"
            );
        }
    }
}
