//! A volume is paid for whether or not a pod uses it.

use crate::price::Monthly;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_core::quantity::parse_json_field;
use picket_inventory::fields::{array_at, str_at, u32_at};
use picket_inventory::{ClusterObjects, Kind, Object};
use std::collections::HashSet;

pub const CHECK: Check = Check {
    name: "unmounted-claim",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![Kind::PersistentVolumeClaim],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let objects = inputs.objects;
    // A template counts too, because a CronJob has no pod between its runs.
    let templates = objects.workloads().filter(|one| one.kind != Kind::Job);
    let pods = objects.of_kind(Kind::Pod).filter(|pod| !pod.has_ended());
    let mut mounted = HashSet::new();
    for user in templates.chain(pods) {
        for volume in array_at(user.pod_spec(), "/volumes") {
            let claim = str_at(volume, "/persistentVolumeClaim/claimName");
            mounted.extend(claim.map(|claim| (user.namespace.as_str(), claim)));
        }
    }
    let mut found = Vec::new();
    for claim in objects.of_kind(Kind::PersistentVolumeClaim) {
        // A pod owns the claims of its ephemeral volumes.
        let mut owners = array_at(&claim.fields, "/metadata/ownerReferences").iter();
        if claim.fields["status"]["phase"] != "Bound"
            || claim.has_ended()
            || mounted.contains(&(claim.namespace.as_str(), claim.name.as_str()))
            || owners.any(|owner| owner["kind"] == "Pod")
        {
            continue;
        }
        let set = stateful_set_of(objects, claim);
        if set.is_none_or(|(set, ordinal)| ordinal >= replicas(set)) {
            found.push(describe(claim, set.map(|(set, _)| set)));
        }
    }
    found
}

fn replicas(set: &Object) -> u32 {
    u32_at(&set.fields, "/spec/replicas").unwrap_or(1)
}

/// Returns the StatefulSet and the ordinal of a claim named `TEMPLATE-SET-ORDINAL`.
fn stateful_set_of<'a>(
    objects: &'a ClusterObjects,
    claim: &'a Object,
) -> Option<(&'a Object, u32)> {
    let (stem, ordinal) = claim.name.rsplit_once('-')?;
    let ordinal = ordinal.parse().ok()?;
    let mut sets = objects.in_namespace(Kind::StatefulSet, &claim.namespace);
    let set = sets.find(|set| {
        let templates = array_at(&set.fields, "/spec/volumeClaimTemplates").iter();
        let mut names = templates.filter_map(|template| str_at(template, "/metadata/name"));
        names.any(|name| format!("{name}-{}", set.name) == stem)
    })?;
    Some((set, ordinal))
}

pub fn capacity_bytes(claim: &Object) -> f64 {
    parse_json_field(&claim.fields["status"]["capacity"]["storage"]).unwrap_or(0.0)
}

fn describe(claim: &Object, set: Option<&Object>) -> Found {
    let size = str_at(&claim.fields, "/status/capacity/storage");
    let size = size.map(|size| format!(" of {size}")).unwrap_or_default();
    let summary = format!("no pod mounts this volume{size}");
    let fix = "If no workflow, ScaledJob or stopped virtual machine needs the data, take a snapshot \
               and delete the claim; with the reclaim policy Retain, delete its volume too";
    let mut found = Found::new(claim.subject(), FindingSeverity::Low, summary).with_fix(fix);
    found.evidence.extend(set.map(|set| {
        format!(
            "StatefulSet {} would mount it again if it grew beyond {} replicas",
            set.name,
            replicas(set)
        )
    }));
    Monthly::volume(capacity_bytes(claim)).add_to(&mut found);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn finds_only_bound_claims_that_nothing_will_mount() {
        let named = |name: &str| json!({"namespace": "shop", "name": name});
        let claim = |name: &str, phase: &str| {
            json!({"kind": "PersistentVolumeClaim", "metadata": named(name),
                "status": {"phase": phase, "capacity": {"storage": "100Gi"}}})
        };
        let mounts =
            |name: &str| json!({"volumes": [{"persistentVolumeClaim": {"claimName": name}}]});
        let pod = |name: &str, phase: &str| json!({"kind": "Pod", "metadata": named(name), "spec": mounts(name), "status": {"phase": phase}});
        let bound = ["used", "finished", "nightly", "data-db-0", "data-db-1"];
        let mut objects: Vec<Value> = bound.map(|name| claim(name, "Bound")).into();
        objects.extend([
            claim("waiting", "Pending"),
            pod("used", "Running"),
            pod("finished", "Succeeded"),
            json!({"kind": "CronJob", "metadata": named("backup"),
                "spec": {"jobTemplate": {"spec": {"template": {"spec": mounts("nightly")}}}}}),
            json!({"kind": "StatefulSet", "metadata": named("db"),
                "spec": {"replicas": 1, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]}}),
        ]);
        let found = CHECK.find_in(&objects);
        let names: Vec<_> = found.iter().map(|one| one.subject.name.as_str()).collect();
        assert_eq!(names, ["data-db-1", "finished"]);
        assert!(found[0].evidence[0].contains("StatefulSet db"));
        assert_eq!(found[1].monthly_saving_usd, Some(8.0));
    }
}
