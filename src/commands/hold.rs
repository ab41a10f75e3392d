//! `picket hold start | ls | lift` and `picket quarantine ls | lift`.

use super::{print_json, submit_with_client, table, user_client};
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::action::RemediationKind;
use picket_core::config::Span;
use picket_core::coordination::{Command, LedgerEntry, Resolution};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use serde_json::json;
use std::time::Duration;

/// More than the ledger keeps.
const ALL_ENTRIES: usize = 10_000;
const RECENT_ENTRIES: usize = 200;
/// How long `picket quarantine lift` waits for one undo.
const UNDO_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Holds on workloads.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum HoldCommand {
    /// Put a workload on hold, so that every action on it needs approval. Undos do not.
    Start {
        /// The workload, as CLUSTER/NAMESPACE/NAME.
        #[arg(value_parser = parse_service)]
        service: ServiceId,
        /// How long the hold lasts, at most 30d.
        #[arg(long = "for", default_value = "1d")]
        duration: Span,
        /// Reason that approvers see.
        #[arg(long)]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the workloads that are on hold.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// End the hold on a workload. Its quarantine stays.
    Lift {
        /// The workload, as CLUSTER/NAMESPACE/NAME.
        #[arg(value_parser = parse_service)]
        service: ServiceId,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Quarantines that are in force.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum QuarantineCommand {
    /// List the steps of quarantines that are in force.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Undo all steps of a workload's quarantine, and end the hold that it started.
    Lift {
        /// The workload, as CLUSTER/NAMESPACE/NAME.
        #[arg(value_parser = parse_service)]
        service: ServiceId,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

fn parse_service(text: &str) -> Result<ServiceId, String> {
    ServiceId::try_from(text.to_owned())
}

/// Runs `picket hold`.
///
/// # Errors
/// Returns an error if the coordinator does not answer or refuses.
pub async fn run_hold(wiring: &Wiring, command: HoldCommand) -> anyhow::Result<()> {
    let client = user_client(wiring)?;
    let (command, done, json) = match command {
        HoldCommand::Ls { json } => {
            let holds = client.status().await?.holds;
            if json {
                return print_json(&json!({ "holds": holds }));
            }
            let rows = holds.into_iter().map(|(service, hold)| {
                let why = picket_core::visible::line(&hold.why);
                [service.to_string(), hold.until.to_rfc3339(), hold.by, why]
            });
            let rows: Vec<_> = rows.collect();
            table::print(
                ["WORKLOAD", "UNTIL", "BY", "WHY"],
                &rows,
                "no workload is on hold",
            );
            return Ok(());
        }
        HoldCommand::Start {
            service,
            duration,
            why,
            json,
        } => {
            let done = format!("{service} is on hold for {duration}");
            let duration_ms = duration.ms();
            (
                Command::Hold {
                    service,
                    duration_ms,
                    why,
                },
                done,
                json,
            )
        }
        HoldCommand::Lift { service, json } => {
            let done = format!("{service} is no longer on hold");
            (Command::LiftHold { service }, done, json)
        }
    };
    let answer = submit_with_client(&client, command).await?;
    if json {
        return print_json(&answer);
    }
    println!("{done}");
    Ok(())
}

/// Runs `picket quarantine`.
///
/// # Errors
/// Returns an error if the coordinator does not answer, or if a step was not undone.
pub async fn run_quarantine(wiring: &Wiring, command: QuarantineCommand) -> anyhow::Result<()> {
    let client = user_client(wiring)?;
    let entries = client.entries(ALL_ENTRIES).await?;
    let undo_of = |step: &LedgerEntry| entries.iter().find(|e| step.child.as_ref() == Some(&e.id));
    let steps = entries
        .iter()
        .filter(|e| e.is_quarantine_in_force(undo_of(e)));
    match command {
        QuarantineCommand::Ls { json: true } => {
            print_json(&json!({ "entries": steps.collect::<Vec<_>>() }))
        }
        QuarantineCommand::Ls { .. } => {
            let rows = steps.map(|step| [step.id.to_string(), step.work.action().sentence()]);
            let rows: Vec<_> = rows.collect();
            table::print(["ENTRY", "STEP"], &rows, "no quarantine is in force");
            Ok(())
        }
        QuarantineCommand::Lift { service, json } => {
            let steps = steps.filter(|step| step.work.action().service == service);
            lift(&client, &service, steps.rev().collect(), json).await
        }
    }
}

/// Restores the pods first, and stops at a step that fails, so that a pod that keeps its label also
/// keeps its policy.
async fn lift(
    client: &CoordinatorClient,
    service: &ServiceId,
    mut steps: Vec<&LedgerEntry>,
    json: bool,
) -> anyhow::Result<()> {
    anyhow::ensure!(
        !steps.is_empty(),
        "{service} has no quarantine in force: `picket quarantine ls` lists them"
    );
    steps.sort_by_key(|step| step.work.action().kind() != RemediationKind::QuarantinePod);
    for step in &steps {
        let undone = undo(client, step).await;
        undone.with_context(|| format!("{} is not undone", step.id))?;
        if !json {
            println!("undone: {}", step.work.action().sentence());
        }
    }
    let holds = client.status().await?.holds;
    if holds.get(service).is_some_and(|hold| hold.agent.is_some()) {
        let service = service.clone();
        submit_with_client(client, Command::LiftHold { service }).await?;
    }
    if json {
        let undone: Vec<_> = steps.iter().map(|step| &step.id).collect();
        return print_json(&json!({ "undone": undone }));
    }
    println!("the quarantine of {service} is lifted");
    Ok(())
}

/// Undoes a step, and waits until the undo has released the namespace for the next one.
async fn undo(client: &CoordinatorClient, step: &LedgerEntry) -> anyhow::Result<()> {
    let (entry, stop_epoch) = (step.id.clone(), client.status().await?.stop.epoch);
    let command = match step.state {
        EntryState::Indeterminate | EntryState::UndoFailed => {
            let resolution = Resolution::Undo { stop_epoch };
            Command::Resolve { entry, resolution }
        }
        _ => Command::Undo { entry, stop_epoch },
    };
    submit_with_client(client, command).await?;
    let until = tokio::time::Instant::now() + UNDO_TIMEOUT;
    loop {
        let undo = newest_undo(client, &step.id).await?;
        let is_late = tokio::time::Instant::now() >= until;
        if let Some(why) = undo.why_not_done() {
            anyhow::bail!(
                "{why}; check the workload, run `picket resolve {} --as settled`, and lift again",
                step.id
            );
        } else if undo.was_applied() && (is_late || undo.state != EntryState::Observing) {
            return Ok(());
        }
        anyhow::ensure!(!is_late, "its undo {} has no result yet", undo.id);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn newest_undo(client: &CoordinatorClient, id: &EntryId) -> anyhow::Result<LedgerEntry> {
    let entries = client.entries(RECENT_ENTRIES).await?;
    let undo = entries.into_iter().rfind(|e| e.parent.as_ref() == Some(id));
    undo.context("its undo has left the ledger: see the audit log")
}
