//! Limits the request rate per address, for a bounded number of addresses.

use ratelimit::Ratelimiter;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Beyond this number, a new address replaces another, which then gets a new burst.
const ADDRESSES_MAX: usize = 4096;

pub struct RateLimit {
    interval: Duration,
    burst: u64,
    buckets: BTreeMap<IpAddr, Ratelimiter>,
}

impl RateLimit {
    /// Allows `per_s` requests per second with bursts of `burst`. Both must be positive.
    pub fn new(per_s: f64, burst: f64) -> Self {
        Self {
            interval: Duration::from_secs_f64(per_s.recip()),
            burst: burst.ceil() as u64,
            buckets: BTreeMap::new(),
        }
    }

    /// Counts a request. Returns false if it exceeds the limit.
    pub fn allow(&mut self, from: IpAddr) -> bool {
        if self.buckets.len() >= ADDRESSES_MAX && !self.buckets.contains_key(&from) {
            self.buckets.pop_first();
        }
        let bucket = self.buckets.entry(from).or_insert_with(|| {
            Ratelimiter::builder(1)
                .period(self.interval)
                .max_tokens(self.burst)
                .initial_available(self.burst)
                .build()
                .expect("the rate and the burst are positive")
        });
        bucket.try_wait().is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_each_of_a_bounded_number_of_addresses() {
        let mut limit = RateLimit::new(0.001, 2.0);
        for address in 0..=ADDRESSES_MAX as u32 {
            let allowed = [(); 3].map(|()| limit.allow(address.to_be_bytes().into()));
            assert_eq!(allowed, [true, true, false]);
        }
        assert_eq!(limit.buckets.len(), ADDRESSES_MAX);
    }
}
