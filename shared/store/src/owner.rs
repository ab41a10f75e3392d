//! The owner of the store. It writes batches, buffers them while the database is unavailable, and
//! answers queries.

use crate::confirmation::{Confirmation, SignatureVerifier};
use crate::decision::Batch;
use crate::documents::{TeamDocument, supports};
use crate::journal::Journal;
use crate::migrations::NEWEST;
use crate::port::{DecisionQuery, IncidentQuery, Pruned, Retention, Store, StoreStatus};
use crate::question::{Answer, Question, page};
use crate::shadow::ShadowedAct;
use picket_core::ids::Principal;
use picket_core::ledger::EntryState;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use picket_diagnosis::team::TeamPassage;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OwnedMutexGuard;

/// Maximum number of records per answer.
const PAGE_MAX: u32 = 200;

/// Writes batches to the store, or to the journal while the store is unavailable.
pub struct StoreOwner<S> {
    store: S,
    /// Human-readable location of the store.
    place: String,
    retention: Retention,
    clock: Clock,
    verify_signature: SignatureVerifier,
    journal: Arc<tokio::sync::Mutex<Journal>>,
    journal_bytes_max: u64,
    waiting: AtomicU64,
    /// Error of the last write, if it failed.
    trouble: Mutex<Option<String>>,
}

/// Status of the store and of its owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerStatus {
    pub place: String,
    /// Current time of the owner's clock. The clock of a demo differs from the users' clocks.
    pub now: Timestamp,
    /// Schema version that the owner requires.
    pub schema_newest: i64,
    pub keep_decisions_ms: i64,
    pub keep_incidents_ms: i64,
    /// Size of the batches in the journal that are not yet in the database, in bytes.
    pub waiting_bytes: u64,
    pub waiting_bytes_max: u64,
    /// Error of the store, if it is unavailable.
    pub trouble: Option<String>,
    /// `None` if the database does not answer.
    pub store: Option<StoreStatus>,
}

impl<S: Store> StoreOwner<S> {
    #[must_use]
    pub fn new(
        store: S,
        place: String,
        retention: Retention,
        journal: Journal,
        clock: Clock,
        verify_signature: SignatureVerifier,
    ) -> Self {
        let journal_bytes_max = journal.bytes_max();
        Self {
            store,
            place,
            retention,
            clock,
            verify_signature,
            journal: Arc::new(tokio::sync::Mutex::new(journal)),
            journal_bytes_max,
            waiting: AtomicU64::new(0),
            trouble: Mutex::default(),
        }
    }

    /// Writes a batch. `Ok` means that the batch is durable, either in the store or in the journal.
    ///
    /// # Errors
    /// Returns an error if neither the store nor the journal accepts the batch. Pass the same batch
    /// again after an error.
    pub async fn write(&self, batch: Batch) -> PortResult<()> {
        let batch = batch.within(&self.retention, (self.clock)());
        if batch.is_empty() {
            return Ok(());
        }
        let journal = Arc::clone(&self.journal).lock_owned().await;
        // Preserves the order: while older batches wait in the journal, new ones go there too.
        if journal.pending_bytes() == 0 {
            let written = self.store.write(&batch).await;
            self.record_write_result(written.as_ref().err());
            if written.is_ok() {
                return Ok(());
            }
        }
        self.with_journal(journal, move |journal| journal.append(&batch))
            .await
            .map(|_| ())
    }

    /// Moves the batches in the journal to the store.
    ///
    /// # Errors
    /// Returns an error if the store is still unavailable, or if the journal cannot be read or
    /// changed.
    pub async fn catch_up(&self) -> PortResult<()> {
        let mut journal = Arc::clone(&self.journal).lock_owned().await;
        loop {
            let (held, first) = self.with_journal(journal, Journal::first).await?;
            let Some((batch, bytes)) = first else {
                return Ok(());
            };
            let written = self.store.write(&batch).await;
            self.record_write_result(written.as_ref().err());
            written?;
            (journal, ()) = self
                .with_journal(held, move |journal| journal.consume(bytes))
                .await?;
        }
    }

    /// Removes records that are past their retention.
    ///
    /// # Errors
    /// Returns an error if the store does not answer.
    pub async fn prune(&self) -> PortResult<Pruned> {
        self.store.prune(&self.retention, (self.clock)()).await
    }

