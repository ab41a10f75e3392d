//! The lowest pace of work in each hour of the last week.

use super::{MEMORY_MS, SLACK_MS};
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

const HOURS: i64 = MEMORY_MS / HOUR_MS;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct HourlyLows {
    /// In hours since 1970.
    newest: i64,
    /// Work per minute, newest first.
    lows: VecDeque<Option<u32>>,
}

impl HourlyLows {
    pub fn record(&mut self, at: Timestamp, per_s: f64) {
        let hour = at.0 / HOUR_MS;
        if self.lows.is_empty() || (hour - self.newest).abs() >= HOURS {
            (self.newest, self.lows) = (hour, VecDeque::from([None]));
        }
        while self.newest < hour {
            self.newest += 1;
            self.lows.push_front(None);
        }
        self.lows.truncate(HOURS as usize);
        if let Some(low) = self.lows.get_mut((self.newest - hour) as usize) {
            *low = Some(low.unwrap_or(u32::MAX).min((per_s * 60.0) as u32));
        }
    }

    pub fn known_hours(&self) -> usize {
        self.lows.iter().flatten().count()
    }

    /// Returns the lowest work per second around this time, `days` earlier.
    pub fn days_before(&self, at: Timestamp, days: i64) -> Option<f64> {
        let low = |slack_ms: i64| {
            let hour = at.plus_ms(slack_ms - days * DAY_MS).0 / HOUR_MS;
            *self.lows.get(usize::try_from(self.newest - hour).ok()?)?
        };
        let lows = [-SLACK_MS, SLACK_MS].into_iter().filter_map(low);
        lows.min().map(|low| f64::from(low) / 60.0)
    }

    /// Returns the lowest work per second around this time, last week and on the last similar day.
    pub fn usual(&self, at: Timestamp) -> Option<f64> {
        // 1970 began on a Thursday.
        let is_weekend = |days: i64| matches!((at.0 / DAY_MS - days).rem_euclid(7), 2 | 3);
        let similar = (1..7).filter(|days| is_weekend(*days) == is_weekend(0));
        let last = (similar.chain(1..7)).find_map(|days| self.days_before(at, days));
        (last.into_iter().chain(self.days_before(at, 7))).reduce(f64::min)
    }
}
