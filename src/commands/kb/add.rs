//! `picket kb add | sync`.

use super::download;
use super::files::{self, RunbookFile};
use super::source::check_replacement;
use crate::commands::db::{connect_and_query_store, unexpected_response_error};
use crate::setup::search_models::load_embedder;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail, ensure};
use picket_core::action::Digest;
use picket_core::ids::DocumentId;
use picket_core::ports::Embedder;
use picket_core::time::Timestamp;
use picket_diagnosis::team::{QuantisedVector, RunbookParseError, TeamPassage, parse_team_runbook};
use picket_store::{RunbookMetadata, StoreRequest, StoreResponse};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;

/// Maximum size of the request that stores one document. The bus accepts messages up to 1 MiB.
const STORE_REQUEST_BYTES_MAX: usize = 1_000_000;

#[derive(Default, serde::Serialize)]
pub struct ImportSummary {
    added: Vec<DocumentId>,
    /// Added documents that agents can base actions on once a user confirms them.
    to_confirm: Vec<DocumentId>,
    removed: Vec<DocumentId>,
    /// Documents that could not be added. The store keeps their previous versions.
    failed: Vec<DocumentId>,
}

impl ImportSummary {
    /// Prints the summary, and returns an error if a file was not added.
    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            crate::commands::print_json(self)?;
        } else {
            println!(
                "added {} documents; agents search them from now on",
                self.added.len()
            );
            if !self.to_confirm.is_empty() {
                println!(
                    "{} of them can support actions after you confirm them: see `picket kb ls` \
                     and `picket kb confirm`",
                    self.to_confirm.len()
                );
            }
            self.removed.iter().for_each(|id| println!("removed {id}"));
        }
        ensure!(
            self.failed.is_empty(),
            "{} files were not added",
            self.failed.len()
        );
        Ok(())
    }
}

pub async fn add_runbooks(wiring: &Wiring, paths: &[PathBuf]) -> anyhow::Result<ImportSummary> {
    let (mut found, mut downloads) = (Vec::new(), Vec::new());
    for path in paths {
        if let Some(url) = download::parse_http_url(path) {
            let folder = tempfile::tempdir()?;
            found.push(download::download_runbook(url, folder.path()).await?);
            downloads.push(folder);
        } else {
            found.extend(files::find_runbook_files(path)?);
        }
    }
    store_runbooks(wiring, found).await
}

pub async fn sync_repository(wiring: &Wiring, repository: &str) -> anyhow::Result<ImportSummary> {
    let clone = files::clone_repository(repository).await?;
    let mut summary = store_runbooks(wiring, clone.files()?).await?;
    for RunbookMetadata { id, source, .. } in super::fetch_documents(wiring).await? {
        let is_present = summary.added.contains(&id) || summary.failed.contains(&id);
        if clone.has_added(&id, &source) && !is_present {
            connect_and_query_store(wiring, &StoreRequest::RemoveDocument { id: id.clone() })
                .await?;
            summary.removed.push(id);
        }
    }
    Ok(summary)
}

/// Adds the files to the store. A file that cannot be read does not stop the others.
async fn store_runbooks(wiring: &Wiring, found: Vec<RunbookFile>) -> anyhow::Result<ImportSummary> {
    let found = deduplicate(found)?;
    ensure!(!found.is_empty(), "no Markdown files found");
    let stored = super::fetch_documents(wiring).await?.into_iter();
    let stored = BTreeMap::from_iter(stored.map(|document| (document.id.clone(), document)));
    let mut summary = ImportSummary::default();
    let bar = indicatif::ProgressBar::new(found.len() as u64);
    // Unchanged files need no model.
    let model = LazyLock::new(|| {
        load_embedder(&wiring.config.diagnostics.rag)
            .and_then(|model| model.context("no model is installed; run `picket model pull`"))
            .inspect(|model| model.stop_writing())
            .inspect_err(|error| {
                bar.suspend(|| {
                    eprintln!("only keyword search will find these documents: {error:#}")
                });
            })
            .ok()
    });
    let embedder = || model.as_deref().map(|model| model as &dyn Embedder);
    for file in bar.wrap_iter(found.into_iter()) {
        let known = stored.get(&file.id);
        let build = || build_store_request(&file, known, embedder);
        let question = known
            .map_or(Ok(()), |known| check_replacement(&file, &known.source))
            .and_then(|()| tokio::task::block_in_place(build));
        let question = match question {
            Ok(question) => question,
            Err(error) => {
                bar.suspend(|| eprintln!("{}: {error:#}", file.source));
                if error.downcast_ref() != Some(&RunbookParseError::Empty) {
                    summary.failed.push(file.id);
                }
                continue;
            }
        };
        let document = match question {
            Some(question) => match connect_and_query_store(wiring, &question).await? {
                StoreResponse::Document { document } => document,
                _ => return unexpected_response_error(),
            },
            None => stored[&file.id].clone(),
        };
        if document.confirmed_by.is_none() && !document.supports.is_empty() {
            summary.to_confirm.push(document.id);
        }
        summary.added.push(file.id);
    }
    bar.finish_and_clear();
    Ok(summary)
}

