//! Recognises memory use that keeps growing. Its peak says nothing about the next weeks.

use picket_core::time::HOUR_MS;
use picket_core::usage_history::UsageHour;

/// Distances in hours, each with the factor that counts as growth over it. The short ones find a
/// leak that restarts keep resetting. A day and a week cancel the daily and the weekly pattern;
/// less than 4 % a week stays within the default margin for three weeks.
const LAGS: [(i64, f64); 5] = [(1, 1.01), (3, 1.01), (6, 1.01), (24, 1.01), (168, 1.04)];
/// Use that follows the load rises about half of the time.
const RISING_SHARE_MIN: f64 = 0.75;
/// Fewer comparisons than this could all rise by chance.
const PAIRS_MIN: usize = 6;

pub(super) fn is_leaking(hours: &[UsageHour]) -> bool {
    LAGS.into_iter().any(|(lag, growth)| {
        let (mut pairs, mut rising) = (0_usize, 0_usize);
        let mut later = hours.iter().peekable();
        for hour in hours {
            let at = hour.start.plus_ms(lag * HOUR_MS);
            while later.next_if(|other| other.start < at).is_some() {}
            if let Some(other) = later.next_if(|other| other.start == at) {
                pairs += 1;
                rising += usize::from(other.memory_peak_bytes > hour.memory_peak_bytes * growth);
            }
        }
        pairs >= PAIRS_MIN.max(hours.len() / 8) && rising as f64 >= RISING_SHARE_MIN * pairs as f64
    })
}
