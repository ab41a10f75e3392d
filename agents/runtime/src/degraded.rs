//! Tracks since when the requests of each service have been slow or failing, and since when users
//! could notice it.

use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Requests count as degraded now if that was seen at most this long ago.
const CURRENT_ANOMALY_AGE_MAX_MS: i64 = 20_000;
/// The detector confirms new harm within this time, or within this many further reports.
const CONFIRMATION_MS: i64 = 30_000;
const CONFIRMATION_REPORTS: i64 = 2;

#[derive(Debug, Default)]
pub(crate) struct DegradedServices {
    since: BTreeMap<ServiceId, Timestamp>,
    noticeable_since: BTreeMap<ServiceId, Timestamp>,
}

impl DegradedServices {
    /// Records the active anomalies, and forgets all others.
    pub fn observe(
        &mut self,
        anomalies: &[Anomaly],
        seen: Timestamp,
        report_interval_ms: impl Fn(&ServiceId) -> Option<i64>,
    ) {
        let earlier = std::mem::take(self).noticeable_since;
        for a in anomalies.iter().filter(|a| {
            matches!(a.symptom, Symptom::LatencyHigh | Symptom::ErrorRateHigh)
                && a.alert_level().is_none()
        }) {
            if a.ongoing_harm().is_some()
                || seen.since_ms(a.last_seen) <= CURRENT_ANOMALY_AGE_MAX_MS
            {
                let since = self.since.entry(a.service.clone()).or_insert(a.onset);
                *since = a.onset.min(*since);
            }
            if a.confirmed_harm().is_some() {
                // Its onset is that of the harm, however long the confirmation took.
                let since = self
                    .noticeable_since
                    .entry(a.service.clone())
                    .or_insert(a.onset);
                *since = a.onset.min(*since);
            } else if a.is_noticeable() {
                let since = earlier.get(&a.service).copied().unwrap_or_else(|| {
                    let every_ms = report_interval_ms(&a.service).unwrap_or(0);
                    let confirmation_ms = CONFIRMATION_MS.max(CONFIRMATION_REPORTS * every_ms);
                    a.last_seen.plus_ms(-confirmation_ms)
                });
                self.noticeable_since.insert(a.service.clone(), since);
            }
        }
    }

    /// Returns since when the service's requests have been slow or failing, if they still are.
    pub fn since(&self, service: &ServiceId) -> Option<Timestamp> {
        self.since.get(service).copied()
    }

    /// Adds both times to the readings of a service.
    pub fn add_to(&self, service: &ServiceId, readings: &mut Readings) {
        readings.degraded_since = self.since(service);
        readings.noticeable_since = self.noticeable_since.get(service).copied();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{high_latency, shop};

    /// Returns from when the wait counts after these times and latencies. The anomaly began at 0.
    fn since_s(reports_every_s: i64, latencies_ms: &[(i64, f64)]) -> i64 {
        let mut degraded = DegradedServices::default();
        for &(at_s, value) in latencies_ms {
            let at = Timestamp(at_s * 1000);
            let anomaly = high_latency(value, 110.0, at_s);
            degraded.observe(&[anomaly], at, |_| Some(reports_every_s * 1000));
        }
        let mut readings = Readings::default();
        degraded.add_to(&shop("cart"), &mut readings);
        // The first symptom dates other evidence, such as an error that names a third party.
        assert_eq!(readings.degraded_since, Some(Timestamp(0)));
        readings.harmed_since().unwrap().0 / 1000
    }

    #[test]
    fn harm_that_is_noticeable_from_the_start_or_never_counts_from_its_onset() {
        assert_eq!(since_s(5, &[(15, 5000.0), (300, 5000.0)]), 0);
        assert_eq!(since_s(60, &[(120, 5000.0), (300, 5000.0)]), 0);
        assert_eq!(since_s(5, &[(60, 160.0), (300, 160.0)]), 0);
    }

    #[test]
    fn slight_delay_before_a_fault_does_not_count_as_part_of_it() {
        // On a real node, one slightly slow report came 42 s before a neighbour took the CPU.
        assert_eq!(since_s(5, &[(60, 5000.0)]), 30);
        assert_eq!(since_s(5, &[(60, 160.0), (900, 900.0), (950, 900.0)]), 870);
        assert_eq!(since_s(5, &[(15, 900.0), (60, 160.0), (900, 900.0)]), 870);
    }
}