/// Drops files that were named twice, and refuses files that would replace each other.
fn deduplicate(mut files: Vec<RunbookFile>) -> anyhow::Result<Vec<RunbookFile>> {
    files.sort_by(|a, b| a.id.cmp(&b.id));
    files.dedup();
    if let Some([a, b]) = files.windows(2).find(|pair| pair[0].id == pair[1].id) {
        bail!(
            "{} and {} would both get the id {}; rename one",
            a.source,
            b.source,
            a.id
        );
    }
    Ok(files)
}

/// Reads a file, and returns the request that stores it, or `None` if `known` is up to date. The
/// agents replace vectors that another model has made.
fn build_store_request<'a>(
    file: &RunbookFile,
    known: Option<&RunbookMetadata>,
    embedder: impl FnOnce() -> Option<&'a dyn Embedder>,
) -> anyhow::Result<Option<StoreRequest>> {
    let text = picket_files::read_text(&file.path).context("could not be read")?;
    let name = files::name_without_extensions(&file.path);
    let text = parse_team_runbook(&picket_built_in_agents::built_in_catalogue(), name, &text)?;
    let mut passages = text.passages;
    let content = serde_json::to_vec(&(&file.source, &text.title, &passages))?;
    let digest = Digest::of(&content);
    if known.is_some_and(|known| known.embedded.as_ref() == Some(&digest)) {
        return Ok(None);
    }
    let embedder = embedder();
    if let Some(embedder) = embedder {
        embed_passages(embedder, &text.title, &mut passages)?;
    }
    let document = RunbookMetadata {
        id: file.id.clone(),
        title: text.title,
        source: file.source.clone(),
        added_at: Timestamp::default(),
        supports: Vec::new(),
        confirmed_by: None,
        passages: 0,
        embedding_model: String::new(),
        embedded: embedder.map(|_| digest),
    };
    let question = StoreRequest::PutDocument { document, passages };
    let bytes = serde_json::to_vec(&question)?.len();
    ensure!(
        bytes <= STORE_REQUEST_BYTES_MAX,
        "with its embeddings, the document exceeds the limit of {STORE_REQUEST_BYTES_MAX} bytes; \
         split it"
    );
    Ok(Some(question))
}

fn embed_passages(
    embedder: &dyn Embedder,
    title: &str,
    passages: &mut [TeamPassage],
) -> anyhow::Result<()> {
    let texts: Vec<_> = passages
        .iter()
        .map(|passage| passage.text_to_index(title))
        .collect();
    let vectors = embedder.embed(&texts)?;
    passages
        .iter_mut()
        .zip(vectors)
        .for_each(|(passage, vector)| {
            passage.embedding = Some(QuantisedVector::quantise(&vector).of_model(embedder.model()))
        });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_diagnosis::embed_hash::HashEmbedder;

    #[test]
    fn embeds_only_what_is_new_or_has_no_vectors() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("queue.md");
        let model = HashEmbedder;
        let add = |text: &str, known: Option<&RunbookMetadata>, has_model: bool| {
            std::fs::write(&path, text).unwrap();
            let file = files::find_runbook_files(&path).unwrap().remove(0);
            let embedder = || has_model.then_some(&model as &dyn Embedder);
            match build_store_request(&file, known, embedder).unwrap()? {
                StoreRequest::PutDocument { document, .. } => Some(document),
                _ => panic!("not a request to store a document"),
            }
        };
        let without_vectors = add("Drain it.", None, false).unwrap();
        let with_vectors = add("Drain it.", Some(&without_vectors), true).unwrap();
        assert_eq!(add("Drain it.", Some(&with_vectors), true), None);
        assert!(add("Fill it.", Some(&with_vectors), true).is_some());
    }
}
