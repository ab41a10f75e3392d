//! Sends a request in the provider's format, retries with backoff and parses the response, all
//! within one deadline.

use super::key::ApiKey;
use super::{anthropic, openai, served};
use picket_core::config::ReasonerProvider;
use picket_core::opinion::{ModelReply, ModelRequest, UnusableReason};
use picket_core::retry::Backoff;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The maximum number of HTTP attempts per model call, including the first.
const ATTEMPTS_MAX: u32 = 4;
const BACKOFF: Backoff = Backoff {
    first_ms: 500,
    max_ms: 8_000,
};
/// The maximum size of a response. Valid responses are much smaller.
const RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// Anthropic's HTTP status for an overloaded API.
const STATUS_OVERLOADED: u16 = 529;

pub(super) struct ModelEndpoint {
    pub http: reqwest::Client,
    pub provider: ReasonerProvider,
    /// The base URL, without a trailing slash.
    pub address: String,
    pub model: String,
    pub key: Option<ApiKey>,
    /// True for the provider's own API, false for a compatible server.
    pub own: bool,
    /// Returns a random number in 0..1 for the backoff.
    pub draw: fn() -> f64,
}

enum AttemptResult {
    Done(ModelReply),
    /// A retry may succeed after a pause.
    Retry {
        why: UnusableReason,
        after: Option<Duration>,
    },
}

fn failed_attempt(why: UnusableReason) -> AttemptResult {
    AttemptResult::Done(ModelReply {
        text: Err(why),
        usage: None,
    })
}

impl ModelEndpoint {
    /// Retries until the model responds, an error is permanent, or `deadline` passes.
    pub(super) async fn call(&self, request: &ModelRequest, deadline: Instant) -> ModelReply {
        let timed_out = |_| ModelReply {
            text: Err(UnusableReason::TimedOut),
            usage: None,
        };
        timeout_at(deadline, self.call_with_retries(request, deadline))
            .await
            .unwrap_or_else(timed_out)
    }

    async fn call_with_retries(&self, request: &ModelRequest, deadline: Instant) -> ModelReply {
        let body = match self.provider {
            ReasonerProvider::Anthropic => anthropic::request_body(&self.model, request),
            _ => openai::request_body(&self.model, request, self.own),
        };
        let mut attempt = 0;
        loop {
            let (why, after) = match self.try_once(&body).await {
                AttemptResult::Done(reply) => return reply,
                AttemptResult::Retry { why, after } => (why, after),
            };
            attempt += 1;
            let wait = BACKOFF.delay_after(attempt, after, (self.draw)());
            // Gives up now if the pause would end after the deadline.
            if attempt >= ATTEMPTS_MAX || Instant::now() + wait >= deadline {
                return ModelReply {
                    text: Err(why),
                    usage: None,
                };
            }
            sleep(wait).await;
        }
    }

    async fn try_once(&self, body: &Value) -> AttemptResult {
        let unreachable = |error: reqwest::Error| {
            // The message omits the URL, which may contain secrets.
            let why = if error.is_connect() {
                "no connection"
            } else {
                "the connection broke"
            };
            UnusableReason::Unavailable {
                why: why.to_owned(),
            }
        };
        let sent_key = self.key.as_ref().map(ApiKey::reveal);
        let path = match self.provider {
            ReasonerProvider::Anthropic => anthropic::MESSAGES_PATH,
            _ => openai::COMPLETIONS_PATH,
        };
        let request = self.build_request(Method::POST, path, sent_key.as_deref());
        let response = match request.json(body).send().await {
            Ok(response) => response,
            Err(error) => {
                return AttemptResult::Retry {
                    why: unreachable(error),
                    after: None,
                };
            }
        };
        let status = response.status().as_u16();
        if status == 401
            && self
                .key
                .as_ref()
                .zip(sent_key)
                .is_some_and(|(key, refused)| key.is_renewed(&refused))
        {
            return AttemptResult::Retry {
                why: UnusableReason::Rejected {
                    why: "status 401".to_owned(),
                },
                after: None,
            };
        }
        if status == 404
            && let Some(why) = self.explain_unknown_model().await
        {
            return failed_attempt(UnusableReason::Rejected { why });
        }
        match picket_http::Response::read(response, RESPONSE_BYTES_MAX).await {
            Ok(response) if response.is_truncated => failed_attempt(UnusableReason::TooLong),
            Ok(response) => self.parse_response(status, response.retry_after(), &response.body),
            // The provider has responded and billed the request, so it is not retried.
            Err(error) => failed_attempt(unreachable(error)),
        }
    }

