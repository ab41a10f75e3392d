//! HTTP routes for commands and for reading the ledger. A user reads only what a role shows.

use super::error::Problem;
use super::json::Json;
use super::openapi::{self, DocumentedRoute, OperationDoc};
use super::submitted::{SubmitResult, handle_submit};
use super::{
    CLIENT_BODY_MAX_BYTES, Caller, Node, access_routes, backup_route, member_routes, news_route,
    policy_routes, reads, steering_routes,
};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderName, HeaderValue};
use axum::response::AppendHeaders;
use axum::routing::{get, post};
use bytes::Bytes;
use picket_core::action::RemediationKind;
use picket_core::coordination::{Answer, CoordinatorStatus, LedgerEntry, Request, WatchPage};
use picket_core::ids::{EntryId, Principal};
use picket_core::manifest::AgentManifest;
use picket_core::permit::Permit;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;

/// Upper bound for `wait_ms` of a watch.
const WATCH_WAIT_MAX_MS: u64 = 30_000;
/// Upper bound for the query parameter `settled_max`, the number of finished ledger entries in one
/// response.
const SETTLED_ENTRIES_MAX: usize = 10_000;

fn documented_routes() -> Vec<DocumentedRoute> {
    let route = |path, handler, operation| DocumentedRoute {
        path,
        handler,
        operation,
    };
    vec![
        route(
            "/v1/submit",
            post(submit_command),
            OperationDoc::post::<Request, Answer>(
                "Executes a command once per caller and request id: a retry gets the first \
                 answer. A follower returns the leader's address in the header `picket-leader`.",
            )
            .with_error_statuses(&[400, 401, 403, 413, 429, 503, 504]),
        ),
        route(
            "/v1/status",
            get(get_status),
            OperationDoc::get::<CoordinatorStatus>(
                "Returns the coordinator's status. The read is linearizable.",
            )
            .with_error_statuses(&[401, 403, 429, 503]),
        ),
        route(
            "/v1/agents",
            get(list_agents),
            OperationDoc::get::<Vec<AgentManifest>>(
                "Lists the manifests of all agents, the built-in ones first. The read is \
                 linearizable.",
            )
            .with_query_parameters::<AgentsQuery>()
            .with_error_statuses(&[400, 401, 403, 429, 503]),
        ),
        route(
            "/v1/entries",
            get(list_entries),
            OperationDoc::get::<Vec<LedgerEntry>>(
                "Lists all open ledger entries and the newest ended ones, oldest first. The read \
                 is linearizable.",
            )
            .with_query_parameters::<EntriesQuery>()
            .with_error_statuses(&[400, 401, 403, 429, 503]),
        ),
        route(
            "/v1/watch",
            get(watch_ledger),
            OperationDoc::get::<WatchPage>(
                "Returns the ledger's changes after a revision, in order and without gaps. Waits \
                 for the first change.",
            )
            .with_query_parameters::<WatchQuery>()
            .with_error_statuses(&[400, 401, 403, 429, 503]),
        ),
        route(
            "/v1/permits/{entry}",
            get(get_permit),
            OperationDoc::get::<Permit>(
                "Returns the signed permit of a currently permitted entry. Only the actuator of \
                 its cluster may call this.",
            )
            .with_path_parameter("entry")
            .with_error_statuses(&[403, 404, 429, 503]),
        ),
        route(
            "/healthz",
            get(get_health),
            OperationDoc::get::<String>(
                "Checks that this process responds. Does not check the Raft group.",
            )
            .with_text_response(),
        ),
        route(
            "/openapi.json",
            get(get_openapi_document),
            OperationDoc::get::<serde_json::Value>("This document."),
        ),
    ]
}

fn all_documented_routes() -> Vec<DocumentedRoute> {
    documented_routes()
        .into_iter()
        .chain(policy_routes::documented_routes())
        .chain(steering_routes::documented_routes())
        .chain(member_routes::documented_routes())
        .chain(backup_route::documented_routes())
        .chain(access_routes::documented_routes())
        .chain(news_route::documented_routes())
        .collect()
}

pub(super) fn routes() -> Router<Arc<Node>> {
    openapi::build_router(all_documented_routes())
        .layer(DefaultBodyLimit::max(CLIENT_BODY_MAX_BYTES))
}

