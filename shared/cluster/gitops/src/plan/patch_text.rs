//! Writes the diff that a person reads. It never shows a secret.

use super::search::has_other_charts;
use super::{RESTART_TIME, line_diff};
use crate::render::{Edits, Level, Workspace, shown};
use crate::yaml::{self, EditResult};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) const COMMIT_TIME: &str = "(the time of the commit)";
pub(super) const SECRET_LINE: &str = "(a secret)";
const SECRET_WORDS: [&str; 8] = [
    "password",
    "passwd",
    "token",
    "apikey",
    "secretkey",
    "accesskey",
    "privatekey",
    "clientsecret",
];
/// A shorter secret counts only as a whole value, because it may be a common word.
const DISTINCT_CHARS_MIN: usize = 12;

/// The lines of the values of all Secrets, encoded and decoded.
struct Secrets(BTreeSet<String>);

impl Secrets {
    fn add(&mut self, object: &Value) {
        let maps = ["data", "stringData"]
            .into_iter()
            .filter_map(|field| object[field].as_object());
        for value in maps
            .flat_map(|map| map.values())
            .filter(|_| object["kind"] == "Secret")
            .map(super::candidates::plain)
        {
            let decoded = BASE64_STANDARD
                .decode(&value)
                .ok()
                .and_then(|bytes| String::from_utf8(bytes).ok());
            let texts = [value, decoded.unwrap_or_default()];
            self.0.extend(
                texts
                    .iter()
                    .flat_map(|text| text.lines())
                    .map(|line| line.trim().to_owned()),
            );
        }
        self.0.remove("");
    }

    fn is_in(&self, line: &str, previous: &str) -> bool {
        let (key, value) = line.split_once([':', '=']).unwrap_or(("", line));
        let value = value
            .split(" #")
            .next()
            .unwrap_or_default()
            .trim()
            .trim_matches(['"', '\'']);
        // A variable of a container has its name on the line before.
        let name = if key.trim() == "value" { previous } else { key };
        let name = name.to_lowercase().replace(['_', '-'], "");
        let is_flag = value.is_empty() || value.parse::<bool>().is_ok();
        let is_distinct =
            |secret: &String| secret.len() >= DISTINCT_CHARS_MIN && line.contains(secret);
        !is_flag && SECRET_WORDS.iter().any(|word| name.contains(word))
            || self.0.contains(value) && value.parse::<u16>().is_err() && !is_flag
            || self.0.contains(line.trim())
            || self.0.iter().any(is_distinct)
    }

    /// Shortens the context until it has no secret, and hides those in the changed lines.
    fn diff(&self, old: &str, new: &str, [from, to]: [&str; 2]) -> String {
        let mut hidden = BTreeSet::new();
        for text in [old, new] {
            let lines = text.lines().zip(std::iter::once("").chain(text.lines()));
            hidden.extend(
                lines
                    .filter(|(line, previous)| self.is_in(line, previous))
                    .map(|(line, _)| line),
            );
        }
        let is_secret = |line: &str| {
            line.get(1..)
                .is_some_and(|rest| hidden.contains(rest.trim_end_matches(['\r', '\n'])))
        };
        let texts = [3, 1, 0].map(|context| line_diff::unified(old, new, context, [from, to]));
        let text = texts.iter().find(|text| {
            !text
                .lines()
                .any(|line| line.starts_with(' ') && is_secret(line))
        });
        let lines = text.unwrap_or(&texts[2]).split_inclusive('\n');
        lines
            .map(|line| {
                if is_secret(line) {
                    format!("{}{SECRET_LINE}\n", &line[..1])
                } else {
                    line.to_owned()
                }
            })
            .collect()
    }
}

/// Returns a diff that `git apply` accepts. That needs a line of context, even if it has a secret.
pub(crate) fn applicable_diff(path: &str, old: Option<&str>, new: &str) -> EditResult<String> {
    // YAML and the diff end a line at any CR, but git does not.
    let has_lone_cr = |text: &str| text.matches('\r').count() != text.matches("\r\n").count();
    if old.is_some_and(has_lone_cr) || has_lone_cr(new) {
        return Err(format!(
            "{path} has lines that end in CR alone, which `git apply` cannot patch; convert them to LF or CRLF"
        ));
    } else if path.contains(char::is_control) {
        return Err(format!("a patch cannot name the file {path:?}; rename it"));
    }
    let mut secrets = Secrets(BTreeSet::new());
    yaml::documents(new)
        .iter()
        .flatten()
        .for_each(|object| secrets.add(object));
    let mut lines = new.lines().zip(std::iter::once("").chain(new.lines()));
    let has_secret = lines.any(|(line, previous)| secrets.is_in(line, previous));
    let from = old.map_or("/dev/null".to_owned(), |_| format!("a/{path}"));
    let context = if has_secret { 1 } else { 3 };
    let names: [&str; 2] = [&from, &format!("b/{path}")];
    Ok(line_diff::unified(
        old.unwrap_or_default(),
        new,
        context,
        names,
    ))
}

fn changed_lines(old: &str, new: &str) -> String {
    line_diff::hunks(old, new, 0)
        .split_inclusive('\n')
        .filter(|line| !line.starts_with("@@"))
        .collect()
}

/// Returns the diff and its changed lines. For another version of a chart, the rendered objects follow the
/// files.
pub(super) fn describe(
    workspace: &Workspace,
    edits: &Edits,
    [start, end]: &[Vec<Level>; 2],
) -> (String, String) {
    let (mut secrets, mut diff, mut changed) =
        (Secrets(BTreeSet::new()), String::new(), String::new());
    start
        .iter()
        .chain(end)
        .flat_map(|level| level.objects.values())
        .for_each(|object| secrets.add(object));
    for (path, new) in edits {
        let old = workspace.read(path);
        let name = |side, text: &Option<String>| {
            text.as_ref().map_or("/dev/null".to_owned(), |_| {
                format!("{side}/{}", shown(path))
            })
        };
        let names = [name("a", &old), name("b", new)];
        let (old, new) = (old.unwrap_or_default(), new.as_deref().unwrap_or_default());
        yaml::documents(&old)
            .iter()
            .flatten()
            .for_each(|object| secrets.add(object));
        diff += &secrets.diff(&old, new, [&names[0], &names[1]]);
        changed += &format!("{}\n{}", shown(path), changed_lines(&old, new));
    }
    if let Some((before, after)) = start
        .last()
        .zip(end.last())
        .filter(|_| has_other_charts(start, end))
    {
        for key in before
            .objects
            .keys()
            .chain(after.objects.keys())
            .collect::<BTreeSet<_>>()
        {
            let [old, new] = [before, after].map(|level| {
                level
                    .objects
                    .get(key)
                    .map(|one| yaml::to_block_yaml(one))
                    .unwrap_or_default()
            });
            let name = format!("rendered {key}");
            diff += &match key.kind.as_str() {
                _ if old == new => continue,
                "Secret" => format!("--- {name}\n+++ {name}\n(its content is not shown)\n"),
                _ => secrets.diff(&old, &new, [&name, &name]),
            };
        }
    }
    (diff.replace(RESTART_TIME, COMMIT_TIME), changed)
}
