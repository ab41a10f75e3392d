//! Proposes, saves, lists and takes back the settings with which a team tunes its pages.

use super::incidents;
use crate::caller::Caller;
use crate::commands::{reason_or, submit};
use crate::failure::{Failure, Reply};
use crate::view::View;
use crate::wire::{CommandRequest, CommandResult};
use axum::Json;
use axum::extract::{Path, Query};
use picket_core::access::Permission;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::Tuning;
use picket_core::steering::{IncidentRef, PageSetting, SteeringStep};
use picket_dashboard_api::list::ListQuery;
use picket_dashboard_api::page_settings::{self as api, PageTuning, PageVerdict};
use picket_dashboard_api::steering::Remark;
use picket_store::PageQuery;
use serde::Deserialize;

/// A preview reads at most this many incidents.
const PREVIEWED_MAX: u32 = 1000;
const UNKNOWN: &str = "The page settings are unknown until the coordinator answers.";

/// Newest first.
fn in_force(view: &View, is_wanted: impl Fn(&PageSetting) -> bool) -> Vec<api::PageSetting> {
    let all = view.status().map(|status| &status.steering.page_settings);
    let newest_first = all.into_iter().flatten().rev();
    let wanted = newest_first.filter(|setting| is_wanted(setting));
    let describe = |setting: &PageSetting| api::PageSetting {
        id: setting.id.clone(),
        title: setting.title(view.now),
        incident: setting.incident.id.to_string(),
        by: setting.by.clone(),
        why: setting.why.clone(),
        since_ms: setting.since.0,
        can_end: setting.may_end(&view.access),
    };
    wanted.map(describe).collect()
}

pub fn of_incident(view: &View, record: &IncidentRecord) -> Vec<api::PageSetting> {
    let named = IncidentRef::from(&record.incident);
    in_force(view, |setting| setting.is_for(&named))
}

pub async fn list(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Vec<api::PageSetting>> {
    let view = caller.view();
    view.status().ok_or_else(|| Failure::unavailable(UNKNOWN))?;
    Ok(Json(in_force(&view, |setting| {
        list.cluster.is_empty() || setting.incident.service.cluster.as_str() == list.cluster
    })))
}

/// A page setting belongs to the incident's first workload, wherever the fault lies.
async fn find_own(caller: &Caller, view: &View, id: &str) -> Result<IncidentRecord, Failure> {
    let (record, ..) = incidents::find_shared(caller, view, id).await?;
    let is_own = view
        .reader(record.incident.agent)
        .reads(&record.incident.service);
    is_own
        .then_some(record)
        .ok_or_else(|| Failure::not_found("incident"))
}

#[derive(Deserialize)]
pub struct Wish {
    #[serde(default)]
    is_needed: bool,
}

pub async fn propose(
    caller: Caller,
    Path(id): Path<String>,
    Query(wish): Query<Wish>,
) -> Reply<PageTuning> {
    let view = caller.view();
    let record = find_own(&caller, &view, &id).await?;
    let status = view.status().ok_or_else(|| Failure::unavailable(UNKNOWN))?;
    let query = PageQuery {
        workload: Some(record.incident.service.clone()),
        since: view.now.plus_ms(-Tuning::HISTORY_MS),
        ..PageQuery::new(caller.access.clone(), PREVIEWED_MAX)
    };
    let (page, mut notice) = incidents::read_page(&caller, &view, &query).await;
    if page.next.is_some() {
        notice = "The preview has only the newest incidents.".to_owned();
    }
    let history = Vec::from_iter(page.items.into_iter().map(|listed| listed.record));
    let settings = &PageSetting::in_force(&status.steering.page_settings, view.now);
    let Some(mut tuning) = Tuning::propose(&record, wish.is_needed, settings, &history) else {
        return Ok(Json(PageTuning {
            sentence: Tuning::IMPOSSIBLE.to_owned(),
            ..PageTuning::default()
        }));
    };
    let summary = tuning.summary();
    tuning
        .incidents
        .sort_by_key(|incident| incident.has_paged == incident.would_page);
    let incidents = tuning.incidents.into_iter().map(|incident| Remark {
        at_ms: incident.opened_at.0,
        words: incident.sentence,
        ..Remark::default()
    });
    let change = tuning
        .change
        .and_then(|change| serde_json::to_string(&change).ok());
    Ok(Json(PageTuning {
        change: change.unwrap_or_default(),
        sentence: tuning.sentence,
        summary,
        incidents: incidents.collect(),
        notice,
    }))
}

pub async fn judge(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<PageVerdict>,
) -> Reply<CommandResult> {
    let record = find_own(&caller, &caller.view(), &id).await?;
    let incident = IncidentRef::from(&record.incident);
    caller.require(Permission::Acknowledge, &incident.target())?;
    let change = Some(&act.change).filter(|text| !text.is_empty());
    let change = change.map(|text| serde_json::from_str(text)).transpose();
    let step = SteeringStep::JudgePage {
        incident,
        is_needed: act.is_needed,
        change: change.map_err(|_| Failure::bad_request("`change` must be that of a proposal."))?,
        why: reason_or(&act.why, ""),
    };
    submit(&caller, "judge-page", &act.request_id, step.into()).await
}

pub async fn end(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    // The setting may be newer than the last poll.
    let all = caller.server.mesh.status().await?.steering.page_settings;
    let is_own = |setting: &PageSetting| setting.id == id && setting.may_end(&caller.access);
    if !all.iter().any(is_own) {
        return Err(Failure::not_found("page setting"));
    }
    let step = SteeringStep::EndPageSetting { id };
    submit(&caller, "end-page-setting", &act.request_id, step.into()).await
}
