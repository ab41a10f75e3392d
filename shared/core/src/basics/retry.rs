//! The delay between two attempts of a call.

use std::time::Duration;

/// Exponential backoff with jitter.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Backoff {
    pub first_ms: u64,
    pub max_ms: u64,
}

impl Backoff {
    /// Returns the delay after `failures` consecutive failures, counted from 1. The random number
    /// `draw` in 0..=1 selects between half of the delay and all of it, so that clients do not
    /// retry at the same time.
    #[must_use]
    pub fn delay(self, failures: u32, draw: f64) -> Duration {
        let draw = if draw.is_finite() {
            draw.clamp(0.0, 1.0)
        } else {
            1.0
        };
        let full_ms = self
            .first_ms
            .saturating_mul(1 << failures.saturating_sub(1).min(20))
            .min(self.max_ms);
        let half_ms = full_ms / 2;
        Duration::from_millis(full_ms - half_ms + (half_ms as f64 * draw) as u64)
    }

    /// Like [`Self::delay`], but follows a delay that the server has requested. Adds jitter to it,
    /// because many clients may have received the same value.
    #[must_use]
    pub fn delay_after(self, failures: u32, requested: Option<Duration>, draw: f64) -> Duration {
        let own = self.delay(failures, draw);
        requested.map_or(own, |requested| requested.saturating_add(own / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff {
        first_ms: 200,
        max_ms: 1000,
    };

    #[test]
    fn doubles_up_to_the_maximum() {
        let delays =
            |draw| [1, 2, 3, 4, u32::MAX].map(|failures| BACKOFF.delay(failures, draw).as_millis());
        assert_eq!(delays(1.0), [200, 400, 800, 1000, 1000]);
        assert_eq!(delays(0.0), [100, 200, 400, 500, 500]);
        assert_eq!(delays(f64::NAN), delays(1.0));
    }

    #[test]
    fn waits_a_little_longer_than_the_server_requests() {
        let delay = |draw| {
            BACKOFF
                .delay_after(1, Some(Duration::from_secs(3)), draw)
                .as_millis()
        };
        assert_eq!([0.0, 1.0].map(delay), [3050, 3100]);
    }
}
