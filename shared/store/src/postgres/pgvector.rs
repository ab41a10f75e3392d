//! Compares embeddings inside PostgreSQL with the extension `vector` (pgvector), if the database
//! has it.

use crate::documents::PassageKey;
use picket_knowledge::team::QuantisedVector;
use tokio_postgres::{Client, Error};

/// Dimension of the embeddings of the default model. Others are compared without an index.
const INDEXED_DIMENSION: usize = 384;

const INDEX_EXISTS_QUERY: &str = "SELECT to_regclass('picket.embeddings_by_meaning') IS NOT NULL";

pub async fn pgvector_schema(client: &Client) -> Result<Option<String>, Error> {
    super::extension_schema(client, "vector").await
}

/// Creates the index of embeddings. If `is_wanted` is true, first creates the `vector` extension.
pub async fn create_index(client: &Client, is_wanted: bool) -> Result<(), Error> {
    if is_wanted && pgvector_schema(client).await?.is_none() {
        client
            .batch_execute("CREATE EXTENSION IF NOT EXISTS vector SCHEMA picket")
            .await?;
    }
    let Some(schema) = pgvector_schema(client).await? else {
        return Ok(());
    };
    if client.query_one(INDEX_EXISTS_QUERY, &[]).await?.get(0) {
        return Ok(());
    }
    let index = format!(
        "CREATE INDEX IF NOT EXISTS embeddings_by_meaning ON embeddings
         USING hnsw ((embedding::{schema}.vector({INDEXED_DIMENSION})) {schema}.vector_cosine_ops)
         WHERE dimension = {INDEXED_DIMENSION}"
    );
    client.batch_execute(&index).await
}

/// Returns the most similar passages, or `None` without the extension.
pub async fn nearest_passages(
    client: &Client,
    embedding: &QuantisedVector,
    max: usize,
) -> Result<Option<Vec<PassageKey>>, Error> {
    let Some(schema) = pgvector_schema(client).await? else {
        return Ok(None);
    };
    let dimension = embedding.dimension();
    // The dimension is a literal and not a parameter, because PostgreSQL uses a partial index only
    // if it can match the index's condition when it plans the query.
    let sql = format!(
        "SELECT document, number FROM embeddings WHERE dimension = {dimension}
         ORDER BY (embedding::{schema}.vector({dimension}))
            OPERATOR({schema}.<=>) $1::text::{schema}.vector LIMIT {max}"
    );
    let rows = client.query(&sql, &[&embedding.to_string()]).await?;
    Ok(Some(
        rows.iter().map(|row| (row.get(0), row.get(1))).collect(),
    ))
}
