//! The record of what all models have cost, and the decision whether another call fits the caps.

use picket_core::opinion::UnusableReason;
use picket_core::severity::Severity;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The account that was charged longest ago is forgotten first. The hourly cap holds in any case.
const ACCOUNTS_MAX: usize = 1024;

/// Spending caps in micro-dollars.
#[derive(Copy, Clone, Debug)]
pub(super) struct Caps {
    pub hour: u64,
    pub account: u64,
}

impl Caps {
    /// Returns the caps for a call of this severity. A storm of warnings leaves 40% of the hour, by
    /// default the cap of a whole incident. Any workload that is down has severity 2, so a storm of
    /// those must leave something as well.
    pub(super) const fn for_severity(self, severity: Option<Severity>) -> Self {
        let percent = match severity {
            Some(Severity::One) => 100,
            Some(Severity::Two) => 80,
            Some(Severity::Three | Severity::Four) | None => 60,
        };
        Self {
            hour: self.hour * percent / 100,
            ..self
        }
    }
}

/// The money that is set aside for one request.
#[derive(Clone, Debug)]
pub(super) struct Reservation {
    pub account: String,
    /// Minutes since 1970.
    pub minute: u64,
    pub micro_usd: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct SpendRecord {
    /// The cost of the calls that began in each minute.
    minutes: BTreeMap<u64, u64>,
    /// For each incident or question, its cost and the minute of its last call.
    accounts: BTreeMap<String, (u64, u64)>,
}

impl SpendRecord {
    /// Returns true if a tenth of the hourly cap is free. With less, an investigation would pay for
    /// its first round and then be refused.
    pub(super) fn has_room(&self, minute: u64, caps: Caps) -> bool {
        let recent = self.minutes.range(minute.saturating_sub(60)..=minute + 1);
        let spent = recent.fold(0, |sum: u64, (_, cost)| sum.saturating_add(*cost));
        spent < caps.hour - caps.hour / 10
    }

    /// Adds the reservation if both caps allow it.
    pub(super) fn reserve(
        &mut self,
        wanted: &Reservation,
        caps: Caps,
    ) -> Result<(), UnusableReason> {
        // What a clock that was ahead has booked counts for one more hour, not until its time comes.
        let ahead = self.minutes.split_off(&wanted.minute.saturating_add(2));
        for cost in ahead.into_values() {
            let current = self.minutes.entry(wanted.minute).or_default();
            *current = current.saturating_add(cost);
        }
        // 61 minutes cover every hour that ends in the current one.
        self.minutes
            .retain(|minute, _| minute.saturating_add(60) >= wanted.minute);
        let hour = self
            .minutes
            .values()
            .fold(wanted.micro_usd, |sum, cost| sum.saturating_add(*cost));
        if hour > caps.hour {
            return Err(UnusableReason::HourSpent);
        }
        let spent = self
            .accounts
            .get(&wanted.account)
            .map_or(0, |(cost, _)| *cost);
        let total = spent.saturating_add(wanted.micro_usd);
        if total > caps.account {
            return Err(UnusableReason::IncidentSpent);
        }
        *self.minutes.entry(wanted.minute).or_default() += wanted.micro_usd;
        if self.accounts.len() >= ACCOUNTS_MAX && !self.accounts.contains_key(&wanted.account) {
            let oldest = self.accounts.iter().min_by_key(|(_, (_, minute))| *minute);
            if let Some(name) = oldest.map(|(name, _)| name.clone()) {
                self.accounts.remove(&name);
            }
        }
        self.accounts
            .insert(wanted.account.clone(), (total, wanted.minute));
        Ok(())
    }

    /// Replaces the reserved amount by the actual cost.
    pub(super) fn settle(&mut self, reserved: &Reservation, micro_usd: u64) {
        let account = self
            .accounts
            .get_mut(&reserved.account)
            .map(|(cost, _)| cost);
        for sum in self
            .minutes
            .get_mut(&reserved.minute)
            .into_iter()
            .chain(account)
        {
            *sum = sum
                .saturating_sub(reserved.micro_usd)
                .saturating_add(micro_usd);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPS: Caps = Caps {
        hour: 1000,
        account: 600,
    };

    fn call(account: &str, minute: u64, micro_usd: u64) -> Reservation {
        Reservation {
            account: account.to_owned(),
            minute,
            micro_usd,
        }
    }

    #[test]
    fn spending_under_a_clock_that_was_ahead_counts_for_one_hour() {
        let mut record = SpendRecord::default();
        record.reserve(&call("one", 525_600, 600), CAPS).unwrap();
        assert!(record.reserve(&call("two", 0, 600), CAPS).is_err());
        record.reserve(&call("two", 61, 600), CAPS).unwrap();
    }

    #[test]
    fn refunds_the_unused_part_and_forgets_only_the_hour() {
        let mut record = SpendRecord::default();
        record.reserve(&call("one", 0, 400), CAPS).unwrap();
        assert_eq!(
            record.reserve(&call("one", 0, 400), CAPS),
            Err(UnusableReason::IncidentSpent)
        );
        record.settle(&call("one", 0, 400), 100);
        for (wanted, expected) in [
            (call("one", 0, 400), Ok(())),
            (call("two", 1, 500), Ok(())),
            (call("two", 60, 100), Err(UnusableReason::HourSpent)),
            (call("two", 61, 100), Ok(())),
            (call("two", 500, 1), Err(UnusableReason::IncidentSpent)),
        ] {
            assert_eq!(record.reserve(&wanted, CAPS), expected, "{wanted:?}");
        }
    }

    #[test]
    fn has_room_again_when_the_spending_is_an_hour_old() {
        let mut record = SpendRecord::default();
        record.reserve(&call("one", 0, 580), CAPS).unwrap();
        let has_room =
            |minute, severity| record.has_room(minute, CAPS.for_severity(Some(severity)));
        assert!(!has_room(60, Severity::Three));
        assert!(has_room(60, Severity::Two) && has_room(61, Severity::Three));
    }

    #[test]
    fn record_is_bounded() {
        let mut record = SpendRecord::default();
        for minute in 0..ACCOUNTS_MAX as u64 + 9 {
            record
                .reserve(&call(&minute.to_string(), minute, 1), CAPS)
                .unwrap();
        }
        assert_eq!(
            (record.accounts.len(), record.minutes.len()),
            (ACCOUNTS_MAX, 61)
        );
    }
}
