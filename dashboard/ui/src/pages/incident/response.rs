//! Who takes care of an incident, with the buttons to acknowledge it, add a note and mute it.

use crate::app::allows;
use crate::controls::button;
use crate::dialog::{Field, Question, command_button};
use crate::http::{Request, request_id};
use crate::pages::mutes;
use crate::widgets::{block, nothing, panel, paragraph};
use leptos::prelude::AnyView;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::routes;
use picket_dashboard_api::steering::NoteRequest;

pub fn response(detail: &IncidentDetail) -> AnyView {
    let (incident, steering) = (&detail.incident, &detail.steering);
    let (state, label) = match &incident.acknowledged_by {
        Some(by) => (format!("Acknowledged by {by}"), "Take over"),
        None if steering.can.is_empty() && steering.mutes.is_empty() => return nothing(),
        None => (String::new(), "Acknowledge"),
    };
    let mut buttons = Vec::new();
    if allows(&steering.can, "acknowledge") {
        buttons.push(command_button(label, routes::ACKNOWLEDGE.of(&incident.id)));
    }
    if allows(&steering.can, "note") {
        let url = routes::NOTE.of(&incident.id);
        buttons.push(button("", "Add a note…", move || {
            ask_for_note(url.clone())
        }));
    }
    if allows(&steering.can, "mute") {
        buttons.push(mutes::add_button(&incident.service, &incident.id));
    }
    let parts = vec![
        paragraph("mark passed", &state),
        block("answers", buttons),
        mutes::rows(&steering.mutes, ""),
    ];
    panel("Respond", parts)
}

fn ask_for_note(url: String) {
    let explanation = "It appears in the timeline and in the audit, and cannot be changed later.";
    let id = request_id();
    let question = Question::new("Add a note", "Add note", explanation, move |answers| {
        let body = NoteRequest {
            request_id: id.clone(),
            text: answers.concat(),
        };
        Request::post(&url, &body)
    });
    question.field(Field::LongText("Note")).ask();
}
