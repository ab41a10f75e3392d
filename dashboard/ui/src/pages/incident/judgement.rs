//! Asks whether an incident's diagnosis is right, and shows the answer.

use crate::controls::{button, options_of, or_none};
use crate::dialog::{Field, Question, announce, carry_out};
use crate::entry::waits;
use crate::http::{Request, request_id};
use crate::time::moment;
use crate::widgets::{block, nothing, panel, paragraph};
use leptos::prelude::AnyView;
use leptos::task::spawn_local;
use picket_dashboard_api::incidents::{IncidentDetail, JudgeRequest};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::Incident;

/// An incident with the diagnosis that the user sees.
#[derive(Clone)]
pub struct Seen {
    pub id: String,
    cause: String,
}

impl Seen {
    pub fn of(incident: &Incident) -> Self {
        let diagnosis = incident.diagnosis.as_ref();
        Self {
            id: incident.id.clone(),
            cause: diagnosis
                .and_then(|one| one.cause.clone())
                .unwrap_or_default(),
        }
    }

    pub fn judge(&self, request_id: &str, correct: bool, real_cause: &str) -> Request {
        let body = JudgeRequest {
            request_id: request_id.to_owned(),
            correct,
            cause: real_cause.to_owned(),
            diagnosed: Some(self.cause.clone()),
        };
        Request::post(&routes::JUDGE.of(&self.id), &body)
    }
}

pub fn judgement(detail: &IncidentDetail) -> AnyView {
    if let Some(judgement) = &detail.judgement {
        let verdict = if judgement.correct { "right" } else { "wrong" };
        let (by, at) = (&judgement.by, moment(judgement.at_ms));
        let mut text = format!("{by} judged the diagnosis {verdict} at {at}.");
        if !judgement.cause.is_empty() {
            text += &format!(" The real cause: {}.", judgement.cause);
        }
        return paragraph("panel judged", &text);
    }
    // The repair shows best whether the diagnosis is right.
    if !detail.can_judge || detail.entries.iter().any(waits) {
        return nothing();
    }
    let seen = Seen::of(&detail.incident);
    let right = button("", "Right", move || {
        let request = seen.judge(&request_id(), true, "");
        spawn_local(async { _ = carry_out(request).await.map_err(announce) });
    });
    let effect = "The first answer counts towards the agent's accuracy, and so towards its phase.";
    let parts = vec![
        paragraph("small quiet", effect),
        block("answers", vec![right, wrong_button(detail)]),
    ];
    panel("Is the diagnosis right?", parts)
}

fn wrong_button(detail: &IncidentDetail) -> AnyView {
    let (seen, sentence) = (Seen::of(&detail.incident), detail.incident.sentence.clone());
    let causes = or_none("another or unknown", options_of(&detail.causes));
    button("", "Wrong…", move || {
        let (seen, request_id) = (seen.clone(), request_id());
        let mut question = Question::new(
            "Is this diagnosis wrong?",
            "Record judgement",
            "",
            move |answers| seen.judge(&request_id, false, &answers[0]),
        );
        question.facts = vec![("Diagnosis", sentence.clone())];
        question
            .field(Field::Selection("The real cause", causes.clone()))
            .ask();
    })
}
