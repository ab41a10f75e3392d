//! The content of a message about an entry, independent of the chat. All texts are
//! shortened and contain no markup.

mod fields;

use crate::bridge::conclusion_update::Advice;
use crate::bridge::decide::MessageKind;
use crate::bridge::notice::Notice;
use crate::bridge::pending::MessageSubject;
use crate::text::sanitize_line;
use crate::words::{self, TitlePrefix};
use fields::{
    approval_reason, describe_actuator_report, describe_blast_radius, describe_evidence,
    describe_outcome, format_percent, violation_reasons,
};
use picket_core::change::FieldValue;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::Outcome;
use picket_core::pages::{ProblemPage, StepKind};
use picket_core::parts::{PartHealth, PartState};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;

/// Maximum length of the value in a message's label-value pair.
const FIELD_VALUE_CHARS_MAX: usize = 500;
/// Maximum length of a title. Slack's limit for headers is 150.
const TITLE_CHARS_MAX: usize = 140;
/// Maximum length of the body.
const BODY_CHARS_MAX: usize = 1500;
/// Maximum length of a name or id.
const NAME_CHARS_MAX: usize = 120;
/// Maximum number of listed symptoms or violated limits.
const LIST_ITEMS_MAX: usize = 8;
/// Number of digits shown of a digest.
const DIGEST_DIGITS_SHOWN: usize = 12;

/// The content of a message. All texts are sanitised (see [`sanitize_line`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageContent {
    /// The title, in one line.
    pub title: String,
    /// The explanation for the approver, or the action's result; may be empty.
    pub body: String,
    /// Labels and values, at most ten.
    pub facts: Vec<(&'static str, String)>,
    /// When the approval request expires, in coordinator time.
    pub until: Option<Timestamp>,
    /// The entry, the proposing agent, and the incident.
    pub footer: String,
}

impl MessageContent {
    /// Creates the content of any message. `now` is the time on the mesh's clock.
    #[must_use]
    pub fn for_subject(kind: MessageKind, subject: &MessageSubject, now: Timestamp) -> Self {
        match subject {
            MessageSubject::Entry(entry) => Self::for_entry(kind, entry, now),
            MessageSubject::Gone(id) => Self::for_removed_entry(id),
            MessageSubject::Part(update) => Self::for_component(&update.state),
            MessageSubject::Problem(update) => match update.step.kind {
                StepKind::Mute(until) => Self::for_muted_problem(&update.step.page, until, now),
                _ => Self::for_workload_problem(&update.step.page),
            },
            MessageSubject::Notice(notice) => Self::for_notice(notice),
            MessageSubject::Conclusion(update) if kind == MessageKind::Conclusion => {
                let Advice {
                    incident, service, ..
                } = &update.advice;
                let title = format!("A model has looked into {service}");
                Self {
                    title: sanitize_line(&title, TITLE_CHARS_MAX),
                    body: String::new(),
                    facts: Vec::new(),
                    until: None,
                    footer: sanitize_line(&format!("incident {incident}"), NAME_CHARS_MAX),
                }
            }
            MessageSubject::Conclusion(update) => Self::for_subject(kind, &update.page, now),
        }
    }

    #[must_use]
    pub fn for_notice(notice: &Notice) -> Self {
        Self {
            title: sanitize_line(&notice.title, TITLE_CHARS_MAX),
            body: sanitize_line(&notice.body, BODY_CHARS_MAX),
            facts: Vec::new(),
            until: None,
            footer: notice.id.to_string(),
        }
    }

    /// Creates the content of a message of the given kind about an entry. `now` is the time on the
    /// mesh's clock.
    #[must_use]
    pub fn for_entry(kind: MessageKind, entry: &LedgerEntry, now: Timestamp) -> Self {
        match kind {
            MessageKind::Ask | MessageKind::Amend => approval_request_summary(entry, now),
            MessageKind::AskedAgain => Self {
                title: format_title(TitlePrefix::Status("Asked again below"), entry),
                body: String::new(),
                facts: Vec::new(),
                until: None,
                footer: format_footer(entry),
            },
            MessageKind::Page | MessageKind::Raise | MessageKind::Conclusion => page_summary(entry),
            MessageKind::Answered | MessageKind::Over | MessageKind::Resolve => {
                decided_request_summary(entry)
            }
            MessageKind::Gone => Self::for_removed_entry(&entry.id),
        }
    }

