//! DeploymentConfigs, which are known only through their pods.

use super::cluster::*;
use picket_inventory::{Impact, Kind};
use serde_json::{Value, json};

fn add_pod(cluster: &mut TestCluster, controller: &str, config: &str, status: &Value) {
    let owner = json!({"kind": "ReplicationController", "name": controller, "controller": true});
    let pod = json!({
        "metadata": {"namespace": "shop", "name": format!("{controller}-x2x9k"),
            "creationTimestamp": ONE_HOUR_AGO, "ownerReferences": [owner],
            "annotations": {"openshift.io/deployment-config.name": config}},
        "spec": {"containers": [{"name": "cart"}]},
        "status": status,
    });
    cluster.put(Kind::Pod, &pod);
}

#[test]
fn reports_all_revisions_of_a_deployment_config_as_one_workload() {
    let mut cluster = TestCluster::new();
    let crashing = crashing_pod_status("cart");
    add_pod(&mut cluster, "cart-1", "cart", &running_pod_status("cart"));
    add_pod(&mut cluster, "cart-2", "cart", &crashing);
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
        add_pod(&mut cluster, "cart-1", config, &running_pod_status("cart"));
        let workload = cluster.0.workloads().remove(0).workload;
        assert_eq!(workload.to_string(), "shop/ReplicationController/cart-1");
    }
}
