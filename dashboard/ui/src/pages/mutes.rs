//! Lists, adds and ends the mutes, which hold back pages.

use crate::controls::button;
use crate::dialog::{Field, Question, command_button};
use crate::http::{Request, request_id};
use crate::remote::{Refresh, remote_rows};
use crate::time::moment;
use crate::widgets::{block, link, list, paragraph, place, row, span, title};
use leptos::prelude::AnyView;
use picket_dashboard_api::routes;
use picket_dashboard_api::steering::{Mute, MuteRequest};
use picket_dashboard_presentation::address::Page;

const EFFECT: &str = "A mute stops only pages, and never those about Picket's own actions. When it \
                      ends, an incident that still needs a person pages again.";

pub fn page() -> Vec<AnyView> {
    let url = || super::overview::in_cluster(routes::MUTES);
    let empty = "Nothing is muted. An operator can mute an incident or a service on its page.";
    let all = remote_rows(
        url,
        Refresh::Incidents,
        |all: &Vec<Mute>| all.iter().map(|one| one.id.clone()).collect(),
        move |all: Vec<Mute>| block("panel", vec![rows(&all, empty)]),
    );
    vec![
        title("", "Mutes"),
        paragraph("quiet", EFFECT),
        all,
        super::page_settings::all(),
    ]
}

fn entry(one: &Mute) -> AnyView {
    let mut heading = vec![span(
        "tag quiet",
        &format!("Muted until {}", moment(one.until_ms)),
    )];
    if one.can_end {
        let end = command_button("Unmute", routes::UNMUTE.of(&one.id));
        heading.push(block("end", vec![end]));
    }
    let subject = match &one.incident {
        Some(id) => link("strong", &Page::Incident(id.clone()).href(), &one.title),
        None => span("strong", &one.title),
    };
    let parts = vec![
        block("line", heading),
        subject,
        paragraph("", &one.why),
        paragraph("small quiet", &format!("Added by {} · {}", one.by, one.id)),
    ];
    row(&one.id, parts)
}

pub fn rows(all: &[Mute], empty: &str) -> AnyView {
    list("rows", all.iter().map(entry).collect(), empty)
}

/// Without an incident, it mutes every incident of the service.
pub fn add_button(service: &str, incident: &str) -> AnyView {
    let pages = MuteRequest {
        service: service.to_owned(),
        incident: incident.to_owned(),
        ..MuteRequest::default()
    };
    let reach = match incident {
        "" => "All its incidents, also later ones",
        _ => "Only this incident",
    };
    button("", "Mute…", move || {
        let facts = vec![
            ("Workload", place(&pages.service)),
            ("Covers", reach.to_owned()),
        ];
        let (pages, id) = (pages.clone(), request_id());
        let mut question = Question::new("Mute pages?", "Mute", EFFECT, move |answers| {
            let body = MuteRequest {
                request_id: id.clone(),
                why: answers[0].clone(),
                duration: answers[1].clone(),
                ..pages.clone()
            };
            Request::post(routes::MUTE.path, &body)
        });
        question.facts = facts;
        question
            .field(Field::RequiredText("Reason"))
            .field(Field::Filled("Duration", "1h".to_owned()))
            .ask();
    })
}
