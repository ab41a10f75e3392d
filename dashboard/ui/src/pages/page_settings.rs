//! Lets a team say that it did not need a page, or wants one, and lists the settings that follow.

use crate::app::{allows, app};
use crate::controls::button;
use crate::dialog::{Field, Question, announce, command_button};
use crate::http::{Request, parse, request_id};
use crate::remote::{Refresh, remote};
use crate::time::moment;
use crate::widgets::{block, link, list, nothing, panel, paragraph, row};
use leptos::prelude::{AnyView, WithUntracked as _};
use leptos::task::spawn_local;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::page_settings::{PageSetting, PageTuning, PageVerdict};
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::Page;

const WISHES: [(bool, &str); 2] = [
    (false, "This page was not needed"),
    (true, "Page me for this"),
];
/// The dialog's buttons must stay in sight.
const INCIDENTS_SHOWN_MAX: usize = 8;

pub fn all() -> AnyView {
    let url = || super::overview::in_cluster(routes::PAGE_SETTINGS);
    let empty = "No workload has one. An operator can tune a workload's pages on its incidents.";
    remote(url, Refresh::Incidents, move |all: Vec<PageSetting>| {
        panel("Page settings", vec![rows(&all, empty)])
    })
}

pub fn of_incident(detail: &IncidentDetail) -> AnyView {
    let steering = &detail.steering;
    let mut buttons = Vec::new();
    if allows(&steering.can, "tune") {
        for (is_needed, wish) in WISHES {
            let id = detail.incident.id.clone();
            buttons.push(button("", &format!("{wish}…"), move || {
                spawn_local(propose(id.clone(), is_needed, wish));
            }));
        }
    } else if steering.page_settings.is_empty() {
        return nothing();
    }
    let parts = vec![block("answers", buttons), rows(&steering.page_settings, "")];
    panel("Page settings", parts)
}

fn rows(all: &[PageSetting], empty: &str) -> AnyView {
    list("rows", all.iter().map(entry).collect(), empty)
}

fn entry(setting: &PageSetting) -> AnyView {
    let origin = Page::Incident(setting.incident.clone()).href();
    let added = format!(
        "Added by {} · {} · {}",
        setting.by,
        moment(setting.since_ms),
        setting.id
    );
    let mut parts = vec![
        link("strong", &origin, &setting.title),
        paragraph("", &setting.why),
        paragraph("small quiet", &added),
    ];
    if setting.can_end {
        let end = command_button("Take back", routes::END_PAGE_SETTING.of(&setting.id));
        parts.push(block("answers", vec![end]));
    }
    row(&setting.id, parts)
}

async fn propose(id: String, is_needed: bool, wish: &'static str) {
    let url = format!("{}?is_needed={is_needed}", routes::PAGE_TUNING.of(&id));
    let answer = Request::get(&url).send().await;
    let found = match answer.and_then(|text| parse::<PageTuning>(&text)) {
        // It must not take the place of a dialog that the user is about to confirm.
        Ok(_) if app().question.with_untracked(Option::is_some) => return,
        Ok(found) => found,
        Err(why) => return announce(why),
    };
    let (verb, explanation) = match (found.change.is_empty(), is_needed) {
        (false, _) => (
            "Save",
            "Only pages change: Picket diagnoses and repairs as before, and an outage always pages.",
        ),
        (true, false) => (
            "Mark as not needed",
            "The report counts it, but no setting changes.",
        ),
        (true, true) => ("", ""),
    };
    let body = PageVerdict {
        request_id: request_id(),
        is_needed,
        change: found.change,
        why: String::new(),
    };
    let mut question = Question::new(wish, verb, explanation, move |answers| {
        let verdict = PageVerdict {
            why: answers.concat(),
            ..body.clone()
        };
        Request::post(&routes::JUDGE_PAGE.of(&id), &verdict)
    });
    question.facts.push(("Setting", found.sentence));
    if !found.summary.is_empty() {
        question.facts.push(("Preview", found.summary));
    }
    let shown = found.incidents.iter().take(INCIDENTS_SHOWN_MAX);
    let mut lines =
        Vec::from_iter(shown.map(|past| format!("{}: {}", moment(past.at_ms), past.words)));
    if found.incidents.len() > lines.len() {
        lines.push(format!("{} more", found.incidents.len() - lines.len()));
    }
    question.lists = vec![("tight", "Incidents", lines)];
    question.warning = found.notice;
    if !verb.is_empty() {
        question.fields.push(Field::Text("Reason"));
    }
    question.ask();
}
