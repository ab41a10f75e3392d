//! Computes until when a lease can be relied on, from the coordinator's answers and the times of
//! the requests. This module reads no clock.
//!
//! **The rule.** After an answer that grants or renews a lease for `ttl`, the lease can be relied
//! on until `sent + (min(ttl, notice) − clock_jump) · (1 − drift)`, where `sent` is the holder's
//! monotonic clock when the request was *sent*.
//!
//! **Why it is safe.**
//! - The coordinator counts the TTL from when it applied the command, which is after `sent`.
//! - Its replicated clock follows the leaders' clocks. A change of leader can move it forward by up
//!   to `clock_jump` at the expense of a lease; leases are extended by anything beyond that.
//! - `drift` is how much faster the leader's clock may run than the holder's.
//! - If a request with higher priority waits, the coordinator gives notice and the lease ends
//!   before its TTL. The holder learns of the notice only when it renews. Until an answer to a
//!   later request arrives, it therefore relies on no more than the length of a notice: `ttl / 2`,
//!   but at least `preempt_grace` and at most `preempt_grace_max`.
//! - A notice names the end of the lease in coordinator time. An answer without a notice bounds the
//!   difference between the two clocks: when the request was sent, the coordinator's clock showed
//!   at most `expires_at − ttl`.
//!
//! **What it does not cover.** The process may be paused between checking the clock and writing,
//! and on some machines the monotonic clock stops during sleep. Fencing tokens cover these cases:
//! the system that is written to must refuse a lower token.

use picket_core::time::Timestamp;
use std::time::{Duration, Instant};

/// Timing guarantees of the coordinator and the allowed clock drift. The defaults match the
/// coordinator's default settings.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct Terms {
    /// The fraction by which the leader's clock may run faster than this machine's.
    pub drift: f64,
    /// Must match the coordinator's `Settings::clock_jump_ms`.
    pub clock_jump_ms: i64,
    /// Must match the coordinator's `Settings::preempt_grace_ms`.
    pub preempt_grace_ms: i64,
    /// Must match the coordinator's `Settings::preempt_grace_max_ms`.
    pub preempt_grace_max_ms: i64,
}

impl Default for Terms {
    fn default() -> Self {
        Self {
            drift: 0.01,
            clock_jump_ms: 2_000,
            preempt_grace_ms: 5_000,
            preempt_grace_max_ms: 60_000,
        }
    }
}

impl Terms {
    /// Returns how long the holder can rely on a lease after sending the request, if the answer has
    /// no preemption notice. Zero if the TTL is too short.
    #[must_use]
    pub fn reliance(&self, ttl_ms: i64) -> Duration {
        let notice_ms = (ttl_ms / 2).clamp(
            self.preempt_grace_ms,
            self.preempt_grace_max_ms.max(self.preempt_grace_ms),
        );
        self.safe_local_duration(ttl_ms.min(notice_ms))
    }

    /// Returns a duration on this machine's clock that surely ends before `ms` have passed on
    /// the coordinator's clock.
    fn safe_local_duration(&self, ms: i64) -> Duration {
        let ms = ms.saturating_sub(self.clock_jump_ms).max(0);
        Duration::from_millis((ms as f64 * (1.0 - self.drift)).floor() as u64)
    }
}

/// The times in an answer that grants or renews a lease.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Granted {
    /// When the lease expires, on the coordinator's clock.
    pub expires_at: Timestamp,
    /// When the lease will be preempted, on the coordinator's clock. `None` if no preemption is
    /// pending.
    pub preempt_at: Option<Timestamp>,
}

/// Tracks how long one lease can be relied on.
#[derive(Clone, Debug, PartialEq)]
pub struct Tenure {
    terms: Terms,
    ttl_ms: i64,
    until: Instant,
    confirmed: Instant,
    /// A local instant, and an upper bound on what the coordinator's clock showed at that instant.
    clock: (Instant, Timestamp),
    notice: Option<Instant>,
}

impl Tenure {
    /// Starts tracking a new lease. `granted` must be the answer to the request sent at
    /// `sent`, not to an earlier one.
    #[must_use]
    pub fn begin(terms: Terms, ttl_ms: i64, sent: Instant, granted: Granted) -> Self {
        let clock = (sent, granted.expires_at.plus_ms(ttl_ms.saturating_neg()));
        let mut tenure = Self {
            terms,
            ttl_ms,
            until: sent,
            confirmed: sent,
            clock,
            notice: None,
        };
        tenure.confirm(sent, granted);
        tenure
    }

    /// Updates how long the lease can be relied on, from the answer to a renewal that was sent at
    /// `sent` with the same TTL.
    pub fn confirm(&mut self, sent: Instant, granted: Granted) {
        self.confirmed = sent;
        if let Some(at) = granted.preempt_at {
            let (when, coordinator_time) = self.clock;
            let ends = when
                + self
                    .terms
                    .safe_local_duration(at.min(granted.expires_at).since_ms(coordinator_time));
            self.notice = Some(ends);
            // A preemption notice never shortens the time that an earlier answer guaranteed.
            self.until = self.until.max(ends);
        } else {
            self.clock = (
                sent,
                granted.expires_at.plus_ms(self.ttl_ms.saturating_neg()),
            );
            self.notice = None;
            self.until = self.until.max(sent + self.terms.reliance(self.ttl_ms));
        }
    }

    /// The lease can be relied on before this instant, but not after it.
    #[must_use]
    pub const fn until(&self) -> Instant {
        self.until
    }

