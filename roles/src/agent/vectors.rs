//! Rebuilds the stored vectors of the team's runbooks that another embedding model has made.

use crate::setup::search_models::SharedEmbedder;
use crate::store::client::{BusStore, query_store};
use picket_core::ids::DocumentId;
use picket_core::ports::Embedder as _;
use picket_diagnosis::team::QuantisedVector;
use picket_nats::JetStreamBus;
use picket_store::{RunbookMetadata, StoreClient as _, StoreRequest};
use std::time::Duration;

/// A machine with another model can add a runbook at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The store may start after the agents.
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// Runs until the process exits.
pub async fn keep_rebuilding(bus: JetStreamBus, embedder: SharedEmbedder) {
    loop {
        let rebuilt = rebuild_all(&bus, &embedder).await;
        let pause = rebuilt.map_or(RETRY_DELAY, |()| CHECK_INTERVAL);
        tokio::time::sleep(pause).await;
    }
}

/// Fails only if the store cannot list the runbooks, which the search reports already.
async fn rebuild_all(bus: &JetStreamBus, embedder: &SharedEmbedder) -> anyhow::Result<()> {
    let mut page = Some(DocumentId::default());
    while let Some(after) = page {
        let (documents, next) = BusStore(bus).documents(after).await?;
        for document in documents
            .iter()
            .filter(|one| one.embedding_model != embedder.model())
        {
            let id = &document.id;
            match rebuild(bus, embedder.clone(), document).await {
                Ok(()) => tracing::info!(%id, "rebuilt the vectors of a runbook"),
                Err(error) => {
                    tracing::warn!(%id, "cannot rebuild the vectors of a runbook: {error:#}")
                }
            }
        }
        page = next;
    }
    Ok(())
}

async fn rebuild(
    bus: &JetStreamBus,
    embedder: SharedEmbedder,
    document: &RunbookMetadata,
) -> anyhow::Result<()> {
    let (id, added_at) = (document.id.clone(), document.added_at);
    let texts = BusStore(bus).document_texts(id.clone()).await?;
    // One text after the other, so that the searches of diagnoses do not wait for a whole runbook.
    let embed = move || {
        let mut embeddings = Vec::new();
        for text in texts.chunks(1) {
            let short =
                |vector: Vec<f32>| QuantisedVector::quantise(&vector).of_model(embedder.model());
            embeddings.extend(embedder.embed(text)?.into_iter().map(short));
        }
        anyhow::Ok(embeddings)
    };
    let embeddings = tokio::task::spawn_blocking(embed).await??;
    let request = StoreRequest::PutEmbeddings {
        id,
        added_at,
        embeddings,
    };
    query_store(bus, &request).await.map(drop)
}
