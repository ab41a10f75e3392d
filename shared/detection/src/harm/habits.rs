//! Remembers the spikes that ended by themselves. Harm that looks like them must outlast them.

use picket_core::time::{DAY_MS, Timestamp, WEEK_MS};
use serde::{Deserialize, Serialize};

const SPIKES_MAX: usize = 48;
/// Longer harm is no spike, unless it comes at the same time each day, as a batch job or rush hour does.
pub(super) const SPIKE_MAX_MS: i64 = 600_000;
pub(super) const DAILY_SPIKE_MAX_MS: i64 = DAY_MS / 2;
const SAME_TIME_MS: i64 = 1_200_000;
/// A newer spike may be the first sign of the present fault.
const AGE_MIN_MS: i64 = 900_000;
/// Up to this length, a spike may last twice as long as the earlier ones.
const DOUBLE_WAIT_MAX_MS: i64 = 300_000;

#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(super) struct Spike {
    pub at: Timestamp,
    pub ms: i64,
    pub size: f32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Habits(Vec<Spike>);

impl Habits {
    pub fn add(&mut self, spike: Spike) {
        self.0.retain(|one| spike.at.since_ms(one.at) < WEEK_MS);
        self.0.push(spike);
        let harm = |one: &Spike| one.size * one.ms as f32;
        self.0.sort_by(|a, b| harm(b).total_cmp(&harm(a)));
        self.0.truncate(SPIKES_MAX);
    }

    /// Returns true if two earlier spikes were about as large, and this one has not outlasted them.
    pub fn include(&self, spike: Spike) -> bool {
        let alike = self.0.iter().filter(|one| {
            (AGE_MIN_MS..WEEK_MS).contains(&spike.at.since_ms(one.at))
                && 2.0 * one.size >= spike.size
        });
        let is_daily = |one: &&Spike| {
            let slack_ms = SAME_TIME_MS.max(one.ms / 4);
            let age_ms = spike.at.since_ms(one.at) + slack_ms;
            age_ms >= DAY_MS && age_ms % DAY_MS <= 2 * slack_ms
        };
        let covers =
            |one: &&Spike| spike.ms <= (2 * one.ms).min(DOUBLE_WAIT_MAX_MS).max(one.ms * 5 / 4);
        let short = alike.clone().filter(|one| one.ms <= SPIKE_MAX_MS);
        // One long spike among short ones was a fault, so it excuses only the first minutes.
        let needed = if spike.ms <= DOUBLE_WAIT_MAX_MS { 1 } else { 2 };
        (short.clone().count() >= 2 && short.filter(covers).count() >= needed)
            || alike.filter(is_daily).filter(covers).count() >= 2
    }
}
