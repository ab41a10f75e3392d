//! Posts and reads JSON with a deadline, a size limit for the response, and retries after temporary
//! errors.

use crate::retry::RetryLimits;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use reqwest::{RequestBuilder, Url, header};
use serde_json::Value;
use std::time::Duration;

/// Maximum number of bytes read from a response. Useful responses are short.
const REPLY_BYTES_MAX: usize = 64 << 10;
/// Maximum number of bytes read from the response to a GET, which may be a long list.
const LIST_BYTES_MAX: usize = 8 << 20;
/// Maximum length of a response quoted in an error.
const EXCERPT_CHARS_MAX: usize = 200;

/// An HTTP client for JSON requests, with a timeout and retries.
#[derive(Clone, Debug)]
pub struct RetryingHttpClient {
    client: reqwest::Client,
    backoff: RetryLimits,
}

/// An HTTP response with a size-limited body.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// The requested delay before a retry, in milliseconds.
    pub retry_after_ms: Option<u64>,
    /// The body, or its beginning if it is too long.
    pub body: Vec<u8>,
}

/// How to proceed after a response.
#[derive(Clone, Debug, PartialEq)]
pub enum ResponseOutcome {
    /// The message was accepted.
    Done,
    /// The message was not accepted, but a retry may succeed.
    Retry(String),
    /// The message was refused, and a retry cannot succeed.
    Fail(PortError),
}

impl HttpResponse {
    /// Returns the beginning of the body, for an error.
    #[must_use]
    pub fn excerpt(&self) -> String {
        crate::text::sanitize_line(&String::from_utf8_lossy(&self.body), EXCERPT_CHARS_MAX)
    }

    /// Classifies the response by its status code alone: 2xx means accepted, a retry may help after
    /// 408, 429 and 5xx, and all others are final.
    #[must_use]
    pub fn outcome_by_status(&self, what: &str) -> ResponseOutcome {
        let why = || format!("{} {}", self.status, self.excerpt());
        match self.status {
            200..300 => ResponseOutcome::Done,
            408 | 429 | 500..600 => ResponseOutcome::Retry(why()),
            404 | 410 => ResponseOutcome::Fail(PortError::NotFound {
                what: format!("{what} ({})", why()),
            }),
            _ => ResponseOutcome::Fail(PortError::refused(what, why())),
        }
    }
}

impl RetryingHttpClient {
    /// `deadline` applies to each attempt. Redirects are not followed, because the address was
    /// validated and a redirect could lead elsewhere.
    ///
    /// # Errors
    /// `Unavailable` if the TLS client cannot be created.
    pub fn new(deadline: Duration, backoff: RetryLimits) -> PortResult<Self> {
        let client = picket_http::client()
            .connect_timeout(deadline)
            .timeout(deadline)
            .build()
            .map_err(|e| PortError::Unavailable {
                what: "the HTTP client".into(),
                why: e.without_url().to_string(),
            })?;
        Ok(Self { client, backoff })
    }

    /// Posts a message and retries after temporary errors. `what` names the receiver in errors.
    /// Errors never contain the address, because the address of an incoming webhook is a secret.
    ///
    /// # Errors
    /// Returns the error from `classify`; `Full` if the receiver requests a longer delay than one
    /// call waits; `Unavailable` or `Timeout` after the last attempt.
    pub async fn post(
        &self,
        what: &str,
        to: &Url,
        bearer: Option<&Secret>,
        body: &Value,
        classify: impl Fn(&HttpResponse) -> ResponseOutcome + Send + Sync,
    ) -> PortResult<HttpResponse> {
        let body = body.to_string();
        let request = || {
            self.client
                .post(to.clone())
                .header(header::CONTENT_TYPE, "application/json; charset=utf-8")
                .body(body.clone())
        };
        self.send_with_retries(what, bearer, request, REPLY_BYTES_MAX, classify)
            .await
    }

    /// Sends a GET request, with the same retries as [`RetryingHttpClient::post`].
    ///
    /// # Errors
    /// Same as [`RetryingHttpClient::post`].
    pub async fn get(
        &self,
        what: &str,
        from: &Url,
        bearer: Option<&Secret>,
        classify: impl Fn(&HttpResponse) -> ResponseOutcome + Send + Sync,
    ) -> PortResult<HttpResponse> {
        self.send_with_retries(
            what,
            bearer,
            || self.client.get(from.clone()),
            LIST_BYTES_MAX,
            classify,
        )
        .await
    }

    async fn send_with_retries(
        &self,
        what: &str,
        bearer: Option<&Secret>,
        request: impl Fn() -> RequestBuilder + Send + Sync,
        bytes_max: usize,
        classify: impl Fn(&HttpResponse) -> ResponseOutcome + Send + Sync,
    ) -> PortResult<HttpResponse> {
        let mut tried = 0;
        loop {
            let sent = Self::send_once(what, request(), bearer, bytes_max).await;
            tried += 1;
            let (failed, requested_ms) = match sent {
                Ok(reply) => match classify(&reply) {
                    ResponseOutcome::Done => return Ok(reply),
                    ResponseOutcome::Fail(error) => return Err(error),
                    ResponseOutcome::Retry(why) => (
                        PortError::Unavailable {
                            what: what.to_owned(),
                            why,
                        },
                        reply.retry_after_ms,
                    ),
                },
                Err(error) => (error, None),
            };
            match (
                self.backoff.wait_ms(tried, requested_ms, rand::random()),
                requested_ms,
            ) {
                (Some(wait_ms), _) => tokio::time::sleep(Duration::from_millis(wait_ms)).await,
                (None, Some(retry_after_ms)) => {
                    return Err(PortError::Full {
                        what: what.to_owned(),
                        retry_after_ms,
                    });
                }
                (None, None) => return Err(failed),
            }
        }
    }

    async fn send_once(
        what: &str,
        mut request: RequestBuilder,
        bearer: Option<&Secret>,
        bytes_max: usize,
    ) -> PortResult<HttpResponse> {
        let failed = |error: reqwest::Error| {
            if error.is_timeout() {
                PortError::Timeout {
                    what: what.to_owned(),
                }
            } else {
                PortError::Unavailable {
                    what: what.to_owned(),
                    why: picket_http::describe_error(error),
                }
            }
        };
        if let Some(token) = bearer {
            request = request.bearer_auth(token.expose());
        }
        let response = picket_http::send(request, bytes_max)
            .await
            .map_err(failed)?;
        let retry_after_ms = response.retry_after().map(|delay| delay.as_millis() as u64);
        Ok(HttpResponse {
            status: response.status,
            retry_after_ms,
            body: response.body,
        })
    }
}

/// Validates an address that secrets and messages are sent to: https without user and password.
/// Plain http is allowed only for loopback addresses (tests, or a local relay).
///
/// # Errors
/// Returns why the address is invalid, without quoting it.
pub fn parse_secure_url(text: &str) -> Result<Url, String> {
    const URL_CHARS_MAX: usize = 2048;
    if text.len() > URL_CHARS_MAX {
        return Err(format!("is longer than {URL_CHARS_MAX} characters"));
    }
    let url = Url::parse(text).map_err(|e| format!("is not a valid URL: {e}"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err("must not contain a user or password".to_owned());
    }
    let is_loopback = picket_http::is_loopback(&url);
    match url.scheme() {
        "https" if url.host_str().is_some() => Ok(url),
        "http" if is_loopback => Ok(url),
        _ => Err("must be https (http is allowed only on loopback)".to_owned()),
    }
}
