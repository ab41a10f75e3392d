//! What people and actuators did: the list, its export, and the check of the hash chains.

use super::lists::{self, LIST_TIME, LONG_TIME, StoredList};
use crate::caller::Caller;
use crate::failure::{Failure, Reply};
use crate::words;
use axum::Json;
use axum::extract::Query;
use axum::response::Response;
use picket_core::access::Target;
use picket_core::ids::ClusterName;
use picket_dashboard_api::audit::{AuditRow, Chain, Verification};
use picket_dashboard_api::list::{ListQuery, Page};
use picket_store::{AuditEvent, ChainCheck, PageQuery, StoreClient as _, quote_csv_cell};
use std::collections::BTreeMap;
use std::time::Instant;

const CSV_HEADER: &str =
    "time,actor,kind,subject,cluster,namespace,comment,result,detail,seq,hash,workload,change\r\n";
const STORED: StoredList<AuditEvent> =
    StoredList(|caller, query| Box::pin(caller.audit_page(query)));
const EVENTS: StoredList<AuditEvent> =
    StoredList(|caller, query| Box::pin(STORED.page_by_words(caller, query, words_of)));

/// Returns the words in which a search finds a record.
fn words_of(event: &AuditEvent) -> String {
    let (result, workload) = (event.result.clone(), event.workload.clone());
    let row = to_row(event.clone());
    [
        row.actor,
        row.via,
        row.sentence,
        row.kind,
        row.subject,
        row.cluster,
        row.detail,
        result,
        workload,
    ]
    .join(" ")
}

fn to_query(caller: &Caller, list: &ListQuery) -> Result<PageQuery, Failure> {
    Ok(PageQuery {
        state: list.kind.clone(),
        ..lists::to_query(caller, list)?
    })
}

fn describe(event: &AuditEvent) -> String {
    let what = match event.kind.as_str() {
        "approve" => "Approved",
        "deny" => "Denied",
        "undo" => "Asked to undo",
        "resolve" => "Resolved",
        "adjudicate" => "Judged",
        "acknowledge" => "Acknowledged",
        "note" => "Added a note to",
        "ask_again" => "Asked for a new proposal in",
        "mute" => "Muted pages with",
        "page_not_needed" => "Did not need the page of",
        "page_wanted" => "Asked for pages like that of",
        "end_page_setting" | "take_back" => "Took back the page setting",
        "unmute" => "Ended the mute",
        "request_action" => "Requested",
        "approve_playbook" => "Gave a standing approval to",
        "revoke_playbook" => "Ended a standing approval of",
        "resume_playbook" => "Resumed",
        "open_pull_request" => "Opened the pull request of",
        "merge_pull_request" => "Merged the pull request of",
        "close_pull_request" => "Gave up the pull request of",
        "stop" => "Set STOP",
        "resume" => "Released STOP",
        "set_policy" => "Changed the policy",
        "restrict" => "Added the freeze or cap",
        // The dashboard names a request that it refuses after its route.
        "end_restriction" | "end" => "Ended the freeze or cap",
        "set_phase" => "Changed the phase of",
        "claim_intent" => "Began",
        "applied" => "Applied",
        "not_claimed" | "claim_refused" => "Did not begin",
        "cannot_tell" => "Could not confirm",
        "fences_raised" => "Blocked older writes in",
        _ => "",
    };
    let mut text = match what {
        "" => format!("{} {}", event.kind.replace('_', " "), event.subject),
        what => format!("{what} {}", event.subject),
    };
    text.truncate(text.trim_end().len());
    // A request's comment names its action.
    if !event.action.is_empty() && event.kind != "request_action" {
        text = format!("{text} ({})", event.action);
    }
    if !event.comment.is_empty() {
        text = format!("{text}: {}", event.comment);
    }
    match event.result.as_str() {
        "refused" => format!("Refused: {text}"),
        "waiting" => format!("{text} (waits for a second person)"),
        _ => text,
    }
}

fn to_row(event: AuditEvent) -> AuditRow {
    let via = match event.actor.split_once(':') {
        Some(("human", _)) => "certificate",
        Some(("user", _)) => "sign-in",
        Some(("service", _)) => "service token",
        Some(("chat", _)) => "chat",
        Some(("git", _)) => "git",
        _ => "",
    };
    AuditRow {
        at_ms: event.at.0,
        via: via.to_owned(),
        sentence: describe(&event),
        actor: event.actor,
        kind: event.kind,
        subject: event.subject,
        cluster: event.target.cluster.unwrap_or_default().0,
        detail: if event.detail.is_null() {
            String::new()
        } else {
            event.detail.to_string()
        },
        seq: event.seq,
        hash: event.hash,
    }
}

