//! Posts to Slack through an incoming webhook, or as a bot that can also update its
//! messages (Slack, "Sending messages using incoming webhooks", "chat.postMessage",
//! "chat.update", "Rate limits").

use super::bot_token::BotToken;
use super::message::SlackMessage;
use super::response_url::ResponseUrl;
use crate::http::{HttpResponse, ResponseOutcome, RetryingHttpClient, parse_secure_url};
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

/// Identifies a posted message for updates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostedMessageRef {
    /// The channel id from Slack's response, or the installation that an alert's key names.
    pub channel: String,
    /// The message's timestamp, which is its id.
    pub ts: String,
    /// The stop epoch that is signed into the buttons of a request for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_epoch: Option<u64>,
}

/// How messages are posted.
#[derive(Clone)]
pub enum SlackTransport {
    /// Posts through an incoming webhook, which is bound to one channel.
    Webhook(Url),
    /// Posts through the Web API with a bot token.
    Bot {
        token: BotToken,
        channel: String,
        /// The address of the Web API, ending with a slash.
        api: Url,
    },
}

impl fmt::Debug for SlackTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Webhook(_) => f.write_str("Webhook(hidden)"),
            Self::Bot { channel, api, .. } => f
                .debug_struct("Bot")
                .field("channel", channel)
                .field("api", &api.as_str())
                .finish_non_exhaustive(),
        }
    }
}

impl SlackTransport {
    /// Posts through an incoming webhook.
    ///
    /// # Errors
    /// `Refused` if the address is invalid.
    pub fn webhook(address: &Secret) -> PortResult<Self> {
        parse_secure_url(address.expose())
            .map(Self::Webhook)
            .map_err(|why| PortError::refused("slack.webhook", why))
    }

    /// Posts as a bot.
    ///
    /// # Errors
    /// `Refused` if the address of the Web API is invalid.
    pub fn bot(token: impl Into<BotToken>, channel: &str, api: &str) -> PortResult<Self> {
        let api = parse_secure_url(api).map_err(|why| PortError::refused("slack.api_url", why))?;
        Ok(Self::Bot {
            token: token.into(),
            channel: channel.to_owned(),
            api,
        })
    }
}

#[derive(Clone, Debug)]
pub struct SlackClient {
    http: RetryingHttpClient,
    transport: SlackTransport,
}

/// A response of the Web API, for successes and errors.
#[derive(Deserialize)]
struct ApiResponse {
    ok: bool,
    error: Option<String>,
    channel: Option<String>,
    ts: Option<String>,
}

/// Errors of the Web API after which a retry may succeed.
const TRANSIENT_ERRORS: &[&str] = &[
    "ratelimited",
    "rate_limited",
    "internal_error",
    "fatal_error",
    "service_unavailable",
    "request_timeout",
];
/// Errors that mean that a message can no longer be updated. A new one is posted instead.
const NOT_EDITABLE_ERRORS: &[&str] = &[
    "message_not_found",
    "cant_update_message",
    "edit_window_closed",
    "channel_not_found",
];

impl SlackClient {
    #[must_use]
    pub const fn new(http: RetryingHttpClient, transport: SlackTransport) -> Self {
        Self { http, transport }
    }

    /// Posts a message. For a bot, returns a reference for updates.
    ///
    /// # Errors
    /// Same as [`RetryingHttpClient::post`]; also `Refused` if the Web API reports an error with status 200.
    pub async fn post(&self, message: &SlackMessage) -> PortResult<Option<PostedMessageRef>> {
        match &self.transport {
            SlackTransport::Webhook(url) => {
                let what = "Slack's incoming webhook";
                self.http
                    .post(what, url, None, &message.to_post_body(None), |reply| {
                        reply.outcome_by_status(what)
                    })
                    .await?;
                Ok(None)
            }
            SlackTransport::Bot { channel, .. } => {
                let response = self
                    .call_web_api("chat.postMessage", &message.to_post_body(Some(channel)))
                    .await?;
                Ok(response
                    .channel
                    .zip(response.ts)
                    .map(|(channel, ts)| PostedMessageRef {
                        channel,
                        ts,
                        stop_epoch: None,
                    }))
            }
        }
    }

