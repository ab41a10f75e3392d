//! `picket lease ls | show | watch`, and the subcommands of `hold`.

mod hold;
mod watch;

use crate::commands::table;
use crate::setup::wiring::Wiring;
use hold::HoldCommand;
use picket_core::coordination::LeaseView;
use picket_core::ports::Coordinator as _;

/// Inspect and manage leases.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum LeaseCommand {
    /// List all active leases.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the leases of a namespace in all clusters.
    Show {
        /// Name of the namespace.
        namespace: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List active leases, then print changes. Polls twice a second, so it can miss shorter leases.
    Watch {
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Commands with which scripts and other tools acquire, renew and release leases.
    #[command(flatten)]
    Hold(HoldCommand),
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator does not answer.
pub async fn run(wiring: &Wiring, command: &LeaseCommand) -> anyhow::Result<()> {
    let coordinator = super::user_client(wiring)?;
    let (json, ending) = match command {
        LeaseCommand::Hold(command) => return hold::run(wiring, command).await,
        LeaseCommand::Watch { json } => return watch::run(&coordinator, *json).await,
        LeaseCommand::Ls { json } => (json, String::new()),
        LeaseCommand::Show { namespace, json } => (json, format!("/{namespace}")),
    };
    let status = coordinator.status().await?;
    let leases: Vec<LeaseView> = status
        .leases
        .into_iter()
        .filter(|l| l.scope.to_string().ends_with(&ending))
        .collect();
    if *json {
        return super::print_json(&leases);
    }
    let rows: Vec<_> = leases
        .iter()
        .map(|l| {
            let left_s = l.expires_at.since_ms(status.now) as f64 / 1000.0;
            [
                l.scope.to_string(),
                l.holder.clone(),
                l.token.to_string(),
                format!("{left_s:.0} s"),
                l.waiting.join(", "),
            ]
        })
        .collect();
    table::print(
        ["SCOPE", "HOLDER", "TOKEN", "LEFT", "WAITING"],
        &rows,
        "no scope is held",
    );
    Ok(())
}
