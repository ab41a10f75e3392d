//! Decides what time it is after the machine's clock has jumped.
//!
//! A jump is either a fault or the correction of one, and a process cannot tell which by itself. So
//! it keeps its earlier time, and asks the components whose clocks have not jumped.

use picket_core::blind_spot::BlindSpot;
use picket_core::parts::{PartReport, SILENT_AFTER_MS};
use picket_core::time::{CLOCK_JUMP_MIN_MS, CLOCK_SKEW_MAX_MS, Timestamp, format_duration_ms};
use std::collections::BTreeMap;

/// Every running component reports at least twice in this time.
const HEARING_MS: i64 = 15_000;
/// A jump that nobody can confirm or contradict is followed after this long. That outlasts a few
/// polls of NTP, which would have corrected a fault.
const UNCONFIRMED_WAIT_MS: i64 = 120_000;
const WITNESSES_MAX: usize = 256;

/// A wall clock that follows a jump of the machine's clock only once the jump has proved right.
#[derive(Debug)]
pub struct SteadyClock {
    now: Timestamp,
    uptime_ms: i64,
    jumped_ms: i64,
    doubt: Option<Doubt>,
}

/// A jump that the clock has not followed.
#[derive(Debug)]
struct Doubt {
    by_ms: i64,
    since: Timestamp,
    /// For each other process, when it was heard and whether it has the time after the jump.
    witnesses: BTreeMap<String, (Timestamp, bool)>,
}

impl Doubt {
    fn is_jump_right(&self, now: Timestamp) -> bool {
        let lasted_ms = now.since_ms(self.since);
        if self.witnesses.is_empty() {
            return lasted_ms >= UNCONFIRMED_WAIT_MS;
        }
        let confirming = self.witnesses.values().filter(|(_, confirms)| *confirms);
        lasted_ms >= HEARING_MS && 2 * confirming.count() > self.witnesses.len()
    }
}

impl SteadyClock {
    /// `uptime_ms` comes from a clock that cannot be set.
    #[must_use]
    pub const fn new(machine_time: Timestamp, uptime_ms: i64) -> Self {
        Self {
            now: machine_time,
            uptime_ms,
            jumped_ms: 0,
            doubt: None,
        }
    }

    /// Takes new readings of the machine's two clocks.
    pub fn advance(&mut self, machine_time: Timestamp, uptime_ms: i64) {
        self.now = self.now.plus_ms((uptime_ms - self.uptime_ms).max(0));
        self.uptime_ms = uptime_ms;
        let by_ms = machine_time.since_ms(self.now);
        if by_ms.abs() >= CLOCK_JUMP_MIN_MS {
            self.doubt
                .take_if(|earlier| (earlier.by_ms - by_ms).abs() >= CLOCK_JUMP_MIN_MS);
            let doubt = self.doubt.get_or_insert_with(|| Doubt {
                by_ms,
                since: self.now,
                witnesses: BTreeMap::new(),
            });
            if !doubt.is_jump_right(self.now) {
                return;
            }
            self.jumped_ms += by_ms;
        }
        self.now = machine_time;
        self.doubt = None;
    }

    /// Takes a report that a component has just sent.
    pub fn hear(&mut self, report: &PartReport) {
        let now = self.now;
        let Some(Doubt {
            by_ms, witnesses, ..
        }) = &mut self.doubt
        else {
            return;
        };
        witnesses.retain(|instance, (heard_at, _)| {
            *instance != report.instance && now.since_ms(*heard_at) < SILENT_AFTER_MS
        });
        let from_own_ms = report.at.0.abs_diff(now.0);
        let from_machine_ms = report.at.0.abs_diff(now.plus_ms(*by_ms).0);
        let is_near = from_own_ms.min(from_machine_ms) <= CLOCK_SKEW_MAX_MS.unsigned_abs();
        // A process whose clock has jumped too may share this machine, or its source of time.
        if is_near && !report.is_clock_in_doubt && witnesses.len() < WITNESSES_MAX {
            let confirms = from_machine_ms < from_own_ms;
            witnesses.insert(report.instance.clone(), (now, confirms));
        }
    }

    #[must_use]
    pub const fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the sum of the jumps that the clock has followed.
    #[must_use]
    pub const fn jumped_ms(&self) -> i64 {
        self.jumped_ms
    }

