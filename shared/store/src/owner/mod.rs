//! The only component that accesses the database. It writes batches, buffers them while the
//! database is unavailable, and answers queries from other processes.

mod answers;
mod clocks;

use crate::migrations::SELECT_UPGRADE_TO_SIGNED_WRITES;
use crate::sql::Statement;
use crate::{
    BatchJournal, NEWEST_SCHEMA_VERSION, PrunedCounts, RecordBatch, Retention, SignatureVerifier,
    Store, StoreStatus,
};
use picket_core::blind_spot::BlindSpot;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OwnedMutexGuard;

/// How long the roll-up waits after an interval has ended, so that its last one-minute summaries
/// can arrive.
const ROLL_UP_DELAY_MS: i64 = 60_000;

/// Writes batches to the store, or to the journal while the store is unavailable.
pub struct StoreService<S> {
    store: S,
    /// Human-readable location of the store.
    place: String,
    retention: Retention,
    clock: Clock,
    /// The latest time from which retention may count.
    expiry_limit: AtomicI64,
    verify_signature: SignatureVerifier,
    journal: Arc<tokio::sync::Mutex<BatchJournal>>,
    journal_bytes_max: u64,
    catching_up: tokio::sync::Mutex<()>,
    waiting: AtomicU64,
    /// Whether the journal has refused a batch since the store last took one.
    has_refused: AtomicBool,
    /// Whether the last poll has read all that the ledger and the bus had.
    is_caught_up: AtomicBool,
    /// Error of the last write, if it failed.
    trouble: Mutex<Option<String>>,
}

/// Status of the database and of the process that writes to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreServiceStatus {
    pub place: String,
    /// Current time in the process that writes to the database. In a demo it differs from the wall
    /// clock.
    pub now: Timestamp,
    /// Schema version that the running Picket release requires.
    pub schema_newest: i64,
    pub keep_decisions_ms: i64,
    pub keep_incidents_ms: i64,
    /// Retention of the 1-minute, 10-minute and 60-minute metric summaries.
    #[serde(default)]
    pub keep_measures_ms: [i64; 3],
    #[serde(default)]
    pub keep_audit_ms: i64,
    /// Size of the batches in the journal that are not yet in the database, in bytes.
    pub waiting_bytes: u64,
    pub waiting_bytes_max: u64,
    /// Error of the store, if it is unavailable.
    pub trouble: Option<String>,
    /// `None` if the database does not answer.
    pub store: Option<StoreStatus>,
}

impl<S: Store> StoreService<S> {
    #[must_use]
    pub fn new(
        store: S,
        place: String,
        retention: Retention,
        journal: BatchJournal,
        clock: Clock,
        verify_signature: SignatureVerifier,
    ) -> Self {
        let journal_bytes_max = journal.bytes_max();
        Self {
            store,
            place,
            retention,
            clock,
            expiry_limit: AtomicI64::new(i64::MAX),
            verify_signature,
            journal: Arc::new(tokio::sync::Mutex::new(journal)),
            journal_bytes_max,
            catching_up: tokio::sync::Mutex::default(),
            waiting: AtomicU64::new(0),
            has_refused: AtomicBool::new(false),
            is_caught_up: AtomicBool::new(false),
            trouble: Mutex::default(),
        }
    }

    /// Writes a batch. `Ok` means that the batch is durable, either in the store or in the journal.
    ///
    /// # Errors
    /// Returns an error if neither the store nor the journal accepts the batch. Pass the same batch
    /// again after an error.
    pub async fn write(&self, batch: RecordBatch) -> PortResult<()> {
        let batch = batch.without_expired(&self.retention, self.expiry_time());
        if batch.is_empty() {
            return Ok(());
        }
        let journal = Arc::clone(&self.journal).lock_owned().await;
        // Preserves the order: while older batches wait in the journal, new ones go there too.
        if journal.pending_bytes() == 0 {
            let written = self.write_to_store(&batch).await;
            self.record_write_result(written.as_ref().err());
            if written.is_ok() {
                return Ok(());
            }
        }
        // Metric summaries may fill only half of the journal, which leaves room for decisions and
        // incidents.
        if !batch.measures.is_empty() && journal.pending_bytes() > self.journal_bytes_max / 2 {
            return Err(PortError::Full {
                what: "the space for measures in the store's journal".to_owned(),
                retry_after_ms: 5_000,
            });
        }
        self.with_journal(journal, move |journal| journal.append(&batch))
            .await
            .inspect_err(|_| self.has_refused.store(true, Ordering::Relaxed))
    }

    /// Says so while records are lost. On a full volume, the journal refuses them although it is small.
    pub fn blind_spot(&self) -> Option<BlindSpot> {
        let is_half_full = self.waiting.load(Ordering::Relaxed) > self.journal_bytes_max / 2;
        (is_half_full || self.has_refused.load(Ordering::Relaxed)).then(|| {
            BlindSpot::new(
                "store_full",
                "History is lost, because the database takes no writes and its journal has no room.",
                "Run `picket db status`. If the volume is full, enlarge it or shorten \
                 `store.keep_measures_10m` and `store.keep_measures_60m`.",
            )
        })
    }

