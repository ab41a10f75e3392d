//! Shows an action, with the commands that it allows.

use crate::app::{allows, app};
use crate::chart::{chart, time_scale};
use crate::controls::{button, button_with_key};
use crate::dialog::{Field, Question, command_body};
use crate::http::{Request, parse};
use crate::widgets::{
    block, capitalized, card, details, diff, facts, gravity_badge, item, link, list, live, nothing,
    paragraph, patch, place, prose, severity_badge, span, state_badge,
};
use leptos::prelude::*;
use picket_dashboard_api::approvals::Story;
use picket_dashboard_api::ask::Advice;
use picket_dashboard_api::playbooks::PlaybookDraft;
use picket_dashboard_api::routes::{self, Route};
use picket_dashboard_api::wire::{CommandRequest, Entry, Incident, Rule};
use picket_dashboard_presentation::address::{AgentTab, Page};
use picket_dashboard_presentation::figures::{count, duration, monthly};
use std::sync::Arc;

/// A command on an entry.
struct Verb {
    /// Its name in `Entry::can`.
    id: &'static str,
    label: &'static str,
    key: Option<&'static str>,
    route: Route,
    field: Option<Field>,
    explanation: &'static str,
}

static VERBS: [Verb; 5] = [
    Verb {
        id: "approve",
        label: "Approve",
        key: Some("a"),
        route: routes::APPROVE,
        field: None,
        explanation: "The agent checks its evidence again. If it is still valid and all limits are \
                      met, Picket runs this action once.",
    },
    Verb {
        id: "deny",
        label: "Deny",
        key: Some("d"),
        route: routes::DENY,
        field: Some(Field::Text("Reason")),
        explanation: "Picket will not run this action, and no agent will propose this kind of \
                      action for this service again during the incident. Another repair may be \
                      proposed.",
    },
    Verb {
        id: "keep",
        label: "Keep it",
        key: None,
        route: routes::RESOLVE,
        field: None,
        explanation: "Look at the workload first. Picket records that this change is in effect and \
                      should stay, and stops paging for it.",
    },
    Verb {
        id: "undo",
        label: "Undo",
        key: None,
        route: routes::UNDO,
        field: None,
        explanation: "Picket restores the previous value of each field, unless the field has \
                      changed since.",
    },
    Verb {
        id: "resolve",
        label: "Not in effect",
        key: None,
        route: routes::RESOLVE,
        field: None,
        explanation: "Look at the workload first. Picket records that this change is not in effect, \
                      and stops paging for it.",
    },
];

const MODEL_SAYS: &str = "The model says (unchecked)";

pub const fn requester_label(entry: &Entry) -> &'static str {
    match entry.model_reason {
        Some(_) => "Suggested by",
        None => "Requested by",
    }
}

pub fn reversibility(entry: &Entry) -> &'static str {
    match entry.reversibility.as_str() {
        "exact" => "Can be undone",
        "compensating" => "Can be undone by another action",
        _ => "Cannot be undone",
    }
}

fn question(verb: &'static Verb, entry: &Entry) -> Question {
    let title = format!("{}: {}", verb.label, entry.title);
    let (url, mut body) = (verb.route.of(&entry.id), command_body(&entry.digest));
    body.seen.clone_from(&entry.version);
    body.resolution.push_str(match verb.id {
        "keep" => "settled",
        "resolve" => "failed",
        _ => "",
    });
    let compose = move |answers: &[String]| {
        let body = CommandRequest {
            why: answers.concat(),
            ..body.clone()
        };
        Request::post(&url, &body)
    };
    let mut question = Question::new(&title, verb.label, verb.explanation, compose);
    question.diff = entry.diff.clone();
    if verb.id == "undo" {
        for change in &mut question.diff {
            std::mem::swap(&mut change.before, &mut change.after);
        }
    }
    let pods = count(entry.cost_pods, "pod");
    question.facts = vec![("Workload", place(&entry.service))];
    if verb.id == "approve" {
        question.patch.clone_from(&entry.patch);
        let origin = match (&entry.requested_by, &entry.playbook) {
            (Some(by), _) => {
                question.explanation = "If all limits are met, Picket runs this action once.";
                (requester_label(entry), by.clone())
            }
            (None, Some(name)) => ("Playbook", name.clone()),
            (None, None) => ("", String::new()),
        };
        question.facts.extend([
            ("Reason", entry.sentence.clone()),
            origin,
            (MODEL_SAYS, entry.model_reason.clone().unwrap_or_default()),
            (
                "Disruption",
                format!("At most {pods} unavailable at a time"),
            ),
            ("Approval", entry.who_else.clone()),
            ("Model", model_progress(entry).to_owned()),
        ]);
        let seen = warning(entry).to_owned();
        let renew =
            move |text: &str| question_after_warning(verb, &seen, &parse::<Entry>(text).ok()?);
        question.renew = Some((routes::ENTRY.of(&entry.id), Arc::new(renew)));
        match entry.reversibility.as_str() {
            "none" => "This action cannot be undone.".clone_into(&mut question.warning),
            _ => question
                .facts
                .push(("Undo", reversibility(entry).to_owned())),
        }
        let warnings = format!("{} {}", warning(entry), question.warning);
        warnings.trim().clone_into(&mut question.warning);
    }
    if verb.id == "deny" && entry.requested_by.is_some() {
        question.explanation = "Picket will not run this action.";
    }
    question.fields.extend(verb.field.clone());
    question
}

