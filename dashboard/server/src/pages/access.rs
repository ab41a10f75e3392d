//! Bindings, and the requests that wait for a second admin.

use super::overview::allowed;
use super::policy_form::describe_differences;
use crate::caller::{Caller, to_api_role};
use crate::commands::submit;
use crate::failure::{Failure, Reply};
use crate::view::View;
use crate::wire::{Change, CommandRequest, CommandResult};
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request};
use axum::http::{HeaderMap, StatusCode, Uri};
use picket_core::access::{
    AccessChange, AccessScope, Binding, Permission, Role, SecondAdmin, Subject, Target,
    is_same_person,
};
use picket_core::action::Digest;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, ClusterName};
use picket_dashboard_api::access as api;
use picket_dashboard_api::approvals::AdminRequest;
use picket_sign_in::api::{BODY_BYTES_MAX, OTHER_ADMIN};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The coordinator keeps only the end of a request, which is this long after its beginning.
const REQUEST_LIFETIME_MS: i64 = 24 * 3_600_000;

pub fn admin_requests(view: &View) -> Vec<AdminRequest> {
    let may = |permission| view.access.may(permission, &Target::mesh());
    let Some(roles) = view
        .polled
        .roles
        .as_ref()
        .filter(|_| may(Permission::Administer))
    else {
        return Vec::new();
    };
    let show = |request: &picket_core::access::AdminRequest| {
        let is_own = is_same_person(&request.by, &view.access.who);
        AdminRequest {
            id: request.id.clone(),
            digest: request.digest.to_string(),
            by: request.by.clone(),
            at_ms: request.expires_at.0 - REQUEST_LIFETIME_MS,
            expires_at_ms: Some(request.expires_at.0),
            sentence: request.summary(),
            diff: match (&request.command, &view.polled.policy) {
                (
                    Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy },
                    Some(in_force),
                ) => describe_differences(&in_force.policy, policy, None),
                (Command::EndRestriction { id }, Some(in_force)) => {
                    let ended = in_force.restrictions.iter().filter(|one| one.id == *id);
                    Vec::from_iter(ended.map(|one| Change {
                        field: "freeze or cap".to_owned(),
                        before: one.to_string(),
                        after: String::new(),
                    }))
                }
                (Command::ControlPlaybook { playbook, .. }, Some(in_force)) => {
                    let named = in_force
                        .policy
                        .playbooks()
                        .iter()
                        .filter(|one| one.name == *playbook);
                    Vec::from_iter(named.map(|one| Change {
                        field: "unattended".to_owned(),
                        before: String::new(),
                        after: one.to_string(),
                    }))
                }
                _ => Vec::new(),
            },
            can: allowed([
                ("approve", !is_own && may(Permission::Promote)),
                ("deny", true),
            ]),
        }
    };
    roles.requests.iter().map(show).collect()
}

async fn change_access(
    caller: &Caller,
    verb: &'static str,
    request_id: &str,
    change: AccessChange,
) -> Reply<CommandResult> {
    caller.require(Permission::Administer, &Target::mesh())?;
    submit(caller, verb, request_id, change.into()).await
}

pub async fn approve_request(
    caller: Caller,
    Path(request): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    caller.require(Permission::Promote, &Target::mesh())?;
    let digest = Digest(act.digest);
    let change = AccessChange::ConfirmRequest { request, digest };
    change_access(&caller, "approve-request", &act.request_id, change).await
}

pub async fn deny_request(
    caller: Caller,
    Path(request): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let change = AccessChange::RejectRequest { request };
    change_access(&caller, "deny-request", &act.request_id, change).await
}

/// A role may come before its namespace, so a name that matches nothing is no error.
fn warn_of_unknown_names(view: &View, binding: &Binding) -> Vec<String> {
    if !view.inventory.is_loaded {
        return Vec::new();
    }
    let clauses = binding.scope.unmatched(view.inventory.workloads.keys());
    let sentence = |clause| format!("For {}, {clause}.", binding.subject);
    clauses.into_iter().map(sentence).collect()
}

