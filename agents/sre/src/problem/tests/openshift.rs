//! DeploymentConfigs, which are known only through their pods.

use super::cluster::{ONE_HOUR_AGO, TestCluster, pod_status, running_pod_status, terminated_state};
use picket_inventory::{Impact, Kind};
use serde_json::{Value, json};

fn pod(controller: &str, config: &str, status: &Value) -> Value {
    let owner = json!({"kind": "ReplicationController", "name": controller, "controller": true});
    json!({
        "metadata": {"namespace": "shop", "name": format!("{controller}-x2x9k"),
            "creationTimestamp": ONE_HOUR_AGO, "ownerReferences": [owner],
            "annotations": {"openshift.io/deployment-config.name": config}},
        "spec": {"containers": [{"name": "cart"}]},
        "status": status,
    })
}

#[test]
fn reports_all_revisions_of_a_deployment_config_as_one_workload() {
    let mut cluster = TestCluster::new();
    let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
    let crashing = pod_status(
        "cart",
        false,
        7,
        &waiting,
        &terminated_state(1, "Error", 20),
    );
    cluster.put(
        Kind::Pod,
        &pod("cart-1", "cart", &running_pod_status("cart")),
    );
    cluster.put(Kind::Pod, &pod("cart-2", "cart", &crashing));
    assert_eq!(
        cluster.expect_single_problem().0,
        "shop/DeploymentConfig/cart"
    );
    let problem = cluster.problems().remove(0);
    assert_eq!(problem.impact, Impact::Degraded);
    assert!(problem.next_step.ends_with(
        "Picket does not change DeploymentConfigs; to undo a release, run \
         `oc -n shop rollout undo dc/cart`"
    ));
    let names = cluster.0.workload_names(&"east".into());
    assert_eq!(names[0].workload.name, "DeploymentConfig/cart");
    assert_eq!(names[0].pods.len(), 2);
}

#[test]
fn ignores_an_annotation_that_does_not_match_the_controller() {
    for config in ["", "pay", "cart; reboot"] {
        let mut cluster = TestCluster::new();
        cluster.put(
            Kind::Pod,
            &pod("cart-1", config, &running_pod_status("cart")),
        );
        let workload = cluster.0.workloads().remove(0).workload;
        assert_eq!(workload.to_string(), "shop/ReplicationController/cart-1");
    }
}
