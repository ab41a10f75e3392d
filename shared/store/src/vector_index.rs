//! Searches embeddings in memory, for databases that cannot compare them.

use crate::backend::SqlBackend;
use crate::documents::PassageKey;
use crate::sql::{Cell, Statement, damaged_store_error, text_cell};
use picket_core::ports::PortResult;
use picket_knowledge::team::QuantisedVector;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Mutex;

const SELECT_DOCUMENT_VERSIONS: &str = "SELECT id, added_at FROM documents";
const SELECT_EMBEDDINGS: &str = "SELECT number, embedding FROM embeddings WHERE document = $1";

/// The embeddings of one version of a document, each with the number of its passage.
struct IndexedDocument {
    added_at: i64,
    embeddings: Vec<(i64, QuantisedVector)>,
}

type DocumentsById = BTreeMap<String, IndexedDocument>;

/// A copy of all embeddings. Clones share it.
#[derive(Clone, Default)]
pub struct VectorIndex(Arc<Mutex<DocumentsById>>);

impl VectorIndex {
    /// Returns the `max` most similar passages, in no particular order.
    pub async fn find_nearest_passages(
        &self,
        store: &impl SqlBackend,
        asked: &QuantisedVector,
        max: usize,
    ) -> PortResult<Vec<PassageKey>> {
        let mut documents = self.0.lock().await;
        reload_changed_documents(&mut documents, store).await?;
        let mut scored = Vec::new();
        for (id, document) in documents.iter() {
            for (number, embedding) in &document.embeddings {
                if embedding.dimension() == asked.dimension() {
                    scored.push((asked.cosine(embedding), (id, *number)));
                }
            }
        }
        if scored.len() > max {
            scored.select_nth_unstable_by(max, |a, b| {
                b.0.total_cmp(&a.0).then_with(|| a.1.cmp(&b.1))
            });
        }
        let best = scored.into_iter().take(max);
        Ok(best.map(|(_, (id, number))| (id.clone(), number)).collect())
    }

    /// Makes the next search reload a document's embeddings, even if its `added_at` has not
    /// changed.
    pub async fn invalidate(&self, id: &str) {
        self.0.lock().await.remove(id);
    }
}

/// Reads the documents that any process has added or replaced. If the search is cancelled, the next
/// one continues with the rest.
async fn reload_changed_documents(
    documents: &mut DocumentsById,
    store: &impl SqlBackend,
) -> PortResult<()> {
    let rows = store
        .rows(Statement::new(SELECT_DOCUMENT_VERSIONS, []))
        .await?;
    let mut versions = BTreeMap::new();
    for row in &rows {
        versions.insert(row[0].text()?, row[1].number()?);
    }
    documents.retain(|id, document| versions.get(id.as_str()) == Some(&document.added_at));
    for (id, added_at) in versions {
        if !documents.contains_key(id) {
            let rows = store
                .rows(Statement::new(SELECT_EMBEDDINGS, [text_cell(id)]))
                .await?;
            let read = |row: Vec<Cell>| {
                Ok((
                    row[0].number()?,
                    row[1].text()?.parse().map_err(damaged_store_error)?,
                ))
            };
            let embeddings = rows.into_iter().map(read).collect::<PortResult<_>>()?;
            documents.insert(
                id.to_owned(),
                IndexedDocument {
                    added_at,
                    embeddings,
                },
            );
        }
    }
    Ok(())
}