    /// Updates a posted message. A webhook cannot update messages, so a new one is posted.
    ///
    /// # Errors
    /// Same as [`SlackClient::post`]; also `NotFound` if the message can no longer be updated.
    pub async fn update(&self, post: &PostedMessageRef, message: &SlackMessage) -> PortResult<()> {
        match &self.transport {
            SlackTransport::Webhook(_) => self.post(message).await.map(drop),
            SlackTransport::Bot { .. } => self
                .call_web_api(
                    "chat.update",
                    &message.to_update_body(&post.channel, &post.ts),
                )
                .await
                .map(drop),
        }
    }

    /// Replies in the thread of a message. Only for a bot.
    ///
    /// # Errors
    /// Same as [`SlackClient::post`].
    pub async fn reply_in_thread(
        &self,
        channel: &str,
        thread: &str,
        message: &SlackMessage,
    ) -> PortResult<()> {
        let mut body = message.to_post_body(Some(channel));
        body["thread_ts"] = thread.into();
        self.call_web_api("chat.postMessage", &body).await.map(drop)
    }

    /// Calls a read-only method of the Web API. Requires a bot token.
    ///
    /// # Errors
    /// Same as [`SlackClient::post`].
    pub async fn call_read_method(
        &self,
        method: &str,
        query: &[(&str, &str)],
    ) -> PortResult<Value> {
        let SlackTransport::Bot { token, api, .. } = &self.transport else {
            return Err(missing_bot_token_error(method));
        };
        let what = format!("Slack's {method}");
        let mut url = api
            .join(method)
            .map_err(|e| PortError::refused(what.clone(), e.to_string()))?;
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        let reply = self
            .http
            .get(&what, &url, Some(&token.current()), |reply| {
                classify_api_response(method, &what, reply)
            })
            .await?;
        serde_json::from_slice(&reply.body).map_err(|e| PortError::Unavailable {
            what,
            why: e.to_string(),
        })
    }

    /// Responds to a button click.
    ///
    /// # Errors
    /// Same as [`RetryingHttpClient::post`].
    pub async fn respond_to_button_click(&self, to: &ResponseUrl, body: &Value) -> PortResult<()> {
        let what = "Slack's response_url";
        self.http
            .post(what, to.url(), None, body, |reply| {
                reply.outcome_by_status(what)
            })
            .await
            .map(drop)
    }

    async fn call_web_api(&self, method: &str, body: &Value) -> PortResult<ApiResponse> {
        let SlackTransport::Bot { token, api, .. } = &self.transport else {
            return Err(missing_bot_token_error(method));
        };
        let what = format!("Slack's {method}");
        let url = api
            .join(method)
            .map_err(|e| PortError::refused(what.clone(), e.to_string()))?;
        let shown = token.current();
        let mut posted = self
            .http
            .post(&what, &url, Some(&shown), body, |reply| {
                classify_api_response(method, &what, reply)
            })
            .await;
        // The message was not posted. Retry if the token has been renewed in the meantime.
        if matches!(posted, Err(PortError::Refused { .. }))
            && let Some(renewed) = token.replacement_for_refused(&shown)
        {
            posted = self
                .http
                .post(&what, &url, Some(&renewed), body, |reply| {
                    classify_api_response(method, &what, reply)
                })
                .await;
        }
        serde_json::from_slice(&posted?.body).map_err(|_| PortError::Unavailable {
            what,
            why: "the response is not JSON".to_owned(),
        })
    }
}

fn missing_bot_token_error(method: &str) -> PortError {
    PortError::refused(method, "there is no bot token")
}

/// Decides whether a Web API call succeeded, should be retried or failed. Slack reports errors in
/// the body, with status 200.
fn classify_api_response(method: &str, what: &str, reply: &HttpResponse) -> ResponseOutcome {
    match reply.outcome_by_status(what) {
        ResponseOutcome::Done => {}
        other => return other,
    }
    match serde_json::from_slice::<ApiResponse>(&reply.body) {
        Err(_) => ResponseOutcome::Retry("the response is not JSON".to_owned()),
        Ok(response) if response.ok => ResponseOutcome::Done,
        Ok(response) => {
            let error = crate::text::sanitize_line(&response.error.unwrap_or_default(), 100);
            if TRANSIENT_ERRORS.contains(&error.as_str()) {
                ResponseOutcome::Retry(error)
            } else if NOT_EDITABLE_ERRORS.contains(&error.as_str()) && method == "chat.update" {
                ResponseOutcome::Fail(PortError::NotFound {
                    what: format!("the message ({error})"),
                })
            } else {
                let why = format!("{error}; check the app's scopes, channel and token");
                ResponseOutcome::Fail(PortError::refused(what, why))
            }
        }
    }
}
