//! Describes objects that were just listed, for the tools. It hides what the history hides, except
//! for the arguments and plain variables of a namespace that has opted in.

#[cfg(test)]
mod tests;

use crate::fields::{array_at, str_at, timestamp_at};
use crate::history::config_lines::{Files, changed_lines, screen_files};
use crate::history::tracked::{self, HashKey};
use crate::reduce::credential::{in_arguments, may_be_credential};
use crate::{History, Kind};
use picket_core::change::{HIDDEN_VALUE, without_hashes};
use picket_core::ports::{PortResult, Task};
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use serde_json::Value;

/// A longer part of an object is split into its fields.
const LINE_BYTES: usize = 700;
/// Fields that fill a model's context and explain no fault.
const NOISE: [&str; 14] = [
    "uid",
    "containerID",
    "imageID",
    "blockOwnerDeletion",
    "lastProbeTime",
    "lastUpdateTime",
    "hostIPs",
    "podIPs",
    "clusterIPs",
    "ipFamilies",
    "ipFamilyPolicy",
    "successThreshold",
    "schedulerName",
    "revisionHistoryLimit",
];

/// Reads one namespace on demand.
pub trait LiveSource: Send + Sync {
    /// MUST refuse a namespace that the observer does not watch, and end within a deadline.
    fn list(&self, kind: Kind, namespace: &str) -> Task<PortResult<Vec<Value>>>;
    /// Returns whether the namespace is in `history.config_map_namespaces`.
    fn has_opted_in(&self, namespace: &str) -> bool;
    /// See [`History::config_edits`]. MUST NOT wait for the cluster.
    fn config_edits(&self, namespace: &str) -> Vec<(Timestamp, String)>;
    /// Runs a task in the background.
    fn spawn(&self, task: Task<()>);
}

/// Returns true for the kinds whose confidential fields are known. No Secret is among them.
#[must_use]
pub fn is_described(kind: Kind) -> bool {
    let untracked = [
        Kind::Pod,
        Kind::ReplicaSet,
        Kind::Job,
        Kind::EndpointSlice,
        Kind::Certificate,
    ];
    kind.is_namespaced() && (History::KINDS.contains(&kind) || untracked.contains(&kind))
}

#[must_use]
pub fn name_of(object: &Value) -> &str {
    str_at(object, "/metadata/name").unwrap_or_default()
}

#[must_use]
pub fn created_at(object: &Value) -> Timestamp {
    timestamp_at(object, "/metadata/creationTimestamp").unwrap_or_default()
}

/// Returns a line with the object's name, and then its status and its other fields.
#[must_use]
pub fn describe(kind: Kind, raw: &Value, has_opted_in: bool) -> Vec<String> {
    // No hash leaves this function, so its key need not be secret.
    let key = HashKey::default();
    let mut copy = tracked::copy(kind, raw, false, &key);
    if has_opted_in {
        reveal(&mut copy, raw);
    }
    if let Some(metadata) = copy["metadata"].as_object_mut() {
        // Selectors match only the labels of pods.
        metadata.retain(|name, _| match name.as_str() {
            "name" | "namespace" => false,
            "labels" => kind == Kind::Pod,
            _ => kind != Kind::EndpointSlice,
        });
    }
    let mut status = raw["status"].clone();
    redact_status(&mut status);
    let mut lines = vec![format!("{} {}", kind.as_str(), name_of(raw))];
    for (path, mut value) in [(".status", status), ("", copy)] {
        remove_noise(&mut value);
        flatten(path, &value, &mut lines);
    }
    if kind == Kind::ConfigMap && has_opted_in {
        for (name, file) in screen_files(raw, &key) {
            lines.push(format!("  .data.{name}:"));
            lines.extend(file.iter().map(|line| format!("    {line}")));
        }
    }
    lines.iter().map(|line| without_hashes(line)).collect()
}

/// Returns the arguments and variables in which two pod templates differ, without their values
/// unless the namespace has opted in.
#[must_use]
pub fn changed_settings(old: &Value, new: &Value, has_opted_in: bool) -> Vec<String> {
    let [old, new] = [old, new].map(|template| settings(template, has_opted_in));
    let lines = changed_lines(&old, &new);
    lines.iter().map(|line| without_hashes(line)).collect()
}

