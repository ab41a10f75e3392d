//! The routes, and the checks and headers that all of them share.

use crate::failure::Failure;
use crate::service::SignInService;
use crate::visit::Visit;
use crate::{admin_routes, api, html, page_routes};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::HeaderValue;
use axum::http::header::{self, CONTENT_TYPE};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use picket_core::ids::Principal;
use std::sync::Arc;

/// It has no `form-action`, because browsers would apply that to every redirect of the provider.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                                       img-src 'self'; font-src 'self'; base-uri 'none'; frame-ancestors 'none'";

pub(crate) type Shared = State<Arc<SignInService>>;

/// Builds the router for [`crate::listen::serve`].
pub fn router(service: Arc<SignInService>) -> Router {
    let script = || async { ([(CONTENT_TYPE, "text/javascript")], html::SCRIPT) };
    Router::new()
        .route(
            api::SIGN_IN,
            get(page_routes::show_sign_in).post(page_routes::sign_in),
        )
        .route(api::SIGN_OUT, post(page_routes::sign_out))
        .route(api::CALLBACK, get(page_routes::return_from_provider))
        .route(
            api::CONFIRM,
            get(page_routes::show_confirmation).post(page_routes::confirm),
        )
        .route(
            api::SET_PASSWORD,
            get(page_routes::show_set_password).post(page_routes::set_password),
        )
        .route(
            api::CHANGE_PASSWORD,
            get(page_routes::show_change_password).post(page_routes::change_password),
        )
        .route(html::SCRIPT_PATH, get(script))
        .route(api::SESSION, get(admin_routes::session))
        .route(api::OTHER_ADMIN, get(admin_routes::check_other_admin))
        .route(
            api::USERS,
            get(admin_routes::list_users)
                .post(admin_routes::add_user)
                .delete(admin_routes::remove_user),
        )
        .route(
            api::TOKENS,
            get(admin_routes::list_tokens)
                .post(admin_routes::create_token)
                .delete(admin_routes::revoke_token),
        )
        .route(
            api::READ_ONLY_TOKENS,
            get(admin_routes::list_read_only_tokens)
                .post(admin_routes::create_read_only_token)
                .delete(admin_routes::revoke_read_only_token),
        )
        .route(
            api::SUGGESTING_TOKENS,
            axum::routing::post(admin_routes::create_suggesting_token),
        )
        .layer(DefaultBodyLimit::max(api::BODY_BYTES_MAX))
        .layer(from_fn_with_state(service.clone(), guard))
        .with_state(service)
}

async fn guard(State(service): Shared, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let Some(peer) = head.extensions.get::<Principal>().cloned() else {
        return Failure::forbidden("The peer has no certificate.").into_response();
    };
    let public_url = service.settings.public_url.as_str();
    let visit = Visit::new(&head, peer, public_url);
    let mut response = match visit.check(public_url) {
        Ok(()) => {
            let (method, is_api) = (
                head.method.clone(),
                head.uri.path().starts_with("/auth/api/"),
            );
            head.extensions.insert(visit.clone());
            let response = next.run(Request::from_parts(head, body)).await;
            if is_api && response.status() == axum::http::StatusCode::FORBIDDEN {
                admin_routes::record_refusal(&service, &visit, &method).await;
            }
            response
        }
        Err(failure) if head.uri.path() == api::SESSION => {
            Failure::signed_out(failure.why).into_response()
        }
        Err(failure) => page_routes::show_failure(&visit, failure, html::failed),
    };
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With `no-referrer`, browsers would send forms without their origin.
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}
