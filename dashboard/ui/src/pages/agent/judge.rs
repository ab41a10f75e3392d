//! The diagnoses that wait for a judgement. One key judges each.

use crate::app::allows;
use crate::controls::button_with_key;
use crate::dialog::{announce, carry_out};
use crate::entry::time_left;
use crate::filters::if_complete;
use crate::http::request_id;
use crate::pages::incident::judgement::Seen;
use crate::remote::{Refresh, remote_rows};
use crate::time::timestamp;
use crate::widgets::{
    block, link, list, nothing, panel, paragraph, place, prose, row, severity_badge, span,
};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::agents::{AgentDetail, ToJudge};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::Incident;
use picket_dashboard_presentation::address::Page;

/// The incidents that were judged on this page. Each leaves the list at once, so that the next key
/// judges the next diagnosis.
type Judged = RwSignal<Vec<String>>;

pub fn tab(name: String) -> AnyView {
    let judged: Judged = RwSignal::new(Vec::new());
    let url = move || routes::AGENT.of(&name);
    remote_rows(url, Refresh::Agents, ids, move |detail: AgentDetail| {
        diagnoses(&detail, judged)
    })
}

fn ids(detail: &AgentDetail) -> Vec<String> {
    detail
        .to_judge
        .iter()
        .map(|due| due.incident.id.clone())
        .collect()
}

fn diagnoses(detail: &AgentDetail, judged: Judged) -> AnyView {
    let (may_judge, done) = (allows(&detail.can, "judge"), judged.get());
    let open = detail
        .to_judge
        .iter()
        .filter(|due| !done.contains(&due.incident.id));
    let rows = open.map(|due| diagnosis_row(due, may_judge.then_some(judged)));
    let hint = if may_judge {
        "Press r if the first diagnosis is right, or w if it is wrong; j and k choose another. \
         The judgement is recorded at once. To name the real cause, open the incident."
    } else {
        "Judging needs the role approver."
    };
    let empty =
        "No diagnosis waits for a judgement. Each new one appears here until someone judges it.";
    panel(
        "Right or wrong?",
        vec![
            paragraph("quiet", hint),
            list("rows", rows.collect(), if_complete(empty, &detail.notice)),
        ],
    )
}

fn diagnosis_row(due: &ToJudge, judged: Option<Judged>) -> AnyView {
    let incident = &due.incident;
    let heading = vec![
        severity_badge(incident.severity),
        link(
            "strong",
            &Page::Incident(incident.id.clone()).href(),
            &incident.words.title,
        ),
        span("small quiet", &place(&incident.service)),
        time_left("counts as wrong in", due.due_ms),
        timestamp(incident.opened_at_ms),
    ];
    let parts = vec![
        block("line", heading),
        prose("", &incident.words.explanation),
        paragraph("quiet", &incident.decision),
        judged.map_or_else(nothing, |judged| buttons(incident, judged)),
    ];
    row(&incident.id, parts)
}

fn buttons(incident: &Incident, judged: Judged) -> AnyView {
    let buttons = [("Right", "r", true), ("Wrong", "w", false)].map(|(label, key, correct)| {
        let seen = Seen::of(incident);
        button_with_key(
            "",
            label,
            Some(key),
            Box::new(move || judge(&seen, correct, judged)),
        )
    });
    block("answers", buttons.into())
}

/// Asks with one click whether the diagnosis of a repair that has ended was right.
pub fn judgement_prompt(incident: &Incident) -> AnyView {
    let href = Page::Incident(incident.id.clone()).href();
    let question = vec![
        span("strong", "Was Picket right?"),
        link("", &href, &incident.words.title),
    ];
    let text = vec![
        block("line", question),
        paragraph(
            "small quiet",
            &format!("{} {}", incident.words.explanation, incident.decision),
        ),
    ];
    block(
        "panel prompt",
        vec![
            block("tight", text),
            buttons(incident, RwSignal::new(Vec::new())),
        ],
    )
}

fn judge(seen: &Seen, correct: bool, judged: Judged) {
    let (id, request) = (seen.id.clone(), seen.judge(&request_id(), correct, ""));
    judged.update(|ids| ids.push(id.clone()));
    spawn_local(async move {
        match carry_out(request).await {
            Ok(_) => announce(format!(
                "The diagnosis counts as {}.",
                if correct { "right" } else { "wrong" }
            )),
            Err(why) => {
                judged.try_update(|ids| ids.retain(|other| *other != id));
                announce(why);
            }
        }
    });
}
