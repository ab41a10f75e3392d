//! Reads the configuration file. It is YAML, and `${NAME}` is replaced by environment variables.

use crate::variables::{self, UnsetVariable};
use crate::yaml_file::{self, Mistake, Parsed};
use anyhow::{Context as _, bail};
use picket_core::config::Config;
use std::path::Path;

/// Reads and checks a configuration.
///
/// # Errors
/// Returns one line that says what is wrong, where, and what to do.
pub fn load(path: &Path) -> anyhow::Result<Config> {
    let parsed = parse(path)?;
    let problems = find_value_problems(&parsed);
    let mut all = parsed.mistakes.iter().chain(&problems);
    if let Some(first) = all.next() {
        let more = match all.count() {
            0 => String::new(),
            more => format!(" (and {more} more: `picket config validate`)"),
        };
        bail!("{}: {first}{more}", path.display());
    }
    parsed.into_value()
}

/// Reads a configuration without checking the ranges of its values.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn parse(path: &Path) -> anyhow::Result<Parsed<Config>> {
    Ok(yaml_file::parse(
        &read_with_variables(path, is_channel_key)?.0,
        hint_for_misplaced_key,
    ))
}

/// Returns the values that are out of range or would break an invariant. Leaves out keys that could
/// not be read.
#[must_use]
pub fn find_value_problems(parsed: &Parsed<Config>) -> Vec<Mistake> {
    let is_read = |key: &str| {
        !parsed
            .mistakes
            .iter()
            .any(|mistake| mistake.key.starts_with(key))
    };
    let mut problems: Vec<_> = parsed
        .value
        .iter()
        .flat_map(Config::problems)
        .filter(|problem| is_read(&problem.key))
        .map(|problem| Mistake {
            line: line_of_key(parsed, &problem.key),
            key: problem.key,
            why: problem.why,
        })
        .collect();
    if !problems.is_empty() {
        problems.splice(..0, parsed.suspect.clone());
    }
    problems
}

/// Returns the line of a key, or else of the nearest section around it.
fn line_of_key(parsed: &Parsed<Config>, key: &str) -> Option<usize> {
    let line = parsed.lines.get(key).copied();
    line.or_else(|| line_of_key(parsed, key.rsplit_once('.')?.0))
}

/// Reads a YAML file that the configuration refers to, in the same way as the configuration.
///
/// # Errors
/// Returns an error if the file cannot be read or has mistakes.
pub fn parse_referenced_file<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    yaml_file::parse(&read_with_variables(path, |_| false)?.0, |_| None)
        .into_value()
        .with_context(|| path.display().to_string())
}

/// Same as [`parse_referenced_file`], for the channels file. Also returns its unset variables.
///
/// # Errors
/// Returns an error if the file cannot be read or has mistakes.
pub fn parse_channels_file<T: serde::de::DeserializeOwned>(
    path: &Path,
) -> anyhow::Result<(T, Vec<UnsetVariable>)> {
    let (text, unset) = read_with_variables(path, |key| !key.starts_with("routes."))?;
    let value = yaml_file::parse(&text, |_| None).into_value();
    Ok((value.with_context(|| path.display().to_string())?, unset))
}

/// Returns the unset variables of a configuration and of its channels file, each with its file.
/// Leaves out a file that cannot be read.
#[must_use]
pub fn find_unset_variables(path: &Path, config: &Config) -> Vec<(String, UnsetVariable)> {
    let channels = Path::new(&config.orchestration.chatops.channels_file);
    let of_config = read_with_variables(path, is_channel_key).map(|(_, unset)| unset);
    let of_channels =
        parse_channels_file::<serde::de::IgnoredAny>(channels).map(|(_, unset)| unset);
    let mut found = Vec::new();
    for (file, unset) in [(path, of_config), (channels, of_channels)] {
        let unset = unset.into_iter().flatten();
        found.extend(unset.map(|variable| (file.display().to_string(), variable)));
    }
    found
}

/// Returns true if a key of the configuration names a variable that this process lacks.
#[must_use]
pub fn is_unset(path: &Path, key: &str) -> bool {
    read_with_variables(path, is_channel_key)
        .is_ok_and(|(_, unset)| unset.iter().any(|variable| variable.key == key))
}

fn is_channel_key(key: &str) -> bool {
    matches!(
        key,
        "mesh.page_url" | "mesh.heartbeat_url" | "orchestration.chatops.slack_webhook"
    )
}

fn read_with_variables(
    path: &Path,
    is_channel: fn(&str) -> bool,
) -> anyhow::Result<(String, Vec<UnsetVariable>)> {
    let text = picket_files::read_text(path)
        .with_context(|| format!("{}: cannot be read", path.display()))?;
    let variable = |name: &str| std::env::var(name).ok();
    Ok(variables::expand(&text, variable, is_channel))
}

fn hint_for_misplaced_key(key: &str) -> Option<String> {
    fn has_key(schema: &serde_json::Value, key: &str) -> bool {
        let mut parts = schema.as_object().into_iter().flat_map(|map| map.values());
        schema["properties"].get(key).is_some() || parts.any(|part| has_key(part, key))
    }
    has_key(schemars::schema_for!(Config).as_value(), key)
        .then(|| "that key belongs elsewhere (`picket config schema`)".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_text(text: &str) -> anyhow::Result<Config> {
        yaml_file::parse(text, hint_for_misplaced_key).into_value()
    }

    #[test]
    fn unknown_key_reports_line_and_suggestion() {
        let error = parse_text("safety:\n  policies:\n    cooldown_window_minuts: 5\n")
            .unwrap_err()
            .to_string();
        assert_eq!(
            error,
            "line 3: safety.policies.cooldown_window_minuts: unknown key \
             `cooldown_window_minuts`; the nearest known key is `cooldown_window_minutes`"
        );
    }

    #[test]
    fn misplaced_key_reports_line() {
        let text = "orchestration:\n  distributed_locks:\n    ttl_seconds: 60\ndiagnostics:\n  ttl_seconds: 5\n";
        let error = parse_text(text).unwrap_err().to_string();
        assert_eq!(
            error,
            "line 5: diagnostics.ttl_seconds: unknown key `ttl_seconds`; that key belongs \
             elsewhere (`picket config schema`)"
        );
    }

    #[test]
    fn checks_the_other_values_despite_a_mistake() {
        let text = "detection:\n  baseline_window: 0h20m0s\n  anomaly_threshold_sigma: 99\n\
                    safety:\n  policies:\n    cooldown_window_minutes: 10m\norchestration:\n";
        let parsed = yaml_file::parse(text, hint_for_misplaced_key);
        let lines = |found: &[Mistake]| found.iter().map(|one| one.line).collect::<Vec<_>>();
        assert_eq!(lines(&parsed.mistakes), [Some(6)]);
        assert_eq!(lines(&find_value_problems(&parsed)), [Some(3)]);
        assert_eq!(
            parsed.value.unwrap().detection.baseline_window.ms(),
            20 * 60_000
        );
    }
}
