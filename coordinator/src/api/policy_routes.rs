//! HTTP routes for reading the policy.

use super::error::Problem;
use super::json::Json;
use super::openapi::{DocumentedRoute, OperationDoc};
use super::{Caller, Node, reads};
use axum::extract::State;
use axum::routing::get;
use picket_core::access::{Access, CallerKind};
use picket_core::ids::{Principal, ServiceId};
use picket_core::policy::{Policy, PolicyVersion, PolicyView};
use std::sync::Arc;

pub(super) fn documented_routes() -> Vec<DocumentedRoute> {
    let route = |path, handler, operation: OperationDoc| DocumentedRoute {
        path,
        handler,
        operation: operation.with_error_statuses(&[400, 401, 403, 429, 503]),
    };
    vec![
        route(
            "/v1/policy",
            get(get_policy),
            OperationDoc::get::<Policy>(
                "Returns the current policy: action limits, approval requirements and limits on \
                 autonomy phases. The read is linearizable.",
            ),
        ),
        route(
            "/v1/policy/versions",
            get(list_policy_versions),
            OperationDoc::get::<Vec<PolicyVersion>>(
                "Returns the last versions of the policy, oldest first, each with its author and \
                 comment. The read is linearizable.",
            ),
        ),
        route(
            "/v1/policy/view",
            get(get_view),
            OperationDoc::get::<PolicyView>(
                "Returns the policy and the teams' freezes and caps, as far as they concern the \
                 caller. The read is linearizable.",
            ),
        ),
        route(
            "/v1/workloads",
            get(list_workloads),
            OperationDoc::get::<Vec<ServiceId>>(
                "Lists the known workloads that the caller may see. The read is linearizable.",
            ),
        ),
    ]
}

async fn get_policy(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<Policy>, Problem> {
    let policy = read(&node, &principal, Access::sees_policy, |state, _| {
        state.policy()
    });
    policy.await.map(Json)
}

async fn list_policy_versions(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<Vec<PolicyVersion>>, Problem> {
    let all = read(&node, &principal, Access::sees_policy, |state, _| {
        state.policy_versions()
    });
    all.await.map(Json)
}

/// The processes of a cluster have no use for the policy.
fn sees_part(access: &Access) -> bool {
    access.sees_policy() || (access.kind != CallerKind::Component && access.role().is_some())
}

async fn get_view(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<PolicyView>, Problem> {
    let view = picket_state_machine::State::policy_view;
    read(&node, &principal, sees_part, view).await.map(Json)
}

async fn list_workloads(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Json<Vec<ServiceId>>, Problem> {
    let list = picket_state_machine::State::workloads_for;
    read(&node, &principal, sees_part, list).await.map(Json)
}

async fn read<T>(
    node: &Arc<Node>,
    principal: &Principal,
    is_allowed: fn(&Access) -> bool,
    answer: fn(&picket_state_machine::State, &Access) -> T,
) -> Result<T, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("policy"))?;
    let access = reads::begin_read(node, principal, "policy").await?;
    if !is_allowed(&access) {
        let why = format!(
            "{principal} needs a role for all clusters and namespaces, because the policy can name \
             any workload"
        );
        return Err(Problem::forbidden("policy", why));
    }
    Ok(node.machine.read(|state| answer(state, &access)))
}
