//! What people can do about an incident or a service.

mod remarks;

use super::entries::made_at;
use super::overview::allowed;
use super::service_policy::Chosen;
use super::{incidents, mutes, page_settings, request_options};
use crate::caller::Caller;
use crate::commands::{done, submit};
use crate::failure::{Failure, Reply};
use crate::view::{View, incident_target};
use crate::wire::{CommandRequest, CommandResult};
use axum::Json;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use picket_core::access::{Permission, Target, is_same_person};
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::AgentKind;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::Tuning;
use picket_core::steering::{IncidentRef, NOTE_CHARS_MAX, SteeringStep};
use picket_dashboard_api::steering::{NoteRequest, ServiceControls, Steering};

/// `whole` is the whole incident. Each team acknowledges, mutes and comments on its own part.
pub async fn of_incident(
    caller: &Caller,
    view: &View,
    whole: &IncidentRecord,
    entries: &[LedgerEntry],
) -> Steering {
    let Some(record) = &view.part_of(whole) else {
        return Steering::default();
    };
    let (incident, diagnosis) = (&record.incident, record.diagnosis.as_ref());
    let is_open = incident.status == IncidentStatus::Open;
    let is_urgent = is_open && !incident.is_episode();
    let mut shown = Steering::default();
    if is_urgent {
        let mut services = Vec::from_iter(diagnosis.and_then(Diagnosis::place));
        services.push(&incident.service);
        services.extend(&incident.services);
        shown.requests = request_options::describe(view, &services);
    }
    let (remarks, notice) = remarks::read(caller, view, whole, entries).await;
    let may = |permission| {
        let reference = whole.reference_for(&view.access, permission);
        view.access.may(permission, &reference.target())
    };
    let may_tune = view.access.may(
        Permission::Acknowledge,
        &IncidentRef::from(&whole.incident).target(),
    );
    let may_ask_again = view.access.may(Permission::Judge, &incident_target(whole));
    let (acknowledgement, mute) = view.response_to(record);
    let is_in_charge = acknowledgement.is_some_and(|one| is_same_person(&one.by, &view.access.who));
    let has_repair = diagnosis.is_some_and(|one| one.verdict.remedy().is_some());
    let blocker = diagnosis
        .and_then(|one| one.details.blocker.as_ref())
        .filter(|_| is_open && has_repair);
    // A blocked repair returns by itself.
    let has_given_up = is_open
        && !record.is_from_api()
        && blocker.is_none()
        && (has_repair || record.entry.is_some())
        && entries.iter().all(|one| one.state.is_terminal());
    Steering {
        obstacle: blocker.map(ToString::to_string).unwrap_or_default(),
        remarks,
        notice,
        mutes: mutes::of_incident(view, record),
        mute: mute.map(|one| mutes::describe(view, one)),
        page_settings: page_settings::of_incident(view, record),
        can: allowed([
            (
                "acknowledge",
                is_urgent && !is_in_charge && may(Permission::Respond),
            ),
            ("note", may(Permission::Respond)),
            ("mute", is_urgent && may(Permission::Acknowledge)),
            ("tune", Tuning::is_possible(whole) && may_tune),
            ("ask-again", has_given_up && may_ask_again),
        ]),
        requests: shown.requests,
    }
}

pub async fn of_service(caller: Caller, Query(chosen): Query<Chosen>) -> Reply<ServiceControls> {
    let (service, view) = (caller.service(&chosen.service)?, caller.view());
    let requested = view.polled.entries.iter().filter(|one| {
        one.proposal.is_requested() && one.parent.is_none() && one.work.action().service == service
    });
    let target = Target::service(&service).of_agent(AgentKind::Sre);
    Ok(Json(ServiceControls {
        service: chosen.service,
        requests: request_options::describe(&view, &[&service]),
        requested: requested
            .max_by_key(|one| made_at(one))
            .map(|one| view.entry(one)),
        mutes: mutes::of_service(&view, &service),
        can_mute: view.access.may(Permission::Acknowledge, &target),
    }))
}

/// Returns the name under which the caller's team responds to an incident.
async fn own_reference(caller: &Caller, id: &str) -> Result<IncidentRef, Failure> {
    let (record, ..) = incidents::find_shared(caller, &caller.view(), id).await?;
    let shown = caller.view().part_of(&record);
    let shown = shown.ok_or_else(|| Failure::not_found("incident"))?;
    let reference = shown.reference_for(&caller.access, Permission::Respond);
    caller.require(Permission::Respond, &reference.target())?;
    Ok(reference)
}

pub async fn acknowledge(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let incident = own_reference(&caller, &id).await?;
    let step = SteeringStep::Acknowledge { incident };
    submit(&caller, "acknowledge", &act.request_id, step.into()).await
}

pub async fn note(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<NoteRequest>,
) -> Reply<CommandResult> {
    let incident = own_reference(&caller, &id).await?;
    // The dialog keeps its request id, which a refusal of the coordinator would use up.
    if act.text.chars().count() > NOTE_CHARS_MAX {
        let message = format!("A note can have at most {NOTE_CHARS_MAX} characters. Shorten it.");
        return Err(Failure::bad_request(message));
    }
    let text = act.text;
    let step = SteeringStep::Note { incident, text };
    submit(&caller, "note", &act.request_id, step.into()).await
}

pub async fn ask_again(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let (record, ..) = incidents::find(&caller, &caller.view(), &id).await?;
    caller.require(Permission::Judge, &incident_target(&record))?;
    if record.is_from_api() || record.incident.status != IncidentStatus::Open {
        let message = "No agent works on this incident, so none can propose a repair.";
        return Err(Failure::new(StatusCode::CONFLICT, message));
    }
    let incident = record.reference_of_owner();
    let step = SteeringStep::AskAgain { incident };
    let reply = submit(&caller, "ask-again", &act.request_id, step.into()).await;
    reply
        .map(|_| done("The agent looks again, and proposes a repair if the evidence supports one."))
}