    /// Creates the content for a component that has a problem or works again.
    #[must_use]
    pub fn for_component(state: &PartState) -> Self {
        let title = state.part.title();
        let how = match state.standing {
            PartHealth::Working => "works again",
            PartHealth::Failing => "is failing",
            PartHealth::Silent => "is silent",
            PartHealth::Unheard => "has not reported yet",
            PartHealth::Unknown => "is in an unknown state",
        };
        let mut facts = Vec::new();
        let mut body = String::new();
        if state.standing.is_unhealthy() {
            body = format!(
                "Until it works again, {}.",
                state.part.describe_outage_effect()
            );
            facts.extend(
                state
                    .succeeded_at
                    .map(|at| ("Last success", at.time_of_day())),
            );
            facts.extend(state.failure.as_ref().map(|failure| {
                (
                    "Last error",
                    sanitize_line(&failure.why, FIELD_VALUE_CHARS_MAX),
                )
            }));
        }
        let footer = "`picket doctor` checks every component and says what to do".to_owned();
        Self {
            title: sanitize_line(&format!("Picket: {title} {how}"), TITLE_CHARS_MAX),
            body: sanitize_line(&body, BODY_CHARS_MAX),
            facts,
            until: None,
            footer,
        }
    }

    /// Creates the content for a workload that is broken or works again.
    #[must_use]
    pub fn for_workload_problem(problem: &ProblemPage) -> Self {
        let (name, footer, broken, over) = if problem.is_cap() {
            let name = format!("cluster {}", problem.workload.cluster);
            (name.clone(), name, "is capped", "needs no more attention")
        } else {
            let footer = format!("incident {}", problem.incident);
            let name = problem.workload.to_string();
            let over = match problem.has_recovered {
                true => "works again",
                false => "no longer pages; recovery is not confirmed",
            };
            (name, footer, "is broken", over)
        };
        let name = sanitize_line(&name, NAME_CHARS_MAX);
        let footer = sanitize_line(&footer, NAME_CHARS_MAX);
        if problem.over_at.is_some() {
            let title = sanitize_line(&format!("Resolved: {name} {over}"), TITLE_CHARS_MAX);
            return Self {
                title,
                body: String::new(),
                facts: Vec::new(),
                until: None,
                footer,
            };
        }
        let mut title = format!("{}: {name} {broken}", problem.severity);
        let mut body = problem.summary.clone();
        let mut facts = vec![("Next", problem.next_step.clone())];
        if let Some(lines) = &problem.context.lines {
            title = lines.heading(problem.severity, &problem.workload);
            let mut labelled = lines.labelled("");
            let why = labelled.extract_if(.., |(label, _)| *label == "Why").next();
            body = why.map_or_else(|| lines.what.clone(), |(_, text)| text);
            facts.extend(labelled);
        }
        facts.push(("Since", problem.since.time_of_day()));
        for (_, text) in &mut facts {
            *text = sanitize_line(text, FIELD_VALUE_CHARS_MAX);
        }
        Self {
            title: sanitize_line(&title, TITLE_CHARS_MAX),
            body: sanitize_line(&body, BODY_CHARS_MAX),
            facts,
            until: None,
            footer,
        }
    }

    fn for_muted_problem(problem: &ProblemPage, until: Timestamp, now: Timestamp) -> Self {
        let left = words::format_duration(until.since_ms(now));
        let title = format!("Muted for {left}: {} is still broken", problem.workload);
        Self {
            title: sanitize_line(&title, TITLE_CHARS_MAX),
            body: "Picket pages again if it is broken when the mute ends. `picket incident mutes` \
                   shows who has muted it, and why."
                .to_owned(),
            facts: vec![("Until", until.to_rfc3339())],
            ..Self::for_workload_problem(problem)
        }
    }

    /// Creates the content that replaces a page when a graver one follows it.
    #[must_use]
    pub fn for_raised_problem(problem: &ProblemPage) -> Self {
        let title = format!("Now {}, see below: {}", problem.severity, problem.workload);
        Self {
            title: sanitize_line(&title, TITLE_CHARS_MAX),
            body: String::new(),
            facts: Vec::new(),
            ..Self::for_workload_problem(problem)
        }
    }

    /// Creates the content for an entry that the ledger no longer contains.
    #[must_use]
    pub fn for_removed_entry(id: &EntryId) -> Self {
        Self {
            title: format!("Ended: {}", sanitize_line(id.as_str(), NAME_CHARS_MAX)),
            body: "Picket no longer keeps this action. See the audit log.".to_owned(),
            facts: Vec::new(),
            until: None,
            footer: sanitize_line(id.as_str(), NAME_CHARS_MAX),
        }
    }
}

/// Describes a ledger entry's action in one sanitised line, prefixed with `undo:` for an undo.
#[must_use]
pub fn describe_action(entry: &LedgerEntry) -> String {
    let sentence = entry.work.action().sentence();
    let sentence = if matches!(entry.work, Work::Undo { .. }) {
        format!("undo: {sentence}")
    } else {
        sentence
    };
    sanitize_line(&sentence, TITLE_CHARS_MAX)
}

