//! Finds out who sends a request, and refuses it unless the table of routes allows their role.

use crate::ServerState;
use crate::failure::Failure;
use crate::mesh::with_timeout;
use crate::view::View;
use axum::extract::{FromRequestParts, MatchedPath, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use picket_core::access::{Access, Bindings, Permission, Role, Target, User, UserKind, UserNote};
use picket_core::ids::{AgentKind, ClusterName, Principal, ServiceId};
use picket_core::secret::Secret;
use picket_dashboard_api::routes::{self, ROUTES};
use picket_sign_in::client::SessionError;
use picket_store::{StoreClient, StoreRequest, StoreResponse};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// The time for a whole request, including the upload of its body. A stream only begins within it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const NOTE_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// The sender of a request, with what their roles allow.
#[derive(Clone)]
pub struct Caller {
    pub server: Arc<ServerState>,
    pub access: Access,
    principal: Principal,
    /// The user's token for the coordinator; `None` without sign-in.
    pub token: Option<Secret>,
    is_read_only: bool,
    /// True for the token of a model, and in the simulated demo.
    pub may_suggest: bool,
    /// Set once the request has become a command, which the coordinator records itself.
    pub has_submitted: Arc<AtomicBool>,
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        let caller = parts.extensions.remove::<Self>();
        caller.ok_or_else(|| Failure::not_found("route"))
    }
}

pub const fn to_api_role(role: Role) -> routes::Role {
    match role {
        Role::Viewer => routes::Role::Viewer,
        Role::Approver => routes::Role::Approver,
        Role::Operator => routes::Role::Operator,
        Role::Admin => routes::Role::Admin,
    }
}

/// Runs before every route of the API.
pub async fn authorize(
    State(server): State<Arc<ServerState>>,
    request: Request,
    next: Next,
) -> Response {
    match tokio::time::timeout(REQUEST_TIMEOUT, serve(server, request, next)).await {
        Ok(answer) => answer.into_response(),
        Err(_) => {
            let message = "The request took too long. It is safe to try again.";
            Failure::new(StatusCode::GATEWAY_TIMEOUT, message).into_response()
        }
    }
}

async fn serve(
    server: Arc<ServerState>,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let path = parts
        .extensions
        .get::<MatchedPath>()
        .map(MatchedPath::as_str);
    let route = ROUTES.iter().find(|route| Some(route.path) == path);
    let route = route.ok_or_else(|| Failure::not_found("route"))?;
    let caller = Caller::identify(server.clone(), &parts.headers).await?;
    let kind = route
        .path
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .replace('-', "_");
    let note = UserNote {
        is_refused: true,
        ..UserNote::new(
            &caller.access.who,
            &kind,
            parts.uri.path(),
            Target::mesh(),
            "",
        )
    };
    // Everyone whom the provider knows can sign in, and must not displace the records of others.
    let is_recorded = route.is_write && caller.access.role().is_some();
    let has_submitted = caller.has_submitted.clone();
    let response = serve_if_allowed(caller, route, Request::from_parts(parts, body), next)
        .await
        .into_response();
    let is_refused = matches!(
        response.status(),
        StatusCode::FORBIDDEN | StatusCode::NOT_FOUND
    );
    if is_recorded && is_refused && !has_submitted.load(Ordering::Relaxed) {
        record(&server, note).await;
    }
    Ok(response)
}

/// Adds a note to the audit. The change has happened either way, so a failure is only logged.
pub async fn record(server: &ServerState, note: UserNote) {
    let sent = server.mesh.note(note.clone());
    if let Err(error) = crate::mesh::with_timeout("the coordinator", NOTE_TIMEOUT, sent).await {
        tracing::warn!(%error, ?note, "the audit lacks this record");
    }
}

async fn serve_if_allowed(
    caller: Caller,
    route: &routes::Route,
    mut request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let needed = route.role;
    if caller.is_read_only && route.is_write {
        return Err(Failure::forbidden("This token is read-only.".to_owned()));
    }
    if caller.access.role().map(to_api_role) < Some(needed) {
        let role = format!("{needed:?}").to_lowercase();
        return Err(Failure::forbidden(format!(
            "This needs the role {role}. Ask an admin for it."
        )));
    }
    request.extensions_mut().insert(caller);
    let response = next.run(request).await;
    // The extractors of axum reject a request in plain text.
    let status = response.status();
    let kind = response.headers().get(CONTENT_TYPE);
    if !status.is_client_error() || kind.is_some_and(|kind| kind == "application/json") {
        return Ok(response);
    }
    let text = axum::body::to_bytes(response.into_body(), ERROR_BYTES_MAX).await;
    Err(Failure::new(
        status,
        String::from_utf8_lossy(&text.unwrap_or_default()),
    ))
}

