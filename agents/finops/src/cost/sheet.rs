//! Price sheets: the hourly price of each instance type.

use super::cells::Layout;
use super::money::Currency;
use super::rows::{Column, FileError};
use rust_decimal::Decimal;
use std::collections::BTreeMap;
use std::io::{Cursor, Read};

/// Enough for every type in every region of all large clouds.
const PRICES_MAX: usize = 200_000;
/// Leaves over a kilobyte for each price.
const MIB_MAX: u64 = 256;
const NAME_BYTES_MAX: usize = 128;

const COLUMNS: [Column; 4] = [
    &["instance_type", "machine_type", "vm_size"],
    &["hourly_price", "price_per_hour", "hourly_cost", "price"],
    &["currency"],
    &["region"],
];
const LAYOUT: Layout<4> = Layout {
    columns: COLUMNS,
    required: 2,
    amount: 1,
    dates: &[],
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PriceSheet {
    pub currency: Currency,
    /// By instance type and region, in lower case. The region is empty for all regions.
    hourly: BTreeMap<(String, String), Decimal>,
}

impl PriceSheet {
    /// # Errors
    /// Returns an error that names the row and the cause.
    pub fn read(input: &mut dyn Read) -> Result<Self, FileError> {
        // The sheet may have to be read twice, which a pipe does not allow.
        let mut bytes = Vec::new();
        input
            .take((MIB_MAX << 20) + 1)
            .read_to_end(&mut bytes)
            .map_err(|why| FileError::Whole(format!("cannot be read: {why}")))?;
        if bytes.len() as u64 > MIB_MAX << 20 {
            return Err(FileError::Whole(format!("the limit is {MIB_MAX} MiB")));
        }
        let start = || (None, BTreeMap::new());
        let (currency, hourly) = LAYOUT.read(
            &mut Cursor::new(bytes),
            start,
            |(currency, hourly), row, notation| {
                let [name, price, code, region] = row;
                Currency::agree(currency, if code.is_empty() { "USD" } else { code })?;
                let price = notation.amount(price)?;
                if name.is_empty() || name.len() + region.len() > NAME_BYTES_MAX {
                    return Err("the instance type is empty or too long".to_owned());
                }
                if price < Decimal::ZERO {
                    return Err(format!("the price of {name} is negative"));
                }
                match hourly.insert((name.to_lowercase(), region.to_lowercase()), price) {
                    Some(other) if other != price => {
                        Err(format!("{name} already has another price"))
                    }
                    _ if hourly.len() > PRICES_MAX => {
                        Err(format!("the limit is {PRICES_MAX} prices"))
                    }
                    _ => Ok(()),
                }
            },
        )?;
        let currency = currency.ok_or_else(|| FileError::Whole("has no prices".to_owned()))?;
        Ok(Self { currency, hourly })
    }

    pub(super) fn hourly(&self, instance_type: &str, region: &str) -> Option<Decimal> {
        let key = |region: &str| (instance_type.to_lowercase(), region.to_lowercase());
        let price = self.hourly.get(&key(region));
        price.or_else(|| self.hourly.get(&key(""))).copied()
    }
}
