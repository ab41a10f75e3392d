//! Records which revisions of each service ran healthily. The history is published on the bus with
//! the service's state, so it survives an observer failover.

use super::published::ServicePublisher;
use picket_core::action::Remediation;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::ports::Readings;
use picket_core::revisions::TemplateId;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct RevisionHealthTracker {
    /// When the requests of each service last failed or were slow.
    degraded_at: BTreeMap<ServiceId, Timestamp>,
    /// For each rollback that has begun: the template that it restores, and those that it removes.
    rollbacks: BTreeMap<ServiceId, (TemplateId, Vec<TemplateId>)>,
}

impl RevisionHealthTracker {
    /// Remembers the revisions that a rollback skips, while the history still has the old order.
    pub fn note_rollback(&mut self, entry: &LedgerEntry, published: &ServicePublisher) {
        let action = entry.work.action();
        let (Remediation::Rollback { to_revision }, Some(known)) =
            (&action.remediation, published.readings(&action.service))
        else {
            return;
        };
        let revisions = &known.circumstances.history.revisions;
        let target = revisions.iter().position(|one| one.number == *to_revision);
        let has_begun = matches!(entry.state, EntryState::Permitted | EntryState::Claimed);
        if let Some(target) = target.filter(|_| has_begun) {
            let skipped = revisions[..target].iter().map(|one| one.template).collect();
            (self.rollbacks).insert(
                action.service.clone(),
                (revisions[target].template, skipped),
            );
        }
    }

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
        self.rollbacks
            .retain(|service, _| readings.contains_key(service));
        for (service, readings) in readings {
            let history = &mut readings.circumstances.history;
            history.follow_readiness(
                published
                    .readings(service)
                    .map(|before| &before.circumstances.history),
            );
            if let Some(before) = published.readings(service) {
                let before = &before.circumstances.history;
                history.healthy.clone_from(&before.healthy);
                history.taken_out.clone_from(&before.taken_out);
            }
            let current = history.revisions.first().map(|one| one.template);
            if self
                .rollbacks
                .get(service)
                .is_some_and(|(restored, _)| Some(*restored) == current)
                && let Some((restored, skipped)) = self.rollbacks.remove(service)
            {
                history.taken_out.extend(skipped);
                history.taken_out.retain(|template| *template != restored);
            }
            history.record_healthy(self.degraded_at.get(service).copied(), now);
        }
    }
}
