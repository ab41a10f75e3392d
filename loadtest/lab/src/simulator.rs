//! `picket-lab simulator`: runs one simulated cluster for the demo and for tests. It sends
//! telemetry and serves the Kubernetes API.

use crate::demo::DemoLayout;
use anyhow::Context as _;
use picket::roles::shutdown_signal;
use picket::setup::wiring::{Wiring, read_secret};
use picket_core::ids::ClusterName;
use picket_loadtest::faults::FaultKind;
use picket_loadtest::kubernetes_api::ApiTokens;
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::process::SimConfig;
use picket_loadtest::scenario::{Scenario, plan_faults};
use picket_loadtest::showcase::visitor_fault;
use std::path::Path;

/// Event time before the first fault, in which baselines are learned.
pub const WARMUP_S: f64 = 75.0;
/// The surges of the evaluation stay just below a service's capacity. In a fast service they make
/// few requests late, so a demo would have no repair to show. Its surges exceed the capacity.
const SURGE_STRENGTH: f64 = 1.3;

/// Options of the simulator.
#[derive(Clone, Debug, clap::Args)]
pub struct SimulatorOptions {
    /// Name of the configured cluster to simulate.
    #[arg(long)]
    pub cluster: String,
    /// All clusters of the run. The faults are distributed among them.
    #[arg(long, value_delimiter = ',')]
    pub clusters: Vec<String>,
    /// Seed for the cluster and its faults.
    #[arg(long)]
    pub seed: u64,
    /// Scenario to run.
    #[arg(long)]
    pub scenario: Scenario,
    /// Address of the control API for ground truth and pages. It is never given to Picket.
    #[arg(long)]
    pub control: String,
    /// Length of the scenario, in seconds of event time.
    #[arg(long)]
    pub duration_s: u64,
    /// Add a service with a fault whose repair is left to the visitor.
    #[arg(long)]
    pub visitor_fault: bool,
}

/// Runs the simulator until it receives a shutdown signal.
///
/// # Errors
/// Returns an error if it cannot start.
pub async fn run(
    wiring: &Wiring,
    options: &SimulatorOptions,
    config_file: &Path,
) -> anyhow::Result<()> {
    let cluster = wiring.cluster_config(&options.cluster)?;
    let dir = config_file
        .parent()
        .context("the configuration file has no parent folder")?;
    let scenario = options.scenario;
    let names: Vec<ClusterName> = options.clusters.iter().map(|c| c.as_str().into()).collect();
    let duration_s = options.duration_s as f64;
    let mut plans = plan_faults(scenario, options.seed, &names, duration_s, WARMUP_S);
    for plan in &mut plans {
        if matches!(plan.kind, FaultKind::LoadSurge | FaultKind::ScaleHurts) {
            plan.strength *= SURGE_STRENGTH;
        }
    }
    if options.visitor_fault {
        plans.push(visitor_fault(options.cluster.as_str().into(), WARMUP_S));
    }
    let is_first_cluster = options.clusters.first() == Some(&options.cluster);
    let config = SimConfig {
        cluster: options.cluster.clone(),
        seed: options.seed,
        clock: wiring.clock_fn(),
        start: wiring.clock.now(),
        gateway_http: format!("http://{}", wiring.config.mesh.otlp_http_listen),
        token: read_secret(&picket::roles::gateway::webhook_token_file(cluster))?,
        api_listen: cluster.api_url.trim_start_matches("http://").parse()?,
        api_tokens: ApiTokens {
            read: read_secret(&cluster.read_token_file)?,
            write: read_secret(&cluster.write_token_file)?,
        },
        control_listen: options.control.parse()?,
        truth_path: DemoLayout::ground_truth_file_in(dir, &options.cluster),
        plans,
        parameters: SimParameters {
            attack_path: is_first_cluster && scenario == Scenario::Demo,
            visitor_service: options.visitor_fault,
            ..scenario.parameters()
        },
    };
    picket_loadtest::process::run(config, shutdown_signal()).await?;
    Ok(())
}
