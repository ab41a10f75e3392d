//! Limits the number of attempts and the delays between them.

use picket_core::retry::Backoff;
use std::time::Duration;

/// Exponential back-off with jitter and a limited number of attempts.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct RetryLimits {
    /// The first delay, in milliseconds.
    pub base_ms: u64,
    /// Upper limit for a delay, unless the receiver requests a longer one.
    pub cap_ms: u64,
    /// Number of attempts, including the first.
    pub attempts: u32,
}

/// If the receiver requests a longer delay than this, the call fails and its caller decides.
const RETRY_AFTER_MAX_MS: u64 = 60_000;

impl RetryLimits {
    /// Returns the delay after `tried` failed attempts (at least 1), in milliseconds. Returns
    /// `None` after the last attempt, or if the receiver requests more than a minute.
    /// `requested_ms` is the requested delay (`Retry-After`); the result is never shorter. `draw`
    /// is a random number between 0 and 1.
    #[must_use]
    pub fn wait_ms(&self, tried: u32, requested_ms: Option<u64>, draw: f64) -> Option<u64> {
        if tried >= self.attempts || requested_ms.is_some_and(|asked| asked > RETRY_AFTER_MAX_MS) {
            return None;
        }
        let backoff = Backoff {
            first_ms: self.base_ms,
            max_ms: self.cap_ms,
        };
        Some(
            backoff
                .delay_after(tried, requested_ms.map(Duration::from_millis), draw)
                .as_millis() as u64,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: RetryLimits = RetryLimits {
        base_ms: 200,
        cap_ms: 1000,
        attempts: 5,
    };

    #[test]
    fn delays_grow_to_cap_until_attempts_run_out() {
        let waits: Vec<_> = (1..=5)
            .map(|tried| BACKOFF.wait_ms(tried, None, 1.0))
            .collect();
        assert_eq!(waits, [Some(200), Some(400), Some(800), Some(1000), None]);
        assert_eq!(BACKOFF.wait_ms(2, None, 0.0), Some(200));
        assert_eq!(BACKOFF.wait_ms(1, None, f64::NAN), Some(200));
    }

    #[test]
    fn honours_retry_after_up_to_a_minute() {
        assert!(BACKOFF.wait_ms(1, Some(30_000), 0.0).unwrap() >= 30_000);
        assert_eq!(BACKOFF.wait_ms(1, Some(61_000), 0.0), None);
    }
}
