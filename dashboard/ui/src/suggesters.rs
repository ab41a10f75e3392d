//! The switch for suggestions, and the track record of each model.

use crate::controls::button;
use crate::dialog::Question;
use crate::http::{Request, request_id};
use crate::remote::{Refresh, remote};
use crate::request::{Switch, switch};
use crate::table::table;
use crate::widgets::{block, span};
use leptos::prelude::*;
use picket_dashboard_api::routes;
use picket_dashboard_api::steering::{Suggesters, SuspendedOwner};
use picket_dashboard_api::wire::CommandRequest;

const SUGGESTIONS: Switch = Switch {
    route: &routes::ALLOW_SUGGESTIONS,
    title: "suggestions by models",
    subject: "suggestions",
    effects: [
        "Language models can then suggest actions, and have Picket read redacted logs of any \
         workload in their role. Nothing runs until a person approves it.",
        "Picket also cancels the suggestions that have not begun.",
    ],
};
const HEADERS: [&str; 7] = [
    "Model",
    "Owner",
    "Suggested",
    "Approved",
    "Denied",
    "Helped",
    "Harmed",
];

pub fn records() -> AnyView {
    remote(
        || routes::SUGGESTERS.path.to_owned(),
        Refresh::Agents,
        content,
    )
}

fn content(all: Suggesters) -> AnyView {
    let mut parts = vec![switch(&SUGGESTIONS, &all.switch)];
    parts.extend(
        all.suspended
            .into_iter()
            .map(|owner| suspension(owner, all.can_resume)),
    );
    if all.switch.is_on || !all.records.is_empty() {
        let rows = all.records.iter().map(|row| {
            let counts = [
                row.suggested,
                row.approved,
                row.denied,
                row.helped,
                row.harmed,
            ];
            let counts = counts.iter().map(|count| span("", &count.to_string()));
            [span("", &row.name), span("", &row.owner)]
                .into_iter()
                .chain(counts)
                .collect()
        });
        parts.push(table(
            &HEADERS,
            rows.collect(),
            "No model has suggested an action yet.",
        ));
    }
    block("stack", parts)
}

fn suspension(SuspendedOwner { owner, sentence }: SuspendedOwner, can_resume: bool) -> AnyView {
    let mut parts = vec![span("mark asks", &sentence)];
    if can_resume {
        parts.push(button("end", "Resume…", move || {
            let (url, title) = (
                routes::RESUME_SUGGESTER.of(&owner),
                format!("Resume {owner}?"),
            );
            let body = CommandRequest {
                request_id: request_id(),
                ..CommandRequest::default()
            };
            let explanation = "Their models can then suggest actions again.";
            Question::new(&title, "Resume", explanation, move |_| {
                Request::post(&url, &body)
            })
            .ask();
        }));
    }
    block("line", parts)
}
