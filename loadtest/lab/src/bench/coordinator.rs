//! `picket bench coordinator`: measures how many leases the coordinator grants per second.

use anyhow::{Context as _, anyhow};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use picket::setup::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{ClusterName, Principal};
use picket_core::ports::Coordinator as _;
use picket_core::scope::{FencingToken, Scope};
use picket_loadtest::bench::{
    CycleReport, CycleSettings, LeaseService, fill_with_leases, measure_failover, run_cycles,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// TTL of a lease that is released at once.
const SHORT_LIVED_LEASE_TTL_MS: i64 = 60_000;
/// TTL of a lease that is kept.
const HELD_LEASE_TTL_MS: i64 = 3_600_000;
/// Time to wait for a new leader after the old one was killed.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Options of the coordinator benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct CoordinatorOptions {
    /// `host:port` of the nodes. Defaults to the configured nodes.
    #[arg(long, value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Number of clients. Each makes one call at a time.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=4096))]
    clients: u64,
    /// Number of connections to each node, shared by the clients.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    connections: u64,
    /// Duration of the measurement.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Warm-up time before the measurement, in seconds.
    #[arg(long, default_value_t = 1.0)]
    warm_up_s: f64,
    /// Prefix for the names of the leases that this run acquires. Random by default.
    #[arg(long)]
    run: Option<String>,
    /// Acquire this many one-hour leases and keep them, instead of measuring throughput.
    #[arg(long, value_name = "LEASES", group = "instead")]
    fill: Option<usize>,
    /// Append this many megabytes to the Raft log as the observer of the cluster `bench`, instead
    /// of measuring throughput.
    #[arg(long, value_name = "MB", group = "instead")]
    fill_log_mb: Option<u64>,
    /// Make one linearizable read instead of measuring throughput.
    #[arg(long, group = "instead")]
    ping: bool,
    /// Kill the leader (SIGKILL) and time the next acquire, instead of measuring throughput. Takes
    /// `NODE=PID` for every node.
    #[arg(long, value_delimiter = ',', value_name = "NODE=PID", group = "instead", value_parser = parse_node_and_pid)]
    kill_leader_of: Vec<(u64, i32)>,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

fn parse_node_and_pid(text: &str) -> Result<(u64, i32), String> {
    let (node, pid) = text.split_once('=').ok_or("expected NODE=PID")?;
    let pid = pid
        .parse()
        .ok()
        .filter(|pid| *pid > 1)
        .ok_or("the process id is not a number above 1")?;
    Ok((node.parse().map_err(|_| "the node is not a number")?, pid))
}

/// A client that acquires and releases leases.
struct LeaseClient {
    client: CoordinatorClient,
    ttl_ms: i64,
}

fn scope(name: &str) -> Scope {
    Scope::External("bench".to_owned(), name.to_owned())
}

impl LeaseService for LeaseClient {
    type Handle = FencingToken;

    async fn acquire(&self, name: &str) -> Result<FencingToken, String> {
        let command = Command::AcquireLease {
            scopes: vec![scope(name)],
            ttl_ms: self.ttl_ms,
        };
        match self
            .client
            .submit_once(command)
            .await
            .map_err(|e| e.to_string())?
        {
            Answer::Leased { tokens, .. } => tokens
                .into_values()
                .next()
                .ok_or_else(|| "the lease has no token".to_owned()),
            other => Err(format!("{name}: {other:?}")),
        }
    }

    async fn release(&self, name: &str, token: FencingToken) -> Result<(), String> {
        match self
            .client
            .submit_once(Command::ReleaseLease {
                scope: scope(name),
                token,
            })
            .await
            .map_err(|e| e.to_string())?
        {
            Answer::Done => Ok(()),
            other => Err(format!("{name}: {other:?}")),
        }
    }
}

/// Runs the measurement that the options select.
///
/// # Errors
/// Returns an error if the coordinator cannot be reached.
pub async fn run(wiring: &Wiring, options: &CoordinatorOptions) -> anyhow::Result<()> {
    let connect =
        || wiring.coordinator_client_at(&picket::setup::wiring::current_user(), &options.endpoints);
    let connections = (0..options.connections)
        .map(|_| connect())
        .collect::<anyhow::Result<Vec<_>>>()?;
    let run = options
        .run
        .clone()
        .unwrap_or_else(|| format!("{:08x}", rand::random::<u32>()));
    let ttl_ms = if options.fill.is_some() {
        HELD_LEASE_TTL_MS
    } else {
        SHORT_LIVED_LEASE_TTL_MS
    };
    let client = |number: usize| LeaseClient {
        client: connections[number % connections.len()].clone(),
        ttl_ms,
    };
    let clients: Vec<LeaseClient> = (0..options.clients as usize).map(client).collect();
    // Checks that the coordinator answers, and opens the first connection before the measurement.
    let status = connections[0]
        .status()
        .await
        .context("the coordinator does not answer")?;
    if let Some(count) = options.fill {
        let report = fill_with_leases(clients, &run, count)
            .await
            .map_err(|e| anyhow!(e))?;
        return picket::commands::print_json(&report);
    }
    if options.ping {
        return picket::commands::print_json(&serde_json::json!({ "revision": status.revision }));
    }
    if let Some(megabytes) = options.fill_log_mb {
        let cluster = ClusterName::from("bench");
        let observer = wiring
            .coordinator_client_at(&Principal::Observer(cluster.clone()), &options.endpoints)?;
        let commands = super::long_log::fill_log(&observer, &cluster, megabytes).await?;
        return picket::commands::print_json(&serde_json::json!({ "commands": commands }));
    }
    let warm_up = Duration::from_secs_f64(options.warm_up_s);
    if !options.kill_leader_of.is_empty() {
        let pids: BTreeMap<u64, i32> = options.kill_leader_of.iter().copied().collect();
        let leader = status.leader.context("the coordinator has no leader")?;
        let pid = *pids.get(&leader).with_context(|| {
            format!("--kill-leader-of has no process id for the leader, node {leader}")
        })?;
        let kill = async || {
            kill(Pid::from_raw(pid), Signal::SIGKILL)
                .map_err(|e| format!("process {pid} could not be killed: {e}"))
        };
        let report = measure_failover(&client(0), &run, warm_up, FAILOVER_TIMEOUT, kill)
            .await
            .map_err(|e| anyhow!(e))?;
        return picket::commands::print_json(&report);
    }
    let load = CycleSettings {
        run,
        warm_up,
        length: Duration::from_secs_f64(options.seconds),
    };
    let report = run_cycles(clients, &load).await;
    if options.json {
        return picket::commands::print_json(&report);
    }
    print_report(&report);
    Ok(())
}

fn print_report(report: &CycleReport) {
    let CycleReport {
        clients,
        cycles,
        seconds,
        cycles_per_s,
        errors,
        ..
    } = report;
    println!(
        "{clients} clients: {cycles} cycles in {seconds:.1} s, {cycles_per_s:.0} per second, \
         {errors} errors"
    );
    println!(
        "acquire: p50 {:.2} ms, p99 {:.2} ms",
        report.acquire_p50_ms, report.acquire_p99_ms
    );
    println!(
        "release: p50 {:.2} ms, p99 {:.2} ms",
        report.release_p50_ms, report.release_p99_ms
    );
    if let Some(error) = &report.error {
        println!("one of the errors: {error}");
    }
}
