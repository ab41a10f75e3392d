//! `picket sim`: tests the coordinator or the whole mesh in a deterministic simulation with random
//! faults, one run per seed.

use indicatif::{ProgressBar, ProgressStyle};
use picket::process::output::Output;
use picket_coordinator_simulation::{CampaignSummary, Options, SeedOutcome};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Run deterministic simulations.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum SimCommand {
    /// Test the coordinator's real state machine, log, API and Raft on a simulated network and
    /// disk.
    Coordinator(SimOptions),
    /// Test the whole mesh on a simulated cluster, with outside changes, fabricated diagnoses,
    /// late, duplicate or lost telemetry, and crashes of any role at any point.
    Mesh(SimOptions),
}

/// Options of a simulation.
#[derive(Clone, Debug, clap::Args)]
pub struct SimOptions {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
    /// Write a trace of the first seed to this file.
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
}

type OnSeedDone<'a> = &'a (dyn Fn(&SeedOutcome) + Sync);

/// The system under test.
struct SimulationTarget {
    name: &'static str,
    run_seed: fn(u64, bool) -> SeedOutcome,
    run_seeds: fn(&[u64], OnSeedDone<'_>) -> CampaignSummary,
}

const COORDINATOR_TARGET: SimulationTarget = SimulationTarget {
    name: "coordinator",
    run_seed: |seed, keep_trace| {
        picket_coordinator_simulation::run_seed(seed, &Options::for_seed(seed), keep_trace)
    },
    run_seeds: |seeds, on_done| {
        picket_coordinator_simulation::run_seeds(seeds, Options::for_seed, on_done)
    },
};

const MESH_TARGET: SimulationTarget = SimulationTarget {
    name: "mesh",
    run_seed: picket_mesh_simulation::run_seed,
    run_seeds: |seeds, on_done| picket_mesh_simulation::run_seeds(seeds, on_done),
};

/// Runs the simulation. The exit status is a failure if any seed found a problem.
///
/// # Errors
/// Returns an error if the trace cannot be written.
pub fn run(command: &SimCommand) -> anyhow::Result<ExitCode> {
    let (subject, options) = match command {
        SimCommand::Coordinator(options) => (COORDINATOR_TARGET, options),
        SimCommand::Mesh(options) => (MESH_TARGET, options),
    };
    if let Some(path) = &options.trace {
        std::fs::write(path, (subject.run_seed)(options.from, true).trace)?;
    }
    let seeds: Vec<u64> = (options.from..options.from.saturating_add(options.seeds)).collect();
    let bar = if options.json {
        ProgressBar::hidden()
    } else {
        ProgressBar::new(options.seeds)
    };
    let style = ProgressStyle::with_template(
        "{elapsed_precise} {wide_bar:.dim} {pos} of {len} seeds, {eta} left",
    );
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    // One seed of the mesh simulation takes seconds, so redraw the progress bar on a timer.
    bar.enable_steady_tick(Duration::from_millis(500));
    let summary = (subject.run_seeds)(&seeds, &|outcome| {
        bar.suspend(|| print_findings(subject.name, outcome));
        bar.inc(1);
    });
    bar.finish_and_clear();
    if options.json {
        println!("{}", serde_json::to_string_pretty(&summary)?);
    } else {
        print_summary(&summary)?;
    }
    Ok(if summary.failed_seeds.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Prints the violations that a seed found, and the command that reproduces them.
fn print_findings(subject: &str, outcome: &SeedOutcome) {
    for finding in &outcome.findings {
        eprintln!("seed {}: {finding}", outcome.seed);
    }
    if !outcome.findings.is_empty() {
        eprintln!(
            "to reproduce: picket sim {subject} --seeds 1 --from {} --trace FILE",
            outcome.seed
        );
    }
}

fn print_summary(summary: &CampaignSummary) -> std::io::Result<()> {
    let mut out = Output;
    let CampaignSummary {
        seeds,
        steps,
        entries,
        calls,
        answered,
        happened,
        ..
    } = summary;
    writeln!(
        out,
        "{seeds} seeds, {steps} steps, {entries} log entries, {answered} of {calls} calls answered"
    )?;
    writeln!(
        out,
        "injected faults and other events: {}",
        serde_json::to_string(happened)?
    )?;
    for (invariant, count) in summary.violations.iter().filter(|(_, count)| **count > 0) {
        writeln!(
            out,
            "{} violated in {count} seeds: {}",
            invariant.as_str(),
            invariant.statement()
        )?;
    }
    for (what, count) in &summary.other {
        writeln!(out, "{what} violated in {count} seeds")?;
    }
    if summary.failed_seeds.is_empty() {
        writeln!(out, "no violations found")
    } else {
        writeln!(out, "failed seeds: {:?}", summary.failed_seeds)
    }
}
