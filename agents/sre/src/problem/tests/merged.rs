//! A problem that several objects show is reported once.

use super::cluster::*;
use picket_inventory::{Impact, Inventory, Kind};
use serde_json::json;

#[test]
fn a_service_without_endpoints_is_evidence_for_its_workload() {
    let mut cluster = TestCluster::with_cart(&[crashing_pod_status("cart")]);
    let service = |name, app: &str| object(name, json!({"selector": {"app": app}}));
    cluster.put(Kind::Service, &service("cart", "cart"));
    let evidence = cluster.problems().remove(0).evidence;
    let expected = "Service cart has no ready pod".to_owned();
    assert!(evidence.contains(&expected), "{evidence:?}");
    cluster.put(Kind::Service, &service("old", "gone"));
    let names: Vec<_> = cluster
        .problems()
        .iter()
        .map(|problem| problem.workload.to_string())
        .collect();
    assert_eq!(names, ["shop/Deployment/cart", "shop/Service/old"]);
}

#[test]
fn the_service_of_an_absent_member_belongs_to_its_stateful_set() {
    for (member, headline) in [("db-0", ""), ("other-0", "member NoEndpoints AtRisk")] {
        let mut cluster = TestCluster::new();
        cluster.put(Kind::StatefulSet, &object("db", json!({"replicas": 1})));
        let selector = json!({"statefulset.kubernetes.io/pod-name": member});
        cluster.put(
            Kind::Service,
            &object("member", json!({ "selector": selector })),
        );
        assert_eq!(cluster.headlines(), headline);
    }
}

#[test]
fn failed_node_is_reported_as_one_problem() {
    let mut cluster = TestCluster::with_cart(&[unready_pod_status("cart", &running(3600))]);
    cluster.put(
        Kind::Node,
        &json!({"metadata": {"name": "node-1"}, "status": {"conditions": [
        {"type": "Ready", "status": "Unknown", "message": "Kubelet stopped posting node status.", "lastTransitionTime": ago(100)}]}}),
    );
    let problem = cluster.problems().remove(0);
    assert_eq!(
        (problem.workload.to_string(), problem.impact),
        ("Node/node-1".into(), Impact::Down)
    );
    assert_eq!(
        problem.evidence,
        ["This affects 1 workload: shop/Deployment/cart"]
    );
    assert_eq!(cluster.problems().len(), 1);
}

#[test]
fn reports_exhausted_quota() {
    let mut cluster = TestCluster::new();
    cluster.put(Kind::Deployment, &json!({"metadata": {"namespace": "shop", "name": "cart"}, "spec": {"replicas": 2}, "status": {"conditions": [
        {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "pods \"cart-1\" is forbidden", "lastTransitionTime": ago(100)}]}}));
    assert_eq!(cluster.expect_single_problem().1, "FailedCreate");
    cluster.put(Kind::ResourceQuota, &json!({"metadata": {"namespace": "shop", "name": "small"}, "status": {"hard": {"pods": "10", "limits.memory": "1Gi"}, "used": {"pods": "3", "limits.memory": "1024Mi"}}}));
    let (_, reason, summary) = cluster.expect_single_problem();
    assert_eq!(reason, "QuotaExceeded");
    assert!(
        summary.starts_with("2 of 2 pods cannot be created: ResourceQuota small is used up"),
        "{summary}"
    );
}

#[test]
fn pods_without_a_request_do_not_exceed_the_quota() {
    let mut cluster = TestCluster::new();
    cluster.0.history.set_time(NOW.plus_ms(-120_000));
    let mut quota = object("team", json!({"hard": {"requests.cpu": "4"}}));
    quota["metadata"]["creationTimestamp"] = json!(ago(120));
    cluster.put(Kind::ResourceQuota, &quota);
    let message =
        "pods \"cart-1\" is forbidden: failed quota: team: must specify requests.cpu for: app";
    let mut cart = object("cart", json!({"replicas": 2}));
    cart["status"] = json!({"conditions": [{"type": "ReplicaFailure", "status": "True", "message": message, "lastTransitionTime": ago(100)}]});
    cluster.put(Kind::Deployment, &cart);
    let problem = cluster.problems().remove(0);
    let lack = "they lack requests or limits that ResourceQuota team demands";
    assert!(problem.summary.contains(lack), "{problem:?}");
    let why = &problem.suspects(&cluster.0, &"east".into())[0].why;
    assert!(
        why.ends_with("it demands a value for requests.cpu, and they have none"),
        "{why}"
    );
}

