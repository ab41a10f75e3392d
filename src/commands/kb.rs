//! `picket kb search | ls | add | confirm | rm | sync`.

mod add;
mod download;
mod files;
mod source;

use super::db::connect_and_query_store;
use super::table;
use crate::roles::store::client::BusStore;
use crate::setup::search_models::load_retriever;
use crate::setup::team_library::StoreRunbookLibrary;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_coordinator::tls::TlsIdentity;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::ids::DocumentId;
use picket_store::{
    RunbookConfirmation, RunbookMetadata, StoreClient as _, StoreRequest, read_all_pages,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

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
        /// Markdown files, directories that contain them, or HTTP URLs of Markdown files.
        #[arg(required = true, value_name = "PATH|URL")]
        paths: Vec<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Confirm the causes and actions that documents of your team support. A diagnosis can cite an
    /// unconfirmed document, but cannot base an action on it.
    Confirm {
        /// Document ids, as listed by `picket kb ls`.
        #[arg(required = true, value_name = "DOCUMENT")]
        ids: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Remove your team's documents.
    Rm {
        /// Document ids, as listed by `picket kb ls`. An id that ends in `/` matches all ids with
        /// that prefix.
        #[arg(required = true, value_name = "DOCUMENT")]
        ids: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Add the runbooks of a git repository, and remove those that are no longer in it.
    Sync {
        /// URL or path of the repository, as for `git clone`.
        repository: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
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
            search_documents(wiring().ok(), &text.join(" "), *top, *json).await
        }
        KbCommand::Ls { json } => list_documents(wiring().ok(), *json).await,
        KbCommand::Add { paths, json } => add::add_runbooks(&wiring()?, paths).await?.print(*json),
        KbCommand::Confirm { ids, json } => confirm_documents(&wiring()?, ids, *json).await,
        KbCommand::Rm { ids, json } => remove_documents(&wiring()?, ids, *json).await,
        KbCommand::Sync { repository, json } => add::sync_repository(&wiring()?, repository)
            .await?
            .print(*json),
    }
}

async fn search_documents(
    wiring: Option<Wiring>,
    text: &str,
    top: usize,
    json: bool,
) -> anyhow::Result<()> {
    let rag = wiring
        .as_ref()
        .map(|wiring| wiring.config.diagnostics.rag.clone());
    let mut retriever = tokio::task::block_in_place(|| load_retriever(&rag.unwrap_or_default()))?;
    if let Some(wiring) = wiring {
        match wiring.connect_bus().await {
            Ok(bus) => {
                retriever = retriever
                    .with_team_library(Arc::new(StoreRunbookLibrary::new(bus, SEARCH_TIMEOUT)))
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

async fn list_documents(wiring: Option<Wiring>, json: bool) -> anyhow::Result<()> {
    let shipped = picket_built_in_agents::built_in_documents();
    let team = match &wiring {
        Some(wiring) => fetch_documents(wiring).await.unwrap_or_else(|error| {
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
            describe_supported_causes(&supports),
            "built in".to_owned(),
            d.title.clone(),
        ]
    });
    let own = team.iter().map(|d| {
        [
            d.id.to_string(),
            describe_supported_causes(&d.supports),
            confirmation_label(d),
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

fn confirmation_label(document: &RunbookMetadata) -> String {
    match &document.confirmed_by {
        _ if document.supports.is_empty() => "only cited".to_owned(),
        Some(person) => format!("confirmed by {person}"),
        None => "not confirmed".to_owned(),
    }
}

/// Formats the causes that a runbook covers, each with the actions that it recommends:
/// `memory_leak (rollout_restart, set_memory_limit)`.
fn describe_supported_causes(supports: &[(Cause, Vec<RemediationKind>)]) -> String {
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

/// Fetches all documents that users have added to the store.
async fn fetch_documents(wiring: &Wiring) -> anyhow::Result<Vec<RunbookMetadata>> {
    let bus = wiring.connect_bus().await?;
    let store = BusStore(&bus);
    read_all_pages(|after| store.documents(after.unwrap_or_default())).await
}

async fn confirm_documents(wiring: &Wiring, ids: &[String], json: bool) -> anyhow::Result<()> {
    // Any bus client can send requests to the store, so the store accepts only confirmations that a
    // user has signed.
    let identity = TlsIdentity::read(wiring.pki_dir(), &super::current_user())?;
    let known = fetch_documents(wiring).await?;
    let mut confirmed = Vec::new();
    for id in ids {
        let document = known.iter().find(|document| document.id.as_str() == id);
        let confirmation = RunbookConfirmation::for_document(
            document.with_context(|| format!("your team has no document {id}"))?,
        );
        let signature = identity.sign(&confirmation.bytes_to_sign())?;
        let document = BusStore(&wiring.connect_bus().await?)
            .confirm_document(confirmation, signature)
            .await?;
        if !json {
            println!(
                "{id} supports {}: {}",
                describe_supported_causes(&document.supports),
                confirmation_label(&document)
            );
        }
        confirmed.push(document);
    }
    if json {
        super::print_json(&serde_json::json!({ "confirmed": confirmed }))?;
    }
    Ok(())
}

/// Removes documents from the store. Removes none if one of the ids is unknown.
async fn remove_documents(wiring: &Wiring, ids: &[String], json: bool) -> anyhow::Result<()> {
    let matches = |document: &DocumentId, id: &str| {
        document.as_str() == id || (id.ends_with('/') && document.as_str().starts_with(id))
    };
    let known = fetch_documents(wiring)
        .await?
        .into_iter()
        .map(|document| document.id);
    let meant: Vec<_> = known
        .filter(|document| ids.iter().any(|id| matches(document, id)))
        .collect();
    if let Some(id) = ids
        .iter()
        .find(|id| !meant.iter().any(|document| matches(document, id)))
    {
        bail!("your team has no document {id}");
    }
    for id in &meant {
        connect_and_query_store(wiring, &StoreRequest::RemoveDocument { id: id.clone() }).await?;
        if !json {
            println!("removed {id}");
        }
    }
    if json {
        super::print_json(&serde_json::json!({ "removed": meant }))?;
    }
    Ok(())
}
