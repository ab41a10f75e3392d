//! The bounds of a change in a pod template.

use super::{adds_item, check_fields, is_off, items, keys, present};
use crate::limits::{Message, Wording};
use serde_json::Value;

const POD_FIELDS: [&str; 19] = [
    "affinity",
    "containers",
    "dnsConfig",
    "dnsPolicy",
    "enableServiceLinks",
    "hostAliases",
    "hostname",
    "imagePullSecrets",
    "initContainers",
    "nodeSelector",
    "readinessGates",
    "resources",
    "schedulerName",
    "schedulingGates",
    "subdomain",
    "terminationGracePeriodSeconds",
    "tolerations",
    "topologySpreadConstraints",
    "volumes",
];
/// A change may only take these away. A `nodeName` gets around the node's taints.
const POD_PRIVILEGES: [&str; 5] = [
    "hostIPC",
    "hostNetwork",
    "hostPID",
    "nodeName",
    "shareProcessNamespace",
];
const CONTAINER_FIELDS: [&str; 20] = [
    "args",
    "command",
    "env",
    "envFrom",
    "image",
    "imagePullPolicy",
    "lifecycle",
    "livenessProbe",
    "ports",
    "readinessProbe",
    "resizePolicy",
    "resources",
    "restartPolicy",
    "startupProbe",
    "stdin",
    "terminationMessagePath",
    "terminationMessagePolicy",
    "tty",
    "volumeMounts",
    "workingDir",
];
/// Labels and annotations under other domains steer AppArmor, and webhooks that add containers,
/// Secrets or a cloud's identity.
const PLAIN_DOMAINS: [&str; 5] = [
    "app.kubernetes.io",
    "helm.sh",
    "kubectl.kubernetes.io",
    "prometheus.io",
    "reloader.stakater.com",
];
/// The fields of a volume that gives a pod no Secret and nothing of its node.
const PLAIN_VOLUME: [&str; 5] = [
    "configMap",
    "downwardAPI",
    "emptyDir",
    "name",
    "persistentVolumeClaim",
];
const PLAIN_VALUE_FROM: [&str; 3] = ["configMapKeyRef", "fieldRef", "resourceFieldRef"];
const PLAIN_ENV_FROM: [&str; 2] = ["configMapRef", "prefix"];
/// The probes and hooks of a container.
const HANDLERS: [&str; 5] = [
    "/lifecycle/postStart",
    "/lifecycle/preStop",
    "/livenessProbe",
    "/readinessProbe",
    "/startupProbe",
];

pub(super) fn check_template(old: &Value, new: &Value) -> Result<(), Message> {
    check_fields("spec.template", old, new, |key| {
        matches!(key, "metadata" | "spec")
    })?;
    let (old_marks, new_marks) = (&old["metadata"], &new["metadata"]);
    let maps = ["labels", "annotations"];
    check_fields("spec.template.metadata", old_marks, new_marks, |key| {
        maps.contains(&key)
    })?;
    for map in maps {
        let at = format!("spec.template.metadata.{map}");
        check_fields(&at, &old_marks[map], &new_marks[map], |key| {
            let domain = key.split_once('/').map_or("", |(domain, _)| domain);
            !domain.contains('.') || PLAIN_DOMAINS.contains(&domain)
        })?;
    }
    check_pod(&old["spec"], &new["spec"])
}

fn check_pod(old: &Value, new: &Value) -> Result<(), Message> {
    let wording = Wording::Current;
    let is_critical = |class: &Value| {
        class
            .as_str()
            .is_some_and(|name| name.starts_with("system-"))
    };
    check_fields("spec.template.spec", old, new, |key| {
        POD_FIELDS.contains(&key)
            || (POD_PRIVILEGES.contains(&key) && is_off(&new[key]))
            || (key == "priorityClassName" && !is_critical(&new[key]))
    })?;
    for list in ["containers", "initContainers", "volumes"] {
        if adds_item(&old[list], &new[list], |item| Some(&item["name"])) {
            return Err(wording.never_adds(list));
        }
    }
    if adds_item(&old["tolerations"], &new["tolerations"], Some) {
        return Err(wording.never_adds("tolerations"));
    }
    if adds_item(&old["imagePullSecrets"], &new["imagePullSecrets"], Some) {
        return Err(wording.never_adds_secret("imagePullSecrets"));
    }
    if adds_item(&old["volumes"], &new["volumes"], |volume| {
        beyond(volume, &PLAIN_VOLUME)
    }) {
        return Err(wording.never_opens_volume("volumes"));
    }
    for list in ["containers", "initContainers"] {
        for container in items(&new[list]) {
            let earlier = named_like(&old[list], container);
            let name = container["name"].as_str().unwrap_or_default();
            let at = format!("{list}[{}]", name.replace(char::is_control, " "));
            check_container(&at, earlier, container)?;
            check_mounts(&at, earlier, container, &new["volumes"])?;
        }
    }
    Ok(())
}

