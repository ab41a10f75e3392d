//! The size and the contents of a store.

use crate::backend::SqlBackend;
use crate::sql::{Cell, Statement, damaged_store_error};
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

const SELECT_VERSION_AND_CREATION_TIME: &str =
    "SELECT COALESCE(MAX(version), 0), MIN(at) FROM versions";
/// Counts metric series, because counting all of their summaries would take too long.
const SELECT_SERIES_STATUS: &str = "
    SELECT COUNT(*),
        COALESCE((SELECT MIN(at) FROM measures_60m), (SELECT MIN(at) FROM measures_1m)),
        COALESCE((SELECT MAX(at) FROM measures_1m), (SELECT MAX(at) FROM measures_60m))
    FROM series";

/// Status of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreStatus {
    /// Version of the schema.
    pub schema: i64,
    /// Time when the store was created. Older records may be missing.
    pub since: Option<Timestamp>,
    pub size_bytes: u64,
    pub decisions: TableStatus,
    pub incidents: TableStatus,
    #[serde(default)]
    pub findings: TableStatus,
    /// The team's runbooks.
    #[serde(default)]
    pub documents: TableStatus,
    #[serde(default)]
    pub grades: TableStatus,
    #[serde(default)]
    pub audit: TableStatus,
    #[serde(default)]
    pub baselines: TableStatus,
    /// The number of metric series, and the time range of their summaries.
    #[serde(default)]
    pub series: TableStatus,
    /// True if the metric summaries are in TimescaleDB hypertables.
    #[serde(default)]
    pub hypertables: bool,
    /// True if PostgreSQL searches embeddings with a pgvector index. Otherwise Picket compares all
    /// of them in memory.
    #[serde(default)]
    pub pgvector: bool,
}

/// Number of records in a table, and their time range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableStatus {
    pub records: u64,
    pub oldest: Option<Timestamp>,
    pub newest: Option<Timestamp>,
}

pub async fn query_status(store: &impl SqlBackend) -> PortResult<StoreStatus> {
    let count = |name: &str, time: &str| {
        let sql = format!("SELECT COUNT(*), MIN({time}), MAX({time}) FROM {name}");
        query_table_status(store, sql)
    };
    let versions = query_one_row(store, SELECT_VERSION_AND_CREATION_TIME.to_owned()).await?;
    let engine = store.engine().await?;
    Ok(StoreStatus {
        schema: versions[0].number()?,
        since: versions[1].read_nullable(Cell::time)?,
        size_bytes: engine.size_bytes,
        decisions: count("decisions", "made_at").await?,
        incidents: count("incidents", "opened_at").await?,
        findings: count("findings", "first_seen").await?,
        documents: count("documents", "added_at").await?,
        grades: count("grades", "at").await?,
        audit: count("audit", "at").await?,
        baselines: count("baselines", "at").await?,
        series: query_table_status(store, SELECT_SERIES_STATUS.to_owned()).await?,
        pgvector: engine.pgvector,
        hypertables: engine.hypertables,
    })
}

async fn query_table_status(store: &impl SqlBackend, sql: String) -> PortResult<TableStatus> {
    let row = query_one_row(store, sql).await?;
    Ok(TableStatus {
        records: row[0].number()?.unsigned_abs(),
        oldest: row[1].read_nullable(Cell::time)?,
        newest: row[2].read_nullable(Cell::time)?,
    })
}

async fn query_one_row(store: &impl SqlBackend, sql: String) -> PortResult<Vec<Cell>> {
    let row = store.rows(Statement::new(sql, [])).await?.pop();
    row.ok_or_else(|| damaged_store_error("a status query returned no row"))
}
