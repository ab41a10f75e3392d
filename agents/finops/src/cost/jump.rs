//! Finds the days on which a bill jumped.

use super::bill::Bill;
use super::money::Currency;
use picket_core::time::{DAY_MS, Timestamp};
use rust_decimal::Decimal;
use std::collections::BTreeSet;
use std::fmt;

const RISE_PERCENT_MIN: i64 = 25;
/// In the bill's currency. On a bill of cents, every day would jump.
const RISE_MIN: i64 = 10;
const SERVICES_NAMED_MAX: usize = 3;
/// A jump is a finding for this many days of the bill.
const RECENT_DAYS: i64 = 7;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jump {
    /// The number of the day since 1970.
    day: i64,
    pub currency: Currency,
    pub spend: Decimal,
    /// The sum of what each service cost a day or a week earlier, whichever is more. A weekly peak
    /// is therefore no jump, and a lasting rise is only one.
    pub expected: Decimal,
    /// The services that grew most, and by how much.
    pub grown: Vec<(String, Decimal)>,
}

/// The jumps that the agent reports as findings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentJumps(pub Vec<Jump>);

impl Jump {
    /// Returns the day in UTC, such as `2024-09-18`.
    #[must_use]
    pub fn date(&self) -> String {
        let time = Timestamp(self.day * DAY_MS).to_rfc3339();
        time.split('T').next().unwrap_or_default().to_owned()
    }
}

impl fmt::Display for Jump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (spend, expected) = (self.spend.round_dp(2), self.expected.round_dp(2));
        let (date, currency) = (self.date(), self.currency);
        write!(
            f,
            "spend on {date} was {spend:.2} {currency}, where {expected:.2} is usual"
        )?;
        for (service, rise) in &self.grown {
            write!(f, "; {service} grew by {:.2}", rise.round_dp(2))?;
        }
        Ok(())
    }
}

impl Bill {
    /// Returns all jumps, oldest first.
    #[must_use]
    pub fn jumps(&self) -> Vec<Jump> {
        let days = self.services.values().flat_map(|s| s.days.keys());
        let days: BTreeSet<i64> = days.copied().collect();
        // A day without rows is unknown, not free.
        let can_compare = |day: &i64| days.contains(&(day - 1)) && days.contains(&(day - 7));
        let jumps = days
            .iter()
            .copied()
            .filter(can_compare)
            .filter_map(|day| self.jump_on(day));
        jumps.collect()
    }

    #[must_use]
    pub fn recent_jumps(&self) -> RecentJumps {
        let (mut jumps, last) = (self.jumps(), self.last_day().unwrap_or_default());
        jumps.retain(|jump| last - jump.day < RECENT_DAYS);
        RecentJumps(jumps)
    }

    fn jump_on(&self, day: i64) -> Option<Jump> {
        let (mut spend, mut expected, mut grown) = (Decimal::ZERO, Decimal::ZERO, Vec::new());
        for (name, service) in &self.services {
            let on = |day: i64| service.days.get(&day).copied().unwrap_or_default();
            let usual = on(day - 1).max(on(day - 7)).max(Decimal::ZERO);
            spend += on(day);
            expected += usual;
            if on(day) > usual {
                grown.push((name.clone(), on(day) - usual));
            }
        }
        let needed = (expected * Decimal::new(RISE_PERCENT_MIN, 2)).max(Decimal::from(RISE_MIN));
        if spend - expected < needed {
            return None;
        }
        grown.sort_by_key(|(_, rise)| std::cmp::Reverse(*rise));
        grown.truncate(SERVICES_NAMED_MAX);
        Some(Jump {
            day,
            currency: self.currency?,
            spend,
            expected,
            grown,
        })
    }
}
