//! `picket gitops preview`.

use anyhow::{Context as _, anyhow};
use picket_core::action::Remediation;
use picket_core::coordination::LedgerEntry;
use picket_core::quantity;
use picket_gitops::LocalChange;
use std::path::PathBuf;

/// Work with the repositories that Argo CD or Flux deploys.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum GitOpsCommand {
    /// Print the edit that a repair would make in a repository, as a unified diff.
    ///
    /// The command needs no cluster and changes nothing. It exits with status 1 and the reason if no
    /// edit makes exactly this change.
    Preview(PreviewOptions),
}

/// Options of `picket gitops preview`.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true))]
pub struct PreviewOptions {
    /// Checkout of the repository.
    #[arg(long, value_name = "DIR")]
    repo: PathBuf,
    /// Deployed folder in it: manifests, a kustomization, a chart, or the objects of Argo CD or Flux
    /// that deploy these.
    #[arg(long)]
    path: PathBuf,
    /// Values file of the chart, relative to PATH or DIR. Later files override earlier ones.
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// Address below which charts and remote bases may be fetched.
    #[arg(long, value_name = "URL")]
    allow: Vec<String>,
    /// The workload. Write NAMESPACE/KIND/NAME if two kinds have the name.
    #[arg(value_name = "NAMESPACE/NAME", value_parser = parse_workload)]
    workload: (String, String),
    /// Set the memory limit of a container.
    #[arg(long, group = "change", value_name = "CONTAINER=SIZE", value_parser = parse_limit)]
    memory_limit: Option<Remediation>,
    /// Set the number of replicas.
    #[arg(long, group = "change", value_name = "N")]
    replicas: Option<u32>,
    /// Take back the workload's last release.
    #[arg(long, group = "change")]
    rollback: bool,
    /// Print JSON: `{"diff", "files", "notes"}`.
    #[arg(long)]
    json: bool,
}

fn parse_workload(text: &str) -> anyhow::Result<(String, String)> {
    let parts = text
        .split_once('/')
        .filter(|(namespace, name)| !namespace.is_empty() && !name.is_empty());
    let (namespace, name) = parts.context("write it as shop/cart")?;
    Ok((namespace.to_owned(), name.to_owned()))
}

fn parse_limit(text: &str) -> anyhow::Result<Remediation> {
    let parts = text
        .split_once('=')
        .and_then(|(container, size)| Some((container, quantity::parse(size)?)));
    let (container, bytes) = parts
        .filter(|(_, bytes)| *bytes >= 1e6)
        .context("write it as app=512Mi")?;
    Ok(Remediation::SetMemoryLimit {
        container: container.to_owned(),
        limit_bytes: bytes as u64,
    })
}

/// Runs the command.
///
/// # Errors
/// Returns why there is no edit.
pub async fn run(GitOpsCommand::Preview(options): GitOpsCommand) -> anyhow::Result<()> {
    let (namespace, name) = options.workload;
    let scale = options
        .replicas
        .map(|replicas| Remediation::Scale { replicas, from: 0 });
    let what = format!("no edit for {namespace}/{name}");
    let change = LocalChange {
        repository: options.repo,
        path: options.path,
        value_files: options.values,
        allowed_sources: options.allow,
        namespace,
        name,
        remediation: options
            .memory_limit
            .or(scale)
            .unwrap_or(Remediation::Rollback { to_revision: 0 }),
    };
    let found = change
        .preview()
        .await
        .map_err(|why| anyhow!("{what}: {why}"))?;
    if options.json {
        return super::print_json(&found);
    }
    found.notes.iter().for_each(|note| eprintln!("{note}"));
    print!("{}", found.diff);
    Ok(())
}

/// Prints what the actuator says about an entry's change.
pub(super) fn print_preview(entry: &LedgerEntry) {
    let texts = entry
        .preview
        .iter()
        .flat_map(|preview| [&preview.note, &preview.diff]);
    for line in texts.flat_map(|text| text.lines()) {
        println!("{}", line.replace(char::is_control, " "));
    }
}
