//! What the programs `picket` and `picket-lab` share: the global options, the logs and the async
//! runtime.

use crate::process::local_mesh;
use crate::process::log_limit::RateLimitedLogWriter;
use crate::process::metrics_endpoint;
use crate::process::own_telemetry::OwnTelemetry;
use crate::setup::session::Login;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use metrics_util::layers::FanoutBuilder;
use picket_adapters::clock::RunClock;
use picket_core::config::Config;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Once;

/// The options of every command.
#[derive(Clone, Debug, clap::Args)]
pub struct GlobalOptions {
    /// Path to the configuration file. Without it, commands use the session of `picket login`, or
    /// else the most recent `picket demo` or `picket up`.
    #[arg(long, global = true, env = "PICKET_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Increase log verbosity. Use -vv to include debug logs of libraries.
    #[arg(short, global = true, action = clap::ArgAction::Count)]
    verbose: u8,
    /// Serve Prometheus metrics of this process at http://ADDR/metrics, and the probes /healthz and
    /// /readyz, without authentication.
    #[arg(
        long,
        global = true,
        env = "PICKET_METRICS_LISTEN",
        value_name = "ADDR"
    )]
    metrics_listen: Option<SocketAddr>,
}

impl GlobalOptions {
    #[must_use]
    pub const fn is_verbose(&self) -> bool {
        self.verbose > 0
    }

    /// Returns the path of the configuration file.
    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.config
            .clone()
            .unwrap_or_else(local_mesh::current_config_file)
    }

    /// Returns true if the user has named a configuration file.
    #[must_use]
    pub const fn names_config(&self) -> bool {
        self.config.is_some()
    }

    /// Reads the configuration.
    ///
    /// # Errors
    /// Returns an error if the file is missing or wrong.
    pub fn load_wiring(&self) -> anyhow::Result<Wiring> {
        Wiring::load(&self.config_file())
            .context("run `picket login URL`, pass --config FILE, or start `picket demo` first")
    }

    /// Like [`Self::load_wiring`], but a login takes the place of the default configuration file.
    ///
    /// # Errors
    /// Returns an error if there is a login and the command does not work with one.
    pub fn load_wiring_or_login(&self, works_with_login: bool) -> anyhow::Result<Wiring> {
        let login = match self.config {
            Some(_) => None,
            None => Login::activate()?,
        };
        let Some(login) = login else {
            let wiring = self.load_wiring()?;
            if !self.names_config() {
                name_target(&wiring);
            }
            return Ok(wiring);
        };
        if !works_with_login {
            return Err(login.needs_certificate());
        }
        let wiring = Wiring {
            config: Config::default(),
            clock: RunClock::real(),
        };
        if local_mesh::current_config_file().exists() {
            name_target(&wiring);
        }
        Ok(wiring)
    }

    /// Like [`Self::load_wiring_or_login`], for STOP. It refuses the last `picket up`, because the
    /// user means a mesh that acts.
    ///
    /// # Errors
    /// Returns an error if the user has named no mesh, and the last one was not the demo.
    pub fn load_wiring_to_stop(&self) -> anyhow::Result<Wiring> {
        let wiring = self.load_wiring_or_login(true)?;
        anyhow::ensure!(
            self.names_config() || Login::active().is_some() || wiring.is_demo(),
            "nothing was stopped: you are not signed in, and `picket up` changes nothing anyway. \
             To stop your installation, run `picket login URL` and repeat the command, pass \
             --config FILE, or press STOP in its dashboard"
        );
        Ok(wiring)
    }
}

/// Someone who has tried the demo or `picket up` must not mistake the one mesh for the other.
fn name_target(wiring: &Wiring) {
    static NAMED: Once = Once::new();
    NAMED.call_once(|| eprintln!("using {}", wiring.describe_mesh()));
}

/// Runs a command, and prints its error. `log_level` is the filter of the logs that applies without
/// `-v` and `PICKET_LOG`.
pub fn run(
    options: &GlobalOptions,
    log_level: &str,
    command: impl Future<Output = anyhow::Result<ExitCode>>,
) -> ExitCode {
    run_with_role(None, options, log_level, command)
}

/// Same as [`run`]. If the command runs a `role`, its telemetry goes to the configured collector.
pub fn run_with_role(
    role: Option<&str>,
    options: &GlobalOptions,
    log_level: &str,
    command: impl Future<Output = anyhow::Result<ExitCode>>,
) -> ExitCode {
    super::output::exit_quietly_when_closed();
    init_logging(options.verbose, log_level);
    // Both programs use one provider for all connections. This fails only if one is already
    // installed.
    picket_tls::install();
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
    // The future of a role is large, and each wrapper would hold a copy on the stack.
    let command = Box::pin(command);
    let command = async {
        tokio::select! {
            biased;
            () = crate::exit_deadline(), if role.is_some() => Ok(ExitCode::SUCCESS),
            ended = command => ended,
        }
    };
    let measured = async {
        let telemetry = match role {
            Some(role) => OwnTelemetry::start(&options.load_wiring()?, role)?,
            None => None,
        };
        record_metrics(options.metrics_listen, telemetry).await?;
        if role.is_some() {
            tokio::spawn(picket_dns::keep_fresh());
            crate::process::certificates::keep_current(options.load_wiring()?.pki_dir().to_owned());
        }
        match telemetry {
            Some(telemetry) => telemetry.export_during(command).await,
            None => command.await,
        }
    };
    let code = runtime.block_on(measured).unwrap_or_else(|error| {
        eprintln!("picket: {error:#}");
        ExitCode::FAILURE
    });
    if role.is_some() {
        // A supervised role reads its standard input on a thread that nothing can interrupt.
        runtime.shutdown_timeout(std::time::Duration::from_secs(5));
    }
    code
}

async fn record_metrics(
    listen: Option<SocketAddr>,
    telemetry: Option<&OwnTelemetry>,
) -> anyhow::Result<()> {
    if listen.is_none() && telemetry.is_none() {
        return Ok(());
    }
    let mut recorders = FanoutBuilder::default();
    if let Some(listen) = listen {
        recorders = recorders.add_recorder(metrics_endpoint::serve(listen).await?);
    }
    if let Some(telemetry) = telemetry {
        recorders = recorders.add_recorder(telemetry.recorder());
    }
    metrics::set_global_recorder(recorders.build())
        .ok()
        .context("a metrics recorder is already installed")
}

/// The default log filter. It silences the Kubernetes client, which logs failed requests even if
/// the caller handles them.
pub const LOG_LEVEL: &str = "warn,picket=info,kube_client=off";

fn init_logging(verbose: u8, log_level: &str) {
    let level = [log_level, "info,picket=debug", "debug"][usize::from(verbose.min(2))];
    let filter =
        tracing_subscriber::EnvFilter::try_from_env("PICKET_LOG").unwrap_or_else(|_| level.into());
    let has_colours = std::io::stderr().is_terminal()
        && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    tracing_subscriber::fmt()
        .with_ansi(has_colours)
        .with_env_filter(filter)
        // It would report a closed log to that log, and panic.
        .log_internal_errors(false)
        .with_writer(RateLimitedLogWriter::new(std::io::stderr))
        .init();
}
