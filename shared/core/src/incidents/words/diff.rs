//! What an action changes, object by object. The dashboard, chat and the command line all show this.

use crate::action::{Action, Reversibility};
use crate::change::{
    ChangedObject, FieldChange, FieldPath, FieldValue, HIDDEN_VALUE, PathStep, without_hashes,
};
use crate::coordination::{LedgerEntry, StepState};
use crate::outcome::{Receipt, Report};
use crate::proposal::Work;
use crate::steps::Operation;
use crate::time::Timestamp;
use crate::visible;
use serde_json::Value;

/// The levels that every workload has, which tell a reader nothing.
const USUAL_LEVELS: [&str; 6] = [
    "spec",
    "template",
    "jobTemplate",
    "metadata",
    "containers",
    "value",
];
/// Users choose the keys below these, so none of them is a usual level.
const FREE_LEVELS: [&str; 4] = ["data", "labels", "annotations", "selector"];

/// A field with its two values, without hashes. An absent value is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldDiff {
    pub field: String,
    pub before: String,
    pub after: String,
}

/// What an action that names its own edits does to one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectDiff {
    /// For example `ConfigMap settings`.
    pub object: String,
    /// True if the action creates the object, so that its undo deletes it.
    pub is_created: bool,
    /// Clauses on what follows from the write.
    pub effects: Vec<String>,
    /// Set once a change of several objects has begun.
    pub state: Option<StepState>,
    pub fields: Vec<FieldDiff>,
}

impl FieldDiff {
    /// Describes a field with its whole values.
    #[must_use]
    pub fn of(field: &FieldChange) -> Self {
        let text = |value: &FieldValue| match parse(value) {
            Some(value @ (Value::Array(_) | Value::Object(_))) => format!("{value:#}"),
            Some(Value::String(text)) if text.contains('\n') => text,
            other => value_text(other.as_ref()),
        };
        let [before, mut after] = [&field.before, &field.after].map(|v| without_hashes(&text(v)));
        if after == before && after == HIDDEN_VALUE {
            "(changed)".clone_into(&mut after);
        }
        Self {
            field: field_name(&field.path),
            before,
            after,
        }
    }

    /// Turns it into what an undo does.
    pub const fn reverse(&mut self) {
        std::mem::swap(&mut self.before, &mut self.after);
    }
}

impl ObjectDiff {
    /// Returns nothing for an action whose fields depend on its target, such as a rollback.
    #[must_use]
    pub fn of_action(action: &Action) -> Vec<Self> {
        let parts = action.parts();
        let diffs = parts.iter().filter_map(|part| Self::of_part(part, false));
        diffs.collect()
    }

    /// Adds the state of each step. For an undo, it shows the way back of the steps that landed.
    #[must_use]
    pub fn of_entry(entry: &LedgerEntry) -> Vec<Self> {
        let undone = match &entry.work {
            Work::Undo { receipt, .. } => Some(receipt),
            Work::Do { .. } => None,
        };
        let parts = entry.work.action().parts();
        let diffs = parts.iter().enumerate().filter_map(|(number, part)| {
            if undone.is_some_and(|receipt| !has_landed(part, receipt)) {
                return None;
            }
            Some(Self {
                state: entry.steps.get(number).copied(),
                ..Self::of_part(part, undone.is_some())?
            })
        });
        diffs.collect()
    }

    fn of_part(part: &Action, is_undo: bool) -> Option<Self> {
        let (mut fields, mut is_created) = (Vec::new(), false);
        let object = if let Some(step) = part.remediation.steps().first() {
            for edit in &step.edits {
                let [now, earlier] = [&edit.from, edit.to.shown()].map(parse);
                split(&edit.path, now.as_ref(), earlier.as_ref(), &mut fields);
            }
            for field in &mut fields {
                field.before = without_hashes(&field.before);
                field.after = name_earlier_values(&field.after, step.good_until);
            }
            is_created = step.operation == Operation::Create;
            &step.object
        } else {
            let revert = part.remediation.revert()?;
            for made in &revert.fields {
                let [now, earlier] = [&made.after, &made.before].map(parse);
                split(&made.path, now.as_ref(), earlier.as_ref(), &mut fields);
            }
            &revert.object
        };
        if is_undo {
            fields.iter_mut().for_each(FieldDiff::reverse);
        }
        Some(Self {
            object: object_name(object),
            is_created,
            effects: describe_effects(part, is_created, is_undo),
            state: None,
            fields,
        })
    }

    /// Writes, for example, `Deployment api (applied): a rollout replaces the pods of api`.
    #[must_use]
    pub fn heading(&self) -> String {
        let mut heading = self.object.clone();
        if let Some(state) = self.state {
            heading = format!("{heading} ({})", describe_step(state));
        }
        if !self.effects.is_empty() {
            heading = format!("{heading}: {}", self.effects.join("; "));
        }
        heading
    }