fn format_title(label: TitlePrefix, entry: &LedgerEntry) -> String {
    let action = describe_action(entry);
    let title = match label {
        TitlePrefix::Status(status) => format!("{status}: {action}"),
        TitlePrefix::Question(question) => format!("{question}? {action}"),
    };
    sanitize_line(&title, TITLE_CHARS_MAX)
}

fn format_footer(entry: &LedgerEntry) -> String {
    let name = |text: &str| sanitize_line(text, NAME_CHARS_MAX);
    let parent = entry
        .parent
        .as_ref()
        .map(|p| format!(", undoes {}", name(p.as_str())))
        .unwrap_or_default();
    let author = match &entry.requested_by {
        Some(person) => format!("requested by {}", name(person)),
        None if entry.proposal.is_suggested() => format!(
            "suggested by {}",
            name(entry.proposal.model.as_deref().unwrap_or_default())
        ),
        None if entry.proposal.is_requested() => "requested by a person".to_owned(),
        None => format!("proposed by {}", entry.proposal.agent),
    };
    let incident = entry.proposal.named_incident();
    let incident = incident.map(|id| format!(", incident {}", name(id.as_str())));
    format!(
        "{}{parent}, {author}{}",
        name(entry.id.as_str()),
        incident.unwrap_or_default()
    )
}

fn approval_request_summary(entry: &LedgerEntry, now: Timestamp) -> MessageContent {
    let proposal = &entry.proposal;
    let graver = entry.severity != proposal.severity && !proposal.is_requested();
    let severity = if graver {
        format!("{} (the agent says {})", entry.severity, proposal.severity)
    } else {
        entry.severity.to_string()
    };
    let shown = entry
        .digest
        .0
        .chars()
        .take(DIGEST_DIGITS_SHOWN)
        .collect::<String>();
    let mut facts = vec![
        ("Cause", proposal.describe_cause()),
        ("Confidence", format_percent(proposal.confidence)),
        ("Severity", severity),
        ("Blast radius", describe_blast_radius(entry)),
        ("Evidence", describe_evidence(entry, now)),
        (
            "Can be undone",
            words::describe_reversibility(entry.work.action().kind().reversibility()).to_owned(),
        ),
        ("Approval needed because", approval_reason(entry)),
        ("Digest", sanitize_line(&shown, DIGEST_DIGITS_SHOWN)),
    ];
    if proposal.is_requested() {
        facts.retain(|(label, _)| !matches!(*label, "Cause" | "Confidence" | "Evidence"));
    }
    if let Some(playbook) = &entry.playbook {
        facts.retain(|(label, _)| !matches!(*label, "Cause" | "Confidence"));
        facts.insert(
            0,
            ("Playbook", sanitize_line(&playbook.name, NAME_CHARS_MAX)),
        );
    }
    if let Some(suggestion) = &entry.suggestion {
        let reason = sanitize_line(&suggestion.reason, FIELD_VALUE_CHARS_MAX);
        if !reason.is_empty() {
            facts.push(("The model says (unchecked)", format!("“{reason}”")));
        }
    } else if let Some(model) = &proposal.model {
        let named = format!("the language model {model}");
        facts.insert(
            1,
            ("Named by", sanitize_line(&named, FIELD_VALUE_CHARS_MAX)),
        );
    }
    if let Some(preview) = entry.preview.as_ref().filter(|one| !one.diff.is_empty()) {
        let lines = preview
            .diff
            .lines()
            .filter(|line| line.starts_with(['-', '+']) && !line.starts_with("--- "));
        let lines: Vec<_> = lines
            .map(|line| line.trim_start_matches("+++ b/"))
            .collect();
        facts.push((
            "Change",
            sanitize_line(&lines.join(" | "), FIELD_VALUE_CHARS_MAX),
        ));
    } else if let Some(revert) = entry.work.action().remediation.revert() {
        let text = |value: &FieldValue| {
            value
                .parsed()
                .map_or_else(|| "(none)".to_owned(), |value| value.to_string())
        };
        let fields = revert.fields.iter();
        let lines: Vec<_> = fields
            .map(|one| format!("{}: {} → {}", one.path, text(&one.after), text(&one.before)))
            .collect();
        facts.push((
            "Restores",
            sanitize_line(&lines.join("; "), FIELD_VALUE_CHARS_MAX),
        ));
    }
    if let Some(deadline) = entry.deadline {
        facts.push(("Time left", words::format_duration(deadline.since_ms(now))));
    }
    MessageContent {
        title: format_title(
            words::title_prefix_for_state(EntryState::AwaitingApproval),
            entry,
        ),
        body: sanitize_line(&proposal.sentence, BODY_CHARS_MAX),
        facts,
        until: entry.deadline,
        footer: format_footer(entry),
    }
}

