use super::*;
use serde_json::json;

const SECRET: &str = "hunter2";

fn pod_spec() -> Value {
    json!({
        "hostPID": true,
        "nodeName": "n1",
        "containers": [{
            "name": "app",
            "image": "shop/app:1",
            "command": [SECRET],
            "args": [SECRET],
            "env": [{"name": "PASSWORD", "value": SECRET}, format!("KEY={SECRET}")],
            "lifecycle": {"postStart": {"exec": {"command": [SECRET]}}},
            "livenessProbe": {"httpGet": {"httpHeaders": [{"name": "Key", "value": SECRET}]}},
            "resources": {"requests": {"cpu": "1"}},
            "securityContext": {"privileged": true},
        }],
        "volumes": [{"name": "share", "csi": {"volumeAttributes": {"key": SECRET}}}],
    })
}

#[test]
fn no_kind_keeps_confidential_or_restless_fields() {
    let metadata = json!({
        "name": "a",
        "resourceVersion": SECRET,
        "annotations": {"kubectl.kubernetes.io/last-applied-configuration": SECRET},
        "managedFields": [{"manager": SECRET}],
    });
    let template = json!({"metadata": metadata, "spec": pod_spec()});
    for kind in Kind::ALL {
        let spec = match kind {
            Kind::Pod => pod_spec(),
            Kind::CronJob => json!({"jobTemplate": {"spec": {"template": template}}}),
            _ if kind.group() == "apps" || matches!(kind, Kind::Job | Kind::Rollout) => {
                json!({"template": template, "strategy": {"canary": {"args": SECRET}}})
            }
            _ => json!({}),
        };
        let status = json!({"conditions": [{"lastHeartbeatTime": SECRET}]});
        let object = json!({"metadata": metadata, "spec": spec, "status": status, "data": {"password": SECRET}});
        let reduced = reduce(kind, &object).map(|object| object.fields.to_string());
        let is_kept = Kind::FOR_CHECKS.contains(&kind) || kind == Kind::ConfigMap;
        assert_eq!(reduced.is_some(), is_kept);
        assert!(!reduced.unwrap_or_default().contains(SECRET), "{kind:?}");
    }
}

#[test]
fn pod_keeps_its_spec_unless_checks_can_read_its_template() {
    let spec_under = |api_version: &str| {
        let owner = json!({"apiVersion": api_version, "kind": "StatefulSet", "controller": true});
        let pod =
            json!({"metadata": {"name": "a", "ownerReferences": [owner]}, "spec": pod_spec()});
        let pod = reduce(Kind::Pod, &pod).unwrap();
        (pod.is_created_from_template(), pod.fields["spec"].clone())
    };
    let resources = json!({"requests": {"cpu": "1"}});
    let small = json!({
        "nodeName": "n1",
        "containers": [{"name": "app", "resources": resources, "securityContext": {"privileged": true}}],
        "volumes": [{"name": "share"}],
    });
    assert_eq!(spec_under("apps/v1"), (true, small));
    let whole = json!({
        "nodeName": "n1",
        "hostPID": true,
        "containers": [{
            "name": "app",
            "resources": resources,
            "image": "shop/app:1",
            "securityContext": {"privileged": true},
            "env": [{"name": "PASSWORD", "credential": "likely"}],
            "lifecycle": {"postStart": {}},
            "livenessProbe": {"httpGet": {}},
        }],
        "volumes": [{"name": "share", "csi": {}}],
    });
    assert_eq!(spec_under("apps.kruise.io/v1beta1"), (false, whole));
}
