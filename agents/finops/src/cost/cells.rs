//! Reads the amounts and times in the cells of a bill or a price sheet.

use super::money::PLACES;
use picket_core::dates::{DayOrder, parse_start};
use picket_core::numbers::Numbers;
use picket_core::time::Timestamp;
use rust_decimal::Decimal;

/// Keeps the sum of any number of rows far from the limit of a `Decimal`.
const AMOUNT_MAX: f64 = 1e12;

pub(super) fn parse_amount(cell: &str, numbers: &mut Numbers) -> Result<Decimal, String> {
    let plain = numbers.rewrite(cell).map_err(|why| why.to_string())?;
    let rough: f64 = plain
        .parse()
        .map_err(|why| format!("`{cell:.40}`: {why}"))?;
    if rough.abs() > AMOUNT_MAX {
        return Err(format!("`{cell:.40}` is above the limit of {AMOUNT_MAX}"));
    }
    // A `Decimal` has 28 places, and refuses an exponent that needs more.
    let amount = plain
        .parse::<Decimal>()
        .or_else(|_| format!("{rough:.0$}", PLACES as usize).parse())
        .map_err(|why| format!("`{cell:.40}`: {why}"))?;
    // This also drops the sign of a zero.
    Ok(amount.round_dp(PLACES).normalize())
}

/// Reads a date, with or without a time. Without an offset it is in UTC, as FOCUS demands.
pub(super) fn parse_time(cell: &str, order: Option<DayOrder>) -> Result<Timestamp, String> {
    parse_start(cell, order)
        .map_err(|why| format!("`{cell:.40}` {why}; write it like 2024-09-18T22:00:00Z"))
}
