//! `picket bench observer`: measures the memory and CPU time of an observer in a large cluster, and
//! how much it writes to the bus and to the coordinator's log.

pub(super) mod cluster;
mod metered;
mod surroundings;

use super::process::Process;
use anyhow::{Context as _, ensure};
use ed25519_dalek::SigningKey;
use metered::{MeteredPort, NullBus};
use picket::process::local_mesh::bind_free_port;
use picket_adapters::clock::RunClock;
use picket_assembly::ClusterSource;
use picket_core::config::Config;
use picket_core::ids::Principal;
use picket_core::ports::PortError;
use picket_kubernetes::{
    ApiObjects, ClusterAccess, KubernetesReader, WatchingReader, build_client,
};
use picket_state_machine::InMemoryCoordinator;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

/// Interval between two iterations of the observer's main loop, as in production.
const STEP_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for one call to the API server.
const CALL_TIMEOUT_MS: u64 = 10_000;
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(240);
const CLUSTER: &str = "bench";

/// Options of the observer benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct ObserverOptions {
    /// Numbers of Deployments. Each number is measured separately.
    #[arg(long, value_delimiter = ',', default_value = "500,2000,5000")]
    workloads: Vec<usize>,
    /// Number of pods per Deployment.
    #[arg(long, default_value_t = 4)]
    pods: usize,
    /// Percentage of pods that change each minute.
    #[arg(long, default_value_t = 1.0)]
    changing: f64,
    /// Duration of the measurement, which starts after the observer has published the cluster.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
    /// Only serve the cluster's API at this address.
    #[arg(long, hide = true)]
    serve: Option<SocketAddr>,
    /// Only observe the cluster at this address.
    #[arg(long, hide = true)]
    observe: Option<SocketAddr>,
}

/// The results for one cluster size.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ObserverReport {
    /// Number of Deployments.
    pub workloads: usize,
    /// Number of pods.
    pub pods: usize,
    /// Time from the start until the coordinator has the first facts.
    pub first_reading_s: f64,
    /// Time from the start until the objects of all kinds that checks may read are on the bus.
    pub inventory_s: f64,
    /// The size of those objects on the bus.
    pub inventory_mb: f64,
    /// Resident memory at the end. Includes the in-memory bus and coordinator of the measurement.
    pub memory_mb: f64,
    /// CPU usage after the observer has published the cluster, in percent of one core.
    pub cpu_percent: f64,
    /// Data published on the bus.
    pub bus_kb_per_minute: f64,
    /// Data sent to the coordinator, which stores it in its log.
    pub log_kb_per_minute: f64,
}

/// Runs the measurement and prints the results.
///
/// # Errors
/// Returns an error if a process cannot be started, or if the cluster is not read in time.
pub async fn run(options: &ObserverOptions) -> anyhow::Result<()> {
    if let Some(address) = options.serve {
        return cluster::serve(
            address,
            options.workloads[0],
            options.pods,
            options.changing,
        )
        .await;
    }
    if let Some(address) = options.observe {
        println!(
            "{}",
            serde_json::to_string(&measure_observer(address, options).await?)?
        );
        return Ok(());
    }
    let mut reports = Vec::new();
    for workloads in &options.workloads {
        let address = bind_free_port()?.local_addr()?;
        let mut server = spawn_child(options, *workloads, "--serve", address)?;
        let output = server
            .stdout
            .take()
            .context("cannot read the API server's output")?;
        ensure!(
            BufReader::new(output).lines().next_line().await?.is_some(),
            "the API server of {workloads} workloads exited during startup"
        );
        let observer = spawn_child(options, *workloads, "--observe", address)?
            .wait_with_output()
            .await?;
        ensure!(
            observer.status.success(),
            "the observer of {workloads} workloads failed"
        );
        reports.push(serde_json::from_slice::<ObserverReport>(&observer.stdout)?);
    }
    if options.json {
        return picket::commands::print_json(&reports);
    }
    println!(
        "| workloads | pods | first reading, s | inventory, s | inventory, MB | memory, MB | \
         CPU, % of a core | bus, kB/min | log, kB/min |\n|---|---|---|---|---|---|---|---|---|"
    );
    for r in &reports {
        println!(
            "| {} | {} | {:.1} | {:.1} | {:.1} | {:.0} | {:.1} | {:.0} | {:.0} |",
            r.workloads,
            r.pods,
            r.first_reading_s,
            r.inventory_s,
            r.inventory_mb,
            r.memory_mb,
            r.cpu_percent,
            r.bus_kb_per_minute,
            r.log_kb_per_minute
        );
    }
    Ok(())
}

