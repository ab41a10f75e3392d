//! The SRE agent's playbooks, with their runs, suspensions and standing approvals.

use crate::app::{allows, app};
use crate::controls::button;
use crate::dialog::{Field, Question};
use crate::filters::{empty_text, list_query, search_box};
use crate::http::{Request, request_id};
use crate::remote::{Refresh, absence, remote_rows};
use crate::table::table;
use crate::time::{moment, timestamp};
use crate::widgets::{
    block, capitalized, link, list, panel, paragraph, place, prose, row, span, tag,
};
use leptos::prelude::AnyView;
use picket_dashboard_api::playbooks::{Playbook, PlaybookRequest, PlaybookWorkload};
use picket_dashboard_api::routes::{self, Route};
use picket_dashboard_api::wire::Tone;
use picket_dashboard_presentation::address::{AgentTab, Page};

struct Step {
    /// Its name in `PlaybookWorkload::can`.
    id: &'static str,
    label: &'static str,
    route: Route,
    explanation: &'static str,
}

static STEPS: [Step; 3] = [
    Step {
        id: "resume",
        label: "Resume",
        route: routes::RESUME_PLAYBOOK,
        explanation: "Runs and failures count from zero again. If the trigger still holds, the \
                      playbook is due at once.",
    },
    Step {
        id: "approve",
        label: "Give a standing approval",
        route: routes::APPROVE_PLAYBOOK,
        explanation: "The playbook then runs on this workload with nobody there. Whoever can send \
                      its alert or telemetry can cause that. Picket still asks wherever Autonomous \
                      would, such as for a critical alert.",
    },
    Step {
        id: "revoke",
        label: "End the approval",
        route: routes::REVOKE_PLAYBOOK,
        explanation: "Picket goes on offering the repair, and a person approves each run.",
    },
];

pub fn tab() -> AnyView {
    let editor = Page::Agent("sre".to_owned(), AgentTab::Policy).href();
    let filters = vec![
        search_box("playbook or workload"),
        link("button", &editor, "Edit the playbooks"),
    ];
    let render = |all: Vec<Playbook>| {
        let empty = "No playbook yet. After a repair that helped, press \"Do this next time\" on its incident.";
        match all.is_empty() {
            true => absence(empty_text(empty)),
            false => block("stack", all.iter().map(playbook).collect()),
        }
    };
    let all = remote_rows(
        || list_query().to_url(routes::PLAYBOOKS.path),
        Refresh::Agents,
        |all: &Vec<Playbook>| {
            all.iter()
                .flat_map(|one| &one.workloads)
                .map(|one| one.service.clone())
                .collect()
        },
        render,
    );
    block("stack", vec![block("filters", filters), all])
}

fn playbook(one: &Playbook) -> AnyView {
    let mut parts = vec![prose("", &capitalized(&one.sentence))];
    parts.extend(
        one.notes
            .iter()
            .map(|note| prose("note", &capitalized(note))),
    );
    let rows = one.workloads.iter().map(|at| workload(one, at));
    parts.push(list("rows", rows.collect(), ""));
    panel(&one.name, parts)
}

fn workload(of: &Playbook, one: &PlaybookWorkload) -> AnyView {
    let is_approved = one
        .approval
        .as_ref()
        .is_some_and(|given| given.end.is_empty());
    let is_blocked = is_approved && !one.obstacles.is_empty();
    let (tone, state, why) = if !one.suspension.is_empty() {
        (Tone::Asks, "Suspended", one.suspension.clone())
    } else if is_blocked {
        (
            Tone::Asks,
            "Cannot run unattended now",
            one.obstacles.join("; "),
        )
    } else if is_approved {
        (Tone::Acting, "Runs unattended", String::new())
    } else {
        (Tone::Quiet, "Asks first", String::new())
    };
    let approval = one.approval.as_ref().map(|given| {
        let (by, at) = (&given.by, moment(given.until_ms));
        match given.end.as_str() {
            "" => format!("Standing approval by {by} until {at}"),
            end => format!("The standing approval by {by} {end} at {at}"),
        }
    });
    let runs = one.runs.iter().map(|run| {
        vec![
            timestamp(run.at_ms),
            link("", &Page::Action(run.entry.clone()).href(), &run.entry),
            span(
                "",
                if run.is_unattended {
                    "Standing"
                } else {
                    "By a person"
                },
            ),
            tag(run.tone, &run.result),
        ]
    });
    let steps = STEPS.iter().filter(|step| allows(&one.can, step.id));
    let heading = vec![
        span("strong", &place(&one.service)),
        tag(tone, state),
        span("small quiet", &one.rate),
    ];
    let parts = vec![
        block("line", heading),
        prose("note asks", &capitalized(&why)),
        paragraph("small", &approval.unwrap_or_default()),
        block(
            "answers",
            steps.map(|step| step_button(step, of, one)).collect(),
        ),
        table(&["Run", "Action", "Approval", "Result"], runs.collect(), ""),
    ];
    row(&format!("{}-{}", of.name, one.service), parts)
}

fn step_button(step: &'static Step, of: &Playbook, one: &PlaybookWorkload) -> AnyView {
    let shown = PlaybookRequest {
        playbook: of.name.clone(),
        service: one.service.clone(),
        digest: of.digest.clone(),
        ..PlaybookRequest::default()
    };
    let (sentence, obstacles) = (capitalized(&of.sentence), one.obstacles.clone());
    button("", &format!("{}…", step.label), move || {
        let body = PlaybookRequest {
            request_id: request_id(),
            stop_epoch: app().stop_epoch(),
            ..shown.clone()
        };
        let title = format!("{}: {}", step.label, shown.playbook);
        let mut question = Question::new(&title, step.label, step.explanation, move |answers| {
            let duration = answers.first().cloned().unwrap_or_default();
            Request::post(
                step.route.path,
                &PlaybookRequest {
                    duration,
                    ..body.clone()
                },
            )
        });
        question.facts = vec![
            ("Workload", place(&shown.service)),
            ("Playbook", sentence.clone()),
        ];
        if step.route == routes::APPROVE_PLAYBOOK {
            question.lists = vec![(
                "note asks",
                "It cannot run unattended now",
                obstacles.clone(),
            )];
            question.fields = vec![Field::Filled("Duration (at most 90d)", "30d".to_owned())];
        }
        question.ask();
    })
}
