//! Reads dates as people and spreadsheets write them. What could mean two days is an error.

use crate::time::Timestamp;
use jiff::civil::{Date, Time};
use jiff::fmt::temporal::Pieces;

/// The dates that have one meaning, with `/` for every separator.
const DATE_FORMATS: [&str; 7] = [
    "%Y/%m/%d", "%Y/%b/%d", "%d/%b/%Y", "%d/%B/%Y", "%b/%d/%Y", "%B/%d/%Y", "%d/%b/%y",
];
const WEEKDAY_FORMATS: [&str; 3] = ["", "%a/", "%A/"];
/// Without their spaces.
const TIME_FORMATS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S%p", "%I:%M%p"];
/// `%Y` also reads one or two digits, which are a day, a month or a short year.
const YEAR_MIN: i16 = 1000;

/// Why a text is no date. The message continues a sentence that begins with the text.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DateError {
    #[error("leaves the order of day, month and year open")]
    Ambiguous,
    #[error("is not a date")]
    Date,
    #[error("is not a date and time")]
    Time,
}

/// How a file writes a date that ends with the year.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DayOrder {
    DayFirst,
    MonthFirst,
}

impl DayOrder {
    /// Returns the order that the dates of a file show, if they all agree.
    #[must_use]
    pub fn agreed(shown: impl IntoIterator<Item = Self>) -> Option<Self> {
        let mut shown = shown.into_iter();
        let first = shown.next()?;
        shown.all(|order| order == first).then_some(first)
    }

    #[must_use]
    pub fn shown_by(text: &str) -> Option<Self> {
        let mut numbers = parts_of(text).map(|part| part.parse::<u32>().ok());
        match (numbers.next()??, numbers.next()??) {
            (13..=31, 1..=12) => Some(Self::DayFirst),
            (1..=12, 13..=31) => Some(Self::MonthFirst),
            _ => None,
        }
    }
}

/// Reads a date, with or without a time. Without an offset it is in UTC.
///
/// # Errors
/// Returns an error if the text is no date, or if it is ambiguous and there is no `order`.
pub fn parse_start(text: &str, order: Option<DayOrder>) -> Result<Timestamp, DateError> {
    parse_with_default_time(text, order, "00:00")
}

/// Like [`parse_start`], but a date without a time means the end of that day.
///
/// # Errors
/// Returns an error if the text is no date, or is ambiguous.
pub fn parse_deadline(text: &str) -> Result<Timestamp, DateError> {
    parse_with_default_time(text, None, "23:59:59")
}

fn parse_with_default_time(
    text: &str,
    order: Option<DayOrder>,
    time: &str,
) -> Result<Timestamp, DateError> {
    if let Some(time) = Timestamp::parse(text) {
        return Ok(time);
    }
    let iso = to_iso(text, order)?;
    Timestamp::parse(&iso)
        .or_else(|| Timestamp::parse(&format!("{iso}T{time}")))
        .ok_or(DateError::Time)
}

/// Rewrites a date in ISO 8601, with its time and its offset if it has them.
///
/// # Errors
/// As for [`parse_start`].
pub fn to_iso(text: &str, order: Option<DayOrder>) -> Result<String, DateError> {
    let text = text.trim();
    if Pieces::parse(text).is_ok() {
        return Ok(text.to_owned());
    }
    let Some((before_colon, _)) = text.split_once(':') else {
        return parse_date(text, order).map(|date| date.to_string());
    };
    let date = before_colon.trim_end_matches(|c: char| c.is_ascii_digit());
    let time = &text[date.len()..];
    let date = parse_date(date.trim_end_matches('T'), order)?;
    let time = time.replace(char::is_whitespace, "").to_uppercase();
    let in_utc = ["UTC", "GMT", "Z"]
        .into_iter()
        .find_map(|zone| time.strip_suffix(zone));
    let time = in_utc.unwrap_or(&time);
    let (time, offset) = match time.find(['+', '-']) {
        Some(sign) => time.split_at(sign),
        None if in_utc.is_some() => (time, "Z"),
        None => (time, ""),
    };
    TIME_FORMATS
        .iter()
        .find_map(|format| Time::strptime(format, time).ok())
        .map(|time| format!("{date}T{time}{offset}"))
        .filter(|iso| Pieces::parse(iso).is_ok())
        .ok_or(DateError::Time)
}

