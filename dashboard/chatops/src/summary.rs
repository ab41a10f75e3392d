//! The content of a message about an entry, independent of the chat. All texts are
//! shortened and contain no markup.

mod change;
mod fields;

use crate::bridge::conclusion_update::Advice;
use crate::bridge::decide::MessageKind;
use crate::bridge::notice::Notice;
use crate::bridge::pending::MessageSubject;
use crate::text::sanitize_line;
use crate::words::{self, TitlePrefix};
use fields::{
    describe_actuator_report, describe_cost, describe_diff, describe_evidence, describe_outcome,
    describe_risk, describe_steps, violation_reasons,
};
use picket_core::alert::is_web_link;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::origin::Origin;
use picket_core::outcome::Outcome;
use picket_core::pages::{ProblemPage, StepKind};
use picket_core::parts::{PartHealth, PartState};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_core::words::{IncidentWords, PageLines, command_to_list, describe_entry};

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
/// The line that every page and every request for approval has.
const NEXT_STEP: &str = "Do";

/// The content of a message. All texts are sanitised (see [`sanitize_line`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageContent {
    /// The title, in one line.
    pub title: String,
    /// The explanation for the approver, or the action's result; may be empty.
    pub body: String,
    /// Labels and values, at most ten. Only a list, such as a diff, has several lines.
    pub facts: Vec<(&'static str, String)>,
    /// When the approval request expires, in coordinator time.
    pub until: Option<Timestamp>,
    /// The entry, the proposing agent, and the incident.
    pub footer: String,
}

impl MessageContent {
    /// Returns the line Why of a page or a request for approval, which is its body.
    #[must_use]
    pub fn why(&self) -> Option<&str> {
        let is_page = self.facts.iter().any(|(label, _)| *label == NEXT_STEP);
        (is_page && !self.body.is_empty()).then_some(&self.body)
    }

