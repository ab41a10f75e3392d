//! What waits for a person's agreement.

use crate::app::allows;
use crate::controls::button_with_key;
use crate::dialog::{Question, with_reason};
use crate::entry::{approval_card, time_left};
use crate::remote::{Refresh, absence, remote_rows};
use crate::time::timestamp;
use crate::widgets::{block, diff, list, panel, paragraph, row, span, title};
use leptos::prelude::AnyView;
use picket_dashboard_api::approvals::{AdminRequest, Approvals};
use picket_dashboard_api::routes;

pub fn page() -> Vec<AnyView> {
    let url = || super::overview::in_cluster(routes::APPROVALS);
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

fn lists(approvals: Approvals) -> AnyView {
    let entries = approvals.entries.iter().chain(&approvals.reviews);
    let mut panels: Vec<AnyView> = entries
        .map(|entry| approval_card(entry, &approvals.stories))
        .collect();
    if panels.is_empty() {
        let empty = "No action waits for an approval. Every action of an agent in Assist appears here \
                     before it runs, and so do repairs for the severities that the policy names.";
        panels.push(block("panel", vec![absence(empty)]));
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
        button_with_key(class, verb, Some(key), Box::new(ask))
    });
    let parts = vec![
        paragraph("strong", &request.sentence),
        block("line small", origin),
        diff(&request.diff),
        block("answers", buttons.collect()),
    ];
    row(&request.id, parts)
}
