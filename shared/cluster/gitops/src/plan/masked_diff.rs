//! Masks a diff before it leaves the cluster. Any value in a file may become a variable or an
//! argument, so a line keeps its keys, and only those values that are known to be harmless.

use super::RESTART_TIME;
use super::candidates::plain;
use super::patch_text::{COMMIT_TIME, SECRET_LINE};
use crate::yaml;
use picket_core::change::{FieldValue, PathStep};
use picket_core::outcome::Receipt;
use picket_core::quantity;
use picket_core::steps::ObjectStep;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) const HIDDEN: &str = "(hidden)";
const HEADER_STARTS: [&str; 6] = [
    "--- a/",
    "+++ b/",
    "--- /dev/null",
    "+++ /dev/null",
    "--- rendered ",
    "+++ rendered ",
];
const SHOWN_KEYS: [&str; 5] = ["kind", "name", "namespace", "op", "chart"];
/// Charts put a component's name before these, as in `workerImage`.
const SHOWN_KEY_ENDS: [&str; 4] = ["image", "tag", "version", "revision"];
/// Enough for replicas, ports and sizes, and too few for a password.
const FIGURE_DIGITS_MAX: usize = 4;

pub(super) fn has_hidden_values(step: &ObjectStep) -> bool {
    let mut values = step
        .edits
        .iter()
        .flat_map(|edit| [&edit.from, edit.to.shown()]);
    values.any(|value| matches!(value, FieldValue::Redacted(_)))
}

fn add_keys(names: &mut BTreeSet<String>, value: &Value) {
    match value {
        Value::Object(fields) => {
            names.extend(fields.keys().cloned());
            fields.values().for_each(|inner| add_keys(names, inner));
        }
        Value::Array(items) => items.iter().for_each(|item| add_keys(names, item)),
        _ => {}
    }
}

/// The values that the ledger shows anyway.
pub(super) struct HarmlessValues {
    values: BTreeSet<String>,
    /// Set for a restore of hidden values. Any key of a file may hold one, or be a part of one, so
    /// apart from `values` only these names and keys are shown.
    only_names: Option<BTreeSet<String>>,
}

impl HarmlessValues {
    fn new() -> Self {
        Self {
            values: [COMMIT_TIME.to_owned()].into(),
            only_names: None,
        }
    }

    pub(super) fn of(receipt: &Receipt) -> Self {
        let mut values = Self::new();
        for fields in receipt.shown_fields() {
            fields.values().for_each(|value| values.add(value));
        }
        values
    }

    pub(super) fn of_steps(steps: &[ObjectStep]) -> Self {
        let mut values = Self::new();
        values.add(&json!(RESTART_TIME));
        let mut names = BTreeSet::new();
        for step in steps {
            names.extend([step.object.kind.clone(), step.object.name.clone()]);
            for edit in &step.edits {
                for side in [&edit.from, edit.to.shown()] {
                    let value = side.parsed().unwrap_or_default();
                    values.add(&value);
                    add_keys(&mut names, &value);
                }
                for part in &edit.path.0 {
                    let (PathStep::Key(name) | PathStep::Item { value: name, .. }) = part;
                    names.insert(name.clone());
                }
            }
        }
        values.only_names = steps.iter().any(has_hidden_values).then_some(names);
        values
    }

    /// Returns true if the value has no part that the ledger does not show.
    pub(super) fn cover(&self, value: &Value) -> bool {
        match value {
            Value::Null => true,
            Value::Object(fields) => fields.values().all(|inner| self.cover(inner)),
            Value::Array(items) => items.iter().all(|item| self.cover(item)),
            _ => plain(value)
                .lines()
                .all(|line| self.values.contains(line.trim())),
        }
    }

    fn add(&mut self, value: &Value) {
        match value {
            Value::Object(fields) => fields.values().for_each(|inner| self.add(inner)),
            Value::Array(items) => items.iter().for_each(|item| self.add(item)),
            _ => {
                let text = plain(value);
                // A file may set only the tag of an image.
                let parts = text.lines().chain(text.rsplit(':').take(1));
                self.values.extend(parts.map(|part| part.trim().to_owned()));
            }
        }
    }

    /// Masks the lines of a unified diff.
    pub(super) fn mask(&self, diff: &str) -> String {
        let mask = |line: &str| {
            let is_header = HEADER_STARTS.iter().any(|start| line.starts_with(start));
            if is_header || !line.starts_with([' ', '+', '-']) {
                return format!("{line}\n");
            }
            let content = line[1..].trim_start();
            let content = content.strip_prefix("- ").unwrap_or(content);
            let indent = &line[..line.len() - content.len()];
            format!("{indent}{}\n", self.mask_content(content))
        };
        diff.lines().map(mask).collect()
    }

