//! Reads new records from the ledger and the bus, and passes them to the `StoreService`, which writes
//! them.

use crate::decision::RecordBatch;
use crate::owner::StoreService;
use crate::port::Store;
use crate::track_record::TrackRecordPoint;
use picket_core::access::Activity;
use picket_core::coordination::CoordinatorStatus;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::AgentKind;
use picket_core::ports::{Bus, Coordinator, PortResult, TopicValue};
use picket_core::topic::Topic;
use picket_core::topics;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// Maximum number of finished ledger entries to read when the ledger has compacted changes that
/// were not read yet. It is higher than the number that the ledger keeps.
const FINISHED_LEDGER_ENTRIES_MAX: usize = 10_000;
/// Maximum number of pages of ledger changes that one poll reads, so that it does not delay queries
/// to the store.
const LEDGER_PAGES_PER_POLL_MAX: usize = 16;
/// Maximum number of ledger entries per batch.
const ENTRIES_PER_BATCH: usize = 100;
/// Maximum number of messages per batch.
const MESSAGES_PER_BATCH: usize = 50;
/// Maximum number of pages of findings that one poll stores, so that incidents do not wait.
const FINDING_PAGES_PER_POLL_MAX: usize = 16;
/// Maximum size of an incident record on the bus. Larger records are ignored, because no real
/// incident is that large.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// Number of polls after which the bus is read from the beginning again. A recreated bus restarts
/// its revision numbers, so its first messages would otherwise be missed.
const POLLS_PER_BUS_RESCAN: u32 = 600;
const POLLS_PER_COMMAND_RESCAN: u32 = 300;

/// Copies new records from the ledger and the bus to the store, and tracks how far it has read.
/// After a start, it reads both from the beginning, so it misses no record that they still hold.
#[derive(Debug, Default)]
pub struct LedgerAndBusReader {
    ledger: u64,
    incidents: u64,
    grades: u64,
    findings: u64,
    pod_evidence: u64,
    investigations: u64,
    deliveries: u64,
    /// The pages of findings that wait to be stored, by topic.
    unstored_pages: BTreeMap<String, TopicValue>,
    /// The stored revision of each page, because redacting all again at each rescan takes long.
    stored_pages: BTreeMap<String, u64>,
    steps: u32,
}

/// Copies what the coordinator knows about people and agents to the store.
#[derive(Debug, Default)]
pub struct OversightReader {
    /// The number of the last stored command of a user.
    commands: u64,
    polls: u32,
    /// Each agent's stored number of episodes, accuracy and lower bound.
    figures: BTreeMap<AgentKind, (u32, f64, f64)>,
}

impl OversightReader {
    /// Returns the number of the command after which to read. Now and then it is 0, because a
    /// recreated coordinator numbers its commands from the start.
    #[must_use]
    pub const fn after(&self) -> u64 {
        if self.polls == 0 { 0 } else { self.commands }
    }

    /// Stores the commands, which must be those after [`Self::after`], and each track record
    /// that has changed.
    ///
    /// # Errors
    /// Returns an error if the batch cannot be saved. Pass the same commands again.
    pub async fn store<S: Store>(
        &mut self,
        commands: &[Activity],
        status: &CoordinatorStatus,
        owner: &StoreService<S>,
    ) -> PortResult<()> {
        let (mut batch, mut figures) = (RecordBatch::from_activity(commands), BTreeMap::new());
        for (agent, view) in &status.phases {
            if let Some(point) = TrackRecordPoint::from_phase(*agent, view, status.now) {
                let now = (point.episodes, point.accuracy, point.low);
                figures.insert(*agent, now);
                if self.figures.get(agent) != Some(&now) {
                    batch.track_records.push(point);
                }
            }
        }
        owner.write(batch).await?;
        self.figures = figures;
        self.polls = (self.polls + 1) % POLLS_PER_COMMAND_RESCAN;
        self.commands = commands.last().map_or(self.commands, |last| last.number);
        Ok(())
    }
}

