use super::*;
use picket_agent_runtime::Supplied;
use picket_core::finding::Finding;
use picket_core::ids::AgentKind;
use picket_core::time::Timestamp;
use picket_inventory::ClusterObjects;
use serde_json::{Value, json};

pub(super) fn findings(manifests: &[Value], standard: &str) -> Vec<Finding> {
    let standard: Standard = standard.parse().unwrap();
    let objects = ClusterObjects::of_manifests(manifests);
    let mut supplied = Supplied::default();
    supplied.insert(standard);
    let mut inputs = CheckInputs::new(None, &objects, Timestamp::default());
    inputs.supplied = &supplied;
    let checks = standard.checks().iter();
    checks
        .flat_map(|check| check.evaluate(AgentKind::SecOps, &inputs).unwrap())
        .collect()
}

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
    let found = CHECKS[0].find_in(&[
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
    let named = |found: &Found| format!("{} {}", found.subject, found.container.as_ref().unwrap());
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

#[test]
fn a_pod_without_its_template_is_not_blamed_for_unknown_fields() {
    let spec = json!({"containers": [container("app", true)]});
    let orphan = object("Pod", "web-1-a", Some(("ReplicaSet", "web-1")), &spec);
    let found = findings(&[orphan], "restricted");
    assert_eq!(
        Vec::from_iter(found.iter().map(|one| &one.check)),
        [PRIVILEGED]
    );
}

/// The recorded API server is older than these rules.
#[test]
fn a_user_namespace_excuses_root_and_proc_since_v1_35() {
    let context = json!({"runAsUser": 0, "procMount": "Unmasked", "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}});
    let spec =
        json!({"hostUsers": false, "containers": [{"name": "app", "securityContext": context}]});
    for (standard, expected) in [
        ("restricted@v1.34", "unmasked-proc root-user root-allowed"),
        ("restricted@v1.35", "unmasked-proc"),
        ("baseline@v1.34", "unmasked-proc"),
        ("baseline", ""),
    ] {
        let found = findings(&[object("Pod", "a", None, &spec)], standard);
        let checks: Vec<_> = found.into_iter().map(|one| one.check).collect();
        assert_eq!(checks.join(" "), expected, "{standard}");
    }
}

#[test]
fn names_the_field_and_a_patch_that_the_kind_accepts() {
    let containers = json!([container("a", false), {"name": "b", "ports": [{"hostPort": 53}]}]);
    let template = json!({"template": {"spec": {"containers": containers}}});
    let at = "/spec/template/spec/containers/1";
    let profile =
        json!({"name": "b", "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}}});
    let add = |field: &str, value: Value| json!({"op": "add", "path": format!("{at}/{field}"), "value": value});
    for (kind, check, field, patch) in [
        (
            "Job",
            "missing-seccomp",
            "securityContext.seccompProfile.type",
            json!({"spec": {"template": {"spec": {"containers": [profile]}}}}),
        ),
        (
            "Job",
            "host-port",
            "ports[0].hostPort",
            json!([{"op": "remove", "path": format!("{at}/ports/0/hostPort")}]),
        ),
        (
            "Rollout",
            "root-allowed",
            "securityContext.runAsNonRoot",
            json!([
                add("securityContext", json!({})),
                add("securityContext/runAsNonRoot", json!(true))
            ]),
        ),
    ] {
        let found = findings(&[object(kind, "web", None, &template)], "restricted");
        let found = found.into_iter().rfind(|one| one.check == check).unwrap();
        assert_eq!(
            found.paths,
            [format!("spec.template.spec.containers[1].{field}")]
        );
        assert_eq!(found.patch, Some(patch.to_string()));
    }
}

#[test]
fn a_namespace_alone_makes_no_system_component() {
    for (kind, namespace, class, expected) in [
        ("DaemonSet", "kube-system", "", true),
        ("Deployment", "kube-system", "system-cluster-critical", true),
        ("Deployment", "kube-system", "", false),
        ("DaemonSet", "shop", "system-node-critical", false),
    ] {
        let pod = json!({"priorityClassName": class, "containers": [container("app", true)]});
        let mut workload = object(kind, "a", None, &json!({"template": {"spec": pod}}));
        workload["metadata"]["namespace"] = namespace.into();
        assert_eq!(
            findings(&[workload], "baseline")[0].is_system,
            expected,
            "{kind} {namespace}"
        );
    }
}
