//! Reads the configuration file. It is YAML, and `${NAME}` is replaced by environment variables. An
//! error for an unknown key names its line and the most similar known key.

use anyhow::{Context as _, bail};
use picket_core::config::Config;
use std::path::Path;

/// Maximum size of a configuration file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads and checks a configuration.
///
/// # Errors
/// Returns one line that says what is wrong, where, and what to do.
pub fn load(path: &Path) -> anyhow::Result<Config> {
    let config = parse(path)?;
    let problems = config.problems();
    if let Some(first) = problems.first() {
        let line = line_of_key(&picket_files::read_text(path)?, &first.key)
            .map(|n| format!(" line {n}:"))
            .unwrap_or_default();
        let more = if problems.len() > 1 {
            format!(
                " (and {} more: `picket config validate`)",
                problems.len() - 1
            )
        } else {
            String::new()
        };
        bail!("{}:{line} {first}{more}", path.display());
    }
    Ok(config)
}

/// Reads a configuration without checking its values.
///
/// # Errors
/// Returns an error if the file cannot be read, is not YAML, or contains an unknown key.
pub fn parse(path: &Path) -> anyhow::Result<Config> {
    parse_text(&read_text_with_limit(path)?).with_context(|| path.display().to_string())
}

/// Reads a YAML file that the configuration refers to, in the same way as the configuration.
///
/// # Errors
/// Returns an error if the file cannot be read, is not YAML, or contains an unknown key.
pub fn parse_referenced_file<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let text = substitute_variables(&read_text_with_limit(path)?, |name| {
        std::env::var(name).ok()
    });
    // The parser's message also quotes the lines around the error, which may contain secrets.
    let explained =
        |error: serde_saphyr::Error| anyhow::anyhow!("{}", first_line(&error.to_string()));
    serde_saphyr::from_str(&text)
        .map_err(explained)
        .with_context(|| path.display().to_string())
}

fn first_line(error: &str) -> &str {
    error
        .lines()
        .next()
        .unwrap_or(error)
        .trim_start_matches("error: ")
}

fn read_text_with_limit(path: &Path) -> anyhow::Result<String> {
    let size = std::fs::metadata(path)
        .with_context(|| format!("{}: cannot be read", path.display()))?
        .len();
    if size > FILE_BYTES_MAX {
        bail!(
            "{}: the file is {size} bytes; the limit is {FILE_BYTES_MAX} bytes",
            path.display()
        );
    }
    picket_files::read_text(path).with_context(|| format!("{}: cannot be read", path.display()))
}

fn parse_text(text: &str) -> anyhow::Result<Config> {
    let text = substitute_variables(text, |name| std::env::var(name).ok());
    serde_saphyr::from_str(&text)
        .map_err(|error| anyhow::anyhow!("{}", explain_parse_error(&error.to_string(), &text)))
}

/// Replaces `${NAME}` by the variable's value. An unset variable becomes empty text, which switches
/// the feature off.
fn substitute_variables(text: &str, variable: impl Fn(&str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        out.push_str(before);
        let Some((name, tail)) = after.split_once('}') else {
            out.push_str("${");
            rest = after;
            continue;
        };
        // A quote or line break in the value could change the structure of the document. Therefore
        // it is escaped as inside double quotes.
        let value = variable(name).unwrap_or_default();
        out.push_str(
            &value
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n"),
        );
        rest = tail;
    }
    out.push_str(rest);
    out
}

/// Maps the parser's messages, which use Rust terms, to messages for users.
const FRIENDLY_MESSAGES: [(&str, &str); 2] = [
    (
        "cannot deserialize null into string; use Option<String>",
        "the key has no value; write \"\" for an empty text",
    ),
    (
        "expected mapping start",
        "a section needs keys, each indented on a line of its own; remove the section if it has \
         none",
    ),
];

/// Explains an error. For an unknown key, it gives the line and the most similar known key.
fn explain_parse_error(error: &str, text: &str) -> String {
    let first = first_line(error);
    let first = FRIENDLY_MESSAGES
        .iter()
        .fold(first.to_owned(), |message, (parser, meaning)| {
            message.replace(parser, meaning)
        });
    let Some((unknown, rest)) = error
        .split("unknown field `")
        .nth(1)
        .and_then(|rest| rest.split_once('`'))
    else {
        return first;
    };
    let here = rest
        .lines()
        .next()
        .unwrap_or_default()
        .split('`')
        .skip(1)
        .step_by(2)
        .map(ToOwned::to_owned);
    let at = line_of_unknown_key(&first, text, unknown)
        .map(|n| format!("line {n}: "))
        .unwrap_or_default();
    let everywhere = known_keys();
    let nearest = |keys: &mut dyn Iterator<Item = String>| {
        keys.min_by_key(|known| edit_distance(unknown, known))
    };
    let hint =
        match nearest(&mut here.filter(|known| edit_distance(unknown, known) <= unknown.len() / 3))
        {
            Some(known) => format!("; the nearest known key is `{known}`"),
            None if everywhere.iter().any(|known| known == unknown) => {
                "; that key belongs elsewhere (`picket config schema`)".to_owned()
            }
            None => nearest(&mut everywhere.into_iter())
                .map(|known| format!("; the nearest known key is `{known}`"))
                .unwrap_or_default(),
        };
    format!("{at}unknown key `{unknown}`{hint}")
}

