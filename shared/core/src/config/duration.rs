//! Durations with a unit, such as `30s`.

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A duration: `250ms`, `30s`, `15m`, `2h`, `7d`, or a sum as Go prints it, such as `1h0m1.5s`.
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
                "; only a last h, m or s may have a fraction, of whole milliseconds"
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
    if !text.chars().all(|c| "0123456789.dhms".contains(c)) {
        return None;
    }
    let span = SpanParser::new().parse_span(text).ok()?;
    let exact = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    let ms = i64::try_from(exact.as_millis()).ok()?;
    (exact.subsec_nanos() % 1_000_000 == 0).then_some(ms)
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
        for (text, ms) in [("0h15m0s", 900_000), ("1m30.5s", 90_500), ("0s", 0)] {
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
            "30 s",
            "1,500s",
            "06:00:00",
            "99999999999999999d",
        ] {
            assert!(Span::try_from(bad.to_owned()).is_err(), "{bad}");
        }
    }
}
