//! The variant `chart`: each workload mounts a ConfigMap, whose labels every release rewrites.

use super::file::{Case, Frame, Recording};
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Where pods, their controllers and the revisions of a StatefulSet have a pod.
const POD_POINTERS: [&str; 3] = ["", "/spec/template", "/data/spec/template"];
/// Helm writes ConfigMaps before workloads.
const LEAD_MS: i64 = 200;

fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}

fn mount(object: &mut Value, case: &Case) {
    for pointer in POD_POINTERS {
        // A main container has the name of its workload.
        if let Some(pod) = object.pointer_mut(pointer)
            && let Some(name) = pod["spec"]["containers"][0]["name"].as_str()
            && case.service(name).is_some()
        {
            let volume = json!({"name": "config", "configMap": {"name": name}});
            push(&mut pod["spec"]["volumes"], volume);
            let mount = json!({"name": "config", "mountPath": "/config"});
            push(&mut pod["spec"]["containers"][0]["volumeMounts"], mount);
            pod["metadata"]["annotations"]["checksum/config"] = json!("5f2b".repeat(16));
        }
    }
}

fn config_map(workload: &Value, at: Timestamp, created_at: Timestamp) -> Value {
    let own = &workload["metadata"];
    let version = "app.kubernetes.io/version";
    let writer = json!({
        "manager": "kubectl-client-side-apply", "operation": "Update", "apiVersion": "v1",
        "time": at.to_rfc3339(), "fieldsType": "FieldsV1",
        "fieldsV1": {
            "f:data": {".": {}, "f:settings": {}},
            "f:metadata": {"f:labels": {".": {}, format!("f:{version}"): {}}},
        },
    });
    let metadata = json!({
        "namespace": own["namespace"], "name": own["name"], "managedFields": [writer],
        "uid": format!("config-{}", own["uid"].as_str().unwrap_or_default()),
        "resourceVersion": own["resourceVersion"], "creationTimestamp": created_at.to_rfc3339(),
        "labels": {version: format!("1.{}.0", own["generation"])},
    });
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"settings": ""}})
}

/// Returns the frames that replace all of the kind `Object`.
pub fn objects(recording: &Recording) -> Vec<(Timestamp, Frame)> {
    let (mut frames, mut releases) = (Vec::new(), BTreeMap::new());
    for (at, frame) in &recording.frames {
        let Frame::Object(recorded) = frame else {
            continue;
        };
        let (mut object, metadata) = (recorded.clone(), &recorded["metadata"]);
        let mut cases = recording.cases.iter();
        if let Some(case) = cases.find(|case| metadata["namespace"] == *case.namespace) {
            mount(&mut object, case);
            let is_workload = |(kind, name): &(String, String)| {
                recorded["kind"] == **kind && metadata["name"] == **name
            };
            // The script's restarts and rollbacks are no releases.
            if *at < case.untouched().end && case.workloads.iter().any(is_workload) {
                let (pod, at) = (&recorded["spec"]["template"], at.plus_ms(-LEAD_MS));
                let (created_at, last) =
                    (releases.entry(metadata["uid"].as_str())).or_insert((at, &Value::Null));
                if std::mem::replace(last, pod) != pod {
                    frames.push((at, Frame::Object(config_map(recorded, at, *created_at))));
                }
            }
        }
        frames.push((*at, Frame::Object(object)));
    }
    frames
}
