//! Durations with a unit, such as `30s`.

use jiff::fmt::friendly::SpanParser;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A duration: `250ms`, `30s`, `15m`, `2h`, `1.5d`, or a sum as Go prints it, such as `1h0m1.5s`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Span {
    ms: i64,
}

impl JsonSchema for Span {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Span".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "pattern": r"^([0-9]+(\.[0-9]+)?(ms|s|m|h|d))+$" })
    }
}

impl Span {
    #[must_use]
    pub const fn from_ms(ms: i64) -> Self {
        Self { ms }
    }

    #[must_use]
    pub const fn from_s(s: i64) -> Self {
        Self { ms: s * 1000 }
    }

    #[must_use]
    pub const fn ms(self) -> i64 {
        self.ms
    }
}

/// 20,000 years. Callers add and multiply durations, so this stays far below the limit of an `i64`.
const MS_MAX: i64 = 20_000 * 365 * 86_400_000;
const MS_PER_UNIT: [(&str, i64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1000),
    ("ms", 1),
];

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, size) = MS_PER_UNIT
            .into_iter()
            .find(|(_, size)| self.ms % size == 0 && self.ms >= *size)
            .unwrap_or(("ms", 1));
        write!(f, "{}{unit}", self.ms / size)
    }
}

impl From<Span> for String {
    fn from(span: Span) -> Self {
        span.to_string()
    }
}

impl TryFrom<String> for Span {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        parse_ms(&text).map(Self::from_ms).ok_or_else(|| {
            let fractions = if text.contains('.') {
                "; a fraction must come to whole milliseconds"
            } else {
                ""
            };
            format!(
                "`{text}` is not a duration: use a number followed by ms, s, m, h or d, as in \
                 `30s` or `1h30m`{fractions}"
            )
        })
    }
}

fn parse_ms(text: &str) -> Option<i64> {
    // jiff would also read `1,500s` as 1.5 seconds, and the time of day `06:00:00` as six hours.
    if text.is_empty() || !text.chars().all(|c| "0123456789.dhms".contains(c)) {
        return None;
    }
    // jiff allows a fraction only in the last term, and none of a day, so it gets each number alone.
    let terms = text
        .as_bytes()
        .chunk_by(|left, right| !left.is_ascii_alphabetic() || right.is_ascii_alphabetic());
    let (mut nanos, mut last_unit_ms) = (0, i64::MAX);
    for term in terms {
        let term = str::from_utf8(term).ok()?;
        let (number, unit) = term.split_at(term.find(char::is_alphabetic)?);
        let (_, unit_ms) = MS_PER_UNIT
            .into_iter()
            .find(|(name, size)| *name == unit && *size < last_unit_ms)?;
        let as_seconds = SpanParser::new()
            .parse_duration(format!("{number}s"))
            .ok()?;
        nanos += as_seconds.as_nanos() * i128::from(unit_ms) / 1000;
        last_unit_ms = unit_ms;
    }
    let ms = i64::try_from(nanos / 1_000_000)
        .ok()
        .filter(|ms| *ms <= MS_MAX)?;
    (nanos % 1_000_000 == 0).then_some(ms)
}

impl std::str::FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::try_from(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_formats_durations() {
        for (text, ms) in [
            ("250ms", 250),
            ("30s", 30_000),
            ("15m", 900_000),
            ("2h", 7_200_000),
            ("7d", 604_800_000),
        ] {
            let span = Span::try_from(text.to_owned()).unwrap();
            assert_eq!((span.ms(), span.to_string().as_str()), (ms, text));
        }
        for (text, ms) in [
            ("0h15m0s", 900_000),
            ("1m30.5s", 90_500),
            ("1.5d", 129_600_000),
            ("0.1d1.5h1ms", 14_040_001),
            ("0s", 0),
        ] {
            assert_eq!(text.parse(), Ok(Span::from_ms(ms)), "{text}");
        }
        for bad in [
            "",
            "30",
            "s",
            "-1s",
            "1.5ms",
            "1..5s",
            "1h30",
            "1m1m",
            "30 s",
            "1,500s",
            "06:00:00",
            "99999999999999999d",
        ] {
            assert!(Span::try_from(bad.to_owned()).is_err(), "{bad}");
        }
    }
}
