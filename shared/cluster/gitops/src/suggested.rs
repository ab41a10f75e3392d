//! The diff of a dry run, and what the actuator refuses before people approve a model's suggestion.

use picket_core::kinds::Fields;
use picket_core::masking::{Mask, TEMPLATE};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the changed fields as the lines of a diff. A pod template's values are masked.
pub(crate) fn diff(before: &Fields, after: &Fields) -> String {
    let mut mask = Mask::default();
    let [old, new] = [before, after].map(|fields| {
        let mut leaves = BTreeMap::new();
        for (pointer, value) in fields {
            if pointer.starts_with(TEMPLATE) {
                flatten(pointer, &mask.apply(pointer, value), &mut leaves);
            } else {
                flatten(pointer, value, &mut leaves);
            }
        }
        leaves
    });
    let paths: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let changed = paths.into_iter().filter(|at| old.get(*at) != new.get(*at));
    let lines = changed.flat_map(|at| {
        let sides = [('-', old.get(at)), ('+', new.get(at))].into_iter();
        sides.filter_map(move |(sign, value)| Some(format!("{sign}{at}: {}\n", value?)))
    });
    lines.collect()
}

/// An item with a name goes by that name, so that a new variable does not shift the others.
fn flatten(path: &str, value: &Value, leaves: &mut BTreeMap<String, String>) {
    match value {
        Value::Null => {}
        Value::Object(fields) if !fields.is_empty() => {
            for (key, inner) in fields {
                flatten(&format!("{path}/{key}"), inner, leaves);
            }
        }
        Value::Array(items) if has_unique_names(items) => {
            for item in items {
                let name = item["name"].as_str().unwrap_or_default();
                flatten(&format!("{path}/{name}"), item, leaves);
            }
        }
        _ => drop(leaves.insert(path.replace(char::is_control, " "), value.to_string())),
    }
}

fn has_unique_names(items: &[Value]) -> bool {
    let names: BTreeSet<_> = items
        .iter()
        .filter_map(|item| item["name"].as_str())
        .collect();
    names.len() == items.len()
}

/// Returns why a model may not have the workload changed from one pod template to the other.
pub(crate) fn privilege_refusal(current: &Value, earlier: &Value) -> Option<String> {
    let held = privileges(&current["spec"]);
    let gained: Vec<_> = privileges(&earlier["spec"])
        .difference(&held)
        .cloned()
        .collect();
    (!gained.is_empty()).then(|| {
        let gained = gained.join(", ");
        format!(
            "this rollback gives the pods more privileges ({gained}); only a person can ask for it"
        )
    })
}

/// Lists what a pod may do beyond the strictest settings. A setting that is left out counts with its
/// default.
fn privileges(pod: &Value) -> BTreeSet<String> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let account = pod["serviceAccountName"].as_str().unwrap_or("default");
    let mut all = BTreeSet::from([format!("the service account {account}")]);
    for key in ["hostNetwork", "hostPID", "hostIPC", "shareProcessNamespace"] {
        all.extend((pod[key] == true).then(|| key.to_owned()));
    }
    for (key, what) in [
        ("automountServiceAccountToken", "the account's token"),
        ("hostUsers", "the node's users"),
    ] {
        all.extend((pod[key] != false).then(|| what.to_owned()));
    }
    for volume in list(&pod["volumes"]) {
        let path = volume["hostPath"]["path"].as_str();
        all.extend(path.map(|path| format!("the node's {path}")));
    }
    for sysctl in list(&pod["securityContext"]["sysctls"]) {
        all.insert(format!("the sysctl {}", sysctl["name"]));
    }
    for container in [list(&pod["containers"]), list(&pod["initContainers"])].concat() {
        let own = &container["securityContext"];
        let setting = |key: &str| own.get(key).unwrap_or(&pod["securityContext"][key]);
        let user = setting("runAsUser").as_u64();
        let is_confined = |key: &str| {
            let profile = setting(key)["type"].as_str();
            profile.is_some_and(|profile| profile != "Unconfined")
        };
        let flags = [
            (own["privileged"] == true, "privileged mode"),
            (
                own["allowPrivilegeEscalation"] != false,
                "privilege escalation",
            ),
            (own["readOnlyRootFilesystem"] != true, "a writable root"),
            (own["procMount"] == "Unmasked", "an unmasked /proc"),
            (
                user.map_or(*setting("runAsNonRoot") != true, |user| user == 0),
                "root",
            ),
            (!is_confined("seccompProfile"), "no seccomp profile"),
            (
                setting("appArmorProfile")["type"] == "Unconfined",
                "no AppArmor profile",
            ),
            (
                !setting("seLinuxOptions")["type"].is_null(),
                "an SELinux type",
            ),
        ];
        let mut found: Vec<_> = flags
            .iter()
            .filter(|(has, _)| *has)
            .map(|(_, what)| (*what).to_owned())
            .collect();
        let dropped = list(&own["capabilities"]["drop"]);
        let is_dropped = |name: &str| dropped.iter().any(|drop| drop == "ALL" || drop == name);
        let kept = DEFAULT_CAPABILITIES
            .into_iter()
            .filter(|name| !is_dropped(name));
        let added = list(&own["capabilities"]["add"]);
        found.extend(
            kept.chain(added.iter().filter_map(Value::as_str))
                .map(|name| format!("the capability {name}")),
        );
        let ports = list(&container["ports"]).into_iter();
        found
            .extend(ports.filter_map(|port| {
                Some(format!("the node's port {}", port["hostPort"].as_u64()?))
            }));
        let name = container["name"].as_str().unwrap_or_default();
        all.extend(found.into_iter().map(|what| format!("{what} for {name}")));
    }
    all
}

