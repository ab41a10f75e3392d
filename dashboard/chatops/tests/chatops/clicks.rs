//! Clicks buttons, with the requests that Slack would send.

use super::mock::local_client;
use picket_chatops::slack::signature::sign;
use picket_core::secret::Secret;
use picket_core::time::Timestamp;
use picket_test_kit::http::HttpMock;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

pub const SIGNING_SECRET: &str = "signing-secret-0123456789";
pub const APPROVE: &str = "picket_approve";
pub const DENY: &str = "picket_deny";

/// Returns a new click, which has a time and a path for the response of its own.
pub fn click_payload(slack: &HttpMock, user: &str, action: &str, value: &str) -> Value {
    static CLICKS: AtomicU32 = AtomicU32::new(0);
    let ts = format!("1760000000.{:06}", CLICKS.fetch_add(1, Ordering::Relaxed));
    json!({
        "type": "block_actions", "api_app_id": "A1AB", "trigger_id": "1.2.3", "team": { "id": "T1AB", "domain": "ops" },
        "user": { "id": user, "username": "someone", "team_id": "T1AB" }, "channel": { "id": "C1AB", "name": "ops" },
        "response_url": slack.url(&format!("/respond/{ts}")),
        "actions": [{ "type": "button", "action_id": action, "block_id": "b", "value": value, "action_ts": ts }],
    })
}

pub fn response_path(payload: &Value) -> String {
    let url: reqwest::Url = payload["response_url"].as_str().unwrap().parse().unwrap();
    url.path().to_owned()
}

pub fn encode_as_form(payload: &Value) -> String {
    form_urlencoded::Serializer::new(String::new())
        .append_pair("payload", &payload.to_string())
        .finish()
}

/// Returns the headers with the timestamp and the signature of a body that is sent at `now`.
pub fn signed(body: &str, now: Timestamp) -> [String; 2] {
    let timestamp = (now.0 / 1000).to_string();
    let signature = sign(&Secret::new(SIGNING_SECRET), &timestamp, body.as_bytes());
    [timestamp, signature]
}

/// Returns the status of the answer.
pub async fn post_interaction(
    address: SocketAddr,
    body: &str,
    timestamp: &str,
    signature: &str,
) -> u16 {
    let request = local_client()
        .post(format!("http://{address}/slack/interactions"))
        .header("content-type", "application/x-www-form-urlencoded")
        .header("x-slack-request-timestamp", timestamp)
        .header("x-slack-signature", signature)
        .body(body.to_owned());
    request.send().await.unwrap().status().as_u16()
}

pub async fn post_signed(address: SocketAddr, body: &str, now: Timestamp) -> u16 {
    let [timestamp, signature] = signed(body, now);
    post_interaction(address, body, &timestamp, &signature).await
}

/// Sends a click, and returns what the person then sees.
pub async fn click(
    address: SocketAddr,
    slack: &HttpMock,
    payload: &Value,
    now: Timestamp,
) -> Value {
    let status = post_signed(address, &encode_as_form(payload), now).await;
    assert_eq!(status, 200);
    slack.nth_body(&response_path(payload), 1).await
}
