//! Points in time. Durations are plain integers whose names end in `_ms` or `_s`.

use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// Returns the current time. Tests and simulations supply their own.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

pub const MINUTE_MS: i64 = 60_000;
pub const HOUR_MS: i64 = 60 * MINUTE_MS;
pub const DAY_MS: i64 = 24 * HOUR_MS;
pub const WEEK_MS: i64 = 7 * DAY_MS;

/// A clock that changes by this much at once has jumped. Picket follows a smaller change directly.
pub const CLOCK_JUMP_MIN_MS: i64 = 10_000;
/// Two clocks that differ by more than this cannot both be right, whatever the delay of messages.
pub const CLOCK_SKEW_MAX_MS: i64 = 60_000;

/// A point in time: milliseconds since the Unix epoch.
///
/// Each use documents its clock: event time for telemetry, or the coordinator's replicated clock
/// for everything that safety depends on.
#[derive(
    Copy,
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(transparent)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// Returns the time `ms` milliseconds later, or earlier if `ms` is negative. Saturates.
    #[must_use]
    pub const fn plus_ms(self, ms: i64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Returns the milliseconds from `earlier` to `self`. Negative if `earlier` is later.
    #[must_use]
    pub const fn since_ms(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Parses RFC 3339, or a date and time without an offset, which is read as UTC. Drops digits
    /// below a millisecond.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text.trim()).ok()?;
        let offset = pieces.to_numeric_offset().unwrap_or(Offset::UTC);
        let time = offset
            .to_timestamp(pieces.date().to_datetime(pieces.time()?))
            .ok()?;
        Some(Self(time.as_millisecond()))
    }

    /// Formats the time with whole seconds, as in `2026-07-01T10:15:00Z`. Saturates at the years
    /// -9999 and 9999.
    #[must_use]
    pub fn to_rfc3339(self) -> String {
        let limit = if self.0 < 0 {
            jiff::Timestamp::MIN
        } else {
            jiff::Timestamp::MAX
        };
        jiff::Timestamp::from_second(self.0.div_euclid(1000))
            .unwrap_or(limit)
            .to_string()
    }

    /// Formats the time as `10:15:00 UTC`.
    #[must_use]
    pub fn time_of_day(self) -> String {
        let seconds = self.0.div_euclid(1000).rem_euclid(86_400);
        let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
        format!("{hours:02}:{minutes:02}:{:02} UTC", seconds % 60)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{:03}",
            self.0.div_euclid(1000),
            self.0.rem_euclid(1000)
        )
    }
}

/// Formats a duration: `45 s`, `12 min`, `3 h`, `5 days`.
#[must_use]
pub fn format_duration_ms(ms: i64) -> String {
    let s = ms.max(0) / 1000;
    match s {
        0..=119 => format!("{s} s"),
        120..=7199 => format!("{} min", s / 60),
        7200..=172_799 => format!("{} h", s / 3600),
        _ => format!("{} days", s / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_whole_seconds() {
        assert_eq!(
            Timestamp(951_827_696_999).to_rfc3339(),
            "2000-02-29T12:34:56Z"
        );
        assert!(Timestamp(i64::MAX).to_rfc3339().starts_with("9999-"));
    }

    #[test]
    fn parses_both_formats() {
        for (text, at) in [
            ("1970-01-01 00:00:00", 0),
            ("2015-09-01 13:45:00", 1_441_115_100_000),
            ("2015-09-01 13:45", 1_441_115_100_000),
            ("2024-02-29T12:00:00Z", 1_709_208_000_000),
            ("2024-02-29T12:00:00.123456789Z", 1_709_208_000_123),
            ("2024-02-29T13:30:00.5+01:30", 1_709_208_000_500),
            ("2024-02-29T07:00:00-05:00", 1_709_208_000_000),
        ] {
            assert_eq!(Timestamp::parse(text), Some(Timestamp(at)), "{text}");
        }
    }

    #[test]
    fn rejects_invalid_timestamps() {
        for text in [
            "",
            "now",
            "2023-02-30 00:00:00",
            "2024-13-01 00:00:00",
            "2024-01-01 25:00:00",
            "2024-01-01",
            "2024-01-01T00:00:00+1",
            "é024-01-01 00:00:00",
        ] {
            assert_eq!(Timestamp::parse(text), None, "{text}");
        }
    }
}
