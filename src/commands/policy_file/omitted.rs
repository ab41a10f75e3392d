//! Keeps the safeguards that a file leaves out.

use super::PolicyFile;
use picket_core::policy::Policy;
use picket_core::time::Timestamp;
use serde_json::Value;

/// Keys of a policy that decide nothing.
const BOOKKEEPING: [&str; 3] = ["version", "file", "comment"];

impl PolicyFile {
    /// Returns the policy that follows `in_force`, and prints what the missing keys do.
    pub(crate) fn completed(&self, in_force: &Policy, now: Timestamp) -> anyhow::Result<Policy> {
        let (policy, notes) = self.keep_omitted(in_force, now)?;
        for note in notes {
            eprintln!("note: {note}");
        }
        Ok(policy)
    }

    /// Gives each missing key the stricter of its default and its value in force.
    pub(super) fn keep_omitted(
        &self,
        in_force: &Policy,
        now: Timestamp,
    ) -> anyhow::Result<(Policy, Vec<String>)> {
        let mut current = serde_json::to_value(in_force)?;
        let mut omitted = Vec::new();
        find_omitted(&current, &self.written, &[], &mut omitted);
        let mut next = serde_json::to_value(&self.policy)?;
        let mut notes = Vec::new();
        for path in omitted {
            let default = replace(&mut next, &path, None);
            // Each key is tried alone, because the file may loosen others on purpose.
            let value = replace(&mut current, &path, default.clone());
            let trial: Policy = serde_json::from_value(current.clone())?;
            replace(&mut current, &path, value.clone());
            // People write `cooldown: 5m`.
            let key = path.join(".");
            let key = key.trim_end_matches("_ms");
            if trial.is_looser_than(in_force, now) {
                notes.push(format!(
                    "`{key}` is missing, so it keeps its value; write it to change it"
                ));
                replace(&mut next, &path, value);
            } else {
                if !trial.differences_from(in_force).is_empty() {
                    notes.push(format!("`{key}` is missing, so it returns to its default"));
                }
                replace(&mut next, &path, default);
            }
        }
        let mut policy: Policy = serde_json::from_value(next)?;
        policy.tighten_agents_to_mesh();
        policy
            .agents
            .retain(|_, section| *section != Default::default());
        Ok((policy, notes))
    }
}

/// Collects the paths of the values in `current` that `written` lacks. A list is one value.
fn find_omitted(current: &Value, written: &Value, path: &[String], found: &mut Vec<Vec<String>>) {
    let Some(section) = current.as_object() else {
        if written.is_null() {
            found.push(path.to_vec());
        }
        return;
    };
    // `{}` says "none", which the general limits cannot be.
    let can_be_empty = path.first().is_some_and(|top| top != "limits");
    if can_be_empty && written.as_object().is_some_and(serde_json::Map::is_empty) {
        return;
    }
    for (key, value) in section {
        if path.is_empty() && BOOKKEEPING.contains(&key.as_str()) {
            continue;
        }
        let inner = match &written[key] {
            Value::Null => &written[key.trim_end_matches("_ms")],
            inner => inner,
        };
        let path = [path, std::slice::from_ref(key)].concat();
        find_omitted(value, inner, &path, found);
    }
}

/// Sets or removes the value at `path`, and returns the previous one.
fn replace(policy: &mut Value, path: &[String], value: Option<Value>) -> Option<Value> {
    let (key, sections) = path.split_last()?;
    let mut section = policy.as_object_mut()?;
    for name in sections {
        let inner = section.entry(name).or_insert(serde_json::json!({}));
        section = inner.as_object_mut()?;
    }
    match value {
        Some(value) => section.insert(key.clone(), value),
        None => section.remove(key),
    }
}
