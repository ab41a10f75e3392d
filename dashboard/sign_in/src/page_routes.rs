//! The routes that a browser visits. Each proof of identity serves exactly one [`Purpose`].

use crate::accounts::{Identity, Source};
use crate::failure::Failure;
use crate::html::{self, Methods};
use crate::provider::Provider;
use crate::purpose::{ATTEMPT_LIFETIME_MS, Approval, Attempt, Purpose};
use crate::routes::Shared;
use crate::service::{SignInService, count_sign_in};
use crate::visit::{ATTEMPT_COOKIE, Fields, SESSION_COOKIE, Visit};
use crate::{api, secret};
use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::SET_COOKIE;
use axum::response::{AppendHeaders, IntoResponse as _, Redirect, Response};

/// Answers a program with text, and a browser with `page`.
pub(crate) fn show_failure(
    visit: &Visit,
    failure: Failure,
    page: impl FnOnce(&Failure) -> Response,
) -> Response {
    if visit.is_from_program() {
        failure.into_response()
    } else {
        page(&failure)
    }
}

fn sign_in_page(service: &SignInService, visit: &Visit, failure: Option<&Failure>) -> Response {
    let has_local_users = service.has_local_users();
    let methods = Methods {
        provider_host: service.provider.as_ref().map(Provider::host),
        has_local_users,
        awaits_first_admin: has_local_users && !service.accounts.read(|all| all.is_set_up),
    };
    match Purpose::of_sign_in(&visit.query) {
        Ok(purpose) => html::sign_in(&visit.path_and_query, &purpose, &methods, failure),
        Err(failure) => html::failed(&failure),
    }
}

pub(crate) async fn show_sign_in(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Response {
    sign_in_page(&service, &visit, None)
}

pub(crate) async fn sign_in(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    form: Bytes,
) -> Response {
    let done = match Purpose::of_sign_in(&visit.query) {
        Ok(purpose) => prove(&service, &visit, purpose, &form).await,
        Err(failure) => Err(failure),
    };
    let page = |failure: &Failure| sign_in_page(&service, &visit, Some(failure));
    done.unwrap_or_else(|failure| show_failure(&visit, failure, page))
}

pub(crate) async fn sign_out(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<Response, Failure> {
    let hash = secret::hash(visit.credential().unwrap_or_default());
    let now = service.now();
    // Strangers must not be able to make the process write to its disk.
    if service
        .accounts
        .read(|all| all.session(&hash, now))
        .is_some()
    {
        service.accounts.change(|accounts| {
            accounts.end_session(&hash);
            Ok(())
        })?;
    }
    let cookie = visit.set_cookie(SESSION_COOKIE, "", 0);
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, cookie)]).into_response())
}

async fn confirmation_page(
    service: &SignInService,
    visit: &Visit,
    failure: Option<&Failure>,
) -> Response {
    let Ok(session) = service.session_of(visit).await else {
        let next = api::encode(&visit.path_and_query);
        return Redirect::to(&format!("{}?next={next}", api::SIGN_IN)).into_response();
    };
    let (user, approval) = (session.identity, Approval::of(&visit.query));
    match service.pending(&user, &approval).await {
        Ok(mut pending) => {
            let warning = visit.model_warning(&approval.confirmed.id);
            let row = warning.map(|verdict| ("Warning", verdict.sentence().to_owned()));
            pending.facts.extend(row);
            // Of two fields with one name, the last counts.
            let action = format!(
                "{}&stop_epoch={}&warning={}",
                visit.path_and_query,
                pending.stop_epoch,
                serde_json::json!(warning).as_str().unwrap_or_default()
            );
            html::confirm(&action, &user, &pending, &approval.next, failure)
        }
        Err(gone) => html::failed(failure.unwrap_or(&gone)),
    }
}

