//! Counts what one cluster stores, because NATS limits only a whole stream.

use picket_otlp::Priority;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// What NATS stores beside a message's content: the subject, headers and a frame.
pub const MESSAGE_OVERHEAD_BYTES: usize = 320;

/// An amount that refills at a steady rate.
#[derive(Debug)]
pub struct Budget {
    per_s: f64,
    burst: f64,
    left: f64,
    at: Instant,
}

impl Budget {
    pub const fn new(per_s: f64, burst: f64, now: Instant) -> Self {
        Self {
            per_s,
            burst,
            left: burst,
            at: now,
        }
    }

    /// Returns a budget that allows `total` in any `period`, and a tenth of it at once.
    pub fn per_period(total: u64, period: Duration, now: Instant) -> Self {
        let total = total as f64;
        Self::new(0.9 * total / period.as_secs_f64(), 0.1 * total, now)
    }

    /// Spends the amount, or returns the milliseconds to wait. The last amount may overdraw the
    /// budget, so that none is too large for ever.
    pub fn spend(&mut self, amount: usize, now: Instant) -> Result<(), u64> {
        self.spend_above(0.0, amount, now)
    }

    /// Like [`Self::spend`], but what is less important stops earlier, and so gets only the part of
    /// the rate that the rest leaves.
    pub fn spend_on(&mut self, priority: Priority, amount: usize, now: Instant) -> Result<(), u64> {
        let bursts = match priority {
            // Half of a period's total, because an observer begins with half an hour of history.
            Priority::Essential => -5.0,
            Priority::Evidence => 0.0,
            Priority::Chatter => 0.5,
        };
        self.spend_above(bursts * self.burst, amount, now)
    }

    pub fn refund(&mut self, amount: usize) {
        self.left += amount as f64;
    }

    fn spend_above(&mut self, floor: f64, amount: usize, now: Instant) -> Result<(), u64> {
        let earned = now.saturating_duration_since(self.at).as_secs_f64() * self.per_s;
        (self.left, self.at) = ((self.left + earned).min(self.burst), now);
        if self.left <= floor {
            return Err(((floor - self.left) / self.per_s * 1000.0).clamp(100.0, 60_000.0) as u64);
        }
        self.left -= amount as f64;
        Ok(())
    }
}

/// The size of each topic of a cluster.
#[derive(Debug, Default)]
pub struct TopicSizes {
    sizes: HashMap<String, usize>,
    total: usize,
}

impl TopicSizes {
    /// Records a new value, unless the total would grow beyond `total_max`.
    pub fn replace(&mut self, topic: &str, bytes: usize, total_max: usize) -> bool {
        let size = bytes + MESSAGE_OVERHEAD_BYTES;
        let total = self.total - self.sizes.get(topic).copied().unwrap_or(0) + size;
        if total > total_max.max(self.total) {
            return false;
        }
        self.sizes.insert(topic.to_owned(), size);
        self.total = total;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_sender_gets_its_total_and_no_more() {
        let (start, hour) = (Instant::now(), Duration::from_secs(3_600));
        let mut budget = Budget::per_period(100_000, hour, start);
        let times = (0..3_600).map(|s| start + Duration::from_secs(s));
        let accepted = times.filter(|now| budget.spend(100, *now).is_ok()).count();
        assert!((995..=1_001).contains(&accepted), "{accepted}");
    }

    #[test]
    fn flood_leaves_metrics_their_history_and_the_whole_rate() {
        let (start, hour) = (Instant::now(), Duration::from_secs(3_600));
        // The rate is 750 for each interval of 30 seconds.
        let mut budget = Budget::per_period(100_000, hour, start);
        for interval in 0..240 {
            let now = start + Duration::from_secs(30 * interval);
            while budget.spend_on(Priority::Evidence, 100, now).is_ok() {}
            let due = if interval == 0 { 60 } else { 1 };
            for _ in 0..due {
                assert_eq!(budget.spend_on(Priority::Essential, 750, now), Ok(()));
            }
        }
    }

    #[test]
    fn info_logs_leave_room_for_errors() {
        let now = Instant::now();
        let mut budget = Budget::new(1.0, 1_000.0, now);
        while budget.spend_on(Priority::Chatter, 100, now).is_ok() {}
        assert_eq!(budget.spend_on(Priority::Evidence, 100, now), Ok(()));
    }

    #[test]
    fn full_quota_still_allows_replacing_a_value() {
        let (mut sizes, max) = (TopicSizes::default(), 1_000);
        assert!(sizes.replace("a", 600, max));
        assert!(!sizes.replace("b", 0, max));
        assert!(sizes.replace("a", 600, 1));
        assert!(sizes.replace("a", 10, max));
        assert!(sizes.replace("b", 0, max));
    }
}
