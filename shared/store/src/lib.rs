//! Long-term storage for decisions, incidents and the team's runbooks. The store keeps records
//! longer than the ledger and the bus do.
//!
//! The port [`Store`] has two implementations: SQLite and PostgreSQL. One process owns the store.
//! It reads the ledger and the bus ([`Follower`]), writes the records ([`StoreOwner`]) and answers
//! queries from other processes.
//!
//! The store serves as evidence only. No component reads it to decide whether an action is allowed.

mod confirmation;
mod copy;
mod decision;
mod documents;
mod follow;
mod journal;
mod location;
mod migrations;
mod owner;
mod port;
mod postgres;
mod question;
mod redacted;
mod shadow;
mod sql;
mod sqlite;

pub use confirmation::{Confirmation, SignatureVerifier};
pub use copy::{CopiedTable, copy};
pub use decision::{Batch, Decision};
pub use documents::{SqlBackend, TeamDocument, supports};
pub use follow::Follower;
pub use journal::Journal;
pub use location::{AnyStore, StoreLocation};
pub use migrations::NEWEST;
pub use owner::{OwnerStatus, StoreOwner};
pub use port::{
    DecisionQuery, IncidentQuery, Pruned, Retention, Store, StoreStatus, StoredDecision,
    TableStatus,
};
pub use postgres::{PostgresSettings, PostgresStore};
pub use question::{Answer, Question, SUBJECT};
pub use shadow::{ActualOutcome, AgentSummary, Reason, ShadowedAct, csv, summary, utc};
pub use sqlite::SqliteStore;

#[cfg(test)]
mod tests;
