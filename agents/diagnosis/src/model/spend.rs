//! Limits what the models may cost. The highest possible cost of a call is reserved before the call
//! is made, so that several running calls cannot exceed a limit together.
//!
//! The data are in memory: they are lost at a restart, and each agent has its own.

use picket_core::ids::IncidentId;
use picket_core::opinion::UnusableReason;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

const HOUR_MS: i64 = 3_600_000;
/// Number of incidents whose costs are remembered; the one that was asked about longest ago is
/// removed first. The hourly limit holds in any case.
const TRACKED_INCIDENTS_MAX: usize = 1024;

/// Spending limits in micro-dollars.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct SpendingLimits {
    /// Limit for any period of one hour.
    pub hour_micro_usd: u64,
    /// Limit for one incident.
    pub incident_micro_usd: u64,
}

/// Identifies the budget reserved for one model call, until its actual cost is recorded.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct CostReservation(u64);

#[derive(Clone, Debug)]
struct CallCost {
    reservation: CostReservation,
    at: Timestamp,
    incident: IncidentId,
    micro_usd: u64,
}

/// Tracks what this process has spent on model calls and enforces the spending limits.
#[derive(Clone, Debug)]
pub(super) struct SpendTracker {
    caps: SpendingLimits,
    issued: u64,
    /// The calls of the last hour, oldest first.
    calls: VecDeque<CallCost>,
    /// For each incident, the total cost and the time of the last call.
    incidents: BTreeMap<IncidentId, (u64, Timestamp)>,
}

impl SpendTracker {
    pub(super) const fn new(caps: SpendingLimits) -> Self {
        Self {
            caps,
            issued: 0,
            calls: VecDeque::new(),
            incidents: BTreeMap::new(),
        }
    }

    /// Reserves `micro_usd` for a call if both limits allow it.
    pub(super) fn reserve(
        &mut self,
        incident: &IncidentId,
        micro_usd: u64,
        now: Timestamp,
    ) -> Result<CostReservation, UnusableReason> {
        self.calls.retain(|call| now.since_ms(call.at) < HOUR_MS);
        let hour: u64 = self.calls.iter().map(|call| call.micro_usd).sum();
        let spent = self.incidents.get(incident).map_or(0, |(sum, _)| *sum);
        if hour.saturating_add(micro_usd) > self.caps.hour_micro_usd {
            return Err(UnusableReason::HourSpent);
        }
        if spent.saturating_add(micro_usd) > self.caps.incident_micro_usd {
            return Err(UnusableReason::IncidentSpent);
        }
        self.issued += 1;
        let reservation = CostReservation(self.issued);
        self.calls.push_back(CallCost {
            reservation,
            at: now,
            incident: incident.clone(),
            micro_usd,
        });
        self.incidents
            .insert(incident.clone(), (spent + micro_usd, now));
        if self.incidents.len() > TRACKED_INCIDENTS_MAX {
            let oldest = self
                .incidents
                .iter()
                .min_by_key(|(_, (_, at))| *at)
                .map(|(id, _)| id.clone());
            oldest.map(|id| self.incidents.remove(&id));
        }
        Ok(reservation)
    }

    /// Replaces the reserved amount by the actual cost. If the cost stays unknown, the whole
    /// reservation counts as spent.
    pub(super) fn record_actual_cost(&mut self, reservation: CostReservation, micro_usd: u64) {
        let Some(call) = self
            .calls
            .iter_mut()
            .find(|call| call.reservation == reservation)
        else {
            return;
        };
        let before = std::mem::replace(&mut call.micro_usd, micro_usd);
        if let Some((sum, _)) = self.incidents.get_mut(&call.incident) {
            *sum = sum.saturating_sub(before).saturating_add(micro_usd);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timestamp_at_second(seconds: i64) -> Timestamp {
        Timestamp(seconds * 1000)
    }

    #[test]
    fn reserves_cost_and_refunds_unused_part() {
        let mut spend = SpendTracker::new(SpendingLimits {
            hour_micro_usd: 1000,
            incident_micro_usd: 600,
        });
        let (one, two) = (IncidentId::from("one"), IncidentId::from("two"));
        let first = spend.reserve(&one, 400, timestamp_at_second(0)).unwrap();
        assert_eq!(
            spend.reserve(&one, 400, timestamp_at_second(1)),
            Err(UnusableReason::IncidentSpent)
        );
        spend.record_actual_cost(first, 100);
        let second = spend.reserve(&one, 400, timestamp_at_second(2)).unwrap();
        assert_ne!(first, second);
        spend.reserve(&two, 500, timestamp_at_second(3)).unwrap();
        assert_eq!(
            spend.reserve(&two, 100, timestamp_at_second(4)),
            Err(UnusableReason::HourSpent)
        );
        assert_eq!(
            spend.reserve(&two, 100, timestamp_at_second(3600)),
            Ok(CostReservation(4)),
            "a call made an hour ago must no longer count towards the hourly limit"
        );
        assert_eq!(
            spend.reserve(&two, 1, timestamp_at_second(7300)),
            Err(UnusableReason::IncidentSpent),
            "an incident's spending must still count after an hour"
        );
    }

    #[test]
    fn zero_limit_allows_only_free_calls() {
        let mut spend = SpendTracker::new(SpendingLimits {
            hour_micro_usd: 0,
            incident_micro_usd: 0,
        });
        assert_eq!(
            spend.reserve(&"i".into(), 1, timestamp_at_second(0)),
            Err(UnusableReason::HourSpent)
        );
        assert!(
            spend
                .reserve(&"i".into(), 0, timestamp_at_second(0))
                .is_ok()
        );
    }

    #[test]
    fn number_of_tracked_incidents_is_bounded() {
        let mut spend = SpendTracker::new(SpendingLimits {
            hour_micro_usd: u64::MAX,
            incident_micro_usd: 10,
        });
        for n in 0..2 * TRACKED_INCIDENTS_MAX {
            spend
                .reserve(&format!("i{n}").into(), 1, timestamp_at_second(n as i64))
                .unwrap();
        }
        assert_eq!(spend.incidents.len(), TRACKED_INCIDENTS_MAX);
    }
}
