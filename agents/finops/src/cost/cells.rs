//! Reads amounts and times as exports and spreadsheets write them. What could mean two things is
//! an error.

use super::money::PLACES;
use jiff::civil::{Date, Time};
use jiff::tz::Offset;
use picket_core::time::Timestamp;
use rust_decimal::Decimal;

/// Keeps the sum of any number of rows far from the limit of a `Decimal`.
const AMOUNT_MAX: i64 = 1_000_000_000_000;

/// Reads the amounts of one file, which must all have the same decimal mark.
#[derive(Default)]
pub(super) struct Numbers {
    /// The mark, and the first cell that has shown it.
    mark: Option<(char, String)>,
    /// Whether a cell has shown that the mark does not separate thousands.
    is_certain: bool,
}

impl Numbers {
    pub fn parse(&mut self, cell: &str) -> Result<Decimal, String> {
        let mark = cell.chars().rfind(|sign| matches!(sign, '.' | ','));
        let thousands = if mark == Some(',') { '.' } else { ',' };
        let (whole, fraction) = cell.rsplit_once(['.', ',']).unwrap_or((cell, ""));
        let is_grouped = whole.split(thousands).skip(1).all(|group| group.len() == 3);
        let amount = cell.replace(thousands, "").replace(',', ".").parse();
        let amount: Decimal = amount.ok().filter(|_| is_grouped).ok_or_else(|| {
            format!("`{cell:.40}` is not an amount; write it like 1234.5, without a unit")
        })?;
        if let Some(mark) = mark {
            let (known, first) = self.mark.get_or_insert_with(|| (mark, cell.to_owned()));
            if *known != mark {
                return Err(format!(
                    "`{cell:.40}` and `{first:.40}` have different decimal marks; use one, and no \
                     thousands separators"
                ));
            }
            let whole = whole.trim_start_matches(['-', '+']);
            let leads_thousands = (1..=3).contains(&whole.len()) && !whole.starts_with('0');
            self.is_certain |= !leads_thousands || fraction.len() != 3;
        }
        let amount = amount.round_dp(PLACES);
        if amount.abs() > Decimal::from(AMOUNT_MAX) {
            return Err(format!("`{cell:.40}` is above the limit of {AMOUNT_MAX}"));
        }
        // This also drops the sign of a zero.
        Ok(amount.normalize())
    }

    /// Refuses a file in which every comma could separate thousands.
    pub fn finish(&self) -> Result<(), String> {
        match &self.mark {
            Some((',', cell)) if !self.is_certain => Err(format!(
                "the comma in `{cell}` may be a decimal mark or separate thousands; use a decimal \
                 point and no thousands separators"
            )),
            _ => Ok(()),
        }
    }
}

pub(super) const AMBIGUOUS: &str = "leaves the order of day, month and year open";
/// The dates that have one meaning, with `/` for `-`.
const DATE_FORMATS: [&str; 4] = ["%Y/%m/%d", "%d.%m.%Y", "%d/%b/%Y", "%d/%b/%y"];
const TIME_FORMATS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];
/// `%Y` also reads one or two digits, which are a day, a month or a short year.
const YEAR_MIN: i16 = 1000;

/// How a file writes a date that ends with the year.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DayOrder {
    DayFirst,
    MonthFirst,
}

impl DayOrder {
    pub fn shown_by(cell: &str) -> Option<Self> {
        let mut numbers = cell.split(['-', '/']).map(|part| part.parse::<u32>().ok());
        match (numbers.next()??, numbers.next()??) {
            (13..=31, 1..=12) => Some(Self::DayFirst),
            (1..=12, 13..=31) => Some(Self::MonthFirst),
            _ => None,
        }
    }
}

/// Reads a date, with or without a time. Without an offset it is in UTC, as FOCUS demands.
pub(super) fn parse_time(cell: &str, order: Option<DayOrder>) -> Result<Timestamp, String> {
    if let Some(time) = Timestamp::parse(cell) {
        return Ok(time);
    }
    let invalid = |why: &str| format!("`{cell:.40}` {why}; write it like 2024-09-18T22:00:00Z");
    let (date, time) = cell.split_once(' ').unwrap_or((cell, "0:00"));
    let (date, time) = (date.replace('-', "/"), time.trim_end_matches(" UTC"));
    let in_order: &[&str] = match DayOrder::shown_by(&date).or(order) {
        // With a short year, `24/09/25` may also begin with the year.
        Some(DayOrder::DayFirst) => &["%d/%m/%Y"],
        Some(DayOrder::MonthFirst) => &["%m/%d/%Y", "%m/%d/%y"],
        None => &[],
    };
    let formats = DATE_FORMATS.iter().chain(in_order);
    let day = formats
        .filter_map(|format| Date::strptime(format, &date).ok())
        .find(|day| day.year() >= YEAR_MIN)
        .ok_or_else(|| match Date::strptime("%d/%m/%Y", &date) {
            Ok(_) => invalid(AMBIGUOUS),
            Err(_) => invalid("is not a date"),
        })?;
    TIME_FORMATS
        .iter()
        .find_map(|format| Time::strptime(format, time).ok())
        .and_then(|time| Offset::UTC.to_timestamp(day.to_datetime(time)).ok())
        .map(|time| Timestamp(time.as_millisecond()))
        .ok_or_else(|| invalid("is not a date and time"))
}
