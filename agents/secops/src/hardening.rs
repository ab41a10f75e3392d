//! Finds the fields that `harden` could set, where the policy asks for such proposals. Nothing shows
//! in advance whether an image runs without a privilege, so the default is to propose none.

use picket_agent_runtime::CheckInputs;
use picket_core::anomaly::Symptom;
use picket_core::hardening::{CHANGES_MAX, HardeningChange};
use picket_core::policy::HARDENING_LEVEL;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ContainerSpec, Object};
use serde_json::Value;

pub const SPARE_PRIVILEGES: Symptom = Symptom::named("spare_privileges");

/// Returns what the policy's level for the workload asks to change.
pub fn changes_for(workload: &Object, inputs: &CheckInputs<'_>) -> Vec<HardeningChange> {
    let level = inputs.setting_for(&HARDENING_LEVEL, &workload.subject());
    // The API server refuses these fields for Windows pods.
    if level < 1.0 || workload.has_ended() || workload.pod_spec()["os"]["name"] == "windows" {
        return Vec::new();
    }
    missing_fields(workload, level >= 2.0)
}

/// Lists only fields that the template leaves unset, because a value is its author's decision.
fn missing_fields(workload: &Object, is_strict: bool) -> Vec<HardeningChange> {
    use HardeningChange as H;
    let pod = workload.pod_spec();
    let mut changes = vec![H::DefaultSeccomp { container: None }];
    let account = str_at(pod, "/serviceAccountName").or(str_at(pod, "/serviceAccount"));
    // A workload with an account of its own probably calls the API.
    if is_strict && account.is_none_or(|name| name == "default") {
        changes.push(H::NoTokenMount);
    }
    changes.retain(|change| is_unset(pod, change));
    for one in workload.containers().filter(|one| !is_privileged(one)) {
        let container = || one.name.to_owned();
        let mut own = vec![H::NoPrivilegeEscalation {
            container: container(),
        }];
        if is_strict {
            own.push(H::DropAllCapabilities {
                container: container(),
            });
            own.push(H::ReadOnlyRootFilesystem {
                container: container(),
            });
            let (inner, outer) = (&one.fields["securityContext"], &pod["securityContext"]);
            let user = inner["runAsUser"].as_u64().or(outer["runAsUser"].as_u64());
            if user != Some(0) && outer["runAsNonRoot"].is_null() {
                let container = Some(container());
                own.push(H::RunAsNonRoot { container });
            }
        }
        changes.extend(own.into_iter().filter(|new| is_unset(one.fields, new)));
    }
    changes.truncate(CHANGES_MAX);
    changes
}

fn is_unset(parent: &Value, change: &HardeningChange) -> bool {
    let path = change.path().iter();
    path.fold(parent, |value, key| &value[key]).is_null()
}

/// The API server refuses `allowPrivilegeEscalation: false` for such a container.
fn is_privileged(container: &ContainerSpec<'_>) -> bool {
    let added = array_at(container.fields, "/securityContext/capabilities/add");
    container.fields["securityContext"]["privileged"] == true
        || added
            .iter()
            .any(|c| c == "SYS_ADMIN" || c == "CAP_SYS_ADMIN")
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::policy::{SettingValue, SettingValues};
    use picket_core::time::Timestamp;
    use picket_inventory::ClusterObjects;
    use serde_json::json;

    fn fields(level: f64, pod: &Value) -> Vec<String> {
        let objects = ClusterObjects::of_manifests(&[json!({"kind": "Deployment",
            "metadata": {"name": "web", "namespace": "shop"}, "spec": {"template": {"spec": pod}}})]);
        let settings = SettingValues(vec![SettingValue {
            name: HARDENING_LEVEL.name.into_owned(),
            cluster: None,
            namespace: Some("shop".into()),
            selector: Default::default(),
            value: level,
        }]);
        let cluster = "east".into();
        let mut inputs = CheckInputs::new(Some(&cluster), &objects, Timestamp(0));
        inputs.settings = &settings;
        let changes = changes_for(objects.workloads().next().unwrap(), &inputs);
        let mut checks = crate::checks::ALL.iter();
        let check = checks.find(|check| check.name == "missing-hardening");
        let found = (check.unwrap().run)(&inputs);
        assert_eq!(found.len(), usize::from(!changes.is_empty()));
        let last_key = |change: &HardeningChange| change.path().last().unwrap().to_string();
        changes.iter().map(last_key).collect()
    }

    #[test]
    fn the_level_decides_what_is_proposed() {
        let pod = json!({"containers": [{"name": "app"}]});
        assert!(fields(0.0, &pod).is_empty());
        assert_eq!(fields(1.0, &pod), ["type", "allowPrivilegeEscalation"]);
        assert_eq!(
            fields(2.0, &pod).join(" "),
            "type automountServiceAccountToken allowPrivilegeEscalation drop \
             readOnlyRootFilesystem runAsNonRoot"
        );
    }

    #[test]
    fn keeps_what_the_author_has_decided() {
        let own = json!({"allowPrivilegeEscalation": true, "readOnlyRootFilesystem": false});
        let pod = json!({
            "serviceAccountName": "operator",
            "securityContext": {"runAsUser": 0, "seccompProfile": {"type": "Localhost"}},
            "initContainers": [{"name": "setup", "securityContext": {"privileged": true}}],
            "containers": [{"name": "app", "securityContext": own}],
        });
        assert_eq!(fields(2.0, &pod), ["drop"]);
    }
}
