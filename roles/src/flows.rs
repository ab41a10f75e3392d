//! `picket flows`: reports the TCP connections of this node to a gateway.

use std::path::PathBuf;
use std::process::ExitCode;

/// Options of `picket flows`.
#[derive(Clone, Debug, clap::Args)]
pub struct FlowsOptions {
    /// URL of the gateway's OTLP/HTTP port, such as https://picket-gateway:4318. Required.
    #[arg(long, value_name = "URL")]
    pub gateway: Option<String>,
    /// File with the cluster's ingest token.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// File with the CA of the gateway's certificate. By default, the system's CAs are trusted.
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Name of this node in Kubernetes. Defaults to the host name.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Report only this network namespace, or those in this folder, such as /var/run/netns. Can be
    /// repeated.
    #[arg(long, value_name = "PATH")]
    pub network_namespace: Vec<PathBuf>,
    /// Report only this folder of cgroup v2 and those below it. Can be repeated, and adds to
    /// --network-namespace.
    #[arg(long, value_name = "PATH")]
    pub cgroup: Vec<PathBuf>,
}

/// Runs the probe until the process should exit.
///
/// # Errors
/// Returns an error if the process or the kernel lacks what the probe needs, or a path is wrong.
pub fn run(options: FlowsOptions) -> crate::Running<'static, ExitCode> {
    Box::pin(serve_role(options))
}

#[cfg(target_os = "linux")]
async fn serve_role(options: FlowsOptions) -> anyhow::Result<ExitCode> {
    use anyhow::Context as _;
    use picket_flows::{Filter, Gateway, Probe, Program, REPORT_INTERVAL, report_until};

    // This comes first, so that `picket flows` alone tells whether the probe can run here.
    let program = Program::load()?;
    let Some(address) = options.gateway else {
        eprintln!("picket: the probe can run here; pass --gateway URL to say where it reports");
        return Ok(ExitCode::from(2));
    };
    let (token_file, ca_file) = (options.token_file.as_deref(), options.ca_file.as_deref());
    let gateway = Gateway::new(&address, token_file, ca_file)?;
    let node = match options.node {
        Some(node) => node,
        None => std::fs::read_to_string("/proc/sys/kernel/hostname")
            .context("cannot read the host name; pass --node")?
            .trim()
            .to_owned(),
    };
    let filter = Filter {
        namespaces: options.network_namespace,
        cgroups: options.cgroup,
    };
    let probe = Probe::start(program, filter)?;
    crate::process::metrics_endpoint::set_ready(true);
    tracing::info!(node, "probe is up");
    let stop = super::shutdown_signal();
    report_until(probe, gateway, node, REPORT_INTERVAL, stop).await?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(not(target_os = "linux"))]
async fn serve_role(_: FlowsOptions) -> anyhow::Result<ExitCode> {
    anyhow::bail!("the probe uses eBPF, so it runs only on Linux")
}