pub async fn list(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Page<AuditRow>> {
    let query = to_query(&caller, &list)?;
    let page = EVENTS.read(&caller, query, LIST_TIME).await?;
    Ok(Json(lists::to_page(page, String::new(), |event| {
        Some(to_row(event))
    })))
}

pub async fn export_csv(
    caller: Caller,
    Query(list): Query<ListQuery>,
) -> Result<Response, Failure> {
    let query = to_query(&caller, &list)?;
    let mut text = CSV_HEADER.to_owned();
    for event in EVENTS.read_for_export(&caller, query).await? {
        let detail = Some(event.detail).filter(|detail| !detail.is_null());
        // Only an actuator's record has a hash, and its comment is its action.
        let change = if event.hash.is_empty() {
            event.action
        } else {
            event.comment.clone()
        };
        let cells = [
            event.at.to_rfc3339(),
            event.actor,
            event.kind,
            event.subject,
            event.target.cluster.unwrap_or_default().0,
            event.target.namespace.unwrap_or_default(),
            event.comment,
            event.result,
            detail.map(|detail| detail.to_string()).unwrap_or_default(),
            event.seq.to_string(),
            event.hash,
            event.workload,
            change,
        ];
        text.push_str(&cells.map(|cell| quote_csv_cell(&cell)).join(","));
        text.push_str("\r\n");
    }
    Ok(lists::download("picket-audit.csv", lists::CSV, text))
}

pub async fn export_lines(
    caller: Caller,
    Query(list): Query<ListQuery>,
) -> Result<Response, Failure> {
    let query = to_query(&caller, &list)?;
    let events = EVENTS.read_for_export(&caller, query).await?;
    let lines = events
        .iter()
        .map(|event| serde_json::to_string(event).unwrap_or_default() + "\n");
    Ok(lists::download(
        "picket-audit.jsonl",
        "application/jsonl",
        picket_core::visible::json(&lines.collect::<String>()),
    ))
}

/// A chain spans all namespaces of its cluster, so the caller must see all of them.
pub async fn verify(caller: Caller) -> Reply<Verification> {
    if !caller
        .access
        .grants
        .iter()
        .any(|grant| grant.scope.namespaces.is_empty())
    {
        let message = "Verifying needs a role for all namespaces of a cluster.";
        return Err(Failure::forbidden(message));
    }
    let _turn = caller.take_turn().await?;
    let (started, mut after) = (Instant::now(), None);
    let mut checks = BTreeMap::<ClusterName, ChainCheck>::new();
    loop {
        let (records, next) = caller.audit(i64::MAX, after).await?;
        for copy in records {
            if caller.access.sees(&Target::cluster(&copy.cluster)) {
                checks.entry(copy.cluster.clone()).or_default().add(copy);
            }
        }
        if next.is_none() {
            return Ok(Json(summarise(&checks)));
        }
        if started.elapsed() >= LONG_TIME {
            return Err(Failure::unavailable(
                "There are too many records to verify here. Run `picket audit verify` beside each actuator.",
            ));
        }
        after = next;
    }
}

fn summarise(checks: &BTreeMap<ClusterName, ChainCheck>) -> Verification {
    let chain = |(name, check): (&ClusterName, &ChainCheck)| Chain {
        name: name.to_string(),
        records: check.records(),
        redacted: check.redacted,
        head: check.head().map(ToString::to_string).unwrap_or_default(),
        problem: check.problem().unwrap_or_default(),
    };
    let chains: Vec<_> = checks.iter().map(chain).collect();
    let records: u64 = chains.iter().map(|chain| chain.records).sum();
    let redacted: u64 = chains.iter().map(|chain| chain.redacted).sum();
    let counted = words::format_count(records as usize, "record", "records");
    let broken = chains.iter().find(|chain| !chain.problem.is_empty());
    let sentence = match broken {
        Some(Chain { name, problem, .. }) => {
            format!("In {name}, {problem}. Compare with `picket audit verify` beside its actuator.")
        }
        None if records == 0 => "No actuator has written a record yet.".to_owned(),
        None if redacted == 0 => format!("The chains of the actuators are intact: {counted}."),
        None => format!(
            "The chains of the actuators are linked without a gap: {counted}. The content of \
             {redacted} cannot be checked here, because values were removed from the copies; \
             `picket audit verify` checks the originals."
        ),
    };
    Verification {
        is_intact: broken.is_none(),
        sentence,
        chains,
    }
}
