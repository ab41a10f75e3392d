//! The command line of `picket`. It is part of the library, because the compiler generates an async
//! function's code again in each crate that awaits it.

use crate::commands::lab::{self, LabCommand};
use crate::commands::{
    account, act, advice, agent, ask, audit, backup, cluster, config, db, doctor, finding, gitops,
    hold, incident, kb, lease, login, mcp, member, model, openapi, phase, pki, playbook, policy,
    reference, replay, report, request, role, route, savings, shadow, support_bundle, top,
    uninstall,
};
use crate::commands::{scan, up};
use crate::process::local_mesh::DEFAULT_USER;
use crate::process::output::Output;
use crate::process::startup::{self, GlobalOptions, LOG_LEVEL};
use crate::roles;
use crate::roles::gateway::GatewayOptions;
use clap::{CommandFactory as _, Parser, Subcommand};
use picket_core::ids::AgentKind;
use std::path::PathBuf;
use std::process::ExitCode;

/// Finds faults in Kubernetes clusters, explains them, and repairs them under strict limits.
#[derive(Parser)]
// clap cannot put commands into groups.
#[command(version, max_term_width = 110, help_template = include_str!("commands/help.txt"))]
struct Cli {
    #[command(flatten)]
    options: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the gateway, which receives telemetry, alerts and security events.
    Gateway(GatewayOptions),
    /// Run an observer, which watches one cluster and grades the actions in it.
    Observer {
        /// Name of the cluster in mesh.clusters.
        #[arg(long)]
        cluster: String,
    },
    /// Run the agents, which detect and diagnose incidents and propose actions, or register others.
    Agent {
        #[command(subcommand)]
        command: Option<agent::AgentCommand>,
        /// Run only this agent. By default, all three run and share one detector.
        #[arg(long, value_parser = ["sre", "finops", "secops"])]
        kind: Option<String>,
        /// Read replayed telemetry instead of live telemetry, and only observe.
        #[arg(long)]
        replay: bool,
    },
    /// Run a coordinator node.
    Coordinator(roles::coordinator::CoordinatorOptions),
    /// Run an actuator, which executes permitted actions in one cluster.
    Actuator {
        /// Name of the cluster in mesh.clusters.
        #[arg(long)]
        cluster: String,
    },
    /// Run the web dashboard.
    Dashboard {
        /// User whose certificate the dashboard uses for approvals and other commands.
        #[arg(long, default_value = DEFAULT_USER)]
        person: String,
    },
    /// Run the hub's endpoint, to which joined clusters connect.
    Hub,
    /// Run the sign-in process, which checks who the dashboard's users are.
    SignIn,
    /// Run a notifier, which sends chat messages and pages. Several elect the one that sends.
    Notifier,
    /// Run the recorder, which writes decisions and incidents to the store and answers queries.
    Recorder,
    /// Run the eBPF probe, which reports the TCP connections of this node to a gateway.
    Flows(roles::flows::FlowsOptions),
    /// Run the telemetry bus of a local mesh.
    #[command(hide = true)]
    Bus {
        /// Directory that stores the streams.
        #[arg(long)]
        data: PathBuf,
        /// Port to listen on.
        #[arg(long)]
        port: u16,
        /// File with the password that clients need.
        #[arg(long, default_value = "")]
        password_file: String,
    },
    /// Show the problems in your current kubectl cluster, in the terminal and on a dashboard.
    Up(up::UpOptions),
    /// Check a cluster or manifests for waste, security risks and fragile workloads.
    Scan(scan::ScanOptions),
    /// List what Picket's actions have left in your current kubectl cluster, and revert it.
    ///
    /// The list has quarantines, workloads at zero replicas and annotations. At a terminal, the
    /// command asks whether to revert them. Run `helm uninstall` first.
    Uninstall(uninstall::UninstallOptions),
    /// Work with the repositories that Argo CD or Flux deploys.
    #[command(subcommand)]
    Gitops(gitops::GitOpsCommand),
    /// Validate a configuration file, or print its schema.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Sign in to a dashboard, so that commands work through its address without a certificate.
    Login(login::LoginOptions),
    /// End the session of `picket login`.
    Logout {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Add, list and remove the users who sign in with a password.
    #[command(subcommand)]
    User(account::UserCommand),
    /// Create, list and revoke the tokens with which scripts sign in.
    #[command(subcommand)]
    Token(account::TokenCommand),
    /// Offer Picket's read-only tools to an assistant, as an MCP server on standard input and
    /// output.
    ///
    /// With sign-in, set PICKET_URL, and PICKET_TOKEN to a token from `picket token create
    /// --read-only`.
    Mcp,
    /// Check all configured components and suggest fixes.
    Doctor(doctor::DoctorOptions),
    /// Show agents' autonomy phases, open incidents and open actions, refreshed every two seconds.
    Top(top::TopOptions),
    /// List the waste that the FinOps agent sees, with estimates of what removing it would save.
    ///
    /// With --context or --prometheus, the command needs no mesh. It then reads the history in
    /// Prometheus and advises on the requests of each container.
    Savings(advice::SavingsOptions),
    /// Show what clusters, namespaces, workloads or labels cost, and how much capacity is idle.
    Cost(crate::commands::cost::CostOptions),
    /// Save configuration, checks, open incidents and recent actions for a bug report.
    SupportBundle(support_bundle::SupportBundleOptions),
    /// Show and change the autonomy phase that limits what each agent may do.
    #[command(subcommand)]
    Phase(phase::PhaseCommand),
    /// Show and change the roles of users, and answer requests for a second admin.
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// List, acquire and release leases on namespaces and clusters.
    #[command(subcommand)]
    Lease(lease::LeaseCommand),
    /// Print the coordinator's HTTP API as OpenAPI 3.1.
    Openapi {
        /// Has no effect, because the output is always JSON.
        #[arg(long)]
        json: bool,
    },
    /// List, inspect, acknowledge, mute, tune and judge incidents.
    #[command(subcommand)]
    Incident(incident::IncidentCommand),
    /// Answer a question from measures, logs, changes, incidents and runbooks.
    ///
    /// The dashboard's language model answers, with citations. Without a model, the command
    /// searches.
    Ask(ask::AskOptions),
    /// List, inspect and accept findings: lasting problems, such as waste.
    #[command(subcommand)]
    Finding(finding::FindingCommand),
    #[command(flatten)]
    Act(act::ActCommand),
    #[command(flatten)]
    Request(request::RequestCommand),
    /// Start, list and end holds, during which actions on a workload need approval.
    #[command(subcommand)]
    Hold(hold::HoldCommand),
    /// List and lift quarantines.
    #[command(subcommand)]
    Quarantine(hold::QuarantineCommand),
    /// Create certificates and keys.
    #[command(subcommand)]
    Pki(pki::PkiCommand),
    /// Show and change limits, approvals, freezes and rules.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// List your teams' own repairs, let them run unattended, and resume them.
    #[command(subcommand)]
    Playbook(playbook::PlaybookCommand),
    /// Show which receivers get the pages of a workload, and send them a test.
    ///
    /// Run it where the notifier runs, because it needs the channels file and its secrets.
    Route(route::RouteOptions),
    /// Add, list, cap and remove clusters.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Save the coordinator's state in a file, a folder or an S3 bucket.
    Backup(backup::BackupOptions),
    /// Restore the coordinator from a backup, or show the progress of a restore.
    Restore(backup::RestoreOptions),
    /// List, add, replace and remove coordinator nodes.
    Member(member::MemberOptions),
    /// Show, migrate and prune the store of decisions and incidents.
    #[command(subcommand)]
    Db(db::DbCommand),
    /// Show what agents would have done in the Observe phase, in which they do not act.
    #[command(subcommand)]
    Shadow(shadow::ShadowCommand),
    /// Print the pages, repairs, savings and risks of a period, in Markdown.
    Report(report::ReportOptions),
    /// Verify and export the audit log.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Search, list and add runbooks and post-mortems.
    #[command(subcommand)]
    Kb(kb::KbCommand),
    /// Show what Picket would have reported, from the history of a Prometheus or from files.
    Replay(replay::ReplayOptions),
    /// Download and check the embedding model for runbook search.
    #[command(subcommand)]
    Model(model::ModelCommand),
    /// Print a completion script for a shell.
    ///
    /// For bash, add `source <(picket completion bash)` to ~/.bashrc.
    Completion {
        /// Shell to complete commands in.
        shell: clap_complete::Shell,
    },
    /// Print the reference of all commands in Markdown.
    #[command(hide = true)]
    Reference,
    #[command(flatten)]
    Lab(LabCommand),
}

impl Command {
    const fn role(&self) -> Option<&'static str> {
        Some(match self {
            Self::Gateway(_) => "gateway",
            Self::Hub => "hub",
            Self::SignIn => "sign-in",
            Self::Observer { .. } => "observer",
            Self::Agent { command: None, .. } => "agent",
            Self::Coordinator(_) => "coordinator",
            Self::Actuator { .. } => "actuator",
            Self::Dashboard { .. } => "dashboard",
            Self::Notifier => "notifier",
            Self::Recorder => "recorder",
            _ => return None,
        })
    }

