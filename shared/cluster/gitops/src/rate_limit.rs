//! Recognises rate limits (docs.github.com: "Rate limits for the REST API"; docs.gitlab.com: "User
//! and IP rate limits").

use crate::http::text_at;
use jiff::fmt::rfc2822::DateTimeParser;
use picket_http::Response;
use serde_json::Value;
use std::time::Duration;

/// The pause that GitHub asks for if a response names none.
const DEFAULT_PAUSE: Duration = Duration::from_secs(60);
/// The longest pause to accept from a server. GitHub's rate limits reset every hour.
const PAUSE_MAX_S: i64 = 3600;

/// Returns how long to wait before the next request, or `None` if the response is not a rate limit.
pub(crate) fn requested_pause(response: &Response) -> Option<Duration> {
    if !matches!(response.status, 403 | 429) {
        return None;
    }
    if let Some(pause) = response.retry_after() {
        return Some(pause);
    }
    if response.header("x-ratelimit-remaining") == Some("0") {
        return Some(time_until_reset(response).unwrap_or(DEFAULT_PAUSE));
    }
    // GitHub's secondary rate limits may set no header, so check the body's documentation link.
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let is_secondary = text_at(&body, "/documentation_url").contains("rate-limits");
    (response.status == 429 || is_secondary).then_some(DEFAULT_PAUSE)
}

/// Returns the time until the rate limit resets, by the server's clock, which may differ from this
/// machine's.
fn time_until_reset(response: &Response) -> Option<Duration> {
    let reset_s: i64 = response.header("x-ratelimit-reset")?.parse().ok()?;
    let now = DateTimeParser::new()
        .parse_timestamp(response.header("date")?)
        .ok()?;
    let left_s = reset_s
        .saturating_sub(now.as_second())
        .clamp(1, PAUSE_MAX_S);
    Some(Duration::from_secs(left_s.unsigned_abs()))
}