fn check_container(at: &str, old: &Value, new: &Value) -> Result<(), Message> {
    let wording = Wording::Current;
    check_fields(at, old, new, |key| CONTAINER_FIELDS.contains(&key))?;
    let (old_env, new_env) = (&old["env"], &new["env"]);
    if adds_item(old_env, new_env, |variable| {
        beyond(&variable["valueFrom"], &PLAIN_VALUE_FROM)
    }) {
        return Err(wording.never_adds_secret(format!("{at}.env")));
    }
    if adds_item(&old["envFrom"], &new["envFrom"], |source| {
        beyond(source, &PLAIN_ENV_FROM)
    }) {
        return Err(wording.never_adds_secret(format!("{at}.envFrom")));
    }
    if adds_item(&old["ports"], &new["ports"], |port| {
        Some((
            present(&port["hostPort"])?,
            &port["hostIP"],
            &port["protocol"],
        ))
    }) {
        return Err(wording.never_reaches_host(format!("{at}.ports.hostPort")));
    }
    if adds_item(old_env, new_env, |variable| {
        expanding(&variable["value"]).and(Some(variable))
    }) {
        return Err(wording.never_expands(format!("{at}.env")));
    }
    for list in ["command", "args"] {
        if adds_item(&old[list], &new[list], expanding) {
            return Err(wording.never_expands(format!("{at}.{list}")));
        }
    }
    for pointer in HANDLERS {
        let [old, new] = [old, new].map(|side| side.pointer(pointer).unwrap_or(&Value::Null));
        let field = || format!("{at}{}", pointer.replace('/', "."));
        // The kubelet sends these requests, from the node's network.
        let is_aimed =
            |&request: &&str| !new[request]["host"].is_null() && new[request] != old[request];
        if let Some(request) = ["httpGet", "tcpSocket"].into_iter().find(is_aimed) {
            return Err(wording.never_reaches_host(format!("{}.{request}.host", field())));
        }
        if adds_item(&old["exec"]["command"], &new["exec"]["command"], expanding) {
            return Err(wording.never_expands(field()));
        }
    }
    Ok(())
}

/// A mount that the container has may move. Any other must be of a plain volume.
fn check_mounts(at: &str, old: &Value, new: &Value, volumes: &Value) -> Result<(), Message> {
    let is_plain = |mount: &Value| {
        let propagation = &mount["mountPropagation"];
        beyond(named_like(volumes, mount), &PLAIN_VOLUME).is_none()
            && (propagation.is_null() || propagation == "None")
            && expanding(&mount["subPathExpr"]).is_none()
    };
    let access = |mount: &Value| {
        let mut fields = mount.as_object().cloned().unwrap_or_default();
        fields.shift_remove("mountPath");
        (!is_plain(mount)).then_some(fields)
    };
    if adds_item(&old["volumeMounts"], &new["volumeMounts"], access) {
        return Err(Wording::Current.never_opens_volume(format!("{at}.volumeMounts")));
    }
    Ok(())
}

/// Returns the item of the list that has the name of `item`, or null.
fn named_like<'a>(list: &'a Value, item: &Value) -> &'a Value {
    let found = items(list)
        .iter()
        .find(|other| other["name"] == item["name"]);
    found.unwrap_or(&Value::Null)
}

/// Returns the object if it has another field than the `plain` ones.
fn beyond<'a>(object: &'a Value, plain: &[&str]) -> Option<&'a Value> {
    keys(object)
        .any(|key| !plain.contains(&key))
        .then_some(object)
}

/// Returns the text if the kubelet would put a variable into it, which may hold a Secret.
fn expanding(text: &Value) -> Option<&str> {
    text.as_str().filter(|text| text.contains("$("))
}
