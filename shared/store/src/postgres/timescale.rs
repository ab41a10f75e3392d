//! Keeps metric summaries in hypertables, if the database has the extension `timescaledb`. Only
//! functions of its Apache edition are used.

use super::extension_schema;
use crate::measures::SummaryInterval;
use crate::tables::Table;
use tokio_postgres::{Client, Error};

const EXTENSION: &str = "timescaledb";
/// Number of intervals per TimescaleDB chunk: six hours of one-minute summaries, or fifteen days of
/// hourly ones.
const INTERVALS_PER_CHUNK: i64 = 360;
/// Returns whether this role may drop the table's chunks, or no row if it is not a hypertable.
const HYPERTABLE_QUERY: &str = "
    SELECT pg_has_role(owner, 'USAGE') FROM timescaledb_information.hypertables
    WHERE hypertable_schema = 'picket' AND hypertable_name = $1";

/// Converts the metric summary tables to hypertables.
pub async fn create_hypertables(client: &Client) -> Result<(), Error> {
    let Some(schema) = extension_schema(client, EXTENSION).await? else {
        return Ok(());
    };
    for step in SummaryInterval::ALL {
        let (name, chunk_ms) = (step.table().name, step.ms() * INTERVALS_PER_CHUNK);
        if client
            .query_opt(HYPERTABLE_QUERY, &[&name])
            .await?
            .is_none()
        {
            let create = format!(
                "SELECT {schema}.create_hypertable('{name}', 'at', if_not_exists => true,
                    chunk_time_interval => {chunk_ms}::BIGINT, migrate_data => true,
                    create_default_indexes => false)"
            );
            client.batch_execute(&create).await?;
        }
    }
    Ok(())
}

pub async fn has_hypertables(client: &Client) -> Result<bool, Error> {
    let name = SummaryInterval::Minute.table().name;
    Ok(extension_schema(client, EXTENSION).await?.is_some()
        && client
            .query_opt(HYPERTABLE_QUERY, &[&name])
            .await?
            .is_some())
}

/// Drops the chunks that end before a time, and returns the number of their rows.
pub async fn drop_chunks(client: &Client, table: &Table, before: i64) -> Result<u64, Error> {
    let Some(schema) = extension_schema(client, EXTENSION).await? else {
        return Ok(0);
    };
    let name = table.name;
    let hypertable = client.query_opt(HYPERTABLE_QUERY, &[&name]).await?;
    if !hypertable.is_some_and(|row| row.get(0)) {
        return Ok(0);
    }
    let count = format!("SELECT COUNT(*) FROM {name} WHERE at < {before}");
    let expired: i64 = client.query_one(&count, &[]).await?.get(0);
    let drop = format!("SELECT {schema}.drop_chunks('{name}', older_than => {before}::BIGINT)");
    client.batch_execute(&drop).await?;
    let left: i64 = client.query_one(&count, &[]).await?.get(0);
    Ok((expired - left).max(0).unsigned_abs())
}
