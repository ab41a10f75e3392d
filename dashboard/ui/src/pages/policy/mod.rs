//! The editor of an agent's policy. It validates while the user types, and previews before it saves.

mod draft;
mod form;
pub mod freezes;
mod limits;
mod playbooks;
pub mod service;
mod target;
pub mod versions;

use crate::app::app;
use crate::controls::button;
use crate::dialog::{Field, Question, announce};
use crate::http::{Request, parse, request_id};
use crate::remote::{Refresh, remote};
use crate::time::timestamp;
use crate::widgets::{
    block, details, diff, item, link, list, live, nothing, panel, paragraph, problem, span,
};
use crate::{drafts, router};
use draft::{Draft, NUMBERS};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::policy::{
    PolicyForm, PolicyPage, PolicyRequest, PolicyVersion, Preview, Validation,
};
use picket_dashboard_api::routes::{self, Route};
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::count;

/// The server's answer about one state of the form.
#[derive(Clone)]
struct Answer {
    form: PolicyForm,
    text: Result<String, String>,
}

/// One of the two questions that the editor asks the server about the form.
#[derive(Copy, Clone)]
struct Inquiry {
    route: Route,
    is_pending: RwSignal<bool>,
    answer: RwSignal<Option<Answer>>,
}

impl Inquiry {
    fn new(route: Route) -> Self {
        Self {
            route,
            is_pending: RwSignal::new(false),
            answer: RwSignal::new(None),
        }
    }

    fn send(self, agent: &str, form: PolicyForm) {
        let body = PolicyRequest {
            form,
            ..PolicyRequest::default()
        };
        let request = Request::post(&self.route.of(agent), &body);
        self.is_pending.set(true);
        spawn_local(async move {
            let text = request.send().await;
            self.answer.set(Some(Answer {
                form: body.form,
                text,
            }));
            self.is_pending.set(false);
        });
    }

    /// Returns the answer, unless the form has changed since.
    fn answer_for(self, form: &PolicyForm) -> Option<Result<String, String>> {
        let answer = self.answer.get()?;
        (answer.form == *form).then_some(answer.text)
    }
}

#[derive(Copy, Clone)]
struct Editor {
    page: StoredValue<PolicyPage>,
    draft: RwSignal<Draft>,
    validation: Inquiry,
    preview: Inquiry,
    /// The answer to a save.
    saved: RwSignal<String>,
}

pub fn tab(name: String) -> AnyView {
    drafts::once_readable(move || {
        let url = routes::POLICY.of(&name);
        remote(move || url.clone(), Refresh::Never, start)
    })
}

/// Starts from the policy in force, or from the version that the address names.
fn start(page: PolicyPage) -> AnyView {
    if page.is_partial {
        return own_part(&page);
    }
    let Ok(wanted) = app().parameter("restore").parse::<u64>() else {
        return editor(&page);
    };
    let url = routes::POLICY_VERSIONS.of(&page.agent);
    let restored = move |versions: Vec<PolicyVersion>| {
        let Some(found) = versions.iter().find(|saved| saved.version == wanted) else {
            return problem(&format!(
                "Version {wanted} is not kept. Choose another one under Versions."
            ));
        };
        // From here on it is a draft like any other, and the address must not bring it back.
        draft::keep(&page, &found.form);
        spawn_local(async move {
            router::replace(app().address.get_untracked().with("restore", ""));
            announce(format!(
                "The form shows version {wanted}. Preview and save it to restore it."
            ));
        });
        nothing()
    };
    remote(move || url.clone(), Refresh::Never, restored)
}

/// Shows a team what concerns it.
fn own_part(page: &PolicyPage) -> AnyView {
    let (shown, draft) = (page.clone(), RwSignal::new(Draft::new(&page.form)));
    let note = vec![
        span("", &page.read_only),
        link("", &Page::Freezes.href(), "Your team's freezes and caps"),
    ];
    let fields = live(move || form::fields(&shown, draft, &Validation::default()));
    block("stack", vec![block("line note", note), fields])
}

