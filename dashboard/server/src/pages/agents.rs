//! An agent's track record, its phase and its shadow report.

use super::incidents;
use super::lists::{self, LIST_TIME, StoredList};
use super::overview::allowed;
use crate::caller::Caller;
use crate::commands::{reason_or, saying, submit};
use crate::failure::{Failure, Reply};
use crate::view::View;
use crate::wire::CommandResult;
use crate::{in_force, project, words};
use axum::Json;
use axum::extract::{Path, Query};
use axum::response::Response;
use picket_core::access::{Permission, Target};
use picket_core::coordination::{Command, PhaseView};
use picket_core::ids::AgentKind;
use picket_core::phase::Phase;
use picket_dashboard_api::agents::{
    AccuracyPoint, AgentDetail, PhaseRequest, ShadowAct, ShadowReport, ToJudge,
};
use picket_dashboard_api::list::ListQuery;
use picket_store::{
    PageQuery, RecordPage, ShadowedAction, StoreClient as _, TrackRecordPoint,
    format_occurrence_count, render_shadow_csv, summarize_by_agent,
};

const TO_JUDGE_MAX: u32 = 50;
/// Diagnoses with a deadline that are fetched one by one, because they are too old for the page.
const OLD_DUE_MAX: usize = 10;
const SHADOW_PERIOD_MS: i64 = 14 * 86_400_000;
/// The figures of the shadow report cover at most this many of the newest actions.
const SUMMARISED_MAX: u32 = 1_000;

const SHADOWED: StoredList<ShadowedAction> =
    StoredList(|caller, query| Box::pin(caller.shadow_page(query)));

pub fn parse_phase(name: &str) -> Option<Phase> {
    let phases = [Phase::Observe, Phase::Assist, Phase::Autonomous];
    phases.into_iter().find(|phase| phase.as_str() == name)
}

fn phase_of(view: &View, agent: AgentKind) -> Result<&PhaseView, Failure> {
    let status = view.status().ok_or_else(|| {
        Failure::unavailable("The coordinator has not answered yet. Try again in a moment.")
    })?;
    status
        .phases
        .get(&agent)
        .ok_or_else(|| Failure::not_found("agent"))
}

fn to_point(point: TrackRecordPoint) -> AccuracyPoint {
    AccuracyPoint {
        at_ms: point.at.0,
        episodes: point.episodes,
        accuracy: point.accuracy,
        low: point.low,
        high: point.high,
    }
}

async fn to_judge(
    caller: &Caller,
    view: &View,
    agent: AgentKind,
    phase: &PhaseView,
) -> (Vec<ToJudge>, String) {
    let query = PageQuery {
        agent: Some(agent),
        unjudged: true,
        ..PageQuery::new(caller.access.clone(), TO_JUDGE_MAX)
    };
    let (page, notice) = incidents::read_page(caller, view, &query).await;
    let mut shown = Vec::new();
    for listed in page.items {
        if !listed.record.is_from_api() && view.grade_of(&listed.record).is_none() {
            shown.extend(incidents::to_incident(view, listed));
        }
    }
    for due in phase.judgements_due.iter().take(OLD_DUE_MAX) {
        let id = due.incident.as_str();
        let is_missing = notice.is_empty() && shown.iter().all(|one| one.id != id);
        if is_missing && let Ok((record, ..)) = incidents::find(caller, view, id).await {
            shown.extend(view.incident(&record, None));
        }
    }
    let mut all = Vec::new();
    for incident in shown {
        let due = phase
            .judgements_due
            .iter()
            .find(|due| due.incident.as_str() == incident.id);
        let due_ms = due.map(|due| due.by.0);
        all.push(ToJudge { incident, due_ms });
    }
    all.sort_by_key(|one| one.due_ms.unwrap_or(i64::MAX));
    all.truncate(TO_JUDGE_MAX as usize);
    (all, notice)
}

pub async fn show(caller: Caller, Path(name): Path<String>) -> Reply<AgentDetail> {
    let (agent, view) = (caller.agent(&name)?, caller.view());
    let phase = phase_of(&view, agent)?;
    let (to_judge, notice) = to_judge(&caller, &view, agent, phase).await;
    let mut points = Vec::new();
    if let Some(since) = phase.state.first_at.filter(|_| notice.is_empty())
        && let Ok(stored) = caller.track_record(agent, since).await
    {
        points = stored;
    }
    points.retain(|point| point.at < view.now);
    points.extend(TrackRecordPoint::from_phase(agent, phase, view.now));
    let mut safety = project::build_safety_view(&view.polled, &caller.server.settings.gate);
    in_force::add_phases(&view, &mut safety.agents);
    let shown = safety
        .agents
        .into_iter()
        .find(|one| one.id == agent.as_str());
    let policy = view.polled.policy.as_deref();
    let highest = policy.map_or(Phase::Autonomous, |all| all.policy.highest_phase(agent));
    let may = |permission| view.access.may(permission, &Target::mesh().of_agent(agent));
    Ok(Json(AgentDetail {
        agent: shown.unwrap_or_default(),
        highest_phase: highest.to_string(),
        accuracy: points.into_iter().map(to_point).collect(),
        to_judge,
        can: allowed([
            ("judge", view.access.may_somewhere(Permission::Judge)),
            (
                "promote",
                !phase.promotions.is_empty() && may(Permission::Promote),
            ),
            (
                "demote",
                !phase.demotions.is_empty() && may(Permission::Demote),
            ),
        ]),
        notice,
    }))
}