    /// Answers a query from another process.
    pub async fn answer(&self, question: &Question) -> Answer {
        let answered = match question {
            Question::Status => Ok(Answer::Status {
                status: self.status().await,
            }),
            Question::Prune => self.prune().await.map(|pruned| Answer::Pruned { pruned }),
            Question::ShadowedActs {
                since_ms,
                agent,
                after,
            } => {
                let since = self.ago(*since_ms);
                let state = Some(EntryState::Shadowed);
                let query = DecisionQuery {
                    since,
                    state,
                    agent: *agent,
                    after: after.clone(),
                    max: PAGE_MAX,
                };
                self.store.decisions(&query).await.map(|stored| {
                    let acts: Vec<_> = stored.into_iter().map(ShadowedAct::of).collect();
                    let (acts, next) = page(acts, PAGE_MAX, |act| (act.at, act.id.clone()));
                    Answer::ShadowedActs { acts, next }
                })
            }
            Question::Incidents {
                since_ms,
                id,
                after,
            } => {
                let query = IncidentQuery {
                    since: self.ago(*since_ms),
                    id: id.clone(),
                    after: after.clone(),
                    max: PAGE_MAX,
                };
                self.store.incidents(&query).await.map(|records| {
                    let (records, next) = page(records, PAGE_MAX, |record| {
                        (record.incident.opened_at, record.incident.id.clone())
                    });
                    Answer::Incidents { records, next }
                })
            }
            Question::PutDocument { document, passages } => {
                self.put_document(document, passages).await
            }
            Question::RemoveDocument { id } => self
                .store
                .remove_document(id)
                .await
                .map(|was_there| Answer::Removed { was_there }),
            Question::ConfirmDocument {
                confirmation,
                signature,
            } => self.confirm(confirmation, signature).await,
            Question::Documents { after } => {
                self.store
                    .documents(after, PAGE_MAX)
                    .await
                    .map(|documents| {
                        let (documents, next) =
                            page(documents, PAGE_MAX, |document| document.id.clone());
                        Answer::Documents { documents, next }
                    })
            }
            Question::Passages { query, embedding } => self
                .store
                .find_passages(query, embedding.as_ref())
                .await
                .map(|passages| Answer::Passages { passages }),
        };
        answered.unwrap_or_else(|error| Answer::Failed {
            why: error.to_string(),
        })
    }

    /// Writes a document. A new version stays confirmed if it supports the same actions.
    async fn put_document(
        &self,
        document: &TeamDocument,
        passages: &[TeamPassage],
    ) -> PortResult<Answer> {
        let known = self.store.document(&document.id).await?;
        let supports = supports(passages);
        let confirmed_by = known
            .filter(|known| known.supports == supports)
            .and_then(|known| known.confirmed_by);
        let passages_count = passages.len() as u32;
        let document = TeamDocument {
            added_at: (self.clock)(),
            supports,
            confirmed_by,
            passages: passages_count,
            ..document.clone()
        };
        self.store.put_document(&document, passages).await?;
        Ok(Answer::Document { document })
    }

    /// Confirms a document. Every client of the bus can send this request, so only the signature
    /// identifies the person.
    async fn confirm(&self, confirmation: &Confirmation, signature: &str) -> PortResult<Answer> {
        let what = || format!("the document {}", confirmation.id);
        let refuse = |why: &str| Err(PortError::refused(what(), why));
        let person = match (self.verify_signature)(&confirmation.statement(), signature) {
            Ok(Principal::Human(name)) => name,
            Ok(other) => return refuse(&format!("{other} is not a person")),
            Err(why) => return refuse(&why),
        };
        let Some(known) = self.store.document(&confirmation.id).await? else {
            return Err(PortError::NotFound { what: what() });
        };
        if Confirmation::of(&known) != *confirmation {
            return refuse("it has changed in the meantime: read it again before you confirm it");
        }
        if known.supports.is_empty() {
            return refuse("it supports no action, so there is nothing to confirm");
        }
        let document = TeamDocument {
            confirmed_by: Some(person),
            ..known
        };
        self.store.update_document(&document).await?;
        Ok(Answer::Document { document })
    }

    async fn status(&self) -> OwnerStatus {
        let store = self.store.status().await;
        let trouble = self
            .trouble
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        OwnerStatus {
            place: self.place.clone(),
            now: (self.clock)(),
            schema_newest: NEWEST,
            keep_decisions_ms: self.retention.decisions_ms,
            keep_incidents_ms: self.retention.incidents_ms,
            waiting_bytes: self.waiting.load(Ordering::Relaxed),
            waiting_bytes_max: self.journal_bytes_max,
            trouble: store.as_ref().err().map(ToString::to_string).or(trouble),
            store: store.ok(),
        }
    }

    fn ago(&self, ms: i64) -> Timestamp {
        (self.clock)().plus_ms(ms.saturating_neg())
    }

    /// Records the result of a write. Logs a message when writes start to fail, and when they
    /// succeed again.
    fn record_write_result(&self, error: Option<&PortError>) {
        let now = error.map(ToString::to_string);
        let mut trouble = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
        match (&*trouble, &now) {
            (None, Some(error)) => {
                tracing::warn!(%error, "cannot write to the store; buffering records in its journal")
            }
            (Some(_), None) => tracing::info!("the store accepts writes again"),
            _ => {}
        }
        metrics::gauge!("picket_store_working").set(if now.is_none() { 1.0 } else { 0.0 });
        *trouble = now;
    }

    async fn with_journal<T: Send + 'static>(
        &self,
        mut journal: OwnedMutexGuard<Journal>,
        work: impl FnOnce(&mut Journal) -> PortResult<T> + Send + 'static,
    ) -> PortResult<(OwnedMutexGuard<Journal>, T)> {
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
        Ok((journal, done?))
    }
}
