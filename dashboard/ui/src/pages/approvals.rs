//! What waits for a person's agreement.

use crate::app::allows;
use crate::controls::button_with_key;
use crate::dialog::{Question, with_reason};
use crate::entry::{decision_row, reason, time_left};
use crate::remote::{Refresh, remote_rows};
use crate::time::timestamp;
use crate::widgets::{block, diff, list, panel, paragraph, row, span, title};
use leptos::prelude::AnyView;
use picket_dashboard_api::approvals::{AdminRequest, Approvals};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::Entry;

pub fn page() -> Vec<AnyView> {
    let url = || routes::APPROVALS.path.to_owned();
    vec![
        title("", "Approvals"),
        remote_rows(url, Refresh::Incidents, ids, lists),
    ]
}

fn ids(approvals: &Approvals) -> Vec<String> {
    let entries = approvals.entries.iter().chain(&approvals.reviews);
    let requests = approvals.requests.iter().map(|request| request.id.clone());
    entries
        .map(|entry| entry.id.clone())
        .chain(requests)
        .collect()
}

fn entry_rows(entries: &[Entry]) -> Vec<AnyView> {
    entries
        .iter()
        .map(|entry| decision_row(entry, reason(entry)))
        .collect()
}

fn lists(approvals: Approvals) -> AnyView {
    let empty = "No action waits for an approval. Every action of an agent in Assist appears here \
                 before it runs, and so do fixes for the severities that the policy names.";
    let actions = list("rows", entry_rows(&approvals.entries), empty);
    let mut panels = vec![panel("Actions, earliest deadline first", vec![actions])];
    if !approvals.reviews.is_empty() {
        let rows = list("rows", entry_rows(&approvals.reviews), "");
        panels.push(panel("Results that a person must check", vec![rows]));
    }
    if !approvals.requests.is_empty() {
        let rows = approvals.requests.iter().map(request_row).collect();
        panels.push(panel(
            "Changes that need a second admin",
            vec![list("rows", rows, "")],
        ));
    }
    block("stack", panels)
}

fn request_row(request: &AdminRequest) -> AnyView {
    let origin = vec![
        span("quiet", &format!("asked by {}", request.by)),
        time_left("expires in", request.expires_at_ms),
        timestamp(request.at_ms),
    ];
    let verbs = [
        ("approve", "Approve", "a", routes::APPROVE_REQUEST),
        ("deny", "Deny", "d", routes::DENY_REQUEST),
    ];
    let allowed = verbs
        .into_iter()
        .filter(|(id, ..)| allows(&request.can, id));
    let buttons = allowed.map(|(id, verb, key, route)| {
        let request = request.clone();
        let ask = move || {
            let compose = with_reason(route.of(&request.id), &request.digest);
            let mut question = Question::new(&format!("{verb} this change?"), verb, "", compose);
            question.diff.clone_from(&request.diff);
            question.facts = vec![
                ("Change", request.sentence.clone()),
                ("Asked by", request.by.clone()),
            ];
            question.ask();
        };
        let class = if id == "approve" { "primary" } else { "" };
        button_with_key(class, &format!("{verb}…"), Some(key), Box::new(ask))
    });
    let parts = vec![
        paragraph("strong", &request.sentence),
        block("line small", origin),
        diff(&request.diff),
        block("answers", buttons.collect()),
    ];
    row(&request.id, parts)
}
