//! The values of the fields in a message about an entry.

use super::{BODY_CHARS_MAX, FIELD_VALUE_CHARS_MAX, LIST_ITEMS_MAX};
use crate::text::sanitize_line;
use crate::words;
use picket_core::coordination::LedgerEntry;
use picket_core::limits::LimitRule;
use picket_core::time::Timestamp;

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
    use picket_core::outcome::Report;
    let text = match entry.report.as_ref()? {
        Report::Applied { receipt } => format!(
            "applied to {} {}/{}",
            receipt.object.kind, receipt.object.namespace, receipt.object.name
        ),
        Report::NoEffect { why } => format!("no effect: {why}"),
        Report::CannotTell { why, .. } => format!("outcome unknown: {why}"),
    };
    Some(sanitize_line(&text, FIELD_VALUE_CHARS_MAX))
}

pub(super) fn describe_blast_radius(entry: &LedgerEntry) -> String {
    let pods = entry.cost_pods;
    let services = entry.proposal.services_degraded;
    // Nobody has counted them for a request.
    let degraded = match entry.proposal.is_requested() {
        true => String::new(),
        false => format!(
            "; {services} {} degraded",
            format_count(services, "service")
        ),
    };
    format!(
        "{pods} {} unavailable at a time{degraded}",
        format_count(pods, "pod"),
    )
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

/// Rounds down, so that 99.9 % is not shown as 100 %.
pub(super) fn format_percent(ratio: f64) -> String {
    if ratio.is_finite() {
        format!("{} %", (ratio.clamp(0.0, 1.0) * 100.0).floor())
    } else {
        "not a number".to_owned()
    }
}

/// Explains why the entry needs approval. Reasons are checked in the order given in docs/internals/protocol.md.
/// The agent's autonomy phase is the fallback reason, because the entry does not record it.
pub(super) fn approval_reason(entry: &LedgerEntry) -> String {
    let reversals = entry
        .violations
        .iter()
        .filter(|v| v.rule == LimitRule::Oscillation)
        .map(|v| format!("it reverses another action: {}", v.reason));
    let warnings: Vec<_> = reversals
        .chain(entry.safeguards().map(|v| v.reason.clone()))
        .collect();
    if entry.suggestion.is_some() {
        let note = entry
            .preview
            .iter()
            .filter(|shown| shown.opens_request)
            .map(|shown| shown.note.as_str());
        let all: Vec<_> = note
            .chain(entry.violations.iter().map(|v| v.reason.as_str()))
            .collect();
        sanitize_line(&all.join("; "), FIELD_VALUE_CHARS_MAX)
    } else if !warnings.is_empty() {
        sanitize_line(&warnings.join("; "), BODY_CHARS_MAX)
    } else if entry.proposal.is_requested() && entry.first_approved_by.is_some() {
        "this request needs a second person".to_owned()
    } else if entry.severity.number() <= 2 {
        format!("severity is {}", entry.severity.number())
    } else {
        "the agent's phase or a policy rule requires it".to_owned()
    }
}
