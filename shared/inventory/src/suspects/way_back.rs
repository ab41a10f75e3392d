//! Works out how a suspect change can be taken back.

use super::past::Moment;
use super::{Case, keys, repeat, users};
use crate::Kind;
use crate::fields::{array_at, str_at};
use crate::history::HASH_PREFIX;
use picket_core::change::{ChangeType, FieldChange, FieldValue, ObjectChange, PathStep, WayBack};
use picket_core::revert::Revert;
use serde_json::{Value, json};

/// Returns a word that a POSIX shell passes on unchanged.
#[must_use]
pub fn quote_for_shell(word: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(word);
    quoted.expect("only a NUL can be refused").into_owned()
}

fn is_redacted(value: &FieldValue) -> bool {
    matches!(value, FieldValue::Redacted(_))
}

pub(super) fn is_managed(object: &Value) -> bool {
    object["metadata"]["labels"]["picket.dev/managed"] != "false"
}

/// `change` has only the fields that matter.
pub(super) fn find<'a>(
    case: &Case<'a>,
    now: Moment<'a>,
    change: &ObjectChange,
    needs_restart: bool,
) -> WayBack {
    let unknown = |why: &str| WayBack::Unknown(why.to_owned());
    let (old, new) = case.versions();
    let (_, current) = Case {
        after: now,
        ..*case
    }
    .versions();
    let is_workload = Kind::WORKLOADS.contains(&case.kind);
    // A rollback leaves these alone.
    let is_of_settings = current["spec"]["template"].is_object()
        && !change.fields.is_empty()
        && change.fields.iter().all(super::settings::is_setting);
    match change.change_type {
        ChangeType::Created if old.is_null() => {
            return WayBack::Command(kubectl(case, "delete", &[]));
        }
        ChangeType::Edited if is_workload && case.changes(case.target) && !is_of_settings => {
            if !change.fields.is_empty() && change.fields.iter().all(super::template::is_checksum) {
                return unknown(
                    "an earlier pod template would read the same content; restore that from its source",
                );
            }
            return WayBack::OwnRemedy;
        }
        ChangeType::Edited if !change.fields.is_empty() => {}
        ChangeType::Created | ChangeType::Deleted
            if !is_workload && case.kind != Kind::ConfigMap =>
        {
            // Without an annotation, a load balancer or an Ingress could be open to everyone.
            let manifest = manifest(case, old);
            if manifest.contains(HASH_PREFIX) {
                return unknown("a part of the object is redacted; apply it from its source");
            }
            return WayBack::Manifest(manifest);
        }
        _ => return unknown("Picket does not keep the content; apply it from its source"),
    }
    let fields = &change.fields;
    if (fields.iter()).any(|field| is_redacted(&field.before) || is_redacted(&field.after)) {
        return unknown("the value is redacted; restore it from its source");
    }
    if (fields.iter()).any(|field| field.path.get(current) != field.path.get(new)) {
        return unknown("the same field has changed again");
    }
    if (fields.iter()).any(|field| keys(field).eq(["metadata", "deletionTimestamp"])) {
        return unknown("Kubernetes cannot cancel a deletion");
    }
    let is_unchanged = ["spec", "data", "binaryData"]
        .iter()
        .all(|key| new[key] == current[key]);
    let revert = (case.scene.inventory.history.state_of(&change.object)).map(|state| Revert {
        object: change.object.clone(),
        state,
        fields: fields.clone(),
        needs_restart,
    });
    // Picket's own write is the undo of a revert that did harm.
    let may_revert = is_unchanged && !repeat::is_by_picket(change) && is_managed(current);
    if let Some(revert) = revert.filter(|revert| may_revert && revert.check().is_ok())
        && users::of_revert(case, now, &revert)
            .iter()
            .all(|(id, user)| is_managed(user) || *id == case.target.id)
    {
        return WayBack::Revert(revert);
    }
    let mut commands = taint_commands(case, old, new);
    if new["spec"]["unschedulable"] == true && old["spec"]["unschedulable"] != true {
        let node = quote_for_shell(&change.object.name);
        commands.push(format!("kubectl uncordon {node}"));
    }
    let patched = fields
        .iter()
        .filter(|field| !matches!(keys(field).nth(1), Some("taints" | "unschedulable")));
    let operations = json_patch(current, patched);
    if !operations.is_empty() {
        let patch = Value::from(operations).to_string();
        let (command, patch) = (kubectl(case, "patch", &[]), quote_for_shell(&patch));
        commands.push(format!("{command} --type=json -p {patch}"));
    }
    if needs_restart {
        let (kind, id) = (case.target.kind.as_str().to_lowercase(), &case.target.id);
        let words = [
            "kubectl",
            "-n",
            &id.namespace,
            "rollout",
            "restart",
            &kind,
            case.target.name(),
        ];
        commands.push(words.map(quote_for_shell).join(" "));
    }
    WayBack::Command(commands.join(" && "))
}

