//! `cargo xtask cluster` and the scenarios of `cargo xtask test --real-cluster`. The scripts in
//! `tests/real_cluster` do the work; this file installs their Debian packages and builds Picket.

use crate::cargo::workspace;
use crate::{dashboard, demo, image, model, packages};
use anyhow::{Context as _, Result, ensure};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

/// Names a `picket` program that the scenarios use instead of building one.
const BINARY_VARIABLE: &str = "PICKET_BINARY";
/// Names the file of an image with the tag below, which the tests use instead of building one.
const IMAGE_VARIABLE: &str = "PICKET_IMAGE";
const IMAGE_TAG: &str = "picket:local";
/// The scripts look for this program beside `picket`.
const APPLICATION: &str = "picket-test-application";

#[derive(clap::Subcommand)]
pub enum ClusterCommand {
    /// Install what is missing, and start the cluster in the background.
    Up(ClusterOptions),
    /// Stop the cluster and delete its data.
    Down(ClusterOptions),
    /// Record faults for `picket eval recordings`.
    Record {
        /// The names of the faults or whole clusters, and the options of `record.py`.
        #[arg(required = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Measure detection and its cost in a cluster with many generated workloads.
    Large {
        /// The options of `large.py`, such as `--workloads 2000 --source prometheus`.
        #[arg(required = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
}

#[derive(clap::Args)]
pub struct ClusterOptions {
    /// Number of the cluster. Clusters with different numbers can run at the same time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=99))]
    number: u8,
}

pub fn run(command: &ClusterCommand) -> Result<()> {
    let node = |verb: &str, options: &ClusterOptions| {
        let mut node = script("node.py");
        node.args([verb, "--number", &options.number.to_string()]);
        node
    };
    match command {
        ClusterCommand::Up(options) => {
            prepare(node("check", options))?;
            hand_over(node("up", options))
        }
        ClusterCommand::Down(options) => hand_over(node("down", options)),
        ClusterCommand::Record { arguments } => {
            prepare(node("check", &ClusterOptions { number: 1 }))?;
            packages::ensure(
                &[packages::PROGRAMS_IN_PODS, packages::SHELF, &[packages::XZ]].concat(),
            )?;
            let (mut record, built) = (script("record.py"), demo::build_programs(&[APPLICATION])?);
            record.args(arguments).env(BINARY_VARIABLE, built);
            hand_over(record)
        }
        ClusterCommand::Large { arguments } => {
            packages::ensure(&[packages::PYTHON, packages::NATS, packages::PROMETHEUS])?;
            let binary = program_under_test(&["picket"])?;
            let mut large = script("large.py");
            large.args(arguments).env(BINARY_VARIABLE, binary);
            hand_over(large)
        }
    }
}

/// Runs the scenarios. `arguments` are their names and the options of `run.py`.
pub fn run_scenarios(arguments: &[String]) -> Result<()> {
    let mut check = script("run.py");
    check.args(arguments).arg("--check");
    prepare(check)?;
    packages::ensure(&[packages::NATS, packages::PROMETHEUS, packages::ALERTMANAGER])?;
    packages::ensure(packages::PROGRAMS_IN_PODS)?;
    if arguments.iter().any(|name| name == "shelf") {
        packages::ensure(packages::SHELF)?;
    }
    let binary = program_under_test(&["picket", APPLICATION])?;
    let mut run = script("run.py");
    let needs = |flag: &str| {
        let asked = script("run.py").args(arguments).arg(flag).status();
        anyhow::Ok(asked.context("cannot run python3")?.success())
    };
    if needs("--needs-browser")? {
        anyhow::ensure!(packages::has_node(), "please install Node.js 26 with npm");
        packages::ensure(&[packages::CHROMIUM])?;
        crate::cached_packages::BROWSER.install()?;
        // It has the MCP client.
        crate::cached_packages::PYTHON_SDK.install()?;
    }
    if needs("--needs-image")? && std::env::var_os(IMAGE_VARIABLE).is_none() {
        run.env(IMAGE_VARIABLE, image::write(&binary, IMAGE_TAG)?);
    }
    run.args(arguments).env(BINARY_VARIABLE, binary);
    hand_over(run)
}

/// Returns the `picket` that the user has named, or else builds `programs`.
fn program_under_test(programs: &[&str]) -> Result<PathBuf> {
    let binary = match std::env::var_os(BINARY_VARIABLE) {
        Some(given) => PathBuf::from(given),
        None => dashboard::build().and_then(|_| demo::build_programs(programs))?,
    };
    if let Err(error) = model::ensure(&binary) {
        eprintln!("{error:#}; the agents search runbooks by keywords only");
    }
    Ok(binary)
}

fn script(name: &str) -> Command {
    let mut python = Command::new("python3");
    python.arg(workspace().join("tests/real_cluster").join(name));
    python
}

/// Installs the node's packages, but only on a machine that passes `check`.
fn prepare(mut check: Command) -> Result<()> {
    packages::ensure(&[packages::PYTHON])?;
    let status = check.status().context("cannot run python3")?;
    ensure!(status.success(), "the cluster was not started");
    packages::ensure(packages::KUBERNETES_NODE)
}

/// Replaces this process with the script, which then gets every signal and can clean up.
fn hand_over(mut script: Command) -> Result<()> {
    Err(script.exec()).context("cannot run python3")
}
