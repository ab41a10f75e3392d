//! The [`Store`] trait and its query types. The same conformance tests cover SQLite and PostgreSQL.

use crate::backend::SqlBackend;
use crate::decision::{Decision, RecordBatch};
use crate::documents::{self, RunbookMetadata};
use crate::records;
use crate::retention::{self, PrunedCounts, Retention};
use crate::status::{self, StoreStatus};
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::{AgentKind, DocumentId, EntryId, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use picket_knowledge::team::{FoundPassage, QuantisedVector, TeamPassage};
use std::future::Future;

/// Stores records. An implementation connects at first use, and reconnects after an error.
pub trait Store: SqlBackend + Sized {
    /// Writes a batch. `Ok` MUST mean that the whole batch is durable. After an error, no record of
    /// the batch is visible. Writing the same batch again changes nothing, and an older state of a
    /// record never replaces a newer one.
    fn write(&self, batch: &RecordBatch) -> impl Future<Output = PortResult<()>> + Send {
        self.put(records::batch_rows(batch))
    }
    /// Returns decisions, newest first.
    fn decisions(
        &self,
        query: &DecisionQuery,
    ) -> impl Future<Output = PortResult<Vec<StoredDecision>>> + Send {
        records::list_decisions(self, query)
    }
    /// Returns incidents in the order in which they were opened, newest first.
    fn incidents(
        &self,
        query: &IncidentQuery,
    ) -> impl Future<Output = PortResult<Vec<IncidentRecord>>> + Send {
        records::list_incidents(self, query)
    }
    /// Removes records that are older than `retention` allows.
    fn prune(
        &self,
        retention: &Retention,
        now: Timestamp,
    ) -> impl Future<Output = PortResult<PrunedCounts>> + Send {
        retention::prune(self, retention, now)
    }
    /// Returns the schema version, the size and the number of records.
    fn status(&self) -> impl Future<Output = PortResult<StoreStatus>> + Send {
        status::query_status(self)
    }
    /// Migrates the schema to `version` and returns the previous version. A downgrade drops the
    /// tables that the older version does not have.
    fn migrate(&self, version: i64) -> impl Future<Output = PortResult<i64>> + Send;

    /// Writes a runbook with its passages, replacing any earlier version.
    fn put_document(
        &self,
        document: &RunbookMetadata,
        passages: &[TeamPassage],
    ) -> impl Future<Output = PortResult<()>> + Send {
        documents::put(self, document, passages)
    }
    /// Replaces a document's metadata and keeps its passages.
    fn update_document(
        &self,
        document: &RunbookMetadata,
    ) -> impl Future<Output = PortResult<()>> + Send {
        documents::update(self, document)
    }
    /// Removes a document. Returns false if it was not there.
    fn remove_document(&self, id: &DocumentId) -> impl Future<Output = PortResult<bool>> + Send {
        documents::delete(self, id)
    }
    /// Returns a document without its passages.
    fn document(
        &self,
        id: &DocumentId,
    ) -> impl Future<Output = PortResult<Option<RunbookMetadata>>> + Send {
        documents::get_document(self, id)
    }
    /// Returns the documents after `after`, in the order of their ids.
    fn documents(
        &self,
        after: &DocumentId,
        max: u32,
    ) -> impl Future<Output = PortResult<Vec<RunbookMetadata>>> + Send {
        documents::list(self, after, max)
    }
    /// Returns candidate passages from a keyword search and a vector search. Passages of
    /// unconfirmed documents are returned without cause and remedies.
    fn find_passages(
        &self,
        query: &str,
        embedding: Option<&QuantisedVector>,
    ) -> impl Future<Output = PortResult<Vec<FoundPassage>>> + Send {
        documents::find_passages(self, query, embedding)
    }
}

/// Filters and page of a query for decisions.
#[derive(Clone, Debug, PartialEq)]
pub struct DecisionQuery {
    pub since: Timestamp,
    /// Selects only decisions in this state.
    pub state: Option<EntryState>,
    pub agent: Option<AgentKind>,
    /// Key of the last record on the previous page. The query continues after it.
    pub after: Option<(Timestamp, EntryId)>,
    pub max: u32,
}

/// Filters and page of a query for incidents.
#[derive(Clone, Debug, PartialEq)]
pub struct IncidentQuery {
    /// Selects only incidents that have changed since this time, or are still open.
    pub since: Timestamp,
    /// Selects only incidents with this id. The same incident may have been open several times.
    pub id: Option<IncidentId>,
    /// Selects only the incidents of this workload.
    pub workload: Option<ServiceId>,
    /// Skips the incidents that are known to lack one of these words. Others may lack them too.
    pub search: String,
    /// Key of the last record on the previous page. The query continues after it.
    pub after: Option<(Timestamp, IncidentId)>,
    pub max: u32,
}

/// A decision with related data from the store.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredDecision {
    pub decision: Decision,
    /// The diagnosis that led to the decision. `None` if the store never received the diagnosis.
    pub diagnosis: Option<Diagnosis>,
    /// Status of the incident and time of its last change. `None` if the store does not have the
    /// incident.
    pub incident: Option<(IncidentStatus, Timestamp)>,
    /// Whether the latest human review found the incident's diagnosis correct.
    pub is_correct: Option<bool>,
}
