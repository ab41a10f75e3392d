//! All freezes and caps, and the form with which a team adds its own.

use super::draft::Draft;
use super::form::{cap_fields, freeze_fields};
use super::target::Target;
use crate::app::app;
use crate::controls::{button, or_none, select};
use crate::dialog::Question;
use crate::http::{Request, parse, request_id};
use crate::pages::overview::in_cluster;
use crate::remote::{Refresh, remote_rows};
use crate::restriction::{facts, rows};
use crate::widgets::{block, capitalized, live, nothing, panel, paragraph, problem, title};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::incidents::Choice;
use picket_dashboard_api::policy::{Cap, Freeze, Place, PolicyForm};
use picket_dashboard_api::restrictions::{Restriction, RestrictionRequest, Restrictions};
use picket_dashboard_api::routes;

/// What the server would add for a request, or why it would not.
type Checked = (RestrictionRequest, Result<Restriction, String>);

#[derive(Copy, Clone)]
struct Addition {
    /// Has one freeze or one cap while the form is open.
    draft: RwSignal<Draft>,
    agent: RwSignal<String>,
    remedies: StoredValue<Vec<Choice>>,
    checked: RwSignal<Option<Checked>>,
    /// The answer to the last addition, which closes the form.
    added: RwSignal<String>,
}

pub fn page() -> Vec<AnyView> {
    let addition = Addition {
        draft: RwSignal::new(Draft::new(&PolicyForm::default())),
        agent: RwSignal::new(String::new()),
        remedies: StoredValue::new(Vec::new()),
        checked: RwSignal::new(None),
        added: RwSignal::new(String::new()),
    };
    addition.keep_checked();
    Effect::new(move |_| {
        if !addition.added.with(String::is_empty) {
            addition.draft.set(Draft::new(&PolicyForm::default()));
        }
    });
    let meaning = "During a freeze, Picket changes nothing. A cap limits how far an agent may act \
                   alone. Neither stops detection, pages or an undo.";
    let render = move |all: Restrictions| {
        let buttons = match all.read_only.as_str() {
            "" => vec![
                button("", "Add a freeze", move || addition.open(true)),
                button("", "Add a cap", move || addition.open(false)),
            ],
            why => vec![paragraph("quiet", why)],
        };
        let empty = "Nothing is frozen or capped. The freezes and caps of the policy and of teams appear here.";
        let parts = vec![
            block("answers", buttons),
            block("panel", vec![rows(&all.items, empty)]),
        ];
        addition.remedies.set_value(all.remedies);
        block("stack", parts)
    };
    vec![
        block(
            "tight",
            vec![title("", "Freezes and caps"), paragraph("quiet", meaning)],
        ),
        live(move || addition.form()),
        remote_rows(
            || in_cluster(routes::RESTRICTIONS),
            Refresh::Agents,
            ids,
            render,
        ),
    ]
}

fn ids(all: &Restrictions) -> Vec<String> {
    all.items.iter().map(|one| one.id.clone()).collect()
}

impl Addition {
    fn open(self, is_freeze: bool) {
        let mut form = PolicyForm::default();
        let place = Place {
            cluster: app().cluster.get_untracked(),
            ..Place::default()
        };
        if is_freeze {
            form.freezes.push(Freeze {
                place,
                until: "4h".to_owned(),
                time_zone: crate::time::zone(),
                ..Freeze::default()
            });
        } else {
            form.caps.push(Cap {
                place,
                at_most: "assist".to_owned(),
                ..Cap::default()
            });
        }
        self.checked.set(None);
        self.draft.set(Draft::new(&form));
    }

    /// Returns `None` while the form is closed.
    fn request(self) -> Option<RestrictionRequest> {
        let mut form = self.draft.get().form;
        let request = RestrictionRequest {
            request_id: String::new(),
            agent: self.agent.get(),
            freeze: form.freezes.pop(),
            cap: form.caps.pop(),
        };
        (request.freeze.is_some() || request.cap.is_some()).then_some(request)
    }

    /// Asks the server about the form while the user types, one request at a time.
    fn keep_checked(self) {
        let is_pending = RwSignal::new(false);
        Effect::new(move |_| {
            let Some(request) = self.request() else {
                return;
            };
            if is_pending.get() || self.checked.get().is_some_and(|(of, _)| of == request) {
                return;
            }
            is_pending.set(true);
            spawn_local(async move {
                let text = Request::post(routes::CHECK_RESTRICTION.path, &request)
                    .send()
                    .await;
                let answer = text.and_then(|text| parse::<Restriction>(&text));
                self.checked.set(Some((request, answer)));
                is_pending.set(false);
            });
        });
    }

    fn form(self) -> AnyView {
        let Some(request) = self.request() else {
            return nothing();
        };
        let (of, answer) = self.checked.get().unzip();
        let (new, why) = match answer {
            Some(Ok(new)) => (Some(new), String::new()),
            Some(Err(why)) => (None, why),
            None => (None, String::new()),
        };
        let (remedies, matches) = (
            self.remedies.get_value(),
            new.as_ref().map(|one| &one.matches),
        );
        let target = Target {
            draft: self.draft,
            index: 0,
        };
        let (heading, start, fields) = match (&request.freeze, &request.cap) {
            (Some(freeze), _) => (
                "New freeze",
                " Without a start, it begins now.",
                freeze_fields(&remedies, freeze, target, matches),
            ),
            (_, Some(cap)) => ("New cap", "", cap_fields(&remedies, cap, target, matches)),
            _ => return nothing(),
        };
        let agents = or_none("all", app().agents.get());
        let agent = select("Agent", agents, &request.agent, move |name| {
            self.agent.set(name)
        });
        let next = match new {
            _ if of.as_ref() != Some(&request) => button("", "Checking…", || ()),
            Some(new) => button("primary", "Add…", move || self.ask(&request, &new)),
            None => button("", "Check again", move || self.checked.set(None)),
        };
        let parts = vec![
            paragraph(
                "quiet",
                &format!("It applies only where you are an operator.{start}"),
            ),
            block("pairs", vec![agent]),
            fields,
            problem(&why),
            block("answers", vec![next]),
        ];
        panel(heading, parts)
    }

    fn ask(self, request: &RestrictionRequest, new: &Restriction) {
        let body = RestrictionRequest {
            request_id: request_id(),
            ..request.clone()
        };
        let heading = if new.is_freeze {
            "Add this freeze?"
        } else {
            "Add this cap?"
        };
        let explanation =
            "It also applies to repairs that wait for approval. You can end it on this page.";
        let mut question = Question::new(heading, "Add", explanation, move |_| {
            Request::post(routes::RESTRICT.path, &body)
        });
        question.facts = facts(new);
        question.warning = capitalized(&new.matches.warnings.join("; "));
        question.answer = Some(self.added);
        question.ask();
    }
}