fn editor(page: &PolicyPage) -> AnyView {
    let outdated = RwSignal::new(draft::outdated(page));
    let editor = Editor {
        page: StoredValue::new(page.clone()),
        draft: RwSignal::new(Draft::new(&draft::initial(page))),
        validation: Inquiry::new(routes::VALIDATE_POLICY),
        preview: Inquiry::new(routes::PREVIEW_POLICY),
        saved: RwSignal::new(String::new()),
    };
    Effect::new(move |_| {
        if !editor.saved.with(String::is_empty) {
            editor.page.with_value(draft::discard);
        }
    });
    let agent = page.agent.clone();
    Effect::new(move |_| {
        let (form, validation) = (editor.draft.get().form, editor.validation);
        editor.page.with_value(|page| {
            if form != page.form || outdated.with(Option::is_none) {
                draft::keep(page, &form);
            }
        });
        if !validation.is_pending.get() && validation.answer_for(&form).is_none() {
            validation.send(&agent, form);
        }
    });
    let fields = live(move || {
        let checked = editor.last_validation().unwrap_or_default();
        form::fields(&editor.page.get_value(), editor.draft, &checked)
    });
    let review = block("stack follows", vec![live(move || editor.review())]);
    let parts = vec![
        paragraph("note", &page.read_only),
        live(move || editor.offer(outdated)),
        block("halves", vec![fields, review]),
    ];
    block("stack", parts)
}

fn effects(heading: &str, class: &'static str, sentences: &[String]) -> AnyView {
    let heading = paragraph(class, if sentences.is_empty() { "" } else { heading });
    block("tight", vec![heading, crate::widgets::bullets(sentences)])
}

impl Editor {
    fn offer(self, outdated: RwSignal<Option<PolicyForm>>) -> AnyView {
        let Some(form) = outdated.get() else {
            return nothing();
        };
        let note = "The policy has changed since you began your draft, which would revert that. \
                    Read its list of changes before you save it.";
        let parts = vec![
            span("", note),
            button("", "Open my draft", move || {
                self.draft.set(Draft::new(&form));
                outdated.set(None);
            }),
            button("", "Discard it", move || outdated.set(None)),
        ];
        block("line note asks", parts)
    }

    /// Returns the last result even if the user has typed on, so that the page does not flicker.
    fn last_validation(self) -> Result<Validation, String> {
        match self.validation.answer.get() {
            Some(answer) => parse(&answer.text?),
            None => Ok(Validation::default()),
        }
    }

    /// Shows the problems or the changes, and then the preview.
    fn review(self) -> AnyView {
        let (draft, version) = (self.draft.get(), self.page.get_value().version);
        let heading = format!("Changes to version {version}");
        let validation = match self.last_validation() {
            Ok(validation) => validation,
            Err(why) => {
                let retry = button("", "Check again", move || self.validation.answer.set(None));
                return panel(&heading, vec![problem(&why), block("answers", vec![retry])]);
            }
        };
        let defaults = self.page.get_value().mesh;
        let discard = button("plain small", "Discard the draft", move || {
            self.draft.set(Draft::new(&self.page.get_value().form))
        });
        let discard = block("line", vec![discard]);
        if draft.has_mistake(&defaults) || !validation.problems.is_empty() {
            let has_field = |key: &str| {
                [
                    "rules",
                    "caps",
                    "freezes",
                    "settings",
                    "places",
                    "playbooks",
                ]
                .contains(&key)
                    || NUMBERS.iter().any(|number| number.key == key)
            };
            let mut parts = vec![paragraph(
                "mark bad",
                "Correct the form to see what it changes.",
            )];
            let others = validation
                .problems
                .iter()
                .filter(|found| !has_field(&found.field));
            parts.extend(others.map(|found| problem(&found.message)).chain([discard]));
            return panel(&heading, parts);
        }
        if validation.diff.is_empty() {
            let empty = "Nothing is changed. Each change appears here, with a preview of what it would have done.";
            return panel(&heading, vec![paragraph("empty", empty)]);
        }
        let mut parts = vec![
            effects("Less strict", "mark asks strong", &validation.allows),
            effects("Stricter", "strong", &validation.forbids),
        ];
        parts.extend([
            details("The changed settings", vec![diff(&validation.diff)]),
            discard,
        ]);
        let changes = panel(&heading, parts);
        block(
            "stack",
            vec![changes, self.preview_panel(&draft.form, validation)],
        )
    }

