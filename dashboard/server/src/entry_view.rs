//! Converts a ledger entry into the form that the page shows.

use crate::wire::{Change, Entry, Rule, State, Tone};
use crate::{patch_diff, words};
use picket_core::action::Digest;
use picket_core::coordination::{Choice, LedgerEntry};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::origin::Origin;
use picket_core::outcome::{Containment, Outcome, Receipt, Report};
use picket_core::phase::Phase;
use picket_core::proposal::Work;
use picket_core::words::{ObjectDiff, describe_report};
use picket_dashboard_api::ask::Advice;

/// Converts one ledger entry. `phase` is the agent's current autonomy phase, which is needed to
/// explain why an approval is required.
#[must_use]
pub fn to_entry_view(entry: &LedgerEntry, phase: Option<Phase>) -> Entry {
    let action = entry.work.action();
    let undo = matches!(entry.work, Work::Undo { .. });
    let reversibility = action.effects().undo;
    let sentence = action.sentence();
    let cause = entry.proposal.describe_cause();
    let preview = entry.preview.as_deref();
    let waits = entry.state == EntryState::AwaitingApproval && !is_merged(entry);
    let [patch, patch_lines] = describe_patch(entry);
    Entry {
        id: entry.id.to_string(),
        state: present_state(entry),
        agent: entry.proposal.agent.to_string(),
        incident: entry
            .proposal
            .named_incident()
            .map(ToString::to_string)
            .unwrap_or_default(),
        service: action.service.to_string(),
        action: if undo {
            format!("undo: {sentence}")
        } else {
            sentence
        },
        title: picket_core::words::describe_entry(entry, None),
        kind: action.kind().to_string(),
        reversibility: words::describe_reversibility(reversibility).to_owned(),
        parent: entry.parent.as_ref().map(ToString::to_string),
        child: entry.child.as_ref().map(ToString::to_string),
        digest: entry.digest.to_string(),
        version: version_of(entry),
        severity: entry.severity.number(),
        severity_proposed: entry.proposal.severity.number(),
        cost_pods: entry.cost_pods,
        confidence: entry.proposal.confidence,
        cause: match &entry.proposal.model {
            Some(model) if !entry.proposal.is_suggested() => {
                format!("{cause}, named by the model {model}")
            }
            _ => cause,
        },
        sentence: entry.proposal.sentence.clone(),
        asked_because: approval_reason(entry, phase),
        rules: checked_limits(entry),
        approved_by: format_approvers(entry),
        // An undo has only its parent's proposal.
        requested_by: entry.proposal.is_requested().then(|| {
            let by = entry
                .requested_by
                .as_ref()
                .or(entry.proposal.model.as_ref());
            by.map_or("a person", String::as_str).to_owned()
        }),
        model_reason: entry
            .suggestion
            .as_ref()
            .map(|suggestion| suggestion.reason.clone()),
        playbook: entry.playbook.as_ref().map(|one| one.name.clone()),
        standing_approval_by: entry.standing_approval_by.clone(),
        playbook_draft: None,
        advice: None,
        tokens: entry
            .tokens
            .iter()
            .map(|(scope, token)| (scope.to_string(), token.0))
            .collect(),
        actuator_epoch: entry.actuator_epoch,
        report: describe_report_and_fence(entry),
        outcome: describe_outcome(entry),
        changes: entry
            .report
            .as_ref()
            .and_then(receipt_of_report)
            .map(changed_fields)
            .unwrap_or_default(),
        paging: entry.paging
            && !is_merged(entry)
            && (!entry.state.is_terminal() || entry.state == EntryState::Settled),
        history: entry
            .history
            .iter()
            .map(|(at, state)| (at.0, state_view(entry, *state)))
            .collect(),
        deadline_ms: entry.deadline.map(|at| at.0),
        diff: Vec::new(),
        patch,
        patch_lines,
        patch_note: preview
            .filter(|_| waits)
            .map(|one| one.note.clone())
            .unwrap_or_default(),
        pull_request: entry
            .pull_request()
            .map(|one| one.url.clone())
            .filter(|url| url.starts_with("https://") || url.starts_with("http://")),
        who_else: String::new(),
        obstacle: String::new(),
        saving_usd: entry.proposal.monthly_saving_usd,
        can: accepted_commands(entry),
    }
}

/// Returns the whole patch, and the lines that the card shows. For a change, those are its steps, each
/// with its effects and its state.
fn describe_patch(entry: &LedgerEntry) -> [String; 2] {
    let preview = entry.preview.as_deref();
    let (note, diff) = preview.map_or(("", ""), |preview| {
        (preview.note.as_str(), preview.diff.as_str())
    });
    let whole = format!("{note}\n\n{diff}").trim().to_owned();
    if entry.work.action().remediation.steps().is_empty() {
        return [whole, patch_diff::changed_lines(diff)];
    }
    let objects = ObjectDiff::of_entry(entry);
    // The question before an approval shows the table of fields and this, so it begins with the effects.
    let headings: Vec<_> = objects.iter().map(ObjectDiff::heading).collect();
    let whole = format!("{}\n\n{whole}", headings.join("\n"));
    [
        whole.trim().to_owned(),
        ObjectDiff::lines(&objects).join("\n"),
    ]
}