impl LedgerAndBusReader {
    /// Returns true if the last poll has left findings for the next one.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        !self.unstored_pages.is_empty()
    }

    /// Polls the ledger and the bus once. A read position advances only after the records are
    /// durable.
    ///
    /// # Errors
    /// Returns an error if the ledger or the bus does not answer, if a batch cannot be saved, or if
    /// the store does not accept the batches in the journal. Call the function again after an
    /// error.
    pub async fn step<S: Store>(
        &mut self,
        ledger: &impl Coordinator,
        bus: &impl Bus,
        owner: &StoreService<S>,
    ) -> PortResult<()> {
        // A failed flush does not end the poll, because new records can still go to the journal
        // while the database is down.
        let caught_up = owner.flush_journal().await;
        let followed = self.follow_ledger(ledger, owner).await;
        let result = self.follow_bus(bus, owner).await;
        let result = result.and(followed).and(caught_up);
        owner.set_caught_up(result.is_ok() && !self.has_backlog());
        result
    }

    async fn follow_ledger<S: Store>(
        &mut self,
        ledger: &impl Coordinator,
        owner: &StoreService<S>,
    ) -> PortResult<()> {
        for _ in 0..LEDGER_PAGES_PER_POLL_MAX {
            let page = ledger.watch(self.ledger, 0).await?;
            let entries = if page.compacted {
                ledger.entries(FINISHED_LEDGER_ENTRIES_MAX).await?
            } else {
                page.changes
                    .into_iter()
                    .map(|change| change.entry)
                    .collect()
            };
            if entries.is_empty() && page.revision == self.ledger {
                break;
            }
            for chunk in entries.chunks(ENTRIES_PER_BATCH) {
                owner.write(RecordBatch::from_entries(chunk)).await?;
            }
            self.ledger = page.revision;
        }
        Ok(())
    }

    async fn follow_bus<S: Store>(
        &mut self,
        bus: &impl Bus,
        owner: &StoreService<S>,
    ) -> PortResult<()> {
        self.steps += 1;
        if self.steps >= POLLS_PER_BUS_RESCAN {
            (self.steps, self.incidents, self.grades, self.findings) = (0, 0, 0, 0);
            self.pod_evidence = 0;
            self.investigations = 0;
            self.deliveries = 0;
        }

        follow_topics(
            bus,
            topics::INCIDENT,
            &mut self.incidents,
            RecordBatch::from_incidents,
            owner,
        )
        .await?;
        follow_topics(
            bus,
            topics::GRADE,
            &mut self.grades,
            RecordBatch::from_grades,
            owner,
        )
        .await?;
        follow_topics(
            bus,
            topics::EVIDENCE,
            &mut self.pod_evidence,
            RecordBatch::from_pod_evidence,
            owner,
        )
        .await?;
        follow_topics(
            bus,
            topics::INVESTIGATION,
            &mut self.investigations,
            RecordBatch::from_investigations,
            owner,
        )
        .await?;
        follow_topics(
            bus,
            topics::DELIVERY,
            &mut self.deliveries,
            RecordBatch::from_deliveries,
            owner,
        )
        .await?;
        self.follow_findings(bus, owner).await
    }

    async fn follow_findings<S: Store>(
        &mut self,
        bus: &impl Bus,
        owner: &StoreService<S>,
    ) -> PortResult<()> {
        for page in bus
            .latest(FindingRecord::TOPIC_PREFIX, self.findings)
            .await?
        {
            self.findings = self.findings.max(page.revision);
            if self.stored_pages.get(&page.topic) != Some(&page.revision) {
                self.unstored_pages.insert(page.topic.clone(), page);
            }
        }
        for _ in 0..FINDING_PAGES_PER_POLL_MAX {
            let Some(page) = self
                .unstored_pages
                .values()
                .min_by_key(|page| page.revision)
            else {
                break;
            };
            let records: Vec<_> = serde_json::from_slice(&page.value).unwrap_or_default();
            owner.write(RecordBatch::from_findings(&records)).await?;
            let (topic, revision) = (page.topic.clone(), page.revision);
            self.unstored_pages.remove(&topic);
            self.stored_pages.insert(topic, revision);
        }
        Ok(())
    }
}

async fn follow_topics<T: DeserializeOwned, S: Store>(
    bus: &impl Bus,
    topic: Topic<T>,
    revision: &mut u64,
    batch: fn(&[T]) -> RecordBatch,
    owner: &StoreService<S>,
) -> PortResult<()> {
    let messages = bus.latest(topic.prefix, *revision).await?;
    for chunk in messages.chunks(MESSAGES_PER_BATCH) {
        let records: Vec<T> = chunk
            .iter()
            .filter(|message| message.value.len() <= RECORD_BYTES_MAX)
            .filter_map(|message| serde_json::from_slice(&message.value).ok())
            .collect();
        owner.write(batch(&records)).await?;
        let revisions = chunk.iter().map(|message| message.revision);
        *revision = revisions.max().unwrap_or(*revision);
    }
    Ok(())
}
