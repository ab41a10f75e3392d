//! Records which revisions of each service ran healthily. The history is published on the bus with
//! the service's state, so it survives an observer failover.

use super::published::ServicePublisher;
use picket_core::action::Remediation;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::ports::Readings;
use picket_core::revisions::{Revision, RevisionHistory, TemplateId};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct RevisionHealthTracker {
    /// When the requests of each service last failed or were slow.
    degraded_at: BTreeMap<ServiceId, Timestamp>,
    /// For each rollback that has begun: the template that it restores, and those that it removes.
    rollbacks: BTreeMap<ServiceId, (TemplateId, Vec<TemplateId>)>,
    /// The revisions of each service before its template last changed. The cluster is read before
    /// the ledger, so it may show a rollback whose permit the observer has not seen yet.
    earlier: BTreeMap<ServiceId, Vec<Revision>>,
}

impl RevisionHealthTracker {
    /// Remembers the revisions that a rollback skips.
    pub fn note_rollback(&mut self, entry: &LedgerEntry, published: &ServicePublisher) {
        let action = entry.work.action();
        let (Remediation::Rollback { to_revision }, Some(known)) =
            (&action.remediation, published.readings(&action.service))
        else {
            return;
        };
        if matches!(entry.state, EntryState::Permitted | EntryState::Claimed) {
            self.begin_rollback(&action.service, *to_revision, &known.circumstances.history);
        }
    }

    fn begin_rollback(&mut self, service: &ServiceId, to_revision: i64, known: &RevisionHistory) {
        // A rollback gives its target a new number.
        let mut orders = std::iter::once(&known.revisions).chain(self.earlier.get(service));
        let found = orders.find_map(|revisions| {
            let target = revisions.iter().position(|one| one.number == to_revision)?;
            let skipped = revisions[..target].iter().map(|one| one.template).collect();
            Some((service.clone(), (revisions[target].template, skipped)))
        });
        self.rollbacks.extend(found);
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
        self.earlier
            .retain(|service, _| readings.contains_key(service));
        for (service, readings) in readings {
            let history = &mut readings.circumstances.history;
            let before = published.readings(service);
            self.carry_over(
                service,
                before.map(|known| &known.circumstances.history),
                history,
            );
            history.record_healthy(self.degraded_at.get(service).copied(), now);
        }
    }

    /// Adds to a history that was just read what only the observer knows.
    fn carry_over(
        &mut self,
        service: &ServiceId,
        before: Option<&RevisionHistory>,
        history: &mut RevisionHistory,
    ) {
        history.follow_readiness(before);
        let current = history.revisions.first().map(|one| one.template);
        if let Some(before) = before {
            history.healthy.clone_from(&before.healthy);
            history.taken_out.clone_from(&before.taken_out);
            if before.revisions.first().map(|one| one.template) != current {
                self.earlier
                    .insert(service.clone(), before.revisions.clone());
            }
        }
        if self
            .rollbacks
            .get(service)
            .is_some_and(|(restored, _)| Some(*restored) == current)
            && let Some((restored, skipped)) = self.rollbacks.remove(service)
        {
            history
                .taken_out
                .retain(|template| !skipped.contains(template));
            history.taken_out.extend(skipped);
            history.taken_out.retain(|template| *template != restored);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(revisions: [(i64, &str); 2]) -> RevisionHistory {
        let revision = |(number, template)| Revision {
            number,
            template: TemplateId::from_template(template),
            created: None,
            ready_since: None,
        };
        RevisionHistory {
            revisions: revisions.map(revision).into(),
            ..RevisionHistory::default()
        }
    }

    #[test]
    fn a_rollback_takes_the_release_out_even_if_its_write_is_seen_before_its_permit() {
        let service = ServiceId::new("east", "shop", "cart");
        for reads_with_open_permit in [&[0][..], &[1], &[0, 1, 2]] {
            let mut tracker = RevisionHealthTracker::default();
            let mut known = history([(2, "bad"), (1, "good")]);
            for read in 0..3 {
                if reads_with_open_permit.contains(&read) {
                    tracker.begin_rollback(&service, 1, &known);
                }
                let mut new = history([(3, "good"), (2, "bad")]);
                tracker.carry_over(&service, Some(&known), &mut new);
                known = new;
            }
            let bad = TemplateId::from_template("bad");
            assert_eq!(known.taken_out, [bad], "{reads_with_open_permit:?}");
        }
    }
}
