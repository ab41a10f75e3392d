//! Lists freezes and caps, and lets a team add and end its own.

use super::places::KnownWorkloads;
use super::policy_form::{read_cap, read_freeze, to_choice};
use crate::caller::Caller;
use crate::commands::{reason_or, submit};
use crate::failure::{Failure, Reply};
use crate::in_force;
use crate::wire::{CommandRequest, CommandResult};
use axum::Json;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use picket_core::access::Permission;
use picket_core::action::RemediationKind;
use picket_core::coordination::Command;
use picket_core::freeze::{Freeze, FreezeTime};
use picket_core::limits::LimitRule;
use picket_core::policy::{PhaseCap, Policy, PolicyView, Restriction, RestrictionRule};
use picket_core::time::Timestamp;
use picket_dashboard_api::list::ListQuery;
use picket_dashboard_api::policy as form;
use picket_dashboard_api::restrictions::{self as api, RestrictionRequest, Restrictions};

/// The coordinator's clock may be behind, and "now" must not lie in its future.
const START_MARGIN_MS: i64 = 60_000;

async fn read_policy(caller: &Caller) -> Result<PolicyView, Failure> {
    let whole = caller.server.mesh.policy_view().await?;
    Ok(whole.shown_to(&caller.access))
}

pub async fn list(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Restrictions> {
    let policy = read_policy(&caller).await?;
    let view = caller.view();
    let known = KnownWorkloads::new(&view);
    let all = in_force::listed(&view, &policy, &list.cluster);
    let items = all.iter().map(|one| api::Restriction {
        matches: known.in_restriction(one),
        ..in_force::describe(&view, &policy, one)
    });
    let read_only = if caller.access.may_somewhere(Permission::TightenPolicy) {
        ""
    } else {
        "Adding a freeze or cap needs the role operator."
    };
    Ok(Json(Restrictions {
        items: items.collect(),
        remedies: RemediationKind::ALL.into_iter().map(to_choice).collect(),
        read_only: read_only.to_owned(),
    }))
}

/// Reads a freeze, and computes its intervals if it has a time zone.
fn prepare_freeze(row: &form::Freeze, now: Timestamp) -> Result<Freeze, String> {
    let mut row = form::Freeze {
        why: reason_or(&row.why, "frozen on the dashboard"),
        ..row.clone()
    };
    let starts_now = row.days.is_empty() && row.from.trim().is_empty();
    if starts_now {
        row.from = now.0.to_string();
    }
    let mut freeze = read_freeze(&row)?;
    if starts_now && let FreezeTime::Between { from, .. } = &mut freeze.when {
        *from = now.plus_ms(-START_MARGIN_MS);
    }
    let mut alone = Policy {
        freezes: vec![freeze],
        ..Policy::default()
    };
    match picket_rules::check_draft(&Policy::default(), &mut alone, &[], now).pop() {
        Some(problem) => Err(problem.why),
        None => Ok(alone.freezes.remove(0)),
    }
}

/// Returns what the coordinator would store.
fn read_request(caller: &Caller, act: &RestrictionRequest) -> Result<Restriction, Failure> {
    let now = (caller.server.clock)();
    let agent = match act.agent.as_str() {
        "" => None,
        name => Some(caller.agent(name)?),
    };
    let invalid = |why: String| {
        Failure::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            format!("Correct the form: {why}."),
        )
    };
    let rule = match (&act.freeze, &act.cap) {
        (Some(row), None) => RestrictionRule::Freeze(Freeze {
            agent,
            ..prepare_freeze(row, now).map_err(invalid)?
        }),
        (None, Some(row)) => RestrictionRule::Cap(PhaseCap {
            agent,
            ..read_cap(row).map_err(invalid)?
        }),
        _ => return Err(Failure::bad_request("Send either `freeze` or `cap`.")),
    };
    if let Some(why) = rule.place().problems().pop() {
        return Err(invalid(why));
    }
    Restriction::new(&caller.access, rule, now).map_err(|refusal| match refusal.rule {
        LimitRule::Role => Failure::forbidden(format!("{}.", refusal.reason)),
        _ => invalid(refusal.reason),
    })
}

pub async fn check(caller: Caller, Json(act): Json<RestrictionRequest>) -> Reply<api::Restriction> {
    let new = read_request(&caller, &act)?;
    let policy = read_policy(&caller).await?;
    let view = caller.view();
    Ok(Json(api::Restriction {
        matches: KnownWorkloads::new(&view).in_restriction(&new),
        ..in_force::describe(&view, &policy, &new)
    }))
}

pub async fn add(caller: Caller, Json(act): Json<RestrictionRequest>) -> Reply<CommandResult> {
    let rule = Box::new(read_request(&caller, &act)?.rule);
    submit(
        &caller,
        "restrict",
        &act.request_id,
        Command::Restrict { rule },
    )
    .await
}

pub async fn end(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let policy = read_policy(&caller).await?;
    let all = policy.freezes_and_caps((caller.server.clock)());
    let one = all.into_iter().find(|one| one.id == id);
    let one = one.ok_or_else(|| Failure::not_found("freeze or cap"))?;
    let command = policy.command_to_end(&one);
    let Some(command) = command.filter(|_| in_force::may_end(&policy, &one, &caller.access)) else {
        return Err(Failure::forbidden(match (&one.by, &policy.policy.file) {
            (None, Some(file)) => format!("It comes from the file {file}. End it there."),
            _ => "Your team did not add this. Ask an admin to end it.".to_owned(),
        }));
    };
    submit(&caller, "end-restriction", &act.request_id, command).await
}
