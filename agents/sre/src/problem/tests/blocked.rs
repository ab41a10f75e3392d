//! Rollouts that make no progress.

use super::cluster::*;
use picket_inventory::Kind;
use serde_json::json;

#[test]
fn suggests_deleting_stuck_pod_only_after_template_changed() {
    for (revision, policy, rolling, is_stuck) in [
        ("db-good", "OrderedReady", json!({}), true),
        ("db-bad", "OrderedReady", json!({}), false),
        ("db-good", "Parallel", json!({}), false),
        ("db-good", "Parallel", json!({"maxUnavailable": 1}), true),
    ] {
        let mut cluster = TestCluster::new();
        let set = json!({
            "metadata": {"namespace": "shop", "name": "db"},
            "spec": {"replicas": 1, "podManagementPolicy": policy, "updateStrategy": {"rollingUpdate": rolling}},
            "status": {"updateRevision": revision},
        });
        cluster.put(Kind::StatefulSet, &set);
        let crashing = crashing_pod_status("db");
        let mut pod = owned("db-0", ("StatefulSet", "db"), 600, crashing);
        pod["metadata"]["labels"] = json!({"controller-revision-hash": "db-bad"});
        pod["spec"] = json!({"nodeName": "node-1", "containers": [{"name": "db"}]});
        cluster.put(Kind::Pod, &pod);
        let step = cluster.problems().remove(0).next_step;
        assert_eq!(
            step.contains("kubectl -n shop delete pod db-0"),
            is_stuck,
            "{step}"
        );
    }
}

#[test]
fn advice_about_an_attached_volume_follows_the_pod_that_holds_it() {
    for (holder, advice) in [
        (Some(("boards-old", "boards")), r#""type":"Recreate""#),
        (Some(("boards-new", "boards")), "Run one replica"),
        (Some(("backup-1", "backup")), "run both on that node"),
        (None, "get volumeattachments"),
    ] {
        let mut cluster = TestCluster::new();
        let mut add_pod = |name: &str, (set, deployment): (&str, &str), node: &str, status| {
            let owner = owned(set, ("Deployment", deployment), 600, json!({}));
            cluster.put(Kind::ReplicaSet, &owner);
            let mut pod = owned(name, ("ReplicaSet", set), 600, status);
            let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "boards"}});
            pod["spec"] =
                json!({"nodeName": node, "containers": [{"name": "app"}], "volumes": [volume]});
            cluster.put(Kind::Pod, &pod);
        };
        let creating = json!({"waiting": {"reason": "ContainerCreating"}});
        let mut waiting = unready_pod_status("app", &creating);
        waiting["phase"] = "Pending".into();
        add_pod("new", ("boards-new", "boards"), "node-2", waiting);
        if let Some(owners) = holder {
            add_pod("held", owners, "node-1", running_pod_status("app"));
        }
        let event = json!({
            "metadata": {"namespace": "shop", "name": "attach"}, "type": "Warning",
            "involvedObject": {"kind": "Pod", "namespace": "shop", "name": "new"},
            "reason": "FailedAttachVolume", "lastTimestamp": ago(500),
            "message": "Multi-Attach error for volume \"boards-disk\" Volume is already used by pod(s) held",
        });
        cluster.put(Kind::Event, &event);
        let step = cluster.problems().remove(0).next_step;
        assert!(step.contains(advice), "{step}");
    }
}

#[test]
fn pods_that_wait_in_an_init_container_name_the_dependency_that_is_down() {
    let mut cluster = TestCluster::new();
    let missing =
        json!({"waiting": {"reason": "ImagePullBackOff", "message": "rpc error: not found"}});
    cluster.add_deployment("db", &[unready_pod_status("db", &missing)]);
    let metadata = |name: &str| json!({"namespace": "shop", "name": name});
    let service = json!({"metadata": metadata("db"), "spec": {"selector": {"app": "db"}}});
    cluster.put(Kind::Service, &service);
    for (name, host) in [("api", "db"), ("mailer", "smtp")] {
        let wait =
            json!({"name": "wait", "command": ["sh", "-c", format!("pg_isready -h {host}")]});
        let spec =
            json!({"nodeName": "node-1", "initContainers": [wait], "containers": [{"name": name}]});
        let deployment = json!({"metadata": metadata(name), "spec": {"replicas": 1, "template": {"spec": spec}}});
        cluster.put(Kind::Deployment, &deployment);
        let set = owned(name, ("Deployment", name), 900, json!({}));
        cluster.put(Kind::ReplicaSet, &set);
        let running = json!({"running": {"startedAt": ago(890)}});
        let status = json!({"phase": "Pending", "initContainerStatuses": [{"name": "wait", "state": running}]});
        let mut pod = owned(name, ("ReplicaSet", name), 900, status);
        pod["spec"] = spec;
        cluster.put(Kind::Pod, &pod);
    }
    let problems = cluster.problems();
    let of = |name: &str| {
        problems
            .iter()
            .find(|problem| problem.workload.name == name)
            .unwrap()
    };
    assert_eq!(
        of("api").evidence[0],
        "Its settings name Deployment db, which is down (ImagePullBackOff)"
    );
    assert!(
        of("api")
            .next_step
            .starts_with("Repair Deployment db first")
    );
    assert!(of("mailer").next_step.starts_with("See what it waits for"));
}
