//! Remembers the requests that Picket has changed in one cluster, and watches them for harm. The
//! records are on the bus, so they survive a restart.

use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::ports::{Bus, PortResult, Readings};
use picket_core::proposal::Work;
use picket_core::requests::{RequestChange, RequestRecord, Requested, WATCH_MS};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::{BTreeMap, BTreeSet};

/// A shorter rise in latency is a disturbance, such as the rollout itself.
const SLOW_MS_MIN: i64 = 3 * 60_000;
/// The bus drops a value after a week, so the records are written again this often.
const REWRITE_INTERVAL_MS: i64 = 86_400_000;

#[derive(Debug, Default)]
pub(crate) struct RequestRecords {
    records: BTreeMap<ServiceId, RequestRecord>,
    unwritten: BTreeSet<ServiceId>,
    rewritten_at: Option<Timestamp>,
    is_loaded: bool,
}

impl RequestRecords {
    pub fn get(&self, service: &ServiceId) -> Option<&RequestRecord> {
        self.records.get(service)
    }

    /// Reads the records of earlier processes, once.
    pub async fn load(&mut self, bus: &impl Bus, cluster: &ClusterName) -> PortResult<()> {
        if self.is_loaded {
            return Ok(());
        }
        for record in topics::REQUESTS.of(cluster).read(bus).await? {
            self.records.insert(record.service.clone(), record);
        }
        self.is_loaded = true;
        Ok(())
    }

    /// Records a change of requests once it has taken effect. What was undone becomes a floor.
    pub fn follow(&mut self, entry: &LedgerEntry) {
        let action = entry.work.action();
        let changes = action.remediation.request_changes();
        let mut states = entry.history.iter();
        let applied = states.find(|(_, state)| *state == EntryState::Observing);
        let Some((at, _)) = applied.filter(|_| !changes.is_empty()) else {
            return;
        };
        let new = || RequestRecord::new(action.service.clone());
        let record = self.records.entry(action.service.clone());
        let record = record.or_insert_with(new);
        if matches!(entry.work, Work::Undo { .. }) {
            let back: Vec<_> = changes.iter().map(RequestChange::reversed).collect();
            record.raise_floors(changes);
            record.add_step(&back, *at);
        } else {
            record.add_step(changes, *at);
        }
        self.unwritten.insert(action.service.clone());
    }

    /// Looks for harm. `memory_of` returns the bytes that a workload's container uses now.
    pub fn watch(
        &mut self,
        known: &BTreeMap<ServiceId, Readings>,
        anomalies: &[Anomaly],
        memory_of: impl Fn(&ServiceId, &str) -> Option<f64>,
        now: Timestamp,
    ) {
        for (service, record) in &mut self.records {
            let is_watched = record.is_watched(now) && now >= record.changed_at;
            let Some(known) = known.get(service).filter(|_| is_watched) else {
                continue;
            };
            let lowered = record.still_lowered(&known.requests);
            if lowered.is_empty() {
                continue;
            }
            let outgrown = lowered.iter().find_map(|change| {
                let used = memory_of(service, &change.container)?;
                describe_outgrown(change, used)
            });
            record.harm = outgrown.or_else(|| describe_symptom(record, known, anomalies));
            if record.harm.is_some() {
                record.raise_floors(&lowered);
                self.unwritten.insert(service.clone());
            }
        }
    }

    /// Returns the records of harm, each with the changes that are still to be taken back.
    pub fn harmed(&self, known: &BTreeMap<ServiceId, Readings>) -> Vec<RequestRecord> {
        let open = |record: &RequestRecord| {
            let changes = record.still_lowered(&known.get(&record.service)?.requests);
            (!changes.is_empty()).then(|| RequestRecord {
                changes,
                ..record.clone()
            })
        };
        let harmed = self.records.values().filter(|one| one.harm.is_some());
        harmed.filter_map(open).collect()
    }

    /// Makes the next [`Self::publish`] write all records.
    pub const fn forget_published(&mut self) {
        self.rewritten_at = None;
    }

    /// Writes the records that have changed, and forgets those of deleted workloads.
    pub async fn publish(
        &mut self,
        bus: &impl Bus,
        known: &BTreeMap<ServiceId, Readings>,
        now: Timestamp,
    ) -> PortResult<()> {
        let last = self.rewritten_at;
        if last.is_none_or(|at| now.since_ms(at) >= REWRITE_INTERVAL_MS) {
            // Right after a start, the observer may not have reported every workload yet.
            self.records.retain(|service, record| {
                last.is_none()
                    || known.contains_key(service)
                    || now.since_ms(record.changed_at) < WATCH_MS
            });
            self.unwritten = self.records.keys().cloned().collect();
            self.rewritten_at = Some(now);
        }
        while let Some(service) = self.unwritten.first().cloned() {
            if let Some(record) = self.records.get(&service) {
                topics::REQUESTS
                    .named(record.topic())
                    .put(bus, record)
                    .await?;
            }
            self.unwritten.remove(&service);
        }
        Ok(())
    }
}

