//! Currencies, and exact arithmetic on amounts.

use rust_decimal::Decimal;
use std::fmt::{self, Write as _};

/// Decimal places of every amount. Bills have up to eleven, and sums keep sixteen digits before the
/// point.
pub(super) const PLACES: u32 = 12;

/// A currency's code of three letters.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Currency([u8; 3]);

impl Currency {
    pub const USD: Self = Self(*b"USD");

    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let code = <[u8; 3]>::try_from(text.as_bytes()).ok()?;
        let is_code = code.iter().all(u8::is_ascii_alphabetic);
        is_code.then(|| Self(code.map(|letter| letter.to_ascii_uppercase())))
    }

    /// Takes the currency of another row. All rows must have the same.
    pub(super) fn agree(known: &mut Option<Self>, cell: &str) -> Result<(), String> {
        let found = Self::parse(cell)
            .ok_or_else(|| format!("`{cell:.40}` is not a currency code, such as USD"))?;
        match *known.get_or_insert(found) {
            first if first == found => Ok(()),
            first => Err(format!(
                "the currency is {found}, but earlier rows are in {first}; Picket converts no \
                 currencies, so give it the rows of one"
            )),
        }
    }
}

impl fmt::Display for Currency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut letters = self.0.iter();
        letters.try_for_each(|letter| f.write_char(char::from(*letter)))
    }
}

/// Returns the nearest floating-point number, for output.
#[must_use]
pub fn to_f64(amount: Decimal) -> f64 {
    // Parsing rounds only once, so JSON shows the same digits.
    amount.normalize().to_string().parse().unwrap_or(f64::NAN)
}

/// Splits an amount in proportion to weights that are not negative. The parts add up to it exactly,
/// and have its sign. If all weights are zero, the last one gets everything.
pub(super) fn split(amount: Decimal, weights: &[Decimal]) -> Vec<Decimal> {
    let all: Decimal = weights.iter().sum();
    let (mut weighed, mut given) = (Decimal::ZERO, Decimal::ZERO);
    let mut parts = Vec::with_capacity(weights.len());
    for weight in weights {
        weighed += *weight;
        // Rounding the running sum instead of each part loses nothing.
        let due = match weighed.checked_div(all) {
            _ if parts.len() + 1 == weights.len() => amount,
            Some(share) => (amount * share).round_dp(PLACES),
            None => Decimal::ZERO,
        };
        parts.push(due - given);
        given = due;
    }
    parts
}
