//! Recognises load swings that recur at the same time of the day or of the week.
//!
//! A sparse profile stores the deviation from the rolling baseline for each slot of the period. A
//! breach is ignored if the same slot had similar deviations in at least two earlier cycles. This
//! applies only to load, so a nightly failure is still reported.

use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Slots per day, of 5 minutes each.
const SLOTS_PER_DAY: i64 = 288;
/// A deviation from the baseline counts as normal once it has occurred at the same time on this
/// many earlier days or weeks.
const CYCLES_WITH_DEVIATION_MIN: u32 = 2;
/// A time slot forgets its recurring deviation after more than this many days or weeks without it.
const CYCLES_UNTIL_PATTERN_IS_FORGOTTEN: i64 = 2;
/// A deviation still counts as recurring if it is at most this multiple of the earlier ones.
const TOLERANCE_FACTOR: f64 = 1.3;
/// Weight of the newest day or week in a time slot's expected deviation.
const NEWEST_CYCLE_WEIGHT: f64 = 0.4;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct SeasonalSlot {
    offset: f64,
    cycles: u32,
    cycle: i64,
    peak: f64,
}

/// The daily and weekly recurring deviations of one series from its baseline.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SeasonalProfiles {
    daily: SeasonalProfile,
    weekly: SeasonalProfile,
}

impl SeasonalProfiles {
    #[must_use]
    pub fn new(day_ms: i64) -> Self {
        Self {
            daily: SeasonalProfile::new(day_ms, 1),
            weekly: SeasonalProfile::new(day_ms, 7),
        }
    }

    #[must_use]
    pub fn expects_deviation(&self, at: Timestamp, deviation: f64) -> bool {
        self.daily.expects_deviation(at, deviation) || self.weekly.expects_deviation(at, deviation)
    }

    /// Records a deviation from the baseline. The weekly profile has seven times as many slots as
    /// the daily one, so to save memory it records only anomalous deviations and those that it
    /// already expects.
    pub fn record_deviation(
        &mut self,
        at: Timestamp,
        deviation: f64,
        large: bool,
        is_breach: bool,
    ) {
        self.daily.record_deviation(at, deviation, large);
        if !large && !is_breach {
            return;
        }
        let (week, _) = self.weekly.cycle_and_slot(at);
        self.weekly
            .slots
            .retain(|_, slot| week.saturating_sub(slot.cycle) <= CYCLES_UNTIL_PATTERN_IS_FORGOTTEN);
        if is_breach || self.weekly.expects_deviation(at, deviation) {
            self.weekly.record_deviation(at, deviation, true);
        }
    }

    /// Merges in the profiles that a detector stored before a restart.
    pub fn resume_from(&mut self, earlier: &Self) {
        self.daily.resume_from(&earlier.daily);
        self.weekly.resume_from(&earlier.weekly);
    }
}

/// The deviations from the baseline that recur every day, or every week.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct SeasonalProfile {
    period_ms: i64,
    days: i64,
    slots: BTreeMap<i64, SeasonalSlot>,
}

impl SeasonalProfile {
    fn new(day_ms: i64, days: i64) -> Self {
        Self {
            period_ms: day_ms.max(SLOTS_PER_DAY) * days,
            days,
            slots: BTreeMap::new(),
        }
    }

    fn cycle_and_slot(&self, at: Timestamp) -> (i64, i64) {
        (
            at.0.div_euclid(self.period_ms),
            at.0.rem_euclid(self.period_ms) * SLOTS_PER_DAY * self.days / self.period_ms,
        )
    }

    /// True when a deviation of this size has been seen at this time of earlier cycles.
    fn expects_deviation(&self, at: Timestamp, deviation: f64) -> bool {
        let (cycle, slot) = self.cycle_and_slot(at);
        self.slots.get(&slot).is_some_and(|s| {
            let earlier = s.cycles - u32::from(s.cycle == cycle);
            earlier >= CYCLES_WITH_DEVIATION_MIN
                && s.offset * deviation > 0.0
                && deviation.abs() <= TOLERANCE_FACTOR * s.offset.abs()
        })
    }

    /// Records a deviation. Only a `large` one creates a slot.
    fn record_deviation(&mut self, at: Timestamp, deviation: f64, large: bool) {
        self.record_in_slot(self.cycle_and_slot(at), deviation, large);
    }

    /// Merges in a profile from before a restart. Days or weeks that both profiles have seen count
    /// once.
    fn resume_from(&mut self, earlier: &Self) {
        if (earlier.period_ms, earlier.days) != (self.period_ms, self.days) {
            return;
        }
        let recent = std::mem::replace(&mut self.slots, earlier.slots.clone());
        self.slots
            .retain(|_, slot| slot.cycles > 0 && slot.cycle >= 0);
        for (number, slot) in recent {
            if slot.cycles < CYCLES_WITH_DEVIATION_MIN {
                self.record_in_slot((slot.cycle, number), slot.peak, true);
            } else {
                self.slots.insert(number, slot);
            }
        }
    }

    fn record_in_slot(&mut self, (cycle, slot): (i64, i64), deviation: f64, large: bool) {
        if !deviation.is_finite() {
            return;
        }
        let Some(known) = self.slots.get_mut(&slot) else {
            if large {
                self.slots.insert(
                    slot,
                    SeasonalSlot {
                        offset: deviation,
                        cycles: 1,
                        cycle,
                        peak: deviation,
                    },
                );
            }
            return;
        };
        if known.cycle == cycle {
            // Only the largest deviation within a cycle counts. In the first cycle, it also becomes
            // the expected deviation.
            if deviation.abs() > known.peak.abs() {
                known.peak = deviation;
                if known.cycles == 1 {
                    known.offset = deviation;
                }
            }
            return;
        }
        if cycle > known.cycle {
            if known.cycles > 1 {
                known.offset += NEWEST_CYCLE_WEIGHT * (known.peak - known.offset);
            }
            let missed = cycle - known.cycle > CYCLES_UNTIL_PATTERN_IS_FORGOTTEN;
            known.cycles = if missed {
                1
            } else {
                known.cycles.saturating_add(1)
            };
            known.cycle = cycle;
            known.peak = deviation;
        }
        if known.cycles > 3 && !large && known.offset.abs() < 1e-3 {
            self.slots.remove(&slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn expects_deviation_after_it_occurred_on_two_days() {
        let mut season = SeasonalProfile::new(DAY_MS, 1);
        for day in 0..3 {
            let at = Timestamp(day * DAY_MS + 7_200_000);
            assert_eq!(
                season.expects_deviation(at, 0.8),
                day >= 2,
                "the swing must be expected from day 2 on (day {day})"
            );
            assert!(!season.expects_deviation(at, -0.8));
            season.record_deviation(at, 0.8, true);
        }
        let fourth = Timestamp(3 * DAY_MS + 7_200_000);
        assert!(season.expects_deviation(fourth, 0.9));
        assert!(
            !season.expects_deviation(fourth, 2.0),
            "a much larger deviation than the earlier ones must not be expected"
        );
        assert!(
            !season.expects_deviation(Timestamp(3 * DAY_MS + 14_400_000), 0.8),
            "the deviation must not be expected at another time of day"
        );
    }
}
