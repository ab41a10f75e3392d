//! Combines the series of one queue.

use super::Step;
use picket_core::time::{MINUTE_MS, Timestamp};
use std::collections::BTreeMap;

const SERIES_EXPIRY_MS: i64 = 10 * MINUTE_MS;
/// Words in the names of queues in which messages are meant to stay.
const PARKING_WORDS: &str = "dead dlq dlt dlx poison parking parked failed error errors \
    skipped retry retries delay delayed schedule scheduled unacked";

pub(crate) fn is_parking_queue(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_parking = |word: &str| PARKING_WORDS.split(' ').any(|known| known == word);
    name.ends_with("dlq")
        || name.contains("deadletter")
        || name
            .split(|c: char| !c.is_ascii_alphabetic())
            .any(is_parking)
}

/// The newest values of one metric, by sender and series.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueueSeries {
    pub metric: String,
    values: BTreeMap<(u64, u64), (Timestamp, f64)>,
}

impl QueueSeries {
    /// Returns false while another metric reports the same messages.
    pub fn select(&mut self, metric: &str) -> bool {
        if self.values.is_empty() {
            metric.clone_into(&mut self.metric);
        }
        self.metric == metric
    }

    pub fn has_room(&self, key: (u64, u64), series_max: usize) -> bool {
        self.values.len() < series_max || self.values.contains_key(&key)
    }

    /// Stores a value and returns its growth, which is unknown at first and after a reset.
    pub fn set(&mut self, key: (u64, u64), at: Timestamp, value: f64) -> Option<f64> {
        if self.values.get(&key).is_some_and(|(last, _)| at <= *last) {
            return None;
        }
        let (_, before) = self.values.insert(key, (at, value))?;
        (value >= before).then_some(value - before)
    }

    /// Sets to zero what a sender left out of its report at `at`. Returns true if that was all.
    pub fn empty_absent(&mut self, sender: u64, at: Timestamp) -> bool {
        let mut is_absent = true;
        for (_, value) in self.values.range_mut((sender, 0)..=(sender, u64::MAX)) {
            is_absent &= value.0 < at;
            if value.0 < at {
                *value = (at, 0.0);
            }
        }
        if is_absent {
            self.values.insert((sender, 0), (at, 0.0));
        }
        is_absent
    }

    pub fn forget_old(&mut self, now: Timestamp) {
        (self.values).retain(|_, (at, _)| now.since_ms(*at).abs() < SERIES_EXPIRY_MS);
    }

    /// Returns the greatest total of a sender, because replicas report the same messages, or the sum
    /// if each reports its own. Returns `None` if a sender that counts was silent in this step.
    pub fn total(&self, step: Step, are_shares: bool) -> Option<f64> {
        let mut totals: BTreeMap<u64, (f64, bool)> = BTreeMap::new();
        for ((sender, _), (at, value)) in &self.values {
            let (total, is_fresh) = totals.entry(*sender).or_default();
            *total += value;
            *is_fresh |= step.at.since_ms(*at) < step.ms;
        }
        let (total, is_fresh) = totals.into_values().reduce(|a, b| {
            if are_shares {
                (a.0 + b.0, a.1 && b.1)
            } else if b > a {
                b
            } else {
                a
            }
        })?;
        is_fresh.then_some(total)
    }
}
