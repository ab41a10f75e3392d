//! Backoff for retries of model calls.

use std::time::Duration;

/// The maximum number of attempts per call, including the first.
pub(super) const ATTEMPTS_MAX: u32 = 4;
const BACKOFF_FIRST: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// Returns the pause after `attempt`, counted from 0. The pause doubles each time and is never shorter than `retry_after`. Half of it is random (`draw` in 0..1), so that rejected clients do not all retry at once.
pub(super) fn backoff(attempt: u32, retry_after: Option<Duration>, draw: f64) -> Duration {
    let step = BACKOFF_FIRST.saturating_mul(1 << attempt.min(10)).min(BACKOFF_MAX);
    let drawn = step.mul_f64(0.5 + 0.5 * draw.clamp(0.0, 1.0));
    retry_after.map_or(drawn, |asked| asked.saturating_add(drawn / 2))
}

/// Parses `retry-after-ms`, or `retry-after` in seconds (RFC 9110, 10.2.3). A date is ignored.
pub(super) fn parse_retry_after(header: impl Fn(&str) -> Option<String>) -> Option<Duration> {
    let number = |name: &str| header(name).and_then(|text| text.trim().parse::<f64>().ok()).filter(|n| n.is_finite() && *n >= 0.0);
    // The result is capped at one hour, which is longer than any deadline.
    number("retry-after-ms")
        .map(|ms| ms / 1000.0)
        .or_else(|| number("retry-after"))
        .map(|seconds| Duration::from_secs_f64(seconds.min(3600.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_with_jitter_and_respects_retry_after() {
        let ms = |attempt, draw| backoff(attempt, None, draw).as_millis();
        assert_eq!((ms(0, 0.0), ms(0, 1.0), ms(1, 1.0), ms(2, 0.0)), (250, 500, 1000, 1000));
        assert_eq!(backoff(40, None, 1.0), BACKOFF_MAX);
        let asked_for = Duration::from_secs(3);
        assert!(backoff(0, Some(asked_for), 0.0) > asked_for && backoff(0, Some(asked_for), 1.0) <= asked_for + BACKOFF_FIRST / 2);
    }

    #[test]
    fn parses_retry_after_headers() {
        let with = |name: &'static str, value: &'static str| parse_retry_after(move |asked| (asked == name).then(|| value.to_owned()));
        assert_eq!(with("retry-after", "2"), Some(Duration::from_secs(2)));
        assert_eq!(with("retry-after-ms", "250"), Some(Duration::from_millis(250)));
        for nothing in ["Fri, 27 Nov 2026 12:00:00 GMT", "-1", "NaN", ""] {
            assert_eq!(with("retry-after", nothing), None, "{nothing}");
        }
        assert_eq!(with("retry-after", "1e300"), Some(Duration::from_secs(3600)));
    }
}
