//! The dashboard's way to the sign-in process.

use crate::api::{self, Session};
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use picket_core::investigation::OfferVerdict;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use std::collections::BTreeMap;
use std::time::Duration;

/// Carries the `Host` header that the browser sent.
pub(crate) const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-picket-host");
/// Carries [`ModelWarnings`] as JSON.
pub(crate) const WARNINGS_HEADER: HeaderName = HeaderName::from_static("x-picket-warnings");
/// A page of another origin cannot send this header, because no preflight request is approved.
pub(crate) const CSRF_HEADER: HeaderName = HeaderName::from_static("x-picket");

const SESSION_TIMEOUT: Duration = Duration::from_secs(5);
/// A sign-in can take several calls to the provider and one to the coordinator.
const PAGE_TIMEOUT: Duration = Duration::from_secs(45);
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// The verdicts of models against the actions that wait for approval, by the entry's id. The
/// dashboard adds them to the extensions of each request that can confirm an approval.
#[derive(Clone, Debug, Default)]
pub struct ModelWarnings(pub BTreeMap<String, OfferVerdict>);

/// Why a request has no session.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The request has no cookie or token, or it has expired, or its owner has no role.
    #[error("{0}")]
    SignedOut(String),
    #[error("the sign-in process does not answer ({0}); check that `picket sign-in` is running")]
    Unavailable(String),
}

impl IntoResponse for SessionError {
    fn into_response(self) -> Response {
        let status = match self {
            Self::SignedOut(_) => StatusCode::UNAUTHORIZED,
            Self::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, format!("{self}\n")).into_response()
    }
}

/// What the dashboard needs from the sign-in process.
pub trait SignIn: Send + Sync {
    /// Trades the cookie or bearer token in `headers` for a Picket token. MUST NOT answer from a
    /// cache, so that signing out takes effect at once.
    fn session<'a>(
        &'a self,
        headers: &'a HeaderMap,
    ) -> BoxFuture<'a, Result<Session, SessionError>>;

    /// Answers a request under [`api::PREFIX`]. The caller MUST have checked the `Host` header, and
    /// MUST leave the answer's headers as they are. The sign-in process checks the origin itself.
    fn forward(&self, request: Request) -> BoxFuture<'_, Response>;
}

/// Reaches the sign-in process over mutual TLS.
#[derive(Clone)]
pub struct SignInClient {
    http: reqwest::Client,
}

/// Resolves [`api::HOST_NAME`] to the configured `host:port`.
struct ConfiguredAddress(String);

impl Resolve for ConfiguredAddress {
    fn resolve(&self, _: Name) -> Resolving {
        let address = self.0.clone();
        Box::pin(async move {
            let found = picket_dns::resolve_address(&address).await?;
            let found: Addrs = Box::new(found.into_iter());
            Ok(found)
        })
    }
}

impl SignInClient {
    /// Creates a client for the process at `address` (`host:port`). It connects on the first call.
    ///
    /// # Errors
    /// Returns an error if the TLS configuration cannot be used.
    pub fn new(address: &str, tls: rustls::ClientConfig) -> Result<Self, SessionError> {
        picket_dns::remember_address(address);
        let http = picket_http::client()
            .use_preconfigured_tls(tls)
            .no_proxy()
            .dns_resolver(ConfiguredAddress(address.to_owned()))
            .timeout(PAGE_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build()
            .map_err(unavailable)?;
        Ok(Self { http })
    }

    /// Starts a request to `path`, which may have a query.
    pub fn request(&self, method: reqwest::Method, path: &str) -> reqwest::RequestBuilder {
        let url = format!("https://{}{path}", api::HOST_NAME);
        self.http.request(method, url)
    }

    async fn ask_for_session(&self, headers: &HeaderMap) -> Result<Session, SessionError> {
        let request = self
            .request(reqwest::Method::GET, api::SESSION)
            .headers(forwarded_headers(headers))
            .timeout(SESSION_TIMEOUT);
        let answer = picket_http::send(request, ANSWER_BYTES_MAX)
            .await
            .map_err(unavailable)?;
        let text = || String::from_utf8_lossy(&answer.body).trim().to_owned();
        match answer.status {
            200 => serde_json::from_slice(&answer.body)
                .map_err(|error| SessionError::Unavailable(error.to_string())),
            401 => Err(SessionError::SignedOut(text())),
            _ => Err(SessionError::Unavailable(text())),
        }
    }

    async fn pass_on(&self, request: Request) -> Result<Response, SessionError> {
        let (head, body) = request.into_parts();
        let body = axum::body::to_bytes(body, api::BODY_BYTES_MAX);
        let Ok(Ok(body)) = tokio::time::timeout(SESSION_TIMEOUT, body).await else {
            let why = "The request is too large or too slow.\n";
            return Ok((StatusCode::PAYLOAD_TOO_LARGE, why).into_response());
        };
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = self
            .request(head.method.clone(), path)
            .headers(forwarded_headers(&head.headers))
            .body(body);
        if let Some(ModelWarnings(all)) = head.extensions.get::<ModelWarnings>() {
            request = request.header(WARNINGS_HEADER, serde_json::json!(all).to_string());
        }
        let answer = picket_http::send(request, ANSWER_BYTES_MAX)
            .await
            .map_err(unavailable)?;
        let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY);
        Ok((status, answer.headers, answer.body).into_response())
    }
}

impl SignIn for SignInClient {
    fn session<'a>(
        &'a self,
        headers: &'a HeaderMap,
    ) -> BoxFuture<'a, Result<Session, SessionError>> {
        Box::pin(self.ask_for_session(headers))
    }

    fn forward(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move { self.pass_on(request).await.into_response() })
    }
}

fn forwarded_headers(headers: &HeaderMap) -> HeaderMap {
    let mut forwarded = HeaderMap::new();
    for name in [AUTHORIZATION, CONTENT_TYPE, COOKIE, ORIGIN, CSRF_HEADER] {
        for value in headers.get_all(&name) {
            forwarded.append(name.clone(), value.clone());
        }
    }
    if let Some(host) = headers.get(HOST) {
        forwarded.insert(FORWARDED_HOST, host.clone());
    }
    forwarded
}

fn unavailable(error: reqwest::Error) -> SessionError {
    SessionError::Unavailable(picket_http::describe_error(error))
}