    /// Returns false for commands that need a certificate or the mesh's own files.
    const fn works_with_login(&self) -> bool {
        !matches!(
            self,
            Self::Doctor(_)
                | Self::Route(_)
                | Self::SupportBundle(_)
                | Self::Backup(_)
                | Self::Restore(_)
                | Self::Member(_)
                | Self::Db(_)
                | Self::Audit(_)
                | Self::Kb(_)
        )
    }

    const fn embeds_runbooks(&self) -> bool {
        matches!(
            self,
            Self::Agent { command: None, .. }
                | Self::Kb(kb::KbCommand::Add { .. } | kb::KbCommand::Sync { .. })
        )
    }
}

/// Runs the command that the arguments name.
pub fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    if lab::asks_for_lab_help(&arguments) {
        eprintln!("picket: {:#}", lab::exec_picket_lab());
        return ExitCode::FAILURE;
    }
    let cli = Cli::parse();
    if cli.command.embeds_runbooks() {
        crate::setup::search_models::restart_without_spinning_threads();
    }
    let role = cli.command.role();
    startup::run_with_role(
        role,
        &cli.options,
        LOG_LEVEL,
        run(cli.command, &cli.options),
    )
}

async fn run(command: Command, options: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let (is_role, works_with_login) = (command.role().is_some(), command.works_with_login());
    let wiring = || {
        if is_role {
            options.load_wiring()
        } else {
            options.load_wiring_or_login(works_with_login)
        }
    };
    match command {
        Command::Gateway(options) => roles::gateway::run(&wiring()?, &options).await?,
        Command::Observer { cluster } => roles::observer::run(&wiring()?, &cluster).await?,
        Command::Agent {
            command: Some(command),
            kind,
            replay,
        } => {
            anyhow::ensure!(
                kind.is_none() && !replay,
                "--kind and --replay run the agents; leave them out to register or list agents"
            );
            agent::run(&wiring()?, &command).await?;
        }
        Command::Agent { kind, replay, .. } => {
            let is_selected =
                |agent: &AgentKind| kind.as_ref().is_none_or(|kind| kind == agent.as_str());
            let kinds: Vec<_> = AgentKind::ALL.into_iter().filter(is_selected).collect();
            roles::agent::run(&wiring()?, &kinds, replay).await?;
        }
        Command::Coordinator(options) => roles::coordinator::run(&wiring()?, &options).await?,
        Command::Actuator { cluster } => roles::actuator::run(&wiring()?, &cluster).await?,
        Command::Dashboard { person } => roles::dashboard::run(&wiring()?, &person).await?,
        Command::Hub => roles::hub::run(&wiring()?).await?,
        Command::Notifier => roles::notifier::run(&wiring()?).await?,
        Command::Recorder => roles::recorder::run(&wiring()?).await?,
        Command::Flows(options) => return roles::flows::run(options).await,
        Command::Bus {
            data,
            port,
            password_file,
        } => roles::bus::run(data, port, password_file).await?,
        Command::SignIn => roles::sign_in::run(&wiring()?).await?,
        Command::Up(options) => up::run(&options).await?,
        Command::Scan(options) => return scan::run(&options).await,
        Command::Cost(cost) => crate::commands::cost::run(&cost, options).await?,
        Command::Uninstall(options) => uninstall::run(&options).await?,
        Command::Gitops(command) => gitops::run(command).await?,
        Command::Config(command) => return config::run(&command, options),
        Command::Login(options) => login::login(&options).await?,
        Command::Logout { json } => login::logout(json).await?,
        Command::User(command) => account::run_user(&wiring()?, &command).await?,
        Command::Token(command) => account::run_token(&wiring()?, &command).await?,
        Command::Mcp => mcp::run(&wiring()?).await?,
        Command::Doctor(asked) => {
            return doctor::run(&wiring()?, &options.config_file(), &asked).await;
        }
        Command::Top(options) => top::run(&wiring()?, &options).await?,
        Command::Savings(options) if options.needs_mesh() => {
            savings::run(&wiring()?, options.json).await?
        }
        Command::Savings(options) => advice::run(&options).await?,
        Command::SupportBundle(options) => support_bundle::run(&wiring()?, &options).await?,
        Command::Phase(command) => phase::run(&wiring()?, &command).await?,
        Command::Role(command) => role::run(&wiring()?, &command).await?,
        Command::Route(options) => route::run(&wiring()?, &options).await?,
        Command::Lease(command) => lease::run(&wiring()?, &command).await?,
        Command::Openapi { .. } => openapi::run()?,
        Command::Incident(command) => {
            incident::run(&wiring()?, &command, options.is_verbose()).await?
        }
        Command::Ask(options) => ask::run(&wiring()?, &options).await?,
        Command::Finding(command) => finding::run(&wiring()?, &command).await?,
        Command::Act(command @ act::ActCommand::Stop { .. }) => {
            act::run(&options.load_wiring_to_stop()?, &command).await?
        }
        Command::Act(command) => act::run(&wiring()?, &command).await?,
        Command::Request(command) => request::run(&wiring()?, command).await?,
        Command::Hold(command) => hold::run_hold(&wiring()?, command).await?,
        Command::Quarantine(command) => hold::run_quarantine(&wiring()?, command).await?,
        Command::Pki(command) => pki::run(&command).await?,
        Command::Policy(command) => policy::run(wiring, &command).await?,
        Command::Playbook(command) => playbook::run(&wiring()?, &command).await?,
        Command::Cluster(command) => cluster::run(&wiring()?, &command).await?,
        Command::Backup(options) => backup::back_up(&wiring()?, &options).await?,
        Command::Restore(options) => backup::restore(&wiring()?, &options).await?,
        Command::Member(options) => member::run(&wiring()?, &options).await?,
        Command::Db(command) => db::run(&wiring()?, &command).await?,
        Command::Shadow(command) => shadow::run(&wiring()?, &command).await?,
        Command::Report(options) => report::run(&wiring()?, options).await?,
        Command::Audit(command) => audit::run(&wiring()?, &command).await?,
        Command::Kb(command) => kb::run(wiring, &command).await?,
        Command::Replay(replay) => replay::run(&replay, options).await?,
        Command::Model(command) => model::run(&command).await?,
        Command::Completion { shell } => {
            clap_complete::generate(shell, &mut Cli::command(), "picket", &mut Output)
        }
        Command::Reference => print!("{}", reference::render_markdown(Cli::command())),
        Command::Lab(_) => return Err(lab::exec_picket_lab()),
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_names_everything_once_in_a_screen_and_a_half() {
        let mut cli = Cli::command();
        let help = cli.render_long_help().to_string();
        assert!(help.lines().count() <= 36, "{help}");
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
        let mut listed: Vec<_> = (help.lines())
            .filter_map(|line| line.strip_prefix("  ")?.split("  ").next())
            .flat_map(|names| names.split_terminator(',').map(str::trim))
            .collect();
        let commands = cli.get_subcommands().filter(|one| !one.is_hide_set());
        let mut commands = Vec::from_iter(commands.map(clap::Command::get_name));
        listed.sort_unstable();
        commands.sort_unstable();
        assert_eq!(listed, commands, "correct src/commands/help.txt");
        for option in cli.get_arguments().filter_map(clap::Arg::get_long) {
            assert!(
                help.contains(option),
                "src/commands/help.txt lacks --{option}"
            );
        }
    }
}
