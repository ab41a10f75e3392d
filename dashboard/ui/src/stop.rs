//! STOP, its release, and the offer to give the agents back what it took.

use crate::app::{allows, app};
use crate::controls::button;
use crate::dialog::{Field, Question, command_body, with_reason};
use crate::http::Request;
use crate::widgets::{block, capitalized, nothing, paragraph};
use leptos::prelude::*;
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::{CommandRequest, Stop};

pub fn stop_button(stop: &Stop) -> AnyView {
    let by = if stop.by.is_empty() {
        String::new()
    } else {
        format!(" by {}", stop.by)
    };
    let text = match (stop.set, stop.stopping, stop.open_claims) {
        (false, _, _) => String::new(),
        (true, false, _) => format!("stopped{by}"),
        (true, true, 0) => format!(
            "stopping{by}: waiting for {} to block writes",
            stop.fences_missing.join(", ")
        ),
        (true, true, 1) => format!("stopping{by}: waiting for 1 running action"),
        (true, true, n) => format!("stopping{by}: waiting for {n} running actions"),
    };
    let control = if !stop.set {
        button("stop-button", "Stop all changes", ask_to_stop)
    } else if app().me.with(|me| allows(&me.can, "resume")) {
        button("", "Resume…", ask_to_resume)
    } else {
        nothing()
    };
    let state = if stop.set { "set" } else { "clear" };
    view! {
        <div class="stop">
            <span id="stop-state" class="small bad" role="status" data-stop=state>{text}</span>
            {control}
        </div>
    }
    .into_any()
}

fn ask_to_stop() {
    let body = command_body("");
    let explanation = "Picket changes nothing until an operator resumes. Actions that wait are \
                       cancelled, also approved ones. Actions that already write will finish.";
    let mut question = Question::new(
        "Stop all changes?",
        "Stop all changes",
        explanation,
        move |answers| {
            let keep_undos = !answers[0].is_empty();
            Request::post(
                routes::STOP.path,
                &CommandRequest {
                    keep_undos,
                    ..body.clone()
                },
            )
        },
    );
    question.class = "stop-button";
    let ended = app()
        .status
        .with_untracked(|status| status.safety.stop.would_end.clone());
    if !ended.is_empty() {
        let afterwards =
            "Every agent is in Observe. After resuming, an admin can restore this in one step.";
        question.facts = vec![("It ends", ended), ("Afterwards", afterwards.to_owned())];
    }
    question
        .field(Field::Checkbox("Allow undos to continue"))
        .ask();
}

fn ask_to_resume() {
    let explanation = "This ends the current STOP, but not one that is set later. The agents stay in \
                       Observe until an admin restores or promotes them.";
    let compose = with_reason(routes::RESUME.path.to_owned(), "");
    Question::new("Resume?", "Resume", explanation, compose).ask();
}

/// Offers to give back what STOP took. `explains` also says why that is not possible.
pub fn restoration(stop: &Stop, explains: bool) -> AnyView {
    if stop.set || stop.taken.is_empty() {
        return nothing();
    }
    let text = format!("STOP ended {}.", stop.taken);
    if !stop.not_restorable.is_empty() {
        let text = format!("{text} It cannot be restored: {}.", stop.not_restorable);
        return paragraph("note", if explains { &text } else { "" });
    }
    let taken = stop.taken.clone();
    let ask = move || {
        let compose = with_reason(routes::RESTORE_AUTONOMY.path.to_owned(), "");
        let explanation = "The agents may act as they did before the STOP.";
        let mut question =
            Question::new("Restore what STOP ended?", "Restore", explanation, compose);
        question.facts = vec![("It restores", capitalized(&taken))];
        question.field(Field::RequiredText("Reason")).ask();
    };
    let offer = match app().me.with(|me| allows(&me.can, "restore")) {
        true => button("", "Restore…", ask),
        false => paragraph("quiet", "An admin can restore it."),
    };
    block("panel prompt", vec![paragraph("", &text), offer])
}