    /// Returns when the lease will be preempted, if a request with higher priority is waiting.
    /// Renewals do not postpone the preemption.
    #[must_use]
    pub const fn notice(&self) -> Option<Instant> {
        self.notice
    }

    /// Returns when to renew the lease: after a third of its remaining time, which leaves time for
    /// two failed renewals.
    #[must_use]
    pub fn renew_at(&self) -> Instant {
        self.confirmed + self.until.saturating_duration_since(self.confirmed) / 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL_MS: i64 = 30_000;

    fn test_terms() -> Terms {
        Terms {
            drift: 0.1,
            clock_jump_ms: 1_000,
            preempt_grace_ms: 5_000,
            preempt_grace_max_ms: 60_000,
        }
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Returns the coordinator's answer to a lease request that it applied at `now_ms` on its
    /// clock.
    fn lease_answer_at(now_ms: i64) -> Granted {
        Granted {
            expires_at: Timestamp(now_ms + TTL_MS),
            preempt_at: None,
        }
    }

    #[test]
    fn safe_lease_time_allows_for_preemption_clock_jump_and_drift() {
        let terms = test_terms();
        assert_eq!(
            terms.reliance(TTL_MS),
            ms(12_600),
            "the holder should rely on half the TTL, less 1 s for a clock jump and 10 % for drift"
        );
        assert_eq!(
            terms.reliance(6_000),
            ms(3_600),
            "a short TTL should use the minimum preemption grace period of 5 s"
        );
        assert_eq!(
            terms.reliance(3_600_000),
            ms(53_100),
            "a long TTL should use the maximum preemption grace period of 60 s"
        );
        assert_eq!(
            terms.reliance(1_000),
            ms(0),
            "a TTL within the possible clock jump should not be relied on at all"
        );
        let sent = Instant::now();
        let tenure = Tenure::begin(terms, TTL_MS, sent, lease_answer_at(1_000_000));
        assert_eq!(
            tenure.until(),
            sent + ms(12_600),
            "the lease time should be counted from when the request was sent"
        );
        assert_eq!(tenure.renew_at(), sent + ms(4_200));
        assert_eq!(tenure.notice(), None);
    }

    #[test]
    fn renewal_never_shortens_the_lease() {
        let sent = Instant::now();
        let mut tenure = Tenure::begin(test_terms(), TTL_MS, sent, lease_answer_at(1_000_000));
        tenure.confirm(sent + ms(4_000), lease_answer_at(1_004_100));
        assert_eq!(tenure.until(), sent + ms(16_600));
        // The answer to an earlier renewal arrives late. It must not shorten the lease.
        tenure.confirm(sent + ms(3_000), lease_answer_at(1_003_000));
        assert_eq!(tenure.until(), sent + ms(16_600));
    }

    #[test]
    fn preemption_notice_sets_lease_end_in_coordinator_time() {
        let sent = Instant::now();
        let mut tenure = Tenure::begin(test_terms(), TTL_MS, sent, lease_answer_at(1_000_000));
        tenure.confirm(sent + ms(4_000), lease_answer_at(1_004_000));
        // At 1_006_000 the coordinator announced that it will preempt the lease in 15 s.
        let noticed = Granted {
            expires_at: Timestamp(1_021_000),
            preempt_at: Some(Timestamp(1_021_000)),
        };
        tenure.confirm(sent + ms(8_000), noticed);
        let ends = sent + ms(4_000) + ms(14_400);
        assert_eq!(
            (tenure.until(), tenure.notice()),
            (ends, Some(ends)),
            "the lease should end 17 s after the renewal at 1_004_000, less 1 s for a clock jump \
             and 10 % for drift"
        );
        // While a preemption is pending, a renewal does not extend the lease.
        tenure.confirm(sent + ms(12_000), noticed);
        assert_eq!(tenure.until(), ends);
        // The higher-priority request left the queue, so this renewal extends the lease again.
        tenure.confirm(sent + ms(13_000), lease_answer_at(1_013_000));
        assert_eq!((tenure.until(), tenure.notice()), (sent + ms(25_600), None));
    }

    /// With any delay, clock jump and drift, the coordinator still holds the lease for
    /// this holder at `until`.
    #[test]
    fn holder_always_stops_before_the_lease_expires() {
        for case in 0..2_000u64 {
            let draw = |salt: u64, below: u64| {
                (case
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(salt * 1_442_695_040_888_963_407)
                    >> 33)
                    % below
            };
            let (delay, jump, fast) = (draw(1, 5_000), draw(2, 1_001), draw(3, 100));
            let ttl_ms = 1_000 + draw(4, 120_000) as i64;
            let sent = Instant::now();
            // The coordinator's clock, which runs faster than ours by `fast` per mille.
            let clock = |after: Duration| {
                5_000_000.0 + after.as_secs_f64() * 1_000.0 * (1.0 + fast as f64 / 1_000.0)
            };
            let applied = clock(ms(delay)) as i64;
            let granted = Granted {
                expires_at: Timestamp(applied + ttl_ms),
                preempt_at: None,
            };
            let tenure = Tenure::begin(test_terms(), ttl_ms, sent, granted);
            let relied = tenure.until() - sent;
            // The worst case: a preemption is announced right after the grant, and a new leader's
            // clock jumps forward.
            let notice_ms = (ttl_ms / 2).clamp(5_000, 60_000).min(ttl_ms);
            let at_until = clock(relied) + jump as f64;
            assert!(
                relied.is_zero() || at_until <= (applied + notice_ms) as f64 + 1.0,
                "case {case}: the holder relies on the lease until {at_until}, but it can be \
                 preempted at {applied} + {notice_ms}"
            );
        }
    }
}
