//! Drains whose pods find no other node, and pods that wait for other reasons.

use super::cluster::*;
use super::relations::Edit;
use picket_core::change::WayBack;
use picket_core::ids::ServiceId;
use picket_inventory::Kind;
use picket_inventory::suspects::{FailingWorkload, find_suspects};
use serde_json::{Value, json};

const CORDONED: &str = "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) were unschedulable.";
const TAINTED: &str =
    "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) had untolerated taint(s).";

fn put_node(cluster: &mut TestCluster, name: &str, spec: Value, ready: &str) {
    let conditions = json!([{"type": "Ready", "status": ready, "lastTransitionTime": ago(30)}]);
    let metadata =
        json!({"name": name, "creationTimestamp": ago(90_000), "labels": {"pool": name}});
    let node = json!({"metadata": metadata, "spec": spec, "status": {"conditions": conditions}});
    cluster.put(Kind::Node, &node);
}

fn cordon(cluster: &mut TestCluster, name: &str) {
    put_node(cluster, name, json!({"unschedulable": true}), "True");
}

fn taint(cluster: &mut TestCluster, name: &str) {
    let taints = json!([{"key": "repair", "effect": "NoExecute"}]);
    put_node(cluster, name, json!({ "taints": taints }), "True");
}

/// Returns the nodes `a` and `b`, with one pod of `cart` and two of `web`. The next changes are
/// `seconds` old.
fn cluster(seconds: i64) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in ["a", "b"] {
        put_node(&mut cluster, name, json!({}), "True");
    }
    cluster.add_deployment("cart", &[running_pod_status("cart")]);
    cluster.add_deployment(
        "web",
        &[running_pod_status("web"), running_pod_status("web")],
    );
    cluster.0.history.set_time(NOW.plus_ms(-seconds * 1000));
    cluster
}

/// Replaces the first pod of a workload with one that has waited for 30 seconds.
fn evict(cluster: &mut TestCluster, workload: &str, message: &str) {
    evict_at(cluster, workload, message, 30);
}

fn evict_at(cluster: &mut TestCluster, workload: &str, message: &str, age_s: i64) {
    let set = format!("{workload}-5d4f8");
    cluster.remove(Kind::Pod, &format!("{set}-0"));
    let scheduled = json!({"type": "PodScheduled", "status": "False", "message": message});
    let status = json!({"phase": "Pending", "conditions": [scheduled]});
    let pod = owned(&format!("{set}-new"), ("ReplicaSet", &set), age_s, status);
    cluster.put(Kind::Pod, &pod);
}

#[test]
fn a_drain_is_one_problem_with_the_command_that_ends_it() {
    let cases: [(Edit, &str, &str, &str); 3] = [
        (
            |c| cordon(c, "b"),
            CORDONED,
            "Node b is cordoned or drained",
            "kubectl uncordon b",
        ),
        (
            |c| ["b", "a"].into_iter().for_each(|name| cordon(c, name)),
            CORDONED,
            "Nodes a, b are cordoned or drained",
            "kubectl uncordon a b",
        ),
        (
            |c| taint(c, "b"),
            TAINTED,
            "Node b is tainted with NoExecute",
            "kubectl taint node b repair:NoExecute-",
        ),
    ];
    for (close, message, state, command) in cases {
        let mut cluster = cluster(40);
        close(&mut cluster);
        assert_eq!(cluster.problems(), [], "no pod has lost its place");
        for workload in ["cart", "web"] {
            evict(&mut cluster, workload, message);
        }
        let (_, reason, summary) = cluster.expect_single_problem();
        assert_eq!(reason, "NodeDrained");
        assert_eq!(
            summary,
            format!("{state}, and pods find no other node: {message}")
        );
        let problem = cluster.problems().remove(0);
        assert_eq!(
            json!([problem.impact, problem.affected]),
            json!(["down", ["shop/Deployment/cart", "shop/Deployment/web"]])
        );
        assert!(problem.next_step.ends_with(command), "{problem:?}");
    }
}

#[test]
fn only_pods_that_lack_the_closed_node_count() {
    fn edit_cart(cluster: &mut TestCluster, pod_spec: &Value) {
        let spec = json!({"replicas": 1, "template": {"spec": pod_spec}});
        cluster.put(Kind::Deployment, &object("cart", spec));
    }
    const OWN: &str = "cart FailedScheduling Down";
    let cases: [(i64, Edit, &str, &str, &str); 8] = [
        (
            40,
            |c| cordon(c, "b"),
            "web",
            CORDONED,
            "b NodeDrained Degraded",
        ),
        // The drain came long after the cordon.
        (
            3000,
            |c| cordon(c, "b"),
            "cart",
            CORDONED,
            "b NodeDrained Down",
        ),
        // An autoscaler may have added the pod.
        (
            3000,
            |c| cordon(c, "b"),
            "web",
            CORDONED,
            "web FailedScheduling Degraded",
        ),
        (3000, |c| taint(c, "b"), "cart", TAINTED, OWN),
        (40, |c| cordon(c, "b"), "cart", "unbound claims", OWN),
        (
            40,
            |c| {
                cordon(c, "b");
                edit_cart(c, &json!({"containers": [{"name": "larger"}]}));
            },
            "cart",
            CORDONED,
            OWN,
        ),
        (
            40,
            |c| {
                edit_cart(c, &json!({"nodeSelector": {"pool": "a"}}));
                c.0.history.set_time(NOW.plus_ms(-35_000));
                cordon(c, "b");
            },
            "cart",
            CORDONED,
            OWN,
        ),
        (
            40,
            |c| put_node(c, "b", json!({"unschedulable": true}), "Unknown"),
            "cart",
            CORDONED,
            "b NodeNotReady Down",
        ),
    ];
    for (index, (seconds, edit, workload, message, headline)) in cases.into_iter().enumerate() {
        let mut cluster = cluster(seconds);
        edit(&mut cluster);
        evict(&mut cluster, workload, message);
        assert_eq!(cluster.headlines(), headline, "case {index}");
    }
}

#[test]
fn an_old_drain_does_not_stand_for_a_later_outage() {
    let cases: [(Edit, &str); 2] = [
        (|c| cordon(c, "b"), "b NodeDrained Down"),
        (|_| {}, "cart FailedScheduling Down"),
    ];
    for (edit, later) in cases {
        let mut cluster = cluster(3000);
        cordon(&mut cluster, "a");
        evict_at(&mut cluster, "web", CORDONED, 2990);
        cluster.0.history.set_time(NOW.plus_ms(-40_000));
        edit(&mut cluster);
        evict(&mut cluster, "cart", CORDONED);
        assert_eq!(
            cluster.headlines(),
            format!("{later}a NodeDrained Degraded")
        );
    }
}

#[test]
fn a_cordon_is_taken_back_with_uncordon() {
    let mut cluster = cluster(40);
    cordon(&mut cluster, "b");
    evict(&mut cluster, "cart", CORDONED);
    let cart = FailingWorkload {
        workload: ServiceId::new("east", "shop", "cart"),
        since: NOW.plus_ms(-30_000),
        ..FailingWorkload::default()
    };
    let suspects = find_suspects(&cluster.0, &cart);
    let uncordon = WayBack::Command("kubectl uncordon b".into());
    assert_eq!(suspects[0].way_back, uncordon);
}
