//! Searches the knowledge base. It adds the normalised scores of BM25 over whole documents and,
//! if there is an embedder, of the similarity of meaning. If there is a pair scorer, it scores
//! the best passages again.

use crate::bm25::Bm25;
use crate::error_kinds::ErrorKinds;
use crate::passages::{DocumentChunk, split_into_passages};
use crate::semantic_index::{PassageToDocumentMap, SemanticIndex, z_scores_with_missing_lowest};
use crate::team::{FoundPassage, QuantisedVector, TeamLibrary};
use picket_core::error_runbook::ErrorRunbook;
use picket_core::ids::DocumentId;
use picket_core::knowledge::{Document, Passage};
use picket_core::ports::{Embedder, PassageReranker, PortError, PortResult};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Longer queries are truncated, because more symptoms do not improve the result.
const QUERY_MAX_CHARS: usize = 1000;
/// Maximum number of passages of one document in a result. Otherwise one document could fill the
/// result and hide others that support a remedy.
const PASSAGES_PER_DOCUMENT_MAX: usize = 2;
/// Number of top passages that the [`PassageReranker`] reranks. Each takes a pass of a model.
pub const RERANKED_PASSAGES_MAX: usize = 10;

/// Compares the query with single passages.
#[derive(Clone)]
enum PassageIndex {
    /// Compares by keywords (BM25). Used if there is no embedder.
    Words(Bm25),
    /// Compares by the embeddings of the passages and of their tokens.
    Semantic(Arc<SemanticIndex>),
}

/// The documents of the knowledge base with their search index.
#[derive(Clone)]
pub struct Retriever {
    documents: Vec<Document>,
    by_id: BTreeMap<DocumentId, usize>,
    chunks: Vec<DocumentChunk>,
    /// Index of each chunk's document.
    owners: Vec<usize>,
    /// A keyword index of whole documents, because the words of an alert are spread over several
    /// sections.
    words: Bm25,
    passage_index: PassageIndex,
    scorer: Option<Arc<dyn PassageReranker>>,
    team: Option<Arc<dyn TeamLibrary>>,
    error_kinds: Option<Arc<ErrorKinds>>,
}

impl std::fmt::Debug for Retriever {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Retriever")
            .field("documents", &self.documents.len())
            .field("passages", &self.chunks.len())
            .field(
                "embedded",
                &matches!(self.passage_index, PassageIndex::Semantic(_)),
            )
            .field("reranked", &self.scorer.is_some())
            .finish()
    }
}

impl Retriever {
    /// Builds the index and embeds all passages.
    ///
    /// # Errors
    /// Returns an error if two documents have the same id or the embedder fails.
    pub fn new(documents: Vec<Document>, embedder: Option<Arc<dyn Embedder>>) -> PortResult<Self> {
        let mut by_id = BTreeMap::new();
        for (number, document) in documents.iter().enumerate() {
            if by_id.insert(document.id.clone(), number).is_some() {
                return Err(PortError::refused(
                    "knowledge base",
                    format!("two documents have the id {}", document.id),
                ));
            }
        }
        let chunks: Vec<_> = documents
            .iter()
            .enumerate()
            .flat_map(|(number, document)| split_into_passages(number, document))
            .collect();
        let texts: Vec<_> = chunks
            .iter()
            .map(|chunk| chunk.text_to_index(&documents[chunk.document]))
            .collect();
        let whole: Vec<_> = documents
            .iter()
            .map(|document| format!("{}\n{}", document.title, document.text))
            .collect();
        let words = Bm25::new(whole.iter().map(String::as_str));
        let error_kinds = Some(Arc::new(ErrorKinds::new(embedder.clone())));
        let passage_index = match embedder {
            None => PassageIndex::Words(Bm25::new(texts.iter().map(String::as_str))),
            Some(embedder) => {
                PassageIndex::Semantic(Arc::new(SemanticIndex::new(embedder, &texts)?))
            }
        };
        let owners = chunks.iter().map(|chunk| chunk.document).collect();
        Ok(Self {
            documents,
            by_id,
            chunks,
            owners,
            words,
            passage_index,
            scorer: None,
            team: None,
            error_kinds,
        })
    }

    /// Sets the scorer that reranks the top passages of each search.
    #[must_use]
    pub fn with_reranker(self, scorer: Arc<dyn PassageReranker>) -> Self {
        Self {
            scorer: Some(scorer),
            ..self
        }
    }

