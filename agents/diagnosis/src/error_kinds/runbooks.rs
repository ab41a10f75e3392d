//! Reads the runbooks for kinds of error, which are embedded in the program.

use picket_core::error_runbook::{End, ErrorRunbook, Step};
use picket_core::ids::DocumentId;

macro_rules! files {
    ($($id:literal),* $(,)?) => {
        &[$(($id, include_str!(concat!("../../runbooks/", $id, ".md")))),*]
    };
}

/// The id and the text of each runbook.
pub(super) const RUNBOOKS: &[(&str, &str)] = files![
    "aborted-transaction",
    "access-rule",
    "bad-input",
    "certificate",
    "closed-connection",
    "code-bug",
    "connection-limit",
    "constraint",
    "corrupt-state",
    "credentials",
    "deadlock",
    "expired-token",
    "file-descriptors",
    "local-disk-full",
    "lock-wait",
    "lookup",
    "missing-file",
    "missing-module",
    "missing-queue",
    "missing-setting",
    "no-quorum",
    "out-of-memory",
    "overload",
    "persistence-failure",
    "poison-message",
    "pool-exhausted",
    "ports-exhausted",
    "privilege",
    "rate-limit",
    "read-only",
    "refused",
    "reset",
    "schema-mismatch",
    "serialization",
    "shutting-down",
    "slow-statement",
    "stale-cache",
    "stale-statement",
    "starting",
    "store-disk-full",
    "store-memory-full",
    "stuck-worker",
    "threads-exhausted",
    "timeout",
    "unknown-route",
    "unknown-task",
    "unreachable",
    "upstream-error",
];
pub(super) const HARMLESS: &str = include_str!("../../runbooks/harmless.md");

pub(super) fn examples(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.strip_prefix("    "))
}

/// Returns the parts of words of which an error must have one, if the runbook lists any.
pub(super) fn needed_words(text: &str) -> Vec<&str> {
    let list = text.lines().find_map(|line| line.strip_prefix("needs:"));
    let list = list.unwrap_or_default().trim().trim_matches(['[', ']']);
    list.split_terminator(',').map(str::trim).collect()
}

pub(super) fn parse(id: &str, text: &str) -> Result<ErrorRunbook, String> {
    let value = |key: &str| {
        let found = text.lines().find_map(|line| line.strip_prefix(key));
        found
            .map(str::trim)
            .ok_or_else(|| format!("`{key}` is missing"))
    };
    let sentence = |heading: &str| {
        let section = text.lines().skip_while(|line| *line != heading).skip(2);
        let lines: Vec<_> = section.take_while(|line| !line.is_empty()).collect();
        let found = lines.join(" ").strip_suffix('.').map(str::to_owned);
        found.ok_or_else(|| format!("expected a sentence under `{heading}`"))
    };
    let helps = value("helps:")?.trim_matches(['[', ']']);
    Ok(ErrorRunbook {
        id: DocumentId::from(format!("error-{id}").as_str()),
        meaning: sentence("## Meaning")?,
        end: parse_end(value("end:")?)?,
        is_vague: value("vague:")?
            .parse::<bool>()
            .map_err(|error| format!("`vague`: {error}"))?,
        helps: helps
            .split_terminator(',')
            .map(parse_help)
            .collect::<Result<_, _>>()?,
        does_not_help: sentence("## What does not help")?,
        check: sentence("## Check")?,
    })
}

fn parse_help(text: &str) -> Result<(Step, End), String> {
    match text.trim().split_once(' ') {
        Some(("restart", end)) => Ok((Step::Restart, parse_end(end)?)),
        Some(("roll_back", end)) => Ok((Step::RollBack, parse_end(end)?)),
        Some(("add_capacity", end)) => Ok((Step::AddCapacity, parse_end(end)?)),
        _ => Err(format!(
            "expected restart, roll_back or add_capacity and an end, found `{text}`"
        )),
    }
}

fn parse_end(text: &str) -> Result<End, String> {
    match text {
        "own" => Ok(End::Own),
        "caller" => Ok(End::Caller),
        "dependency" => Ok(End::Dependency),
        "other_client" => Ok(End::OtherClient),
        _ => Err(format!(
            "expected own, caller, dependency or other_client, found `{text}`"
        )),
    }
}