/// Returns the client API as an OpenAPI 3.1 document.
#[must_use]
pub fn openapi_document() -> serde_json::Value {
    openapi::build_document(&all_documented_routes())
}

async fn get_openapi_document() -> Json<serde_json::Value> {
    Json(openapi_document())
}

/// Response header with the leader's address, sent when this node is not the leader. Clients send
/// their next command there.
const LEADER_HEADER: HeaderName = HeaderName::from_static("picket-leader");

type SubmitResponse = (
    Option<AppendHeaders<[(HeaderName, HeaderValue); 1]>>,
    Json<Answer>,
);

async fn submit_command(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    body: Bytes,
) -> Result<SubmitResponse, Problem> {
    let SubmitResult { answer, leader } = handle_submit(&node, principal, body).await;
    let hint = leader
        .and_then(|address| HeaderValue::try_from(address).ok())
        .map(|address| [(LEADER_HEADER, address)]);
    Ok((hint.map(AppendHeaders), Json(answer?)))
}

async fn get_status(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<CoordinatorStatus>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("status"))?;
    let access = reads::begin_read(&node, &principal, "status").await?;
    reads::wait_for_clock(&node, "status").await?;
    let mut status = node.machine.read(|state| state.status_for(&access));
    status.leader = node.raft.current_leader().await;
    Ok(Json(status))
}

#[derive(Deserialize, JsonSchema)]
struct AgentsQuery {
    /// True to list the remedy `change` too, which clients of earlier releases cannot read.
    #[serde(default)]
    changes: bool,
}

async fn list_agents(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Query(query): Query<AgentsQuery>,
) -> Result<Json<Vec<AgentManifest>>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("agents"))?;
    let access = reads::begin_read(&node, &principal, "agents").await?;
    let mut manifests = node.machine.read(|state| state.manifests());
    manifests.retain(|manifest| access.sees_agent(manifest.name));
    if !query.changes {
        for remedies in manifests.iter_mut().flat_map(|one| one.causes.values_mut()) {
            remedies.retain(|kind| *kind != RemediationKind::Change);
        }
    }
    Ok(Json(manifests))
}

#[derive(Deserialize, JsonSchema)]
struct EntriesQuery {
    /// Maximum number of ended entries to return; at most 10,000.
    #[serde(default)]
    settled_max: usize,
}

async fn list_entries(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Query(query): Query<EntriesQuery>,
) -> Result<Json<Vec<LedgerEntry>>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("entries"))?;
    let access = reads::begin_read(&node, &principal, "entries").await?;
    Ok(Json(node.machine.read(|state| {
        let mut entries = state.entries_for(query.settled_max.min(SETTLED_ENTRIES_MAX), &access);
        if principal == Principal::Dashboard {
            state.add_choices(&mut entries);
        }
        entries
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

async fn watch_ledger(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Query(query): Query<WatchQuery>,
) -> Result<Json<WatchPage>, Problem> {
    let _slot = node
        .watches
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("watch"))?;
    let wait = Duration::from_millis(query.wait_ms.min(WATCH_WAIT_MAX_MS));
    reads::wait_for_changes(&node, &principal, query.revision, wait)
        .await
        .map(Json)
}

async fn get_permit(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Path(entry): Path<String>,
) -> Result<Json<Permit>, Problem> {
    let Principal::Actuator(cluster) = &principal else {
        return Err(Problem::forbidden(
            "permit",
            "only the actuator of its cluster may read a permit",
        ));
    };
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("permit"))?;
    reads::begin_read(&node, &principal, "permit").await?;
    let entry = EntryId(entry);
    let found = node
        .machine
        .read(|state| picket_state_machine::sign_permit_for(state, &entry, &node.signing_key));
    match found {
        Some(permit) if permit.body.cluster == *cluster => Ok(Json(permit)),
        Some(_) => Err(Problem::forbidden(
            "permit",
            "only the actuator of its cluster may read a permit",
        )),
        None => Err(Problem::not_found(&format!("a permit of {entry}"))),
    }
}

/// Liveness check of this process. It says nothing about the Raft group.
async fn get_health() -> &'static str {
    "ok"
}