    /// Adds the user's own runbooks to every search.
    #[must_use]
    pub fn with_team_library(self, team: Arc<dyn TeamLibrary>) -> Self {
        Self {
            team: Some(team),
            ..self
        }
    }

    /// Returns a copy that explains no error, to measure what the runbooks of errors contribute.
    #[must_use]
    pub fn without_error_runbooks(&self) -> Self {
        Self {
            error_kinds: None,
            ..self.clone()
        }
    }

    /// Returns the runbook for the kind of error in one line of text, or `None` if none matches
    /// well. [`Self::search`] never returns these runbooks.
    ///
    /// # Errors
    /// Returns an error if the embedder fails.
    pub fn explain_error(&self, text: &str) -> PortResult<Option<Arc<ErrorRunbook>>> {
        let Some(kinds) = &self.error_kinds else {
            return Ok(None);
        };
        kinds.explain(&text.chars().take(QUERY_MAX_CHARS).collect::<String>())
    }

    /// Returns true if searches include the user's own runbooks.
    #[must_use]
    pub const fn has_team_library(&self) -> bool {
        self.team.is_some()
    }

    /// Returns the built-in documents in their original order.
    #[must_use]
    pub fn documents(&self) -> &[Document] {
        &self.documents
    }

    #[must_use]
    pub fn get(&self, id: &DocumentId) -> Option<&Document> {
        self.by_id.get(id).map(|number| &self.documents[*number])
    }

    /// Returns the `top_k` best passages, at most two per document. Equal scores are in the
    /// order of the documents.
    ///
    /// # Errors
    /// Returns an error if the embedder or the scorer fails.
    pub fn search(&self, query: &str, top_k: usize) -> PortResult<Vec<Passage>> {
        let query: String = query.chars().take(QUERY_MAX_CHARS).collect();
        if query.trim().is_empty() || self.chunks.is_empty() {
            return Ok(Vec::new());
        }
        let of_documents = self.words.scores(&query);
        let words = z_scores(&of_documents);
        let (mut scores, embedding, near) = match &self.passage_index {
            PassageIndex::Semantic(semantic_index) => {
                let asked = semantic_index.embed_query(&query)?;
                let owners = PassageToDocumentMap {
                    of: &self.owners,
                    documents: self.documents.len(),
                };
                (
                    semantic_index.scores(&asked, &words, &owners),
                    Some(QuantisedVector::quantise(&asked.whole).of_model(semantic_index.model())),
                    semantic_index.cosine_mean_and_deviation(&asked),
                )
            }
            PassageIndex::Words(passages) => {
                let of_passages = passages.scores(&query);
                let near = z_scores(&of_passages);
                (
                    self.owners
                        .iter()
                        .zip(near)
                        .map(|(document, near)| words[*document] + near)
                        .collect(),
                    None,
                    mean_and_deviation(&of_passages),
                )
            }
        };
        let team = self
            .team
            .as_ref()
            .map_or_else(Vec::new, |team| team.find(&query, embedding.as_ref()));
        scores.extend(team.iter().map(|found| {
            self.score_team_passage(
                found,
                &query,
                embedding.as_ref(),
                mean_and_deviation(&of_documents),
                near,
            )
        }));
        let mut order = indices_by_score(&scores);
        let mut shown = BTreeMap::new();
        order.retain(|number| {
            let document = self.owners.get(*number).map_or_else(
                || &team[*number - self.chunks.len()].document,
                |of| &self.documents[*of].id,
            );
            let count = shown.entry(document).or_insert(0);
            *count += 1;
            *count <= PASSAGES_PER_DOCUMENT_MAX
        });
        if let Some(scorer) = &self.scorer {
            self.rerank(scorer.as_ref(), &query, &order, &team, &mut scores)?;
            order.sort_by(|a, b| scores[*b].total_cmp(&scores[*a]));
        }
        Ok(order
            .into_iter()
            .take(top_k)
            .map(|number| self.build_passage(number, &team, scores[number]))
            .collect())
    }