    /// Returns each heading, followed by the values that go (`-`) and those that come (`+`).
    #[must_use]
    pub fn lines(objects: &[Self]) -> Vec<String> {
        let mut lines = Vec::new();
        for object in objects {
            lines.push(object.heading());
            for diff in &object.fields {
                for (sign, text) in [('-', &diff.before), ('+', &diff.after)] {
                    let field = &diff.field;
                    lines.extend(text.lines().map(|line| format!("{sign} {field}: {line}")));
                }
            }
        }
        lines.iter().map(|line| visible::line(line)).collect()
    }

    /// Says how far each step has got, once a change of several objects has begun.
    #[must_use]
    pub fn progress(entry: &LedgerEntry) -> Option<String> {
        let steps = Self::of_entry(entry).into_iter();
        let steps: Vec<_> = steps
            .filter_map(|step| Some(format!("{}: {}", step.object, describe_step(step.state?))))
            .collect();
        (!steps.is_empty()).then(|| steps.join("; "))
    }
}

/// Describes what the actuator has reported.
#[must_use]
pub fn describe_report(report: &Report) -> String {
    match report {
        Report::Applied { receipt } => {
            let receipts = match receipt.steps.as_slice() {
                [] => std::slice::from_ref(receipt),
                steps => steps,
            };
            let objects = receipts.iter().map(|written| &written.object);
            let names: Vec<_> = objects
                .map(|object| format!("{} {}/{}", object.kind, object.namespace, object.name))
                .collect();
            format!("applied to {}", names.join(", "))
        }
        Report::NoEffect { why } => format!("no effect: {why}"),
        Report::CannotTell { why, .. } => format!("outcome unknown: {why}"),
    }
}

const fn describe_step(state: StepState) -> &'static str {
    match state {
        StepState::NotStarted => "not started",
        StepState::Running => "running",
        StepState::Applied => "applied",
        StepState::Failed => "not applied",
        StepState::Unknown => "may or may not be applied",
        StepState::Undone => "undone",
    }
}

fn describe_effects(part: &Action, is_created: bool, is_undo: bool) -> Vec<String> {
    let (effects, mut clauses) = (part.effects(), Vec::new());
    if is_created {
        let verb = if is_undo { "deletes" } else { "creates" };
        clauses.push(format!("Picket {verb} it"));
    }
    if effects.replaces_pods {
        let workload = part.service.workload_name();
        clauses.push(format!("a rollout replaces the pods of {workload}"));
    }
    if effects.widens_exposure && !is_undo {
        clauses.push("more traffic may reach the pods".to_owned());
    }
    if effects.undo == Reversibility::None {
        clauses.push("this cannot be undone".to_owned());
    }
    clauses
}

/// A receipt without steps, and that of a commit, is for the whole action.
fn has_landed(part: &Action, receipt: &Receipt) -> bool {
    let Some(step) = part.remediation.steps().first() else {
        return true;
    };
    let mut written = receipt.steps.iter().map(|landed| &landed.object);
    receipt.steps.is_empty()
        || receipt.object.to_cluster_object().is_some()
        || written.any(|object| object.kind == step.object.kind && object.name == step.object.name)
}

fn object_name(object: &ChangedObject) -> String {
    visible::line(&format!("{} {}", object.kind, object.name))
}

/// The store's redaction can break a value's JSON, and the field must not look absent then.
fn parse(value: &FieldValue) -> Option<Value> {
    match value {
        FieldValue::Absent => None,
        FieldValue::Json(text) | FieldValue::Redacted(text) => {
            Some(serde_json::from_str(text).unwrap_or_else(|_| text.as_str().into()))
        }
    }
}

/// Writes, for example, `api › env › DB`.
fn field_name(path: &FieldPath) -> String {
    let (mut names, mut is_free) = (Vec::new(), path.0.len() == 1);
    for step in &path.0 {
        match step {
            PathStep::Key(key) if !is_free && USUAL_LEVELS.contains(&key.as_str()) => {}
            PathStep::Key(name) | PathStep::Item { value: name, .. } => names.push(name.as_str()),
        }
        is_free |= matches!(step, PathStep::Key(key) if FREE_LEVELS.contains(&key.as_str()));
    }
    names.join(" › ")
}

fn value_text(value: Option<&Value>) -> String {
    match value {
        None => String::new(),
        // "80" differs from 80, so a text that could be another value keeps its quotes.
        Some(Value::String(text)) if serde_json::from_str::<Value>(text).is_err() => {
            quote_if_unclear(text)
        }
        Some(other) => visible::json(&other.to_string()),
    }
}

/// Quotes a text whose end or characters a reader could not see.
fn quote_if_unclear(text: &str) -> String {
    let is_clear =
        text.ends_with(|c: char| !c.is_whitespace()) && text.chars().all(visible::is_visible);
    if is_clear {
        text.to_owned()
    } else {
        visible::json(&Value::from(text).to_string())
    }
}

