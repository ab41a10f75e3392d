//! Follows a ConfigMap line by line. The history hashes a whole file for one password in it, which
//! would hide the edits of most real files.

use super::tracked::{HashKey, is_confidential};
use crate::reduce::credential::may_be_credential;
use picket_core::redact::has_generated_word;
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const FILE_BYTES_MAX: usize = 64 * 1024;
/// Enough to see a change, its repair and its repetition.
const EDITS_MAX: usize = 4;
const LINES_PER_EDIT_MAX: usize = 40;

/// The files of a ConfigMap by key. A keyed hash stands for each line that may be confidential.
pub(crate) type Files = BTreeMap<String, Vec<String>>;

#[derive(Clone, Debug, Default)]
pub(super) struct ConfigLines {
    files: Files,
    /// The changed lines of the last edits, oldest first.
    pub edits: Vec<(Timestamp, Vec<String>)>,
}

impl ConfigLines {
    /// `edit` has the earlier version, and the time of the change if there was one.
    pub fn next(raw: &Value, key: &HashKey, edit: Option<(Self, Option<Timestamp>)>) -> Self {
        let files = screen_files(raw, key);
        let mut edits = Vec::new();
        if let Some((earlier, at)) = edit {
            edits = earlier.edits;
            let lines = changed_lines(&earlier.files, &files);
            edits.extend(at.filter(|_| !lines.is_empty()).map(|at| (at, lines)));
            edits.drain(..edits.len().saturating_sub(EDITS_MAX));
        }
        Self { files, edits }
    }
}

pub(crate) fn screen_files(raw: &Value, key: &HashKey) -> Files {
    let data = raw["data"].as_object().into_iter().flatten();
    data.map(|(name, value)| (name.clone(), screen_file(name, value, key)))
        .collect()
}

fn screen_file(name: &str, value: &Value, key: &HashKey) -> Vec<String> {
    let text = value.as_str().unwrap_or_default();
    let is_secret = |name: &str, value: &Value| {
        is_confidential(name, value)
            || may_be_credential(name, value)
            || value.as_str().is_some_and(has_generated_word)
    };
    let is_named_secret = is_secret(name, &"x1".into());
    if text.len() > FILE_BYTES_MAX || text.contains("-----BEGIN") || is_named_secret {
        return vec![key.hash(value)];
    }
    if !is_secret(name, value) && !text.contains("\"containers\"") {
        return text.lines().map(str::to_owned).collect();
    }
    // A secret can go on in the lines below its name: those that are indented, or else the next.
    let (mut secret_indent, mut follows_name) = (None, false);
    let screen_line = |line: &str| {
        let indent = line.len() - line.trim_start().len();
        if !line.trim().is_empty() {
            secret_indent.take_if(|outer| indent <= *outer);
        }
        let setting = setting_of(line);
        let is_inner = secret_indent.is_some() || follows_name;
        let has_secret = is_secret("", &line.into())
            || setting.is_some_and(|(name, _)| is_secret(name, &"x1".into()));
        // As in `name: DB_PASSWORD`, which a line with the value follows.
        let word = setting
            .map(|(_, value)| value.trim())
            .filter(|value| !value.contains(' '));
        follows_name = word.is_some_and(|word| is_secret(word, &"x1".into()));
        if has_secret {
            secret_indent = secret_indent.or(Some(indent));
        }
        if setting.is_none() || is_inner || has_secret || line.contains("\"containers\"") {
            key.hash(&line.into())
        } else {
            line.to_owned()
        }
    };
    text.lines().map(screen_line).collect()
}

/// Splits `name: value`, `name = value` and `name value;`. Other lines may be bare secrets.
fn setting_of(line: &str) -> Option<(&str, &str)> {
    let line = line.trim();
    let signs = [": ", "="].map(|sign| line.split_once(sign));
    let assigned = signs
        .into_iter()
        .flatten()
        .min_by_key(|(name, _)| name.len());
    assigned
        .filter(|(_, value)| !value.trim_matches('=').is_empty())
        .or_else(|| Some((line.strip_suffix(':')?, "")))
        .or_else(|| line.strip_suffix(';')?.split_once(' '))
}

pub(crate) fn changed_lines(old: &Files, new: &Files) -> Vec<String> {
    let mut found = Vec::new();
    for name in BTreeSet::from_iter(old.keys().chain(new.keys())) {
        let [old, new] = [old, new].map(|files| files.get(name).map_or(&[][..], Vec::as_slice));
        let count_before = found.len();
        for (verb, lines, others) in [("removed", old, new), ("added", new, old)] {
            let mut unmatched = BTreeMap::<_, i32>::new();
            for line in others {
                *unmatched.entry(line).or_default() += 1;
            }
            for line in lines {
                let left = unmatched.entry(line).or_default();
                *left -= 1;
                found.extend((*left < 0).then(|| format!("{name}: {verb} {}", line.trim())));
            }
        }
        if old != new && found.len() == count_before {
            found.push(format!("{name}: the order changed"));
        }
    }
    if found.len() > LINES_PER_EDIT_MAX {
        let more = found.split_off(LINES_PER_EDIT_MAX).len();
        found.push(format!("and {more} more lines"));
    }
    found
}
