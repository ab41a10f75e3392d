//! A JSON client for one configured server, with a token, a deadline, a size
//! limit, and no redirects.

use crate::rate_limit::requested_pause;
use picket_core::ports::{PortError, PortResult};
use picket_core::redact::Redacted;
use picket_http::Response;
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde_json::Value;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Maximum size of a response. An Argo CD Application with many resources has some hundred KiB.
const RESPONSE_MAX_BYTES: usize = 8 << 20;
/// Maximum length of a server's message in an error.
const MESSAGE_CHARS_MAX: usize = 300;

/// How the token is sent.
#[derive(Copy, Clone, Debug)]
pub(crate) enum TokenHeader {
    /// `Authorization: Bearer`.
    Bearer,
    /// GitLab's `PRIVATE-TOKEN` header.
    PrivateToken,
}

/// A client for one server.
#[derive(Clone, Debug)]
pub(crate) struct JsonClient {
    http: reqwest::Client,
    base: Url,
    token_file: PathBuf,
    credential: TokenHeader,
    what: &'static str,
    timeout: Duration,
    response_bytes_max: usize,
    /// The client sends no requests before this time, when the rate limit ends. GitHub bans clients
    /// that keep sending.
    paused_until: Arc<Mutex<Instant>>,
}

impl JsonClient {
    /// Creates a client from validated settings. Reads the CA file now, and the token file for
    /// every call, because the token may be renewed.
    ///
    /// # Errors
    /// Returns an error if the CA file or the address cannot be used.
    pub(crate) fn new(
        what: &'static str,
        url: &str,
        token_file: &str,
        ca_file: &str,
        credential: TokenHeader,
        timeout: Duration,
    ) -> Result<Self, String> {
        let base = Url::parse(url).map_err(|e| format!("{url}: {e}"))?;
        Ok(Self {
            http: client_with_ca(&base, ca_file)?,
            base,
            token_file: token_file.into(),
            credential,
            what,
            timeout,
            response_bytes_max: RESPONSE_MAX_BYTES,
            paused_until: Arc::new(Mutex::new(Instant::now())),
        })
    }

    /// Returns a client for calls that the server answers slowly.
    pub(crate) fn with_timeout_at_least(&self, timeout: Duration) -> Self {
        Self {
            timeout: timeout.max(self.timeout),
            ..self.clone()
        }
    }

    /// Returns a client for a list that has no pages.
    pub(crate) fn for_long_list(&self) -> Self {
        Self {
            response_bytes_max: 4 * RESPONSE_MAX_BYTES,
            ..self.clone()
        }
    }

    /// Builds the address of a path. Each segment is escaped.
    pub(crate) fn url_for(&self, steps: &[&str]) -> PortResult<Url> {
        let mut url = self.base.clone();
        match url.path_segments_mut() {
            Ok(mut segments) => drop(segments.pop_if_empty().extend(steps)),
            Err(()) => return Err(self.refused_error("its address is not a valid base URL")),
        }
        Ok(url)
    }

    /// Sends a read. Failed reads can be retried.
    pub(crate) async fn get(
        &self,
        url: Url,
        headers: &[(&'static str, &'static str)],
    ) -> PortResult<Value> {
        self.call(self.http.request(Method::GET, url), headers, false)
            .await
    }