    /// Returns the size of the jump that the clock ignores at present.
    #[must_use]
    pub fn doubted_ms(&self) -> Option<i64> {
        self.doubt.as_ref().map(|doubt| doubt.by_ms)
    }

    /// Reports a jump that lasts, because a restart would make the process follow it.
    #[must_use]
    pub fn blind_spot(&self, instance: &str) -> Option<BlindSpot> {
        let doubt = self.doubt.as_ref()?;
        (self.now.since_ms(doubt.since) >= HEARING_MS).then(|| {
            BlindSpot::new(
                "clock_jumped",
                format!(
                    "The clock of the machine of {instance} has jumped {} {}. Picket keeps the earlier time, but telemetry and TLS on that machine may fail.",
                    format_duration_ms(doubt.by_ms.abs()),
                    if doubt.by_ms > 0 { "ahead" } else { "back" }
                ),
                "Correct that clock before you restart Picket there.",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::parts::Part;

    const START: Timestamp = Timestamp(1_800_000_000_000);
    const HOUR_MS: i64 = 3_600_000;
    const JUMPS_MS: [i64; 5] = [20_000, HOUR_MS, -HOUR_MS, 8_760 * HOUR_MS, -8_760 * HOUR_MS];

    /// Runs for ten minutes after a jump. Each witness has an offset from the earlier time, and a
    /// doubt or none. Returns the second in which the clock has followed.
    fn followed_after_s(jump_ms: i64, witnesses: &[(i64, bool)]) -> Option<i64> {
        let mut clock = SteadyClock::new(START, 0);
        for second in 0..600 {
            let steady = START.plus_ms(second * 1000);
            clock.advance(steady.plus_ms(jump_ms), second * 1000);
            if clock.now() != steady {
                assert_eq!(clock.now(), steady.plus_ms(jump_ms));
                assert_eq!((clock.jumped_ms(), clock.doubted_ms()), (jump_ms, None));
                return Some(second);
            }
            assert_eq!(clock.blind_spot("host:1").is_some(), second >= 15);
            for (number, &(offset_ms, is_clock_in_doubt)) in witnesses.iter().enumerate() {
                let at = steady.plus_ms(offset_ms - 3_000);
                clock.hear(&PartReport {
                    is_clock_in_doubt,
                    ..PartReport::new(Part::Gateway, number.to_string(), at)
                });
            }
        }
        None
    }

    #[test]
    fn follows_a_jump_unless_the_other_components_contradict_it() {
        for jump_ms in JUMPS_MS {
            let (old, new, jumped_too) = ((0, false), (jump_ms, false), (0, true));
            for (witnesses, expected) in [
                (&[old][..], None),
                (&[old, new], None),
                (&[old, jumped_too, jumped_too], None),
                (&[old, new, new], Some(15)),
                (&[], Some(120)),
                (&[jumped_too], Some(120)),
                (&[(5 * HOUR_MS, false)], Some(120)),
            ] {
                let found = followed_after_s(jump_ms, witnesses);
                assert_eq!(found, expected, "{jump_ms} {witnesses:?}");
            }
        }
    }

    #[test]
    fn ignores_a_jump_that_is_corrected() {
        for jump_ms in JUMPS_MS {
            let mut clock = SteadyClock::new(START, 0);
            for second in 0..600 {
                let steady = START.plus_ms(second * 1000);
                let wrong_ms = if second % 100 < 90 { jump_ms } else { 0 };
                clock.advance(steady.plus_ms(wrong_ms), second * 1000);
                assert_eq!((clock.now(), clock.jumped_ms()), (steady, 0));
            }
            assert_eq!(clock.doubted_ms(), None);
        }
    }

    #[test]
    fn small_correction_and_sleep_are_no_jump() {
        let mut clock = SteadyClock::new(START, 0);
        for (machine_ms, uptime_ms) in [(500, 1_000), (HOUR_MS, HOUR_MS)] {
            clock.advance(START.plus_ms(machine_ms), uptime_ms);
            assert_eq!(clock.now(), START.plus_ms(machine_ms));
        }
        assert_eq!(clock.jumped_ms(), 0);
    }
}
