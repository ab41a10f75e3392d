//! The program `picket-lab`. `picket` starts it for the commands that it does not run itself.

use clap::{Parser, Subcommand};
use picket::process::startup::{self, GlobalOptions, LOG_LEVEL};
use picket_lab::simulator::SimulatorOptions;
use picket_lab::{bench, demo, eval, failpoint, sim, simulator};
use std::process::ExitCode;

/// Uses the same allocator as `picket`, so that benchmark results apply to that program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Demonstrates, evaluates, measures and simulates Picket.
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
    /// Run all roles on simulated clusters.
    Demo(demo::DemoOptions),
    /// Measure accuracy.
    #[command(subcommand)]
    Eval(eval::EvalCommand),
    /// Measure speed.
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Test the coordinator and the mesh in a deterministic simulation.
    #[command(subcommand)]
    Sim(sim::SimCommand),
    /// Simulate one cluster of a demo.
    #[command(hide = true)]
    Simulator(SimulatorOptions),
    /// Run the actuator of a simulated cluster with failpoints.
    #[command(hide = true)]
    Actuator {
        /// Name of the cluster in mesh.clusters.
        #[arg(long)]
        cluster: String,
    },
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    // Turn logging off for simulations, because injected faults would look like problems on this
    // machine.
    let log_level = if matches!(cli.command, Command::Sim(_)) {
        "off"
    } else {
        LOG_LEVEL
    };
    startup::run(&cli.options, log_level, run(cli.command, &cli.options))
}

async fn run(command: Command, options: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        Command::Demo(demo) => _ = demo::run(&demo, false).await?,
        Command::Eval(command) => eval::run(&command, options).await?,
        Command::Bench(command) => bench::run(|| options.load_wiring(), &command).await?,
        Command::Sim(command) => return tokio::task::block_in_place(|| sim::run(&command)),
        Command::Simulator(simulated) => {
            simulator::run(&options.load_wiring()?, &simulated, &options.config_file()).await?
        }
        Command::Actuator { cluster } => {
            failpoint::run_actuator(&options.load_wiring()?, &cluster).await?
        }
    }
    Ok(ExitCode::SUCCESS)
}
