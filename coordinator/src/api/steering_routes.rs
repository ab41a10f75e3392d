//! HTTP routes for the notes on incidents, and for trying a request before sending it.

use super::access_routes::serves_users;
use super::error::Problem;
use super::json::Json;
use super::openapi::{DocumentedRoute, OperationDoc};
use super::{Caller, Node, reads};
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::routing::{get, post};
use picket_core::access::CallerKind;
use picket_core::ids::Principal;
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::steering::Notes;
use picket_core::suggested::SuggestionRequest;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;

pub(super) fn documented_routes() -> Vec<DocumentedRoute> {
    vec![
        DocumentedRoute {
            path: "/v1/notes",
            handler: get(list_notes),
            operation: OperationDoc::get::<Notes>(
                "Lists the notes on incidents that the caller may see. The read is linearizable.",
            )
            .with_error_statuses(&[401, 403, 429, 503]),
        },
        DocumentedRoute {
            path: "/v1/request-check",
            handler: get(check_request),
            operation: OperationDoc::get::<RequestCheck>(
                "Returns what would become of the caller's request for an action, and changes \
                 nothing. The read is linearizable.",
            )
            .with_query_parameters::<CheckQuery>()
            .with_error_statuses(&[400, 401, 403, 429, 503]),
        },
        DocumentedRoute {
            path: "/v1/request-check",
            handler: post(check_long_request),
            operation: OperationDoc::post::<ActionRequest, RequestCheck>(
                "The same for a request that is too long for a query, such as a restore.",
            )
            .with_error_statuses(&[400, 401, 403, 413, 429, 503]),
        },
    ]
}

async fn list_notes(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<Notes>, Problem> {
    const WHAT: &str = "notes";
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls(WHAT))?;
    let access = reads::begin_read(&node, &principal, WHAT).await?;
    if access.kind == CallerKind::Component && !serves_users(&principal) {
        return Err(Problem::forbidden(
            WHAT,
            format!("{principal} may not read notes"),
        ));
    }
    Ok(Json(node.machine.read(|state| state.notes_for(&access))))
}

#[derive(Deserialize, JsonSchema)]
struct CheckQuery {
    /// The `request` of the command `request_action`, as JSON.
    #[serde(default)]
    request: String,
    /// True to check it as the `request` of the command `suggest`.
    #[serde(default)]
    suggested: bool,
}

async fn check_request(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Query(query): Query<CheckQuery>,
) -> Result<Json<RequestCheck>, Problem> {
    check(&node, &principal, query.request.as_bytes(), query.suggested).await
}

async fn check_long_request(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    body: Bytes,
) -> Result<Json<RequestCheck>, Problem> {
    check(&node, &principal, &body, false).await
}

async fn check(
    node: &Node,
    principal: &Principal,
    request: &[u8],
    is_suggested: bool,
) -> Result<Json<RequestCheck>, Problem> {
    const WHAT: &str = "checking a request";
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls(WHAT))?;
    reads::begin_read(node, principal, WHAT).await?;
    let request: ActionRequest = serde_json::from_slice(request)
        .map_err(|error| Problem::bad_request(WHAT, format!("`request`: {error}")))?;
    let ruled = node.rules.evaluate_request(&node.machine, &request);
    let check = node.machine.read(|state| {
        if is_suggested {
            let suggestion = SuggestionRequest::unreviewed(request.clone());
            state.check_suggestion(principal, &suggestion, Some(&ruled))
        } else {
            state.check_request(principal, &request, Some(&ruled))
        }
    });
    Ok(Json(check))
}
