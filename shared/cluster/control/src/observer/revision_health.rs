//! Records which revisions of each service ran healthily. The history is published on the bus with
//! the service's state, so it survives an observer failover.

use super::published::ServicePublisher;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct RevisionHealthTracker {
    /// When the requests of each service last failed or were slow.
    degraded_at: BTreeMap<ServiceId, Timestamp>,
}

impl RevisionHealthTracker {
    pub fn record_healthy_revisions(
        &mut self,
        readings: &mut BTreeMap<ServiceId, Readings>,
        published: &ServicePublisher,
        anomalies: &[Anomaly],
        now: Timestamp,
    ) {
        for anomaly in anomalies {
            if matches!(
                anomaly.symptom,
                Symptom::ErrorRateHigh | Symptom::LatencyHigh
            ) {
                self.degraded_at.insert(anomaly.service.clone(), now);
            }
        }
        self.degraded_at
            .retain(|service, _| readings.contains_key(service));
        for (service, readings) in readings {
            let history = &mut readings.circumstances.history;
            if let Some(before) = published.readings(service) {
                history
                    .healthy
                    .clone_from(&before.circumstances.history.healthy);
            }
            history.record_healthy(self.degraded_at.get(service).copied(), now);
        }
    }
}