    /// Returns the body as a chat shows it, above the other lines.
    #[must_use]
    pub fn labelled_body(&self) -> String {
        self.why()
            .map_or_else(|| self.body.clone(), |why| format!("Why: {why}"))
    }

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
            MessageKind::Change => change::summarise(entry),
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
        let name = sanitize_line(&problem.subject(), NAME_CHARS_MAX);
        let footer = if problem.is_cap() {
            name.clone()
        } else {
            sanitize_line(&format!("incident {}", problem.incident), NAME_CHARS_MAX)
        };
        if problem.over_at.is_some() {
            let (over, body) = describe_end(problem);
            return Self {
                title: sanitize_line(&format!("Resolved: {name} {over}"), TITLE_CHARS_MAX),
                body: body.to_owned(),
                facts: Vec::new(),
                until: None,
                footer,
            };
        }
        let lines = problem.lines();
        let title = lines.heading(problem.severity, &name);
        let mut facts = lines.labelled(&problem.next_step);
        let why = facts.extract_if(.., |(label, _)| *label == "Why").next();
        let body = why.map(|(_, text)| text).unwrap_or_default();
        facts.push(("Since", problem.since.time_of_day()));
        for (label, text) in &mut facts {
            if *label != PageLines::RUNBOOK || !is_web_link(text) {
                *text = sanitize_line(text, BODY_CHARS_MAX);
            }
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

/// Returns how a page has ended, and what that means. Without a recovery, it speaks only of the
/// incident, because another one may have seen the workload work again.
fn describe_end(problem: &ProblemPage) -> (&'static str, &'static str) {
    if problem.is_cap() {
        ("needs no more attention", "")
    } else if problem.has_recovered {
        ("works again", "")
    } else if problem.context.is_merged {
        (
            "no longer pages here",
            "This incident has become part of the incident of its cause.",
        )
    } else {
        (
            "no longer pages",
            "This incident was closed without a check of the recovery, for example because it was \
             accepted or its workload was removed.",
        )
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

fn with_prefix(prefix: TitlePrefix, action: &str) -> String {
    match prefix {
        TitlePrefix::Status(status) => format!("{status}: {action}"),
        TitlePrefix::Question(question) => format!("{question}? {action}"),
    }
}

fn format_title(prefix: TitlePrefix, entry: &LedgerEntry) -> String {
    sanitize_line(
        &with_prefix(prefix, &describe_action(entry)),
        TITLE_CHARS_MAX,
    )
}

/// Returns a message that needs a person, with the title and the lines of any other page.
fn as_page(entry: &LedgerEntry, prefix: TitlePrefix, next_step: &str) -> MessageContent {
    let proposal = &entry.proposal;
    // The author of a request writes only its reason.
    let [why, cost, risk] = if proposal.is_requested() {
        [proposal.sentence.as_str(), "", ""]
    } else {
        IncidentWords::break_lines(&proposal.sentence)
    };
    let mut lines = PageLines::new(&with_prefix(prefix, &describe_entry(entry, None)), "");
    lines.cost = describe_cost(entry, cost);
    if entry.state == EntryState::AwaitingApproval {
        lines.doubts = describe_risk(entry, risk);
    }
    let facts = lines.labelled(next_step).into_iter();
    let title = lines.heading(entry.severity, &entry.work.action().service);
    MessageContent {
        title: sanitize_line(&title, TITLE_CHARS_MAX),
        body: sanitize_line(why, BODY_CHARS_MAX),
        facts: facts
            .map(|(label, text)| (label, sanitize_line(&text, BODY_CHARS_MAX)))
            .collect(),
        until: None,
        footer: format_footer(entry),
    }
}

fn step_to_approve(entry: &LedgerEntry) -> String {
    format!(
        "{}: picket approve {}",
        describe_entry(entry, None),
        entry.id
    )
}

fn format_footer(entry: &LedgerEntry) -> String {
    let name = |text: &str| sanitize_line(text, NAME_CHARS_MAX);
    let parent = entry
        .parent
        .as_ref()
        .map(|p| format!(", undoes {}", name(p.as_str())))
        .unwrap_or_default();
    let author = match (&entry.requested_by, entry.proposal.origin()) {
        (Some(person), _) => format!("requested by {}", name(person)),
        (None, Origin::Suggestion) => format!(
            "suggested by {}",
            name(entry.proposal.model.as_deref().unwrap_or_default())
        ),
        (None, Origin::Request) => "requested by a person".to_owned(),
        (None, _) => format!("proposed by {}", entry.proposal.agent),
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
    let prefix = words::title_prefix_for_state(EntryState::AwaitingApproval);
    let mut page = as_page(entry, prefix, &step_to_approve(entry));
    let facts = &mut page.facts;
    if let Some(playbook) = &entry.playbook {
        facts.push(("Playbook", sanitize_line(&playbook.name, NAME_CHARS_MAX)));
    } else if proposal.origin().names_cause() {
        // A mitigation has its suspicion under Why.
        facts.push(("Cause", proposal.describe_cause()));
    }
    if !proposal.is_requested() {
        facts.push(("Evidence", describe_evidence(entry, now)));
    }
    if let Some(suggestion) = &entry.suggestion {
        let reason = sanitize_line(&suggestion.reason, FIELD_VALUE_CHARS_MAX);
        if !reason.is_empty() {
            facts.push(("The model says (unchecked)", format!("“{reason}”")));
        }
    } else if let Some(model) = &proposal.model {
        let named = format!("the language model {model}");
        facts.push(("Named by", sanitize_line(&named, FIELD_VALUE_CHARS_MAX)));
    }
    facts.extend(describe_diff(entry).map(|lines| ("Change", lines)));
    if let Some(deadline) = entry.deadline {
        facts.push((
            "Request expires in",
            words::format_duration(deadline.since_ms(now)),
        ));
    }
    page.until = entry.deadline;
    page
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
    let next_step = if entry.state == EntryState::AwaitingApproval {
        step_to_approve(entry)
    } else if entry.state == EntryState::Settled
        && entry.was_applied()
        && entry.child.is_none()
        && entry.work.action().effects().undo != picket_core::action::Reversibility::None
    {
        let id = &entry.id;
        format!(
            "The change stays. If it caused the harm, run `picket undo {id}`; otherwise `picket resolve {id} --as settled`"
        )
    } else {
        let look = command_to_list(&entry.work.action().service);
        let look = look
            .map(|command| format!(": {command}"))
            .unwrap_or_default();
        format!(
            "Open {} on the dashboard, and check the workload{look}",
            entry.id
        )
    };
    let mut page = as_page(entry, what, &next_step);
    let facts = &mut page.facts;
    facts.push(("Cause", entry.proposal.describe_cause()));
    facts.extend(describe_actuator_report(entry).map(|text| ("Reported", text)));
    facts.extend(describe_outcome(entry).map(|text| ("Result", text)));
    let is_refused = |one: &Violation| one.rule == LimitRule::NotPossible;
    if (entry.state == EntryState::Settled && !entry.violations.is_empty())
        || (entry.state == EntryState::UndoFailed && entry.violations.iter().any(is_refused))
    {
        facts.push(("Not undone because", violation_reasons(entry)));
    }
    page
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
    facts.extend(describe_steps(entry).map(|text| ("Steps", text)));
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
