//! Posts and reads JSON with a deadline, a size limit for the response, and retries after temporary errors.

use crate::retry::{Backoff, retry_after_ms};
use crate::secret::Secret;
use picket_core::ports::{PortError, PortResult};
use reqwest::{RequestBuilder, StatusCode, Url, header};
use serde_json::Value;
use std::time::Duration;

/// Maximum number of bytes read from a response. Useful responses are short.
const REPLY_BYTES_MAX: usize = 64 << 10;
/// Maximum number of bytes read from the response to a GET, which may be a long list.
const LIST_BYTES_MAX: usize = 8 << 20;
/// Maximum length of a response quoted in an error.
const EXCERPT_CHARS_MAX: usize = 200;

/// An HTTP client for messages and lists.
#[derive(Clone, Debug)]
pub struct Http {
    client: reqwest::Client,
    deadline: Duration,
    backoff: Backoff,
}

/// A response.
#[derive(Clone, Debug)]
pub struct Reply {
    pub status: StatusCode,
    /// The requested delay before a retry, in milliseconds.
    pub retry_after_ms: Option<u64>,
    /// The body, or its beginning if it is too long.
    pub body: Vec<u8>,
}

/// How to proceed after a response.
#[derive(Clone, Debug, PartialEq)]
pub enum Disposition {
    /// The message was accepted.
    Done,
    /// The message was not accepted, but a retry may succeed.
    Retry(String),
    /// The message was refused, and a retry cannot succeed.
    Fail(PortError),
}

impl Reply {
    /// Returns the beginning of the body, for an error.
    #[must_use]
    pub fn excerpt(&self) -> String {
        crate::text::clean(&String::from_utf8_lossy(&self.body), EXCERPT_CHARS_MAX)
    }

    /// Evaluates only the status: 2xx means accepted, a retry may help after 408, 429 and 5xx,
    /// and all others are final.
    #[must_use]
    pub fn by_status(&self, what: &str) -> Disposition {
        let why = || format!("{} {}", self.status.as_u16(), self.excerpt());
        match self.status {
            s if s.is_success() => Disposition::Done,
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Disposition::Retry(why()),
            s if s.is_server_error() => Disposition::Retry(why()),
            StatusCode::NOT_FOUND | StatusCode::GONE => Disposition::Fail(PortError::NotFound { what: format!("{what} ({})", why()) }),
            _ => Disposition::Fail(PortError::refused(what, why())),
        }
    }
}

impl Http {
    /// `deadline` applies to each attempt. Redirects are not followed, because the address was
    /// validated and a redirect could lead elsewhere.
    ///
    /// # Errors
    /// `Unavailable` if the TLS client cannot be created.
    pub fn new(deadline: Duration, backoff: Backoff) -> PortResult<Self> {
        if rustls::crypto::CryptoProvider::get_default().is_none() {
            // This fails if another thread has installed a provider first, which is the same one.
            drop(rustls::crypto::ring::default_provider().install_default());
        }
        let client = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(deadline)
            .timeout(deadline)
            .build()
            .map_err(|e| PortError::Unavailable { what: "the HTTP client".into(), why: e.without_url().to_string() })?;
        Ok(Self { client, deadline, backoff })
    }

    /// Returns the deadline of one attempt in milliseconds.
    #[must_use]
    pub fn deadline_ms(&self) -> u64 {
        u64::try_from(self.deadline.as_millis()).unwrap_or(u64::MAX)
    }

    /// Posts a message and retries after temporary errors. `what` names the receiver in errors.
    /// Errors never contain the address, because the address of an incoming webhook is a secret.
    ///
    /// # Errors
    /// Returns the error from `classify`; `Full` if the receiver requests a longer delay than one call
    /// waits; `Unavailable` or `Timeout` after the last attempt.
    pub async fn post(
        &self,
        what: &str,
        to: &Url,
        bearer: Option<&Secret>,
        body: &Value,
        classify: impl Fn(&Reply) -> Disposition + Send + Sync,
    ) -> PortResult<Reply> {
        let body = body.to_string();
        let request = || self.client.post(to.clone()).header(header::CONTENT_TYPE, "application/json; charset=utf-8").body(body.clone());
        self.call(what, bearer, request, REPLY_BYTES_MAX, classify).await
    }

