//! Aggregates one-minute metric summaries into ten-minute intervals, and those into hours. An
//! interval is always recomputed from the shorter ones, so late summaries are included and
//! duplicates count once.

use super::{SummaryInterval, ValueSummary, summary_and_stale_mark_rows, summary_from_row};
use crate::backend::SqlBackend;
use crate::sql::{Cell, Statement};
use crate::tables::Table;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

const ROWS_PER_STATEMENT: usize = 20_000;
const SELECT_OLDEST_STALE_INTERVAL: &str = "
    SELECT minutes, at, write_id FROM stale_steps
    WHERE minutes = $1 AND at = (SELECT MIN(at) FROM stale_steps WHERE minutes = $1 AND at <= $2)";
const DELETE_STALE_MARK: &str =
    "DELETE FROM stale_steps WHERE minutes = $1 AND at = $2 AND write_id = $3";

/// Recomputes the ten-minute and hourly summaries that are marked as stale and whose intervals have
/// ended by `until`.
pub async fn roll_up(store: &impl SqlBackend, until: Timestamp) -> PortResult<()> {
    for (shorter, step) in [
        (SummaryInterval::Minute, SummaryInterval::TenMinutes),
        (SummaryInterval::TenMinutes, SummaryInterval::Hour),
    ] {
        let ended = [step as i64, until.plus_ms(-step.ms()).0].map(Cell::Number);
        let oldest = Statement::new(SELECT_OLDEST_STALE_INTERVAL, ended);
        loop {
            let marks = store.rows(oldest.clone()).await?;
            let Some(mark) = marks.first() else { break };
            let at = mark[1].time()?;
            let merged =
                merge_summaries_by_series(store, shorter.table(), at, at.plus_ms(step.ms()))
                    .await?;
            let summaries: Vec<_> = merged.iter().map(|(id, one)| (at, *id, one)).collect();
            for some in summaries.chunks(ROWS_PER_STATEMENT) {
                store.put(summary_and_stale_mark_rows(step, some)).await?;
            }
            // Deletes only the stale marks read above, so that a concurrent write triggers another
            // roll-up.
            let done = marks
                .into_iter()
                .map(|mark| Statement::new(DELETE_STALE_MARK, mark))
                .collect();
            store.run(done).await?;
        }
    }
    Ok(())
}

async fn merge_summaries_by_series(
    store: &impl SqlBackend,
    table: &Table,
    from: Timestamp,
    until: Timestamp,
) -> PortResult<BTreeMap<i64, ValueSummary>> {
    let Table { name, columns, .. } = table;
    // `at >= $1` lets PostgreSQL skip partitions and estimate the number of rows.
    let sql = format!(
        "SELECT {columns} FROM {name} WHERE (at, series) > ($1, $2) AND at >= $1 AND at < $3
         ORDER BY at, series LIMIT {ROWS_PER_STATEMENT}"
    );
    let mut merged = BTreeMap::<i64, ValueSummary>::new();
    let (mut at, mut series) = (from.0, -1);
    loop {
        let cells = [at, series, until.0].map(Cell::Number);
        let rows = store.rows(Statement::new(sql.clone(), cells)).await?;
        for row in &rows {
            (at, series) = (row[0].number()?, row[1].number()?);
            let summary = summary_from_row(row)?;
            merged
                .entry(series)
                .and_modify(|sum| sum.merge(&summary))
                .or_insert(summary);
        }
        if rows.len() < ROWS_PER_STATEMENT {
            return Ok(merged);
        }
    }
}
