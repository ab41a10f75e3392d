//! Copies a store from SQLite to PostgreSQL.

use crate::backend::SqlBackend as _;
use crate::postgres::PostgresStore;
use crate::sql::{Cell, Statement};
use crate::sqlite::SqliteStore;
use crate::tables::{TABLES, Table};
use picket_core::ports::PortResult;
use serde::Serialize;

const ROWS_PER_PAGE: u32 = 2_000;

/// Row counts from copying one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CopiedTable {
    pub name: String,
    pub copied: u64,
    /// Rows that the target database already had.
    pub same: u64,
    /// Rows that the target database already had with different contents. They are not changed.
    pub different: u64,
}

/// Copies all rows, then reads each back and compares it with its source. It is safe to run the
/// copy again after an error.
///
/// # Errors
/// Returns an error if a store does not answer, or `Damaged` if a row comes back with other
/// contents.
pub async fn copy_to_postgres(
    from: &SqliteStore,
    to: &PostgresStore,
) -> PortResult<Vec<CopiedTable>> {
    let mut tables = Vec::new();
    for table in &TABLES {
        let mut copied = CopiedTable {
            name: table.name.to_owned(),
            ..CopiedTable::default()
        };
        let Table { name, columns, .. } = table;
        let sql = format!(
            "SELECT rowid, {columns} FROM {name} WHERE rowid > $1
             ORDER BY rowid LIMIT {ROWS_PER_PAGE}"
        );
        let mut after = 0;
        loop {
            let next = Statement::new(sql.clone(), [Cell::Number(after)]);
            let page = from.rows(next).await?;
            let Some(Cell::Number(last)) = page.last().and_then(|row| row.first()) else {
                break;
            };
            after = *last;
            let rows: Vec<_> = page.into_iter().map(|row| row[1..].to_vec()).collect();
            to.copy_and_verify_rows(table, &rows, &mut copied).await?;
        }
        tables.push(copied);
    }
    Ok(tables)
}
