//! Bulk writes by `COPY`, which takes a fraction of the time of single statements.

use super::PostgresStore;
use crate::copy::{CopiedTable, Table};
use crate::sql::Cell;
use futures::SinkExt as _;
use picket_core::ports::{PortError, PortResult};
use std::io::Cursor;
use std::pin::pin;
use tokio_postgres::{Client, Error, Row};

/// Numbers the incoming rows, so that they can be read back in the same order.
const POSITION_COLUMN: &str = "incoming_place";

impl PostgresStore {
    /// Writes rows that are not there yet, reads all of them back and compares them.
    pub(crate) async fn copy_in(
        &self,
        table: &Table,
        rows: &[Vec<Cell>],
    ) -> PortResult<CopiedTable> {
        self.with_deadline(async {
            let mut client = self.checkout(&self.writer).await?;
            let (copied, stored) = copy_in(&mut client, table, rows)
                .await
                .map_err(|error| self.port_error(&error))?;
            *self.writer.lock().await = Some(client);
            let unequal = rows
                .iter()
                .zip(&stored)
                .filter(|(row, stored)| row != stored)
                .count() as u64;
            let known = rows.len() as u64 - copied;
            if stored.len() != rows.len() || unequal > known {
                let why = format!(
                    "{} of {} rows of {} differ after copying",
                    unequal,
                    rows.len(),
                    table.name
                );
                return Err(PortError::Damaged {
                    what: self.what(),
                    why,
                });
            }
            Ok(CopiedTable {
                name: table.name.to_owned(),
                copied,
                same: known - unequal,
                different: unequal,
            })
        })
        .await
    }
}

/// Returns the number of new rows, and the rows that are now in the table.
async fn copy_in(
    client: &mut Client,
    table: &Table,
    rows: &[Vec<Cell>],
) -> Result<(u64, Vec<Vec<Cell>>), Error> {
    let Table {
        name,
        columns,
        keys,
        ..
    } = table;
    let key = columns
        .split(", ")
        .take(*keys)
        .collect::<Vec<_>>()
        .join(", ");
    let transaction = client.transaction().await?;
    let incoming = format!(
        "CREATE TEMPORARY TABLE incoming ON COMMIT DROP AS SELECT {columns} FROM {name} WITH NO DATA;
         ALTER TABLE incoming ADD COLUMN {POSITION_COLUMN} BIGINT"
    );
    transaction.batch_execute(&incoming).await?;
    let mut sink = pin!(
        transaction
            .copy_in(&format!(
                "COPY incoming ({columns}, {POSITION_COLUMN}) FROM STDIN"
            ))
            .await?
    );
    sink.send(Cursor::new(lines(rows))).await?;
    sink.as_mut().finish().await?;
    let insert = format!(
        "INSERT INTO {name} ({columns}) SELECT {columns} FROM incoming ON CONFLICT DO NOTHING"
    );
    let copied = transaction.execute(&insert, &[]).await?;
    let qualified: Vec<_> = columns
        .split(", ")
        .map(|column| format!("t.{column}"))
        .collect();
    let stored = format!(
        "SELECT {} FROM incoming JOIN {name} t USING ({key}) ORDER BY incoming.{POSITION_COLUMN}",
        qualified.join(", ")
    );
    let stored = transaction
        .query(&stored, &[])
        .await?
        .iter()
        .map(cells)
        .collect::<Result<_, _>>()?;
    transaction.commit().await?;
    Ok((copied, stored))
}

pub fn cells(row: &Row) -> Result<Vec<Cell>, Error> {
    let cell = |column| match row.try_get::<_, i64>(column) {
        Ok(number) => Ok(Cell::Number(number)),
        Err(_) => row.try_get(column).map(Cell::Text),
    };
    (0..row.len()).map(cell).collect()
}

/// Returns the rows in the text format of `COPY`, with their number at the end.
fn lines(rows: &[Vec<Cell>]) -> Vec<u8> {
    let mut lines = String::new();
    for (place, row) in rows.iter().enumerate() {
        for cell in row {
            match cell {
                Cell::Number(number) => lines.push_str(&number.to_string()),
                Cell::Text(text) => text.chars().for_each(|c| match c {
                    '\\' => lines.push_str("\\\\"),
                    '\t' => lines.push_str("\\t"),
                    '\n' => lines.push_str("\\n"),
                    '\r' => lines.push_str("\\r"),
                    other => lines.push(other),
                }),
            }
            lines.push('\t');
        }
        lines.push_str(&place.to_string());
        lines.push('\n');
    }
    lines.into_bytes()
}
