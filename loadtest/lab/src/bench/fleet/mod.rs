//! `picket bench fleet`: measures one hub with many joined clusters, some of which have faults.

mod faults;
mod link;
mod measure;
mod mesh;
mod report;

use anyhow::{Context as _, anyhow, ensure};
use faults::Disturbance;
use mesh::Fleet;
use picket::process::programs::PICKET;
use report::Run;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Detection needs this long for its baselines, and the roles publish their first findings.
const WARM_UP: Duration = Duration::from_secs(60);

/// Options of the fleet benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct FleetOptions {
    /// Number of clusters, 1 to 200. With a list such as 1,10,100, each size gets a new hub, and
    /// the report compares them.
    #[arg(long, required = true, value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u8).range(1..=200))]
    clusters: Vec<u8>,
    /// Number of `picket agent` processes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=16))]
    replicas: u8,
    /// Disturb each run while its faults are open. Without a value, in all three ways.
    #[arg(long, value_name = "HOW", value_delimiter = ',', num_args = 0..=1, default_missing_values = ["kill", "pause", "flood"])]
    disturb: Vec<Disturbance>,
    /// Duration of the measurement without faults, on which the ratios of CPU and memory rest.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(15..=3_600))]
    quiet_s: u64,
    /// Duration of the measurement with faults. After five minutes, an action may rightly be
    /// repeated.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(60..=300))]
    faults_s: u64,
    /// The program `picket` to measure. Defaults to the one beside this program.
    #[arg(long, value_name = "FILE")]
    picket: Option<PathBuf>,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the measurements and prints the results.
///
/// # Errors
/// Returns an error with the end of its log if a process fails, and an error if a fault got two
/// incidents or an action was written twice.
pub async fn run(options: &FleetOptions) -> anyhow::Result<()> {
    let program = match &options.picket {
        Some(file) => file
            .canonicalize()
            .with_context(|| format!("--picket {}", file.display()))?,
        None => PICKET.find()?,
    };
    let lost = [Disturbance::Kill, Disturbance::Pause];
    let lost = lost.iter().filter(|one| options.disturb.contains(one));
    ensure!(
        usize::from(options.replicas) > lost.count(),
        "--disturb would leave no replica that works; raise --replicas"
    );
    ensure!(
        std::env::var_os("DATABASE_URL").is_none_or(|url| url.is_empty()),
        "the hub would store simulated records in the database at DATABASE_URL; unset it"
    );
    let (mut runs, mut ended) = (Vec::new(), Ok(()));
    for &clusters in &options.clusters {
        // The sizes that were measured are printed even if a later one fails.
        match run_size(options, &program, clusters.into()).await {
            Ok(run) => runs.push(run),
            Err(error) => {
                ended = Err(error);
                break;
            }
        }
    }
    if options.json {
        picket::commands::print_json(&report::to_json(&runs))?;
    } else if !runs.is_empty() {
        print!("{}", report::to_markdown(&runs));
    }
    ended?;
    let incidents: usize = runs.iter().map(|run| run.faults_with_two_incidents).sum();
    let actions: usize = runs.iter().map(|run| run.actions_written_twice).sum();
    ensure!(
        incidents + actions == 0,
        "faults with two incidents: {incidents}; actions written twice: {actions}"
    );
    Ok(())
}

async fn run_size(options: &FleetOptions, program: &Path, clusters: usize) -> anyhow::Result<Run> {
    eprintln!("fleet of {clusters}: starting the hub");
    let mut fleet = Fleet::prepare(program)?;
    let measuring = async {
        let bus = fleet.start(clusters, options.replicas).await?;
        eprintln!("  warming up");
        fleet.idle_for(WARM_UP).await?;
        eprintln!("  measuring without faults");
        let waiting =
            async |fleet: &mut Fleet| fleet.idle_for(Duration::from_secs(options.quiet_s)).await;
        let (quiet, ()) = measure::during(&mut fleet, &bus, waiting).await?;
        eprintln!("  measuring with faults");
        let injecting = async |fleet: &mut Fleet| faults::inject(fleet, &bus, options).await;
        let (faulty, outcome) = measure::during(&mut fleet, &bus, injecting).await?;
        anyhow::Ok(Run::new(options, quiet, faulty, outcome))
    };
    let measured = tokio::select! {
        measured = Box::pin(measuring) => measured,
        () = picket::roles::shutdown_signal() => Err(anyhow!("interrupted")),
    };
    let measured = measured.map_err(|error| fleet.explain(&error));
    let dir = fleet.stop().await;
    let run = measured?;
    if run.is_flawless() {
        std::fs::remove_dir_all(&dir)
            .with_context(|| format!("{}: cannot be removed", dir.display()))?;
    } else {
        eprintln!("  the logs and trace.txt are kept in {}", dir.display());
    }
    Ok(run)
}