    pub(crate) fn set_caught_up(&self, is_caught_up: bool) {
        self.is_caught_up.store(is_caught_up, Ordering::Relaxed);
    }

    fn is_behind(&self) -> bool {
        !self.is_caught_up.load(Ordering::Relaxed) || self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Moves the batches in the journal to the store.
    ///
    /// # Errors
    /// Returns an error if the store is still unavailable, or if the journal cannot be read or
    /// changed.
    pub async fn flush_journal(&self) -> PortResult<()> {
        let _only_caller = self.catching_up.lock().await;
        let journal = || Arc::clone(&self.journal).lock_owned();
        // The journal is unlocked during the database write, so that new batches can be appended
        // even if the database hangs.
        while let Some((batch, bytes)) = self
            .with_journal(journal().await, BatchJournal::peek_oldest)
            .await?
        {
            let written = self.write_to_store(&batch).await;
            self.record_write_result(written.as_ref().err());
            written?;
            self.with_journal(journal().await, move |journal| journal.remove_oldest(bytes))
                .await?;
        }
        Ok(())
    }

    /// Removes records that are past their retention.
    ///
    /// # Errors
    /// Returns an error if the store does not answer.
    pub async fn prune(&self) -> PortResult<PrunedCounts> {
        self.store.prune(&self.retention, self.expiry_time()).await
    }

    /// Prepares the incidents of earlier releases for reports and searches, which are slow until then.
    ///
    /// # Errors
    /// Returns an error if the store does not answer.
    pub async fn summarise_older_incidents(&self) -> PortResult<()> {
        crate::report::summarise_older(&self.store, Timestamp(0)).await
    }

    /// Aggregates one-minute metric summaries into the ten-minute and hourly intervals that have
    /// ended.
    ///
    /// # Errors
    /// Returns an error if the store does not answer.
    pub async fn roll_up(&self) -> PortResult<()> {
        crate::measures::roll_up(&self.store, self.now_minus_ms(ROLL_UP_DELAY_MS)).await
    }

    /// Returns when the store was upgraded from a build whose writers do not sign, if it was.
    ///
    /// # Errors
    /// Returns an error if the store does not answer.
    pub async fn upgraded_to_signed_writes_at(&self) -> PortResult<Option<Timestamp>> {
        let query = Statement::new(SELECT_UPGRADE_TO_SIGNED_WRITES.to_owned(), []);
        let row = self.store.rows(query).await?.pop();
        row.map(|row| row[0].time()).transpose()
    }

    async fn status(&self) -> StoreServiceStatus {
        let store = self.store.status().await;
        let trouble = self
            .trouble
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        StoreServiceStatus {
            place: self.place.clone(),
            now: (self.clock)(),
            schema_newest: NEWEST_SCHEMA_VERSION,
            keep_decisions_ms: self.retention.decisions_ms,
            keep_incidents_ms: self.retention.incidents_ms,
            keep_measures_ms: self.retention.measures_ms,
            keep_audit_ms: self.retention.audit_ms,
            waiting_bytes: self.waiting.load(Ordering::Relaxed),
            waiting_bytes_max: self.journal_bytes_max,
            trouble: store.as_ref().err().map(ToString::to_string).or(trouble),
            store: store.ok(),
        }
    }

    fn now_minus_ms(&self, ms: i64) -> Timestamp {
        (self.clock)().plus_ms(ms.saturating_neg())
    }

    /// Records the result of a write. Logs a message when writes start to fail, and when they
    /// succeed again.
    fn record_write_result(&self, error: Option<&PortError>) {
        if error.is_none() {
            self.has_refused.store(false, Ordering::Relaxed);
        }
        let now = error.map(ToString::to_string);
        let mut trouble = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
        match (&*trouble, &now) {
            (None, Some(error)) => {
                tracing::warn!(%error, "cannot write to the store; records wait in its journal")
            }
            (Some(_), None) => tracing::info!("the store accepts writes again"),
            _ => {}
        }
        metrics::gauge!("picket_store_working").set(if now.is_none() { 1.0 } else { 0.0 });
        *trouble = now;
    }

    async fn with_journal<T: Send + 'static>(
        &self,
        mut journal: OwnedMutexGuard<BatchJournal>,
        work: impl FnOnce(&mut BatchJournal) -> PortResult<T> + Send + 'static,
    ) -> PortResult<T> {
        let task = tokio::task::spawn_blocking(move || {
            let done = work(&mut journal);
            (journal, done)
        });
        let panicked = |error| PortError::Unavailable {
            what: "the store's journal".to_owned(),
            why: format!("{error}"),
        };
        let (journal, done) = task.await.map_err(panicked)?;
        self.waiting
            .store(journal.pending_bytes(), Ordering::Relaxed);
        metrics::gauge!("picket_store_waiting_bytes").set(journal.pending_bytes() as f64);
        done
    }
}