/// Looks into objects and into texts of several lines, and adds the parts that differ.
fn split(path: &FieldPath, old: Option<&Value>, new: Option<&Value>, found: &mut Vec<FieldDiff>) {
    if old == new {
        return;
    }
    let sides = [old, new].into_iter().flatten();
    let maps: Option<Vec<_>> = sides.clone().map(Value::as_object).collect();
    let mut keys: Vec<_> = maps.iter().flatten().flat_map(|map| map.keys()).collect();
    keys.sort();
    keys.dedup();
    let texts: Option<Vec<_>> = sides.map(Value::as_str).collect();
    if !keys.is_empty() {
        for key in keys {
            let mut inner = path.clone();
            inner.0.push(PathStep::Key(key.clone()));
            let [old, new] = [old, new].map(|side| side.and_then(|map| map.get(key)));
            split(&inner, old, new, found);
        }
    } else if texts.is_some_and(|texts| texts.iter().any(|text| text.trim_end().contains('\n'))) {
        let [old, new] = [old, new].map(|side| side.and_then(Value::as_str));
        found.extend(changed_lines(&field_name(path), old, new));
    } else {
        found.push(FieldDiff {
            field: field_name(path),
            before: value_text(old),
            after: value_text(new),
        });
    }
}

/// Leaves out the lines that two texts share at their ends, and all shared lines if none was added
/// or removed.
fn changed_lines(field: &str, old: Option<&str>, new: Option<&str>) -> Vec<FieldDiff> {
    let lines = |text: Option<&str>| -> Vec<String> {
        let lines = text.into_iter().flat_map(|text| text.split_inclusive('\n'));
        let lines = lines.map(|line| line.strip_suffix('\n').unwrap_or(line));
        lines.map(quote_if_unclear).collect()
    };
    let [old_lines, new_lines] = [old, new].map(lines);
    let is_same = |(old, new): &(&String, &String)| old == new;
    let start = old_lines.iter().zip(&new_lines).take_while(is_same).count();
    let [old_rest, new_rest] = [&old_lines[start..], &new_lines[start..]];
    let from_end = old_rest.iter().rev().zip(new_rest.iter().rev());
    let end = from_end.take_while(is_same).count();
    let [old_rest, new_rest] = [old_rest, new_rest].map(|rest| &rest[..rest.len() - end]);
    let diff = |place: String, before: String, after: String| FieldDiff {
        field: format!("{field}, {place}"),
        before,
        after,
    };
    if old_rest.len() != new_rest.len() {
        let place = format!("from line {}", start + 1);
        return vec![diff(place, old_rest.join("\n"), new_rest.join("\n"))];
    }
    if old_rest.is_empty() {
        let [before, after] = [old, new].map(|text| text.is_some_and(|text| text.ends_with('\n')));
        let place = "final line break".to_owned();
        return vec![diff(place, before.to_string(), after.to_string())];
    }
    let pairs = old_rest.iter().zip(new_rest).zip(start + 1..);
    pairs
        .filter(|((old, new), _)| old != new)
        .map(|((old, new), number)| diff(format!("line {number}"), old.clone(), new.clone()))
        .collect()
}

/// Replaces each hash with the time until which the object had that value.
fn name_earlier_values(text: &str, good_until: Timestamp) -> String {
    let shown = without_hashes(text);
    if shown == text {
        return shown;
    }
    let stamp = good_until.to_rfc3339();
    let (day, _) = stamp.split_once('T').unwrap_or_default();
    let earlier = format!(
        "the value from before {} on {day}",
        good_until.time_of_day()
    );
    if shown == HIDDEN_VALUE {
        earlier
    } else {
        shown.replace(HIDDEN_VALUE, &format!("({earlier})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn shows_the_parts_of_a_value_that_differ() {
        for (old, new, expected) in [
            (json!("80"), json!(80), r#"data: "80" > 80"#),
            (json!("a"), json!("a "), r#"data: a > "a ""#),
            (json!("a"), json!("a\u{200b}"), r#"data: a > "a\u200b""#),
            (json!([1]), json!([1, 2]), "data: [1] > [1,2]"),
            (
                json!({"same": 1, "value": 1}),
                json!({"same": 1, "new": 2}),
                "data › new:  > 2 | data › value: 1 > ",
            ),
            (
                json!("a\nb\nc\nd\n"),
                json!("a\n b\nc\ne\n"),
                "data, line 2: b >  b | data, line 4: d > e",
            ),
            (
                json!("a\nb\n"),
                json!("a\nx\n\nb\n"),
                "data, from line 2:  > x\n\"\"",
            ),
            (
                json!("a\nb"),
                json!("a\nb\n"),
                "data, final line break: false > true",
            ),
        ] {
            let (path, mut found) = (FieldPath::of_keys(&["data"]), Vec::new());
            split(&path, Some(&old), Some(&new), &mut found);
            let shown: Vec<_> = found
                .iter()
                .map(|diff| format!("{}: {} > {}", diff.field, diff.before, diff.after))
                .collect();
            assert_eq!(shown.join(" | "), expected);
        }
    }
}
