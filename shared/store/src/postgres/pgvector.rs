//! Compares embeddings inside PostgreSQL with the extension `vector` (pgvector), if the database
//! has it.

use crate::documents::PassageKey;
use picket_diagnosis::team::ShortVector;
use tokio_postgres::{Client, Error};

/// Dimension of the embeddings of the model that Picket uses. Others are compared without an index.
const INDEXED_DIMENSION: usize = 384;

pub const IS_INSTALLED: &str = "SELECT EXISTS (SELECT FROM pg_extension WHERE extname = 'vector')";
/// The extension can be in any schema, and Picket's search path has only its own.
const SCHEMA: &str = "
    SELECT quote_ident(n.nspname) FROM pg_extension e JOIN pg_namespace n ON n.oid = e.extnamespace WHERE e.extname = 'vector'";
const IS_INDEXED: &str = "SELECT to_regclass('picket.embeddings_by_meaning') IS NOT NULL";

async fn schema(client: &Client) -> Result<Option<String>, Error> {
    Ok(client.query_opt(SCHEMA, &[]).await?.map(|row| row.get(0)))
}

/// Creates the index of embeddings, and before that the extension if `is_wanted`. After a failure,
/// embeddings are compared without an index.
pub async fn prepare(client: &Client, is_wanted: bool) {
    let prepared = async {
        if is_wanted && schema(client).await?.is_none() {
            client
                .batch_execute("CREATE EXTENSION IF NOT EXISTS vector SCHEMA picket")
                .await?;
        }
        let Some(schema) = schema(client).await? else {
            return Ok(());
        };
        if client.query_one(IS_INDEXED, &[]).await?.get(0) {
            return Ok(());
        }
        let index = format!(
            "CREATE INDEX IF NOT EXISTS embeddings_by_meaning ON embeddings
             USING hnsw ((embedding::{schema}.vector({INDEXED_DIMENSION})) {schema}.vector_cosine_ops) WHERE dimension = {INDEXED_DIMENSION}"
        );
        client.batch_execute(&index).await
    };
    if let Err(error) = prepared.await {
        let why = error
            .as_db_error()
            .map_or_else(|| super::text_of(&error), |db| db.message().to_owned());
        tracing::warn!(
            why,
            "cannot create the pgvector index of the team's runbooks; searches take longer \
             without it"
        );
    }
}

/// Returns the most similar passages, or `None` without the extension.
pub async fn nearest(
    client: &Client,
    embedding: &ShortVector,
    max: usize,
) -> Result<Option<Vec<PassageKey>>, Error> {
    let Some(schema) = schema(client).await? else {
        return Ok(None);
    };
    let dimension = embedding.dimension();
    // The dimension is part of the text, because the server uses the index only if it knows that
    // the condition of the index holds.
    let sql = format!(
        "SELECT document, number FROM embeddings WHERE dimension = {dimension}
         ORDER BY (embedding::{schema}.vector({dimension})) OPERATOR({schema}.<=>) $1::text::{schema}.vector LIMIT {max}"
    );
    let rows = client.query(&sql, &[&embedding.to_string()]).await?;
    Ok(Some(
        rows.iter().map(|row| (row.get(0), row.get(1))).collect(),
    ))
}