fn describe_outgrown(change: &RequestChange, used_bytes: f64) -> Option<String> {
    (change.resource == Requested::Memory && used_bytes > change.to as f64).then(|| {
        let (container, request) = (&change.container, change.resource.format(change.to));
        let used = (used_bytes as u64).div_ceil(1 << 20);
        format!("container {container} used {used}Mi of memory, more than its request of {request}")
    })
}

fn describe_symptom(
    record: &RequestRecord,
    known: &Readings,
    anomalies: &[Anomaly],
) -> Option<String> {
    let is_slow = |a: &Anomaly| {
        (&a.service, a.symptom) == (&record.service, Symptom::LatencyHigh)
            && a.last_seen.since_ms(a.onset.max(record.changed_at)) >= SLOW_MS_MIN
    };
    if known.evicted_at.is_some_and(|at| at >= record.changed_at) {
        Some("a node evicted one of its pods".to_owned())
    } else if anomalies.iter().any(is_slow) {
        Some("it became slower".to_owned())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Found, FoundSymptom};
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::finding::FindingSeverity;
    use picket_core::requests::ContainerRequest;
    use picket_inventory::ProblemSubject;

    const OLD: u64 = 256 << 20;
    const NEW: u64 = 128 << 20;
    const CHANGED_AT: Timestamp = Timestamp(1_000);
    const LATER: Timestamp = CHANGED_AT.plus_ms(3_600_000);

    fn cart() -> ServiceId {
        ServiceId::new("east", "shop", "cart")
    }

    fn lowered() -> RequestRecords {
        let change = RequestChange {
            container: "proxy".into(),
            resource: Requested::Memory,
            from: OLD,
            to: NEW,
        };
        let mut record = RequestRecord::new(cart());
        record.add_step(&[change], CHANGED_AT);
        RequestRecords {
            records: [(cart(), record)].into(),
            ..RequestRecords::default()
        }
    }

    fn known(amount: u64, evicted_at: Option<Timestamp>) -> BTreeMap<ServiceId, Readings> {
        let requests = vec![ContainerRequest {
            container: "proxy".into(),
            resource: Requested::Memory,
            amount,
        }];
        let readings = Readings {
            requests,
            evicted_at,
            ..Readings::default()
        };
        [(cart(), readings)].into()
    }

    fn slow_for(lasted_ms: i64) -> Option<Anomaly> {
        let subject = ProblemSubject::new("Deployment", &("shop".into(), "cart".into()));
        let symptom = FoundSymptom {
            lasted_ms,
            ..FoundSymptom::new(Symptom::LatencyHigh, 1.0)
        };
        let found = Found::new(subject.clone(), FindingSeverity::Low, String::new());
        let found = found.with_symptom(subject, symptom);
        found.anomaly(&cart().cluster, LATER)
    }

    #[test]
    fn only_harm_within_a_week_of_the_change_counts() {
        let (fine, too_late) = (known(NEW, None), CHANGED_AT.plus_ms(WATCH_MS));
        for (case, known, anomaly, used, now, is_harm) in [
            ("fits", fine.clone(), None, NEW, LATER, false),
            ("outgrown", fine.clone(), None, NEW + 1, LATER, true),
            ("too late", fine.clone(), None, OLD, too_late, false),
            ("changed", known(NEW / 2, None), None, OLD, LATER, false),
            ("evicted", known(NEW, Some(LATER)), None, 0, LATER, true),
            (
                "before",
                known(NEW, Some(Timestamp(0))),
                None,
                0,
                LATER,
                false,
            ),
            ("slow", fine.clone(), slow_for(SLOW_MS_MIN), 0, LATER, true),
            ("a blip", fine.clone(), slow_for(30_000), 0, LATER, false),
        ] {
            let mut records = lowered();
            records.watch(&known, anomaly.as_slice(), |_, _| Some(used as f64), now);
            let record = records.get(&cart()).unwrap();
            assert_eq!(record.harm.is_some(), is_harm, "{case}");
        }
    }

    #[tokio::test]
    async fn harm_and_floor_outlast_the_peak_and_a_restart() {
        let (bus, now) = (InMemoryBus::default(), known(NEW, None));
        let mut before = lowered();
        before.watch(&now, &[], |_, _| Some(OLD as f64), LATER);
        before.watch(&now, &[], |_, _| Some(0.0), LATER);
        before.publish(&bus, &now, LATER).await.unwrap();
        let mut after = RequestRecords::default();
        after.load(&bus, &cart().cluster).await.unwrap();
        assert_eq!(after.harmed(&now).len(), 1);
        assert!(after.harmed(&known(OLD, None)).is_empty());
        let record = after.get(&cart()).unwrap();
        assert_eq!(record.floor("proxy", Requested::Memory), OLD);
    }
}
