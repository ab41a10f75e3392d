//! The location of a store, and the selection of its implementation.

use crate::backend::{DatabaseInfo, SqlBackend};
use crate::documents::PassageKey;
use crate::port::Store;
use crate::postgres::{PostgresSettings, PostgresStore};
use crate::sql::{Cell, Statement};
use crate::sqlite::SqliteStore;
use crate::tables::{Table, TableRows};
use crate::vector_index::VectorIndex;
use picket_core::ports::PortResult;
use picket_core::time::Clock;
use picket_knowledge::team::QuantisedVector;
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
            Self::Server(settings) => write!(f, "PostgreSQL, {}", settings.display_address()),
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
    pub fn from_location(place: StoreLocation, clock: Clock) -> Self {
        match place {
            StoreLocation::File(path) => Self::Sqlite(SqliteStore::new(path, clock)),
            StoreLocation::Server(settings) => Self::Postgres(PostgresStore::new(*settings, clock)),
        }
    }
}

impl SqlBackend for AnyStore {
    fn vector_index(&self) -> &VectorIndex {
        match self {
            Self::Sqlite(store) => store.vector_index(),
            Self::Postgres(store) => store.vector_index(),
        }
    }

    async fn rows(&self, statement: Statement) -> PortResult<Vec<Vec<Cell>>> {
        match self {
            Self::Sqlite(store) => store.rows(statement).await,
            Self::Postgres(store) => store.rows(statement).await,
        }
    }

    async fn run(&self, statements: Vec<Statement>) -> PortResult<u64> {
        match self {
            Self::Sqlite(store) => store.run(statements).await,
            Self::Postgres(store) => store.run(statements).await,
        }
    }

    async fn put(&self, tables: Vec<TableRows>) -> PortResult<()> {
        match self {
            Self::Sqlite(store) => store.put(tables).await,
            Self::Postgres(store) => store.put(tables).await,
        }
    }

    async fn engine(&self) -> PortResult<DatabaseInfo> {
        match self {
            Self::Sqlite(store) => store.engine().await,
            Self::Postgres(store) => store.engine().await,
        }
    }

    async fn drop_partitions(&self, table: &Table, before: i64) -> PortResult<u64> {
        match self {
            Self::Sqlite(store) => store.drop_partitions(table, before).await,
            Self::Postgres(store) => store.drop_partitions(table, before).await,
        }
    }

    async fn shrink(&self) -> PortResult<()> {
        match self {
            Self::Sqlite(store) => store.shrink().await,
            Self::Postgres(store) => store.shrink().await,
        }
    }

    async fn nearest(
        &self,
        embedding: &QuantisedVector,
        max: usize,
    ) -> PortResult<Option<Vec<PassageKey>>> {
        match self {
            Self::Sqlite(store) => store.nearest(embedding, max).await,
            Self::Postgres(store) => store.nearest(embedding, max).await,
        }
    }
}

impl Store for AnyStore {
    async fn migrate(&self, version: i64) -> PortResult<i64> {
        match self {
            Self::Sqlite(store) => store.migrate(version).await,
            Self::Postgres(store) => store.migrate(version).await,
        }
    }
}
