//! Sends a request in the provider's format, retries with backoff and parses the response, all
//! within one deadline.

use super::key::ApiKey;
use super::prices::{CachedTokens, cost_micro_usd, reserved_micro_usd};
use super::usage::{CallSize, Plausibility};
use super::{ModelSettings, anthropic, openai, responses, served};
use picket_core::config::ReasonerProvider;
use picket_core::opinion::{ModelReply, ModelRequest, ModelTurn, TokenUsage, UnusableReason};
use picket_core::retry::Backoff;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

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
/// A gateway has stopped waiting, but the model may still complete the request.
const STATUS_GATEWAY_TIMEOUT: u16 = 504;
const ERROR_MESSAGE_CHARS_MAX: usize = 240;
/// The types and codes of errors that mean an account without credit, or at its spending limit.
/// They have the status of a rate limit, but a retry does not help.
const NO_CREDIT_CODES: [&str; 6] = [
    "insufficient_quota",
    "credit_balance_exhausted",
    "organization_spend_limit_exceeded",
    "organization_usage_limit_exceeded",
    "project_spend_limit_exceeded",
    "enforced_spend_limit_reached",
];
/// A slow bus delays an answer by at most this time.
const SETTLE_WAIT: Duration = Duration::from_secs(1);

pub(super) struct ModelEndpoint {
    http: reqwest::Client,
    pub settings: ModelSettings,
    /// Until when the server has asked for no requests, and the error with which it did.
    pause: Mutex<Option<(Instant, UnusableReason)>>,
}

/// The result of one HTTP request.
struct Attempt {
    reply: ModelReply,
    cached: CachedTokens,
    /// False if the model has certainly not run.
    may_be_billed: bool,
    is_transient: bool,
    retry_after: Option<Duration>,
}

impl Attempt {
    fn billed(reply: ModelReply) -> Self {
        Self {
            reply,
            cached: CachedTokens::default(),
            may_be_billed: true,
            is_transient: false,
            retry_after: None,
        }
    }
}

pub(super) fn failed(why: UnusableReason) -> ModelReply {
    ModelReply::new(Err(why), None)
}

/// The category reaches logs and chats, so only a plain name is taken.
pub(super) fn refusal(category: &Value) -> UnusableReason {
    let category = category.as_str().filter(|name| is_plain_name(name));
    UnusableReason::Refused {
        category: category.map(str::to_owned),
    }
}

pub(super) fn missed_schema() -> UnusableReason {
    let why = "the provider found that it does not match the schema".to_owned();
    UnusableReason::Malformed { why }
}

/// Builds the reply from the text and tool calls of a provider's message.
pub(super) fn reply_from(
    message: Result<(String, ModelTurn), UnusableReason>,
    usage: Option<TokenUsage>,
) -> ModelReply {
    match message {
        Ok((text, turn)) if text.is_empty() && turn.calls.is_empty() => {
            let why = "it is empty".to_owned();
            ModelReply::new(Err(UnusableReason::Malformed { why }), usage)
        }
        Ok((text, turn)) => ModelReply {
            turn,
            ..ModelReply::new(Ok(text), usage)
        },
        Err(why) => ModelReply::new(Err(why), usage),
    }
}

impl ModelEndpoint {
    pub(super) const fn new(http: reqwest::Client, settings: ModelSettings) -> Self {
        Self {
            http,
            settings,
            pause: Mutex::new(None),
        }
    }

    /// Retries until the model responds, an error is permanent, or `deadline` passes.
    pub(super) async fn call(&self, request: &ModelRequest, deadline: Instant) -> ModelReply {
        // What the call has counted against the caps, also if the deadline interrupts it.
        let cost = AtomicU64::new(0);
        let reply = timeout_at(deadline, self.call_with_retries(request, deadline, &cost)).await;
        ModelReply {
            cost_micro_usd: cost.load(Ordering::Relaxed),
            ..reply.unwrap_or_else(|_| failed(UnusableReason::TimedOut))
        }
    }

