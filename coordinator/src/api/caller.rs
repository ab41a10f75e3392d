//! Decides who calls: the owner of the certificate, or a user for whom it acts. Credentials are
//! verified here, so the log holds only the result.

use super::error::Problem;
use super::{Node, backup_route};
use crate::pki;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use picket_adapters::clock::wall_clock;
use picket_core::access::token::{
    CHAT_USER_HEADER, CONFIRMATION_HEADER, TokenClaims, TokenError, verify_user,
};
use picket_core::access::{User, UserKind, check_name};
use picket_core::ids::Principal;
use std::sync::Arc;

const CALL_NAME: &str = "the coordinator";

/// The caller's identity. A connection stores that of its TLS certificate, and a route gets the
/// user for whom the certificate's owner acts, if there is one.
#[derive(Clone, Debug)]
pub struct Caller(pub Principal);

impl FromRequestParts<Arc<Node>> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, node: &Arc<Node>) -> Result<Self, Problem> {
        let Some(Self(peer)) = parts.extensions.get::<Self>() else {
            let why = "the caller is not authenticated";
            return Err(Problem::internal("the connection", why));
        };
        // A backup holds more than any read shows.
        let only_reads = parts.method == Method::GET && parts.uri.path() != backup_route::PATH;
        identify(node, peer, &parts.headers, only_reads).map(Self)
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    let text = headers
        .get(name)
        .map(|value| std::str::from_utf8(value.as_bytes()));
    text.transpose()
        .map_err(|_| Problem::unauthenticated(CALL_NAME, format!("`{name}` is not UTF-8")))
}

fn identify(
    node: &Node,
    peer: &Principal,
    headers: &HeaderMap,
    only_reads: bool,
) -> Result<Principal, Problem> {
    let credentials = (
        header(headers, "authorization")?,
        header(headers, CONFIRMATION_HEADER)?,
        header(headers, CHAT_USER_HEADER)?,
    );
    match (peer, credentials) {
        (_, (None, None, None)) => Ok(peer.clone()),
        (Principal::Dashboard | Principal::SignIn, (Some(bearer), confirmation, None)) => {
            let token = bearer.strip_prefix("Bearer ").unwrap_or_default();
            user_of_token(node, token, confirmation, only_reads).map(Principal::from)
        }
        (Principal::Notifier, (None, None, Some(name))) => {
            check_name(name).map_err(|why| Problem::unauthenticated(CALL_NAME, why))?;
            Ok(User::new(UserKind::Chat, name).into())
        }
        _ => Err(Problem::forbidden(
            CALL_NAME,
            format!(
                "{peer} may not act for a user in this way: the dashboard and the sign-in process \
                 forward tokens, and the notifier names chat users"
            ),
        )),
    }
}

fn user_of_token(
    node: &Node,
    token: &str,
    confirmation: Option<&str>,
    only_reads: bool,
) -> Result<User, Problem> {
    // The key is read for each call, so that sign-in can be added, and its key replaced, without
    // restarting the nodes. Another node may have the key, so the caller should try that one.
    let key = match node.pki_dir.as_deref().map(pki::read_token_verifying_key) {
        Some(Ok(key)) => key,
        Some(Err(error)) => {
            let why = format!(
                "node {} cannot verify tokens ({error}): copy {} from the sign-in process to it",
                node.id,
                pki::TOKEN_VERIFYING_KEY_FILE
            );
            return Err(Problem::unavailable(CALL_NAME, why));
        }
        None => {
            return Err(Problem::unavailable(
                CALL_NAME,
                "this node accepts no tokens",
            ));
        }
    };
    // Tokens expire in real time, also where a demonstration speeds up the node's clock.
    let user = match TokenClaims::verify_read_only(token, &key, wall_clock()) {
        Err(TokenError::Signature) => {
            match TokenClaims::verify_suggesting(token, &key, wall_clock()) {
                Err(TokenError::Signature) => verify_user(token, confirmation, &key, wall_clock()),
                model => model,
            }
        }
        Ok(claims) if !only_reads => {
            let why = format!("this token of {} is read-only", claims.user());
            return Err(Problem::forbidden(CALL_NAME, why));
        }
        read_only => read_only.map(|claims| claims.user()),
    };
    user.map_err(|error| {
        let why = format!("the user's token or confirmation is not valid: {error}");
        Problem::unauthenticated(CALL_NAME, why)
    })
}
