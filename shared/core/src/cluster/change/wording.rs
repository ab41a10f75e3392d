//! Describes a change in one line.

use super::{ChangeType, FieldChange, NoRestore, ObjectChange, PathStep, Suspect, WayBack};
use crate::action::Digest;
use crate::owner::ManagingTool;
use crate::time::Timestamp;
use serde_json::Value;
use std::fmt;

const DIFFERENCES_SHOWN: usize = 4;
const VALUE_CHARS_MAX: usize = 80;
/// Begins the keyed hash that stands for a value in a [`super::FieldValue::Redacted`].
pub const HASH_PREFIX: &str = "[hash:";
/// What a reader sees of such a value.
pub const HIDDEN_VALUE: &str = "(hidden)";

crate::regexes! {
    /// A checksum or the digest of an image, with the 12 digits that Docker shows.
    DIGEST = r"\b([\da-f]{12})[\da-f]{20,}\b";
}

impl Suspect {
    /// Describes the change and how long before `since`, the start of the symptom, it was made.
    #[must_use]
    pub fn sentence(&self, since: Timestamp) -> String {
        let before = match since.since_ms(self.change.at) / 1000 {
            ..1 => "Just".to_owned(),
            seconds @ ..60 => format!("{seconds} s"),
            seconds @ ..7200 => format!("{} min", seconds / 60),
            seconds @ ..172_800 => format!("{} h", seconds / 3600),
            seconds => format!("{} days", seconds / 86_400),
        };
        format!("{before} before, {}", self.change)
    }

    /// Describes the change and its way back, as the next step of a page.
    #[must_use]
    pub fn next_step(&self, since: Timestamp) -> String {
        let what = self.sentence(since);
        match (&self.repeated_by, &self.way_back) {
            (Some(actor), _) => format!("stop {actor}, which repeats this change: {what}"),
            (None, WayBack::Command(command)) => format!("{what}. To take it back: {command}"),
            (None, WayBack::ThroughOwner { step, command }) => format!("{what}. {step}: {command}"),
            (None, WayBack::Restore(_)) => {
                format!(
                    "{what}. With approval, Picket can {}",
                    self.restore_clause()
                )
            }
            (None, _) => format!("{what}. Take it back as the incident shows"),
        }
    }

    /// Writes, for example, `put ConfigMap settings back to how it was until 14:02:07 UTC`.
    #[must_use]
    pub fn restore_clause(&self) -> String {
        let steps = self.restore_steps().iter();
        let steps: Vec<_> = steps.filter(|step| !step.edits.is_empty()).collect();
        let until = steps.iter().map(|step| step.good_until).min();
        let until = until.unwrap_or(self.change.at).time_of_day();
        match steps[..] {
            [step] => {
                let (kind, name) = (&step.object.kind, &step.object.name);
                format!("put {kind} {name} back to how it was until {until}")
            }
            _ => format!(
                "put {} objects back to how they were until {until}",
                steps.len()
            ),
        }
    }

    /// Returns the entry of `PageContext::causes` that all victims of this write share.
    #[must_use]
    pub fn cause_key(&self) -> String {
        let (cluster, change) = (&self.workload.cluster, &self.change);
        Digest::of(format!("{cluster} {:?} {}", change.object, change.at.0).as_bytes()).0
    }
}

impl fmt::Display for NoRestore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotTurnedOn => "restores are not turned on in its cluster; run `picket doctor`",
            Self::NoGoodState => {
                "Picket knows no state in which it served well; apply it from its source"
            }
            Self::AlreadyThere => "it is in its last good state",
            Self::Refused(why) => why.as_str(),
        })
    }
}

impl ObjectChange {
    #[must_use]
    pub fn is_by_helm(&self) -> bool {
        // Hooks lack the annotations of their release.
        matches!(self.tool, Some(ManagingTool::Helm { .. }))
            || self.manager.as_deref() == Some("helm")
    }

    /// Returns true for a command such as `kubectl edit`, whose change no manifest has.
    #[must_use]
    pub fn is_by_hand(&self) -> bool {
        let manager = self.manager.as_deref().unwrap_or_default();
        self.tool.is_none() && manager.starts_with("kubectl")
    }
}

impl fmt::Display for ObjectChange {
    /// Writes, for example, `kubectl-edit changed Service api: targetPort 8080 → 8081`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.change_type {
            ChangeType::Created => "created",
            ChangeType::Edited => "changed",
            ChangeType::Deleted => "deleted",
        };
        let who = self.manager.as_deref().unwrap_or("someone");
        let mut line = format!("{who} {verb} {} {}", self.object.kind, self.object.name);
        if self.change_type == ChangeType::Edited && !self.fields.is_empty() {
            line = format!("{line}: {}", FieldChange::summary(&self.fields));
        }
        // Anyone who may write the object chooses these texts, and terminals print them.
        f.write_str(&line.replace(char::is_control, " "))
    }
}