/// Starts the API server or the observer in its own process, so that the resources of one are not
/// counted for the other.
fn spawn_child(
    options: &ObserverOptions,
    workloads: usize,
    part: &str,
    address: SocketAddr,
) -> anyhow::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["bench", "observer", part, &address.to_string()])
        .arg(format!("--workloads={workloads}"))
        .arg(format!("--pods={}", options.pods))
        .arg(format!("--changing={}", options.changing))
        .arg(format!("--seconds={}", options.seconds))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("cannot start a benchmark process")
}

async fn measure_observer(
    address: SocketAddr,
    options: &ObserverOptions,
) -> anyhow::Result<ObserverReport> {
    let own = Process::this("the observer");
    let config = Config::default();
    let clock = RunClock::real();
    let key = SigningKey::from_bytes(&[7; 32]);
    let coordinator = InMemoryCoordinator::new(
        picket::roles::coordinator::state_machine_settings(&config, true),
        key,
        Arc::new(move || clock.now()),
    );
    let coordinator = MeteredPort::new(coordinator.handle_for(Principal::Observer(CLUSTER.into())));
    let agents = NullBus::new(CLUSTER.into());
    let bus = MeteredPort::new(agents.clone());
    let access = ClusterAccess {
        url: format!("http://{address}"),
        token: cluster::TOKEN.into(),
        ca_pem: None,
    };
    let begun = Instant::now();
    let lists = KubernetesReader::new(
        CLUSTER.into(),
        ApiObjects::new(build_client(&access)?, CALL_TIMEOUT_MS),
    );
    let source = ClusterSource::watched(WatchingReader::new(lists));
    let mut observer = picket_assembly::observer(
        &config,
        CLUSTER.into(),
        "observer",
        bus.clone(),
        coordinator.clone(),
        source,
    );
    let mut ticker = tokio::time::interval(STEP_INTERVAL);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut first_reading_s = None;
    let (first_reading_s, inventory_bytes) = loop {
        ensure!(
            begun.elapsed() < FIRST_READ_TIMEOUT,
            "the cluster was not read within {} s",
            FIRST_READ_TIMEOUT.as_secs()
        );
        ticker.tick().await;
        match observer.step(clock.now()).await {
            // On a busy machine the first lists outlast one step. A real observer goes on too.
            Err(PortError::Timeout { .. }) => continue,
            result => result?,
        }
        // The first message registers the observer, the second one posts all facts.
        if coordinator.message_count() >= 2 {
            first_reading_s.get_or_insert(begun.elapsed().as_secs_f64());
        }
        if let Some(both) = first_reading_s.zip(agents.inventory_bytes()) {
            break both;
        }
    };
    let inventory_s = begun.elapsed().as_secs_f64();
    let (from, cpu, on_bus, in_log) = (
        Instant::now(),
        own.usage()?.cpu_s,
        bus.byte_count(),
        coordinator.byte_count(),
    );
    while from.elapsed() < Duration::from_secs(options.seconds) {
        ticker.tick().await;
        observer.step(clock.now()).await?;
    }
    let length_s = from.elapsed().as_secs_f64();
    let per_minute = |bytes: u64| bytes as f64 / 1000.0 * 60.0 / length_s;
    Ok(ObserverReport {
        workloads: options.workloads[0],
        pods: options.workloads[0] * options.pods,
        first_reading_s,
        inventory_s,
        inventory_mb: inventory_bytes as f64 / 1e6,
        memory_mb: own.usage()?.rss_mb,
        cpu_percent: 100.0 * (own.usage()?.cpu_s - cpu) / length_s,
        bus_kb_per_minute: per_minute(bus.byte_count() - on_bus),
        log_kb_per_minute: per_minute(coordinator.byte_count() - in_log),
    })
}
