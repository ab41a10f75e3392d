//! `picket kb search | ls | add | confirm | rm | sync`.

mod files;

use super::db::{ask, unexpected};
use super::table;
use crate::roles::agent::{embedder, load_retriever};
use crate::team_library::StoredLibrary;
use crate::wiring::Wiring;
use anyhow::{Context as _, bail};
use files::RunbookFile;
use picket_coordinator::tls::Identity;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::ids::DocumentId;
use picket_core::ports::Embedder;
use picket_core::time::Timestamp;
use picket_diagnosis::team::{ShortVector, TeamPassage, Unreadable, read};
use picket_store::{Answer, Confirmation, Question, TeamDocument};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Maximum size of a document in a question to the store. The bus accepts 1 MiB.
const QUESTION_BYTES_MAX: usize = 1_000_000;

/// Timeout for `picket kb search`.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// Runbooks and post-mortems.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum KbCommand {
    /// Search runbooks and post-mortems for the most relevant passages.
    Search {
        /// Text to search for.
        #[arg(required = true)]
        text: Vec<String>,
        /// Maximum number of passages to show.
        #[arg(long, default_value_t = 5)]
        top: usize,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List all documents and the causes and actions that they support.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Add or update your team's runbooks.
    Add {
        /// Markdown files, or directories that contain them.
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<PathBuf>,
    },
    /// Confirm the causes and actions that documents of your team support. Unconfirmed documents
    /// are only cited.
    Confirm {
        /// Document ids, as listed by `picket kb ls`.
        #[arg(required = true, value_name = "DOCUMENT")]
        ids: Vec<String>,
    },
    /// Remove your team's documents.
    Rm {
        /// Document ids, as listed by `picket kb ls`. An id that ends in `/` matches all ids with
        /// that prefix.
        #[arg(required = true, value_name = "DOCUMENT")]
        ids: Vec<String>,
    },
    /// Add the runbooks of a git repository, and remove those that are no longer in it.
    Sync {
        /// URL or path of the repository, as for `git clone`.
        repository: String,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the store does not answer, or if a document cannot be read.
pub async fn run(
    wiring: impl Fn() -> anyhow::Result<Wiring>,
    command: &KbCommand,
) -> anyhow::Result<()> {
    match command {
        KbCommand::Search { text, top, json } => {
            search(wiring().ok(), &text.join(" "), *top, *json).await
        }
        KbCommand::Ls { json } => list(wiring().ok(), *json).await,
        KbCommand::Add { paths } => {
            let mut found = Vec::new();
            for path in paths {
                found.extend(files::find(path)?);
            }
            add(&wiring()?, found).await?.result()
        }
        KbCommand::Confirm { ids } => confirm(&wiring()?, ids).await,
        KbCommand::Rm { ids } => remove(&wiring()?, ids).await,
        KbCommand::Sync { repository } => sync(&wiring()?, repository).await,
    }
}

async fn search(wiring: Option<Wiring>, text: &str, top: usize, json: bool) -> anyhow::Result<()> {
    let mut retriever = tokio::task::block_in_place(load_retriever)?;
    if let Some(wiring) = wiring {
        match wiring.bus().await {
            Ok(bus) => {
                retriever = retriever.with_team(Arc::new(StoredLibrary::new(bus, SEARCH_TIMEOUT)))
            }
            Err(error) => eprintln!("only the built-in runbooks are searched: {error:#}"),
        }
    }
    let passages = retriever.search(text, top)?;
    if json {
        return super::print_json(&passages);
    }
    let rows: Vec<_> = passages
        .iter()
        .map(|p| {
            [
                format!("{:.2}", p.score),
                p.document.to_string(),
                p.heading.clone(),
                p.title.clone(),
            ]
        })
        .collect();
    table::print(
        ["SCORE", "DOCUMENT", "HEADING", "TITLE"],
        &rows,
        "nothing found",
    );
    Ok(())
}

async fn list(wiring: Option<Wiring>, json: bool) -> anyhow::Result<()> {
    let shipped = picket_diagnosis::shipped();
    let team = match &wiring {
        Some(wiring) => documents(wiring).await.unwrap_or_else(|error| {
            eprintln!("only the built-in runbooks are listed: {error:#}");
            Vec::new()
        }),
        None => Vec::new(),
    };
    if json {
        let shipped = shipped.iter().map(serde_json::to_value);
        let all: Result<Vec<_>, _> = shipped
            .chain(team.iter().map(serde_json::to_value))
            .collect();
        return super::print_json(&all?);
    }
    let built_in = shipped.iter().map(|d| {
        let supports: Vec<_> = d
            .cause
            .map(|cause| (cause, d.remedies.clone()))
            .into_iter()
            .collect();
        [
            d.id.to_string(),
            supported(&supports),
            "built in".to_owned(),
            d.title.clone(),
        ]
    });
    let own = team.iter().map(|d| {
        [
            d.id.to_string(),
            supported(&d.supports),
            state(d),
            d.title.clone(),
        ]
    });
    table::print(
        ["DOCUMENT", "SUPPORTS", "STATE", "TITLE"],
        &built_in.chain(own).collect::<Vec<_>>(),
        "no documents",
    );
    Ok(())
}

fn state(document: &TeamDocument) -> String {
    match &document.confirmed_by {
        _ if document.supports.is_empty() => "only cited".to_owned(),
        Some(person) => format!("confirmed by {person}"),
        None => "not confirmed".to_owned(),
    }
}

/// Describes what a document supports: `memory_leak (rollout_restart, set_memory_limit)`.
fn supported(supports: &[(Cause, Vec<RemediationKind>)]) -> String {
    let one = |(cause, remedies): &(Cause, Vec<RemediationKind>)| {
        let remedies: Vec<_> = remedies.iter().map(|kind| kind.as_str()).collect();
        if remedies.is_empty() {
            cause.to_string()
        } else {
            format!("{cause} ({})", remedies.join(", "))
        }
    };
    if supports.is_empty() {
        "-".to_owned()
    } else {
        supports.iter().map(one).collect::<Vec<_>>().join(", ")
    }
}

/// Returns all documents of the team.
async fn documents(wiring: &Wiring) -> anyhow::Result<Vec<TeamDocument>> {
    let (mut all, mut after) = (Vec::new(), DocumentId::default());
    loop {
        let Answer::Documents { documents, next } =
            ask(wiring, &Question::Documents { after }).await?
        else {
            return unexpected();
        };
        all.extend(documents);
        match next {
            Some(next) => after = next,
            None => return Ok(all),
        }
    }
}

/// The result of adding files.
struct AddSummary {
    /// The documents that should be in the store now. Those whose new version cannot be read stay
    /// as they were.
    ids: Vec<DocumentId>,
    unreadable: usize,
}

impl AddSummary {
    fn result(&self) -> anyhow::Result<()> {
        if self.unreadable > 0 {
            bail!("{} files were not added", self.unreadable);
        }
        Ok(())
    }
}

/// Adds documents. A file that cannot be read does not stop the others.
async fn add(wiring: &Wiring, found: Vec<RunbookFile>) -> anyhow::Result<AddSummary> {
    if found.is_empty() {
        bail!("no Markdown files found");
    }
    let embedder = match tokio::task::block_in_place(embedder) {
        Ok(embedder) => {
            embedder.seal();
            Some(embedder)
        }
        Err(error) => {
            eprintln!("only keyword search will find these documents: {error:#}");
            None
        }
    };
    let (mut ids, mut added, mut to_confirm, mut unreadable) = (Vec::new(), 0, 0, 0);
    // Embedding takes a tenth of a second per passage.
    let bar = indicatif::ProgressBar::new(found.len() as u64);
    for RunbookFile { id, path, source } in found {
        bar.inc(1);
        let text = match picket_files::read_text(&path)
            .context("could not be read")
            .and_then(|text| Ok(read(files::name(&path), &text)?))
        {
            Ok(text) => text,
            Err(error) => {
                bar.suspend(|| eprintln!("{source}: {error:#}"));
                if error.downcast_ref() != Some(&Unreadable::Empty) {
                    unreadable += 1;
                    ids.push(id);
                }
                continue;
            }
        };
        let mut passages = text.passages;
        if let Some(embedder) = &embedder {
            tokio::task::block_in_place(|| embed(embedder.as_ref(), &text.title, &mut passages))?;
        }
        ids.push(id.clone());
        let document = TeamDocument {
            id,
            title: text.title,
            source: source.clone(),
            added_at: Timestamp::default(),
            supports: Vec::new(),
            confirmed_by: None,
            passages: 0,
        };
        let question = Question::PutDocument { document, passages };
        if serde_json::to_vec(&question)?.len() > QUESTION_BYTES_MAX {
            bar.suspend(|| eprintln!("{source}: the document is too long; split it"));
            unreadable += 1;
            continue;
        }
        let Answer::Document { document } = ask(wiring, &question).await? else {
            return unexpected();
        };
        to_confirm += usize::from(document.confirmed_by.is_none() && !document.supports.is_empty());
        added += 1;
    }
    bar.finish_and_clear();
    println!("added {added} documents; agents search them from now on");
    if to_confirm > 0 {
        println!(
            "{to_confirm} of them can support actions after you confirm them: see `picket kb ls` \
             and `picket kb confirm`"
        );
    }
    Ok(AddSummary { ids, unreadable })
}

fn embed(embedder: &dyn Embedder, title: &str, passages: &mut [TeamPassage]) -> anyhow::Result<()> {
    let texts: Vec<_> = passages
        .iter()
        .map(|passage| passage.indexed(title))
        .collect();
    let vectors = embedder.embed(&texts)?;
    passages
        .iter_mut()
        .zip(vectors)
        .for_each(|(passage, vector)| passage.embedding = Some(ShortVector::of(&vector)));
    Ok(())
}

async fn confirm(wiring: &Wiring, ids: &[String]) -> anyhow::Result<()> {
    // Every client of the bus can send requests to the store, so it accepts only confirmations that
    // a person has signed.
    let identity = Identity::read(wiring.pki(), &super::person())?;
    let known = documents(wiring).await?;
    for id in ids {
        let document = known.iter().find(|document| document.id.as_str() == id);
        let confirmation =
            Confirmation::of(document.with_context(|| format!("your team has no document {id}"))?);
        let signature = identity.sign(&confirmation.statement())?;
        let Answer::Document { document } = ask(
            wiring,
            &Question::ConfirmDocument {
                confirmation,
                signature,
            },
        )
        .await?
        else {
            return unexpected();
        };
        println!(
            "{id} supports {}: {}",
            supported(&document.supports),
            state(&document)
        );
    }
    Ok(())
}

async fn remove(wiring: &Wiring, ids: &[String]) -> anyhow::Result<()> {
    let known = documents(wiring).await?;
    for id in ids {
        let is_meant = |document: &&TeamDocument| {
            document.id.as_str() == id
                || (id.ends_with('/') && document.id.as_str().starts_with(id))
        };
        let meant: Vec<_> = known
            .iter()
            .filter(is_meant)
            .map(|document| document.id.clone())
            .collect();
        if meant.is_empty() {
            bail!("your team has no document {id}");
        }
        for id in meant {
            ask(wiring, &Question::RemoveDocument { id: id.clone() }).await?;
            println!("removed {id}");
        }
    }
    Ok(())
}

async fn sync(wiring: &Wiring, repository: &str) -> anyhow::Result<()> {
    let clone = files::clone(repository).await?;
    let added = add(wiring, clone.files()?).await?;
    for document in documents(wiring).await? {
        if document.source.starts_with(&clone.sources()) && !added.ids.contains(&document.id) {
            ask(
                wiring,
                &Question::RemoveDocument {
                    id: document.id.clone(),
                },
            )
            .await?;
            println!("removed {}", document.id);
        }
    }
    added.result()
}
