//! The `picket` binary.

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use picket::commands::{
    act, audit, backup, cluster, config, db, doctor, incident, kb, lease, member, openapi, phase, pki, policy, replay, shadow,
};
use picket::lab::{self, LabCommand};
use picket::local_mesh::OPERATOR;
use picket::roles::gateway::GatewayOptions;
use picket::startup::{self, GlobalOptions, LOG_LEVEL};
use picket::{roles, up};
use picket_core::ids::AgentKind;
use std::path::PathBuf;
use std::process::ExitCode;

/// Of a busy coordinator's time, the system's allocator takes a seventh; and what it has been given back it keeps. Huge pages would keep more.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Finds faults in Kubernetes clusters, explains them, and repairs them under strict limits.
#[derive(Parser)]
#[command(version, max_term_width = 110)]
struct Cli {
    #[command(flatten)]
    options: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Role: accept telemetry, alerts and security events.
    Gateway(GatewayOptions),
    /// Role: watch one cluster and grade actions there.
    Observer {
        /// Name of the cluster in mesh.clusters.
        #[arg(long)]
        cluster: String,
    },
    /// Role: find and explain incidents, and propose actions.
    Agent {
        /// Kind of the agent.
        #[arg(long, value_parser = ["sre", "finops", "secops"])]
        kind: String,
        /// Read recorded telemetry and only observe.
        #[arg(long)]
        replay: bool,
    },
    /// Role: one node of the coordinator.
    Coordinator {
        /// Id of the node in mesh.coordinators.
        #[arg(long)]
        id: u64,
        /// Join an existing group (see `picket member add`) instead of founding one.
        #[arg(long)]
        join: bool,
        /// Length of a day for the phase gate, in seconds. Only for the demonstration CA.
        #[arg(long, hide = true)]
        compressed_day_s: Option<f64>,
    },
    /// Role: execute permitted actions in one cluster.
    Actuator {
        /// Name of the cluster in mesh.clusters.
        #[arg(long)]
        cluster: String,
    },
    /// Role: serve the web page.
    Dashboard {
        /// User in whose name the buttons act.
        #[arg(long, default_value = OPERATOR)]
        person: String,
    },
    /// Role: run the telemetry bus of a mesh on this machine.
    #[command(hide = true)]
    Bus {
        /// Folder of its streams.
        #[arg(long)]
        data: PathBuf,
        #[arg(long)]
        port: u16,
    },
    /// Show what is wrong in the cluster of your kubectl context, in the terminal and on a page.
    Up(up::UpOptions),
    /// Check a configuration, or print its schema.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Check every part that the configuration names, and say how to repair it.
    Doctor(doctor::DoctorOptions),
    /// Show and change what each agent may do.
    #[command(subcommand)]
    Phase(phase::PhaseCommand),
    /// Show and take leases on namespaces and clusters.
    #[command(subcommand)]
    Lease(lease::LeaseCommand),
    /// Print the coordinator's HTTP API as OpenAPI 3.1.
    Openapi,
    /// List and show incidents.
    #[command(subcommand)]
    Incident(incident::IncidentCommand),
    #[command(flatten)]
    Act(act::ActCommand),
    /// Make certificates and keys.
    #[command(subcommand)]
    Pki(pki::PkiCommand),
    /// Show and change limits, approvals, freezes and rules.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// List, reset and retire clusters.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Save the coordinator's state in a file.
    Backup(backup::BackupOptions),
    /// Restore a coordinator from a backup, or show what a restored one waits for.
    Restore(backup::RestoreOptions),
    /// List, add, replace and remove coordinator nodes.
    Member(member::MemberOptions),
    /// Show, migrate and prune the store of decisions and incidents.
    #[command(subcommand)]
    Db(db::DbCommand),
    /// Show what agents would have done in Observe.
    #[command(subcommand)]
    Shadow(shadow::ShadowCommand),
    /// Verify and export the audit log.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Search, list and add runbooks and post-mortems.
    #[command(subcommand)]
    Kb(kb::KbCommand),
    /// Send recorded telemetry to agents that only observe.
    Replay(replay::ReplayOptions),
    #[command(flatten)]
    Lab(LabCommand),
}

impl Command {
    /// Returns true for commands that print an answer and exit. The others write to pipes of child
    /// processes, such as git, and need an error when one closes.
    const fn only_answers(&self) -> bool {
        match self {
            Self::Config(_)
            | Self::Doctor(_)
            | Self::Phase(_)
            | Self::Lease(_)
            | Self::Openapi
            | Self::Incident(_)
            | Self::Act(_)
            | Self::Pki(_)
            | Self::Policy(_)
            | Self::Cluster(_)
            | Self::Member(_)
            | Self::Audit(_)
            | Self::Db(_)
            | Self::Shadow(_)
            | Self::Kb(_) => true,
            Self::Up(options) => options.once,
            _ => false,
        }
    }
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    if lab::is_help(&arguments) {
        eprintln!("picket: {:#}", lab::start());
        return ExitCode::FAILURE;
    }
    let cli = Cli::parse();
    if cli.command.only_answers() {
        // `picket incident ls | head -1` ends as every other program does.
        sigpipe::reset();
    }
    startup::run(&cli.options, LOG_LEVEL, run(cli.command, &cli.options))
}

async fn run(command: Command, options: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let wiring = || options.wiring();
    match command {
        Command::Gateway(options) => roles::gateway::run(&wiring()?, &options).await?,
        Command::Observer { cluster } => roles::observer::run(&wiring()?, &cluster).await?,
        Command::Agent { kind, replay } => {
            let kind = AgentKind::ALL.into_iter().find(|k| k.as_str() == kind).context("no such agent")?;
            roles::agent::run(&wiring()?, kind, replay).await?;
        }
        Command::Coordinator { id, join, compressed_day_s } => roles::coordinator::run(&wiring()?, id, join, compressed_day_s).await?,
        Command::Actuator { cluster } => roles::actuator::run(&wiring()?, &cluster).await?,
        Command::Dashboard { person } => roles::dashboard::run(&wiring()?, &person).await?,
        Command::Bus { data, port } => roles::bus::run(data, port).await?,
        Command::Up(options) => up::run(&options).await?,
        Command::Config(command) => return config::run(&command),
        Command::Doctor(options) => return doctor::run(&wiring()?, &options).await,
        Command::Phase(command) => phase::run(&wiring()?, &command).await?,
        Command::Lease(command) => lease::run(&wiring()?, &command).await?,
        Command::Openapi => openapi::run()?,
        Command::Incident(command) => incident::run(&wiring()?, &command).await?,
        Command::Act(command) => act::run(&wiring()?, &command).await?,
        Command::Pki(command) => pki::run(&command)?,
        Command::Policy(command) => policy::run(wiring, &command).await?,
        Command::Cluster(command) => cluster::run(&wiring()?, &command).await?,
        Command::Backup(options) => backup::back_up(&wiring()?, &options).await?,
        Command::Restore(options) => backup::restore(&wiring()?, &options).await?,
        Command::Member(options) => member::run(&wiring()?, &options).await?,
        Command::Db(command) => db::run(&wiring()?, &command).await?,
        Command::Shadow(command) => shadow::run(&wiring()?, &command).await?,
        Command::Audit(command) => audit::run(&wiring()?, &command).await?,
        Command::Kb(command) => kb::run(wiring, &command).await?,
        Command::Replay(options) => replay::run(&options).await?,
        Command::Lab(_) => return Err(lab::start()),
    }
    Ok(ExitCode::SUCCESS)
}
