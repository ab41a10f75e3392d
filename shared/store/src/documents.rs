//! The runbooks of the team: their passages with embeddings, and the search over them. The
//! statements are the same for both databases.

use crate::backend::SqlBackend;
use crate::sql::{Cell, Statement, damaged_store_error, json_cell, parse_records, text_cell};
use picket_core::action::{Digest, RemediationKind};
use picket_core::cause::Cause;
use picket_core::ids::DocumentId;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use picket_knowledge::team::{FoundPassage, QuantisedVector, TeamPassage};
use picket_knowledge::terms::split_into_terms;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of passages that the keyword search and the vector search each contribute.
const PASSAGES_PER_SEARCH_MAX: usize = 16;
/// Maximum number of passages per document that the keyword search contributes.
const PASSAGES_PER_DOCUMENT_MAX: usize = 3;
/// Maximum number of words of a query that are looked up.
const QUERY_WORDS_MAX: usize = 48;
/// The keyword search ignores words that occur in at least this many documents.
const DOCUMENT_FREQUENCY_MAX: usize = 2_000;

const PUT_DOCUMENT: &str = "
    INSERT INTO documents (id, added_at, body) VALUES ($1, $2, $3)
    ON CONFLICT (id) DO UPDATE SET added_at = excluded.added_at, body = excluded.body";
const PUT_PASSAGE: &str = "INSERT INTO passages (document, number, body) VALUES ($1, $2, $3)";
const PUT_EMBEDDING: &str =
    "INSERT INTO embeddings (document, number, dimension, embedding) VALUES ($1, $2, $3, $4)";
const PUT_WORD: &str = "INSERT INTO document_words (word, document, count) VALUES ($1, $2, $3)";
const DELETE_DOCUMENT_STATEMENTS: [&str; 4] = [
    "DELETE FROM documents WHERE id = $1",
    "DELETE FROM passages WHERE document = $1",
    "DELETE FROM embeddings WHERE document = $1",
    "DELETE FROM document_words WHERE document = $1",
];
const LIST_DOCUMENTS: &str = "SELECT body FROM documents WHERE id > $1 ORDER BY id LIMIT $2";
const SELECT_DOCUMENT: &str = "SELECT body FROM documents WHERE id = $1";
const SELECT_DOCUMENTS_WITH_WORD: &str =
    "SELECT document, count FROM document_words WHERE word = $1 ORDER BY document LIMIT 2000";
const SELECT_PASSAGES: &str = "
    SELECT p.number, p.body, COALESCE(e.embedding, '') FROM passages p
    LEFT JOIN embeddings e ON e.document = p.document AND e.number = p.number
    WHERE p.document = $1 ORDER BY p.number";

/// A document's id and the number of a passage in it.
pub type PassageKey = (String, i64);

/// The metadata of a runbook that the user's team has added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunbookMetadata {
    pub id: DocumentId,
    pub title: String,
    /// The file that the runbook was read from. For a file in a git repository, the path begins
    /// with the repository's address.
    pub source: String,
    pub added_at: Timestamp,
    /// The remedies that the runbook recommends, by cause.
    pub supports: Vec<(Cause, Vec<RemediationKind>)>,
    /// The user who confirmed the remedies in `supports`. Until someone has, diagnoses may cite the
    /// runbook, but do not use its causes and remedies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed_by: Option<String>,
    pub passages: u32,
    /// The model that made the vectors of the passages. Empty for the default model.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub embedding_model: String,
    /// Identifies the content, so that it is not embedded again. `None` if it was added without a
    /// model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embedded: Option<Digest>,
}

/// Returns the remedies of all passages by cause. Causes without a remedy are left out, because
/// there is nothing to confirm.
#[must_use]
pub fn remedies_by_cause(passages: &[TeamPassage]) -> Vec<(Cause, Vec<RemediationKind>)> {
    let of = |cause: Cause| {
        let found = |kind: &RemediationKind| {
            passages
                .iter()
                .any(|p| p.cause == Some(cause) && p.remedies.contains(kind))
        };
        (
            cause,
            RemediationKind::ALL
                .into_iter()
                .filter(found)
                .collect::<Vec<_>>(),
        )
    };
    BTreeSet::from_iter(passages.iter().filter_map(|p| p.cause))
        .into_iter()
        .map(of)
        .filter(|(_, remedies)| !remedies.is_empty())
        .collect()
}

/// Counts the word stems in a text for the keyword index. Indexing only stems halves its size.
fn count_word_stems(text: &str) -> BTreeMap<String, i64> {
    let mut words = BTreeMap::new();
    for word in split_into_terms(text)
        .into_iter()
        .filter_map(|term| term.strip_prefix('~').map(str::to_owned))
    {
        *words.entry(word).or_insert(0) += 1;
    }
    words
}

