//! Waits until reads return the result of a write. Reads on AWS are eventually consistent.

use picket_core::retry::Backoff;
use std::time::Instant;

const BACKOFF: Backoff = Backoff {
    first_ms: 100,
    max_ms: 800,
};

/// The backoff between retries of a read that returned stale data.
#[derive(Default)]
pub(super) struct StaleReadBackoff {
    pauses: u32,
}

impl StaleReadBackoff {
    /// Waits before the next read. Returns false at once if the pause would end after `until`.
    pub(super) async fn pause(&mut self, until: Instant) -> bool {
        self.pauses += 1;
        let delay = BACKOFF.delay(self.pauses, rand::random());
        if Instant::now() + delay > until {
            return false;
        }
        tokio::time::sleep(delay).await;
        true
    }
}
