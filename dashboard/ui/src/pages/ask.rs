//! The box for questions, links to what has their words, and the steps
//! with which a model or a search has answered.

use crate::app::app;
use crate::controls::input;
use crate::http::{Request, parse};
use crate::remote::{Refresh, remote};
use crate::router;
use crate::widgets::{
    block, capitalized, captioned, details, item, link, list, live, nothing, panel, paragraph,
    problem, row, title,
};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::ask::{Answer, Investigation, Question, Step};
use picket_dashboard_api::list::ListQuery;
use picket_dashboard_api::routes;
use picket_dashboard_api::search::Group;
use picket_dashboard_presentation::address::Page;
use serde_json::Value;
use std::collections::BTreeMap;

/// The server refuses a longer search. A question may be longer.
const SEARCH_BYTES_MAX: usize = 256;

pub fn page() -> Vec<AnyView> {
    let question = RwSignal::new(untrack(|| app().parameter("q")));
    let has_hits = RwSignal::new(false);
    let (is_waiting, reply) = (RwSignal::new(false), RwSignal::new(None));
    let send = move || {
        let question = question.get_untracked();
        if is_waiting.get_untracked() || question.trim().is_empty() {
            return;
        }
        is_waiting.set(true);
        router::replace(Page::Ask.with("q", question.trim()));
        let request = Request::post(routes::ASK.path, &Question { question });
        spawn_local(async move {
            // The user may have left the page meanwhile.
            _ = reply.try_set(Some(request.send().await));
            _ = is_waiting.try_set(false);
        });
    };
    let hint = "why was checkout slow last night?";
    let field = live(move || {
        input("search", "Question", hint, &question.get(), move |text| {
            question.set(text)
        })
    });
    Effect::new(move |_| {
        let asked = app().asked.get();
        if !asked.is_empty() {
            app().asked.set(String::new());
            question.set(asked);
            send();
        }
    });
    let form = view! {
        <form class="fields" on:submit=move |event| { event.prevent_default(); send(); }>
            {field}
            <button type="submit" class="primary">"Ask"</button>
        </form>
    };
    let result = live(move || {
        if is_waiting.get() {
            return paragraph("empty loading", "Looking… This can take a minute.");
        }
        let Some(reply) = reply.get() else {
            if has_hits.get() {
                return nothing();
            }
            return paragraph(
                "empty",
                "Ask about a service or an incident. The answer comes from the measures, logs, \
                 changes, incidents and runbooks that your role covers. A question changes nothing.",
            );
        };
        match reply.and_then(|text: String| parse::<Answer>(&text)) {
            Ok(parsed) => answer(&parsed, has_hits.get()),
            Err(why) => problem(&why),
        }
    });
    let result = view! { <div aria-live="polite">{result}</div> };
    let found = remote(search_url, Refresh::Never, move |groups: Vec<Group>| {
        has_hits.set(groups.iter().any(|group| !group.hits.is_empty()));
        block("columns", groups.iter().map(hits).collect())
    });
    vec![title("", "Ask"), form.into_any(), found, result.into_any()]
}

fn search_url() -> String {
    let search = Some(app().parameter("q")).filter(|text| text.len() <= SEARCH_BYTES_MAX);
    let query = ListQuery {
        q: search.unwrap_or_default(),
        cluster: app().cluster.get(),
        ..ListQuery::default()
    };
    query.to_url(routes::SEARCH.path)
}

fn hits(group: &Group) -> AnyView {
    let rows = group.hits.iter().map(|hit| {
        let name = link("strong", &hit.href, &hit.title);
        row(&hit.href, vec![captioned(name, &hit.caption)])
    });
    let mut parts = vec![
        list("rows", rows.collect(), ""),
        paragraph("note asks", &group.notice),
    ];
    if !group.more.is_empty() {
        parts.push(link("small", &group.more, "Search further"));
    }
    panel(&group.title, parts)
}

/// The links come first, so with `has_hits` the tools' texts open on request.
fn answer(answer: &Answer, has_hits: bool) -> AnyView {
    let mut found = vec![paragraph("quiet", &answer.notice)];
    found.extend(
        answer
            .found
            .iter()
            .map(|step| panel(&call(step), vec![lines(step)])),
    );
    let found = if has_hits && !answer.found.is_empty() {
        details("Measures, changes and runbooks", found)
    } else {
        block("stack", found)
    };
    let concluded = answer
        .investigation
        .as_ref()
        .map_or_else(nothing, investigation);
    block("stack", vec![concluded, found])
}

/// Makes each line that names a found incident a link to it.
fn lines(step: &Step) -> AnyView {
    let lines = step.text.lines().map(|line| {
        let mut ids = step.incidents.iter();
        match ids.find(|id| line.split([' ', ':']).any(|word| word == *id)) {
            Some(id) => link("", &Page::Incident(id.clone()).href(), line),
            None => paragraph("", line),
        }
    });
    block("tight passage", lines.collect())
}

fn call(step: &Step) -> String {
    let failed = if step.is_error { " (failed)" } else { "" };
    let arguments = parse::<BTreeMap<String, Value>>(&step.arguments).unwrap_or_default();
    let arguments = arguments.iter().map(|(name, value)| match value.as_str() {
        Some(text) => format!(" · {name} {text}"),
        None => format!(" · {name} {value}"),
    });
    let tool = capitalized(&step.tool.replace('_', " "));
    format!("{tool}{}{failed}", arguments.collect::<String>())
}

fn investigation(one: &Investigation) -> AnyView {
    let parts = vec![
        paragraph("small quiet", &one.summary()),
        paragraph("verbatim", &one.conclusion),
        command(one),
        paragraph("", &one.ending),
        steps(one),
    ];
    panel("Answer", parts)
}

pub fn command(one: &Investigation) -> AnyView {
    if one.command.is_empty() {
        return nothing();
    }
    let warning = "The model suggests this command. Check it before you run it.";
    let command = paragraph("passage code", &one.command);
    block("tight", vec![paragraph("quiet", warning), command])
}

/// Shows the cited steps with their results. The others open on request.
pub fn steps(one: &Investigation) -> AnyView {
    let steps = (1..).zip(&one.steps).map(|(number, step)| {
        let text = paragraph("passage", &step.text);
        item(if one.citations.contains(&number) {
            let line = format!("Step {number}, cited: {}", call(step));
            vec![paragraph("strong", &line), text]
        } else {
            vec![details(
                &format!("Step {number}: {}", call(step)),
                vec![text],
            )]
        })
    });
    list("rows", steps.collect(), "")
}
