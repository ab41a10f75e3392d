//! Problems that pods show.

use super::cluster::*;
use picket_inventory::{Impact, Kind};
use serde_json::{Value, json};

fn single_problem_for_pods(pods: &[Value]) -> (String, &'static str, String) {
    TestCluster::with_cart(pods).expect_single_problem()
}

#[test]
fn a_healthy_workload_has_no_problem() {
    let cluster = TestCluster::with_cart(&[running_pod_status("cart"), running_pod_status("cart")]);
    assert_eq!(cluster.problems(), []);
    let workloads = cluster.0.workloads();
    assert_eq!(workloads.len(), 1);
    assert_eq!(workloads[0].workload.to_string(), "shop/Deployment/cart");
    assert_eq!((workloads[0].desired, workloads[0].ready), (2, 2));
}

#[test]
fn crash_loop_reports_exit_code_and_message() {
    let mut last = terminated_state(1, "Error", 20);
    last["terminated"]["message"] = json!("\ndatabase refused\nat main.rs");
    let state = waiting("CrashLoopBackOff", "back-off");
    let pod = pod_status("cart", false, 5, &state, &last);
    let (workload, reason, summary) = single_problem_for_pods(std::slice::from_ref(&pod));
    assert_eq!(
        (workload.as_str(), reason),
        ("shop/Deployment/cart", "CrashLoopBackOff")
    );
    assert_eq!(
        summary,
        "Container cart ends with exit code 1 (5 restarts): database refused"
    );
    let (_, _, summary) = single_problem_for_pods(&[running_pod_status("cart"), pod]);
    assert!(
        summary.starts_with("1 of 2 pods: container cart ends"),
        "{summary}"
    );
    // Between two crashes the container runs for a moment.
    let last = terminated_state(1, "Error", 40);
    let runs = pod_status("cart", true, 5, &running(5), &last);
    assert_eq!(single_problem_for_pods(&[runs]).1, "CrashLoopBackOff");
}

#[test]
fn reports_oom_kill_after_restart() {
    let restarted = |seconds_ago| {
        let killed = terminated_state(137, "OOMKilled", seconds_ago + 1);
        TestCluster::with_cart(&[pod_status("cart", true, 1, &running(seconds_ago), &killed)])
    };
    let (_, reason, summary) = restarted(60).expect_single_problem();
    assert_eq!(reason, "OOMKilled");
    assert_eq!(
        summary,
        "Container cart used more than its memory limit of 256Mi and was killed (1 restart)"
    );
    assert_eq!(restarted(9000).problems(), []);
}

#[test]
fn distinguishes_image_and_container_errors() {
    let pod = |reason: &str| unready_pod_status("cart", &waiting(reason, "because"));
    for (state, reason) in [
        ("ErrImagePull", "ImagePullBackOff"),
        ("InvalidImageName", "ImagePullBackOff"),
        ("CreateContainerConfigError", "CreateContainerError"),
    ] {
        let (_, named, summary) = single_problem_for_pods(&[pod(state)]);
        assert_eq!(named, reason);
        assert!(summary.ends_with(": because"), "{summary}");
    }
}

#[test]
fn unschedulable_pod_reports_scheduler_message() {
    let condition = |seconds| {
        json!({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
        "message": "0/3 nodes are available: 3 Insufficient cpu.", "lastTransitionTime": ago(seconds)}]})
    };
    let (_, reason, summary) = single_problem_for_pods(&[condition(30)]);
    assert_eq!(reason, "FailedScheduling");
    assert_eq!(
        summary,
        "No node fits: 0/3 nodes are available: 3 Insufficient cpu."
    );
    let cluster = TestCluster::with_cart(&[condition(3)]);
    assert_eq!(
        cluster.problems(),
        [],
        "a pod must not be reported during its scheduling grace period"
    );
}

