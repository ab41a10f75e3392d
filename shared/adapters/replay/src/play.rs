//! Plays a recording to a gateway over OTLP/HTTP.

use super::ReplayError;
use super::recording::{Recording, TimedRequest};
use picket_adapters::clock::RunClock;
use picket_core::time::Timestamp;
use std::hash::{BuildHasher, Hasher};
use std::time::Duration;

/// Timeout for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of attempts per request. They take about one minute if the gateway is full or
/// unavailable.
const ATTEMPTS_MAX: u32 = 30;

/// The gateway that a recording is played to.
#[derive(Clone, Debug)]
pub struct ReplayTarget {
    /// OTLP/HTTP address of the gateway, such as `http://127.0.0.1:4318`.
    pub url: String,
    /// A token that the gateway accepts for recorded telemetry.
    pub token: String,
}

/// Progress of a replay.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplayProgress {
    /// Number of requests sent.
    pub moments: u64,
    /// Number of measurements, spans and log records sent.
    pub points: u64,
    /// Number of retries.
    pub retries: u64,
}

/// Sends each request when the clock reaches its time, counted from `start`. Calls `progress` after
/// each request that the gateway has accepted.
///
/// # Errors
/// Returns [`ReplayError::Gateway`] if the gateway rejects a request permanently or stays
/// unavailable.
pub async fn play(
    recording: &Recording,
    target: &ReplayTarget,
    client: &reqwest::Client,
    clock: &RunClock,
    start: Timestamp,
    mut progress: impl FnMut(ReplayProgress),
) -> Result<ReplayProgress, ReplayError> {
    let mut played = ReplayProgress::default();
    for frame in recording.timed_requests(start) {
        tokio::time::sleep(clock.real_time_until(start.plus_ms(frame.offset_ms))).await;
        let signals = frame.signals;
        played.retries += send_timed_request(target, client, frame).await?;
        played.moments += 1;
        played.points += signals;
        progress(played);
    }
    Ok(played)
}

async fn send_timed_request(
    target: &ReplayTarget,
    client: &reqwest::Client,
    frame: TimedRequest,
) -> Result<u64, ReplayError> {
    let url = format!("{}{}", target.url.trim_end_matches('/'), frame.path);
    let body = bytes::Bytes::from(frame.body);
    let mut last = String::new();
    for attempt in 0..ATTEMPTS_MAX {
        let sent = client
            .post(&url)
            .bearer_auth(&target.token)
            .header("content-type", frame.content_type)
            .timeout(REQUEST_TIMEOUT)
            .body(body.clone())
            .send()
            .await;
        let retry_after_s = match sent {
            Ok(response) if response.status().is_success() => return Ok(u64::from(attempt)),
            Ok(response) if matches!(response.status().as_u16(), 429 | 502..=504) => {
                last = response.status().to_string();
                response
                    .headers()
                    .get("retry-after")
                    .and_then(|value| value.to_str().ok()?.parse().ok())
                    .unwrap_or(1_u64)
            }
            Ok(response) => {
                return Err(ReplayError::Gateway {
                    url,
                    why: response.status().to_string(),
                });
            }
            Err(error) => {
                last = error.to_string();
                1
            }
        };
        let jitter_ms = std::hash::RandomState::new().build_hasher().finish() % 500;
        tokio::time::sleep(Duration::from_millis(
            retry_after_s.min(10) * 1_000 + jitter_ms,
        ))
        .await;
    }
    Err(ReplayError::Gateway { url, why: last })
}