    fn preview_panel(self, form: &PolicyForm, validation: Validation) -> AnyView {
        let Some(answer) = self.preview.answer_for(form) else {
            let label = if self.preview.is_pending.get() {
                "Replaying decisions…"
            } else {
                "Preview"
            };
            let start = button("primary", label, move || {
                if !self.preview.is_pending.get_untracked() {
                    self.preview.send(
                        &self.page.get_value().agent,
                        self.draft.get_untracked().form,
                    );
                }
            });
            let hint = paragraph(
                "quiet",
                "See what these changes would have done to past decisions. A save needs this step first.",
            );
            return panel("Preview", vec![hint, block("answers", vec![start])]);
        };
        // Without a store there is no preview, but it must still be possible to tighten a policy.
        let (sentence, result) = match answer.and_then(|text| parse::<Preview>(&text)) {
            Ok(preview) => (preview.sentence.clone(), replayed(&preview)),
            Err(why) => (format!("none: {why}"), problem(&why)),
        };
        let may_save = self.page.get_value().read_only.is_empty()
            && self.validation.answer_for(form).is_some();
        let save = if may_save {
            button("primary", "Save…", move || {
                self.ask_to_save(&validation, &sentence)
            })
        } else {
            paragraph("quiet", &self.page.get_value().read_only)
        };
        panel("Preview", vec![result, block("answers", vec![save])])
    }

    fn ask_to_save(self, validation: &Validation, preview: &str) {
        let page = self.page.get_value();
        let url = routes::SAVE_POLICY.of(&page.agent);
        let body = PolicyRequest {
            form: self.draft.get_untracked().form,
            version: page.version,
            request_id: request_id(),
            ..PolicyRequest::default()
        };
        let explanation = "The new version applies from the next decision on.";
        let mut question =
            Question::new("Save this policy?", "Save", explanation, move |answers| {
                let comment = answers[0].clone();
                Request::post(
                    &url,
                    &PolicyRequest {
                        comment,
                        ..body.clone()
                    },
                )
            });
        question.diff.clone_from(&validation.diff);
        question.answer = Some(self.saved);
        question.facts = vec![
            ("Less strict", validation.allows.join("; ")),
            ("Stricter", validation.forbids.join("; ")),
            ("Preview", preview.to_owned()),
        ];
        question.field(Field::RequiredText("Comment")).ask();
    }
}

fn replayed(preview: &Preview) -> AnyView {
    let changes = preview.changes.iter().map(|change| {
        let action = vec![
            link(
                "",
                &Page::Action(change.entry.clone()).href(),
                &change.action,
            ),
            timestamp(change.at_ms),
        ];
        let outcome = vec![
            span("strong", &format!("{} → {}", change.before, change.after)),
            span("quiet", &change.why),
        ];
        item(vec![block("line", action), block("line small", outcome)])
    });
    let mut parts = vec![
        paragraph("strong preview", &preview.sentence),
        paragraph(
            "small quiet",
            &format!("From {}.", count(preview.decisions, "stored decision")),
        ),
    ];
    parts.extend(
        preview
            .not_replayed
            .iter()
            .map(|gap| paragraph("mark asks", gap)),
    );
    parts.push(list("rows", changes.collect(), ""));
    block("stack", parts)
}