fn removal_statements(id: &DocumentId) -> impl Iterator<Item = Statement> {
    DELETE_DOCUMENT_STATEMENTS
        .into_iter()
        .map(move |sql| Statement::new(sql, [text_cell(id.as_str())]))
}

pub async fn put(
    store: &impl SqlBackend,
    document: &RunbookMetadata,
    passages: &[TeamPassage],
) -> PortResult<()> {
    let id = || text_cell(document.id.as_str());
    let mut statements: Vec<_> = removal_statements(&document.id).collect();
    statements.push(Statement::new(
        PUT_DOCUMENT,
        [id(), Cell::Number(document.added_at.0), json_cell(document)],
    ));
    let mut all = document.title.clone();
    for (passage, number) in passages.iter().zip(0..) {
        all.extend([" ", &passage.heading, " ", &passage.text]);
        let without = TeamPassage {
            embedding: None,
            ..passage.clone()
        };
        statements.push(Statement::new(
            PUT_PASSAGE,
            [id(), Cell::Number(number), json_cell(&without)],
        ));
        statements.extend(passage.embedding.as_ref().map(|embedding| {
            let dimension = Cell::Number(embedding.dimension() as i64);
            Statement::new(
                PUT_EMBEDDING,
                [id(), Cell::Number(number), dimension, text_cell(embedding)],
            )
        }));
    }
    statements.extend(count_word_stems(&all).into_iter().map(|(word, count)| {
        Statement::new(PUT_WORD, [text_cell(word), id(), Cell::Number(count)])
    }));
    store.run(statements).await?;
    store.vector_index().invalidate(document.id.as_str()).await;
    Ok(())
}

/// Returns the model of the passages' vectors.
pub fn model_of(passages: &[TeamPassage]) -> String {
    let vector = passages
        .iter()
        .find_map(|passage| passage.embedding.as_ref());
    vector.map_or("", QuantisedVector::model).to_owned()
}

/// Returns the text of each passage as it is embedded; none if the document is gone.
pub async fn texts_to_embed(store: &impl SqlBackend, id: &DocumentId) -> PortResult<Vec<String>> {
    let title = get_document(store, id)
        .await?
        .map(|document| document.title)
        .unwrap_or_default();
    let passages = load_passages(store, id.as_str()).await?;
    Ok(passages
        .iter()
        .map(|(_, passage, _)| passage.text_to_index(&title))
        .collect())
}

/// Replaces the vectors of the version that was added at `added_at`. Does nothing if that version
/// has been replaced or removed.
pub async fn replace_embeddings(
    store: &impl SqlBackend,
    id: &DocumentId,
    added_at: Timestamp,
    embeddings: &[QuantisedVector],
) -> PortResult<()> {
    let stored = load_passages(store, id.as_str()).await?;
    let Some(known) = get_document(store, id)
        .await?
        .filter(|known| known.added_at == added_at)
    else {
        return Ok(());
    };
    if stored.len() != embeddings.len() {
        return Err(PortError::refused(
            format!("the document {id}"),
            "it needs one vector per passage",
        ));
    }
    let passages = stored
        .into_iter()
        .zip(embeddings)
        .map(|((_, passage, _), vector)| TeamPassage {
            embedding: Some(vector.clone()),
            ..passage
        });
    let passages: Vec<_> = passages.collect();
    let document = RunbookMetadata {
        // Other processes reload the vectors of a document when this changes.
        added_at: Timestamp(added_at.0 + 1),
        embedding_model: model_of(&passages),
        ..known
    };
    put(store, &document, &passages).await
}

/// Replaces a document's metadata and keeps its passages.
pub async fn update(store: &impl SqlBackend, document: &RunbookMetadata) -> PortResult<()> {
    let cells = vec![
        text_cell(document.id.as_str()),
        Cell::Number(document.added_at.0),
        json_cell(document),
    ];
    store
        .run(vec![Statement::new(PUT_DOCUMENT, cells)])
        .await
        .map(drop)
}

pub async fn delete(store: &impl SqlBackend, id: &DocumentId) -> PortResult<bool> {
    let was_there = get_document(store, id).await?.is_some();
    store.run(removal_statements(id).collect()).await?;
    Ok(was_there)
}

pub async fn list(
    store: &impl SqlBackend,
    after: &DocumentId,
    max: u32,
) -> PortResult<Vec<RunbookMetadata>> {
    let cells = vec![text_cell(after.as_str()), Cell::Number(max.into())];
    let rows = store.rows(Statement::new(LIST_DOCUMENTS, cells)).await?;
    parse_records(&rows)
}

pub async fn get_document(
    store: &impl SqlBackend,
    id: &DocumentId,
) -> PortResult<Option<RunbookMetadata>> {
    let rows = store
        .rows(Statement::new(SELECT_DOCUMENT, [text_cell(id.as_str())]))
        .await?;
    Ok(parse_records(&rows)?.pop())
}

