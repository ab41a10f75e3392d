//! The box for questions, and the steps with which a model or a search has answered.

use crate::app::app;
use crate::controls::input;
use crate::http::{Request, parse};
use crate::widgets::{
    block, capitalized, details, item, list, live, nothing, panel, paragraph, problem, title,
};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::ask::{Answer, Investigation, Question, Step};
use picket_dashboard_api::routes;
use serde_json::Value;
use std::collections::BTreeMap;

pub fn page() -> Vec<AnyView> {
    let question = RwSignal::new(String::new());
    let (is_waiting, reply) = (RwSignal::new(false), RwSignal::new(None));
    let send = move || {
        let question = question.get_untracked();
        if is_waiting.get_untracked() || question.trim().is_empty() {
            return;
        }
        is_waiting.set(true);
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
            return paragraph(
                "empty",
                "Ask about a service or an incident. The answer comes from the measures, logs, \
                 changes, incidents and runbooks that your role covers. A question changes nothing.",
            );
        };
        match reply.and_then(|text: String| parse::<Answer>(&text)) {
            Ok(parsed) => answer(&parsed),
            Err(why) => problem(&why),
        }
    });
    let result = view! { <div aria-live="polite">{result}</div> };
    vec![title("", "Ask"), form.into_any(), result.into_any()]
}

fn answer(answer: &Answer) -> AnyView {
    let found = answer.found.iter().map(|step| {
        let text = paragraph("passage", &step.text);
        panel(&call(step), vec![text])
    });
    let mut parts = vec![
        answer
            .investigation
            .as_ref()
            .map_or_else(nothing, investigation),
        paragraph("quiet", &answer.notice),
    ];
    parts.extend(found);
    block("stack", parts)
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
