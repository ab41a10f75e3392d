//! `picket uninstall`: lists and reverts what Picket's actions have left in a cluster.

use super::table;
use crate::commands::scan::parse_namespace;
use anyhow::{Context as _, bail, ensure};
use picket_core::outcome::ObjectRef;
use picket_inventory::pluralise;
use picket_kubernetes::{ApiObjects, Kubeconfig, Leftover};
use std::path::PathBuf;

#[derive(Clone, Debug, clap::Args)]
pub struct UninstallOptions {
    /// Name of the kubeconfig context to use. Defaults to the current context.
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Path to the kubeconfig file. Defaults to $KUBECONFIG or ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Comma-separated namespaces to search. Defaults to all.
    #[arg(long, value_name = "NS", value_delimiter = ',', num_args = 1.., value_parser = parse_namespace)]
    namespace: Vec<String>,
    /// Revert everything on the list without asking.
    #[arg(long, conflicts_with = "dry_run")]
    revert: bool,
    /// Only print the list, and do not ask.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON, and do not ask.
    #[arg(long)]
    json: bool,
}

#[derive(serde::Serialize)]
struct Row {
    #[serde(flatten)]
    object: ObjectRef,
    #[serde(flatten)]
    leftover: Leftover,
    reverted: bool,
    error: Option<String>,
}

impl Row {
    fn cells(&self) -> [String; 3] {
        let ObjectRef {
            kind,
            namespace,
            name,
        } = &self.object;
        let object = format!("{namespace}/{kind}/{name}");
        let (left, change) = match self.leftover {
            Leftover::QuarantinedPod => (
                "quarantined pod",
                "restore its labels, so that it may serve traffic again".to_owned(),
            ),
            Leftover::Quarantine => (
                "quarantine",
                "delete it, which ends the isolation".to_owned(),
            ),
            Leftover::LiftedQuarantine => ("lifted quarantine", "delete it".to_owned()),
            Leftover::QuarantineInGit => (
                "quarantine in git",
                "none; delete its file in git".to_owned(),
            ),
            Leftover::ScaledToZero { replicas } => {
                ("zero replicas", format!("scale to {replicas}"))
            }
            Leftover::Annotations => ("annotations", "remove them".to_owned()),
        };
        [
            object.trim_start_matches('/').to_owned(),
            left.to_owned(),
            change,
        ]
    }
}

/// Prints the list, and reverts it if the user says so.
///
/// # Errors
/// Returns an error if a part of the cluster cannot be read, or an object cannot be reverted.
pub async fn run(options: &UninstallOptions) -> anyhow::Result<()> {
    let access = Kubeconfig {
        file: options.kubeconfig.clone(),
        context: options.context.clone(),
    };
    let cluster = format!("the cluster of context {}", access.context_name()?);
    let server = ApiObjects::new(access.client().await?, crate::commands::up::CALL_TIMEOUT_MS);
    let searched = server.find_leftovers(&options.namespace).await;
    let leftovers = searched.with_context(|| cluster.clone())?;
    let mut rows = Vec::from_iter(leftovers.found.into_iter().map(|(object, leftover)| Row {
        object,
        leftover,
        reverted: false,
        error: None,
    }));
    let unknown: Vec<_> = leftovers.unread.iter().map(ToString::to_string).collect();
    if !options.json {
        let cells: Vec<_> = rows.iter().map(Row::cells).collect();
        let empty = format!("found nothing that Picket has left in {cluster}");
        table::print(["OBJECT", "LEFT", "CHANGE"], &cells, &empty);
    }
    if !rows.is_empty() && should_revert(options, &cluster)? {
        // An actuator needs the annotations to find out whether a write took effect.
        if let Some(pod) = server.find_actuator_pod().await? {
            bail!(
                "nothing was changed, because the actuator {pod} still runs in {cluster}; run \
                 `helm uninstall` and wait until that pod is gone"
            );
        }
        for row in &mut rows {
            let result = server.revert_leftover(&row.object, row.leftover).await;
            row.reverted = result.is_ok();
            row.error = result.err().map(|error| error.to_string());
        }
    }
    report(&rows, &unknown, options.json)
}

fn should_revert(options: &UninstallOptions, cluster: &str) -> anyhow::Result<bool> {
    if options.revert || options.dry_run || options.json {
        return Ok(options.revert);
    }
    Ok(super::confirm(&format!(
        "Make these changes in {cluster}?"
    ))?)
}

fn report(rows: &[Row], unknown: &[String], json: bool) -> anyhow::Result<()> {
    let errors: Vec<&String> = rows.iter().filter_map(|row| row.error.as_ref()).collect();
    if json {
        super::print_json(&serde_json::json!({"leftovers": rows, "unknown": unknown}))?;
    } else {
        for problem in errors.iter().copied().chain(unknown) {
            eprintln!("{problem}");
        }
        match rows.iter().filter(|row| row.reverted).count() {
            0 if rows.is_empty() || !errors.is_empty() => {}
            0 => println!("nothing was changed; --revert makes these changes"),
            count => println!("reverted {}", pluralise(count, "object")),
        }
    }
    ensure!(
        errors.is_empty(),
        "{} could not be reverted; if an admission policy of Picket refuses, delete it and run the \
         command again",
        pluralise(errors.len(), "object")
    );
    ensure!(
        unknown.is_empty(),
        "more may be left, because these credentials may not read {}; use those of an \
         administrator, or name your namespaces with --namespace",
        pluralise(unknown.len(), "list")
    );
    Ok(())
}