    async fn call_with_retries(
        &self,
        request: &ModelRequest,
        deadline: Instant,
        cost: &AtomicU64,
    ) -> ModelReply {
        let ModelSettings {
            budget,
            model,
            price,
            draw,
            ..
        } = &self.settings;
        let body = match self.settings.provider {
            ReasonerProvider::Anthropic => anthropic::request_body(&self.settings, request),
            _ if responses::is_used_by(&self.settings) => {
                responses::request_body(&self.settings, request)
            }
            _ => openai::request_body(&self.settings, request),
        };
        let bytes = body.to_string().len();
        let reserved = reserved_micro_usd(model, *price, bytes, request.output_tokens_max);
        let mut attempts = 0;
        loop {
            if let Err(why) = self.sit_out_pause(deadline).await {
                return failed(why);
            }
            // Each attempt is reserved, because one that broke off may be billed as well.
            let reservation = match budget.reserve(request, reserved).await {
                Ok(reservation) => reservation,
                Err(why) => return failed(why),
            };
            let earlier = cost.fetch_add(reserved, Ordering::Relaxed);
            let mut attempt = self.try_once(&body).await;
            self.note_pause(&attempt);
            let size = CallSize {
                request_bytes: bytes as u64,
                output_tokens_max: request.output_tokens_max,
                has_output: attempt.reply.text.is_ok(),
            };
            let billed = self.bill(&mut attempt, size, reserved);
            cost.store(earlier.saturating_add(billed), Ordering::Relaxed);
            let settling = tokio::spawn(budget.clone().settle(reservation, billed));
            let left = deadline.saturating_duration_since(Instant::now());
            drop(timeout(SETTLE_WAIT.min(left / 2), settling).await);
            attempts += 1;
            let wait = BACKOFF.delay_after(attempts, attempt.retry_after, draw());
            // Gives up now if the pause would end after the deadline.
            if !attempt.is_transient
                || attempts >= ATTEMPTS_MAX
                || Instant::now() + wait >= deadline
            {
                return attempt.reply;
            }
            sleep(wait).await;
        }
    }

    /// Returns what an attempt counts against the caps. Drops token counts that are too high.
    fn bill(&self, attempt: &mut Attempt, size: CallSize, reserved: u64) -> u64 {
        let ModelSettings { model, price, .. } = &self.settings;
        let Some(usage) = attempt.reply.usage else {
            return if attempt.may_be_billed { reserved } else { 0 };
        };
        match size.judge(usage, attempt.cached) {
            Plausibility::Plausible => return cost_micro_usd(model, *price, usage, attempt.cached),
            Plausibility::TooHigh => attempt.reply.usage = None,
            Plausibility::TooLow => {}
        }
        if reserved > 0 {
            tracing::warn!(
                %model, ?usage, request_bytes = size.request_bytes,
                "the server's token counts do not fit the call; its reserved cost counts instead"
            );
        }
        reserved
    }

    /// A `Retry-After` holds for all calls to this model, not only for the one that got it.
    fn note_pause(&self, attempt: &Attempt) {
        if let (Some(delay), Err(why)) = (attempt.retry_after, &attempt.reply.text) {
            let until = Instant::now() + delay;
            let mut pause = self.pause.lock().unwrap_or_else(PoisonError::into_inner);
            if pause.as_ref().is_none_or(|(known, _)| *known < until) {
                *pause = Some((until, why.clone()));
            }
        }
    }

    /// Fails at once if the pause would take more than half of the time that is left, because a
    /// request that is cut off is billed.
    async fn sit_out_pause(&self, deadline: Instant) -> Result<(), UnusableReason> {
        loop {
            let now = Instant::now();
            let pause = self
                .pause
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone();
            let Some((until, why)) = pause.filter(|(until, _)| *until > now) else {
                return Ok(());
            };
            if until - now > deadline.saturating_duration_since(now) / 2 {
                return Err(why);
            }
            sleep_until(until).await;
        }
    }

    async fn try_once(&self, body: &Value) -> Attempt {
        let unreachable = |error: &reqwest::Error| {
            // The message omits the URL, which may contain secrets.
            let why = if error.is_connect() {
                "no connection"
            } else {
                "the connection broke"
            };
            failed(UnusableReason::Unavailable {
                why: why.to_owned(),
            })
        };
        let key = self.settings.key.as_ref();
        let sent_key = key.map(ApiKey::reveal);
        let path = match self.settings.provider {
            ReasonerProvider::Anthropic => anthropic::MESSAGES_PATH,
            _ if responses::is_used_by(&self.settings) => responses::PATH,
            _ => openai::COMPLETIONS_PATH,
        };
        let request = self.build_request(Method::POST, path, sent_key.as_deref());
        let response = match request.json(body).send().await {
            Ok(response) => response,
            Err(error) => {
                return Attempt {
                    may_be_billed: !error.is_connect(),
                    is_transient: true,
                    ..Attempt::billed(unreachable(&error))
                };
            }
        };
        let status = response.status().as_u16();
        let read = picket_http::Response::read(response, RESPONSE_BYTES_MAX).await;
        if (200..=299).contains(&status) {
            return match read {
                Ok(response) if response.is_truncated => {
                    Attempt::billed(failed(UnusableReason::TooLong))
                }
                Ok(response) => self.parse_reply(&response.body),
                Err(error) => Attempt::billed(unreachable(&error)),
            };
        }
        let response = read.ok();
        let answer = response
            .as_ref()
            .and_then(|r| serde_json::from_slice(&r.body).ok());
        let (why, is_transient) = self
            .explain_error(status, &answer.unwrap_or_default(), sent_key.as_deref())
            .await;
        Attempt {
            reply: failed(why),
            cached: CachedTokens::default(),
            may_be_billed: status == STATUS_GATEWAY_TIMEOUT,
            is_transient,
            retry_after: response.and_then(|response| response.retry_after()),
        }
    }

