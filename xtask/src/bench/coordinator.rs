//! Compares the coordinator with etcd: same client, same machine, same run.

use super::build::{self, BuiltPrograms};
use super::etcd::{self, EtcdCluster};
use super::group::create_empty_folder;
use super::machine;
use super::measure::median;
use super::picket::CoordinatorCluster;
use super::report::{BenchmarkReport, TABLE_NAME, ThroughputRow};
use crate::{document, packages};
use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Number of clients for measuring acquires while many leases are held.
const HELD_LEASES_CLIENT_COUNT: &str = "16";
/// Maximum number of connections that the benchmark's clients share. On two cores, more connections
/// make neither the coordinator nor etcd faster.
const CONNECTIONS_MAX: usize = 4;

/// A service to compare the coordinator with.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
enum Baseline {
    /// Debian's etcd, three processes with its defaults.
    Etcd,
}

/// The benchmarks that `--only` can select.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Throughput of acquire and release with many clients.
    Cycles,
    /// Time from kill -9 of the leader until the next acquire.
    Failover,
    /// Memory and acquire latency while many leases are held.
    Leases,
    /// Restart time of a node with a long log.
    Restart,
}

/// Options of the coordinator benchmark.
#[derive(Args)]
pub struct CoordinatorOptions {
    /// Also measure this service for comparison.
    #[arg(long)]
    vs: Option<Baseline>,
    /// Cargo profile. Use `test` for quick trials, and state the profile with any result.
    #[arg(long, default_value = "dist", env = "PICKET_BENCH_PROFILE")]
    profile: String,
    /// Numbers of clients.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    clients: Vec<usize>,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Number of runs for each client count, alternating between Picket and etcd. The median is
    /// reported.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Number of times to kill the leader.
    #[arg(long, default_value_t = 10)]
    kills: usize,
    /// Number of leases to hold.
    #[arg(long, default_value_t = 100_000)]
    leases: usize,
    /// Size of the log for the restart measurement, in megabytes.
    #[arg(long, default_value_t = 1024)]
    log_mb: u64,
    /// Run only these benchmarks.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Replace the table in this file with the results.
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

impl CoordinatorOptions {
    fn is_part_selected(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }
}

/// Builds the programs, measures and prints the table.
///
/// # Errors
/// Returns an error that names what could not be built, started or measured.
pub fn run(options: &CoordinatorOptions) -> anyhow::Result<()> {
    ensure!(
        !options.clients.is_empty() && options.rounds > 0,
        "--clients must not be empty, and --rounds must be at least 1"
    );
    let with_etcd = options.vs == Some(Baseline::Etcd);
    if with_etcd {
        packages::ensure(&[packages::ETCD])?;
    }
    let programs = build::build_programs(&options.profile)?;
    let folder = create_empty_folder(&programs.target.join("bench-coordinator"))?;
    let mut report = BenchmarkReport {
        machine: machine::describe_machine(&folder)?,
        profile: programs.profile.clone(),
        command: std::env::args().skip(1).collect::<Vec<_>>().join(" "),
        etcd: with_etcd.then(etcd::version).transpose()?,
        ..BenchmarkReport::default()
    };
    if options.is_part_selected(Part::Cycles) {
        report.cycles = measure_acquire_release_throughput(&programs, &folder, options, with_etcd)?;
    }
    if options.is_part_selected(Part::Failover) {
        measure_failovers(&programs, &folder, options, with_etcd, &mut report)?;
    }
    if options.is_part_selected(Part::Leases) {
        measure_held_leases(&programs, &folder, options, &mut report)?;
    }
    if options.is_part_selected(Part::Restart) {
        measure_restart(&programs, &folder, options, &mut report)?;
    }
    println!("\n{}", report.to_markdown());
    if let Some(file) = &options.write {
        document::replace(file, TABLE_NAME, &report.to_markdown())?;
    }
    std::fs::remove_dir_all(&folder)
        .with_context(|| format!("{}: cannot be removed", folder.display()))
}

/// Measures the throughput of acquire-and-release cycles. Each run gets a newly started cluster
/// with no data, and nothing else runs meanwhile.
fn measure_acquire_release_throughput(
    programs: &BuiltPrograms,
    folder: &Path,
    options: &CoordinatorOptions,
    with_etcd: bool,
) -> anyhow::Result<Vec<ThroughputRow>> {
    let mut rows = Vec::new();
    for clients in &options.clients {
        let (mut picket, mut standing, mut fresh) = (Vec::new(), Vec::new(), Vec::new());
        for round in 1..=options.rounds {
            let load = LoadGeneratorArguments::new(*clients, options.seconds);
            picket.push(print_result(
                &format!("picket, {clients} clients, round {round}"),
                CoordinatorCluster::start(programs, &folder.join("picket"))?
                    .run_load_generator(&load.with_extra_options(&[]))?,
            ));
            if with_etcd {
                let etcd = EtcdCluster::start(programs, &folder.join("etcd"))?;
                standing.push(print_result(
                    "etcd, standing lease",
                    etcd.run_load_generator(&load.with_extra_options(&["--run", "standing"]))?,
                ));
                fresh.push(print_result(
                    "etcd, fresh leases",
                    etcd.run_load_generator(&load.with_extra_options(&[
                        "--run",
                        "fresh",
                        "--fresh-leases",
                    ]))?,
                ));
            }
        }
        rows.push(ThroughputRow {
            clients: *clients,
            picket,
            standing,
            fresh,
        });
    }
    Ok(rows)
}

/// Command-line options for one run of a load generator. The generators for Picket and for etcd
/// take the same options.
struct LoadGeneratorArguments {
    clients: String,
    connections: String,
    seconds: String,
}

impl LoadGeneratorArguments {
    fn new(clients: usize, seconds: f64) -> Self {
        let connections = clients.div_ceil(64).clamp(1, CONNECTIONS_MAX);
        Self {
            clients: clients.to_string(),
            connections: connections.to_string(),
            seconds: seconds.to_string(),
        }
    }

