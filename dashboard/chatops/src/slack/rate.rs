//! Limits the request rate per address with a token bucket, for a bounded number of addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// The token buckets by address. The caller passes the time.
#[derive(Debug)]
pub struct RateLimit {
    per_s: f64,
    burst: f64,
    sources_max: usize,
    buckets: BTreeMap<IpAddr, TokenBucket>,
}

#[derive(Debug)]
struct TokenBucket {
    tokens: f64,
    at_ms: u64,
}

impl RateLimit {
    /// Allows `per_s` requests per second with bursts of `burst` (at least 1). Tracks at most
    /// `sources_max` addresses and removes the one without requests for the longest time.
    #[must_use]
    pub fn new(per_s: f64, burst: f64, sources_max: usize) -> Self {
        Self {
            per_s,
            burst: burst.max(1.0),
            sources_max: sources_max.max(1),
            buckets: BTreeMap::new(),
        }
    }

    /// Counts a request at `now_ms` on any monotonic clock. Returns false if it exceeds the limit.
    pub fn allow(&mut self, from: IpAddr, now_ms: u64) -> bool {
        if !self.buckets.contains_key(&from) && self.buckets.len() >= self.sources_max {
            let silent = self
                .buckets
                .iter()
                .min_by_key(|(_, b)| b.at_ms)
                .map(|(ip, _)| *ip);
            silent.map(|ip| self.buckets.remove(&ip));
        }
        let bucket = self.buckets.entry(from).or_insert(TokenBucket {
            tokens: self.burst,
            at_ms: now_ms,
        });
        let passed_s = now_ms.saturating_sub(bucket.at_ms) as f64 / 1000.0;
        bucket.tokens = passed_s.mul_add(self.per_s, bucket.tokens).min(self.burst);
        bucket.at_ms = bucket.at_ms.max(now_ms);
        let is_free = bucket.tokens >= 1.0;
        if is_free {
            bucket.tokens -= 1.0;
        }
        is_free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_rate_after_burst() {
        let mut limit = RateLimit::new(2.0, 3.0, 10);
        let one: IpAddr = [10, 0, 0, 1].into();
        let taken: Vec<_> = (0..5).map(|_| limit.allow(one, 0)).collect();
        assert_eq!(taken, [true, true, true, false, false]);
        assert!(
            limit.allow([10, 0, 0, 2].into(), 0),
            "the limit for one address should not affect another"
        );
        assert_eq!(
            (
                limit.allow(one, 400),
                limit.allow(one, 500),
                limit.allow(one, 500)
            ),
            (false, true, false)
        );
    }

    #[test]
    fn number_of_tracked_addresses_is_bounded() {
        let mut limit = RateLimit::new(1.0, 1.0, 2);
        for last in 0..100 {
            limit.allow([10, 0, 0, last].into(), u64::from(last));
        }
        assert_eq!(limit.buckets.len(), 2);
    }
}
