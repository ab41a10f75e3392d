//! The operations that differ between SQLite and PostgreSQL. The rest of the store is built on
//! them.

use crate::documents::PassageKey;
use crate::sql::{Cell, Statement};
use crate::tables::{Table, TableRows};
use crate::vector_index::VectorIndex;
use picket_core::ports::PortResult;
use picket_knowledge::team::QuantisedVector;
use std::future::Future;

/// Runs SQL statements on a database.
pub trait SqlBackend: Send + Sync {
    /// Returns the rows of a query.
    fn rows(&self, statement: Statement)
    -> impl Future<Output = PortResult<Vec<Vec<Cell>>>> + Send;
    /// Runs statements in one transaction, and returns the number of changed rows.
    fn run(&self, statements: Vec<Statement>) -> impl Future<Output = PortResult<u64>> + Send;
    /// Writes rows in one transaction.
    fn put(&self, tables: Vec<TableRows>) -> impl Future<Output = PortResult<()>> + Send;
    /// Returns the size of the store and the extensions that it uses.
    fn engine(&self) -> impl Future<Output = PortResult<DatabaseInfo>> + Send;
    /// Returns the passages whose embeddings are most similar, best first. `None` if the database
    /// can't compare embeddings.
    fn nearest(
        &self,
        _: &QuantisedVector,
        _: usize,
    ) -> impl Future<Output = PortResult<Option<Vec<PassageKey>>>> + Send {
        async { Ok(None) }
    }
    /// Returns the index that is searched if the database can't compare embeddings.
    fn vector_index(&self) -> &VectorIndex;
    /// Drops the partitions of a metric summary table that end before the given time, and returns
    /// the number of rows in them.
    fn drop_partitions(&self, _: &Table, _: i64) -> impl Future<Output = PortResult<u64>> + Send {
        async { Ok(0) }
    }
    /// Gives free space back to the file system.
    fn shrink(&self) -> impl Future<Output = PortResult<()>> + Send {
        async { Ok(()) }
    }
}

#[derive(Default)]
pub struct DatabaseInfo {
    pub size_bytes: u64,
    pub pgvector: bool,
    pub hypertables: bool,
}
