//! Long-term storage for decisions, incidents, findings, metric summaries and the team's runbooks. The store
//! keeps records longer than the ledger and the bus do.
//!
//! The port [`Store`] has two implementations: SQLite and PostgreSQL. One process owns the store.
//! It reads the ledger and the bus ([`LedgerAndBusReader`]), writes the records ([`StoreService`]) and answers
//! queries from other processes.
//!
//! The store is for information only. No component reads it to decide whether an action is allowed.

mod audit;
mod backend;
mod baselines;
mod chain_check;
mod client;
mod confirmation;
mod copy;
mod decision;
mod documents;
mod findings;
mod follow;
mod incident_parts;
mod investigations;
mod journal;
mod location;
mod measures;
mod migrations;
mod owner;
mod paging;
mod port;
mod post_mortems;
mod postgres;
mod question;
mod records;
mod redacted;
mod report;
mod restrict;
mod retention;
mod search;
mod seen_before;
mod shadow;
mod sql;
mod sqlite;
mod status;
mod tables;
mod track_record;
mod vector_index;
mod withdrawn;

pub use audit::RedactedAuditRecord;
pub use backend::SqlBackend;
pub use baselines::Baselines;
pub use chain_check::ChainCheck;
pub use client::{StoreClient, read_all_pages};
pub use confirmation::{RunbookConfirmation, SignatureVerifier};
pub use copy::{CopiedTable, copy_to_postgres};
pub use decision::{Decision, RecordBatch};
pub use documents::{RunbookMetadata, remedies_by_cause};
pub use findings::FindingQuery;
pub use follow::{LedgerAndBusReader, OversightReader};
pub use incident_parts::IncidentParts;
pub use investigations::{ConclusionCounts, ConclusionMark, investigation_of, shown_investigation};
pub use journal::BatchJournal;
pub use location::{AnyStore, StoreLocation};
pub use measures::{
    INTERVALS_PER_QUERY_MAX, MetricSummary, MetricSummaryQuery, SummaryInterval, ValueSummary,
};
pub use migrations::NEWEST_SCHEMA_VERSION;
pub use owner::{StoreService, StoreServiceStatus};
pub use paging::{AuditEvent, ListedIncident, PageKey, PageQuery, RecordPage};
pub use picket_core::access::{HIDDEN_NAME, NameMask, sees_service};
pub use port::{DecisionQuery, IncidentQuery, Store, StoredDecision};
pub use post_mortems::ConfirmedPostMortem;
pub use postgres::{PostgresSettings, PostgresStore, RolePrivileges};
pub use question::{QUERY_SUBJECT, StoreRequest, StoreResponse};
pub use report::{Figure, Report, ReportQuery, ReportRecords, ReportTable, find_time_zone};
pub use restrict::{restrict_curves, restrict_incident};
pub use retention::{KEEP_BASELINES_MS, PrunedCounts, Retention};
pub use search::incident_matches_search;
pub use seen_before::{IncidentOccurrence, RecurrenceSummary, format_occurrence_count};
pub use shadow::{
    ActualOutcome, AgentSummary, EntryContribution, ShadowedAction, Statistic, WeightedEvidence,
    format_utc, quote_csv_cell, render_shadow_csv, render_shadow_html, summarize_by_agent,
};
pub use sqlite::SqliteStore;
pub use status::{StoreStatus, TableStatus};
pub use track_record::TrackRecordPoint;
pub use withdrawn::cites_withdrawn_document;

#[cfg(test)]
mod tests;