pub async fn show(caller: Caller) -> Reply<api::AccessPage> {
    caller.require(Permission::Administer, &Target::mesh())?;
    let roles = caller.server.mesh.roles().await?;
    let (view, all) = (caller.view(), roles.bindings.all.iter());
    let warnings = Vec::from_iter(all.flat_map(|one| warn_of_unknown_names(&view, one)));
    let bindings = roles.bindings.all.into_iter().map(|binding| api::Binding {
        subject: binding.subject.to_string(),
        role: to_api_role(binding.role),
        clusters: binding
            .scope
            .clusters
            .into_iter()
            .map(|name| name.0)
            .collect(),
        namespaces: binding.scope.namespaces.into_iter().collect(),
        agents: binding
            .scope
            .agents
            .iter()
            .map(ToString::to_string)
            .collect(),
    });
    let used = roles
        .certificates
        .into_iter()
        .map(|(name, used)| api::CertificateUse {
            name,
            commands: used.commands,
            last_at_ms: used.last_at.0,
        });
    let mut certificates: Vec<_> = used.collect();
    certificates.sort_by_key(|used| Reverse(used.last_at_ms));
    let SecondAdmin {
        loosen_policy,
        grant_role,
        raise_phase,
    } = roles.second_admin;
    Ok(Json(api::AccessPage {
        bindings: bindings.collect(),
        warnings,
        second_admin: api::SecondAdmin {
            loosen_policy,
            grant_role,
            raise_phase,
        },
        certificates,
    }))
}

fn to_binding(binding: api::Binding) -> Result<Binding, Failure> {
    let agents = binding.agents.iter().map(|name| name.parse::<AgentKind>());
    let agents: Result<BTreeSet<_>, _> = agents.collect();
    let role = Role::ALL
        .into_iter()
        .find(|role| to_api_role(*role) == binding.role);
    Ok(Binding {
        subject: binding
            .subject
            .parse::<Subject>()
            .map_err(Failure::bad_request)?,
        role: role.unwrap_or(Role::Viewer),
        scope: AccessScope {
            clusters: binding.clusters.into_iter().map(ClusterName).collect(),
            namespaces: binding.namespaces.into_iter().collect(),
            agents: agents.map_err(|error| Failure::bad_request(error.to_string()))?,
        },
    })
}

pub async fn bind(caller: Caller, Json(act): Json<api::BindingRequest>) -> Reply<CommandResult> {
    let binding = to_binding(act.binding)?;
    let warnings = warn_of_unknown_names(&caller.view(), &binding).join(" ");
    let change = AccessChange::GrantRole { binding };
    let Json(mut result) = change_access(&caller, "bind", &act.request_id, change).await?;
    if !warnings.is_empty() {
        let outcome = match result.message.as_str() {
            "" => "The role is given.",
            message => message,
        };
        result.message = format!("{outcome} {warnings}");
    }
    Ok(Json(result))
}

pub async fn unbind(caller: Caller, Json(act): Json<api::BindingRequest>) -> Reply<CommandResult> {
    let binding = to_binding(act.binding)?;
    change_access(
        &caller,
        "unbind",
        &act.request_id,
        AccessChange::RevokeRole { binding },
    )
    .await
}

const fn to_second_admin(required: api::SecondAdmin) -> SecondAdmin {
    SecondAdmin {
        loosen_policy: required.loosen_policy,
        grant_role: required.grant_role,
        raise_phase: required.raise_phase,
    }
}

/// Only the sign-in process knows who is in a group, and who can sign in.
async fn check_other_admin(caller: &Caller, headers: HeaderMap) -> Result<(), Failure> {
    let Some(sign_in) = &caller.server.sign_in else {
        return Ok(());
    };
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = Uri::from_static(OTHER_ADMIN);
    *request.headers_mut() = headers;
    let (head, body) = sign_in.forward(request).await.into_parts();
    if head.status.is_success() {
        return Ok(());
    }
    let why = axum::body::to_bytes(body, BODY_BYTES_MAX).await;
    let why = why.unwrap_or_default();
    Err(Failure::new(
        head.status,
        String::from_utf8_lossy(&why).trim(),
    ))
}

pub async fn set_second_admin(
    caller: Caller,
    headers: HeaderMap,
    Json(act): Json<api::SecondAdminRequest>,
) -> Reply<CommandResult> {
    caller.require(Permission::Administer, &Target::mesh())?;
    let required = to_second_admin(act.required);
    let in_force = caller.server.mesh.roles().await?.second_admin;
    let seen = act.seen.map_or(in_force, to_second_admin);
    if in_force != seen && in_force != required {
        let message = "Another admin has changed these settings since you saw them. Look again.";
        return Err(Failure::new(StatusCode::CONFLICT, message));
    }
    if required.is_relaxed_by(in_force) {
        check_other_admin(&caller, headers).await?;
    }
    change_access(
        &caller,
        "second-admin",
        &act.request_id,
        AccessChange::SetSecondAdmin { required },
    )
    .await
}
