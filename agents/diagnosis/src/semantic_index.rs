//! Compares the meaning of a query with the passages: first by the cosine of embeddings over all
//! passages, then by late interaction on the passages of the best documents.

use crate::late_interaction::LateInteractionIndex;
use crate::retrieve::{mean_and_deviation, z_scores};
use picket_core::ports::{Embedder, Embedding, PortError, PortResult};
use std::sync::Arc;

/// Number of top documents whose passages are compared with the query token by token. Values from 8
/// to 64 give nearly the same benchmark results (loadtest/evaluation/README.md).
const CANDIDATE_DOCUMENTS_MAX: usize = 16;
/// Number of passages compared per document, the most similar ones first. This limits the time per
/// query, however long a document is.
const PASSAGES_PER_CANDIDATE_MAX: usize = 6;

/// An embedder and the embeddings of the passages.
pub struct SemanticIndex {
    embedder: Arc<dyn Embedder>,
    vectors: Vec<Vec<f32>>,
    late: LateInteractionIndex,
}

/// Maps passages to documents. The passages of a document are adjacent, and
/// the documents are in order.
pub struct PassageToDocumentMap<'a> {
    /// The document of each passage.
    pub of: &'a [usize],
    /// Number of documents.
    pub documents: usize,
}

impl SemanticIndex {
    /// Embeds the texts of all passages.
    pub fn new(embedder: Arc<dyn Embedder>, texts: &[String]) -> PortResult<Self> {
        let embeddings = embedder.embed_tokens(texts)?;
        let dimension = embedder.dimension();
        let fits = embeddings
            .iter()
            .all(|e| e.whole.len() == dimension && e.tokens.dimension() == dimension);
        if embeddings.len() != texts.len() || !fits {
            return Err(damaged_embeddings_error(
                "expected one vector of the stated dimension per text",
            ));
        }
        let (vectors, tokens) = embeddings.into_iter().map(|e| (e.whole, e.tokens)).unzip();
        Ok(Self {
            embedder,
            vectors,
            late: LateInteractionIndex::new(tokens),
        })
    }

    /// Embeds a query.
    pub fn embed_query(&self, query: &str) -> PortResult<Embedding> {
        self.embedder.embed_query(query)
    }

    /// Identifies the model; see [`Embedder::model`].
    pub fn model(&self) -> &str {
        self.embedder.model()
    }

    fn cosines_to_passages(&self, embedded: &Embedding) -> Vec<f64> {
        let cosine = |vector: &Vec<f32>| {
            vector
                .iter()
                .zip(&embedded.whole)
                .map(|(a, b)| f64::from(a * b))
                .sum()
        };
        self.vectors.iter().map(cosine).collect()
    }

    /// Returns the mean and the standard deviation of the cosines between a query and all passages.
    pub fn cosine_mean_and_deviation(&self, embedded: &Embedding) -> (f64, f64) {
        mean_and_deviation(&self.cosines_to_passages(embedded))
    }

    /// Returns a score for each passage. `words` has the normalised BM25 score of each document.
    /// Three values count equally: the document's BM25 score, the document's late-interaction
    /// score, and the mean of the passage's cosine and late-interaction score.
    pub fn scores(
        &self,
        embedded: &Embedding,
        words: &[f64],
        owners: &PassageToDocumentMap<'_>,
    ) -> Vec<f64> {
        let cosines = z_scores(&self.cosines_to_passages(embedded));
        let first: Vec<f64> = owners
            .of
            .iter()
            .zip(&cosines)
            .map(|(document, near)| words[*document] + near)
            .collect();
        let Some(embedded) = self.late.prepare_query(&embedded.tokens) else {
            return first;
        };

        let mut of_passages = vec![None; cosines.len()];
        let mut of_documents = vec![None; owners.documents];
        for passages in best_passages_of_best_documents(&first, owners) {
            let mut of_document: Vec<f32> = Vec::new();
            for passage in &passages {
                let nearest = self.late.best_cosine_per_query_token(&embedded, *passage);
                of_passages[*passage] = Some(embedded.score(&nearest));
                of_document.resize(nearest.len(), f32::NEG_INFINITY);
                of_document
                    .iter_mut()
                    .zip(nearest)
                    .for_each(|(best, near)| *best = best.max(near));
            }
            if let Some(passage) = passages.first() {
                of_documents[owners.of[*passage]] = Some(embedded.score(&of_document));
            }
        }
        let (of_passages, of_documents) = (
            z_scores_with_missing_lowest(&of_passages),
            z_scores_with_missing_lowest(&of_documents),
        );
        let score = |(passage, document): (usize, &usize)| {
            words[*document]
                + of_documents[*document]
                + f64::midpoint(cosines[passage], of_passages[passage])
        };
        owners.of.iter().enumerate().map(score).collect()
    }
}

fn damaged_embeddings_error(why: &str) -> PortError {
    PortError::Damaged {
        what: "embeddings".to_owned(),
        why: why.to_owned(),
    }
}

/// Returns the documents with the best passages, and the best passages of each.
fn best_passages_of_best_documents(
    scores: &[f64],
    owners: &PassageToDocumentMap<'_>,
) -> Vec<Vec<usize>> {
    let mut order: Vec<_> = (0..scores.len()).collect();
    order.sort_by(|a, b| scores[*b].total_cmp(&scores[*a]).then(a.cmp(b)));
    let (mut found, mut place_of): (Vec<Vec<usize>>, Vec<Option<usize>>) =
        (Vec::new(), vec![None; owners.documents]);
    for passage in order {
        let place = &mut place_of[owners.of[passage]];
        match *place {
            Some(place) if found[place].len() < PASSAGES_PER_CANDIDATE_MAX => {
                found[place].push(passage)
            }
            None if found.len() < CANDIDATE_DOCUMENTS_MAX => {
                *place = Some(found.len());
                found.push(vec![passage]);
            }
            _ => {}
        }
    }
    found
}

/// Normalises the scores. Passages without a score get the lowest normalised value.
pub(crate) fn z_scores_with_missing_lowest(scores: &[Option<f64>]) -> Vec<f64> {
    let measured: Vec<f64> = scores.iter().copied().flatten().collect();
    let mut normal = z_scores(&measured).into_iter();
    let farthest = normal.clone().fold(0.0, f64::min);
    scores
        .iter()
        .map(|score| score.and_then(|_| normal.next()).unwrap_or(farthest))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidates_are_the_best_documents_with_their_best_passages() {
        let of: Vec<usize> = (0..40).flat_map(|document| [document; 10]).collect();
        let owners = PassageToDocumentMap {
            of: &of,
            documents: 40,
        };
        // Later passages have higher scores.
        let scores: Vec<f64> = (0..400).map(f64::from).collect();
        let found = best_passages_of_best_documents(&scores, &owners);
        assert_eq!(found.len(), CANDIDATE_DOCUMENTS_MAX);
        assert_eq!(found[0], [399, 398, 397, 396, 395, 394]);
        assert_eq!(found[1][0], 389);
    }

    #[test]
    fn missing_score_ranks_lowest() {
        let normal = z_scores_with_missing_lowest(&[None, Some(2.0), Some(4.0), None]);
        assert_eq!(normal, [-1.0, -1.0, 1.0, -1.0]);
        assert_eq!(z_scores_with_missing_lowest(&[None, None]), [0.0, 0.0]);
    }
}