/// Asks again if the action has a warning other than the one that the user has `seen`.
fn question_after_warning(verb: &'static Verb, seen: &str, entry: &Entry) -> Option<Question> {
    if [seen, ""].contains(&warning(entry)) || !allows(&entry.can, verb.id) {
        return None;
    }
    let mut again = question(verb, entry);
    again.verb = "Approve anyway";
    again.warning = format!(
        "Not approved yet, because a warning has arrived. {}",
        again.warning
    );
    Some(again)
}

/// Says that a model is still at work, or why it has no conclusion; empty if it has one.
fn model_progress(entry: &Entry) -> &str {
    let unfinished = entry
        .advice
        .as_ref()
        .filter(|advice| advice.lines.is_empty());
    unfinished.map_or("", |advice| &advice.note)
}

/// Returns a model's warning against the action; empty if there is none.
pub fn warning(entry: &Entry) -> &str {
    entry.advice.as_ref().map_or("", |advice| &advice.warning)
}

pub fn advice_lines(advice: &Advice) -> AnyView {
    let lines = advice.lines.iter();
    facts(
        lines
            .map(|(label, text)| (label.as_str(), text.clone()))
            .collect(),
    )
}

/// Shows what a model has found, without its warning.
pub fn advice(entry: &Entry) -> AnyView {
    entry.advice.as_deref().map_or_else(nothing, |advice| {
        let note = paragraph("small quiet", &advice.note);
        block("tight advice", vec![advice_lines(advice), note])
    })
}

/// Shows a button for each command that the user may send, below a model's warning.
pub fn buttons(entry: &Entry) -> AnyView {
    let allowed = VERBS.iter().filter(|verb| allows(&entry.can, verb.id));
    let mut buttons: Vec<AnyView> = allowed
        .map(|verb| {
            let class = if verb.id == "approve" { "primary" } else { "" };
            let (label, entry) = (verb.label, entry.clone());
            button_with_key(
                class,
                label,
                verb.key,
                Box::new(move || question(verb, &entry).ask()),
            )
        })
        .collect();
    if let Some(draft) = entry.playbook_draft.clone() {
        buttons.push(button("", "Do this next time", move || open_draft(&draft)));
    }
    if let Some(url) = &entry.pull_request {
        let class = if waits(entry) {
            "button primary"
        } else {
            "button"
        };
        buttons.insert(0, link(class, url, "Open the pull request"));
    }
    if !entry.obstacle.is_empty() {
        let verb = if waits(entry) { "approved" } else { "undone" };
        let reason = format!("Cannot be {verb} now: {}", entry.obstacle);
        buttons.insert(0, span("note mark asks obstacle", &reason));
    } else if waits(entry) && entry.pull_request.is_none() {
        let class = if entry.reversibility == "none" {
            "small mark asks"
        } else {
            "small quiet"
        };
        buttons.push(span(class, reversibility(entry)));
        buttons.push(span("small strong", &entry.who_else));
    }
    let warning = paragraph("note mark asks", warning(entry));
    // The same elements with and without a warning, so that one that arrives keeps the focus.
    vec![warning, block("answers", buttons)].into_any()
}