/// An undo of a settled entry changes only its child, and its page if the undo fails.
pub(crate) fn version_of(entry: &LedgerEntry) -> String {
    let child = entry.child.as_ref().map_or("", |child| child.as_str());
    format!("{}/{child}/{}", entry.history.len(), entry.paging)
}

/// Separates the version of an entry from that of a model's warning against it.
const WARNING_MARK: char = '!';

/// Adds a model's words. A warning becomes part of the version, so that an approval can name it.
pub(crate) fn add_advice(shown: &mut Entry, advice: Advice) {
    if !advice.warning.is_empty() {
        let digest = Digest::of(advice.warning.as_bytes());
        shown.version = format!("{}{WARNING_MARK}{:.8}", shown.version, digest.0);
    }
    shown.advice = Some(Box::new(advice));
}

/// Returns the part of a version that [`version_of`] gave.
pub(crate) fn without_warning(version: &str) -> &str {
    version.split(WARNING_MARK).next().unwrap_or_default()
}

/// The ledger keeps a merged pull request in its old state until it has a grade.
fn is_merged(entry: &LedgerEntry) -> bool {
    entry.state == EntryState::AwaitingApproval && entry.merged_request().is_some()
}

pub(crate) fn present_state(entry: &LedgerEntry) -> State {
    match is_merged(entry) {
        true => state_view(entry, EntryState::Observing),
        false => state_view(entry, entry.state),
    }
}

/// A step of a containment fixes nothing, so its result replaces the usual words.
fn state_view(entry: &LedgerEntry, of: EntryState) -> State {
    // An undo is meant to restore a state, not to help.
    let is_repair = entry.parent.is_none() && !entry.is_done_as_requested();
    let mut state = words::entry_state_view(of, entry.helped().filter(|_| is_repair));
    if of == EntryState::AwaitingApproval && entry.pull_request().is_some() {
        "needs a merge".clone_into(&mut state.words);
    }
    let result = entry.outcome.as_ref().and_then(Outcome::containment);
    if let (Some(result), EntryState::Settled | EntryState::Inconclusive) = (result, of) {
        result.as_str().clone_into(&mut state.words);
        if result == Containment::Prepared {
            state.tone = Tone::Quiet;
        }
    }
    state
}

/// Describes the result of the action, or why it was not performed.
fn describe_outcome(entry: &LedgerEntry) -> String {
    match &entry.outcome {
        Some(outcome) => outcome.describe(),
        None => entry
            .why_not_done()
            .or_else(|| entry.obstacle.map(|one| one.to_string()))
            .map(|why| format!("not done: {why}"))
            .unwrap_or_default(),
    }
}

fn accepted_commands(entry: &LedgerEntry) -> Vec<String> {
    let accepted = entry.choices.iter().flat_map(|all| &all.accepted);
    let names = accepted.map(|choice| match choice {
        Choice::Approve => "approve",
        Choice::Deny => "deny",
        Choice::Keep => "keep",
        Choice::Undo => "undo",
        Choice::Fail => "resolve",
    });
    names.map(str::to_owned).collect()
}

/// Says what has become of the action's undo, unless the action's own state does.
pub(crate) fn describe_undo(entry: &LedgerEntry, undo: &LedgerEntry) -> Option<String> {
    match undo.why_not_done() {
        Some(why) => Some(format!("the undo was not done: {why}")),
        None if entry.state != EntryState::Settled => None,
        None if undo.was_applied() => Some("it has been undone since".to_owned()),
        None => Some(format!("its undo: {}", present_state(undo).words)),
    }
}

/// Explains why the entry needs an approval. The reasons and their order are those in
/// docs/internals/protocol.md.
fn approval_reason(entry: &LedgerEntry, phase: Option<Phase>) -> String {
    if entry.state != EntryState::AwaitingApproval {
        return String::new();
    }
    if let Some(request) = entry.pull_request() {
        let merged = request
            .merged_by
            .as_ref()
            .map(|by| format!("{by} has merged it, and Picket watches the result"));
        merged.unwrap_or_else(|| "a person must merge its pull request".to_owned())
    } else if let Some(first) = &entry.first_approved_by {
        format!("two approvals are required, and {first} has given the first")
    } else if let Some(oscillation) = entry
        .violations
        .iter()
        .find(|v| v.rule == LimitRule::Oscillation)
    {
        format!(
            "approval is required because it reverses another action: {}",
            oscillation.reason
        )
    } else if let Some(guard) = entry.safeguard() {
        format!("approval is required because {}", guard.reason)
    } else if entry.proposal.is_requested() && entry.preview.is_some() {
        "approval is required because the request did not show these lines".to_owned()
    } else if entry.severity.number() <= 2 {
        "approval is required at severities 1 and 2".to_owned()
    } else if phase == Some(Phase::Assist) {
        "approval is required for every action in the Assist phase".to_owned()
    } else {
        "approval is required by a policy rule".to_owned()
    }
}

