//! What is usual for the requests of one route.

use picket_core::harm::{Degree, late_after_ms};
use picket_core::time::{Timestamp, WEEK_MS};
use serde::{Deserialize, Serialize};

/// The ratio between the durations of adjacent bins.
const BIN_GROWTH: f64 = 1.15;
/// New requests become usual after this long, so that a slow decline cannot drag the limit along.
const LEARNING_DELAY_MS: i64 = 3_600_000;
/// Fewer requests do not show how long a route takes.
const TIMED_REQUESTS_MIN: f64 = 8.0;
/// So many better requests show that a short history began in a fault.
const BETTER_REQUESTS_MIN: f64 = 50.0;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Requests {
    pub all: f64,
    pub failed: f64,
    pub refused: f64,
    /// Bins and their counts, ascending.
    pub durations: Vec<(u8, f32)>,
}

impl Requests {
    pub fn add_durations(&mut self, ms: f64, count: f64) {
        self.add_to_bin(ms.log(BIN_GROWTH).round() as u8, count as f32);
    }

    fn add_to_bin(&mut self, bin: u8, count: f32) {
        match self.durations.binary_search_by_key(&bin, |one| one.0) {
            Ok(place) => self.durations[place].1 += count,
            Err(place) => self.durations.insert(place, (bin, count)),
        }
    }

    /// Moves the requests of `other` here.
    pub fn take_from(&mut self, other: &mut Self) {
        self.all += std::mem::take(&mut other.all);
        self.failed += std::mem::take(&mut other.failed);
        self.refused += std::mem::take(&mut other.refused);
        for (bin, count) in other.durations.drain(..) {
            self.add_to_bin(bin, count);
        }
    }

    fn slowest_first(&self) -> impl Iterator<Item = (f64, f64)> {
        let bins = self.durations.iter().rev();
        bins.map(|&(bin, count)| (BIN_GROWTH.powi(bin.into()), count.into()))
    }

    /// Returns the number of requests whose duration is known.
    pub fn timed(&self) -> f64 {
        self.durations.iter().map(|one| f64::from(one.1)).sum()
    }

    /// Returns the number of requests that were counted or timed. If one metric counts them and
    /// another times them, a route may appear in only one of the two.
    pub fn seen(&self) -> f64 {
        // The bins are less exact than the count, and their rounding must not add to it.
        self.all.max(self.timed().floor())
    }

    /// Returns the number of the requests that took longer, and the sum of their durations.
    pub fn slower_than(&self, limit_ms: f64) -> (f64, f64) {
        let slower = self.slowest_first().take_while(|(ms, _)| *ms > limit_ms);
        slower.fold((0.0, 0.0), |(all, sum), (ms, count)| {
            (all + count, sum + ms * count)
        })
    }

    pub fn quantile_ms(&self, quantile: f64) -> Option<f64> {
        let timed = Some(self.timed()).filter(|timed| *timed >= TIMED_REQUESTS_MIN)?;
        let mut slower = (1.0 - quantile) * timed;
        self.slowest_first().find_map(|(ms, count)| {
            slower -= count;
            (slower < 0.0).then_some(ms)
        })
    }

    /// Returns their 95th percentile, and the duration from which a request is late beside them.
    pub fn p95_and_limit_ms(&self) -> Option<(f64, f64)> {
        let p95 = self.quantile_ms(0.95)?;
        Some((p95, late_after_ms(p95)))
    }

    fn are_far_better_than(&self, other: &Self) -> bool {
        let fail_less = other.failed / other.all.max(1.0)
            >= 4.0 * (self.failed + 1.0) / self.all + Degree::Slight.share();
        let are_faster = self.p95_and_limit_ms().is_some_and(|(_, limit_ms)| {
            let share = |of: &Self| of.slower_than(limit_ms).0 / of.seen().max(1.0);
            share(other) >= 4.0 * share(self) + Degree::Severe.share()
        });
        (fail_less && self.all >= BETTER_REQUESTS_MIN)
            || (are_faster && self.seen() >= BETTER_REQUESTS_MIN)
    }
}

/// The requests of about the last week, without those of harmful times.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Usual {
    pub requests: Requests,
    pub learned_at: Timestamp,
    #[serde(skip)]
    pub newer: Requests,
}

impl Usual {
    /// `since` is the start of the history.
    pub fn learn(&mut self, more: &mut Requests, since: Timestamp, now: Timestamp) {
        self.newer.take_from(more);
        let (known, age_ms) = (&mut self.requests, now.since_ms(self.learned_at).max(0));
        let is_short =
            2.0 * self.newer.seen() >= known.seen() || known.timed() < self.newer.timed();
        if !is_short && age_ms < LEARNING_DELAY_MS {
            return;
        }
        let is_young = now.since_ms(since) < LEARNING_DELAY_MS;
        let weight = match is_young && self.newer.are_far_better_than(known) {
            true => 0.0,
            false => (-2.0 * age_ms as f64 / WEEK_MS as f64).exp(),
        };
        for count in [&mut known.all, &mut known.failed, &mut known.refused] {
            *count *= weight;
        }
        known.durations.retain_mut(|(_, count)| {
            *count *= weight as f32;
            *count >= 0.1
        });
        known.take_from(&mut self.newer);
        self.learned_at = now;
    }
}
