//! A mock server for Slack, Teams, PagerDuty and webhooks, and the clients of the tests.

use picket_chatops::http::RetryingHttpClient;
use picket_chatops::retry::RetryLimits;
use picket_test_kit::http::{HttpMock, Received, ResponseTemplate, response};
use serde_json::json;
use std::time::Duration;

/// The paths of Slack's new messages and edits.
pub const POSTS: &str = "/api/chat.postMessage";
pub const EDITS: &str = "/api/chat.update";

/// Timeout for waits in tests. It is generous, because only a failing test reaches it.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

pub const SHORT_BACKOFF: RetryLimits = RetryLimits {
    base_ms: 10,
    cap_ms: 40,
    attempts: 3,
};

pub async fn mock_channels() -> HttpMock {
    HttpMock::start(accept).await
}

/// Answers as the channel at the request's path does when all is well.
pub fn accept(request: &Received, before: usize) -> ResponseTemplate {
    let posted = |ts: &str| json!({ "ok": true, "channel": "C1AB", "ts": ts });
    let processed = json!({ "status": "success", "message": "Event processed", "dedup_key": "k" });
    match request.path.as_str() {
        POSTS => response(200, posted(&format!("1700000000.{before:06}"))),
        EDITS => response(200, posted("1")),
        "/pagerduty" => response(202, processed),
        "/teams" => response(202, ""),
        _ => response(200, "ok"),
    }
}

/// Slack reports most errors with the status 200.
pub fn slack_error(error: &str) -> ResponseTemplate {
    response(200, json!({ "ok": false, "error": error }))
}

pub fn http_with_short_backoff() -> RetryingHttpClient {
    RetryingHttpClient::new(Duration::from_secs(5), SHORT_BACKOFF).unwrap()
}

/// Returns a client for plain HTTP on loopback. It saves the time to read the system's CAs.
pub fn local_client() -> reqwest::Client {
    let client = picket_http::client().no_proxy().tls_certs_only([]);
    client.timeout(WAIT_TIMEOUT).build().unwrap()
}
