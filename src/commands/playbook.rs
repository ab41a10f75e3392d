//! `picket playbook`: the runs, standing approvals and suspensions of the policy's playbooks.

use super::request::workload;
use super::role::on_one_line;
use super::{print_json, submit_with_client, user_client};
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::config::Span;
use picket_core::coordination::CoordinatorStatus;
use picket_core::ids::ServiceId;
use picket_core::limits::Wording;
use picket_core::playbook::{Playbook, PlaybookRecord, PlaybookStep};
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use serde_json::json;

#[derive(Clone, Debug, clap::Args)]
pub struct PlaybookOptions {
    /// Name of the playbook.
    playbook: String,
    /// The workload, as NAMESPACE/NAME or NAMESPACE/KIND/NAME. Begin with CLUSTER/ if several
    /// clusters have it.
    workload: String,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
pub enum PlaybookCommand {
    /// List the playbooks with their runs, standing approvals and suspensions.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Give a standing approval: let a playbook run unattended on one workload.
    ///
    /// Whoever can send the playbook's alert or telemetry can then cause its action. Repeat the
    /// command to renew the approval.
    Approve {
        #[command(flatten)]
        options: PlaybookOptions,
        /// How long the approval lasts, at most 90d.
        #[arg(long = "for", value_name = "TIME", default_value = "30d")]
        lasts: Span,
    },
    /// End a standing approval, so that a person approves each run again.
    Revoke(PlaybookOptions),
    /// End a suspension. Runs and failures then count from zero.
    Resume(PlaybookOptions),
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator does not answer or refuses, or if an approval waits for a
/// second admin.
pub async fn run(wiring: &Wiring, command: &PlaybookCommand) -> anyhow::Result<()> {
    let client = user_client(wiring)?;
    let status = client.status().await?;
    let find = |options: &PlaybookOptions| {
        let found = status.playbooks.find(&options.playbook);
        found.with_context(|| String::from(Wording::Current.unknown_playbook(&options.playbook)))
    };
    let (options, step) = match command {
        PlaybookCommand::Ls { json: true } => return print_json(&status.playbooks),
        PlaybookCommand::Ls { .. } => return list(&client, &status).await,
        PlaybookCommand::Approve { options, lasts } => {
            let step = PlaybookStep::Approve {
                digest: find(options)?.digest.clone(),
                duration_ms: lasts.ms(),
                stop_epoch: status.stop.epoch,
            };
            (options, step)
        }
        PlaybookCommand::Revoke(options) => (options, PlaybookStep::Revoke),
        PlaybookCommand::Resume(options) => (options, PlaybookStep::Resume),
    };
    let playbook = &find(options)?.playbook;
    let service = find_workload(&client, &status, &options.workload).await?;
    if matches!(step, PlaybookStep::Approve { .. }) {
        eprintln!("{}: {}", playbook.name, on_one_line(&playbook.to_string()));
        eprintln!(
            "note: Picket still asks wherever Autonomous would, such as for a critical alert"
        );
        let policy = client.policy_view().await?;
        if let Some(limit) = playbook.trigger.unattended_limit() {
            eprintln!("warning: {limit}");
        }
        for why in playbook.obstacles(&service, None, &status, &policy) {
            eprintln!("warning: it cannot run unattended now: {why}");
        }
    }
    submit_with_client(&client, step.clone().into_command(&playbook.name, &service)).await?;
    if options.json {
        return print_json(&json!({ "playbook": playbook.name, "service": service, "done": step }));
    }
    println!("done: {}", step.summary(&playbook.name, &service));
    Ok(())
}

/// A deleted workload can still have an approval or a suspension.
async fn find_workload(
    client: &CoordinatorClient,
    status: &CoordinatorStatus,
    name: &str,
) -> anyhow::Result<ServiceId> {
    let mut known = client.workloads().await?;
    known.extend(
        status
            .playbooks
            .records
            .iter()
            .map(|one| one.service.clone()),
    );
    known.sort();
    known.dedup();
    workload::find(name, &known)
}

async fn list(client: &CoordinatorClient, status: &CoordinatorStatus) -> anyhow::Result<()> {
    let all = &status.playbooks;
    if all.listed.is_empty() {
        println!("no playbooks: add one to the policy under `agents.sre.playbooks`");
        return Ok(());
    }
    let known = client.workloads().await?;
    for playbook in all.listed.iter().map(|one| &one.playbook) {
        println!("{}: {}", playbook.name, on_one_line(&playbook.to_string()));
        let matched = playbook.selector.matched(known.iter());
        println!("  matches {}", matched.summary());
        for warning in &matched.warnings {
            println!("  warning: {}", on_one_line(warning));
        }
        for record in all
            .records
            .iter()
            .filter(|one| one.playbook == playbook.name)
        {
            print_record(playbook, record, status.now);
        }
    }
    Ok(())
}

fn print_record(playbook: &Playbook, record: &PlaybookRecord, now: Timestamp) {
    let (used, max) = (record.runs_in_period(playbook, now), playbook.max_runs);
    println!(
        "  {} (runs towards the limit: {used} of {max})",
        record.service
    );
    if let Some(one) = &record.suspension {
        println!(
            "    suspended since {}: {}",
            one.since.to_rfc3339(),
            one.why
        );
    }
    if let Some(one) = &record.approval {
        let state = match one.ended_by {
            Some(what) => format!("was ended by {what} at"),
            None if one.is_in_force(now) => "lasts until".to_owned(),
            None => "expired at".to_owned(),
        };
        let (by, at) = (on_one_line(&one.by), one.until.to_rfc3339());
        println!("    the standing approval by {by} {state} {at}");
    }
    for run in record.runs.iter().rev() {
        let (at, result) = (run.at.to_rfc3339(), run.describe_result());
        let how = if run.is_unattended {
            ", unattended"
        } else {
            ""
        };
        println!("    {at}  {}  {result}{how}", run.entry);
    }
}