fn parts_of(date: &str) -> impl Iterator<Item = &str> {
    date.split(|c: char| c.is_whitespace() || "-/.,".contains(c))
        .filter(|part| !part.is_empty())
}

fn parse_date(text: &str, order: Option<DayOrder>) -> Result<Date, DateError> {
    let lower = text.to_lowercase();
    let parts: Vec<&str> = parts_of(&lower).map(without_ending).collect();
    let date = parts.join("/");
    let read = |format: &str| Date::strptime(format, &date).ok();
    // The countries that separate with dots begin with the day.
    let by_separator = text.contains('.').then_some(DayOrder::DayFirst);
    let in_order: &[&str] = match DayOrder::shown_by(text).or(order).or(by_separator) {
        // With a short year, `24/09/25` may also begin with the year.
        Some(DayOrder::DayFirst) => &["%d/%m/%Y"],
        Some(DayOrder::MonthFirst) => &["%m/%d/%Y", "%m/%d/%y"],
        None if parts.first() == parts.get(1) => &["%d/%m/%Y"],
        None => &[],
    };
    WEEKDAY_FORMATS
        .iter()
        .flat_map(|weekday| {
            let formats = DATE_FORMATS.iter().chain(in_order);
            formats.map(move |format| format!("{weekday}{format}"))
        })
        .filter_map(|format| read(&format))
        .find(|day| day.year() >= YEAR_MIN)
        .ok_or_else(|| match read("%d/%m/%Y") {
            Some(_) => DateError::Ambiguous,
            None => DateError::Date,
        })
}

/// Shortens `3rd` and `sept` to what the formats read.
fn without_ending(part: &str) -> &str {
    let number = ["st", "nd", "rd", "th"]
        .into_iter()
        .find_map(|ending| part.strip_suffix(ending));
    match number {
        Some(number) if number.parse::<u8>().is_ok() => number,
        _ if part == "sept" => "sep",
        _ => part,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_every_date_that_has_one_meaning() {
        for text in [
            "2026-11-03",
            "2026/11/3",
            "2026.11.03",
            "3 Nov 2026",
            "3\u{a0}Nov\u{a0}2026",
            " 03 NOVEMBER 2026 ",
            "3. Nov. 2026",
            "3-Nov-26",
            "Nov 3, 2026",
            "November 3rd, 2026",
            "Tuesday, November 3, 2026",
            "3.11.2026",
        ] {
            assert_eq!(to_iso(text, None).as_deref(), Ok("2026-11-03"), "{text}");
        }
        for (text, iso) in [
            ("3/3/2026", "2026-03-03T00:00Z"),
            ("13/11/2026", "2026-11-13T00:00Z"),
            ("11/13/2026", "2026-11-13T00:00Z"),
            ("1 Sept 2026", "2026-09-01T00:00Z"),
            ("3 Nov 2026 14:05", "2026-11-03T14:05Z"),
            ("Nov 3, 2026, 2:05\u{202f}PM", "2026-11-03T14:05Z"),
            ("Tue, 03 Nov 2026 14:05:00 GMT", "2026-11-03T14:05Z"),
            ("3 Nov 2026 15:05 +01:00", "2026-11-03T14:05Z"),
            ("2026-11-03 09:05:00 -0500", "2026-11-03T14:05Z"),
            ("2026-11-03\u{a0}14:05:00 +0000 UTC", "2026-11-03T14:05Z"),
        ] {
            let expected = Timestamp::parse(iso).unwrap();
            assert_eq!(parse_start(text, None), Ok(expected), "{text}");
        }
        assert_eq!(
            parse_deadline("3 Nov 2026").ok(),
            Timestamp::parse("2026-11-03T23:59:59Z")
        );
    }

    #[test]
    fn names_why_a_text_is_no_date() {
        for (text, error) in [
            ("3/11/2026", DateError::Ambiguous),
            ("24/09/25", DateError::Ambiguous),
            ("03.11.26", DateError::Ambiguous),
            ("", DateError::Date),
            ("3 Nov", DateError::Date),
            ("Nov 2026", DateError::Date),
            ("31 Nov 2026", DateError::Date),
            ("Mon, 3 Nov 2026", DateError::Date),
            ("3 Nov 2026 10:00 CST", DateError::Time),
        ] {
            assert_eq!(parse_start(text, None), Err(error), "{text}");
        }
        let in_order = to_iso("3/11/2026", Some(DayOrder::MonthFirst));
        assert_eq!(in_order.as_deref(), Ok("2026-03-11"));
    }
}
