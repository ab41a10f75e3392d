//! The time that a tool looks at.

use crate::ToolError;
use picket_core::config::Span;
use picket_core::dates::{parse_deadline, parse_start};
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    pub from: Timestamp,
    pub until: Timestamp,
}

impl Period {
    /// Without `since`, the period is `default_ms` long. Days and nights are those of UTC.
    pub fn parse(
        since: Option<&str>,
        until: Option<&str>,
        default_ms: i64,
        now: Timestamp,
    ) -> Result<Self, ToolError> {
        let point = |name: &str, text: &str| {
            let age = || parse_age_ms(text).map(|ms| now.plus_ms(-ms));
            // A day without a time belongs to the period.
            let written = match name {
                "until" => parse_deadline(text),
                _ => parse_start(text, None),
            };
            written.ok().or_else(age).ok_or_else(|| {
                ToolError::BadArguments(format!(
                    "`{name}` must be an age, such as 6h, or a time, such as 2026-07-01T10:15:00Z"
                ))
            })
        };
        let until = until.map(|text| point("until", text)).transpose()?;
        let midnight = now.plus_ms(-now.0.rem_euclid(DAY_MS));
        let (from, end) = match since.map(|text| (text, text.to_lowercase())) {
            None => (until.unwrap_or(now).min(now).plus_ms(-default_ms), now),
            Some((text, lower)) => match lower.as_str() {
                "today" => (midnight, now),
                "yesterday" => (midnight.plus_ms(-DAY_MS), midnight),
                "last night" => (
                    midnight.plus_ms(-6 * HOUR_MS),
                    midnight.plus_ms(8 * HOUR_MS),
                ),
                _ => (point("since", text)?, now),
            },
        };
        let (from, until) = (from.max(Timestamp(0)), until.unwrap_or(end).min(now));
        if from > until {
            let why = format!(
                "`since` must be before `until` and before {}",
                now.to_rfc3339()
            );
            return Err(ToolError::BadArguments(why));
        }
        Ok(Self { from, until })
    }

    pub fn overlaps(self, first: Timestamp, last: Timestamp) -> bool {
        first <= self.until && last >= self.from
    }
}

impl std::fmt::Display for Period {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "from {} to {}",
            self.from.to_rfc3339(),
            self.until.to_rfc3339()
        )
    }
}

/// Reads `90m`, `2 hours`, `3 days ago` and `now`.
pub(crate) fn parse_age_ms(text: &str) -> Option<i64> {
    let text = text.to_lowercase();
    if text == "now" {
        return Some(0);
    }
    let text = text.trim_end_matches(" ago");
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let unit_ms = match unit.trim() {
        "m" | "min" | "minute" | "minutes" => 60_000,
        "h" | "hour" | "hours" => HOUR_MS,
        "d" | "day" | "days" => DAY_MS,
        "w" | "week" | "weeks" => 7 * DAY_MS,
        _ => return None,
    };
    let seconds: Span = format!("{number}s").parse().ok()?;
    seconds.ms().checked_mul(unit_ms / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_ages_times_and_named_periods() {
        let now = Timestamp(10 * DAY_MS + 12 * HOUR_MS);
        let hours = |since, until| {
            let period = Period::parse(since, until, HOUR_MS, now).ok()?;
            Some([period.from, period.until].map(|at| at.0 / HOUR_MS - 240))
        };
        assert_eq!(hours(None, None), Some([11, 12]));
        assert_eq!(hours(None, Some("2 hours ago")), Some([9, 10]));
        assert_eq!(hours(Some("Last night"), None), Some([-6, 8]));
        assert_eq!(hours(Some("yesterday"), Some("now")), Some([-24, 12]));
        assert_eq!(hours(Some("1970-01-11T05:00+02:00"), None), Some([3, 12]));
        assert_eq!(hours(Some("1.5d"), None), Some([-24, 12]));
        assert_eq!(
            hours(Some("10 Jan 1970"), Some("11 Jan 1970")),
            Some([-24, 12])
        );
        for bad in [
            "soon",
            "-1h",
            "5",
            "9223372036854775807d",
            "2999-01-01T00:00Z",
        ] {
            assert_eq!(hours(Some(bad), None), None, "{bad}");
        }
    }
}