fn open_draft(draft: &PlaybookDraft) {
    if draft.instruction.is_empty() {
        app().drafted.set(Some(draft.row.clone()));
        crate::router::go(Page::Agent("sre".to_owned(), AgentTab::Policy).into());
        return;
    }
    let explanation = "With this playbook, Picket offers the same repair when the trouble returns.";
    // Without a verb, the dialog sends nothing.
    let mut question = Question::new("Do this next time", "", explanation, |_| Request::get(""));
    question.snippet.clone_from(&draft.yaml);
    question.warning.clone_from(&draft.instruction);
    question.ask();
}

/// Counts down to a deadline: "expires in 12 min".
pub fn time_left(prefix: &'static str, deadline_ms: Option<i64>) -> AnyView {
    let Some(deadline_ms) = deadline_ms else {
        return nothing();
    };
    live(move || {
        let left_ms = deadline_ms - app().status.with(|status| status.clock.now_ms);
        span("small quiet", &format!("{prefix} {}", duration(left_ms)))
    })
}

pub fn waits(entry: &Entry) -> bool {
    entry.state.id == "awaiting_approval"
}

/// Shows the state of an action, and how long it can still be approved.
pub fn standing(entry: &Entry) -> Vec<AnyView> {
    let saving = entry
        .saving_usd
        .map(|usd| format!("Saves {}", monthly(usd)));
    let requester = entry
        .requested_by
        .as_ref()
        .filter(|_| entry.parent.is_none());
    let requester = requester.map(|by| format!("{} {by}", requester_label(entry)));
    let playbook = entry
        .playbook
        .as_ref()
        .map(|name| match &entry.standing_approval_by {
            Some(by) => format!("Playbook {name}, under the standing approval of {by}"),
            None => format!("Playbook {name}"),
        });
    vec![
        state_badge(&entry.state),
        span("small quiet", &requester.or(playbook).unwrap_or_default()),
        span("tag good", &saving.unwrap_or_default()),
        time_left("expires in", entry.deadline_ms.filter(|_| waits(entry))),
    ]
}

/// Shows why an action waits, or what has become of it.
pub fn progress(entry: &Entry) -> AnyView {
    let (note, reason) = (&entry.patch_note, &entry.asked_because);
    // The note beside the patch says it already.
    let is_told =
        !note.is_empty() && (entry.pull_request.is_some() || reason.ends_with(note.as_str()));
    match waits(entry) {
        true if is_told => nothing(),
        true => prose("small quiet optional", &capitalized(reason)),
        // It says who has merged the pull request.
        false if entry.outcome.is_empty() => paragraph("", reason),
        false => prose("", &capitalized(&entry.outcome)),
    }
}

/// Shows the lines that an action changes: those in git, or else the fields.
pub fn change(entry: &Entry) -> AnyView {
    let note = prose("small", &entry.patch_note);
    let parts = match entry.patch_lines.as_str() {
        "" => vec![diff(&entry.diff), note],
        lines => vec![
            patch(lines),
            note,
            details("The whole patch", vec![patch(&entry.patch)]),
        ],
    };
    block("tight", parts)
}

pub fn heading(entry: &Entry) -> AnyView {
    link("lead", &Page::Action(entry.id.clone()).href(), &entry.title)
}

/// Shows what is broken, in figures.
pub fn impact(incident: &Incident) -> AnyView {
    let class = if incident.open && incident.severity < 4 {
        "strong bad"
    } else {
        "strong"
    };
    let figures = incident.words.impact.iter();
    let figures = figures
        .map(|(name, value)| item(vec![span("quiet", &format!("{name} ")), span(class, value)]));
    list("impact", figures.collect(), "")
}

pub fn notes(incident: &Incident) -> AnyView {
    block(
        "tight",
        incident
            .words
            .notes
            .iter()
            .map(|note| prose("small", note))
            .collect(),
    )
}

/// An incident's notes are about its agent's repair.
fn notes_on(entry: &Entry, incident: Option<&Incident>) -> AnyView {
    match entry.requested_by {
        Some(_) => {
            let reason = entry
                .model_reason
                .as_ref()
                .map(|text| format!("{MODEL_SAYS}: “{text}”"));
            let own = paragraph("small", &entry.sentence);
            block(
                "tight",
                vec![own, paragraph("small quiet", &reason.unwrap_or_default())],
            )
        }
        None => incident.map_or_else(nothing, notes),
    }
}