    /// Sends a write. Without a response, the outcome is unknown.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: Url,
        headers: &[(&'static str, &'static str)],
        body: &Value,
    ) -> PortResult<Value> {
        self.call(self.http.request(method, url).json(body), headers, true)
            .await
    }

    async fn call(
        &self,
        mut request: RequestBuilder,
        headers: &[(&'static str, &'static str)],
        is_write: bool,
    ) -> PortResult<Value> {
        let pause = self
            .paused_until()
            .saturating_duration_since(Instant::now());
        if !pause.is_zero() {
            return Err(self.rate_limit_error(pause));
        }
        let token = self.read_token().await?;
        request = match self.credential {
            TokenHeader::Bearer => request.bearer_auth(token),
            TokenHeader::PrivateToken => request.header("PRIVATE-TOKEN", token),
        };
        let mut request = request
            .timeout(self.timeout)
            .build()
            .map_err(|e| self.refused_error(&e.without_url().to_string()))?;
        for (name, value) in headers {
            request
                .headers_mut()
                .insert(*name, reqwest::header::HeaderValue::from_static(value));
        }
        let path = request.url().path().to_owned();
        let answer = self
            .http
            .execute(request)
            .await
            .map_err(|e| self.transport_error(&e, is_write))?;
        let status = answer.status();
        let response = self.read_response(answer, is_write).await?;
        if let Some(pause) = requested_pause(&response) {
            *self.paused_until() = Instant::now() + pause;
            return Err(self.rate_limit_error(pause));
        }
        let body = response.body;
        if status.is_success() {
            return serde_json::from_slice(&body)
                .map_err(|_| self.unavailable_error("the response is not JSON"));
        }
        Err(self.status_error(status, &path, &error_message(&body), is_write))
    }

    fn paused_until(&self) -> MutexGuard<'_, Instant> {
        self.paused_until
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn rate_limit_error(&self, pause: Duration) -> PortError {
        let seconds = pause.as_millis().div_ceil(1000);
        self.unavailable_error(&format!(
            "its rate limit was reached; requests are paused for another {seconds} s"
        ))
    }

    async fn read_token(&self) -> PortResult<String> {
        let file = &self.token_file;
        let path = file.clone();
        let read = move || picket_files::read_text_up_to(path, picket_files::TOKEN_BYTES_MAX);
        let text = tokio::task::spawn_blocking(read)
            .await
            .unwrap_or_else(|e| Err(e.into()))
            .map_err(|e| self.refused_error(&format!("{}: cannot be read: {e}", file.display())))?;
        let token = picket_files::parse_token(&text).ok_or_else(|| {
            self.refused_error(&format!("{}: it contains no token", file.display()))
        })?;
        Ok(token.to_owned())
    }

    async fn read_response(
        &self,
        answer: reqwest::Response,
        is_write: bool,
    ) -> PortResult<Response> {
        match Response::read(answer, self.response_bytes_max).await {
            Ok(response) if response.is_truncated => {
                let mebibytes = self.response_bytes_max >> 20;
                Err(self.refused_error(&format!("the response is larger than {mebibytes} MiB")))
            }
            Ok(response) => Ok(response),
            Err(error) => Err(self.transport_error(&error, is_write)),
        }
    }

    fn status_error(
        &self,
        status: StatusCode,
        path: &str,
        words: &str,
        is_write: bool,
    ) -> PortError {
        let why = format!("{status} for {path}: {words}");
        match status.as_u16() {
            404 => PortError::NotFound {
                what: format!("{path} in {}", self.what),
            },
            409 => PortError::Conflict {
                what: format!("{path} in {}", self.what),
            },
            403 => PortError::missing_permission(self.what, why),
            408 | 425 => self.unavailable_error(&why),
            500.. if is_write => PortError::Timeout {
                what: format!("{} ({why})", self.what),
            },
            500.. => self.unavailable_error(&why),
            _ => self.refused_error(&why),
        }
    }

    fn transport_error(&self, error: &reqwest::Error, is_write: bool) -> PortError {
        if is_write && !error.is_connect() {
            return PortError::Timeout {
                what: self.what.to_owned(),
            };
        }
        let why = if error.is_timeout() {
            "the request timed out"
        } else {
            "no connection"
        };
        self.unavailable_error(why)
    }

    /// Creates a `Refused` error about this server.
    pub(crate) fn refused_error(&self, why: &str) -> PortError {
        PortError::refused(self.what, why)
    }

    /// Creates an `Unavailable` error about this server.
    pub(crate) fn unavailable_error(&self, why: &str) -> PortError {
        PortError::Unavailable {
            what: self.what.to_owned(),
            why: why.to_owned(),
        }
    }
}

/// Returns a client that trusts the CA in a file, or the system's CAs if its name is empty.
pub(crate) fn client_with_ca(server: &Url, ca_file: &str) -> Result<reqwest::Client, String> {
    let mut builder = picket_http::client_for(server);
    if !ca_file.is_empty() {
        let pem = picket_files::read_pem(ca_file)
            .map_err(|e| format!("{ca_file}: cannot be read: {e}"))?;
        let roots = picket_http::ca_certificates(&pem).map_err(|e| format!("{ca_file}: {e}"))?;
        builder = builder.tls_certs_only(roots);
    }
    builder.build().map_err(|e| format!("{server}: {e}"))
}

/// Extracts the server's error message, redacted, truncated and without control characters. All supported
/// servers return JSON with `message` or `error`.
fn error_message(body: &[u8]) -> String {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = ["message", "error"]
        .iter()
        .find_map(|key| json.get(key))
        .map_or_else(
            || String::from_utf8_lossy(body).into_owned(),
            |value| {
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), ToOwned::to_owned)
            },
        );
    Redacted::new(&text)
        .chars()
        .filter(|c| !c.is_control())
        .take(MESSAGE_CHARS_MAX)
        .collect()
}

/// Returns the items of a list in a response, or none.
pub(crate) fn array_at<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value
        .pointer(pointer)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

/// Returns a text field of a response, or an empty text.
pub(crate) fn text_at<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}