/// Lists the safety limits that the entry violates, with reasons. Satisfied limits are listed only
/// if the entry passed the coordinator's safety check.
fn checked_limits(entry: &LedgerEntry) -> Vec<Rule> {
    // The page shows this note beside the patch.
    let note = entry.preview.as_ref().map(|one| &one.note);
    let mut rules: Vec<Rule> = entry
        .violations
        .iter()
        .filter(|one| Some(&one.reason) != note)
        .map(|broken| Rule {
            rule: picket_core::words::describe_failed_rule(broken.rule).to_owned(),
            holds: false,
            is_warning: entry.state != EntryState::Denied && broken.rule != LimitRule::NotPossible,
            reason: broken.reason.clone(),
            invariant: broken
                .invariant
                .map(|i| i.as_str().to_owned())
                .unwrap_or_default(),
        })
        .collect();
    let passed = entry.history.iter().any(|(_, state)| {
        matches!(
            state,
            EntryState::Permitted | EntryState::AwaitingApproval | EntryState::Queued
        )
    });
    if passed && entry.parent.is_none() {
        let mut left_out: Vec<_> = entry.violations.iter().map(|v| v.rule).collect();
        match entry.proposal.origin() {
            Origin::Request | Origin::Suggestion => {
                left_out.extend([LimitRule::Confidence, LimitRule::StaleEvidence]);
            }
            Origin::Playbook => left_out.push(LimitRule::Confidence),
            Origin::Rules | Origin::Offer | Origin::Model | Origin::Mitigation => {}
        }
        rules.extend(
            words::LISTED_LIMITS
                .into_iter()
                .filter(|rule| !left_out.contains(rule))
                .map(|rule| Rule {
                    rule: words::describe_limit(rule).to_owned(),
                    holds: true,
                    ..Rule::default()
                }),
        );
    }
    if let Some(by) = format_approvers(entry).filter(|_| entry.approved_by.is_some()) {
        rules.push(Rule {
            rule: "a person has approved".to_owned(),
            holds: true,
            is_warning: false,
            reason: format!("{by} approved exactly this change"),
            invariant: "I7".to_owned(),
        });
    }
    rules
}

/// Returns the names of the approvers so far, joined with "and".
fn format_approvers(entry: &LedgerEntry) -> Option<String> {
    let last = entry.approver();
    let people: Vec<_> = entry
        .first_approved_by
        .iter()
        .chain(&last)
        .map(String::as_str)
        .collect();
    (!people.is_empty()).then(|| people.join(" and "))
}

/// Describes the actuator's report. Adds a note if the actuator has finished but the entry keeps
/// its lease until fencing blocks any delayed write.
fn describe_report_and_fence(entry: &LedgerEntry) -> String {
    let said = entry.report.as_ref().map(describe_report);
    let waits = (entry.waits_for_fence() && entry.state != EntryState::Claimed)
        .then(|| "it keeps its lease until a fence blocks any delayed write".to_owned());
    said.into_iter().chain(waits).collect::<Vec<_>>().join("; ")
}

pub(crate) const fn receipt_of_report(report: &Report) -> Option<&Receipt> {
    match report {
        Report::Applied { receipt } => Some(receipt),
        Report::CannotTell { landed, .. } => landed.as_ref(),
        Report::NoEffect { .. } => None,
    }
}

/// Longest value shown; a whole pod template, for example, would be unreadable in a table cell.
const VALUE_CHARS_MAX: usize = 120;

pub(crate) fn changed_fields(receipt: &Receipt) -> Vec<Change> {
    let show = |value: Option<&serde_json::Value>| match value {
        None | Some(serde_json::Value::Null) => "absent".to_owned(),
        Some(serde_json::Value::String(text)) => truncate_value(text),
        Some(other) => truncate_value(&other.to_string()),
    };
    let [before, after] = receipt.shown_fields();
    after
        .iter()
        .map(|(field, after)| Change {
            field: field.clone(),
            before: show(before.get(field)),
            after: show(Some(after)),
        })
        .collect()
}

fn truncate_value(text: &str) -> String {
    if text.chars().count() <= VALUE_CHARS_MAX {
        text.to_owned()
    } else {
        text.chars().take(VALUE_CHARS_MAX).chain(['…']).collect()
    }
}
