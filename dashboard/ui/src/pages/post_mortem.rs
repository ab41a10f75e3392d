//! Exports an incident's post-mortem, and lets a user edit and confirm it.

use crate::controls::{button, editor};
use crate::dialog::{Question, announce};
use crate::http::Request;
use crate::time::moment;
use crate::widgets::{block, link, live, nothing, panel, paragraph};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::incidents::{IncidentDetail, PostMortemRequest};
use picket_dashboard_api::routes;

/// The text that the editor starts with; empty while it is closed.
pub type Opened = RwSignal<String>;

pub fn summary(detail: &IncidentDetail, opened: Opened) -> AnyView {
    if detail.is_part {
        return nothing();
    }
    let state = match &detail.post_mortem_confirmed {
        Some((by, at_ms)) => format!("{by} confirmed it at {}.", moment(*at_ms)),
        None => "A draft from this page. Questions find it once someone confirms it.".to_owned(),
    };
    let url = routes::POST_MORTEM.of(&detail.incident.id);
    let mut answers = vec![link("button", &url, "Export Markdown")];
    if detail.can_confirm_post_mortem {
        answers.push(button("", "Edit and confirm", move || {
            if !opened.with_untracked(String::is_empty) {
                // Loading the text again would discard the user's edits.
                crate::keys::focus("textarea");
                return;
            }
            let request = Request::get(&url);
            spawn_local(async move {
                match request.send().await {
                    Ok(text) => _ = opened.try_set(text),
                    Err(why) => announce(why),
                }
            });
        }));
    }
    let parts = vec![paragraph("quiet", &state), block("answers", answers)];
    panel("Post-mortem", parts)
}

/// The editor stays outside of the part of the page that reloads, so that it keeps the user's text.
pub fn form(id: String, opened: Opened) -> AnyView {
    let (text, stored) = (
        StoredValue::new(String::new()),
        RwSignal::new(String::new()),
    );
    Effect::new(move |_| {
        if !stored.with(String::is_empty) {
            opened.set(String::new());
        }
    });
    live(move || {
        let initial = opened.get();
        if initial.is_empty() {
            return nothing();
        }
        text.set_value(initial.clone());
        let url = routes::CONFIRM_POST_MORTEM.of(&id);
        let confirm = button("primary", "Confirm…", move || {
            let body = PostMortemRequest {
                text: text.get_value(),
            };
            let url = url.clone();
            let mut question = Question::new(
                "Confirm this post-mortem?",
                "Confirm",
                "Everyone who sees the incident can then find and read this text. It replaces an \
                 earlier one.",
                move |_| Request::post(&url, &body),
            );
            question.answer = Some(stored);
            question.ask();
        });
        let cancel = button("", "Cancel", move || opened.set(String::new()));
        let change = Box::new(move |changed| text.set_value(changed));
        request_animation_frame(|| crate::keys::focus("textarea"));
        let parts = vec![
            editor("Markdown", "", &initial, change),
            block("answers", vec![cancel, confirm]),
        ];
        panel("Text of the post-mortem", parts)
    })
}