/// Returns candidate passages from a keyword search and a vector search. The caller ranks them.
pub async fn find_passages(
    store: &impl SqlBackend,
    query: &str,
    embedding: Option<&QuantisedVector>,
) -> PortResult<Vec<FoundPassage>> {
    let asked = count_word_stems(query);
    let mut keys: BTreeMap<String, BTreeSet<i64>> = BTreeMap::new();
    if let Some(embedding) = embedding {
        let nearest = match store.nearest(embedding, PASSAGES_PER_SEARCH_MAX).await? {
            Some(nearest) => nearest,
            None => {
                store
                    .vector_index()
                    .find_nearest_passages(store, embedding, PASSAGES_PER_SEARCH_MAX)
                    .await?
            }
        };
        nearest
            .into_iter()
            .for_each(|(document, number)| _ = keys.entry(document).or_default().insert(number));
    }
    let with_words = documents_with_words(store, &asked).await?;
    let mut found = Vec::new();
    for id in keys
        .keys()
        .cloned()
        .chain(with_words.iter().cloned())
        .collect::<BTreeSet<_>>()
    {
        let Some(document) = get_document(store, &DocumentId::from(id.as_str())).await? else {
            continue;
        };
        // Until the vectors of another model are rebuilt, only its words find a document.
        let is_comparable =
            embedding.is_some_and(|asked| asked.model() == document.embedding_model);
        let by_meaning = keys.get(&id).filter(|_| is_comparable);
        let passages = load_passages(store, &id).await?;
        let by_words = if with_words.contains(&id) {
            best_keyword_matches(&passages, &asked)
        } else {
            BTreeSet::new()
        };
        for (number, mut passage, embedding) in passages {
            if !by_words.contains(&number)
                && !by_meaning.is_some_and(|numbers| numbers.contains(&number))
            {
                continue;
            }
            passage.embedding = if embedding.is_empty() || !is_comparable {
                None
            } else {
                Some(parse_vector(&embedding)?.of_model(&document.embedding_model))
            };
            if document.confirmed_by.is_none() {
                (passage.cause, passage.remedies) = (None, Vec::new());
            }
            found.push(FoundPassage {
                document: document.id.clone(),
                title: document.title.clone(),
                passage,
            });
        }
    }
    Ok(found)
}

/// Returns the documents that share the rarest words with a query.
async fn documents_with_words(
    store: &impl SqlBackend,
    asked: &BTreeMap<String, i64>,
) -> PortResult<BTreeSet<String>> {
    let mut scores: BTreeMap<String, f64> = BTreeMap::new();
    for word in asked.keys().take(QUERY_WORDS_MAX) {
        let rows = store
            .rows(Statement::new(
                SELECT_DOCUMENTS_WITH_WORD,
                [text_cell(word.as_str())],
            ))
            .await?;
        if rows.len() >= DOCUMENT_FREQUENCY_MAX {
            continue;
        }
        let rarity = (1.0 + DOCUMENT_FREQUENCY_MAX as f64 / rows.len().max(1) as f64).ln();
        for row in rows {
            let count = row[1].number()? as f64;
            *scores.entry(row[0].text()?.to_owned()).or_default() += rarity * count / (count + 1.0);
        }
    }
    let mut best: Vec<_> = scores.into_iter().collect();
    best.sort_by(|a, b| b.1.total_cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    Ok(best
        .into_iter()
        .take(PASSAGES_PER_SEARCH_MAX)
        .map(|(id, _)| id)
        .collect())
}

/// Returns the number, text and embedding of each passage. Embeddings are not parsed here, because
/// the caller needs only a few of them.
pub async fn load_passages(
    store: &impl SqlBackend,
    id: &str,
) -> PortResult<Vec<(i64, TeamPassage, String)>> {
    let rows = store
        .rows(Statement::new(SELECT_PASSAGES, [text_cell(id)]))
        .await?;
    let passage = |row: Vec<Cell>| {
        Ok((
            row[0].number()?,
            row[1].parse_json()?,
            row[2].text()?.to_owned(),
        ))
    };
    rows.into_iter().map(passage).collect()
}

fn best_keyword_matches(
    passages: &[(i64, TeamPassage, String)],
    asked: &BTreeMap<String, i64>,
) -> BTreeSet<i64> {
    let shared = |passage: &TeamPassage| {
        count_word_stems(&passage.text_to_index(""))
            .keys()
            .filter(|word| asked.contains_key(*word))
            .count()
    };
    let mut best: Vec<_> = passages
        .iter()
        .map(|(number, passage, _)| (shared(passage), *number))
        .collect();
    best.sort_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(&b.1)));
    best.into_iter()
        .take(PASSAGES_PER_DOCUMENT_MAX)
        .map(|(_, number)| number)
        .collect()
}

fn parse_vector(text: &str) -> PortResult<QuantisedVector> {
    text.parse().map_err(damaged_store_error)
}
