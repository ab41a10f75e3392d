//! The location of a store, and the selection of its implementation.

use crate::decision::Batch;
use crate::documents::{PassageKey, SqlBackend};
use crate::port::{
    DecisionQuery, IncidentQuery, Pruned, Retention, Store, StoreStatus, StoredDecision,
};
use crate::postgres::{PostgresSettings, PostgresStore};
use crate::sql::{Cell, Statement};
use crate::sqlite::SqliteStore;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::PortResult;
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use picket_diagnosis::team::ShortVector;
use std::fmt;
use std::path::PathBuf;

/// A SQLite file or a PostgreSQL server.
#[derive(Clone)]
pub enum StoreLocation {
    File(PathBuf),
    Server(Box<PostgresSettings>),
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "SQLite, {}", path.display()),
            Self::Server(settings) => write!(f, "PostgreSQL, {}", settings.place()),
        }
    }
}

/// A store of either implementation.
pub enum AnyStore {
    Sqlite(SqliteStore),
    Postgres(PostgresStore),
}

impl AnyStore {
    /// Creates the store for a location. `clock` returns the time that the store records for each
    /// migration.
    #[must_use]
    pub fn at(place: StoreLocation, clock: Clock) -> Self {
        match place {
            StoreLocation::File(path) => Self::Sqlite(SqliteStore::new(path, clock)),
            StoreLocation::Server(settings) => Self::Postgres(PostgresStore::new(*settings, clock)),
        }
    }
}

impl SqlBackend for AnyStore {
    async fn rows(&self, statement: Statement) -> PortResult<Vec<Vec<Cell>>> {
        match self {
            Self::Sqlite(store) => store.rows(statement).await,
            Self::Postgres(store) => store.rows(statement).await,
        }
    }

    async fn run(&self, statements: Vec<Statement>) -> PortResult<()> {
        match self {
            Self::Sqlite(store) => store.run(statements).await,
            Self::Postgres(store) => store.run(statements).await,
        }
    }

    async fn nearest(
        &self,
        embedding: &ShortVector,
        max: usize,
    ) -> PortResult<Option<Vec<PassageKey>>> {
        match self {
            Self::Sqlite(store) => store.nearest(embedding, max).await,
            Self::Postgres(store) => store.nearest(embedding, max).await,
        }
    }
}

impl Store for AnyStore {
    async fn write(&self, batch: &Batch) -> PortResult<()> {
        match self {
            Self::Sqlite(store) => store.write(batch).await,
            Self::Postgres(store) => store.write(batch).await,
        }
    }

    async fn decisions(&self, query: &DecisionQuery) -> PortResult<Vec<StoredDecision>> {
        match self {
            Self::Sqlite(store) => store.decisions(query).await,
            Self::Postgres(store) => store.decisions(query).await,
        }
    }

    async fn incidents(&self, query: &IncidentQuery) -> PortResult<Vec<IncidentRecord>> {
        match self {
            Self::Sqlite(store) => store.incidents(query).await,
            Self::Postgres(store) => store.incidents(query).await,
        }
    }

    async fn prune(&self, retention: &Retention, now: Timestamp) -> PortResult<Pruned> {
        match self {
            Self::Sqlite(store) => store.prune(retention, now).await,
            Self::Postgres(store) => store.prune(retention, now).await,
        }
    }

    async fn status(&self) -> PortResult<StoreStatus> {
        match self {
            Self::Sqlite(store) => store.status().await,
            Self::Postgres(store) => store.status().await,
        }
    }

    async fn migrate(&self, version: i64) -> PortResult<i64> {
        match self {
            Self::Sqlite(store) => store.migrate(version).await,
            Self::Postgres(store) => store.migrate(version).await,
        }
    }
}