/// Shows an action on the page of its incident or service.
pub fn action_card(entry: &Entry, incident: Option<&Incident>) -> AnyView {
    // A phone has no room for the change above the buttons. The dialog shows it again.
    let parts = vec![
        heading(entry),
        block("line", standing(entry)),
        if waits(entry) {
            notes_on(entry, incident)
        } else {
            nothing()
        },
        buttons(entry),
        // An incident's page has the whole conclusion.
        incident.map_or_else(|| advice(entry), |_| nothing()),
        change(entry),
        progress(entry),
        rules_in_brief(&entry.rules),
    ];
    card(
        if waits(entry) { "panel waits" } else { "panel" },
        &entry.id,
        parts,
    )
}

/// Shows nothing if a person asked for the action without an incident.
pub fn incident_link(class: &'static str, entry: &Entry, text: &str) -> AnyView {
    match entry.incident.as_str() {
        "" => nothing(),
        id => link(class, &Page::Incident(id.to_owned()).href(), text),
    }
}

/// Shows an action that waits for a person, with all that the decision needs.
pub fn approval_card(entry: &Entry, stories: &[Story]) -> AnyView {
    let story = stories
        .iter()
        .find(|story| story.incident.id == entry.incident);
    let mut origin = standing(entry);
    origin.insert(
        0,
        story.map_or_else(
            || severity_badge(entry.severity),
            |story| gravity_badge(&story.incident),
        ),
    );
    origin.insert(2, span("small quiet", &place(&entry.service)));
    // The notes are about the repair, so they follow its name.
    let (problem, notes) = match story.map(|story| &story.incident) {
        Some(incident) => (
            vec![
                incident_link("lead problem", entry, &incident.words.title),
                impact(incident),
                prose("cause", &incident.words.explanation),
            ],
            notes_on(entry, Some(incident)),
        ),
        None if entry.model_reason.is_some() => (Vec::new(), notes_on(entry, None)),
        None => (Vec::new(), prose("cause", &entry.sentence)),
    };
    let decision = vec![
        block("line", origin),
        block("tight", problem),
        block("tight", vec![heading(entry), notes]),
        buttons(entry),
        // A long text above the buttons would push them off the screen of a phone.
        advice(entry),
    ];
    let curve = story.and_then(|story| {
        let curves = story.curve.as_slice();
        Some(chart(
            curves.first()?,
            time_scale(curves, story.change.as_slice()),
            story.change.as_slice(),
            "limit",
        ))
    });
    let proof = vec![
        change(entry),
        progress(entry),
        incident_link("small quiet", entry, "Evidence"),
    ];
    let columns = vec![
        block("stack", decision),
        curve.unwrap_or_else(nothing),
        block("stack", proof),
    ];
    card("panel waits approval", &entry.id, columns)
}

/// Shows the rules that failed, and on request those that passed.
pub fn rules_in_brief(all: &[Rule]) -> AnyView {
    let (passed, failed): (Vec<Rule>, Vec<Rule>) = all.iter().cloned().partition(|rule| rule.holds);
    if passed.is_empty() {
        return rules(&failed);
    }
    let summary = match failed.len() {
        0 => format!("All {} limits allow it", all.len()),
        _ => format!("{} other limits allow it", passed.len()),
    };
    block(
        "stack",
        vec![rules(&failed), details(&summary, vec![rules(&passed)])],
    )
}

/// Shows the decision rule by rule, the failed rules first.
pub fn rules(rules: &[Rule]) -> AnyView {
    let failed = rules.iter().filter(|rule| !rule.holds);
    let items = failed
        .chain(rules.iter().filter(|rule| rule.holds))
        .map(|rule| {
            let verdict = if rule.holds {
                span("mark passed", "passed")
            } else if rule.is_warning {
                span("mark asks", "caution")
            } else {
                span("mark bad", "failed")
            };
            let text = match rule.reason.as_str() {
                "" => rule.rule.clone(),
                reason => format!("{}: {reason}", rule.rule),
            };
            item(vec![verdict, prose("", &text)])
        });
    list("rules", items.collect(), "")
}
