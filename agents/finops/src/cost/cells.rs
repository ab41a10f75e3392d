//! Reads the amounts and times in the cells of a bill or a price sheet.

use super::money::PLACES;
use super::rows::{Column, FileError, read_rows};
use picket_core::dates::{DayOrder, parse_start};
use picket_core::numbers::Numbers;
use picket_core::time::Timestamp;
use rust_decimal::Decimal;
use std::collections::BTreeSet;
use std::io::{Read, Seek};

/// Keeps the sum of any number of rows far from the limit of a `Decimal`.
const AMOUNT_MAX: f64 = 1e12;

/// The columns of a bill or a price sheet.
pub(super) struct Layout<const N: usize> {
    pub columns: [Column; N],
    /// The first so many columns must exist.
    pub required: usize,
    /// The index of the column with the amounts.
    pub amount: usize,
    /// The indexes of the columns with dates.
    pub dates: &'static [usize],
}

impl<const N: usize> Layout<N> {
    /// Adds each row to what `start` returns. It may have to start over once.
    pub fn read<T>(
        &self,
        input: &mut (impl Read + Seek),
        start: impl Fn() -> T,
        add: impl Fn(&mut T, [&str; N], &mut Notation) -> Result<(), String>,
    ) -> Result<T, FileError> {
        let read = |input: &mut dyn Read, mut notation: Notation| {
            let mut sum = start();
            read_rows(input, self.columns, self.required, |row| {
                add(&mut sum, row, &mut notation)
            })?;
            let finished = notation.numbers.finish();
            finished.map_err(|why| FileError::Whole(why.to_string()))?;
            Ok(sum)
        };
        // A provider's export needs one pass. In a spreadsheet's, a later row may explain a cell.
        read(input, Notation::default()).or_else(|error: FileError| {
            let shown = input.rewind().ok().and_then(|()| self.survey(input));
            match shown {
                Some(notation) if input.rewind().is_ok() => read(input, notation),
                _ => Err(error),
            }
        })
    }

    /// Returns the notation that a file shows, if it shows any.
    fn survey(&self, input: &mut dyn Read) -> Option<Notation> {
        let mut orders = BTreeSet::new();
        let mut numbers = Numbers::default();
        read_rows(input, self.columns, self.required, |row| {
            numbers.survey(row[self.amount]);
            orders.extend(
                self.dates
                    .iter()
                    .filter_map(|&date| DayOrder::shown_by(row[date])),
            );
            Ok(())
        })
        .ok()?;
        let order = DayOrder::agreed(orders);
        (order.is_some() || numbers.has_thousands()).then_some(Notation { numbers, order })
    }
}

/// How one file writes its numbers and dates.
#[derive(Default)]
pub(super) struct Notation {
    numbers: Numbers,
    order: Option<DayOrder>,
}

impl Notation {
    pub fn amount(&mut self, cell: &str) -> Result<Decimal, String> {
        let plain = self.numbers.rewrite(cell).map_err(|why| why.to_string())?;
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
    pub fn time(&self, cell: &str) -> Result<Timestamp, String> {
        parse_start(cell, self.order)
            .map_err(|why| format!("`{cell:.40}` {why}; write it like 2024-09-18T22:00:00Z"))
    }
}