fn settings(template: &Value, has_opted_in: bool) -> Files {
    let mut found = Files::new();
    let mut add = |name: String, raw: &Value, shown: Option<Redacted>| {
        let shown = shown.filter(|_| has_opted_in);
        let shown = shown.map_or_else(|| HashKey::default().hash(raw), String::from);
        // Each flag is compared on its own, or the difference would be lost in a long command.
        let flags = shown.replace(" -", "\n-");
        found.insert(name, flags.lines().map(str::to_owned).collect());
    };
    let lists = ["/spec/initContainers", "/spec/containers"];
    for container in lists.iter().flat_map(|list| array_at(template, list)) {
        let name = str_at(container, "/name").unwrap_or_default();
        let words = Value::from_iter(["command", "args"].map(|list| container[list].clone()));
        add(format!("command of {name}"), &words, command_of(container));
        for variable in array_at(container, "/env") {
            if let Some((label, value)) = str_at(variable, "/name").zip(variable.get("value")) {
                add(format!("{label} in {name}"), value, value_of(variable));
            }
        }
    }
    found
}

/// Returns the command with its arguments, unless they seem to have a credential.
#[must_use]
pub fn command_of(container: &Value) -> Option<Redacted> {
    let words = ["/command", "/args"].map(|list| array_at(container, list));
    let words = Vec::from_iter(words.into_iter().flatten().filter_map(Value::as_str));
    let is_shown = !words.is_empty() && in_arguments(container).is_none();
    // A flag and its secret are two words, so they are redacted together.
    is_shown.then(|| Redacted::new(&words.join(" ")))
}

fn value_of(variable: &Value) -> Option<Redacted> {
    let (name, value) = (str_at(variable, "/name")?, &variable["value"]);
    let text = value.as_str().filter(|_| !may_be_credential(name, value))?;
    Some(Redacted::value_of(name, text))
}

/// Puts the commands and plain variables back into a tracked copy.
fn reveal(copy: &mut Value, raw: &Value) {
    match copy {
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                reveal(item, &raw[index]);
            }
        }
        Value::Object(fields) => {
            if let Some(command) = command_of(raw) {
                fields.shift_remove("args");
                fields.insert("command".to_owned(), command.as_str().into());
            }
            for (name, inner) in fields {
                let variables = inner.as_array_mut().filter(|_| name == "env");
                for (variable, raw) in variables.into_iter().flatten().zip(array_at(raw, "/env")) {
                    if let Some(value) = value_of(raw) {
                        variable["value"] = value.as_str().into();
                    }
                }
                reveal(inner, &raw[name]);
            }
        }
        _ => {}
    }
}

fn redact_status(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(redact_status),
        Value::Object(fields) => {
            // What a container wrote as it ended is a part of its log.
            let is_output = fields.contains_key("exitCode");
            for (name, inner) in fields {
                match inner.as_str().filter(|_| name == "message") {
                    Some(_) if is_output => *inner = HIDDEN_VALUE.into(),
                    Some(message) => *inner = Redacted::new(message).as_str().into(),
                    None => redact_status(inner),
                }
            }
        }
        _ => {}
    }
}

fn remove_noise(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_noise),
        Value::Object(fields) => {
            fields.retain(|name, _| !NOISE.contains(&name.as_str()));
            fields.values_mut().for_each(remove_noise);
        }
        _ => {}
    }
}

/// Writes an object as lines of a path and a short value.
pub fn flatten(path: &str, value: &Value, lines: &mut Vec<String>) {
    let json = value.to_string();
    let is_long = path.is_empty() || json.len() > LINE_BYTES;
    match value {
        Value::Null => {}
        Value::Object(fields) if is_long => {
            for (name, inner) in fields {
                flatten(&format!("{path}.{name}"), inner, lines);
            }
        }
        Value::Array(items) if is_long => {
            for (index, inner) in items.iter().enumerate() {
                flatten(&format!("{path}[{index}]"), inner, lines);
            }
        }
        _ => lines.push(format!("  {path}: {json}")),
    }
}
