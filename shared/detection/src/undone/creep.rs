//! Finds a backlog that grows for hours while its consumers keep working. It never pages: whoever
//! has had hours can wait for the morning.

use super::{DAY_MS, HOUR_MS, MEMORY_MS, Shortfall, Step};
use picket_core::harm::Urgency;
use std::collections::VecDeque;

/// The lowest length must have risen from each hour to the next this often, which takes three hours.
const RISES_MIN: usize = 4;
/// A queue has caught up if it is this short.
const SHORT_LENGTH: f64 = 100.0;
/// The length must be this many times the greatest of earlier days.
const UNUSUAL_FACTOR: f64 = 2.0;
/// The first day was seen only in part.
const EARLIER_DAYS_MIN: usize = 2;
const HOURS_KEPT: usize = 24;

#[derive(Clone, Debug, Default)]
pub(crate) struct CreepWatch {
    /// The greatest length on each day of the last week, by days since 1970.
    pub peaks: Vec<(i64, f64)>,
    /// The lowest length in each hour, by hours since 1970, newest first.
    lows: VecDeque<(i64, f64)>,
    pub found: Option<Shortfall>,
}

impl CreepWatch {
    pub fn observe(&mut self, step: Step, length: f64) {
        self.record(step, length);
        let Some(found) = self.found.take().or_else(|| self.find(step, length)) else {
            return;
        };
        // Once it has been worked off by half, the consumers are catching up.
        let growth = length - found.expected;
        if growth > found.harm.bad / 2.0 && step.at.since_ms(found.onset) < MEMORY_MS {
            let mut found = Shortfall {
                value: length,
                last_seen: step.at,
                ..found
            };
            found.harm.bad = found.harm.bad.max(growth);
            found.harm.all = found.harm.bad.max(found.harm.all + step.done);
            self.found = Some(found);
        } else {
            self.accept();
        }
    }

    /// Takes the growth so far as intended.
    pub fn accept(&mut self) {
        self.found = None;
        self.lows.clear();
    }

    fn record(&mut self, step: Step, length: f64) {
        let day = step.at.0 / DAY_MS;
        match self.peaks.last_mut() {
            Some((last, peak)) if *last == day => *peak = peak.max(length),
            _ => self.peaks.push((day, length)),
        }
        self.peaks
            .retain(|(then, _)| (0..MEMORY_MS / DAY_MS).contains(&(day - then)));

        let hour = step.at.0 / HOUR_MS;
        match self.lows.front_mut() {
            Some((last, low)) if *last == hour => *low = low.min(length),
            Some((last, _)) if *last + 1 == hour => self.lows.push_front((hour, length)),
            // A gap in the reports is no evidence of growth.
            _ => self.lows = VecDeque::from([(hour, length)]),
        }
        self.lows.truncate(HOURS_KEPT);
    }

    fn find(&self, step: Step, length: f64) -> Option<Shortfall> {
        let pairs = self.lows.iter().zip(self.lows.iter().skip(1));
        let rising = pairs
            .take_while(|(later, earlier)| later.1 > earlier.1)
            .count();
        let &(hour, before) = self.lows.get(rising)?;
        let onset = step.at.plus_ms(hour * HOUR_MS - step.at.0);
        let earlier_days = self.peaks.iter().filter(|(day, _)| *day < onset.0 / DAY_MS);
        let usual = earlier_days
            .clone()
            .fold(SHORT_LENGTH, |most, (_, peak)| most.max(*peak));
        let is_found = rising >= RISES_MIN
            && before <= SHORT_LENGTH
            && earlier_days.count() >= EARLIER_DAYS_MIN
            && length > UNUSUAL_FACTOR * usual;
        is_found.then(|| {
            let mut found = Shortfall {
                onset,
                expected: before,
                ..Shortfall::default()
            };
            found.harm.urgency = Urgency::Incident;
            found.harm.goes_on = true;
            found
        })
    }
}
