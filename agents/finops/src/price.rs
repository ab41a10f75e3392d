//! Prices of resources, and estimates of what they cost in a month.

use crate::cost::{Currency, Decimal, NodeSize, to_f64};
use picket_agent_runtime::{Found, Supplied};
use picket_core::action::{Action, Remediation};
use picket_core::ports::Readings;
use picket_core::requests::Requested;
use picket_core::time::Timestamp;
use rust_decimal::prelude::FromPrimitive as _;
use std::fmt;

pub const HOURS_PER_MONTH: u32 = 730;

// US dollars a month, roughly the on-demand prices of a large cloud in 2025. docs/guides/cost.md states them.
const CORE_MONTH_USD: f64 = 16.0;
const GIB_MONTH_USD: f64 = 2.1;
const GPU_MONTH_USD: f64 = 700.0;
const VOLUME_GIB_MONTH_USD: f64 = 0.08;
const LOAD_BALANCER_MONTH_USD: f64 = 18.0;

const GIB: f64 = (1u64 << 30) as f64;
/// Larger quantities are mistakes in a manifest. The bound keeps all products within a `Decimal`.
const QUANTITY_MAX: f64 = 1e9;

/// Where prices come from.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PriceBasis {
    Default,
    Sheet,
    Bill,
}

impl PriceBasis {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Sheet => "sheet",
            Self::Bill => "bill",
        }
    }
}

impl fmt::Display for PriceBasis {
    /// Writes the words that follow a figure.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Default => "at default prices",
            Self::Sheet => "at the prices of the price sheet",
            Self::Bill => "at the prices of the bill",
        })
    }
}

/// What CPU and memory cost in one cluster: the default prices, scaled until they add up to the
/// price of its nodes.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Prices {
    pub currency: Currency,
    pub basis: PriceBasis,
    pub(crate) scale: Decimal,
    /// The start of the bill's latest whole day, and what the nodes cost on it, scaled to a month.
    /// `None` unless the bill has every node for all of that day.
    pub billed_day: Option<(Timestamp, Monthly)>,
}

impl Default for Prices {
    fn default() -> Self {
        Self {
            currency: Currency::USD,
            basis: PriceBasis::Default,
            scale: Decimal::ONE,
            billed_day: None,
        }
    }
}

impl Prices {
    /// Returns the prices of the cluster that a check runs on.
    #[must_use]
    pub fn of(supplied: &Supplied) -> Self {
        supplied.get::<Self>().copied().unwrap_or_default()
    }

    /// Returns the price of cores and bytes of memory. Either may be negative.
    #[must_use]
    pub fn monthly(&self, cores: f64, bytes: f64) -> Monthly {
        self.node(&NodeSize {
            cores,
            bytes,
            gpus: 0.0,
        })
    }

    #[must_use]
    pub fn node(&self, size: &NodeSize) -> Monthly {
        Monthly {
            amount: default_price(size).saturating_mul(self.scale),
            currency: self.currency,
            basis: self.basis,
        }
    }
}

/// Returns the default prices of a node's CPU, memory and GPUs.
pub(crate) fn default_parts(size: &NodeSize) -> [Decimal; 3] {
    [
        decimal(size.cores) * decimal(CORE_MONTH_USD),
        decimal(size.bytes / GIB) * decimal(GIB_MONTH_USD),
        decimal(size.gpus) * decimal(GPU_MONTH_USD),
    ]
}

pub(crate) fn default_price(size: &NodeSize) -> Decimal {
    default_parts(size).into_iter().sum()
}

/// Converts a quantity, to nine decimal places. What is not a number counts as zero.
pub(crate) fn decimal(quantity: f64) -> Decimal {
    let bounded = Decimal::from_f64(quantity.clamp(-QUANTITY_MAX, QUANTITY_MAX));
    bounded.unwrap_or_default().round_dp(9)
}

/// An amount of money for each month.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Monthly {
    pub amount: Decimal,
    pub currency: Currency,
    pub basis: PriceBasis,
}

impl Monthly {
    /// Returns the default price of a volume.
    #[must_use]
    pub fn volume(bytes: f64) -> Self {
        Self::by_default(decimal(bytes / GIB) * decimal(VOLUME_GIB_MONTH_USD))
    }

    /// Returns the default price of a load balancer.
    #[must_use]
    pub fn load_balancer() -> Self {
        Self::by_default(decimal(LOAD_BALANCER_MONTH_USD))
    }

    const fn by_default(amount: Decimal) -> Self {
        Self {
            amount,
            currency: Currency::USD,
            basis: PriceBasis::Default,
        }
    }

