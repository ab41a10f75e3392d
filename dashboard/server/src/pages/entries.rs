//! The list of actions, and the commands on one of them.

use super::lists::{self, StoredList};
use super::search::words_of_entry;
use crate::caller::Caller;
use crate::commands::{COMMAND_TIMEOUT, reason_or, saying, submit};
use crate::entry_view::{present_state, version_of, without_warning};
use crate::failure::{Failure, Reply};
use crate::mesh::with_timeout;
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

/// More than the number of ended entries that the ledger keeps.
pub const WHOLE_LEDGER: usize = 10_000;
/// Most commands name an open entry, or one of these that ended last.
const RECENT_ENTRIES_MAX: usize = 40;

pub const DECISIONS: StoredList<Decision> =
    StoredList(|caller, query| Box::pin(caller.decision_page(query)));
const SEARCHED: StoredList<Decision> = StoredList(|caller, query| {
    let view = caller.view();
    let words = move |one: &Decision| words_of_entry(&view.entry(&from_decision(one.clone())));
    Box::pin(DECISIONS.page_by_words(caller, query, words))
});

/// Returns what the store knows of an entry. It has no digest, so no command can name it.
pub fn from_decision(decision: Decision) -> LedgerEntry {
    let action = decision.proposal.action.clone();
    let work = match decision.undoes {
        Some(_) => Work::Undo {
            action,
            receipt: Receipt::default(),
        },
        None => Work::Do { action },
    };
    LedgerEntry {
        state: decision.state,
        parent: decision.undoes,
        steps: decision.steps,
        digest: Digest::default(),
        severity: decision.severity,
        cost_pods: decision.asked.as_ref().map_or(0, |asked| asked.cost_pods),
        violations: decision.violations,
        approved_by: decision.approved_by,
        fenced: true,
        asked: decision.asked.map(Box::new),
        outcome: decision.outcome,
        requested_by: decision.requested_by,
        suggestion: decision.suggestion,
        playbook: decision.playbook,
        standing_approval_by: decision.standing_approval_by,
        obstacle: decision.obstacle,
        by_others: decision.by_others.map(Box::new),
        history: decision.history,
        ..LedgerEntry::new(decision.id, work, decision.proposal)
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
    let (RecordPage { items, next }, notice) = SEARCHED.read_or_explain(&caller, &query).await;
    let items = items.into_iter().map(from_decision).collect();
    let view = caller.view();
    let live = view.polled.entries.iter().filter(|entry| {
        query.fits(&Target::entry(entry))
            && made_at(entry) >= query.since
            && (query.state.is_empty() || state_id(entry.state) == query.state)
            && (query.search.is_empty()
                || query.is_mentioned_in(&words_of_entry(&view.entry(entry))))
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

/// Asks the coordinator for an entry that the caller sees.
async fn read_from_ledger(caller: &Caller, id: &EntryId) -> Result<Option<LedgerEntry>, Failure> {
    for ended_max in [RECENT_ENTRIES_MAX, WHOLE_LEDGER] {
        let call = caller.server.mesh.entries(ended_max);
        let all = with_timeout("the coordinator", COMMAND_TIMEOUT, call).await?;
        if let Some(entry) = all.into_iter().find(|entry| entry.id == *id) {
            return Ok(Some(entry).filter(|entry| caller.access.sees_entry(entry)));
        }
    }
    Ok(None)
}

pub async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Entry> {
    let id = EntryId(id);
    let mut entry = caller.view().live_entry(&id).cloned();
    if entry.is_none() {
        // The store may have it while the coordinator is down.
        entry = read_from_ledger(&caller, &id).await.unwrap_or_default();
    }
    if entry.is_none() {
        let mut page = caller.decision(id).await?;
        entry = page.items.pop().map(from_decision);
    }
    let entry = entry.filter(|entry| caller.access.sees_entry(entry));
    let entry = entry.ok_or_else(|| Failure::not_found("action"))?;
    Ok(Json(caller.view().entry(&entry)))
}

/// Checks that the caller may send the command, and that the page showed the action as it is now.
async fn check(
    caller: &Caller,
    id: String,
    permission: Permission,
    act: &CommandRequest,
) -> Result<LedgerEntry, Failure> {
    let entry = read_from_ledger(caller, &EntryId(id)).await?;
    let entry = entry.ok_or_else(|| Failure::not_found("entry in the ledger"))?;
    caller.require(permission, &Target::entry(&entry))?;
    let seen = without_warning(&act.seen);
    if entry.digest.0 != act.digest || !(seen.is_empty() || seen == version_of(&entry)) {
        let message = format!(
            "This action has changed since the page showed it. Its state is \"{}\". Review it again.",
            present_state(&entry).words
        );
        return Err(Failure::new(StatusCode::CONFLICT, message));
    }
    Ok(entry)
}

/// Refuses an approval that does not name the version with the model's warning.
fn check_warning_seen(shown: &Entry, seen: &str) -> Result<(), Failure> {
    let warning = shown.advice.as_ref().map_or("", |advice| &advice.warning);
    if warning.is_empty() || seen == shown.version {
        return Ok(());
    }
    let message = format!(
        "Not approved: {warning} Review the action again. To approve it anyway, a script sends the \
         action's `version` as `seen`."
    );
    Err(Failure::new(StatusCode::CONFLICT, message))
}

pub async fn approve(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let entry = check(&caller, id, Permission::Approve, &act).await?;
    check_warning_seen(&caller.view().entry(&entry), &act.seen)?;
    let command = Command::Approve {
        entry: entry.id,
        digest: Digest(act.digest),
        stop_epoch: act.stop_epoch,
    };
    let reply = submit(&caller, "approve", &act.request_id, command).await;
    reply.map(saying(
        "Approved. Picket checks the action once more before it runs.",
    ))
}

pub async fn deny(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let entry = check(&caller, id, Permission::Approve, &act).await?.id;
    let why = reason_or(&act.why, "denied on the dashboard, no reason given");
    let reply = submit(
        &caller,
        "deny",
        &act.request_id,
        Command::Deny { entry, why },
    )
    .await;
    reply.map(saying("Denied."))
}

const UNDO_BEGINS: &str = "Picket begins the undo. The action's card shows its result.";

pub async fn undo(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let found = check(&caller, id, Permission::Undo, &act).await?;
    let (entry, stop_epoch) = (found.id, act.stop_epoch);
    let command = match found.state {
        EntryState::Indeterminate | EntryState::UndoFailed => {
            let resolution = Resolution::Undo { stop_epoch };
            Command::Resolve { entry, resolution }
        }
        _ => Command::Undo { entry, stop_epoch },
    };
    let reply = submit(&caller, "undo", &act.request_id, command).await;
    reply.map(saying(UNDO_BEGINS))
}

pub async fn resolve(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let entry = check(&caller, id, Permission::Undo, &act).await?.id;
    let stop_epoch = act.stop_epoch;
    let (resolution, result) = match act.resolution.as_str() {
        "settled" => (
            Resolution::Settled,
            "The action is kept, and no longer pages.",
        ),
        "failed" => (
            Resolution::Failed,
            "The action is closed, and no longer pages.",
        ),
        "undo" => (Resolution::Undo { stop_epoch }, UNDO_BEGINS),
        _ => {
            return Err(lists::unknown_value(
                "resolution",
                "settled, failed or undo",
            ));
        }
    };
    let command = Command::Resolve { entry, resolution };
    let reply = submit(&caller, "resolve", &act.request_id, command).await;
    reply.map(saying(result))
}
