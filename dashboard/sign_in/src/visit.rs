//! What a request says about its sender.

use crate::client::{CSRF_HEADER, FORWARDED_HOST, WARNINGS_HEADER};
use crate::failure::Failure;
use axum::http::header::{AUTHORIZATION, COOKIE, ORIGIN};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method};
use picket_core::config::is_private;
use picket_core::ids::Principal;
use picket_core::investigation::OfferVerdict;
use std::collections::BTreeMap;

pub(crate) const SESSION_COOKIE: &str = "picket_session";
pub(crate) const ATTEMPT_COOKIE: &str = "picket_attempt";

/// The fields of a form or query.
#[derive(Clone)]
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub(crate) fn parse(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().collect())
    }

    /// Returns an empty text for a missing field.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

#[derive(Clone)]
pub(crate) struct Visit {
    /// The dashboard, or a user with a certificate.
    pub peer: Principal,
    /// The dashboard's address as the sender sees it, `scheme://host`.
    pub origin: String,
    pub path_and_query: String,
    pub query: Fields,
    method: Method,
    headers: HeaderMap,
}

impl Visit {
    /// The dashboard itself serves plain HTTP. Only `public_url` is known to have TLS in front.
    pub(crate) fn new(request: &Parts, peer: Principal, public_url: &str) -> Self {
        let host = request.headers.get(FORWARDED_HOST);
        let host = host.and_then(|host| host.to_str().ok());
        let public_host = public_url.split_once("://").map(|(_, host)| host);
        let origin = match host {
            Some(host) if Some(host) != public_host => format!("http://{host}"),
            _ => public_url.to_owned(),
        };
        let path_and_query = request.uri.path_and_query();
        Self {
            peer,
            origin,
            path_and_query: path_and_query.map_or("/", |path| path.as_str()).to_owned(),
            query: Fields::parse(request.uri.query().unwrap_or_default().as_bytes()),
            method: request.method.clone(),
            headers: request.headers.clone(),
        }
    }

    fn header(&self, name: &HeaderName) -> Option<&str> {
        let value = self.headers.get(name)?;
        Some(value.to_str().unwrap_or("?"))
    }

    /// Returns true for the dashboard's page and the command line, which want text and no HTML.
    pub(crate) fn is_from_program(&self) -> bool {
        self.header(&CSRF_HEADER) == Some("1")
    }

    /// Refuses plain HTTP except on loopback, and changes that another site has asked for.
    pub(crate) fn check(&self, public_url: &str) -> Result<(), Failure> {
        let sender = self.header(&ORIGIN);
        let is_plain = |origin: &str| origin.starts_with("http://") && !is_private(origin);
        if is_plain(&self.origin) || sender.is_some_and(is_plain) {
            return Err(Failure::forbidden(format!(
                "Picket accepts no password or session over plain HTTP. Open {public_url}."
            )));
        }
        let is_own = sender.map_or_else(|| self.is_from_program(), |sender| sender == self.origin);
        if is_own || matches!(self.method, Method::GET | Method::HEAD) {
            return Ok(());
        }
        Err(Failure::forbidden(
            "The request did not come from Picket's own page. A script must send the header \
             `x-picket: 1`.",
        ))
    }

    /// Returns a model's verdict against a ledger entry, as the dashboard knows it now.
    pub(crate) fn model_warning(&self, entry: &str) -> Option<OfferVerdict> {
        let json = self.header(&WARNINGS_HEADER)?;
        let mut all: BTreeMap<String, OfferVerdict> = serde_json::from_str(json).ok()?;
        all.remove(entry)
    }

    /// Returns the bearer token, or else the session's cookie.
    pub(crate) fn credential(&self) -> Option<&str> {
        let authorization = self.header(&AUTHORIZATION);
        match authorization.and_then(|value| value.split_once(' ')) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Some(token.trim()),
            _ => self.cookie(SESSION_COOKIE),
        }
    }

    /// Browsers let no other host of the domain set a cookie whose name starts with `__Host-`.
    fn cookie_prefix_and_flag(&self) -> (&'static str, &'static str) {
        if self.origin.starts_with("https://") {
            ("__Host-", "; Secure")
        } else {
            ("", "")
        }
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        let start = format!("{}{name}=", self.cookie_prefix_and_flag().0);
        let lines = self.headers.get_all(COOKIE).into_iter();
        // Other programs on the same host may have set cookies that are not ASCII.
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let value = cookies.find_map(|one| one.trim_ascii().strip_prefix(start.as_bytes()))?;
        std::str::from_utf8(value).ok()
    }

    /// Returns a `Set-Cookie` value. `Lax` lets the cookie arrive with the provider's redirect.
    pub(crate) fn set_cookie(&self, name: &str, value: &str, lifetime_ms: i64) -> String {
        let (prefix, flag) = self.cookie_prefix_and_flag();
        format!(
            "{prefix}{name}={value}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax{flag}",
            lifetime_ms / 1000
        )
    }
}