    /// Sends a GET request, with the same retries as [`Http::post`].
    ///
    /// # Errors
    /// Same as [`Http::post`].
    pub async fn get(
        &self,
        what: &str,
        from: &Url,
        bearer: Option<&Secret>,
        classify: impl Fn(&Reply) -> Disposition + Send + Sync,
    ) -> PortResult<Reply> {
        self.call(what, bearer, || self.client.get(from.clone()), LIST_BYTES_MAX, classify).await
    }

    async fn call(
        &self,
        what: &str,
        bearer: Option<&Secret>,
        request: impl Fn() -> RequestBuilder + Send + Sync,
        bytes_max: usize,
        classify: impl Fn(&Reply) -> Disposition + Send + Sync,
    ) -> PortResult<Reply> {
        let mut tried = 0;
        loop {
            let sent = Self::send_once(what, request(), bearer, bytes_max).await;
            tried += 1;
            let (failed, requested_ms) = match sent {
                Ok(reply) => match classify(&reply) {
                    Disposition::Done => return Ok(reply),
                    Disposition::Fail(error) => return Err(error),
                    Disposition::Retry(why) => (PortError::Unavailable { what: what.to_owned(), why }, reply.retry_after_ms),
                },
                Err(error) => (error, None),
            };
            match (self.backoff.wait_ms(tried, requested_ms, rand::random()), requested_ms) {
                (Some(wait_ms), _) => tokio::time::sleep(Duration::from_millis(wait_ms)).await,
                (None, Some(retry_after_ms)) => return Err(PortError::Full { what: what.to_owned(), retry_after_ms }),
                (None, None) => return Err(failed),
            }
        }
    }

    async fn send_once(what: &str, mut request: RequestBuilder, bearer: Option<&Secret>, bytes_max: usize) -> PortResult<Reply> {
        let failed = |error: reqwest::Error| {
            if error.is_timeout() {
                PortError::Timeout { what: what.to_owned() }
            } else {
                PortError::Unavailable { what: what.to_owned(), why: causes(&error.without_url()) }
            }
        };
        if let Some(token) = bearer {
            request = request.bearer_auth(token.expose());
        }
        let mut response = request.send().await.map_err(failed)?;
        let status = response.status();
        let retry_after_ms = retry_after_ms(response.headers().get(header::RETRY_AFTER).and_then(|v| v.to_str().ok()));
        let mut read = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            let room = bytes_max - read.len();
            read.extend_from_slice(&chunk[..chunk.len().min(room)]);
            if chunk.len() >= room {
                break;
            }
        }
        Ok(Reply { status, retry_after_ms, body: read })
    }
}

/// Formats an error with its causes. "error sending request" alone is not useful.
fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        text = format!("{text}: {cause}");
        next = cause.source();
    }
    text
}

/// Validates an address that secrets and messages are sent to: https without user and password.
/// Plain http is allowed only for loopback addresses (tests, or a local relay).
///
/// # Errors
/// Returns why the address is invalid, without quoting it.
pub fn parse_secure_url(text: &str) -> Result<Url, String> {
    const CHARS_MAX: usize = 2048;
    if text.len() > CHARS_MAX {
        return Err(format!("is longer than {CHARS_MAX} characters"));
    }
    let url = Url::parse(text).map_err(|e| format!("is not a valid URL: {e}"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err("must not contain a user or password".to_owned());
    }
    let is_loopback = matches!(url.host_str(), Some("127.0.0.1" | "localhost" | "[::1]"));
    match url.scheme() {
        "https" if url.host_str().is_some() => Ok(url),
        "http" if is_loopback => Ok(url),
        _ => Err("must be https (http is allowed only on loopback)".to_owned()),
    }
}
