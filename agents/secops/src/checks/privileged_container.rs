//! A privileged container has all devices and capabilities of its node.

use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::{ContainerRole, ContainerSpec, Kind, Object};
use std::collections::BTreeSet;

pub const CHECK: Check = Check {
    name: "privileged-container",
    controls: &["C-0057"],
    kinds: &Kind::WORKLOADS,
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let objects = inputs.objects;
    let mut found = Vec::new();
    for workload in objects.workloads() {
        let containers = workload.containers().filter(is_privileged);
        found.extend(containers.map(|container| describe(workload, container)));
    }
    // Webhooks and `kubectl debug` add containers that are in no template.
    let mut seen = BTreeSet::new();
    for pod in objects.of_kind(Kind::Pod).filter(|pod| !pod.has_ended()) {
        for container in pod.containers().filter(is_privileged) {
            let workload = objects.template_of(objects.workload_of(pod));
            let is_added = workload.containers().all(|own| own.name != container.name);
            if is_added && seen.insert((workload.subject(), container.name)) {
                let mut added = describe(workload, container);
                let evidence = format!("It is in pod {}, but not in the template", pod.name);
                added.evidence.push(evidence);
                found.push(added);
            }
        }
    }
    found
}

fn is_privileged(container: &ContainerSpec<'_>) -> bool {
    let privileged = &container.fields["securityContext"]["privileged"];
    // Templates often quote the value.
    privileged == true || privileged == "true"
}

fn describe(workload: &Object, container: ContainerSpec<'_>) -> Found {
    let summary = format!("{container} is privileged, so an attacker in it can control its node");
    let fix = if container.role == ContainerRole::Ephemeral {
        "Delete the pod when the debugging is over; an ephemeral container cannot be removed"
    } else {
        "Remove securityContext.privileged, and add only the capabilities that the container needs"
    };
    Found::new(workload.subject(), FindingSeverity::High, summary)
        .in_container(container.name)
        .with_fix(fix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn container(name: &str, privileged: bool) -> Value {
        json!({"name": name, "securityContext": {"privileged": privileged}})
    }

    fn object(kind: &str, name: &str, owner: Option<(&str, &str)>, spec: &Value) -> Value {
        let owners =
            owner.map(|(kind, name)| json!([{"kind": kind, "name": name, "controller": true}]));
        json!({"kind": kind, "metadata": {"name": name, "ownerReferences": owners}, "spec": spec})
    }

    #[test]
    fn reports_each_container_once_at_its_workload() {
        let pod = json!({"initContainers": [container("setup", true)], "containers": [container("app", false)]});
        let mut debugged = pod.clone();
        debugged["ephemeralContainers"] = json!([container("debug", true)]);
        let template = json!({"template": {"spec": pod}});
        let mut finished = object("Pod", "finished", None, &pod);
        finished["status"] = json!({"phase": "Succeeded"});
        let found = CHECK.find_in(&[
            object("Deployment", "web", None, &template),
            object(
                "ReplicaSet",
                "web-1",
                Some(("Deployment", "web")),
                &template,
            ),
            object("Pod", "web-1-a", Some(("ReplicaSet", "web-1")), &debugged),
            object("Pod", "web-1-b", Some(("ReplicaSet", "web-1")), &debugged),
            object(
                "CronJob",
                "sync",
                None,
                &json!({"jobTemplate": {"spec": template}}),
            ),
            object("Job", "sync-1", Some(("CronJob", "sync")), &template),
            object("Pod", "bare", None, &debugged),
            object("Pod", "kafka-0", Some(("StrimziPodSet", "kafka")), &pod),
            finished,
        ]);
        let named =
            |found: &Found| format!("{} {}", found.subject, found.container.as_ref().unwrap());
        assert_eq!(
            found.iter().map(named).collect::<Vec<_>>(),
            [
                "Deployment/web setup",
                "CronJob/sync setup",
                "Pod/bare setup",
                "Pod/bare debug",
                "Pod/kafka-0 setup",
                "Deployment/web debug",
            ]
        );
    }
}