pub async fn set_phase(
    caller: Caller,
    Path(name): Path<String>,
    Json(act): Json<PhaseRequest>,
) -> Reply<CommandResult> {
    let agent = caller.agent(&name)?;
    let parse = |key, name: &str| {
        parse_phase(name).ok_or_else(|| lists::unknown_value(key, "observe, assist or autonomous"))
    };
    let phase = parse("phase", &act.phase)?;
    let from = (!act.from.is_empty())
        .then(|| parse("from", &act.from))
        .transpose()?;
    let current = phase_of(&caller.view(), agent)?.state.phase;
    let is_promotion = phase == Phase::Autonomous || phase > from.unwrap_or(current);
    let (permission, verb) = if is_promotion {
        (Permission::Promote, "promoted on the dashboard")
    } else {
        (Permission::Demote, "demoted on the dashboard")
    };
    caller.require(permission, &Target::mesh().of_agent(agent))?;
    let (stop_epoch, why) = (act.stop_epoch, reason_or(&act.why, verb));
    // Observe is safe from any phase, and must work during an upgrade too.
    let command = match from.filter(|_| phase != Phase::Observe) {
        Some(from) => Command::ChangePhase {
            agent,
            from,
            phase,
            stop_epoch,
            why,
        },
        None => Command::SetPhase {
            agent,
            phase,
            stop_epoch,
            why,
        },
    };
    let result = format!(
        "The phase of {} is now {phase}.",
        words::agent_label(&agent)
    );
    let reply = submit(&caller, "phase", &act.request_id, command).await;
    reply.map(saying(&result))
}

fn shadow_query(caller: &Caller, name: &str, list: &ListQuery) -> Result<PageQuery, Failure> {
    let mut query = lists::to_query(caller, list)?;
    query.agent = Some(caller.agent(name)?);
    if list.since_ms.is_none() {
        query.since = (caller.server.clock)().plus_ms(-SHADOW_PERIOD_MS);
    }
    Ok(query)
}

/// The agent's sentence can name other teams' workloads, so a limited caller gets only the cause.
fn restrict(caller: &Caller, acts: &mut Vec<ShadowedAction>) {
    acts.retain(|act| {
        caller
            .access
            .sees(&Target::service(&act.service).of_agent(act.agent))
    });
    if !caller.access.sees(&Target::mesh()) {
        for act in acts {
            act.why = words::cause_label(act.cause);
        }
    }
}

fn summarise(page: &RecordPage<ShadowedAction>) -> Vec<String> {
    let Some(summary) = summarize_by_agent(&page.items).into_values().next() else {
        return Vec::new();
    };
    let bound = if page.next.is_some() { "at least " } else { "" };
    let mut sentences = vec![format!(
        "It would have acted {bound}{}.",
        format_occurrence_count(summary.acts)
    )];
    if page.next.is_some() {
        sentences.push(format!(
            "These figures cover its newest {} actions.",
            summary.acts
        ));
    }
    if summary.same + summary.other > 0 {
        let [same, other] = [summary.same, summary.other].map(format_occurrence_count);
        sentences.push(format!(
            "People made the same change {same} and a different one {other}."
        ));
    }
    for (mut text, _) in summary.describe_statistics() {
        text[..1].make_ascii_uppercase();
        sentences.push(text + ".");
    }
    sentences
}

pub async fn shadow_report(
    caller: Caller,
    Path(name): Path<String>,
    Query(list): Query<ListQuery>,
) -> Reply<ShadowReport> {
    let query = shadow_query(&caller, &name, &list)?;
    let newest = PageQuery {
        after: None,
        max: SUMMARISED_MAX,
        ..query.clone()
    };
    let since_ms = query.since.0;
    let mut page = SHADOWED.read(&caller, query, LIST_TIME).await?;
    restrict(&caller, &mut page.items);
    let summary = if page.next.is_none() && list.after.is_empty() {
        summarise(&page)
    } else {
        summarise(&SHADOWED.read(&caller, newest, LIST_TIME).await?)
    };
    let show = |act: ShadowedAction| {
        Some(ShadowAct {
            entry: act.id.0,
            incident: act.incident.0,
            at_ms: act.at.0,
            service: act.service.to_string(),
            action: act.action,
            why: act.why,
            confidence: act.confidence,
            monthly_saving_usd: act.monthly_saving_usd,
            instead: act.instead.to_string(),
            was_right: act.was_right,
        })
    };
    Ok(Json(ShadowReport {
        since_ms,
        summary,
        page: lists::to_page(page, String::new(), show),
    }))
}

pub async fn shadow_csv(
    caller: Caller,
    Path(name): Path<String>,
    Query(list): Query<ListQuery>,
) -> Result<Response, Failure> {
    let query = shadow_query(&caller, &name, &list)?;
    let mut acts = SHADOWED.read_for_export(&caller, query).await?;
    restrict(&caller, &mut acts);
    Ok(lists::download(
        "picket-shadow-report.csv",
        lists::CSV,
        render_shadow_csv(&acts),
    ))
}
