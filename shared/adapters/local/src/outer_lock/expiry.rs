//! Tracks how long a holder can rely on a lock without contacting the server.

use picket_core::scope::Scope;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Returns monotonic milliseconds since an arbitrary start. Changes of the wall clock do not affect
/// it.
pub type Stopwatch = Arc<dyn Fn() -> u64 + Send + Sync>;

/// A stopwatch on the machine's monotonic clock.
#[must_use]
pub fn monotonic_stopwatch() -> Stopwatch {
    let started = Instant::now();
    Arc::new(move || u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX))
}

type ScopeAndHolder = (Scope, String);

/// The time until which each lock is certain to be held, based on the server's confirmations.
pub struct ExpiryTracker {
    stopwatch: Stopwatch,
    drift: f64,
    until_ms: Mutex<BTreeMap<ScopeAndHolder, u64>>,
}

impl fmt::Debug for ExpiryTracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExpiryTracker")
            .field("drift", &self.drift)
            .field("until_ms", &self.until_ms)
            .finish_non_exhaustive()
    }
}

impl ExpiryTracker {
    /// `drift` is the safety margin for clock drift: the fraction (0..1) that the tracker subtracts
    /// from each TTL.
    #[must_use]
    pub fn new(stopwatch: Stopwatch, drift: f64) -> Self {
        Self {
            stopwatch,
            drift,
            until_ms: Mutex::default(),
        }
    }

    /// Call this before sending a request for `ttl_ms`, and pass the result to
    /// [`ExpiryTracker::confirm`].
    ///
    /// Limits the tracked expiry time to the new TTL, because the server may apply a shorter TTL
    /// even if its response is lost.
    #[must_use]
    pub fn begin_request(&self, scope: &Scope, holder: &str, ttl_ms: u64) -> u64 {
        let sent_ms = (self.stopwatch)();
        let end_ms = self.held_until_ms(sent_ms, ttl_ms);
        if let Some(until_ms) = self.lock().get_mut(&scope_and_holder(scope, holder)) {
            *until_ms = end_ms.min(*until_ms);
        }
        sent_ms
    }

    /// Records that the server granted the request sent at `sent_ms`.
    pub fn confirm(&self, scope: &Scope, holder: &str, sent_ms: u64, ttl_ms: u64) {
        let now_ms = (self.stopwatch)();
        let mut held = self.lock();
        // Drops expired locks that were never released, so that the map does not grow.
        held.retain(|_, until_ms| *until_ms > now_ms);
        held.insert(
            scope_and_holder(scope, holder),
            self.held_until_ms(sent_ms, ttl_ms),
        );
    }

    /// Stops tracking a lock that is lost or about to be released.
    pub fn stop_tracking(&self, scope: &Scope, holder: &str) {
        self.lock().remove(&scope_and_holder(scope, holder));
    }

    /// Returns how much longer the holder can rely on the lock, or 0 if it cannot.
    #[must_use]
    pub fn remaining_ms(&self, scope: &Scope, holder: &str) -> u64 {
        let now_ms = (self.stopwatch)();
        self.lock()
            .get(&scope_and_holder(scope, holder))
            .map_or(0, |until_ms| until_ms.saturating_sub(now_ms))
    }

    fn held_until_ms(&self, sent_ms: u64, ttl_ms: u64) -> u64 {
        sent_ms.saturating_add((ttl_ms as f64 * (1.0 - self.drift)).floor() as u64)
    }

    /// Ignores poisoning, because each change is a single map operation and leaves the map
    /// consistent.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ScopeAndHolder, u64>> {
        self.until_ms.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn scope_and_holder(scope: &Scope, holder: &str) -> ScopeAndHolder {
    (scope.clone(), holder.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    fn sample_scope() -> Scope {
        Scope::Cluster("east".into())
    }

    fn tracker_with_manual_clock() -> (Arc<AtomicU64>, ExpiryTracker) {
        let now = Arc::new(AtomicU64::new(5_000));
        let read = Arc::clone(&now);
        (
            now,
            ExpiryTracker::new(Arc::new(move || read.load(Ordering::SeqCst)), 0.1),
        )
    }

    #[test]
    fn expiry_counts_from_send_time_with_drift_margin() {
        let (now, tracker) = tracker_with_manual_clock();
        let sent_ms = tracker.begin_request(&sample_scope(), "a", 1_000);
        assert_eq!(
            tracker.remaining_ms(&sample_scope(), "a"),
            0,
            "nothing is confirmed yet"
        );
        now.store(5_300, Ordering::SeqCst);
        tracker.confirm(&sample_scope(), "a", sent_ms, 1_000);
        assert_eq!(
            tracker.remaining_ms(&sample_scope(), "a"),
            600,
            "90 % of the TTL should remain, minus the 300 ms that the response took"
        );
        assert_eq!(tracker.remaining_ms(&sample_scope(), "b"), 0);
        now.store(5_900, Ordering::SeqCst);
        assert_eq!(tracker.remaining_ms(&sample_scope(), "a"), 0);
        now.store(9_000, Ordering::SeqCst);
        assert_eq!(
            tracker.remaining_ms(&sample_scope(), "a"),
            0,
            "an expired lock stays expired"
        );
    }

    #[test]
    fn unanswered_request_can_only_shorten_lock() {
        let (_now, tracker) = tracker_with_manual_clock();
        let sent_ms = tracker.begin_request(&sample_scope(), "a", 1_000);
        tracker.confirm(&sample_scope(), "a", sent_ms, 1_000);
        let _unanswered = tracker.begin_request(&sample_scope(), "a", 10_000);
        assert_eq!(tracker.remaining_ms(&sample_scope(), "a"), 900);
        let _unanswered = tracker.begin_request(&sample_scope(), "a", 100);
        assert_eq!(tracker.remaining_ms(&sample_scope(), "a"), 90);
    }

    #[test]
    fn forgets_released_and_expired_locks() {
        let (now, tracker) = tracker_with_manual_clock();
        tracker.confirm(&sample_scope(), "a", 5_000, 1_000);
        tracker.confirm(&sample_scope(), "b", 5_000, 1_000);
        tracker.stop_tracking(&sample_scope(), "b");
        assert_eq!(tracker.remaining_ms(&sample_scope(), "b"), 0);
        now.store(7_000, Ordering::SeqCst);
        tracker.confirm(&sample_scope(), "c", 7_000, 1_000);
        assert_eq!(tracker.lock().len(), 1);
    }
}
