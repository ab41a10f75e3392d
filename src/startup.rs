//! What the programs `picket` and `picket-lab` share: the global options, the logs and the async
//! runtime.

use crate::log_limit::LogLimit;
use crate::wiring::Wiring;
use crate::{local_mesh, metrics_endpoint};
use anyhow::Context as _;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

/// The options of every command.
#[derive(Clone, Debug, clap::Args)]
pub struct GlobalOptions {
    /// Path to the configuration file. Defaults to the one from the most recent `picket demo` or
    /// `picket up`.
    #[arg(long, global = true, env = "PICKET_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Increase log verbosity. Use -vv to include debug logs of libraries.
    #[arg(short, global = true, action = clap::ArgAction::Count)]
    verbose: u8,
    /// Serve Prometheus metrics of this process at http://ADDR/metrics, without authentication.
    #[arg(
        long,
        global = true,
        env = "PICKET_METRICS_LISTEN",
        value_name = "ADDR"
    )]
    metrics_listen: Option<SocketAddr>,
}

impl GlobalOptions {
    /// Returns the path of the configuration file.
    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.config.clone().unwrap_or_else(local_mesh::current)
    }

    /// Reads the configuration.
    ///
    /// # Errors
    /// Returns an error if the file is missing or wrong.
    pub fn wiring(&self) -> anyhow::Result<Wiring> {
        Wiring::load(&self.config_file())
            .context("give --config FILE, or start `picket demo` first")
    }
}

/// Runs a command, and prints its error. `log_level` is the filter of the logs that applies without
/// `-v` and `PICKET_LOG`.
pub fn run(
    options: &GlobalOptions,
    log_level: &str,
    command: impl Future<Output = anyhow::Result<ExitCode>>,
) -> ExitCode {
    start_logs(options.verbose, log_level);
    // Both programs use one provider for all connections. This fails only if one is installed
    // already.
    _ = rustls::crypto::ring::default_provider().install_default();
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("picket: no async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let measured = async {
        if let Some(listen) = options.metrics_listen {
            metrics_endpoint::serve(listen).await?;
        }
        command.await
    };
    runtime.block_on(measured).unwrap_or_else(|error| {
        eprintln!("picket: {error:#}");
        ExitCode::FAILURE
    })
}

/// The default log filter. It silences the Kubernetes client, which logs failed requests even if
/// the caller handles them.
pub const LOG_LEVEL: &str = "warn,picket=info,kube_client=off";

fn start_logs(verbose: u8, log_level: &str) {
    let level = [log_level, "info,picket=debug", "debug"][usize::from(verbose.min(2))];
    let filter =
        tracing_subscriber::EnvFilter::try_from_env("PICKET_LOG").unwrap_or_else(|_| level.into());
    let has_colours = std::io::stderr().is_terminal()
        && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    tracing_subscriber::fmt()
        .with_ansi(has_colours)
        .with_env_filter(filter)
        .with_writer(LogLimit::new(std::io::stderr))
        .init();
}