/// Returns the line of an unknown key. The parser reports the position of the key, or of the
/// mapping that contains it.
fn line_of_unknown_key(error: &str, text: &str, unknown: &str) -> Option<usize> {
    let digits = error
        .split("line ")
        .nth(1)?
        .split(|c: char| !c.is_ascii_digit())
        .next()?;
    let from = digits.parse::<usize>().ok()?.max(1);
    let is_it = |line: &str| {
        line.trim_start()
            .trim_start_matches("- ")
            .trim_start_matches('"')
            .starts_with(unknown)
    };
    text.lines()
        .enumerate()
        .skip(from - 1)
        .find(|(_, line)| is_it(line))
        .map(|(index, _)| index + 1)
        .or(Some(from))
}

/// Returns all keys of the configuration, taken from its schema.
fn known_keys() -> Vec<String> {
    fn collect_schema_keys(value: &serde_json::Value, keys: &mut Vec<String>) {
        match value {
            serde_json::Value::Object(map) => {
                if let Some(serde_json::Value::Object(properties)) = map.get("properties") {
                    keys.extend(properties.keys().cloned());
                }
                map.values().for_each(|v| collect_schema_keys(v, keys));
            }
            serde_json::Value::Array(list) => {
                list.iter().for_each(|v| collect_schema_keys(v, keys))
            }
            _ => {}
        }
    }
    let mut keys = Vec::new();
    collect_schema_keys(schemars::schema_for!(Config).as_value(), &mut keys);
    keys.sort();
    keys.dedup();
    keys
}

/// Returns the Levenshtein distance.
fn edit_distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(row[j + 1] + 1);
        }
    }
    row[b.len()]
}

/// Returns the line of a key that is given as a dotted path. Ignores list indexes in the path.
pub fn line_of_key(text: &str, key: &str) -> Option<usize> {
    let mut parts = key.split('.').filter(|part| part.parse::<usize>().is_err());
    let mut wanted = parts.next()?;
    for (number, line) in text.lines().enumerate() {
        let key = line
            .trim_start()
            .trim_start_matches("- ")
            .trim_start_matches('"')
            .strip_prefix(wanted);
        if key.is_some_and(|rest| rest.trim_start_matches('"').starts_with(':')) {
            match parts.next() {
                Some(next) => wanted = next,
                None => return Some(number + 1),
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_key_reports_line_and_suggestion() {
        let error = parse_text("safety:\n  policies:\n    cooldown_window_minuts: 5\n")
            .unwrap_err()
            .to_string();
        assert_eq!(
            error,
            "line 3: unknown key `cooldown_window_minuts`; the nearest known key is \
             `cooldown_window_minutes`"
        );
    }

    #[test]
    fn misplaced_key_reports_line() {
        let text = "orchestration:\n  distributed_locks:\n    ttl_seconds: 60\ndiagnostics:\n  ttl_seconds: 5\n";
        let error = parse_text(text).unwrap_err().to_string();
        assert_eq!(
            error,
            "line 5: unknown key `ttl_seconds`; that key belongs elsewhere (`picket config \
             schema`)"
        );
    }

    #[test]
    fn invalid_value_reports_line() {
        let error = parse_text("detection:\n  baseline_window: \"15 parsecs\"\n")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("15 parsecs") && error.contains('2'),
            "{error}"
        );
    }

    #[test]
    fn explains_empty_key_or_section() {
        for (text, meaning) in [
            ("mesh:\n  data_dir:\n", "write \"\" for an empty text"),
            ("mesh:\ngateway: {}\n", "remove the section"),
        ] {
            let error = parse_text(text).unwrap_err().to_string();
            assert!(
                error.starts_with("line ") && error.contains(meaning),
                "{error}"
            );
        }
    }

    #[test]
    fn substitutes_and_escapes_variables() {
        let text = substitute_variables("a: \"${X}\"\nb: \"${Y}\"", |name| {
            (name == "X").then(|| "1\"\nc: 2".to_owned())
        });
        assert_eq!(text, "a: \"1\\\"\\nc: 2\"\nb: \"\"");
    }

    #[test]
    fn finds_line_of_key() {
        assert_eq!(line_of_key("a:\n  c: 1\nb:\n  c: 2\n", "b.c"), Some(4));
        assert_eq!(
            line_of_key("{\n \"caps\": [\n  {\n   \"spaces\": 1\n", "caps.0.spaces"),
            Some(4)
        );
    }
}