    fn with_extra_options<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        let mut options = vec![
            "--clients",
            &self.clients,
            "--connections",
            &self.connections,
            "--seconds",
            &self.seconds,
        ];
        options.extend(more);
        options
    }
}

/// Prints each result at once, because a run takes minutes.
fn print_result(what: &str, report: Value) -> Value {
    println!(
        "{what}: {:.0} cycles/s, acquire p50 {:.2} ms, p99 {:.2} ms, {} errors{}",
        report["cycles_per_s"].as_f64().unwrap_or(f64::NAN),
        report["acquire_p50_ms"].as_f64().unwrap_or(f64::NAN),
        report["acquire_p99_ms"].as_f64().unwrap_or(f64::NAN),
        report["errors"],
        report["error"]
            .as_str()
            .map(|e| format!(" ({e})"))
            .unwrap_or_default(),
    );
    report
}

fn measure_failovers(
    programs: &BuiltPrograms,
    folder: &Path,
    options: &CoordinatorOptions,
    etcd: bool,
    report: &mut BenchmarkReport,
) -> anyhow::Result<()> {
    let mut picket = CoordinatorCluster::start(programs, &folder.join("picket"))?;
    for number in 1..=options.kills {
        let ms = picket.measure_failover_ms()?;
        println!("picket, failover {number}: {ms:.0} ms");
        report.failover_ms.push(ms);
    }
    drop(picket);
    if etcd {
        let mut etcd = EtcdCluster::start(programs, &folder.join("etcd"))?;
        for number in 1..=options.kills {
            let ms = etcd.measure_failover_ms()?;
            println!("etcd, failover {number}: {ms:.0} ms");
            report.etcd_failover_ms.push(ms);
        }
    }
    Ok(())
}

fn measure_held_leases(
    programs: &BuiltPrograms,
    folder: &Path,
    options: &CoordinatorOptions,
    report: &mut BenchmarkReport,
) -> anyhow::Result<()> {
    let picket = CoordinatorCluster::start(programs, &folder.join("picket"))?;
    let seconds = options.seconds.to_string();
    let load = ["--clients", HELD_LEASES_CLIENT_COUNT, "--seconds", &seconds];
    let p99 = |picket: &CoordinatorCluster, what: &str| -> anyhow::Result<f64> {
        let rounds = (0..options.rounds).map(|_| {
            let measured = print_result(what, picket.run_load_generator(&load)?);
            measured["acquire_p99_ms"]
                .as_f64()
                .context("no acquire_p99_ms")
        });
        Ok(median(rounds.collect::<anyhow::Result<_>>()?))
    };
    report.p99_empty_ms = Some(p99(&picket, "picket, empty")?);
    picket.run_load_generator(&["--clients", "256", "--fill", &options.leases.to_string()])?;
    report.leases = Some(options.leases);
    report.p99_full_ms = Some(p99(&picket, "picket, full")?);
    let resident = picket
        .group
        .pids()
        .into_iter()
        .map(machine::resident_mb)
        .collect::<anyhow::Result<Vec<_>>>()?;
    println!(
        "picket, {} leases live: {resident:.0?} MB resident",
        options.leases
    );
    report.resident_mb = resident;
    Ok(())
}

fn measure_restart(
    programs: &BuiltPrograms,
    folder: &Path,
    options: &CoordinatorOptions,
    report: &mut BenchmarkReport,
) -> anyhow::Result<()> {
    let mut picket = CoordinatorCluster::start(programs, &folder.join("picket"))?;
    picket.run_load_generator(&["--fill-log-mb", &options.log_mb.to_string()])?;
    let (log_mb, seconds) = picket.measure_node_restart()?;
    println!(
        "picket, restart with a log of {log_mb} MB: {seconds:.1} s until it answers a \
         linearizable read"
    );
    report.restart = Some((log_mb, seconds));
    Ok(())
}
