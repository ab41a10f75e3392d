//! The causes behind a pod's status, in the words of the kubelet and the scheduler.

use super::cluster::*;
use picket_inventory::{Impact, Kind, Problem};
use serde_json::{Value, json};

/// Returns the end of a run that lasted from and until this many seconds ago.
fn ended(exit_code: i64, from: i64, until: i64) -> Value {
    json!({"terminated": {"exitCode": exit_code, "reason": "Error", "startedAt": ago(from), "finishedAt": ago(until)}})
}

/// Returns a pod that was created `age_s` ago and is not ready.
fn new_pod(name: &str, age_s: i64, state: &Value) -> Value {
    let phase = if state["waiting"].is_object() {
        "Pending"
    } else {
        "Running"
    };
    json!({
        "metadata": {"namespace": "shop", "name": name, "creationTimestamp": ago(age_s)},
        "spec": {"nodeName": "node-1", "containers": [{"name": "app", "image": "app:2"}]},
        "status": {"phase": phase, "containerStatuses": [{"name": "app", "state": state}],
            "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": ago(age_s)}]},
    })
}

fn restarted(mut pod: Value, restarts: u32, last: Value) -> Value {
    pod["status"]["containerStatuses"][0]["restartCount"] = json!(restarts);
    pod["status"]["containerStatuses"][0]["lastState"] = last;
    pod
}

/// Returns the problem of the pod `web` with these events: type, reason and message.
fn problem_of(pod: &Value, events: &[(&str, &str, &str)]) -> Option<Problem> {
    let mut cluster = TestCluster::new();
    cluster.put(Kind::Pod, pod);
    for (kind, reason, message) in events {
        let about = json!({"kind": "Pod", "name": "web"});
        cluster.put(
            Kind::Event,
            &json!({"metadata": {"namespace": "shop", "name": message}, "involvedObject": about,
            "type": kind, "reason": reason, "message": message, "lastTimestamp": ago(8)}),
        );
    }
    cluster.problems().pop()
}

#[track_caller]
fn assert_well(pod: &Value, events: &[(&str, &str, &str)]) {
    assert_eq!(problem_of(pod, events), None, "{pod}");
}

#[track_caller]
fn assert_says(problem: Option<Problem>, reason: &str, summary: &str, next_step: &str) {
    let problem = problem.expect("a problem");
    assert!(
        problem.reason.as_str() == reason
            && problem.summary.contains(summary)
            && problem.next_step.contains(next_step),
        "{problem:#?}"
    );
}

#[test]
fn names_the_probe_or_hook_that_kills_a_container() {
    let pod = restarted(new_pod("web", 60, &running(5)), 1, ended(137, 55, 6));
    let says = |killing, (reason, message), summary, next_step| {
        let events = [
            ("Normal", "Killing", killing),
            ("Warning", reason, message),
            ("Warning", "Unhealthy", "Readiness probe failed: timeout"),
        ];
        let problem = problem_of(&pod, &events);
        assert_says(problem, "CrashLoopBackOff", summary, next_step);
    };
    says(
        "Container app failed liveness probe, will be restarted",
        ("Unhealthy", "Liveness probe failed: refused"),
        "its liveness probe fails (1 restart): Liveness probe failed: refused",
        "Correct the liveness probe",
    );
    says(
        "Container app failed startup probe, will be restarted",
        ("Unhealthy", "Startup probe failed: refused"),
        "its startup probe fails",
        "failureThreshold",
    );
    says(
        "FailedPostStartHook",
        ("FailedPostStartHook", "PostStartHook failed"),
        "its postStart hook fails",
        "postStart hook",
    );
    says(
        "Stopping container app",
        ("Unhealthy", "Readiness probe failed: timeout"),
        "exit code 137",
        "logs web -c app --previous",
    );
}

#[test]
fn the_command_reads_only_a_log_that_exists() {
    let in_state = |state: &Value| new_pod("web", 60, state);
    let backing_off = in_state(&waiting("CrashLoopBackOff", ""));
    let killed = terminated_state(137, "OOMKilled", 5);
    let no_secret = waiting("CreateContainerConfigError", "secret \"auth\" not found");
    for (pod, command) in [
        (
            restarted(backing_off.clone(), 2, ended(1, 9, 8)),
            "logs web -c app --previous",
        ),
        (
            restarted(backing_off.clone(), 0, ended(1, 9, 8)),
            "logs web -c app",
        ),
        (in_state(&ended(1, 9, 8)), "logs web -c app"),
        (
            restarted(backing_off.clone(), 2, killed),
            "describe pod web",
        ),
        (backing_off, "describe pod web"),
        (in_state(&no_secret), "describe pod web"),
        (
            in_state(&waiting("ErrImagePull", "not found")),
            "describe pod web",
        ),
    ] {
        let step = problem_of(&pod, &[]).unwrap().next_step;
        assert!(step.ends_with(command), "{step}");
    }
}

