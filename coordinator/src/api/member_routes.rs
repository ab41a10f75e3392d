//! Routes to list the group's members and to change them.

use super::error::Problem;
use super::json::Json;
use super::openapi::{DocumentedRoute, OperationDoc};
use super::peer_calls::PeerCalls as _;
use super::{Caller, Node, READ_TIMEOUT, reads};
use crate::membership;
use axum::extract::State;
use axum::routing::{get, post};
use bytes::Bytes;
use picket_core::membership::{MemberRequest, MembersView};
use std::sync::Arc;

const CALL_NAME: &str = "members";

pub(super) fn documented_routes() -> Vec<DocumentedRoute> {
    let path = "/v1/members";
    vec![
        DocumentedRoute {
            path,
            handler: get(list_members),
            operation: OperationDoc::get::<MembersView>(
                "Lists the coordinator's nodes, as the leader sees them.",
            )
            .with_error_statuses(&[401, 403, 429]),
        },
        DocumentedRoute {
            path,
            handler: post(change_members),
            operation: OperationDoc::post::<MemberRequest, MembersView>(
                "Changes the group's members. Requires an admin.",
            )
            .with_error_statuses(&[400, 403, 422, 429, 503, 504]),
        },
    ]
}

/// Returns the leader's view, because only the leader tracks replication progress. Without a
/// leader, returns this node's own view.
async fn list_members(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<MembersView>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls(CALL_NAME))?;
    // This read must work without a quorum, so the node's own state decides about the role.
    reads::require_role(&node, &principal, CALL_NAME)?;
    let seen_by_leader = match node.leader().await.filter(|leader| *leader != node.id) {
        Some(leader) => node.peers.members(leader, READ_TIMEOUT).await.ok(),
        None => None,
    };
    Ok(Json(
        seen_by_leader.unwrap_or_else(|| membership::members_view(&node)),
    ))
}

async fn change_members(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    body: Bytes,
) -> Result<Json<MembersView>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls(CALL_NAME))?;
    let request: MemberRequest = serde_json::from_slice(&body)
        .map_err(|e| Problem::bad_request(CALL_NAME, e.to_string()))?;
    membership::change_members(&node, principal, request)
        .await
        .map(Json)
}