    fn mask_content(&self, content: &str) -> String {
        let is_layout = content.chars().all(|c| "{}[],- ".contains(c));
        if is_layout || content == SECRET_LINE || self.values.contains(content) {
            return content.to_owned();
        }
        // A comment may hold the previous password.
        let content = content.split('#').next().unwrap_or_default().trim_end();
        let documents = yaml::documents(content.trim_end_matches(','));
        let value = documents.ok().and_then(|all| all.into_iter().next());
        let Some(value) = value.filter(|value| !value.is_null()) else {
            return HIDDEN.to_owned();
        };
        match self.mask_value("", &value) {
            masked if masked == value => content.to_owned(),
            Value::Object(fields) if !content.starts_with('{') => {
                let entry = |(key, value)| format!("{key}: {}", plain(value));
                fields.iter().map(entry).collect()
            }
            masked => plain(&masked),
        }
    }

    fn mask_value(&self, key: &str, value: &Value) -> Value {
        let is_key = |key: &String| {
            let is_word = key
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "_-./".contains(c));
            let is_known = self
                .only_names
                .as_ref()
                .is_none_or(|names| names.contains(key));
            SHOWN_KEYS.contains(&key.as_str()) || (is_word && is_known)
        };
        match value {
            Value::Object(fields) if fields.keys().all(is_key) => {
                let masked = fields.iter();
                masked
                    .map(|(key, inner)| (key, self.mask_value(key, inner)))
                    .collect()
            }
            Value::Array(items) => items.iter().map(|item| self.mask_value("", item)).collect(),
            Value::Null => Value::Null,
            Value::Bool(_) if self.only_names.is_none() => value.clone(),
            _ if !value.is_object() && self.is_shown(key, &plain(value)) => value.clone(),
            _ => json!(HIDDEN),
        }
    }

    fn is_shown(&self, key: &str, text: &str) -> bool {
        let key = key.to_lowercase();
        if let Some(names) = &self.only_names {
            return (key != "value" && self.values.contains(text))
                || (SHOWN_KEYS.contains(&key.as_str()) && names.contains(text));
        }
        let is_figure = quantity::parse(text).is_some()
            && text.matches(char::is_numeric).count() <= FIGURE_DIGITS_MAX;
        text.is_empty()
            || self.values.contains(text)
            || SHOWN_KEYS.contains(&key.as_str())
            || SHOWN_KEY_ENDS.iter().any(|end| key.ends_with(end))
            || (key == "path" && text.starts_with("/spec/"))
            || (is_figure && !key.is_empty() && key != "value")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hides_the_keys_inside_a_hidden_value() {
        let harmless = HarmlessValues {
            only_names: Some(["users".to_owned()].into()),
            ..HarmlessValues::new()
        };
        for (line, masked) in [
            ("+  users: k7Qz", "+  users: (hidden)"),
            ("+    k7Qz: admin", "+    (hidden)"),
            ("+    k7Qz:", "+    (hidden)"),
        ] {
            assert_eq!(harmless.mask(line), format!("{masked}\n"));
        }
    }

    #[test]
    fn keeps_keys_figures_and_the_values_of_the_receipt() {
        let image = "/spec/template/spec/containers/0/image".to_owned();
        let harmless = HarmlessValues::of(&Receipt {
            after: [(image, json!("shop/cart:1.7.0"))].into(),
            ..Receipt::default()
        });
        for line in [
            "--- a/cart.yaml",
            "@@ -1,2 +1,2 @@",
            "+    value: 1.7.0",
            "-  newTag: \"1.8.0\"",
            "   - name: DB",
            "   limits: {cpu: 250m, memory: 512Mi}",
            "+  patch: |-",
            " env:",
            " ---",
        ] {
            assert_eq!(harmless.mask(line), format!("{line}\n"));
        }
        for (line, masked) in [
            ("-    value: k7Qz", "-    value: (hidden)"),
            ("+    value: 1234", "+    value: (hidden)"),
            ("+  - --key=k7Qz", "+  - (hidden)"),
            ("+  \"db\": \"k7Qz\",", "+  db: (hidden)"),
            (" args: [run, k7Qz]", " args: [\"(hidden)\",\"(hidden)\"]"),
            ("+DB=k7Qz", "+(hidden)"),
            ("+# was k7Qz", "+(hidden)"),
            ("+replicas: 3 # k7Qz", "+replicas: 3"),
            ("+  curl -H \"Key: k7Qz", "+  (hidden)"),
            ("+  db: {{ .Values.db | default \"k7Qz\" }}", "+  (hidden)"),
        ] {
            assert_eq!(harmless.mask(line), format!("{masked}\n"));
        }
    }
}
