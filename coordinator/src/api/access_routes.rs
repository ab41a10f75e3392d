//! Routes that show who may do what, and what users have done.

use super::error::Problem;
use super::openapi::{DocumentedRoute, OperationDoc};
use super::{Caller, Node, reads};
use axum::Json;
use axum::extract::{Query, State};
use axum::routing::get;
use picket_core::access::{Access, Activity, CallerKind, Permission, RolesView, Target};
use picket_core::ids::Principal;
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
    ]
}

/// Returns true for the processes that work for users. Agents and clusters learn nothing about them.
const fn serves_users(who: &Principal) -> bool {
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
