//! The confirmation dialog. Before a command is sent, it shows what will change and on whose behalf.

use crate::app::app;
use crate::controls::{Options, button, checkbox, copy_button, editor, input, select};
use crate::drafts;
use crate::http::{self, Request, parse};
use crate::widgets::{
    block, bullets, code_lines, diff, facts, live, nothing, paragraph, patch, problem,
};
use leptos::html;
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::wire::{Change, CommandRequest, CommandResult};
use std::sync::Arc;
use std::time::Duration;

/// How long the result of a command stays on the screen.
const NOTICE_DURATION: Duration = Duration::from_secs(8);
/// A renewed question appears only after this time, so that a double click cannot confirm it.
const RENEWAL_DELAY: Duration = Duration::from_millis(700);

/// Something that the dialog asks for, with its label.
#[derive(Clone)]
pub enum Field {
    Text(&'static str),
    RequiredText(&'static str),
    /// A required text of several lines.
    LongText(&'static str),
    /// A required text with its initial value.
    Filled(&'static str, String),
    /// A day such as `2027-03-31`, with its initial value.
    Day(&'static str, String),
    /// Its answer is empty unless it is checked.
    Checkbox(&'static str),
    Selection(&'static str, Options),
}

/// Builds the request from the answers to the fields, in their order.
type Compose = Arc<dyn Fn(&[String]) -> Request + Send + Sync>;

type NextQuestion = fn(&str) -> Result<Question, String>;

/// Builds a question from the present state of its subject, if the user must be asked again.
type Renew = Arc<dyn Fn(&str) -> Option<Question> + Send + Sync>;

/// A command that awaits confirmation. It holds what the user saw when the dialog opened.
#[derive(Clone)]
pub struct Question {
    pub title: String,
    pub explanation: &'static str,
    pub diff: Vec<Change>,
    /// The lines that change in git, or in a manifest.
    pub patch: String,
    /// Lines for the user to copy.
    pub snippet: String,
    /// What the user must know before confirming.
    pub warning: String,
    pub facts: Vec<(&'static str, String)>,
    /// Lists, each with its class and heading. An empty one is left out.
    pub lists: Vec<(&'static str, &'static str, Vec<String>)>,
    pub fields: Vec<Field>,
    /// Empty if there is nothing to confirm.
    pub verb: &'static str,
    /// The class of the button that confirms.
    pub class: &'static str,
    /// Receives the body of the answer.
    pub answer: Option<RwSignal<String>>,
    pub compose: Compose,
    /// Set if the request only reads. It builds the next question from the answer.
    pub next: Option<NextQuestion>,
    /// After a refusal, the dialog reads this address, and passes the answer to the function.
    pub renew: Option<(String, Renew)>,
}

impl Question {
    pub fn new(
        title: &str,
        verb: &'static str,
        explanation: &'static str,
        compose: impl Fn(&[String]) -> Request + Send + Sync + 'static,
    ) -> Self {
        Self::composed_by(title, verb, explanation, Arc::new(compose))
    }

    /// It is not generic, so the download has one copy for all dialogs.
    fn composed_by(
        title: &str,
        verb: &'static str,
        explanation: &'static str,
        compose: Compose,
    ) -> Self {
        Self {
            title: title.to_owned(),
            explanation,
            diff: Vec::new(),
            patch: String::new(),
            snippet: String::new(),
            warning: String::new(),
            facts: Vec::new(),
            lists: Vec::new(),
            fields: Vec::new(),
            verb,
            class: "primary",
            answer: None,
            compose,
            next: None,
            renew: None,
        }
    }

    pub fn field(mut self, field: Field) -> Self {
        self.fields.push(field);
        self
    }

    pub fn ask(self) {
        app().question.set(Some(self));
    }
}

/// Returns the body of a command. Each retry sends the same request id, so the command is carried
/// out only once.
pub fn command_body(digest: &str) -> CommandRequest {
    CommandRequest {
        request_id: http::request_id(),
        digest: digest.to_owned(),
        stop_epoch: app().stop_epoch(),
        ..CommandRequest::default()
    }
}

/// Composes a command whose reason is the answer to the first field, if there is one.
pub fn with_reason(
    url: String,
    digest: &str,
) -> impl Fn(&[String]) -> Request + Send + Sync + use<> {
    let body = command_body(digest);
    move |answers: &[String]| {
        let why = answers.first().cloned().unwrap_or_default();
        let body = CommandRequest {
            why,
            ..body.clone()
        };
        Request::post(&url, &body)
    }
}

/// Sends a command, announces its result and reloads the data. Returns the body of the answer.
pub async fn carry_out(request: Request) -> Result<String, String> {
    let text = request.send().await?;
    let result = parse::<CommandResult>(&text).unwrap_or_default();
    if !result.done && !result.message.is_empty() {
        return Err(result.message);
    }
    let seconds = app().seconds.get_untracked();
    app()
        .last_command
        .update(|last| *last = (seconds, last.1 + 1));
    announce(if result.message.is_empty() {
        "Done.".to_owned()
    } else {
        result.message
    });
    Ok(text)
}

/// A button for a command that needs no confirmation.
pub fn command_button(label: &str, url: String) -> AnyView {
    button("", label, move || {
        let request = Request::post(&url, &command_body(""));
        spawn_local(async { _ = carry_out(request).await.map_err(announce) });
    })
}

/// Shows a notice for a few seconds.
pub fn announce(text: String) {
    app().notice.set(text.clone());
    let clear = move || {
        if app().notice.get_untracked() == text {
            app().notice.set(String::new());
        }
    };
    set_timeout(clear, NOTICE_DURATION);
}

/// The modal `<dialog>` element. It is always in the document, and open while there is a question.
pub fn dialog() -> AnyView {
    let node = NodeRef::<html::Dialog>::new();
    let content = live(|| app().question.get().map_or_else(nothing, form));
    Effect::new(move |_| {
        let is_asked = app().question.with(Option::is_some);
        if let Some(dialog) = node.get() {
            match (is_asked, dialog.open()) {
                (true, false) => _ = dialog.show_modal(),
                (false, true) => dialog.close(),
                _ => {}
            }
        }
    });
    view! {
        <dialog node_ref=node on:close=move |_| app().question.set(None) aria-labelledby="question">
            {content}
        </dialog>
    }
    .into_any()
}

fn form(question: Question) -> AnyView {
    let initial: Vec<String> = question.fields.iter().map(initial_answer).collect();
    let answers = StoredValue::new(initial);
    let (is_sending, error) = (RwSignal::new(false), RwSignal::new(String::new()));
    let fields = question.fields.iter().enumerate();
    let person = app().me.with_untracked(|me| me.name.clone());
    let (verb, class) = (question.verb, question.class);
    let confirm = live(move || {
        if verb.is_empty() {
            return nothing();
        }
        let label = if is_sending.get() { "Sending…" } else { verb };
        view! { <button id="confirm" type="submit" class=class>{label}</button> }.into_any()
    });
    let way_out = if verb.is_empty() { "Close" } else { "Cancel" };
    let cancel = button("", way_out, || app().question.set(None));
    let copy = match question.snippet.as_str() {
        "" => nothing(),
        text => copy_button("Copy", text),
    };
    let snippet = question.snippet.lines().map(|line| ("", line.to_owned()));
    let lists = question.lists.iter().filter(|list| !list.2.is_empty());
    let lists = lists.map(|(class, heading, texts)| {
        block(class, vec![paragraph("strong", heading), bullets(texts)])
    });
    let signature = match verb.is_empty() || question.next.is_some() {
        true => String::new(),
        false => format!("Recorded as {person}."),
    };
    let content = vec![
        paragraph("", question.explanation),
        diff(&question.diff),
        patch(&question.patch),
        code_lines(snippet.collect()),
        facts(question.facts.clone()),
        block("stack", lists.collect()),
        paragraph("note asks", &question.warning),
        block(
            "stack",
            fields
                .map(|(index, field)| control(field, index, answers))
                .collect(),
        ),
        paragraph("small quiet", &signature),
        live(move || problem(&error.get())),
        block("answers", vec![cancel, copy, confirm]),
    ];
    let title = question.title.clone();
    let submit = move || {
        if is_sending.get_untracked() {
            return;
        }
        let answers = answers.get_value();
        if let Some(label) = unanswered(&question.fields, &answers) {
            error.set(format!("Fill in \"{label}\"."));
            return;
        }
        let (request, answer) = ((question.compose)(&answers), question.answer);
        let (next, renew) = (question.next, question.renew.clone());
        let kept = question.fields.iter().filter_map(|field| match field {
            Field::LongText(label) => Some(drafts::on_this_page(label)),
            _ => None,
        });
        let kept: Vec<String> = kept.collect();
        is_sending.set(true);
        error.set(String::new());
        spawn_local(async move {
            let result = match next {
                Some(_) => request.send().await,
                None => carry_out(request).await,
            };
            if result.is_err()
                && let Some((url, renew)) = renew
                && let Ok(text) = Request::get(&url).send().await
                && let Some(renewed) = renew(&text)
            {
                let show = move || match is_sending.try_set(false) {
                    None => renewed.ask(),
                    Some(_) => announce(renewed.warning),
                };
                set_timeout(show, RENEWAL_DELAY);
                return;
            }
            // The user may have closed this dialog meanwhile, and opened another.
            let is_open = is_sending.try_set(false).is_none();
            match result {
                Ok(text) => {
                    for key in &kept {
                        drafts::keep(key, "");
                    }
                    if let Some(answer) = answer {
                        answer.set(text.clone());
                    }
                    match next.map(|next| next(&text)).transpose() {
                        _ if !is_open => {}
                        Ok(following) => app().question.set(following),
                        Err(why) => error.set(why),
                    }
                }
                Err(why) if is_open => error.set(why),
                Err(why) => announce(why),
            }
        });
    };
    view! {
        <form class="form" on:submit=move |event| { event.prevent_default(); submit(); }>
            <h2 id="question">{title}</h2>
            {content}
        </form>
    }
    .into_any()
}

fn initial_answer(field: &Field) -> String {
    match field {
        Field::Day(_, value) | Field::Filled(_, value) => value.clone(),
        Field::Selection(_, options) => options.first().cloned().unwrap_or_default().0,
        Field::LongText(label) => drafts::read(&drafts::on_this_page(label)),
        Field::Text(_) | Field::RequiredText(_) | Field::Checkbox(_) => String::new(),
    }
}

/// Returns the label of the first field that needs an answer and has none.
fn unanswered(fields: &[Field], answers: &[String]) -> Option<&'static str> {
    fields
        .iter()
        .zip(answers)
        .find_map(|(field, answer)| match field {
            Field::RequiredText(label)
            | Field::LongText(label)
            | Field::Filled(label, _)
            | Field::Day(label, _)
                if answer.trim().is_empty() =>
            {
                Some(*label)
            }
            _ => None,
        })
}

fn control(field: &Field, index: usize, answers: StoredValue<Vec<String>>) -> AnyView {
    let set = move |answer: String| answers.update_value(|answers| answers[index] = answer);
    let initial = initial_answer(field);
    match field {
        Field::Text(label) | Field::RequiredText(label) | Field::Filled(label, _) => {
            input("text", label, "", &initial, set)
        }
        Field::LongText(label) => {
            let key = drafts::on_this_page(label);
            let keep = move |text: String| {
                drafts::keep(&key, &text);
                set(text);
            };
            editor(label, "", &initial, Box::new(keep))
        }
        Field::Day(label, _) => input("date", label, "", &initial, set),
        Field::Selection(label, options) => select(label, options.clone(), &initial, set),
        Field::Checkbox(label) => checkbox(label, false, move |is_checked| {
            set(if is_checked { "yes" } else { "" }.to_owned());
        }),
    }
}
