//! Price sheets: the hourly price of each instance type.

use super::cells::parse_amount;
use super::money::Currency;
use super::rows::{Column, FileError, read_rows};
use picket_core::numbers::Numbers;
use rust_decimal::Decimal;
use std::collections::BTreeMap;
use std::io::Read;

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
        let (mut currency, mut hourly) = (None, BTreeMap::new());
        let mut numbers = Numbers::default();
        // A later row may show what the comma in an earlier one means, so the sheet is read twice.
        let mut bytes = Vec::new();
        input
            .take((MIB_MAX << 20) + 1)
            .read_to_end(&mut bytes)
            .map_err(|why| FileError::Whole(format!("cannot be read: {why}")))?;
        if bytes.len() as u64 > MIB_MAX << 20 {
            return Err(FileError::Whole(format!("the limit is {MIB_MAX} MiB")));
        }
        read_rows(&mut bytes.as_slice(), COLUMNS, 2, |[_, price, ..]| {
            numbers.survey(price);
            Ok(())
        })?;
        read_rows(
            &mut bytes.as_slice(),
            COLUMNS,
            2,
            |[name, price, code, region]| {
                Currency::agree(&mut currency, if code.is_empty() { "USD" } else { code })?;
                let price = parse_amount(price, &mut numbers)?;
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
        numbers
            .finish()
            .map_err(|why| FileError::Whole(why.to_string()))?;
        let currency = currency.ok_or_else(|| FileError::Whole("has no prices".to_owned()))?;
        Ok(Self { currency, hourly })
    }

    pub(super) fn hourly(&self, instance_type: &str, region: &str) -> Option<Decimal> {
        let key = |region: &str| (instance_type.to_lowercase(), region.to_lowercase());
        let price = self.hourly.get(&key(region));
        price.or_else(|| self.hourly.get(&key(""))).copied()
    }
}