    fn build_request(&self, method: Method, path: &str, key: Option<&str>) -> RequestBuilder {
        let request = self.http.request(method, format!("{}{path}", self.address));
        let (request, header, scheme) = match self.provider {
            ReasonerProvider::Anthropic => {
                let (name, version) = anthropic::VERSION_HEADER;
                (request.header(name, version), "x-api-key", "")
            }
            _ => (request, "authorization", "Bearer "),
        };
        match key {
            Some(key) => request.header(header, sensitive_header(&format!("{scheme}{key}"))),
            None => request,
        }
    }

    /// Fetches the server's model list and returns an error message with the available models.
    /// Returns `None` if the list is unavailable, is empty, or contains the configured model.
    async fn explain_unknown_model(&self) -> Option<String> {
        let key = self.key.as_ref().map(ApiKey::reveal);
        let request = self.build_request(Method::GET, served::MODEL_LIST_PATH, key.as_deref());
        let response = picket_http::send(
            request.timeout(served::MODEL_LIST_TIMEOUT),
            served::MODEL_LIST_BYTES_MAX,
        )
        .await;
        served::describe_missing_model(
            &self.model,
            &serde_json::from_slice(&response.ok()?.body).ok()?,
        )
    }

    fn parse_response(&self, status: u16, after: Option<Duration>, bytes: &[u8]) -> AttemptResult {
        let answer: Option<Value> = serde_json::from_slice(bytes).ok();
        let code = answer.as_ref().and_then(error_code).unwrap_or_default();
        match (status, answer) {
            (200..=299, Some(answer)) => AttemptResult::Done(match self.provider {
                ReasonerProvider::Anthropic => anthropic::parse_reply(&self.model, &answer),
                _ => openai::parse_reply(&answer),
            }),
            (200..=299, None) => failed_attempt(UnusableReason::Malformed {
                why: "the server's response is not JSON".to_owned(),
            }),
            // A retry does not help if the account has no credit left.
            (429, _) if code == "insufficient_quota" => failed_attempt(UnusableReason::Rejected {
                why: format!("status 429 {code}"),
            }),
            (429 | STATUS_OVERLOADED, _) => AttemptResult::Retry {
                why: UnusableReason::RateLimited,
                after,
            },
            (408 | 500..=599, _) => AttemptResult::Retry {
                why: UnusableReason::Unavailable {
                    why: format!("status {status}"),
                },
                after,
            },
            _ => failed_attempt(UnusableReason::Rejected {
                why: format!("status {status} {code}").trim_end().to_owned(),
            }),
        }
    }
}

fn sensitive_header(text: &str) -> reqwest::header::HeaderValue {
    let mut value = reqwest::header::HeaderValue::from_str(text)
        .unwrap_or(reqwest::header::HeaderValue::from_static(""));
    value.set_sensitive(true);
    value
}

/// Returns the provider's error code. The error message is not used, because it may echo the
/// request, including the key.
fn error_code(answer: &Value) -> Option<String> {
    let error = &answer["error"];
    let name = error["code"].as_str().or_else(|| error["type"].as_str())?;
    (name.len() <= 64
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.')))
    .then(|| name.to_owned())
}
