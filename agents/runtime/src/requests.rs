//! Remembers the requests that Picket has changed in one cluster, and watches them for harm. The
//! records are on the bus, so they survive a restart.

mod other_causes;

use other_causes::Inquiry;
pub(crate) use other_causes::Needs;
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

    /// Looks for harm that nobody else's change explains. `memory_of` returns the bytes that a
    /// workload's container uses now.
    pub fn watch(
        &mut self,
        known: &BTreeMap<ServiceId, Readings>,
        anomalies: &[Anomaly],
        memory_of: impl Fn(&ServiceId, &str) -> Option<f64>,
        needs_of: impl Fn(&ServiceId) -> Needs,
        now: Timestamp,
    ) {
        for (service, record) in &mut self.records {
            let is_watched = record.is_watched(now) && now >= record.changed_at;
            let Some(own) = known.get(service).filter(|_| is_watched) else {
                continue;
            };
            let lowered = record.still_lowered(&own.requests);
            if lowered.is_empty() {
                continue;
            }
            let step = &*record;
            let inquire = |onset| Inquiry {
                record: step,
                known,
                needs: needs_of(service),
                onset,
            };
            let outgrown = lowered.iter().find_map(|change| {
                let used = memory_of(service, &change.container)?;
                describe_outgrown(change, used)
            });
            if outgrown.is_some()
                && let Some(cause) = inquire(now).own_change()
            {
                // The use stays high after its cause, so the watch of the memory ends here.
                tracing::info!(%service, %cause, "Not blaming lowered requests for the use of memory");
                record
                    .changes
                    .retain(|change| change.resource != Requested::Memory);
                self.unwritten.insert(service.clone());
                continue;
            }
            record.harm = outgrown.or_else(|| describe_symptom(step, own, anomalies, inquire));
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

fn describe_symptom<'a>(
    record: &RequestRecord,
    known: &Readings,
    anomalies: &[Anomaly],
    inquire: impl Fn(Timestamp) -> Inquiry<'a>,
) -> Option<String> {
    let is_unexplained = |cause: Option<String>| {
        if let Some(cause) = &cause {
            tracing::debug!(service = %record.service, %cause, "Not blaming lowered requests");
        }
        cause.is_none()
    };
    let is_slow = |a: &Anomaly| {
        (&a.service, a.symptom) == (&record.service, Symptom::LatencyHigh)
            && a.last_seen.since_ms(a.onset.max(record.changed_at)) >= SLOW_MS_MIN
            && is_unexplained(inquire(a.onset).cause_of_delay(anomalies))
    };
    let evicted_at = known.evicted_at.filter(|at| *at >= record.changed_at);
    if evicted_at.is_some_and(|at| is_unexplained(inquire(at).own_change())) {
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
    use picket_core::revisions::{Revision, TemplateId};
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

    /// Lets the records look at a container that uses so many bytes, and returns the record.
    fn watch(
        records: &mut RequestRecords,
        known: &BTreeMap<ServiceId, Readings>,
        anomalies: &[Anomaly],
        used: u64,
        now: Timestamp,
    ) -> RequestRecord {
        let memory_of = |_: &ServiceId, _: &str| Some(used as f64);
        records.watch(known, anomalies, memory_of, |_| Needs::default(), now);
        records.get(&cart()).unwrap().clone()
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
        let evicted_earlier = known(NEW, Some(Timestamp(0)));
        for (case, known, anomaly, used, now, is_harm) in [
            ("fits", fine.clone(), None, NEW, LATER, false),
            ("outgrown", fine.clone(), None, NEW + 1, LATER, true),
            ("too late", fine.clone(), None, OLD, too_late, false),
            ("changed", known(NEW / 2, None), None, OLD, LATER, false),
            ("evicted", known(NEW, Some(LATER)), None, 0, LATER, true),
            ("before", evicted_earlier, None, 0, LATER, false),
            ("slow", fine.clone(), slow_for(SLOW_MS_MIN), 0, LATER, true),
            ("a blip", fine.clone(), slow_for(30_000), 0, LATER, false),
        ] {
            let record = watch(&mut lowered(), &known, anomaly.as_slice(), used, now);
            assert_eq!(record.harm.is_some(), is_harm, "{case}");
        }
    }

    /// Gives the workload an old revision, and one more for each of these times.
    fn release(
        known: &mut BTreeMap<ServiceId, Readings>,
        workload: ServiceId,
        times: &[Timestamp],
    ) {
        let all = [Timestamp(-86_400_000)]
            .into_iter()
            .chain(times.iter().copied());
        let revisions = (1_i64..).zip(all).map(|(number, at)| Revision {
            number,
            template: TemplateId::from_template(&number.to_string()),
            created: Some(at),
            ready_since: None,
        });
        let history = &mut known.entry(workload).or_default().circumstances.history;
        history.revisions = revisions.collect();
        history.revisions.reverse();
    }

    #[test]
    fn harm_that_follows_a_release_does_not_count() {
        let (through_git, recent) = (CHANGED_AT.plus_ms(120_000), LATER.plus_ms(-600_000));
        for (case, evicted_at, anomaly, used) in [
            ("outgrown", None, None, OLD),
            ("evicted", Some(LATER), None, 0),
            ("slow", None, slow_for(SLOW_MS_MIN), 0),
        ] {
            for (times, is_harm) in [(&[through_git][..], true), (&[through_git, recent], false)] {
                let (mut records, mut known) = (lowered(), known(NEW, evicted_at));
                release(&mut known, cart(), times);
                watch(&mut records, &known, anomaly.as_slice(), used, LATER);
                let next_day = LATER.plus_ms(86_400_000);
                let record = watch(&mut records, &known, anomaly.as_slice(), used, next_day);
                assert_eq!(record.harm.is_some(), is_harm, "{case} {times:?}");
                assert_eq!(record.floors.is_empty(), !is_harm, "{case} {times:?}");
            }
        }
    }

    #[test]
    fn release_of_long_ago_excuses_no_peak() {
        let (mut records, mut known) = (lowered(), known(NEW, None));
        release(&mut known, cart(), &[CHANGED_AT, LATER]);
        let peak = LATER.plus_ms(86_400_000);
        assert!(watch(&mut records, &known, &[], OLD, peak).harm.is_some());
    }

    #[test]
    fn delay_does_not_count_after_a_change_of_a_secret_or_a_dependency() {
        let db = crate::samples::shop("db");
        let recent = LATER.plus_ms(-600_000);
        for case in ["nothing", "secret", "released", "slow"] {
            let (mut records, mut known) = (lowered(), known(NEW, None));
            let mut anomalies = vec![slow_for(SLOW_MS_MIN).unwrap()];
            match case {
                "released" => release(&mut known, db.clone(), &[recent]),
                "slow" => anomalies.push(Anomaly {
                    service: db.clone(),
                    ..anomalies[0].clone()
                }),
                _ => {}
            }
            let needs_of = |_: &ServiceId| Needs {
                dependencies: vec![db.clone()],
                last_secret_change: (case == "secret").then(|| ("password".to_owned(), recent)),
            };
            records.watch(&known, &anomalies, |_, _| None, needs_of, LATER);
            let record = records.get(&cart()).unwrap();
            assert_eq!(record.harm.is_some(), case == "nothing", "{case}");
        }
    }

    #[tokio::test]
    async fn harm_and_floor_outlast_the_peak_and_a_restart() {
        let (bus, now) = (InMemoryBus::default(), known(NEW, None));
        let mut before = lowered();
        watch(&mut before, &now, &[], OLD, LATER);
        watch(&mut before, &now, &[], 0, LATER);
        before.publish(&bus, &now, LATER).await.unwrap();
        let mut after = RequestRecords::default();
        after.load(&bus, &cart().cluster).await.unwrap();
        assert_eq!(after.harmed(&now).len(), 1);
        assert!(after.harmed(&known(OLD, None)).is_empty());
        let record = after.get(&cart()).unwrap();
        assert_eq!(record.floor("proxy", Requested::Memory), OLD);
    }
}