#[test]
fn startup_has_longer_grace_than_lost_readiness() {
    let pod = |started: i64, since: i64| {
        let mut pod = unready_pod_status("cart", &running(started));
        pod["conditions"][1]["lastTransitionTime"] = json!(ago(since));
        pod
    };
    let is_listed = |pod: Value| !TestCluster::with_cart(&[pod]).problems().is_empty();
    assert!(
        !is_listed(pod(90, 91)) && is_listed(pod(160, 161)),
        "a pod that was never ready must be reported only after the startup grace period"
    );
    assert!(
        !is_listed(pod(3600, 5)) && is_listed(pod(3600, 15)),
        "a pod that lost its readiness must be reported after the shorter grace period"
    );
}

#[test]
fn summary_includes_probe_failure() {
    let mut cluster = TestCluster::with_cart(&[unready_pod_status("cart", &running(3600))]);
    cluster.put(Kind::Event, &json!({"metadata": {"namespace": "shop", "name": "e"}, "type": "Warning", "reason": "Unhealthy", "lastTimestamp": ago(10),
        "message": "Readiness probe failed: HTTP probe failed with statuscode: 503", "involvedObject": {"kind": "Pod", "name": "cart-5d4f8-0"}}));
    let (_, reason, summary) = cluster.expect_single_problem();
    assert_eq!(reason, "Unhealthy");
    assert!(
        summary.ends_with("Readiness probe failed: HTTP probe failed with statuscode: 503"),
        "{summary}"
    );
}

#[test]
fn reports_evicted_pods_for_an_hour() {
    let evicted = |seconds| {
        json!({"phase": "Failed", "reason": "Evicted", "message": "The node was low on resource: memory.",
        "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": ago(seconds)}]})
    };
    let (_, reason, _) = single_problem_for_pods(&[running_pod_status("cart"), evicted(600)]);
    assert_eq!(reason, "Evicted");
    for problem in TestCluster::with_cart(&[evicted(9000)]).problems() {
        assert_ne!(problem.reason.as_str(), "Evicted");
    }
}

#[test]
fn recent_rollout_is_evidence_and_suggests_rollback() {
    let mut pod = crashing_pod_status("cart");
    pod["conditions"][1]["lastTransitionTime"] = json!(ago(100));
    let mut cluster = TestCluster::with_cart(&[pod]);
    cluster.put(Kind::ReplicaSet, &json!({
        "metadata": {"namespace": "shop", "name": "cart-new", "creationTimestamp": ago(280), "annotations": {"deployment.kubernetes.io/revision": "2"},
            "ownerReferences": [{"kind": "Deployment", "name": "cart", "controller": true}]},
        "spec": {"template": {"spec": {"containers": [{"image": "cart:3"}]}}},
    }));
    let problem = cluster.problems().remove(0);
    assert_eq!(problem.impact, Impact::Down);
    assert_eq!(
        problem.evidence,
        ["3 min before, its image was changed from cart:2 to cart:3"]
    );
    let undo = "kubectl -n shop rollout undo deployment/cart";
    assert!(problem.next_step.ends_with(undo), "{problem:?}");
}

#[test]
fn crashes_on_some_nodes_name_what_those_share() {
    let mut cluster = TestCluster::new();
    cluster.0.history.set_time(NOW);
    cluster
        .0
        .finish_list(Kind::Node, None, &std::collections::BTreeSet::new());
    for (name, arch) in [("a", "arm64"), ("b", "arm64"), ("c", "amd64")] {
        let labels = json!({"kubernetes.io/arch": arch, "kubernetes.io/os": "linux"});
        cluster.put(
            Kind::Node,
            &json!({"metadata": {"name": name, "labels": labels}}),
        );
    }
    let shared = |failing: [&str; 2], well| {
        crate::problem::placement::describe_shared_nodes(
            &cluster.0,
            &failing.into(),
            &[well].into(),
        )
    };
    let text = shared(["a", "b"], "c").unwrap();
    assert!(
        text.contains("kubernetes.io/arch=arm64") && !text.contains("linux"),
        "{text}"
    );
    assert_eq!(shared(["a", "b"], "b"), None);
}