impl FieldChange {
    /// Writes, for example, `image api:2 → api:1, and 3 more`.
    #[must_use]
    pub fn summary(fields: &[Self]) -> String {
        let mut all: Vec<_> = fields.iter().flat_map(differences).collect();
        if all.len() > DIFFERENCES_SHOWN {
            let more = all.split_off(DIFFERENCES_SHOWN).len();
            all.push(format!("and {more} more"));
        }
        all.join(", ").replace(char::is_control, " ")
    }
}

fn differences(field: &FieldChange) -> Vec<String> {
    let (mut name, mut found) = (String::new(), Vec::new());
    for step in &field.path.0 {
        name = match step {
            PathStep::Key(key) => inner_name(&name, key),
            PathStep::Item { value, .. } => format!("{name}[{value}]"),
        };
    }
    let (before, after) = (field.before.parsed(), field.after.parsed());
    describe(&name, before.as_ref(), after.as_ref(), &mut found);
    found
}

/// Shortens a path to the part that tells a reader which field it is.
fn inner_name(outer: &str, key: &str) -> String {
    let is_plain_level = ["", "metadata", "spec", "template", "jobTemplate"].contains(&outer);
    let list = outer.split('[').next().unwrap_or_default();
    if is_plain_level || ["containers", "ports"].contains(&list) {
        key.to_owned()
    } else {
        format!("{outer}.{key}")
    }
}

/// Looks into lists that changed as a whole, and into texts of several lines.
fn describe(name: &str, before: Option<&Value>, after: Option<&Value>, found: &mut Vec<String>) {
    match (before, after) {
        _ if before == after && before.is_none_or(|value| value != HIDDEN_VALUE) => {}
        (Some(Value::Object(old)), Some(Value::Object(new))) => {
            let added = new.keys().filter(|key| !old.contains_key(*key));
            for key in old.keys().chain(added) {
                describe(&inner_name(name, key), old.get(key), new.get(key), found);
            }
        }
        (Some(Value::Array(old)), Some(Value::Array(new))) => {
            let (old, new) = without_common_ends(old, new);
            for at in 0..old.len().max(new.len()) {
                describe(name, old.get(at), new.get(at), found);
            }
        }
        (Some(Value::String(old)), Some(Value::String(new)))
            if old.contains('\n') && old.lines().ne(new.lines()) =>
        {
            let lines = |text: &str| Some(text.lines().collect::<Value>());
            describe(name, lines(old).as_ref(), lines(new).as_ref(), found);
        }
        // Cutting off the end of a long image would hide its tag.
        (Some(Value::String(old)), Some(Value::String(new)))
            if old.len() > VALUE_CHARS_MAX
                && name == "image"
                && let Some((start, old)) = old.split_once('/')
                && let Some(new) = new.strip_prefix(&format!("{start}/")) =>
        {
            describe(
                name,
                Some(&Value::from(old)),
                Some(&Value::from(new)),
                found,
            );
        }
        (Some(Value::String(old)), Some(Value::String(new)))
            if is_digest(old) && is_digest(new) =>
        {
            found.push(format!("{name} changed"));
        }
        _ => found.push(match [before, after].map(shown) {
            [old, new] if old == HIDDEN_VALUE && new == HIDDEN_VALUE => {
                format!("{name} changed (values hidden)")
            }
            [old, new] => format!("{name} {old} → {new}"),
        }),
    }
}

fn is_digest(text: &str) -> bool {
    DIGEST.find(text).is_some_and(|it| it.len() == text.len())
}

fn without_common_ends<'a>(old: &'a [Value], new: &'a [Value]) -> (&'a [Value], &'a [Value]) {
    let is_same = |(old, new): &(&Value, &Value)| old == new;
    let start = old.iter().zip(new).take_while(is_same).count();
    let (old, new) = (&old[start..], &new[start..]);
    let from_end = old.iter().rev().zip(new.iter().rev());
    let end = from_end.take_while(is_same).count();
    (&old[..old.len() - end], &new[..new.len() - end])
}

/// Replaces each keyed hash, which tells a reader nothing.
#[must_use]
pub fn without_hashes(text: &str) -> String {
    let mut parts = text.split(HASH_PREFIX);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |all, part| {
        all + HIDDEN_VALUE + part.split_once(']').map_or("", |(_, rest)| rest)
    })
}

fn shown(value: Option<&Value>) -> String {
    let text = match value {
        None => return "(none)".to_owned(),
        Some(Value::String(text)) if !text.trim().is_empty() => text.trim().to_owned(),
        Some(other) => other.to_string(),
    };
    let text = DIGEST
        .replace_all(&without_hashes(&text), "$1…")
        .into_owned();
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{FieldPath, FieldValue};

    #[test]
    fn a_summary_has_no_long_digest() {
        let field = |key: &str, prefix: &str| {
            let value = |digit: &str| FieldValue::Json(format!("\"{prefix}{}\"", digit.repeat(64)));
            FieldChange {
                path: FieldPath::of_keys(&[key]),
                before: value("1"),
                after: value("f"),
            }
        };
        assert_eq!(
            FieldChange::summary(&[field("checksum", ""), field("image", "a@sha256:")]),
            "checksum changed, image a@sha256:111111111111… → a@sha256:ffffffffffff…"
        );
    }
}
