//! A small cluster in which tests create problems.

use picket_core::time::Timestamp;
use picket_inventory::{Inventory, Kind, Problem, key_of};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// 2026-01-05T09:00:00Z.
pub const NOW: Timestamp = Timestamp(1_767_603_600_000);
/// One hour earlier. All objects were created then.
pub const ONE_HOUR_AGO: &str = "2026-01-05T08:00:00Z";

/// Returns the time this many seconds before [`NOW`], in the format of the API server.
pub fn ago(seconds: i64) -> String {
    jiff::Timestamp::from_millisecond(NOW.0 - seconds * 1000)
        .unwrap()
        .to_string()
}

#[derive(Default)]
pub struct TestCluster(pub Inventory);

impl TestCluster {
    /// Creates a cluster in which every kind was read and no objects exist.
    pub fn new() -> Self {
        let mut inventory = Inventory::default();
        for kind in Inventory::KINDS {
            inventory.finish_list(kind, None, &BTreeSet::new());
        }
        Self(inventory)
    }

    /// Creates a cluster with the Deployment `cart`, which has one pod for each status.
    pub fn with_cart(statuses: &[Value]) -> Self {
        let mut cluster = Self::new();
        cluster.add_deployment("cart", statuses);
        cluster
    }

    pub fn remove(&mut self, kind: Kind, name: &str) {
        self.0.remove(kind, &("shop".into(), name.into()));
    }

    pub fn put(&mut self, kind: Kind, object: &Value) {
        assert!(key_of(object).is_some(), "{object}");
        self.0.put(kind, object);
    }

    /// Adds a Deployment in the namespace `shop`, with its ReplicaSet and one pod for each status.
    pub fn add_deployment(&mut self, name: &str, statuses: &[Value]) {
        let set = format!("{name}-5d4f8");
        let template = json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": name, "image": format!("{name}:2")}]}});
        self.put(Kind::Deployment, &json!({
            "metadata": {"namespace": "shop", "name": name, "creationTimestamp": ONE_HOUR_AGO},
            "spec": {"replicas": statuses.len(), "template": template},
            "status": {"updatedReplicas": statuses.len(), "conditions": [{"type": "Available", "status": "False", "lastTransitionTime": ONE_HOUR_AGO}]},
        }));
        self.put(Kind::ReplicaSet, &json!({
            "metadata": {"namespace": "shop", "name": set, "creationTimestamp": ONE_HOUR_AGO, "annotations": {"deployment.kubernetes.io/revision": "1"},
                "ownerReferences": [{"kind": "Deployment", "name": name, "controller": true}]},
            "spec": {"replicas": statuses.len(), "template": template},
        }));
        for (index, status) in statuses.iter().enumerate() {
            self.put(Kind::Pod, &json!({
                "metadata": {"namespace": "shop", "name": format!("{set}-{index}"), "creationTimestamp": ONE_HOUR_AGO,
                    "ownerReferences": [{"kind": "ReplicaSet", "name": set, "controller": true}]},
                "spec": {"nodeName": "node-1", "containers": [{"name": name, "image": format!("{name}:2"), "resources": {"limits": {"memory": "256Mi"}}}]},
                "status": status,
            }));
        }
    }

    pub fn problems(&self) -> Vec<Problem> {
        self.0.problems(crate::profile().problems, NOW)
    }

    /// Returns the only problem as (workload, reason, summary).
    pub fn expect_single_problem(&self) -> (String, &'static str, String) {
        let mut problems = self.problems();
        assert_eq!(problems.len(), 1, "{problems:#?}");
        let problem = problems.remove(0);
        let workload = problem.workload.to_string();
        (workload, problem.reason.as_str(), problem.summary)
    }
}

/// Returns the status of a pod whose only container is in this state.
pub fn pod_status(name: &str, ready: bool, restarts: u32, state: &Value, last: &Value) -> Value {
    let truth = if ready { "True" } else { "False" };
    json!({
        "phase": "Running",
        "conditions": [{"type": "PodScheduled", "status": "True", "lastTransitionTime": ONE_HOUR_AGO}, {"type": "Ready", "status": truth, "lastTransitionTime": ONE_HOUR_AGO}],
        "containerStatuses": [{"name": name, "ready": ready, "restartCount": restarts, "state": state, "lastState": last}],
    })
}

pub fn running_pod_status(name: &str) -> Value {
    pod_status(name, true, 0, &running(3600), &json!({}))
}

/// Returns the status of a pod that is not ready, and has never restarted.
pub fn unready_pod_status(name: &str, state: &Value) -> Value {
    pod_status(name, false, 0, state, &json!({}))
}

/// Returns the status of a pod that last crashed 20 seconds ago.
pub fn crashing_pod_status(name: &str) -> Value {
    let last = terminated_state(1, "Error", 20);
    pod_status(name, false, 4, &waiting("CrashLoopBackOff", ""), &last)
}

pub fn running(seconds: i64) -> Value {
    json!({"running": {"startedAt": ago(seconds)}})
}

pub fn waiting(reason: &str, message: &str) -> Value {
    json!({"waiting": {"reason": reason, "message": message}})
}

pub fn object(name: &str, spec: Value) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name, "creationTimestamp": ONE_HOUR_AGO}, "spec": spec})
}

pub fn owned(name: &str, (kind, owner): (&str, &str), age_s: i64, status: Value) -> Value {
    let owners = json!([{"kind": kind, "name": owner, "controller": true}]);
    json!({"metadata": {"namespace": "shop", "name": name, "creationTimestamp": ago(age_s), "ownerReferences": owners},
        "status": status})
}

pub fn terminated_state(exit_code: i64, reason: &str, seconds_ago: i64) -> Value {
    json!({"terminated": {"exitCode": exit_code, "reason": reason, "finishedAt": ago(seconds_ago)}})
}
