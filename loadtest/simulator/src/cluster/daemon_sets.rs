//! The controller of `DaemonSet`s that clients create. It runs one pod on each node and updates
//! them with the default strategy, one at a time. The pods send no telemetry.

use super::background::NODE_AGENT;
use super::stateful::write_revision;
use crate::objects::template_hash;
use crate::store::{ObjectKey, ObjectStore};
use crate::topology::NODES;
use serde_json::{Value, json};
use std::sync::Arc;

const REVISION_HASH_LABEL: &str = "controller-revision-hash";

/// Runs one reconciliation of each `DaemonSet`. The simulator calls this once per second.
pub(super) fn reconcile_all(store: &mut ObjectStore) {
    for set in store.list("apps/v1", "DaemonSet", None) {
        // Skip kube-proxy, whose pods the module `background` manages.
        let key =
            ObjectKey::from_object(&set).filter(|key| (&*key.namespace, &*key.name) != NODE_AGENT);
        if let Some(key) = key {
            let hash = template_hash(&set["spec"]["template"]);
            let daemon_set = DaemonSet { key, set, hash };
            daemon_set.record_revision(store);
            daemon_set.delete_outdated_pod(store);
            daemon_set.start_pods(store);
            daemon_set.write_status(store);
        }
    }
}

struct DaemonSet {
    key: ObjectKey,
    set: Arc<Value>,
    /// The hash of the current template.
    hash: String,
}

fn is_ready(pod: &Value) -> bool {
    pod["status"]["phase"] == "Running"
}

impl DaemonSet {
    fn owned_objects(&self, store: &ObjectStore, api_version: &str, kind: &str) -> Vec<Arc<Value>> {
        let uid = &self.set["metadata"]["uid"];
        let mut all = store.list(api_version, kind, Some(&self.key.namespace));
        all.retain(|object| object["metadata"]["ownerReferences"][0]["uid"] == *uid);
        all
    }

    fn child_key(&self, api_version: &str, kind: &str, suffix: &str) -> ObjectKey {
        let name = format!("{}-{suffix}", self.key.name);
        ObjectKey::new(api_version, kind, &self.key.namespace, &name)
    }

    fn is_current(&self, object: &Value) -> bool {
        object["metadata"]["labels"][REVISION_HASH_LABEL] == self.hash
    }

    fn record_revision(&self, store: &mut ObjectStore) {
        let number = |revision: &Value| revision["revision"].as_i64().unwrap_or(0);
        let revisions = self.owned_objects(store, "apps/v1", "ControllerRevision");
        let newest = revisions.iter().max_by_key(|revision| number(revision));
        if newest.is_some_and(|revision| self.is_current(revision)) {
            return;
        }
        let next = newest.map_or(1, |revision| number(revision) + 1);
        write_revision(store, &self.set, &self.hash, next);
        let key = self.child_key("apps/v1", "ControllerRevision", &self.hash);
        store.update(&key, |revision| {
            revision["metadata"]["labels"][REVISION_HASH_LABEL] = json!(self.hash);
        });
    }

    /// Unlike a `StatefulSet`, a `DaemonSet` replaces an outdated pod that is not ready.
    fn delete_outdated_pod(&self, store: &mut ObjectStore) {
        let pods = self.owned_objects(store, "v1", "Pod");
        let all_ready = pods.iter().filter(|pod| is_ready(pod)).count() == NODES.len();
        let outdated = pods
            .iter()
            .find(|pod| !self.is_current(pod) && (all_ready || !is_ready(pod)));
        if let Some(key) = outdated.and_then(|pod| ObjectKey::from_object(pod)) {
            _ = store.delete(&key, None);
        }
    }

    /// Creates missing pods. A pod becomes ready a second later, unless it names another scheduler.
    fn start_pods(&self, store: &mut ObjectStore) {
        let now = store.now().to_rfc3339();
        for node in NODES {
            let key = self.child_key("v1", "Pod", node);
            let existing = store.update(&key, |pod| {
                let scheduler = pod["spec"]["schedulerName"].as_str();
                if !is_ready(pod) && scheduler.is_none_or(|name| name == "default-scheduler") {
                    let ready =
                        json!({"type": "Ready", "status": "True", "lastTransitionTime": now});
                    pod["spec"]["nodeName"] = json!(node);
                    pod["status"] = json!({"phase": "Running", "conditions": [ready]});
                }
            });
            if existing.is_none()
                && let Err(error) = store.create(self.pending_pod(&key.name))
            {
                tracing::error!(%error, name = key.name, "cannot create a pod of a DaemonSet");
            }
        }
    }

    fn pending_pod(&self, name: &str) -> Value {
        let template = &self.set["spec"]["template"];
        let mut labels = template["metadata"]["labels"]
            .as_object()
            .cloned()
            .unwrap_or_default();
        labels.insert(REVISION_HASH_LABEL.to_owned(), json!(self.hash));
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": name, "namespace": self.key.namespace, "labels": labels,
                "ownerReferences": [{
                    "apiVersion": "apps/v1", "kind": "DaemonSet", "name": self.key.name,
                    "uid": self.set["metadata"]["uid"], "controller": true,
                }],
            },
            "spec": template["spec"].as_object(),
            "status": {"phase": "Pending"},
        })
    }

    fn write_status(&self, store: &mut ObjectStore) {
        let pods = self.owned_objects(store, "v1", "Pod");
        let ready = pods.iter().filter(|pod| is_ready(pod)).count();
        let status = json!({
            "observedGeneration": self.set["metadata"]["generation"],
            "desiredNumberScheduled": NODES.len(), "currentNumberScheduled": pods.len(),
            "updatedNumberScheduled": pods.iter().filter(|pod| self.is_current(pod)).count(),
            "numberReady": ready, "numberAvailable": ready, "numberMisscheduled": 0,
        });
        store.update_status(&self.key, |set| set["status"] = status);
        if pods.iter().all(|pod| self.is_current(pod)) {
            super::revision_history::prune(store, &self.set, "ControllerRevision");
        }
    }
}
