//! Shows and exports an incident's post-mortem, and lets a user edit and confirm it.

use crate::controls::{button, editor};
use crate::dialog::{Question, announce};
use crate::drafts;
use crate::http::Request;
use crate::time::moment;
use crate::widgets::{block, details, link, live, nothing, panel, paragraph};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::incidents::{IncidentDetail, PostMortemRequest};
use picket_dashboard_api::routes;

/// What the summary and the editor share.
#[derive(Copy, Clone)]
pub struct Opened {
    /// The key of the draft, which has the value of `began_from` on its first line.
    key: StoredValue<String>,
    text: StoredValue<String>,
    /// When the text was confirmed from which the draft began, 0 for none. `None` while the editor
    /// is closed.
    began_from: RwSignal<Option<i64>>,
    /// When the text was confirmed that the page shows now, 0 for none.
    confirmed_ms: RwSignal<i64>,
}

impl Opened {
    pub fn new(id: &str) -> Self {
        Self {
            key: StoredValue::new(format!("post-mortem of {id}")),
            text: StoredValue::new(String::new()),
            began_from: RwSignal::new(None),
            confirmed_ms: RwSignal::new(0),
        }
    }

    fn write(self, began_from: i64, text: String) {
        drafts::keep(&self.key.get_value(), &format!("{began_from}\n{text}"));
        self.text.set_value(text);
    }

    fn close(self) {
        drafts::keep(&self.key.get_value(), "");
        self.began_from.set(None);
    }

    fn open(self, url: &str) {
        // Loading the text again would discard the user's edits.
        if self.began_from.get_untracked().is_some() {
            crate::keys::focus("textarea");
            return;
        }
        let (request, seen_ms) = (Request::get(url), self.confirmed_ms.get_untracked());
        spawn_local(async move {
            match request.send().await {
                Ok(_) if self.key.is_disposed() => {}
                Ok(text) => {
                    self.write(seen_ms, text);
                    self.began_from.set(Some(seen_ms));
                    request_animation_frame(|| crate::keys::focus("textarea"));
                }
                Err(why) => announce(why),
            }
        });
    }
}

pub fn summary(detail: &IncidentDetail, opened: Opened) -> AnyView {
    if detail.is_part {
        return nothing();
    }
    let mut parts = Vec::new();
    if let Some((by, at_ms)) = &detail.post_mortem_confirmed {
        if opened.confirmed_ms.get_untracked() != *at_ms {
            opened.confirmed_ms.set(*at_ms);
        }
        let state = format!("{by} confirmed it at {}.", moment(*at_ms));
        let text = paragraph("verbatim", &detail.post_mortem);
        parts.push(paragraph("quiet", &state));
        parts.push(details("The confirmed text", vec![text]));
    } else {
        let state = "A draft from this page. Questions find it once someone confirms it.";
        parts.push(paragraph("quiet", state));
    }
    let url = routes::POST_MORTEM.of(&detail.incident.id);
    let mut answers = vec![link("button", &url, "Export Markdown")];
    if detail.can_confirm_post_mortem {
        answers.push(button("", "Edit and confirm", move || opened.open(&url)));
    }
    parts.push(block("answers", answers));
    panel("Post-mortem", parts)
}

/// The editor stays outside of the part of the page that reloads, so that it keeps the user's text.
pub fn form(id: String, opened: Opened) -> AnyView {
    let stored = RwSignal::new(String::new());
    Effect::new(move |_| {
        if !stored.with(String::is_empty) {
            opened.close();
        }
    });
    let url = StoredValue::new(routes::CONFIRM_POST_MORTEM.of(&id));
    drafts::once_readable(move || {
        if let Some((began_from, text)) = drafts::read(&opened.key.get_value()).split_once('\n') {
            opened.text.set_value(text.to_owned());
            opened.began_from.set(began_from.parse().ok());
        }
        live(move || {
            let Some(began_from) = opened.began_from.get() else {
                return nothing();
            };
            let change = Box::new(move |text| opened.write(began_from, text));
            let parts = vec![
                editor("Markdown", "", &opened.text.get_value(), change),
                live(move || answers(opened, began_from, url.get_value(), stored)),
            ];
            panel("Text of the post-mortem", parts)
        })
    })
}

fn answers(opened: Opened, began_from: i64, url: String, stored: RwSignal<String>) -> AnyView {
    let shown_ms = opened.confirmed_ms.get().max(began_from);
    let (warning, label) = if shown_ms == began_from {
        ("", "Confirm…")
    } else {
        let warning = "Another text was confirmed while you wrote. Read it under Post-mortem, and \
                       copy what should stay.";
        (warning, "Replace it…")
    };
    let confirm = button("primary", label, move || {
        let body = PostMortemRequest {
            text: opened.text.get_value(),
            replaces_ms: Some(shown_ms),
        };
        let url = url.clone();
        let mut question = Question::new(
            "Confirm this post-mortem?",
            "Confirm",
            "Everyone who sees the incident can then find and read this text. It replaces an \
             earlier one.",
            move |_| Request::post(&url, &body),
        );
        warning.clone_into(&mut question.warning);
        question.answer = Some(stored);
        question.ask();
    });
    let discard = button("", "Discard the draft", move || opened.close());
    let parts = vec![
        paragraph("note asks", warning),
        block("answers", vec![discard, confirm]),
    ];
    block("stack", parts)
}