/// Those that containerd grants unless a container drops them.
const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn template(pod: Value, container: Value) -> Value {
        let mut template = json!({"spec": pod});
        template["spec"]["containers"] = json!([container]);
        template["spec"]["containers"][0]["name"] = json!("api");
        template
    }

    #[test]
    fn a_rollback_may_give_up_privileges_but_gain_none() {
        let plain = template(json!({}), json!({"image": "api:1"}));
        let context = |settings| template(json!({}), json!({"securityContext": settings}));
        let pod = |settings| template(settings, json!({}));
        assert_eq!(privilege_refusal(&pod(json!({})), &plain), None);
        for (weaker, stronger, gain) in [
            (&plain, &pod(json!({"hostPID": true})), "hostPID"),
            (
                &plain,
                &pod(json!({"volumes": [{"hostPath": {"path": "/"}}]})),
                "the node's /",
            ),
            (
                &plain,
                &context(json!({"privileged": true})),
                "privileged mode for api",
            ),
            (
                &plain,
                &context(json!({"capabilities": {"add": ["SYS_ADMIN"]}})),
                "SYS_ADMIN",
            ),
            (
                &context(json!({"capabilities": {"drop": ["NET_RAW"]}})),
                &plain,
                "NET_RAW",
            ),
            (
                &pod(json!({"securityContext": {"runAsUser": 1000}})),
                &plain,
                "root for api",
            ),
            (
                &pod(json!({"automountServiceAccountToken": false})),
                &plain,
                "token",
            ),
        ] {
            assert!(
                privilege_refusal(weaker, stronger).unwrap().contains(gain),
                "{gain}"
            );
            assert_eq!(privilege_refusal(stronger, weaker), None, "{gain}");
        }
        assert!(privilege_refusal(&plain, &pod(json!({"serviceAccountName": "admin"}))).is_some());
    }

    #[test]
    fn the_diff_names_each_field_and_hides_values_of_variables() {
        let fields = |image, password| {
            let container = json!({"image": image, "env": [{"name": "PW", "value": password}]});
            Fields::from([(TEMPLATE.to_owned(), template(json!({}), container))])
        };
        assert_eq!(
            diff(&fields("api:2", "swordfish"), &fields("api:1", "hunter2")),
            "-/spec/template/spec/containers/api/env/PW/value: \"(hidden 1)\"\n\
             +/spec/template/spec/containers/api/env/PW/value: \"(hidden 2)\"\n\
             -/spec/template/spec/containers/api/image: \"api:2\"\n\
             +/spec/template/spec/containers/api/image: \"api:1\"\n"
        );
    }
}