pub(crate) async fn show_confirmation(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Response {
    confirmation_page(&service, &visit, None).await
}

pub(crate) async fn confirm(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    form: Bytes,
) -> Response {
    let purpose = Purpose::Confirm(Approval::of(&visit.query));
    match prove(&service, &visit, purpose, &form).await {
        Ok(response) => response,
        Err(failure) if visit.is_from_program() => failure.into_response(),
        Err(failure) => confirmation_page(&service, &visit, Some(&failure)).await,
    }
}

pub(crate) async fn show_set_password() -> Response {
    html::set_password("", None)
}

pub(crate) async fn set_password(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    form: Bytes,
) -> Response {
    let form = Fields::parse(&form);
    let code = form.get("code").trim();
    let set = async { service.set_password(code, new_password(&form)?).await };
    match set.await {
        Ok(user) => enter_with_new_password(&service, &visit, user).await,
        Err(failure) => show_failure(&visit, failure, |why| html::set_password(code, Some(why))),
    }
}

pub(crate) async fn show_change_password() -> Response {
    html::change_password("", None)
}

pub(crate) async fn change_password(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    form: Bytes,
) -> Response {
    let form = Fields::parse(&form);
    let (name, present) = (form.get("name"), form.get("present"));
    let changed = async {
        let new = new_password(&form)?;
        service.change_password(name, present, new).await
    };
    match changed.await {
        Ok(user) => enter_with_new_password(&service, &visit, user).await,
        Err(failure) => show_failure(&visit, failure, |why| {
            html::change_password(name, Some(why))
        }),
    }
}

fn new_password(form: &Fields) -> Result<&str, Failure> {
    let password = Some(form.get("password")).filter(|first| *first == form.get("repeated"));
    password.ok_or_else(|| Failure::invalid("The two passwords differ."))
}

async fn enter_with_new_password(
    service: &SignInService,
    visit: &Visit,
    user: Identity,
) -> Response {
    let purpose = Purpose::Browser { next: "/".into() };
    let done = fulfil(service, visit, purpose, user).await;
    done.unwrap_or_else(|failure| html::notice("Your password is set", &failure.why))
}

/// Checks the form's password, or sends the browser to the provider.
async fn prove(
    service: &SignInService,
    visit: &Visit,
    purpose: Purpose,
    form: &[u8],
) -> Result<Response, Failure> {
    let form = Fields::parse(form);
    let wanted = form.get("with") == "provider";
    let Some(provider) = service.provider.as_ref().filter(|_| wanted) else {
        let (name, password) = (form.get("name"), form.get("password"));
        let user = service.check_password(name, password).await?;
        return fulfil(service, visit, purpose, user).await;
    };
    let public_url = &service.settings.public_url;
    if visit.origin != *public_url {
        // The provider returns to the public address, which would not get this host's cookie.
        let there = service.settings.url_of(&visit.path_and_query);
        return Ok(Redirect::to(&there).into_response());
    }
    let attempt = Attempt {
        state: secret::generate(),
        purpose,
        started_at: service.now(),
    };
    let challenge = service.attempt_key.challenge(&attempt);
    let url = provider
        .authorization_url(&challenge, attempt.started_at)
        .await
        .map_err(provider_failure)?;
    let sealed = service.attempt_key.seal(&attempt);
    let cookie = visit.set_cookie(ATTEMPT_COOKIE, &sealed, ATTEMPT_LIFETIME_MS);
    Ok(([(SET_COOKIE, cookie)], Redirect::to(&url)).into_response())
}

pub(crate) async fn return_from_provider(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Response {
    let done = redeem(&service, &visit).await;
    let response = done.unwrap_or_else(|failure| html::failed(&failure));
    let used = visit.set_cookie(ATTEMPT_COOKIE, "", 0);
    (AppendHeaders([(SET_COOKIE, used)]), response).into_response()
}

async fn redeem(service: &SignInService, visit: &Visit) -> Result<Response, Failure> {
    let (query, now) = (&visit.query, service.now());
    let cookie = visit.cookie(ATTEMPT_COOKIE).unwrap_or_default();
    let attempt = service.attempt_key.open(cookie, query.get("state"), now);
    let (provider, attempt) = service.provider.as_ref().zip(attempt).ok_or_else(|| {
        Failure::invalid("This sign-in has expired, or another browser started it. Start again.")
    })?;
    if query.get("code").is_empty() {
        let (error, details) = (query.get("error"), query.get("error_description"));
        let why = format!("it answered {error:.100} {details:.300}");
        let advice = provider.advice_after(error);
        return Err(provider_failure(format!("{}{advice}", why.trim_end())));
    }
    let challenge = service.attempt_key.challenge(&attempt);
    let (user, lacks_groups) = provider
        .redeem(query.get("code"), &challenge, now)
        .await
        .map_err(provider_failure)?;
    // This holds with local users switched off, too, because their bindings remain.
    if service
        .accounts
        .read(|all| all.has_user(&user.identity.name))
    {
        return Err(Failure::forbidden(format!(
            "A local user has the name {}, so the provider's user cannot sign in with it.",
            user.identity.name
        )));
    }
    let settings = &service.settings.sign_in.provider;
    // This comes before the check of roles, so that a lost group leaves the user's tokens, too.
    service.accounts.change(|all| {
        all.check_address(&user, settings)?;
        all.renew_read_only_tokens(&user.identity, now);
        Ok(())
    })?;
    let done = fulfil(service, visit, attempt.purpose, user.identity.clone()).await;
    if done.is_ok() {
        service.accounts.change(|all| {
            all.reserve_address(&user, settings);
            Ok(())
        })?;
    }
    done.map_err(|mut failure| {
        if lacks_groups && failure.status == StatusCode::FORBIDDEN {
            failure.why += " The provider left your groups out, because there are too many. In Entra, send only \
                the groups that are assigned to the application, or use app roles and set \
                sign_in.provider.groups_claim to roles.";
        }
        failure
    })
}

fn provider_failure(why: String) -> Failure {
    count_sign_in("provider_failed");
    tracing::warn!(why, "a sign-in with the provider failed");
    let why = format!("Signing in with the provider failed: {why}.");
    Failure::new(StatusCode::BAD_GATEWAY, why)
}

/// Does what `user` has just proved their identity for.
async fn fulfil(
    service: &SignInService,
    visit: &Visit,
    purpose: Purpose,
    user: Identity,
) -> Result<Response, Failure> {
    match purpose {
        Purpose::Browser { next } => {
            let session = secret::generate();
            service.open_session(user, &secret::hash(&session)).await?;
            let lifetime_ms = service.settings.sign_in.session_lifetime.ms();
            let cookie = visit.set_cookie(SESSION_COOKIE, &session, lifetime_ms);
            Ok(([(SET_COOKIE, cookie)], Redirect::to(&next)).into_response())
        }
        Purpose::Terminal { hash } => {
            let sentence = format!(
                "The terminal acts as {}. You can close this tab.",
                user.name
            );
            service.open_session(user, &hash).await?;
            Ok(html::notice("Signed in", &sentence))
        }
        Purpose::Confirm(approval) => {
            let shown_to = service.session_of(visit).await?.identity;
            if shown_to.name != user.name || shown_to.source == Source::Service {
                return Err(Failure::forbidden(format!(
                    "This browser is signed in as {}, but you proved to be {}. Nothing was \
                     approved.",
                    shown_to.name, user.name
                )));
            }
            let warning = visit.model_warning(&approval.confirmed.id);
            if let Some(verdict) = warning
                && warning > approval.warning
            {
                return Err(Failure::conflict(format!(
                    "Nothing was approved, because a warning has arrived. {} Review the action, \
                     and confirm again to approve it anyway.",
                    verdict.sentence()
                )));
            }
            service.confirm(&user, &approval).await?;
            Ok(Redirect::to(&approval.next).into_response())
        }
    }
}
