//! Records whether a diagnosis was right. The first judgement of an incident is the one that counts.

use super::{find, known_causes};
use crate::caller::Caller;
use crate::commands::{done, submit};
use crate::failure::{Failure, Reply};
use crate::mesh::with_timeout;
use crate::pages::lists;
use crate::view::{View, incident_target};
use crate::wire::CommandResult;
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use picket_core::access::Permission;
use picket_core::cause::Cause;
use picket_core::coordination::Command;
use picket_core::diagnosis::Diagnosis;
use picket_core::incident_record::IncidentRecord;
use picket_core::outcome::Adjudication;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_dashboard_api::incidents::{JudgeRequest, Judgement};
use std::time::Duration;
use tokio::sync::Mutex;

/// Stands for the cause of a diagnosis that names none.
const NO_CAUSE: &str = "abstained";
const BUS_TIMEOUT: Duration = Duration::from_secs(5);
/// Of two judgements that arrive together, the second must see the first.
static TURN: Mutex<()> = Mutex::const_new(());

fn diagnosed_cause(record: &IncidentRecord) -> Option<Cause> {
    let (cause, _) = record.diagnosis.as_ref()?.named_cause()?;
    Some(cause)
}

pub(super) fn describe(grade: &Adjudication, record: &IncidentRecord) -> Judgement {
    let is_diagnosed = diagnosed_cause(record).is_some_and(|one| one.as_str() == grade.cause());
    Judgement {
        correct: grade.correct,
        by: grade.by.clone(),
        at_ms: grade.at.0,
        cause: if is_diagnosed || grade.cause() == NO_CAUSE {
            String::new()
        } else {
            grade.cause().replace('_', " ")
        },
    }
}

/// Asks the bus itself, because the view and the store can be a moment behind.
async fn published(
    caller: &Caller,
    record: &IncidentRecord,
) -> Result<Option<Adjudication>, Failure> {
    let topic = topics::GRADE.at(&record.incident.id).name;
    let found = with_timeout("the bus", BUS_TIMEOUT, caller.server.mesh.latest(&topic, 0)).await?;
    let own = found.iter().find(|one| one.topic == topic);
    let grade = own.and_then(|one| serde_json::from_slice::<Adjudication>(&one.value).ok());
    Ok(grade.filter(|grade| grade.at >= record.incident.opened_at))
}

fn check_diagnosis(
    view: &View,
    record: &IncidentRecord,
    seen: Option<&str>,
) -> Result<(), Failure> {
    let shown = view.incident(record, None).and_then(|one| one.diagnosis);
    let cause = shown.and_then(|one| one.cause).unwrap_or_default();
    let message = if record.diagnosis.is_none() {
        "This incident has no diagnosis yet, so there is nothing to judge."
    } else if seen.is_some_and(|seen| seen != cause) {
        "The diagnosis has changed since you saw it. Read the new one, and judge that."
    } else {
        return Ok(());
    };
    Err(Failure::new(StatusCode::CONFLICT, message))
}

async fn read_cause(caller: &Caller, id: &str) -> Result<Option<Cause>, Failure> {
    if id.is_empty() {
        return Ok(None);
    }
    let known = known_causes(caller).await;
    let found = known.into_iter().find(|cause| cause.as_str() == id);
    let unknown = || lists::unknown_value("cause", "a cause from an agent's manifest");
    found.map(Some).ok_or_else(unknown)
}

pub async fn judge(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<JudgeRequest>,
) -> Reply<CommandResult> {
    let view = caller.view();
    let (record, parts, _) = find(&caller, &view, &id).await?;
    caller.require(Permission::Judge, &incident_target(&record))?;
    check_diagnosis(&view, &record, act.diagnosed.as_deref())?;
    let real_cause = read_cause(&caller, &act.cause).await?;
    let send = |adjudication| {
        let command = Command::Adjudicate { adjudication };
        submit(&caller, "judge", &act.request_id, command)
    };
    let _turn = TURN.lock().await;
    if let Some(earlier) = published(&caller, &record).await?.or(parts.grade) {
        let same = earlier.repeat(act.correct, real_cause);
        // The coordinator may have asked for a judgement only after the first was given.
        let Json(_) = send(same.map_err(|why| Failure::new(StatusCode::CONFLICT, why))?).await?;
        let by = earlier.by;
        return Ok(done(&format!("{by} has judged it so already.")));
    }
    let named = diagnosed_cause(&record);
    let cause = real_cause.or(named);
    let cause = cause.map_or_else(|| NO_CAUSE.to_owned(), |cause| cause.to_string());
    let adjudication = Adjudication {
        incident: record.incident.id.clone(),
        opened_at: Some(record.incident.opened_at),
        agent: record.incident.agent,
        episode: format!("{}|{cause}", record.owner()),
        correct: act.correct,
        diagnosed: named.is_some(),
        stated: record
            .diagnosis
            .as_ref()
            .and_then(Diagnosis::uncalibrated_probability),
        by: String::new(),
        at: Timestamp::default(),
    };
    // The coordinator keeps only counts, so the store learns of the judgement from the bus.
    let grade = Adjudication {
        by: caller.access.who.clone(),
        at: view.now.max(record.incident.opened_at),
        ..adjudication.clone()
    };
    let reply = send(adjudication).await?;
    let topic = topics::GRADE.at(&grade.incident).name;
    let value = serde_json::to_vec(&grade).unwrap_or_default();
    let put = caller.server.mesh.put(&topic, value);
    if let Err(error) = with_timeout("the bus", BUS_TIMEOUT, put).await {
        return Ok(done(&format!(
            "It counts, but this page will not show it: {error}."
        )));
    }
    caller.server.refresh_inventory.notify_one();
    Ok(reply)
}
