//! `cargo xtask`: sets up, builds, tests and measures Picket.

mod bench;
#[path = "../../tests/cache/packages.rs"]
mod cached_packages;
mod cargo;
mod cluster;
mod dashboard;
mod demo;
mod document;
mod eval;
mod image;
mod model;
mod packages;
mod probe;
mod python;
mod release;
mod suites;
mod test_programs;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

/// Set up, build, test and demonstrate Picket.
#[derive(Parser)]
#[command(name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Install missing dependencies, build, and run the whole mesh on simulated clusters.
    Demo {
        /// Options of `picket demo`, such as `--seconds 180 --json out.json`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        options: Vec<String>,
    },
    /// Install missing dependencies and run the tests.
    Test {
        /// Also run the long tests, and the randomised ones with new seeds. This takes hours.
        #[arg(long)]
        thorough: bool,
        /// Run only the unit tests, which need nothing but Rust.
        #[arg(long, conflicts_with_all = ["thorough", "real_cluster", "scenarios"])]
        unit: bool,
        /// Run only the tests on real pods (tests/real_cluster/README.md). If
        /// PICKET_TEST_KUBECONFIG names the kubeconfig of a disposable cluster, test Picket's
        /// requests to it instead.
        #[arg(long, conflicts_with = "thorough")]
        real_cluster: bool,
        /// Names of the tests to run, and options such as `--number 2`. By default, all run.
        #[arg(
            value_name = "NAME",
            requires = "real_cluster",
            conflicts_with = "thorough",
            allow_hyphen_values = true
        )]
        scenarios: Vec<String>,
    },
    /// Install the programs and packages that the tests need, and mend broken installations.
    SetUp,
    /// Start or stop a sealed Kubernetes node with real pods. Needs root.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Check formatting and lints, and run the unit tests of changed packages.
    Check {
        /// Revision to compare with. Defaults to the merge base with the upstream branch, or else
        /// HEAD.
        #[arg(long, value_name = "REVISION")]
        since: Option<String>,
    },
    /// Build the dashboard page (WebAssembly).
    Dashboard,
    /// Compile the eBPF program of `picket flows`.
    Probe,
    /// Build the container image, without a container daemon.
    Image(image::ImageOptions),
    /// Build a release: the archive, the image, the chart, checksums and a bill of materials.
    Release(release::ReleaseOptions),
    /// Measure speed. Needs a release build, which takes many minutes the first time.
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Evaluate detection and diagnosis on public data sets and simulated clusters. Needs a release
    /// build.
    Eval(eval::EvalOptions),
    /// Download the embedding model.
    Model,
}

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Demo { options } => demo::run(&options),
        Command::Test {
            real_cluster: true,
            scenarios,
            ..
        } => match std::env::var_os("PICKET_TEST_KUBECONFIG") {
            Some(_) if scenarios.is_empty() => suites::real_cluster(),
            _ => cluster::run_scenarios(&scenarios),
        },
        Command::Cluster(command) => cluster::run(&command),
        Command::Test { unit: true, .. } => suites::unit_tests(),
        Command::Test { thorough, .. } => suites::test(thorough),
        Command::SetUp => suites::set_up(false).map(drop),
        Command::Check { since } => suites::check(since.as_deref()),
        Command::Dashboard => {
            dashboard::build().map(|dist| println!("the page is in {}", dist.display()))
        }
        Command::Probe => probe::build(),
        Command::Image(options) => image::run(&options),
        Command::Release(options) => release::run(&options),
        Command::Bench(command) => bench::run(&command),
        Command::Eval(options) => eval::run(&options),
        Command::Model => demo::build()
            .and_then(|picket| model::ensure(&picket))
            .map(|folder| println!("the model is in {}", folder.display())),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
