//! Chooses a search pipeline by cross-validation. It leaves out whole families of alerts, because
//! the alerts of one component share their wording.

use super::evaluate::evaluate;
use super::read::LabelledQuery;
use picket_core::ids::DocumentId;
use picket_core::knowledge::Document;
use picket_core::ports::{Embedder, Embedding, PassageReranker, PortResult};
use picket_core::token_vectors::TokenVectors;
use picket_diagnosis::Retriever;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The pipelines, simplest first. Each adds one stage to the one before it.
pub const PIPELINES: [&str; 4] = ["keywords", "embeddings", "late_interaction", "reranker"];

/// The result of the cross-validation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ChoiceReport {
    pub queries: usize,
    pub families: usize,
    /// Recall@1 of each pipeline on all queries.
    pub recall_at_1: BTreeMap<&'static str, f64>,
    /// For how many of the families each pipeline was chosen on the other families.
    pub chosen: BTreeMap<&'static str, usize>,
    /// Recall@1 if each family is searched with the pipeline that was chosen without it.
    pub cross_validated: f64,
}

/// Gives a second index the passages' embeddings without computing them again.
struct SharedEmbeddings {
    inner: Arc<dyn Embedder>,
    passages: Arc<std::sync::OnceLock<Vec<Embedding>>>,
    /// A query without token vectors is compared by its whole embedding only.
    has_query_tokens: bool,
}

impl Embedder for SharedEmbeddings {
    fn embed_tokens(&self, texts: &[String]) -> PortResult<Vec<Embedding>> {
        if self.passages.get().is_none() {
            _ = self.passages.set(self.inner.embed_tokens(texts)?);
        }
        Ok(self.passages.get().cloned().unwrap_or_default())
    }

    fn embed_query(&self, query: &str) -> PortResult<Embedding> {
        let mut embedding = self.inner.embed_query(query)?;
        if !self.has_query_tokens {
            embedding.tokens = TokenVectors::new(self.dimension());
        }
        Ok(embedding)
    }

    fn dimension(&self) -> usize {
        self.inner.dimension()
    }
}

/// Runs every query through every pipeline. A query has the family of its last relevant document.
///
/// # Errors
/// Returns an error if a model fails.
pub fn choose_pipeline(
    documents: &[Document],
    families: &BTreeMap<DocumentId, String>,
    queries: &[LabelledQuery],
    embedder: &Arc<dyn Embedder>,
    reranker: Arc<dyn PassageReranker>,
) -> PortResult<ChoiceReport> {
    let passages = Arc::default();
    let semantic = |has_query_tokens| {
        let embedder = SharedEmbeddings {
            inner: embedder.clone(),
            passages: Arc::clone(&passages),
            has_query_tokens,
        };
        Retriever::new(documents.to_vec(), Some(Arc::new(embedder)))
    };
    let retrievers = [
        Retriever::new(documents.to_vec(), None)?,
        semantic(false)?,
        semantic(true)?,
        semantic(true)?.with_reranker(reranker),
    ];
    let family = |relevant: &BTreeSet<DocumentId>| families.get(relevant.last()?);
    let mut misses: BTreeMap<_, [usize; 4]> = queries
        .iter()
        .map(|query| (family(&query.relevant), [0; 4]))
        .collect();
    for (pipeline, retriever) in retrievers.iter().enumerate() {
        for miss in evaluate(retriever, queries, || 0.0, |_, _| ())?.misses {
            misses.entry(family(&miss.relevant)).or_default()[pipeline] += 1;
        }
    }
    let misses: Vec<_> = misses.into_values().collect();
    Ok(cross_validate(&misses, queries.len()))
}

/// `misses` has the misses of each pipeline for each family. The simpler pipeline wins a tie.
pub(super) fn cross_validate(misses: &[[usize; 4]], queries: usize) -> ChoiceReport {
    let total = |pipeline: usize| misses.iter().map(|family| family[pipeline]).sum::<usize>();
    let recall = |missed: usize| (queries - missed) as f64 / queries.max(1) as f64;
    let (mut chosen, mut missed) = (BTreeMap::from(PIPELINES.map(|name| (name, 0))), 0);
    for left_out in misses {
        let best = (0..PIPELINES.len())
            .min_by_key(|pipeline| total(*pipeline) - left_out[*pipeline])
            .unwrap_or_default();
        *chosen.entry(PIPELINES[best]).or_default() += 1;
        missed += left_out[best];
    }
    ChoiceReport {
        queries,
        families: misses.len(),
        recall_at_1: PIPELINES
            .into_iter()
            .zip((0..).map(|p| recall(total(p))))
            .collect(),
        chosen,
        cross_validated: recall(missed),
    }
}