    /// Returns the amount in its own currency, for JSON.
    #[must_use]
    pub fn value(&self) -> f64 {
        to_f64(self.amount)
    }

    /// Returns `None` in another currency, because Picket converts none.
    #[must_use]
    pub fn usd(&self) -> Option<f64> {
        (self.currency == Currency::USD).then(|| self.value())
    }

    /// Makes this the saving of a finding, if it is positive, and says which prices it rests on.
    pub fn add_to(&self, found: &mut Found) {
        if self.amount > Decimal::ZERO {
            found.monthly_saving_usd = self.usd();
            found.evidence.push(format!("the saving is {self}"));
        }
    }
}

impl fmt::Display for Monthly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let amount = self.amount.round_dp(2);
        write!(f, "{amount:.2} {} a month {}", self.currency, self.basis)
    }
}

/// Returns the saving for all pods of the service, or `None` if the current requests are unknown or
/// nothing is saved.
pub(crate) fn monthly_saving(action: &Action, now: &Readings, prices: &Prices) -> Option<Monthly> {
    let replicas = f64::from(now.replicas_desired?);
    let requests = now.cpu_request_cores.zip(now.memory_request_bytes);
    let (cores, bytes) = match &action.remediation {
        Remediation::SetRequests { changes } => {
            let freed = |resource: Requested| {
                let changes = changes.iter().filter(|change| change.resource == resource);
                let amounts = changes.map(|change| change.from as f64 - change.to as f64);
                replicas * amounts.sum::<f64>() / resource.per_unit()
            };
            (freed(Requested::Cpu), freed(Requested::Memory))
        }
        Remediation::SetResources {
            cpu_request_millicores,
            memory_bytes,
            ..
        } => (
            replicas * (requests?.0 - *cpu_request_millicores as f64 / 1000.0),
            replicas * (requests?.1 - *memory_bytes as f64),
        ),
        Remediation::Scale { replicas: to, .. } => {
            let stopped = replicas - f64::from(*to);
            (stopped * requests?.0, stopped * requests?.1)
        }
        _ => return None,
    };
    let saved = prices.monthly(cores, bytes);
    (saved.amount > Decimal::ZERO).then_some(saved)
}

pub(crate) fn monthly_saving_usd(
    action: &Action,
    now: &Readings,
    supplied: &Supplied,
) -> Option<f64> {
    monthly_saving(action, now, &Prices::of(supplied))?.usd()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ids::ServiceId;
    use picket_core::requests::RequestChange;

    #[test]
    fn a_raised_request_counts_against_a_lowered_one() {
        let change = |resource, from, to| RequestChange {
            container: "app".to_owned(),
            resource,
            from,
            to,
        };
        let changes = vec![
            change(Requested::Cpu, 1500, 500),
            change(Requested::Memory, 1 << 30, 2 << 30),
        ];
        let action = Action {
            service: ServiceId::new("c", "n", "s"),
            remediation: Remediation::SetRequests { changes },
        };
        let now = Readings {
            replicas_desired: Some(2),
            ..Readings::default()
        };
        assert_eq!(
            monthly_saving_usd(&action, &now, Supplied::none()),
            Some(27.8)
        );
    }

    #[test]
    fn scaling_to_zero_saves_all_requests_at_the_supplied_prices() {
        let now = Readings {
            replicas_desired: Some(3),
            cpu_request_cores: Some(1.0),
            memory_request_bytes: Some(GIB),
            ..Readings::default()
        };
        let action = Action {
            service: ServiceId::new("c", "n", "s"),
            remediation: Remediation::Scale {
                replicas: 0,
                from: 3,
            },
        };
        let mut supplied = Supplied::default();
        assert_eq!(monthly_saving_usd(&action, &now, &supplied), Some(54.3));
        let unknown = Readings::default();
        assert_eq!(monthly_saving_usd(&action, &unknown, &supplied), None);

        let mut prices = Prices {
            basis: PriceBasis::Sheet,
            scale: Decimal::TWO,
            ..Prices::default()
        };
        supplied.insert(prices);
        assert_eq!(monthly_saving_usd(&action, &now, &supplied), Some(108.6));

        prices.currency = Currency::parse("eur").unwrap();
        supplied.insert(prices);
        assert_eq!(monthly_saving_usd(&action, &now, &supplied), None);
        assert_eq!(
            monthly_saving(&action, &now, &prices).unwrap().to_string(),
            "108.60 EUR a month at the prices of the price sheet"
        );
    }
}