    fn build_request(&self, method: Method, path: &str, key: Option<&str>) -> RequestBuilder {
        let request = self
            .http
            .request(method, format!("{}{path}", self.settings.address));
        let (request, header, scheme) = match self.settings.provider {
            ReasonerProvider::Anthropic => {
                let (name, version) = anthropic::VERSION_HEADER;
                let mut request = request.header(name, version);
                if !self.settings.workspace_id.is_empty() {
                    request = request.header("anthropic-workspace-id", &self.settings.workspace_id);
                }
                (request, "x-api-key", "")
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
        let key = self.settings.key.as_ref().map(ApiKey::reveal);
        let request = self.build_request(Method::GET, served::MODEL_LIST_PATH, key.as_deref());
        let response = picket_http::send(
            request.timeout(served::MODEL_LIST_TIMEOUT),
            served::MODEL_LIST_BYTES_MAX,
        )
        .await;
        served::describe_missing_model(
            &self.settings.model,
            &serde_json::from_slice(&response.ok()?.body).ok()?,
        )
    }

    fn parse_reply(&self, bytes: &[u8]) -> Attempt {
        let Ok(answer) = serde_json::from_slice::<Value>(bytes) else {
            // Something other than the model has answered, such as a proxy with its sign-in page.
            let why = "the server's response is not JSON".to_owned();
            return Attempt::billed(failed(UnusableReason::Unavailable { why }));
        };
        let reply = match self.settings.provider {
            ReasonerProvider::Anthropic => anthropic::parse_reply(&self.settings.model, &answer),
            _ if responses::is_used_by(&self.settings) => responses::parse_reply(&answer),
            _ => openai::parse_reply(&answer),
        };
        Attempt {
            cached: CachedTokens::of(&answer["usage"]),
            ..Attempt::billed(reply)
        }
    }

    /// Returns the reason of an error response, and whether a retry may succeed.
    async fn explain_error(
        &self,
        status: u16,
        answer: &Value,
        sent_key: Option<&str>,
    ) -> (UnusableReason, bool) {
        // Gemini wraps its error in an array.
        let answer = answer.get(0).unwrap_or(answer);
        let code = error_code(answer).unwrap_or_default();
        let mut why = format!("status {status} {code}").trim_end().to_owned();
        // The message about a wrong key quotes a part of the key.
        if status != 401
            && let Some(message) = self.error_message(answer, sent_key)
        {
            why = format!("{why}: {message}");
        }
        match status {
            401 => {
                let key = self.settings.key.as_ref().zip(sent_key);
                (
                    UnusableReason::Rejected { why },
                    key.is_some_and(|(key, refused)| key.is_renewed(refused)),
                )
            }
            404 => {
                let why = self.explain_unknown_model().await.unwrap_or(why);
                (UnusableReason::Rejected { why }, false)
            }
            429 | STATUS_OVERLOADED if !has_no_credit(&answer["error"]) => {
                (UnusableReason::RateLimited, true)
            }
            408 | 500..=599 => (UnusableReason::Unavailable { why }, true),
            _ => (UnusableReason::Rejected { why }, false),
        }
    }

    /// Returns the server's message as one short line without secrets, markup or mentions, because
    /// it reaches logs and chats.
    fn error_message(&self, answer: &Value, sent_key: Option<&str>) -> Option<String> {
        let places = [
            &answer["error"]["message"],
            &answer["error"],
            &answer["message"],
        ];
        let message = places.into_iter().find_map(Value::as_str)?;
        let message =
            sent_key.map_or_else(|| message.to_owned(), |key| message.replace(key, "[key]"));
        let plain = |c: char| {
            if c.is_control() || "<>@`".contains(c) {
                ' '
            } else {
                c
            }
        };
        Some(
            (self.settings.redact)(&message)
                .chars()
                .take(ERROR_MESSAGE_CHARS_MAX)
                .map(plain)
                .collect(),
        )
    }
}

fn sensitive_header(text: &str) -> reqwest::header::HeaderValue {
    let mut value = reqwest::header::HeaderValue::from_str(text)
        .unwrap_or(reqwest::header::HeaderValue::from_static(""));
    value.set_sensitive(true);
    value
}

fn has_no_credit(error: &Value) -> bool {
    [
        &error["type"],
        &error["code"],
        &error["details"]["error_code"],
    ]
    .into_iter()
    .filter_map(Value::as_str)
    .any(|code| NO_CREDIT_CODES.contains(&code))
}

/// Returns the provider's error code.
fn error_code(answer: &Value) -> Option<String> {
    let error = &answer["error"];
    let name = error["code"].as_str().or_else(|| error["type"].as_str())?;
    is_plain_name(name).then(|| name.to_owned())
}

fn is_plain_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.');
    (1..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}