#[test]
fn unbound_volume_claim_explains_pending_pod() {
    let mut cluster = TestCluster::new();
    let pending = json!({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "message": "unbound claims", "lastTransitionTime": ago(60)}]});
    cluster.put(Kind::StatefulSet, &object("db", json!({"replicas": 1})));
    cluster.put(Kind::Pod, &json!({"metadata": {"namespace": "shop", "name": "db-0", "ownerReferences": [{"kind": "StatefulSet", "name": "db", "controller": true}]},
        "spec": {"containers": [{"name": "db"}], "volumes": [{"persistentVolumeClaim": {"claimName": "data-db-0"}}]}, "status": pending}));
    cluster
        .put(Kind::PersistentVolumeClaim, &json!({"metadata": {"namespace": "shop", "name": "data-db-0"}, "status": {"phase": "Pending"}}));
    cluster.put(
        Kind::Event,
        &json!({"metadata": {"namespace": "shop", "name": "e"}, "type": "Warning", "reason": "ProvisioningFailed", "lastTimestamp": ago(10),
        "message": "storageclass \"fast\" not found", "involvedObject": {"kind": "PersistentVolumeClaim", "name": "data-db-0"}}),
    );
    let (workload, reason, summary) = cluster.expect_single_problem();
    assert_eq!(
        (workload.as_str(), reason),
        ("shop/StatefulSet/db", "UnboundPersistentVolumeClaim")
    );
    assert_eq!(
        summary,
        "PersistentVolumeClaim data-db-0 has no volume: storageclass \"fast\" not found"
    );
}

#[test]
fn a_deployment_and_a_stateful_set_of_one_name_are_two_workloads() {
    let mut cluster = TestCluster::with_cart(&[running_pod_status("cart")]);
    cluster.put(Kind::StatefulSet, &object("cart", json!({"replicas": 1})));
    cluster.put(Kind::Pod, &json!({"metadata": {"namespace": "shop", "name": "cart-0", "ownerReferences": [{"kind": "StatefulSet", "name": "cart", "controller": true}]},
        "spec": {"containers": [{"name": "cart"}]}, "status": crashing_pod_status("cart")}));
    assert_eq!(cluster.0.workloads().len(), 2);
    assert_eq!(cluster.expect_single_problem().0, "shop/StatefulSet/cart");
}

#[test]
fn reports_failed_job_until_next_success() {
    let mut cluster = TestCluster::new();
    let job = |name, age_s, status| owned(name, ("CronJob", "report"), age_s, status);
    let cron_job = json!({"metadata": {"namespace": "shop", "name": "report"}});
    cluster.put(Kind::CronJob, &cron_job);
    let failed = json!({"failed": 7, "conditions": [{"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded",
        "message": "Job has reached the specified backoff limit", "lastTransitionTime": ago(100)}]});
    cluster.put(Kind::Job, &job("report-1", 600, failed));
    let (workload, reason, _) = cluster.expect_single_problem();
    assert_eq!((&*workload, reason), ("shop/CronJob/report", "JobFailed"));
    let complete = json!({"succeeded": 1, "conditions": [{"type": "Complete", "status": "True"}]});
    cluster.put(Kind::Job, &job("report-2", 50, complete));
    assert_eq!(cluster.problems(), []);
}

#[test]
fn reports_no_problems_for_kinds_that_were_not_read() {
    let mut inventory = Inventory::default();
    inventory.put(
        Kind::Deployment,
        &json!({"metadata": {"namespace": "shop", "name": "cart"}, "spec": {"replicas": 2}, "status": {"conditions": [
        {"type": "Available", "status": "False", "lastTransitionTime": ONE_HOUR_AGO}]}}),
    );
    inventory.put(
        Kind::Service,
        &json!({"metadata": {"namespace": "shop", "name": "cart", "creationTimestamp": ONE_HOUR_AGO}, "spec": {"selector": {"app": "x"}}}),
    );
    assert_eq!(inventory.problems(crate::profile().problems, NOW), []);
}
