//! Runs every query and records the rank of the first relevant document.

use super::read::LabelledQuery;
use picket_core::ids::DocumentId;
use picket_core::ports::PortResult;
use picket_diagnosis::Retriever;
use serde::Serialize;
use std::collections::BTreeSet;

/// A query whose top result was irrelevant or missing.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MissedQuery {
    pub query: String,
    /// Rank of the first relevant document, from 1; `None` if none was found.
    pub position: Option<usize>,
    /// The irrelevant document that the search ranked first, if it returned any.
    pub first: Option<DocumentId>,
    /// The documents that are labelled as relevant to the query.
    pub relevant: BTreeSet<DocumentId>,
}

/// The result of the evaluation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RetrievalReport {
    /// Share of queries whose top result is relevant, 0 to 1.
    pub recall_at_1: f64,
    /// Share of queries with a relevant document among the top five results, 0 to 1.
    pub recall_at_5: f64,
    /// Mean reciprocal rank: the mean of 1 / (rank of the first relevant document). A query for
    /// which none is found counts as 0.
    pub mrr: f64,
    pub queries: usize,
    /// Number of queries whose relevant documents are all missing from the collection. Each counts
    /// as a miss.
    pub queries_without_document: usize,
    /// Number of documents in the collection.
    pub documents: usize,
    /// Median time of a search, including the embedding of the question.
    pub ms_per_query_p50: f64,
    /// 95th percentile of the time of a search, including the embedding of the query.
    pub ms_per_query_p95: f64,
    /// The queries whose top result was irrelevant or missing.
    pub misses: Vec<MissedQuery>,
}

/// Returns the documents in the order of their best passages.
fn rank_documents(retriever: &Retriever, query: &str) -> PortResult<Vec<DocumentId>> {
    let (mut seen, mut order) = (BTreeSet::new(), Vec::new());
    for passage in retriever.search(query, usize::MAX)? {
        if seen.insert(passage.document.clone()) {
            order.push(passage.document);
        }
    }
    Ok(order)
}

/// Returns the `share` quantile (nearest rank), or 0 if there are no values.
fn quantile(values: &mut [f64], share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let place = (share * values.len() as f64).ceil() as usize;
    values.get(place.saturating_sub(1)).copied().unwrap_or(0.0)
}

/// Asks all questions. `clock_ms` returns milliseconds since a fixed time; `progress` gets the
/// number of finished questions and their total.
///
/// # Errors
/// Returns an error if the retriever's embedder fails.
pub fn evaluate(
    retriever: &Retriever,
    questions: &[LabelledQuery],
    clock_ms: impl Fn() -> f64,
    mut progress: impl FnMut(usize, usize),
) -> PortResult<RetrievalReport> {
    let (mut positions, mut times_ms, mut misses, mut without) =
        (Vec::new(), Vec::new(), Vec::new(), 0);
    for question in questions {
        let begun = clock_ms();
        let order = rank_documents(retriever, &question.query)?;
        times_ms.push(clock_ms() - begun);
        let position = order
            .iter()
            .position(|id| question.relevant.contains(id))
            .map(|index| index + 1);
        if position != Some(1) {
            let (query, relevant) = (question.query.clone(), question.relevant.clone());
            misses.push(MissedQuery {
                query,
                position,
                first: order.into_iter().next(),
                relevant,
            });
        }
        without += usize::from(
            question
                .relevant
                .iter()
                .all(|id| retriever.get(id).is_none()),
        );
        positions.push(position);
        progress(positions.len(), questions.len());
    }
    let count = questions.len().max(1) as f64;
    let within = |most: usize| {
        positions
            .iter()
            .filter(|p| p.is_some_and(|p| p <= most))
            .count() as f64
            / count
    };
    Ok(RetrievalReport {
        recall_at_1: within(1),
        recall_at_5: within(5),
        mrr: positions
            .iter()
            .flatten()
            .map(|p| 1.0 / *p as f64)
            .sum::<f64>()
            / count,
        queries: questions.len(),
        queries_without_document: without,
        documents: retriever.documents().len(),
        ms_per_query_p50: quantile(&mut times_ms, 0.5),
        ms_per_query_p95: quantile(&mut times_ms, 0.95),
        misses,
    })
}