fn kubectl(case: &Case<'_>, verb: &str, arguments: &[&str]) -> String {
    let (object, kind) = (&case.change.object, case.kind.as_str().to_lowercase());
    let mut words = vec!["kubectl"];
    if !object.namespace.is_empty() {
        words.extend(["-n", &object.namespace]);
    }
    // The name of a role or a binding may look like a flag.
    let joined = format!("{kind}/{}", object.name);
    if object.name.starts_with('-') {
        words.extend([verb, &joined]);
    } else {
        words.extend([verb, &kind, &object.name]);
    }
    words.extend(arguments);
    Vec::from_iter(words.into_iter().map(quote_for_shell)).join(" ")
}

/// The history leaves out the taints that Kubernetes sets, so a patch of the list would lose them.
fn taint_commands(case: &Case<'_>, old: &Value, new: &Value) -> Vec<String> {
    let added = array_at(new, "/spec/taints").iter();
    let added = added.filter(|taint| !array_at(old, "/spec/taints").contains(taint));
    let remove = |taint: &Value| {
        let (key, effect) = (str_at(taint, "/key")?, str_at(taint, "/effect")?);
        Some(kubectl(case, "taint", &[&format!("{key}:{effect}-")]))
    };
    added.filter_map(remove).collect()
}

/// Returns the operations that set fields back. They fail if an item of a list has moved.
fn json_patch<'a>(current: &Value, fields: impl Iterator<Item = &'a FieldChange>) -> Vec<Value> {
    let (mut object, mut operations) = (current.clone(), Vec::new());
    for field in fields {
        let mut restored = object.clone();
        field.path.set(&mut restored, field.before.parsed());
        let (mut pointer, mut is_present) = (String::new(), true);
        let mut wanted = &restored;
        for step in &field.path.0 {
            match step {
                PathStep::Key(key) => {
                    pointer = format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1"));
                    wanted = &wanted[key];
                }
                PathStep::Item { key, value } => {
                    let is_it = |item: &Value| item[key] == *value;
                    let index = array_at(&object, &pointer).iter().position(is_it);
                    let token = index.map_or("-".to_owned(), |index| index.to_string());
                    pointer = format!("{pointer}/{token}");
                    let test =
                        json!({"op": "test", "path": format!("{pointer}/{key}"), "value": value});
                    operations.extend(index.map(|_| test));
                    let mut items = array_at(wanted, "").iter();
                    wanted = items.find(|item| is_it(item)).unwrap_or(&Value::Null);
                }
            }
            is_present = object.pointer(&pointer).is_some();
            if !is_present {
                break;
            }
        }
        operations.push(match wanted {
            Value::Null => json!({"op": "remove", "path": pointer}),
            _ if is_present => json!({"op": "replace", "path": pointer, "value": wanted}),
            _ => json!({"op": "add", "path": pointer, "value": wanted}),
        });
        object = restored;
    }
    operations
}

/// Returns an earlier version as JSON, without what the API server assigns.
fn manifest(case: &Case<'_>, old: &Value) -> String {
    let (object, mut manifest) = (&case.change.object, old.clone());
    manifest["apiVersion"] = case.kind.api_version().into();
    manifest["kind"] = case.kind.as_str().into();
    manifest["metadata"] = json!({"name": object.name});
    if !object.namespace.is_empty() {
        manifest["metadata"]["namespace"] = object.namespace.as_str().into();
    }
    for key in ["labels", "annotations"] {
        if let Some(value) = old["metadata"].get(key) {
            manifest["metadata"][key] = value.clone();
        }
    }
    if let Some(spec) = manifest.get_mut("spec").and_then(Value::as_object_mut) {
        // The address may belong to another Service by now.
        spec.retain(|key, value| key != "clusterIPs" && (key != "clusterIP" || value == "None"));
    }
    format!("{manifest:#}")
}
