//! A model's conclusion about an incident, people's marks of it, and each model's record.

use super::ask::describe_investigation;
use super::incidents;
use crate::caller::Caller;
use crate::commands::done;
use crate::failure::{Failure, Reply};
use crate::project::PolledState;
use crate::view::View;
use crate::wire::CommandResult;
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use picket_core::access::{Permission, Target};
use picket_core::coordination::LedgerEntry;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Investigation, InvestigationEnd, PublishedInvestigation};
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use picket_core::words::ConclusionWords;
use picket_dashboard_api::ask::{self as api, Advice, MarkRequest, ModelRecord};
use picket_dashboard_api::incidents::Judgement;
use picket_sign_in::client::ModelWarnings;
use picket_store::{
    ConclusionMark, IncidentParts, StoreClient as _, StoreRequest, investigation_of,
    shown_investigation,
};

pub fn to_advice(words: ConclusionWords) -> Advice {
    Advice {
        warning: words.warning.unwrap_or_default(),
        lines: words.lines,
        note: words.note,
    }
}

/// Returns an incident's investigation as its page and the command line show it.
#[must_use]
pub fn describe_conclusion(run: &Investigation) -> api::Investigation {
    let mut shown = describe_investigation(run);
    shown.words = Some(to_advice(ConclusionWords::of(run, run.offer.as_ref())));
    if run.assessment.is_none() {
        // The note says it.
        shown.ending.clear();
    }
    shown
}

/// Returns what a model says of an action that waits for approval.
#[must_use]
pub fn advice_on(
    entry: &LedgerEntry,
    published: &PublishedInvestigation,
) -> Option<ConclusionWords> {
    let waits = entry.state == EntryState::AwaitingApproval && entry.parent.is_none();
    if !waits || entry.proposal.incident != published.incident {
        return None;
    }
    let action = entry.work.action();
    let pending = Some(&published.investigation).filter(|run| {
        matches!(
            run.end,
            InvestigationEnd::Queued | InvestigationEnd::Running
        )
    });
    let run = published.about(&entry.id, action).or(pending)?;
    Some(ConclusionWords::of(run, Some(action)))
}

/// Like [`advice_on`]. Whoever may not read the investigation still learns of its warning.
pub fn advice_for_caller(view: &View, entry: &LedgerEntry) -> Option<Advice> {
    let incident = entry.proposal.incident.as_str();
    let readable = view.polled.investigations.get(incident);
    if let Some(advice) = readable.and_then(|readable| advice_on(entry, readable)) {
        return Some(to_advice(advice));
    }
    let verdict = entry.model_warning(view.whole_investigation(incident)?)?;
    Some(Advice {
        warning: verdict.sentence().to_owned(),
        lines: Vec::new(),
        note: "The model has read namespaces outside your role, so its reasons are hidden."
            .to_owned(),
    })
}

/// Returns the warnings against all actions that wait for approval.
pub fn all_warnings(polled: &PolledState) -> ModelWarnings {
    let warned = polled.entries.iter().filter_map(|entry| {
        let found = polled
            .investigations
            .get(entry.proposal.incident.as_str())?;
        Some((entry.id.to_string(), entry.model_warning(found)?))
    });
    ModelWarnings(warned.collect())
}

/// Returns the incident's investigation if the caller may read it. The bus is ahead of the store.
pub fn find(
    view: &View,
    record: &IncidentRecord,
    parts: &IncidentParts,
) -> Option<PublishedInvestigation> {
    let live = view.whole_investigation(record.incident.id.as_str());
    let published = live.or(parts.investigation.as_ref()).cloned();
    let found = investigation_of(record, published)?;
    shown_investigation(&view.access, view.sharing, record, &found).cloned()
}

pub fn mark_of(run: &Investigation, parts: &IncidentParts) -> Option<Judgement> {
    let mut marks = parts.conclusion_marks.iter();
    let mark = marks.find(|mark| mark.started_at == run.started_at)?;
    Some(Judgement {
        correct: mark.correct,
        by: mark.by.clone(),
        at_ms: mark.at.0,
        cause: String::new(),
    })
}

/// Only a person may judge, and only an operator may acknowledge.
fn is_operator(view: &View, record: &IncidentRecord) -> bool {
    let incident = &record.incident;
    let others = incident.services.iter();
    let others = others.filter(|service| !service.namespace.is_empty());
    others.chain([&incident.service]).all(|service| {
        let target = Target::service(service).of_agent(incident.agent);
        let may = |permission| view.access.may(permission, &target);
        may(Permission::Judge) && may(Permission::Acknowledge)
    })
}

/// What an earlier release wrote into the record is in no model's record, so it takes no mark.
pub fn may_mark(view: &View, record: &IncidentRecord, run: &Investigation) -> bool {
    run.conclusion.is_some() && record.investigation.is_none() && is_operator(view, record)
}

pub async fn mark(
    caller: Caller,
    Path(id): Path<String>,
    Json(request): Json<MarkRequest>,
) -> Reply<CommandResult> {
    let view = caller.view();
    let (record, parts, _) = incidents::find(&caller, &view, &id).await?;
    if !is_operator(&view, &record) {
        let message = "This needs a person with the role operator in the incident's namespaces.";
        return Err(Failure::forbidden(message));
    }
    let found = find(&view, &record, &parts).ok_or_else(|| Failure::not_found("conclusion"))?;
    let started_at = Timestamp(request.started_at_ms);
    let mut runs = found.runs();
    if !runs.any(|run| run.started_at == started_at && may_mark(&view, &record, run)) {
        let message = "This run has no conclusion to mark. Reload the incident.";
        return Err(Failure::new(StatusCode::CONFLICT, message));
    }
    let mark = ConclusionMark {
        incident: record.incident.id.clone(),
        started_at,
        correct: request.correct,
        by: caller.access.who.clone(),
        at: view.now,
    };
    caller.ask(StoreRequest::PutConclusionMark { mark }).await?;
    Ok(done(""))
}

pub async fn records(caller: Caller) -> Reply<Vec<ModelRecord>> {
    let by_model = caller.conclusions(caller.access.clone()).await?;
    let records = by_model.into_iter().map(|(model, counts)| ModelRecord {
        model,
        conclusions: counts.all,
        right: counts.right,
        wrong: counts.wrong,
    });
    Ok(Json(records.collect()))
}