#[test]
fn names_the_step_at_which_a_start_is_stuck() {
    let mut pod = new_pod("web", 200, &waiting("PodInitializing", ""));
    pod["status"]["initContainerStatuses"] = json!([{"name": "migrate", "state": running(190)}]);
    let problem = problem_of(&pod, &[]);
    assert_says(
        problem,
        "PodInitializing",
        "Init container migrate",
        "logs web -c migrate",
    );

    let mut pod = new_pod("web", 20, &waiting("ContainerCreating", ""));
    let mount = |message| [("Warning", "FailedMount", message)];
    let missing =
        mount("MountVolume.SetUp failed for volume \"c\" : configmap \"prices\" not found");
    let found = problem_of(&pod, &missing);
    assert_says(found, "FailedMount", "\"prices\" not found", "Create");
    assert_well(&pod, &mount("failed to sync configmap cache"));
    let mut own = pod.clone();
    own["metadata"]["labels"] = json!({"app.kubernetes.io/name": "picket"});
    assert_well(&own, &mount("secret \"picket-hub-keys\" not found"));
    pod["status"]["conditions"][0] = json!({"type": "PodReadyToStartContainers", "status": "True"});
    // The volume is mounted by now.
    assert_well(&pod, &missing);

    let mut pod = new_pod("web", 200, &running(190));
    pod["status"]["containerStatuses"][0]["ready"] = json!(true);
    pod["status"]["conditions"][0]["reason"] = json!("ReadinessGatesNotReady");
    let found = problem_of(&pod, &[]);
    assert_says(found, "Unhealthy", "a readiness gate", "conditions");
}

#[test]
fn advice_for_an_unscheduled_pod_follows_the_obstacle() {
    let pod = |age_s, reason: &str, message: &str| {
        let mut pod = new_pod("web", age_s, &json!({}));
        pod["spec"] = json!({"containers": [{"name": "app", "ports": [{"hostPort": 8125}]}]});
        pod["status"] = json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": reason, "message": message}]});
        pod
    };
    for (message, summary, next_step) in [
        (
            "1 node(s) didn't have free ports for the requested pod ports. preemption: 1 Insufficient cpu",
            "host port 8125 is taken",
            "another hostPort",
        ),
        (
            "1 node(s) had untolerated taint, 2 Insufficient cpu.",
            "cpu",
            "lower the pod's",
        ),
        (
            "3 node(s) had untolerated taint {dedicated: volumes}.",
            "taint",
            "toleration",
        ),
        (
            "3 resourceclaim cannot be allocated for the node (unsuitable).",
            "resourceclaim",
            "the devices",
        ),
        ("pod affinity terms conflict.", "conflict", "node selector"),
        (
            "3 node(s) didn't match Pod's node affinity/selector.",
            "selector",
            "label a node",
        ),
        (
            "3 node(s) had volume node affinity conflict.",
            "conflict",
            "the pod's volumes",
        ),
        (
            "3 node(s) didn't match PersistentVolume's node affinity.",
            "affinity",
            "the pod's volumes",
        ),
        (
            "1 node(s) had untolerated taint(s), 2 node(s) did not have enough free storage.",
            "storage",
            "the pod's volumes",
        ),
    ] {
        let problem = problem_of(&pod(30, "Unschedulable", message), &[]);
        assert_says(problem, "FailedScheduling", summary, next_step);
    }
    let scale_up = [("Normal", "TriggeredScaleUp", "pod triggered scale-up")];
    assert_well(&pod(90, "Unschedulable", "Insufficient cpu"), &scale_up);

    let mut gated = pod(900, "SchedulingGated", "Scheduling is blocked");
    gated["spec"]["schedulingGates"] = json!([{"name": "example.com/quota"}]);
    let problem = problem_of(&gated, &[]);
    assert_says(
        problem,
        "SchedulingGated",
        "gate example.com/quota",
        "owns the gate",
    );
    gated["metadata"]["ownerReferences"] =
        json!([{"kind": "Job", "name": "train", "controller": true}]);
    // A Job may wait in a queue.
    assert_well(&gated, &[]);
}

