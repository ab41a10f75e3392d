//! The values of the fields in a message about an entry.

use super::{BODY_CHARS_MAX, FIELD_VALUE_CHARS_MAX, LIST_ITEMS_MAX};
use crate::text::{sanitize_line, sanitize_list};
use crate::words;
use picket_core::coordination::LedgerEntry;
use picket_core::limits::LimitRule;
use picket_core::time::Timestamp;
use picket_core::words::{ObjectDiff, describe_report};

pub(super) fn violation_reasons(entry: &LedgerEntry) -> String {
    let reasons: Vec<_> = entry
        .violations
        .iter()
        .take(LIST_ITEMS_MAX)
        .map(|v| v.reason.as_str())
        .collect();
    sanitize_line(&reasons.join("; "), FIELD_VALUE_CHARS_MAX)
}

pub(super) fn describe_outcome(entry: &LedgerEntry) -> Option<String> {
    entry.outcome.as_ref().map(|o| {
        sanitize_line(
            &format!("{}: {}", o.as_str().replace('_', " "), o.why()),
            FIELD_VALUE_CHARS_MAX,
        )
    })
}

pub(super) fn describe_actuator_report(entry: &LedgerEntry) -> Option<String> {
    let text = describe_report(entry.report.as_ref()?);
    // The report of a plan names each of its objects.
    let max = if entry.steps.is_empty() {
        FIELD_VALUE_CHARS_MAX
    } else {
        BODY_CHARS_MAX
    };
    Some(sanitize_line(&text, max))
}

/// Returns what the approver agrees to: the steps of a change, or else the lines of the preview.
pub(super) fn describe_diff(entry: &LedgerEntry) -> Option<String> {
    let previewed = entry
        .preview
        .iter()
        .flat_map(|preview| preview.diff.lines());
    let mut lines: Vec<_> = previewed
        .filter(|line| line.starts_with(['-', '+']) && !line.starts_with("--- "))
        .map(|line| line.trim_start_matches("+++ b/").to_owned())
        .collect();
    if lines.is_empty() || !entry.work.action().remediation.steps().is_empty() {
        lines = ObjectDiff::lines(&ObjectDiff::of_entry(entry));
    }
    (!lines.is_empty()).then(|| sanitize_list(&lines))
}

/// Returns the state of each step while a plan runs. Afterwards its report has them.
pub(super) fn describe_steps(entry: &LedgerEntry) -> Option<String> {
    let progress = ObjectDiff::progress(entry).filter(|_| entry.report.is_none())?;
    Some(sanitize_line(&progress, BODY_CHARS_MAX))
}

/// Adds what the ledger knows to the costs that the agent has `told`.
pub(super) fn describe_cost(entry: &LedgerEntry, told: &str) -> String {
    let pods = match entry.cost_pods {
        0 => String::new(),
        pods => format!(
            "{pods} {} unavailable at a time. ",
            format_count(pods, "pod")
        ),
    };
    let undo = words::describe_reversibility(entry.work.action().effects().undo);
    format!("{told} {pods}Can be undone: {undo}.")
}

fn format_count(n: u32, one: &str) -> String {
    if n == 1 {
        one.to_owned()
    } else {
        format!("{one}s")
    }
}

pub(super) fn describe_evidence(entry: &LedgerEntry, now: Timestamp) -> String {
    let symptoms = &entry.proposal.symptoms;
    let mut listed: Vec<_> = symptoms
        .iter()
        .take(LIST_ITEMS_MAX)
        .map(words::json_name_with_spaces)
        .collect();
    if symptoms.len() > LIST_ITEMS_MAX {
        listed.push(format!("{} more", symptoms.len() - LIST_ITEMS_MAX));
    }
    if listed.is_empty() {
        listed.push("none".to_owned());
    }
    format!(
        "{}; read {} ago",
        listed.join(", "),
        words::format_duration(now.since_ms(entry.proposal.evidence_echo))
    )
}

/// Adds the coordinator's reasons for the approval to those that the agent has `told`. That the
/// agent's phase asks for every approval is no risk of this action.
pub(super) fn describe_risk(entry: &LedgerEntry, told: &str) -> String {
    let reversals = entry
        .violations
        .iter()
        .filter(|v| v.rule == LimitRule::Oscillation)
        .map(|v| format!("it reverses another action: {}", v.reason));
    let warnings: Vec<_> = reversals
        .chain(entry.safeguards().map(|v| v.reason.clone()))
        .collect();
    let reasons = if entry.suggestion.is_some() {
        let note = entry
            .preview
            .iter()
            .filter(|shown| shown.opens_request)
            .map(|shown| shown.note.as_str());
        let all: Vec<_> = note
            .chain(entry.violations.iter().map(|v| v.reason.as_str()))
            .collect();
        all.join("; ")
    } else if !warnings.is_empty() {
        warnings.join("; ")
    } else if entry.proposal.is_requested() && entry.first_approved_by.is_some() {
        "this request needs a second person".to_owned()
    } else if entry.severity.number() <= 2 && told.is_empty() {
        format!("severity is {}", entry.severity.number())
    } else {
        String::new()
    };
    // The coordinator's come first, so that a wordy agent cannot push them out.
    let parts = [reasons.as_str(), told].into_iter();
    Vec::from_iter(parts.filter(|part| !part.is_empty())).join(". ")
}
