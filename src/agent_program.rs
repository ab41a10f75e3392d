//! The command line of an agent that is a program of its own (docs/guides/writing-an-agent.md).

use crate::commands::scan;
use crate::process::startup::{self, GlobalOptions, LOG_LEVEL};
use crate::roles;
use clap::{Parser, Subcommand};
use picket_agent_runtime::AgentProfile;
use std::process::ExitCode;

/// An agent for Picket.
#[derive(Parser)]
#[command(max_term_width = 110)]
struct Cli {
    #[command(flatten)]
    options: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print the manifest for `picket agent register`.
    Manifest,
    /// Run the agent's checks once, on a cluster or on manifests.
    #[command(mut_arg("agent", |agent| agent.hide(true)))]
    Scan(Box<scan::ScanOptions>),
    /// Run the agent in a mesh. It needs the certificate of `agent:NAME`.
    Run,
}

/// Reads the command line, and runs the agent.
pub fn main(profile: AgentProfile) -> ExitCode {
    let Cli { options, command } = Cli::parse();
    let role = matches!(command, Command::Run).then_some("agent");
    startup::run_with_role(role, &options, LOG_LEVEL, async {
        match command {
            Command::Manifest => println!("{:#}", serde_json::to_value(profile.manifest())?),
            Command::Scan(options) => return scan::run_agents(vec![profile], &options).await,
            Command::Run => roles::agent::run_own(&options.load_wiring()?, profile).await?,
        }
        Ok(ExitCode::SUCCESS)
    })
}
