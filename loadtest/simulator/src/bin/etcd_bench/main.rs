//! Runs the load generator of `picket bench coordinator` against etcd over gRPC. This program is
//! not part of a release.

mod messages;
mod service;

use clap::Parser;
use picket_loadtest::bench::{CycleSettings, measure_failover, run_cycles};
use service::{EtcdLock, EtcdMembers, LeaseMode};
use std::process::{Command, ExitCode};
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Short, so that a call that hangs on the dead leader does not inflate the failover time.
const FAILOVER_CALL_TIMEOUT: Duration = Duration::from_millis(200);

/// Acquires and releases locks on etcd.
#[derive(Parser)]
struct Options {
    /// `host:port` of the members.
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    /// Number of clients. Each makes one call at a time.
    #[arg(long, default_value_t = 1)]
    clients: usize,
    /// Number of connections that the clients share.
    #[arg(long, default_value_t = 1)]
    connections: usize,
    /// Duration of the measurement.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Warm-up time before the measurement, in seconds.
    #[arg(long, default_value_t = 1.0)]
    warm_up_s: f64,
    /// Prefix for the keys of this run.
    #[arg(long, default_value = "bench")]
    run: String,
    /// Grant a new lease for every acquire.
    #[arg(long)]
    fresh_leases: bool,
    /// Kill the leader (SIGKILL) and time the next acquire. Takes the process ids in the order of
    /// the endpoints.
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    kill_leader_of: Vec<u32>,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(&Options::parse()).await {
        Ok(report) => {
            println!("{report}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("etcd_bench: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(options: &Options) -> Result<serde_json::Value, String> {
    let json = |report: serde_json::Result<serde_json::Value>| report.map_err(|e| e.to_string());
    let call_timeout = if options.kill_leader_of.is_empty() {
        CALL_TIMEOUT
    } else {
        FAILOVER_CALL_TIMEOUT
    };
    let connections: Vec<EtcdMembers> = (0..options.connections.max(1))
        .map(|_| EtcdMembers::new(&options.endpoints, call_timeout))
        .collect::<Result<_, _>>()?;
    let mut leader = 0;
    for members in &connections {
        leader = members.find_leader().await?;
    }
    let lease = if options.fresh_leases {
        LeaseMode::Fresh
    } else {
        LeaseMode::Shared(connections[0].grant_shared_lease().await?)
    };
    let client = |number: usize| EtcdLock {
        members: connections[number % connections.len()].clone(),
        lease,
    };
    if !options.kill_leader_of.is_empty() {
        let pid = *options
            .kill_leader_of
            .get(leader)
            .ok_or("--kill-leader-of needs one process id per endpoint")?;
        let kill = async || kill(pid);
        let (before, time_limit) = (
            Duration::from_secs_f64(options.warm_up_s),
            Duration::from_secs(30),
        );
        return json(serde_json::to_value(
            measure_failover(&client(0), &options.run, before, time_limit, kill).await?,
        ));
    }
    let load = CycleSettings {
        run: options.run.clone(),
        warm_up: Duration::from_secs_f64(options.warm_up_s),
        length: Duration::from_secs_f64(options.seconds),
    };
    json(serde_json::to_value(
        run_cycles((0..options.clients).map(client).collect(), &load).await,
    ))
}

fn kill(pid: u32) -> Result<(), String> {
    let status = Command::new("kill")
        .args(["-9", &pid.to_string()])
        .status()
        .map_err(|e| e.to_string())?;
    if status.success() {
        Ok(())
    } else {
        Err(format!("process {pid} could not be killed"))
    }
}