impl Caller {
    /// Checks the session or the token of the link, and looks up the roles.
    pub async fn identify(server: Arc<ServerState>, headers: &HeaderMap) -> Result<Self, Failure> {
        let (principal, token, is_read_only, may_suggest) = match &server.sign_in {
            None => {
                if let Some(link) = &server.link {
                    link.check(headers)?;
                }
                (server.person.clone(), None, false, server.is_simulated)
            }
            Some(sign_in) => {
                let session = sign_in
                    .session(headers)
                    .await
                    .map_err(|error| match error {
                        SessionError::SignedOut(why) => Failure::new(StatusCode::UNAUTHORIZED, why),
                        SessionError::Unavailable(_) => Failure::unavailable(error.to_string()),
                    })?;
                let kind = if session.is_service {
                    UserKind::Service
                } else {
                    UserKind::Person
                };
                let user = User {
                    groups: session.groups.into_iter().collect(),
                    ..User::new(kind, &session.name)
                };
                (
                    user.into(),
                    Some(Secret::new(session.token)),
                    session.is_read_only,
                    session.may_suggest,
                )
            }
        };
        server.audience.arrive(&server.refresh).await;
        let mut access = known_access(&server, &principal);
        if token.is_some() && access.role().is_none() {
            // The role may have been granted since the last poll.
            let roles = with_timeout("the coordinator", READ_TIMEOUT, server.mesh.roles()).await?;
            access = roles.bindings.access_of(&principal);
            if access.role().is_none() {
                let message = "You have no role. Ask an admin for one, then sign in again.";
                return Err(Failure::new(StatusCode::UNAUTHORIZED, message));
            }
        }
        Ok(Self {
            server,
            access,
            principal,
            token,
            is_read_only,
            may_suggest,
            has_submitted: Arc::default(),
        })
    }

    /// Returns true if the caller's roles are no longer those in `access`.
    pub fn have_roles_changed(&self) -> bool {
        known_access(&self.server, &self.principal) != self.access
    }

    /// Returns the present state of the mesh as the caller may see it.
    pub fn view(&self) -> View {
        let server = &self.server;
        let (polled, inventory) = (
            server.polled.borrow().clone(),
            server.inventory.borrow().clone(),
        );
        let undelivered = server.receivers.obstacle(&polled.parts);
        let (access, now) = (self.access.clone(), (server.clock)());
        let mut view = View::new(access, server.sharing, polled, inventory, now);
        view.undelivered = undelivered;
        view
    }

    pub fn require(&self, permission: Permission, target: &Target) -> Result<(), Failure> {
        if self.access.may(permission, target) {
            return Ok(());
        }
        Err(Failure::forbidden(
            if self.access.kind.can_have(permission) {
                let role = permission.role();
                format!("This needs the role {role} for {target}. Ask an admin for it.")
            } else {
                "Only a person who has signed in may do this.".to_owned()
            },
        ))
    }

    /// Returns the agent with this name if the caller sees it.
    pub fn agent(&self, name: &str) -> Result<AgentKind, Failure> {
        let agent = name
            .parse()
            .ok()
            .filter(|agent| self.access.sees_agent(*agent));
        agent.ok_or_else(|| Failure::not_found("agent"))
    }

    /// Returns the cluster with this name if the caller sees it.
    pub fn cluster(&self, name: &str) -> Result<ClusterName, Failure> {
        let cluster = Some(ClusterName::from(name)).filter(|name| self.access.sees_cluster(name));
        cluster.ok_or_else(|| Failure::not_found("cluster"))
    }

    /// Returns the service with this id if the caller sees it.
    pub fn service(&self, id: &str) -> Result<ServiceId, Failure> {
        let service = ServiceId::try_from(id.to_owned()).map_err(Failure::bad_request)?;
        let is_seen = self.access.sees(&Target::service(&service));
        is_seen
            .then_some(service)
            .ok_or_else(|| Failure::not_found("service"))
    }

    /// Waits for a turn at long work, such as an export or a preview, so that STOP stays quick.
    pub async fn take_turn(&self) -> Result<OwnedSemaphorePermit, Failure> {
        let turn = self.server.long_work.clone().acquire_owned();
        let turn = tokio::time::timeout(READ_TIMEOUT, turn).await;
        turn.ok().and_then(Result::ok).ok_or_else(|| {
            Failure::unavailable("The dashboard is busy with exports and previews. Try again.")
        })
    }
}

impl StoreClient for Caller {
    type Error = Failure;

    async fn ask(&self, request: StoreRequest) -> Result<StoreResponse, Failure> {
        let call = self.server.mesh.ask_store(request);
        match with_timeout("the store", READ_TIMEOUT, call).await {
            Ok(StoreResponse::Failed { why }) => Err(why),
            answer => answer.map_err(|error| error.to_string()),
        }
        .map_err(|why| Failure::unavailable(format!("History is missing: {why}.")))
    }

    fn unexpected_response() -> Failure {
        Failure::unavailable(
            "The store gave an unexpected answer. Check that it runs this release.",
        )
    }
}

/// Before the coordinator's first answer, a user has no role and a certificate is an admin.
fn known_access(server: &ServerState, principal: &Principal) -> Access {
    let polled = server.polled.borrow().clone();
    match &polled.roles {
        Some(roles) => roles.bindings.access_of(principal),
        None => Bindings::default().access_of(principal),
    }
}
