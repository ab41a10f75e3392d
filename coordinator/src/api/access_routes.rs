//! Routes that show and attest who may do what, and show what users have done.

use super::error::Problem;
use super::json::Json;
use super::openapi::{DocumentedRoute, OperationDoc};
use super::{Caller, Node, reads};
use crate::acceptance::{self, SignedAcceptance};
use axum::extract::rejection::JsonRejection;
use axum::extract::{Query, State};
use axum::routing::{get, post};
use picket_core::access::{Access, Activity, CallerKind, Permission, RolesView, Target};
use picket_core::finding_record::FindingAcceptance;
use picket_core::ids::Principal;
use picket_core::time::Timestamp;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;

pub(super) fn documented_routes() -> Vec<DocumentedRoute> {
    vec![
        DocumentedRoute {
            path: "/v1/access",
            handler: get(get_own_access),
            operation: OperationDoc::get::<Access>(
                "Returns the caller's own roles. The read is linearizable.",
            )
            .with_error_statuses(&[401, 403, 429, 503]),
        },
        DocumentedRoute {
            path: "/v1/roles",
            handler: get(get_roles),
            operation: OperationDoc::get::<RolesView>(
                "Returns the bindings, the requests that wait for a second admin, and the use of \
                 certificates. Requires an admin. The read is linearizable.",
            )
            .with_error_statuses(&[401, 403, 429, 503]),
        },
        DocumentedRoute {
            path: "/v1/activity",
            handler: get(list_activity),
            operation: OperationDoc::get::<Vec<Activity>>(
                "Lists the latest commands of users, oldest first. The read is linearizable.",
            )
            .with_query_parameters::<ActivityQuery>()
            .with_error_statuses(&[400, 401, 403, 429, 503]),
        },
        DocumentedRoute {
            path: "/v1/acceptances",
            handler: post(sign_acceptance),
            operation: OperationDoc::post::<AcceptanceRequest, SignedAcceptance>(
                "Signs the caller's acceptance of a finding, and stores nothing. Requires an \
                 operator for the target.",
            )
            .with_error_statuses(&[400, 401, 403, 429, 503]),
        },
    ]
}

/// Returns true for the processes that work for users. Agents and clusters learn nothing about them.
pub(super) const fn serves_users(who: &Principal) -> bool {
    matches!(
        who,
        Principal::Dashboard | Principal::SignIn | Principal::Notifier | Principal::Recorder
    )
}

async fn get_own_access(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<Access>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("access"))?;
    reads::wait_for_read_index(&node, "access").await?;
    Ok(Json(node.machine.read(|state| state.access_of(&principal))))
}

async fn get_roles(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<RolesView>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("roles"))?;
    let access = reads::begin_read(&node, &principal, "roles").await?;
    if !serves_users(&principal) && !access.may(Permission::Administer, &Target::mesh()) {
        let why = format!("{principal} needs the role admin for {}", Target::mesh());
        return Err(Problem::forbidden("roles", why));
    }
    Ok(Json(node.machine.read(|state| state.roles())))
}

#[derive(Deserialize, JsonSchema)]
struct ActivityQuery {
    /// Return the commands with a higher number than this.
    #[serde(default)]
    after: u64,
}

async fn list_activity(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Query(query): Query<ActivityQuery>,
) -> Result<Json<Vec<Activity>>, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("activity"))?;
    let access = reads::begin_read(&node, &principal, "activity").await?;
    if access.kind == CallerKind::Component && !serves_users(&principal) {
        let why = format!("{principal} may not read what users have done");
        return Err(Problem::forbidden("activity", why));
    }
    let activity = node
        .machine
        .read(|state| state.activity(query.after, &access));
    Ok(Json(activity))
}

#[derive(Deserialize, JsonSchema)]
struct AcceptanceRequest {
    /// The id of the finding.
    finding: String,
    /// The finding's cluster, namespace and agent.
    target: Target,
    until: Timestamp,
    why: String,
}

async fn sign_acceptance(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    body: Result<axum::Json<AcceptanceRequest>, JsonRejection>,
) -> Result<Json<SignedAcceptance>, Problem> {
    const WHAT: &str = "accepting a finding";
    let axum::Json(request) =
        body.map_err(|error| Problem::bad_request(WHAT, error.body_text()))?;
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls(WHAT))?;
    let access = reads::begin_read(&node, &principal, WHAT).await?;
    if !access.may(Permission::Acknowledge, &request.target) {
        let why = format!("{principal} needs the role operator for {}", request.target);
        return Err(Problem::forbidden(WHAT, why));
    }
    let Some(identity) = &node.identity else {
        return Err(Problem::unavailable(WHAT, "this node signs nothing"));
    };
    let accepted = FindingAcceptance {
        until: request.until,
        by: access.who,
        why: request.why,
        at: (node.clock)(),
    };
    acceptance::sign(identity, &request.finding, &request.target, accepted)
        .map(Json)
        .map_err(|error| Problem::internal(WHAT, error.to_string()))
}