    /// Scores a passage from the user's own runbooks so that it can be ranked with the built-in
    /// ones. `of_documents` and `near` are the mean and standard deviation of the scores of the
    /// built-in documents and passages. User passages have no token embeddings, so the cosine of
    /// the whole passage is used instead.
    fn score_team_passage(
        &self,
        found: &FoundPassage,
        query: &str,
        asked: Option<&QuantisedVector>,
        of_documents: (f64, f64),
        near: (f64, f64),
    ) -> f64 {
        let text = found.passage.text_to_index(&found.title);
        let score = self.words.score_unindexed_text(query, &text);
        // The standard deviation is 0 if no built-in document contains a word of the query.
        let words = if of_documents.1 > 0.0 {
            z_score(score, of_documents)
        } else {
            score
        };
        match (
            &self.passage_index,
            asked.zip(found.passage.embedding.as_ref()),
        ) {
            (PassageIndex::Words(passages), _) => {
                words + z_score(passages.score_unindexed_text(query, &text), near)
            }
            (PassageIndex::Semantic(_), Some((asked, own))) => {
                words + 2.0 * z_score(own.cosine(asked), near)
            }
            (PassageIndex::Semantic(_), None) => words,
        }
    }

    /// Adds the [`PassageReranker`]'s normalised scores to the scores of the top passages. All other
    /// passages get its lowest score.
    fn rerank(
        &self,
        scorer: &dyn PassageReranker,
        query: &str,
        order: &[usize],
        team: &[FoundPassage],
        scores: &mut [f64],
    ) -> PortResult<()> {
        let read = &order[..order.len().min(RERANKED_PASSAGES_MAX)];
        let text = |number: &usize| match self.chunks.get(*number) {
            Some(chunk) => chunk.text_to_index(&self.documents[chunk.document]),
            None => team[*number - self.chunks.len()]
                .passage
                .text_to_index(&team[*number - self.chunks.len()].title),
        };
        let texts: Vec<_> = read.iter().map(text).collect();
        let texts: Vec<_> = texts.iter().map(String::as_str).collect();
        let pair_scores = scorer.score(query, &texts)?;
        if pair_scores.len() != read.len() || !pair_scores.iter().all(|score| score.is_finite()) {
            let why = format!(
                "{} scores for {} passages, or a score that is not finite",
                pair_scores.len(),
                read.len()
            );
            return Err(PortError::Damaged {
                what: "the scorer's answer".to_owned(),
                why,
            });
        }
        let mut reranked = vec![None; scores.len()];
        read.iter()
            .zip(pair_scores)
            .for_each(|(number, score)| reranked[*number] = Some(f64::from(score)));
        scores
            .iter_mut()
            .zip(z_scores_with_missing_lowest(&reranked))
            .for_each(|(score, bonus)| *score += bonus);
        Ok(())
    }

    fn build_passage(&self, number: usize, team: &[FoundPassage], score: f64) -> Passage {
        let Some(chunk) = self.chunks.get(number) else {
            let FoundPassage {
                document,
                title,
                passage,
            } = team[number - self.chunks.len()].clone();
            let (cause, remedies) = (passage.cause, passage.remedies);
            return Passage {
                document,
                title,
                heading: passage.heading,
                text: passage.text,
                score,
                cause,
                remedies,
            };
        };
        let document = &self.documents[chunk.document];
        Passage {
            document: document.id.clone(),
            title: document.title.clone(),
            heading: chunk.heading.clone(),
            text: chunk.text.clone(),
            score,
            cause: document.cause,
            remedies: document.remedies.clone(),
        }
    }
}

/// Returns the indices by descending score; equal scores keep their order.
fn indices_by_score(scores: &[f64]) -> Vec<usize> {
    let mut order: Vec<_> = (0..scores.len()).collect();
    order.sort_by(|a, b| scores[*b].total_cmp(&scores[*a]).then(a.cmp(b)));
    order
}

/// Scales scores to mean 0 and standard deviation 1, so that different kinds can be added. If all
/// are equal, returns zeros.
pub(crate) fn z_scores(scores: &[f64]) -> Vec<f64> {
    let scale = mean_and_deviation(scores);
    scores.iter().map(|score| z_score(*score, scale)).collect()
}

/// Returns the mean and the standard deviation of scores.
pub(crate) fn mean_and_deviation(scores: &[f64]) -> (f64, f64) {
    let n = scores.len().max(1) as f64;
    let mean = scores.iter().sum::<f64>() / n;
    (
        mean,
        (scores.iter().map(|s| (s - mean).powi(2)).sum::<f64>() / n).sqrt(),
    )
}

fn z_score(score: f64, (mean, deviation): (f64, f64)) -> f64 {
    if deviation > 1e-9 {
        (score - mean) / deviation
    } else {
        0.0
    }
}
