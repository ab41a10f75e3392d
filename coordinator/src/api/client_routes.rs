//! HTTP routes open to every caller with a certificate.

use super::error::Problem;
use super::openapi::{self, DocumentedRoute, Operation};
use super::submitted::{SubmitResult, handle_submit};
use super::{CLIENT_BODY_MAX_BYTES, Caller, Node, backup_route, member_routes, reads};
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderName, HeaderValue};
use axum::response::AppendHeaders;
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use picket_core::coordination::{Answer, CoordinatorStatus, LedgerEntry, Request, WatchPage};
use picket_core::ids::{EntryId, Principal};
use picket_core::permit::Permit;
use picket_core::policy::Policy;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;

/// Upper bound for `wait_ms` of a watch.
const WAIT_MAX_MS: u64 = 30_000;
/// Upper bound for `settled_max`: ended entries in one response.
const SETTLED_MAX: usize = 10_000;

fn documented_routes() -> Vec<DocumentedRoute> {
    let route = |path, handler, operation| DocumentedRoute {
        path,
        handler,
        operation,
    };
    vec![
        route(
            "/v1/submit",
            post(submit),
            Operation::post::<Request, Answer>(
                "Executes a command once per caller and request id: a retry gets the first \
                 answer. A follower returns the leader's address in the header `picket-leader`.",
            )
            .problems(&[400, 413, 429, 503, 504]),
        ),
        route(
            "/v1/status",
            get(status),
            Operation::get::<CoordinatorStatus>(
                "Returns the coordinator's status. The read is linearizable.",
            )
            .problems(&[429, 503]),
        ),
        route(
            "/v1/policy",
            get(policy),
            Operation::get::<Policy>(
                "Returns the limits, approvals and caps in force. The read is linearizable.",
            )
            .problems(&[429, 503]),
        ),
        route(
            "/v1/entries",
            get(entries),
            Operation::get::<Vec<LedgerEntry>>(
                "Lists all open ledger entries and the newest ended ones, oldest first. The read \
                 is linearizable.",
            )
            .query::<EntriesQuery>()
            .problems(&[400, 429, 503]),
        ),
        route(
            "/v1/watch",
            get(watch),
            Operation::get::<WatchPage>(
                "Returns the ledger's changes after a revision, in order and without gaps. Waits \
                 for the first change.",
            )
            .query::<WatchQuery>()
            .problems(&[400, 429, 503]),
        ),
        route(
            "/v1/permits/{entry}",
            get(permit),
            Operation::get::<Permit>(
                "Returns the signed permit of a currently permitted entry. Only the actuator of \
                 its cluster may call this.",
            )
            .path_parameter("entry")
            .problems(&[403, 404, 429, 503]),
        ),
        route(
            "/healthz",
            get(health),
            Operation::get::<String>(
                "Checks that this process responds. Does not check the Raft group.",
            )
            .text(),
        ),
        route(
            "/openapi.json",
            get(openapi),
            Operation::get::<serde_json::Value>("This document."),
        ),
    ]
}

fn all() -> Vec<DocumentedRoute> {
    documented_routes()
        .into_iter()
        .chain(member_routes::documented_routes())
        .chain(backup_route::documented_routes())
        .collect()
}

pub(super) fn routes() -> Router<Arc<Node>> {
    openapi::router(all()).layer(DefaultBodyLimit::max(CLIENT_BODY_MAX_BYTES))
}

/// Returns the client API as an OpenAPI 3.1 document.
#[must_use]
pub fn document() -> serde_json::Value {
    openapi::describe(&all())
}

async fn openapi() -> Json<serde_json::Value> {
    Json(document())
}

/// Response header with the leader's address, sent when this node is not the leader. Clients send
/// their next command there.
const LEADER: HeaderName = HeaderName::from_static("picket-leader");

type SubmitResponse = (
    Option<AppendHeaders<[(HeaderName, HeaderValue); 1]>>,
    Json<Answer>,
);

async fn submit(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    body: Bytes,
) -> Result<SubmitResponse, Problem> {
    let SubmitResult { answer, leader } = handle_submit(&node, principal, body).await;
    let hint = leader
        .and_then(|address| HeaderValue::try_from(address).ok())
        .map(|address| [(LEADER, address)]);
    Ok((hint.map(AppendHeaders), Json(answer?)))
}

async fn status(
    State(node): State<Arc<Node>>,
    Caller(_): Caller,
) -> Result<Json<CoordinatorStatus>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::full("status"))?;
    reads::linearize(&node, "status").await?;
    let mut status = node.machine.read(|state| state.status());
    status.leader = node.raft.current_leader().await;
    Ok(Json(status))
}

async fn policy(State(node): State<Arc<Node>>, Caller(_): Caller) -> Result<Json<Policy>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::full("policy"))?;
    reads::linearize(&node, "policy").await?;
    Ok(Json(node.machine.read(|state| state.policy())))
}

#[derive(Deserialize, JsonSchema)]
struct EntriesQuery {
    /// Maximum number of ended entries to return; at most 10,000.
    #[serde(default)]
    settled_max: usize,
}

async fn entries(
    State(node): State<Arc<Node>>,
    Caller(_): Caller,
    Query(query): Query<EntriesQuery>,
) -> Result<Json<Vec<LedgerEntry>>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::full("entries"))?;
    reads::linearize(&node, "entries").await?;
    Ok(Json(node.machine.read(|state| {
        state.entries(query.settled_max.min(SETTLED_MAX))
    })))
}

#[derive(Deserialize, JsonSchema)]
struct WatchQuery {
    /// Return the changes after this revision; 0 is the beginning.
    revision: u64,
    /// How long to wait for the first change, in milliseconds; at most 30,000.
    #[serde(default)]
    wait_ms: u64,
}

async fn watch(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Query(query): Query<WatchQuery>,
) -> Result<Json<WatchPage>, Problem> {
    let _slot = node
        .watches
        .try_acquire()
        .map_err(|_| Problem::full("watch"))?;
    let wait = Duration::from_millis(query.wait_ms.min(WAIT_MAX_MS));
    reads::watch(&node, &principal, query.revision, wait)
        .await
        .map(Json)
}

async fn permit(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Path(entry): Path<String>,
) -> Result<Json<Permit>, Problem> {
    let Principal::Actuator(cluster) = principal else {
        return Err(Problem::forbidden(
            "permit",
            "only the actuator of its cluster may read a permit",
        ));
    };
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::full("permit"))?;
    reads::linearize(&node, "permit").await?;
    let entry = EntryId(entry);
    let found = node
        .machine
        .read(|state| picket_state_machine::permit_for(state, &entry, &node.signing_key));
    match found {
        Some(permit) if permit.body.cluster == cluster => Ok(Json(permit)),
        Some(_) => Err(Problem::forbidden(
            "permit",
            "only the actuator of its cluster may read a permit",
        )),
        None => Err(Problem::not_found(&format!("a permit of {entry}"))),
    }
}

/// Liveness check of this process. It says nothing about the Raft group.
async fn health() -> &'static str {
    "ok"
}