/// Gives each action whose undo has failed the reasons of that undo, so that its page has them. The
/// ledger changes both entries in one step.
#[must_use]
pub fn with_reasons_of_undos(mut entries: Vec<LedgerEntry>) -> Vec<LedgerEntry> {
    for at in 0..entries.len() {
        let action = &entries[at];
        let is_its_undo = |entry: &&LedgerEntry| Some(&entry.id) == action.child.as_ref();
        if action.state == EntryState::UndoFailed
            && let Some(undo) = entries.iter().rfind(is_its_undo)
        {
            entries[at].violations = undo.violations.clone();
        }
    }
    entries
}

fn page_summary(entry: &LedgerEntry) -> MessageContent {
    let what = match entry.state {
        EntryState::AwaitingApproval => words::title_prefix_for_state(entry.state),
        EntryState::Settled if matches!(entry.outcome, Some(Outcome::Regressed { .. })) => {
            TitlePrefix::Status("Harm found later, please check")
        }
        EntryState::Settled => TitlePrefix::Status("Undo failed, please check"),
        _ if entry.paging => words::title_prefix_for_state(entry.state),
        _ => TitlePrefix::Status("In progress"),
    };
    let mut facts = vec![
        ("Severity", entry.severity.to_string()),
        ("Cause", entry.proposal.describe_cause()),
        ("Blast radius", describe_blast_radius(entry)),
    ];
    facts.extend(describe_actuator_report(entry).map(|text| ("Reported", text)));
    facts.extend(describe_outcome(entry).map(|text| ("Result", text)));
    let is_refused = |one: &Violation| one.rule == LimitRule::NotPossible;
    if (entry.state == EntryState::Settled && !entry.violations.is_empty())
        || (entry.state == EntryState::UndoFailed && entry.violations.iter().any(is_refused))
    {
        facts.push(("Not undone because", violation_reasons(entry)));
    }
    MessageContent {
        title: format_title(what, entry),
        body: sanitize_line(&entry.proposal.sentence, BODY_CHARS_MAX),
        facts,
        until: None,
        footer: format_footer(entry),
    }
}

fn decided_request_summary(entry: &LedgerEntry) -> MessageContent {
    let mut facts = Vec::new();
    facts.extend(
        entry
            .first_approved_by
            .iter()
            .map(|by| ("First approved by", sanitize_line(by, NAME_CHARS_MAX))),
    );
    if let Some(by) = &entry.approver() {
        facts.push(("Approved by", sanitize_line(by, NAME_CHARS_MAX)));
        facts.extend(
            last_entered_at(entry, EntryState::Approved)
                .map(|at| ("Approved at", at.time_of_day())),
        );
    }
    if let Some(why) = entry.why_waiting() {
        facts.push(("Waits because", sanitize_line(&why, FIELD_VALUE_CHARS_MAX)));
    }
    if is_denied_by_user(entry) {
        facts.push(("Denied by", violation_reasons(entry)));
    } else if entry.report.is_none() {
        facts.extend(entry.why_not_done().map(|why| {
            (
                "Not done because",
                sanitize_line(&why, FIELD_VALUE_CHARS_MAX),
            )
        }));
    }
    facts.extend(describe_outcome(entry).map(|text| ("Result", text)));
    facts.extend(describe_actuator_report(entry).map(|text| ("Reported", text)));
    facts.extend(
        entry
            .history
            .last()
            .map(|(at, _)| ("Since", at.time_of_day())),
    );
    MessageContent {
        title: format_title(words::state_label(entry), entry),
        body: String::new(),
        facts,
        until: None,
        footer: format_footer(entry),
    }
}

/// Returns true if a user denied the entry.
#[must_use]
pub fn is_denied_by_user(entry: &LedgerEntry) -> bool {
    entry
        .violations
        .iter()
        .any(|v| v.rule == LimitRule::DeniedByHuman)
}

/// Returns the violation that the ledger records when the user `by` denies an entry.
#[must_use]
pub fn denial_violation(by: &str) -> Violation {
    Violation::new(LimitRule::DeniedByHuman, None, by)
}

fn last_entered_at(entry: &LedgerEntry, state: EntryState) -> Option<Timestamp> {
    entry
        .history
        .iter()
        .rev()
        .find(|(_, s)| *s == state)
        .map(|(at, _)| *at)
}