#[test]
fn failed_pod_is_judged_by_its_reason() {
    let problem = |reason: &str, message: &str, condition: &str| {
        let mut failed = unready_pod_status("cart", &ended(143, 900, 30));
        failed["phase"] = json!("Failed");
        (failed["reason"], failed["message"]) = (json!(reason), json!(message));
        failed["conditions"][0]["type"] = json!(condition);
        failed["conditions"][1]["lastTransitionTime"] = json!(ago(30));
        let mut cluster = TestCluster::with_cart(&[running_pod_status("cart"), failed]);
        // The Deployment needs only the pod that runs.
        let deployment =
            json!({"metadata": {"namespace": "shop", "name": "cart"}, "spec": {"replicas": 1}});
        cluster.put(Kind::Deployment, &deployment);
        cluster.problems().pop()
    };
    assert_eq!(
        problem("Terminated", "imminent node shutdown", "PodScheduled"),
        None
    );
    assert_eq!(problem("", "", "DisruptionTarget"), None);
    let own = "Usage of EmptyDir volume \"tmp\" exceeds the limit \"1Mi\". ";
    let found = problem("Evicted", own, "PodScheduled");
    assert_says(found, "Evicted", "EmptyDir", "own storage limit");
    let node = "The node was low on resource: memory.";
    let found = problem("Evicted", node, "DisruptionTarget");
    assert_says(found, "Evicted", "low on", "Its node is gone");
    let rejected = problem("OutOfcpu", "", "PodScheduled");
    assert_says(
        rejected,
        "FailedScheduling",
        "rejected by node node-1 (OutOfcpu)",
        "offers",
    );
}

#[test]
fn starting_pods_are_no_problem_but_failures_are_reported_at_once() {
    for state in [
        running(90),
        waiting("ContainerCreating", ""),
        waiting("ErrImagePull", "pull QPS exceeded"),
    ] {
        assert_well(&new_pod("web", 200, &state), &[]);
    }
    let silent = waiting("ImagePullBackOff", "Back-off pulling image \"app:2\"");
    let busy = "Failed to pull image \"app:2\": pull QPS exceeded";
    let events = [("Warning", "Failed", busy)];
    assert_well(&new_pod("web", 30, &silent), &events);
    let mut slow = new_pod("web", 400, &running(390));
    assert!(problem_of(&slow, &[]).is_some());
    slow["spec"]["containers"][0]["startupProbe"] = json!({"failureThreshold": 60});
    // Its probe allows ten minutes.
    assert_well(&slow, &[]);
    for state in [ended(1, 3, 1), waiting("ErrImagePull", "not found")] {
        assert!(
            problem_of(&new_pod("web", 4, &state), &[]).is_some(),
            "{state}"
        );
    }
    let mut initialized = new_pod("web", 60, &running(5));
    initialized["status"]["initContainerStatuses"] = json!([{"name": "wait", "restartCount": 3, "state": ended(0, 8, 7), "lastState": ended(1, 31, 30)}]);
    // The init container has succeeded.
    assert_well(&initialized, &[]);
}

#[test]
fn pods_that_start_together_get_more_time() {
    let mut cluster = TestCluster::new();
    for index in 0..40 {
        let mut pod = new_pod(&format!("web-{index}"), 250, &running(240));
        if index > 0 {
            pod["status"]["conditions"] =
                json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(10)}]);
        }
        cluster.put(Kind::Pod, &pod);
    }
    assert_eq!(cluster.problems(), []);
    let later = cluster
        .0
        .problems(crate::profile().problems, NOW.plus_ms(60_000));
    assert_eq!(later.len(), 1, "the last pod is stuck");
}

#[test]
fn crash_loop_lasts_from_its_first_crash_and_between_crashes() {
    let ready = |age_s, restarts, last: Value, running_s| {
        let mut pod = restarted(new_pod("web", age_s, &running(running_s)), restarts, last);
        pod["status"]["conditions"] =
            json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(running_s)}]);
        problem_of(&pod, &[])
    };
    let problem = ready(180, 4, ended(1, 95, 90), 6).unwrap();
    assert_eq!(
        (NOW.since_ms(problem.since), problem.impact),
        (175_000, Impact::AtRisk)
    );
    let problem = ready(86_400, 4, ended(1, 95, 90), 6).unwrap();
    assert_eq!(
        NOW.since_ms(problem.since),
        90_000,
        "four restarts do not take a day"
    );
    assert!(
        ready(230, 1, ended(1, 225, 105), 100).is_some(),
        "the last run was longer"
    );
    assert_eq!(
        ready(110, 1, ended(1, 107, 105), 100),
        None,
        "it has outlasted its crash"
    );
    assert_eq!(
        ready(9000, 1, ended(1, 8990, 10), 9),
        None,
        "one crash is no loop"
    );
}

