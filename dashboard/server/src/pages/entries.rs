//! The list of actions, and the commands on one of them.

use super::lists::{self, StoredList};
use crate::caller::Caller;
use crate::commands::{reason_or, submit};
use crate::failure::{Failure, Reply};
use crate::wire::{CommandRequest, CommandResult, Entry};
use axum::Json;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use picket_core::access::{Permission, Target};
use picket_core::action::Digest;
use picket_core::coordination::{Command, LedgerEntry, Resolution};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::outcome::Receipt;
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_dashboard_api::list::{ListQuery, Page};
use picket_store::{Decision, RecordPage, StoreClient as _};
use std::collections::BTreeMap;

/// More than the number of ended entries that the ledger keeps.
pub const WHOLE_LEDGER: usize = 10_000;

pub const DECISIONS: StoredList<Decision> =
    StoredList(|caller, query| Box::pin(caller.decision_page(query)));

/// Returns what the store knows of an entry. It has no digest, so no command can name it.
pub fn from_decision(decision: Decision) -> LedgerEntry {
    let action = decision.proposal.action.clone();
    LedgerEntry {
        id: decision.id,
        state: decision.state,
        work: match decision.undoes {
            Some(_) => Work::Undo {
                action,
                receipt: Receipt::default(),
            },
            None => Work::Do { action },
        },
        parent: decision.undoes,
        child: None,
        digest: Digest::default(),
        severity: decision.severity,
        cost_pods: decision.asked.as_ref().map_or(0, |asked| asked.cost_pods),
        proposal: decision.proposal,
        violations: decision.violations,
        approved_by: decision.approved_by,
        first_approved_by: None,
        tokens: BTreeMap::new(),
        actuator_epoch: None,
        claim: None,
        fenced: true,
        asked: decision.asked.map(Box::new),
        report: None,
        outcome: decision.outcome,
        requested_by: decision.requested_by,
        suggestion: decision.suggestion,
        playbook: decision.playbook,
        standing_approval_by: decision.standing_approval_by,
        obstacle: decision.obstacle,
        by_others: decision.by_others.map(Box::new),
        paging: false,
        preview: None,
        history: decision.history,
        deadline: None,
    }
}

pub fn made_at(entry: &LedgerEntry) -> Timestamp {
    entry.history.first().map(|(at, _)| *at).unwrap_or_default()
}

fn state_id(state: EntryState) -> String {
    crate::words::entry_state_view(state, None).id
}

pub async fn list(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Page<Entry>> {
    let mut query = lists::to_query(&caller, &list)?;
    if !list.state.is_empty() && !EntryState::ALL.map(state_id).contains(&list.state) {
        return Err(lists::unknown_value(
            "state",
            "the state of an action, such as `settled`",
        ));
    }
    query.state = list.state;
    let (RecordPage { items, next }, notice) = DECISIONS.read_or_explain(&caller, &query).await;
    let items = items.into_iter().map(from_decision).collect();
    let view = caller.view();
    let live = view.polled.entries.iter().filter(|entry| {
        query.fits(&Target::entry(entry))
            && made_at(entry) >= query.since
            && (query.state.is_empty() || state_id(entry.state) == query.state)
            && query.is_mentioned_in(&format!("{} {}", entry.work.action().service, entry.id))
    });
    let key = |entry: &LedgerEntry| (made_at(entry), entry.id.to_string());
    let page = lists::merge_live(
        RecordPage { items, next },
        live.cloned().collect(),
        &query,
        key,
    );
    let show = |entry: LedgerEntry| view.access.sees_entry(&entry).then(|| view.entry(&entry));
    Ok(Json(lists::to_page(page, notice, show)))
}

/// Returns an entry that is still in the ledger, if the caller sees it.
async fn find_in_ledger(caller: &Caller, id: &EntryId) -> Result<Option<LedgerEntry>, Failure> {
    let polled = caller.view().live_entry(id).cloned();
    if polled.is_some() {
        return Ok(polled);
    }
    let all = caller.server.mesh.entries(WHOLE_LEDGER).await?;
    Ok(all
        .into_iter()
        .find(|entry| entry.id == *id && caller.access.sees_entry(entry)))
}

pub async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Entry> {
    let id = EntryId(id);
    // The store may have it while the coordinator is down.
    let mut entry = find_in_ledger(&caller, &id).await.unwrap_or_default();
    if entry.is_none() {
        let mut page = caller.decision(id).await?;
        entry = page.items.pop().map(from_decision);
    }
    let entry = entry.filter(|entry| caller.access.sees_entry(entry));
    let entry = entry.ok_or_else(|| Failure::not_found("action"))?;
    Ok(Json(caller.view().entry(&entry)))
}

/// Checks that the caller may send the command, and that the page showed this very action.
async fn check(
    caller: &Caller,
    id: String,
    permission: Permission,
    act: &CommandRequest,
) -> Result<EntryId, Failure> {
    let entry = find_in_ledger(caller, &EntryId(id)).await?;
    let entry = entry.ok_or_else(|| Failure::not_found("entry in the ledger"))?;
    caller.require(permission, &Target::entry(&entry))?;
    if entry.digest.0 != act.digest {
        let message = "This entry has changed since the page showed it. Review it again.";
        return Err(Failure::new(StatusCode::CONFLICT, message));
    }
    Ok(entry.id)
}

pub async fn approve(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let entry = check(&caller, id, Permission::Approve, &act).await?;
    let command = Command::Approve {
        entry,
        digest: Digest(act.digest),
        stop_epoch: act.stop_epoch,
    };
    submit(&caller, "approve", &act.request_id, command).await
}

pub async fn deny(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let entry = check(&caller, id, Permission::Approve, &act).await?;
    let why = reason_or(&act.why, "denied on the dashboard, no reason given");
    submit(
        &caller,
        "deny",
        &act.request_id,
        Command::Deny { entry, why },
    )
    .await
}

pub async fn undo(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let entry = check(&caller, id, Permission::Undo, &act).await?;
    let stop_epoch = act.stop_epoch;
    submit(
        &caller,
        "undo",
        &act.request_id,
        Command::Undo { entry, stop_epoch },
    )
    .await
}

pub async fn resolve(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let entry = check(&caller, id, Permission::Undo, &act).await?;
    let resolution = match act.resolution.as_str() {
        "settled" => Resolution::Settled,
        "failed" => Resolution::Failed,
        "undo" => Resolution::Undo {
            stop_epoch: act.stop_epoch,
        },
        _ => {
            return Err(lists::unknown_value(
                "resolution",
                "settled, failed or undo",
            ));
        }
    };
    submit(
        &caller,
        "resolve",
        &act.request_id,
        Command::Resolve { entry, resolution },
    )
    .await
}
