//! Copies a store from SQLite to PostgreSQL.

use crate::documents::SqlBackend as _;
use crate::postgres::PostgresStore;
use crate::sql::{Cell, Statement};
use crate::sqlite::SqliteStore;
use picket_core::ports::PortResult;
use serde::Serialize;

/// A table of the schema.
pub struct Table {
    pub name: &'static str,
    /// All columns, separated by commas. Those of the primary key are the first.
    pub columns: &'static str,
    /// Number of columns in the primary key.
    pub keys: usize,
    /// Query for the next rows of the SQLite file. The first column is the row id.
    page: &'static str,
}

macro_rules! table {
    ($name:literal, $keys:literal, $columns:literal) => {
        Table {
            name: $name,
            columns: $columns,
            keys: $keys,
            page: concat!(
                "SELECT rowid, ",
                $columns,
                " FROM ",
                $name,
                " WHERE rowid > $1 ORDER BY rowid LIMIT 2000"
            ),
        }
    };
}

/// All tables but the one of migrations. A test compares them with the schema.
pub const TABLES: [Table; 7] = [
    table!(
        "decisions",
        2,
        "id, made_at, changed_at, state, agent, incident, service, body"
    ),
    table!("decision_inputs", 2, "decision, incident, seen_at, body"),
    table!(
        "incidents",
        2,
        "id, opened_at, updated_at, status, agent, service, body"
    ),
    table!("documents", 1, "id, added_at, body"),
    table!("passages", 2, "document, number, body"),
    table!("embeddings", 2, "document, number, dimension, embedding"),
    table!("document_words", 2, "word, document, count"),
];

/// The result for one table, in rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CopiedTable {
    pub name: String,
    pub copied: u64,
    /// Rows that the database already had.
    pub same: u64,
    /// Rows that the database already had with other contents. They stay as they were.
    pub different: u64,
}

/// Copies all rows. Each is read back and compared. Can be repeated after an error.
///
/// # Errors
/// Returns an error if a store does not answer, or `Damaged` if a row comes back with other
/// contents.
pub async fn copy(from: &SqliteStore, to: &PostgresStore) -> PortResult<Vec<CopiedTable>> {
    let mut tables = Vec::new();
    for table in &TABLES {
        let mut copied = CopiedTable {
            name: table.name.to_owned(),
            ..CopiedTable::default()
        };
        let mut after = 0;
        loop {
            let page = from
                .rows(Statement {
                    sql: table.page,
                    cells: vec![Cell::Number(after)],
                })
                .await?;
            let Some(Cell::Number(last)) = page.last().and_then(|row| row.first()) else {
                break;
            };
            after = *last;
            let rows: Vec<_> = page.into_iter().map(|row| row[1..].to_vec()).collect();
            let part = to.copy_in(table, &rows).await?;
            copied.copied += part.copied;
            copied.same += part.same;
            copied.different += part.different;
        }
        tables.push(copied);
    }
    Ok(tables)
}