#[test]
fn autoscaler_is_judged_by_the_reasons_of_its_conditions() {
    let problem = |condition: &str, status: &str, reason: &str| {
        let mut cluster = TestCluster::new();
        let conditions = json!([{"type": condition, "status": status, "reason": reason, "lastTransitionTime": ago(600)}]);
        let mut autoscaler = object("web", json!({"maxReplicas": 3}));
        autoscaler["status"] = json!({"currentReplicas": 3, "conditions": conditions});
        cluster.put(Kind::HorizontalPodAutoscaler, &autoscaler);
        Some(cluster.problems().pop()?.reason.as_str())
    };
    let limited = |reason| problem("ScalingLimited", "True", reason);
    assert_eq!(limited("TooManyReplicas"), Some("AutoscalerAtMaximum"));
    assert_eq!(limited("TooFewReplicas"), None);
    assert_eq!(limited("ScaleDownLimit"), None);
    let inactive = |reason| problem("ScalingActive", "False", reason);
    assert_eq!(inactive("ScalingDisabled"), None);
    assert_eq!(
        inactive("FailedGetResourceMetric"),
        Some("FailedGetMetrics")
    );
    assert_eq!(inactive("AmbiguousSelector"), Some("AutoscalerCannotScale"));
    let unable = |reason| problem("AbleToScale", "False", reason);
    assert_eq!(unable("FailedUpdateScale"), Some("AutoscalerCannotScale"));
    assert_eq!(unable("BackoffBoth"), None);
}

#[test]
fn what_a_person_switched_off_is_told_but_is_no_problem() {
    let mut cluster = TestCluster::new();
    let write =
        json!({"manager": "kubectl", "time": ago(60), "fieldsV1": {"f:spec": {"f:replicas": {}}}});
    for (kind, name, spec) in [
        (Kind::Deployment, "stock", json!({"replicas": 0})),
        (Kind::Deployment, "idle", json!({"replicas": 0})),
        (Kind::CronJob, "import", json!({"suspend": true})),
        (
            Kind::HorizontalPodAutoscaler,
            "idle",
            json!({"minReplicas": 0, "scaleTargetRef": {"kind": "Deployment", "name": "idle"}}),
        ),
    ] {
        cluster.put(kind, &json!({"metadata": {"namespace": "shop", "name": name, "managedFields": [write]}, "spec": spec}));
    }
    assert_eq!(cluster.problems(), []);
    assert_eq!(
        json!(cluster.0.switched_off()),
        json!([
            {"workload": "shop/Deployment/stock", "reason": "ScaledToZero", "by": "kubectl", "since_ms": NOW.0 - 60_000},
            {"workload": "shop/CronJob/import", "reason": "Suspended"},
        ])
    );
}

/// Case 56.
#[test]
fn a_long_message_keeps_its_cause() {
    let case = include_str!(
        "../../../../../tests/fixtures/cases/56-no-address-left-for-a-pod/messages.json"
    );
    let image = "containers.eu-west-1.registry.example/shop/search:3.14.0";
    let case: Value = serde_json::from_str(&case.replace("IMAGE", image)).unwrap();
    let [sandbox, pull] = ["sandbox", "image"].map(|key| case[key].as_str().unwrap());
    let mount = format!(
        "mount failed\nMounting arguments: {}\nOutput: access denied by server",
        "-o ro ".repeat(100)
    );
    let creating = waiting("ContainerCreating", "");
    let refused = waiting("ImagePullBackOff", pull);
    let silent = waiting("ImagePullBackOff", "Back-off pulling image \"app:2\"");
    for (state, reason, message, cause) in [
        (
            &creating,
            "FailedCreatePodSandBox",
            sandbox,
            "failed to assign an IP address to container",
        ),
        (&creating, "FailedMount", mount.as_str(), "access denied"),
        (&refused, "Failed", "Error", "pull access denied"),
        (
            &silent,
            "Failed",
            "Failed to pull image \"app:2\": not found",
            "not found",
        ),
    ] {
        let problem = problem_of(&new_pod("web", 600, state), &[("Warning", reason, message)]);
        let summary = problem.expect("a problem").summary;
        assert!(summary.contains(cause) && summary.len() < 450, "{summary}");
    }
}
