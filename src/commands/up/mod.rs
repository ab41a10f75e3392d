//! `picket up`: finds problems through a cluster's API, and shows them in the terminal and on the
//! dashboard.

mod account;
mod cluster;
mod conclusions;
mod mesh;
mod report;
mod settings;
#[cfg(test)]
mod tests;

use crate::setup::model_choice::ModelChoice;
use anyhow::Context as _;
use cluster::WatchedCluster;
use mesh::LocalMesh;
use picket_adapters::clock::RunClock;
use picket_core::visible;
use picket_kubernetes::{ApiObjects, Kubeconfig};
use report::ClusterReport;
use settings::UserSettings;
use std::collections::BTreeSet;
use std::io::{IsTerminal as _, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Options of `picket up`.
#[derive(Clone, Debug, clap::Args)]
pub struct UpOptions {
    /// Name of the kubeconfig context to use. Defaults to the current context.
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Path to the kubeconfig file. Defaults to $KUBECONFIG or ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Comma-separated namespaces to watch. Defaults to all. Use this if your credentials cannot
    /// read all namespaces.
    #[arg(long, value_name = "NS", value_delimiter = ',', num_args = 1..)]
    pub namespace: Vec<String>,
    /// Create a read-only service account in the cluster, and use it instead of your credentials.
    #[arg(long)]
    pub apply: bool,
    /// URL of a Prometheus-compatible server for request, memory and CPU metrics, or `off` to use
    /// none. By default, Picket looks for one in the cluster.
    #[arg(long, value_name = "URL", conflicts_with = "no_page")]
    pub prometheus: Option<String>,
    /// The model that investigates.
    #[command(flatten)]
    pub model: ModelChoice,
    /// Print the current problems and exit. With --model, wait for its conclusions first.
    #[arg(long)]
    pub once: bool,
    /// Print JSON. Requires --once.
    #[arg(long, requires = "once")]
    pub json: bool,
    /// Address to serve the dashboard on. If it is in use, a free port is chosen.
    #[arg(long, default_value = "127.0.0.1:8080", conflicts_with = "once")]
    pub listen: SocketAddr,
    /// Show the report only in the terminal, without starting the dashboard or other processes.
    #[arg(long, conflicts_with_all = ["once", "model"])]
    pub no_page: bool,
}

/// Timeout for one call, in real time. It allows for list pages of several megabytes from a distant
/// cluster.
pub(crate) const CALL_TIMEOUT_MS: u64 = 30_000;
/// What `--once` adds to an investigation's deadline, because the agents must start first.
const AGENTS_START_TIME: Duration = Duration::from_secs(15);
const CONCLUSIONS_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Watches the cluster and shows its problems until shutdown.
///
/// # Errors
/// Returns an error if the kubeconfig cannot be used, or the cluster does not answer.
pub async fn run(options: &UpOptions) -> anyhow::Result<()> {
    anyhow::ensure!(
        !options.once || options.prometheus.is_none() || options.model.model.is_some(),
        "--once reads a Prometheus only with --model"
    );
    let own = Kubeconfig {
        file: options.kubeconfig.clone(),
        context: options.context.clone(),
    };
    let context = own.context_name()?;
    let notice = announce_model(&context, &options.model)?;
    eprint!("{notice}");
    let (access, written) = if options.apply {
        (
            account::create(
                &own,
                &options.namespace,
                &mesh::data_folder_for_context(&context)?,
            )
            .await?,
            "Picket creates only its own service account",
        )
    } else {
        (own, "Picket changes nothing in it")
    };
    let objects = ApiObjects::new(access.client().await?, CALL_TIMEOUT_MS);
    let clock = RunClock::real();
    eprintln!("reading the cluster of context {context}; {written}");
    let mut cluster = WatchedCluster::start(objects, &options.namespace);
    cluster
        .wait_for_sync()
        .await
        .with_context(|| format!("the cluster of context {context}"))?;
    let options = &UpOptions {
        kubeconfig: access.file,
        ..options.clone()
    };
    if options.once {
        cluster.refresh(clock.now()).await;
        let mut report = ClusterReport::new(&context, &cluster);
        if options.model.model.is_some() && report.awaits_conclusions() {
            let why = investigate_once(&context, options, &mut report).await;
            report.explain_missing_conclusions(&why.unwrap_or_else(|error| format!("{error:#}")));
        }
        let text = if options.json {
            visible::json(&serde_json::to_string_pretty(&report)?) + "\n"
        } else {
            report.to_text(clock.now())
        };
        print!("{text}");
        return Ok(());
    }
    let mut page = DashboardState::start(&context, options);
    let end = crate::roles::shutdown_signal();
    tokio::pin!(end);
    let mut screen = ReportPrinter {
        notice,
        ..ReportPrinter::default()
    };
    loop {
        cluster.refresh(clock.now()).await;
        page.restart_exited();
        let mut report = ClusterReport::new(&context, &cluster);
        let mut status = page.status_text();
        if let DashboardState::Running(mesh) = &mut page {
            if let Err(error) = mesh.read_conclusions().await {
                status = format!("{status}\nConclusions may be missing: {error:#}");
            }
            report.add_conclusions(&mesh.conclusions);
        }
        screen.show(&report, &status, clock.now())?;
        tokio::select! {
            () = &mut end => break,
            () = cluster.wait_for_changes() => {}
            () = page.wait_for_start() => {}
        }
    }
    page.stop().await;
    Ok(())
}

/// Returns the lines that say what the model of `--model` will get; none without that option.
fn announce_model(context: &str, choice: &ModelChoice) -> anyhow::Result<String> {
    if choice.model.is_none() {
        return Ok(String::new());
    }
    let folder = mesh::data_folder_for_context(context)?;
    let config = UserSettings::open(&folder, &mesh::cluster_name(context))?.config;
    let notice = choice.announce(config, |name| std::env::var(name).ok())?;
    picket_nats::server::check_installed()?;
    Ok(notice.unwrap_or_default() + "\n")
}

/// Adds the model's conclusions to the report. Returns why a problem may have no investigation.
async fn investigate_once(
    context: &str,
    options: &UpOptions,
    report: &mut ClusterReport<'_>,
) -> anyhow::Result<String> {
    let mut mesh = LocalMesh::start(context, options).await?;
    let deadline = mesh.wiring.config.diagnostics.investigation.deadline;
    let wait = Duration::from_millis(deadline.ms().unsigned_abs()) + AGENTS_START_TIME;
    let seconds = wait.as_secs();
    eprintln!("waiting at most {seconds} s for the model; Ctrl-C prints what there is");
    let mut why = format!("no investigation began within {seconds} s");
    let follow = async {
        while report.awaits_conclusions() {
            tokio::time::sleep(CONCLUSIONS_POLL_INTERVAL).await;
            if let Err(error) = mesh.restart_exited() {
                why = format!("{error:#}");
                break;
            }
            if let Err(error) = mesh.read_conclusions().await {
                why = format!("{error:#}");
            }
            report.add_conclusions(&mesh.conclusions);
        }
    };
    let is_interrupted = tokio::select! {
        _ = tokio::time::timeout(wait, follow) => false,
        () = crate::roles::shutdown_signal() => true,
    };
    mesh.stop().await;
    anyhow::ensure!(!is_interrupted, "the wait was interrupted");
    Ok(why)
}

/// The state of the dashboard. The terminal report does not wait for it.
enum DashboardState {
    Disabled,
    Starting(JoinHandle<anyhow::Result<LocalMesh>>),
    Running(Box<LocalMesh>),
    Failed(String),
}

impl DashboardState {
    fn start(context: &str, options: &UpOptions) -> Self {
        if options.no_page {
            return Self::Disabled;
        }
        let (context, options) = (context.to_owned(), options.clone());
        Self::Starting(tokio::spawn(async move {
            LocalMesh::start(&context, &options).await
        }))
    }

    /// Completes when the dashboard has started or failed to start. Later calls never complete.
    async fn wait_for_start(&mut self) {
        let Self::Starting(start) = self else {
            return std::future::pending().await;
        };
        *self = match start.await {
            Ok(Ok(mesh)) => Self::Running(Box::new(mesh)),
            Ok(Err(error)) => Self::Failed(format!("{error:#}")),
            Err(error) => Self::Failed(error.to_string()),
        };
    }

    fn restart_exited(&mut self) {
        if let Self::Running(mesh) = self
            && let Err(error) = mesh.restart_exited()
        {
            *self = Self::Failed(format!("{error:#}"));
        }
    }

    fn status_text(&self) -> String {
        match self {
            Self::Disabled => String::new(),
            Self::Starting(_) => "The dashboard is starting.".to_owned(),
            Self::Running(mesh) => {
                let metrics = if mesh.metrics.is_empty() {
                    String::new()
                } else {
                    format!("\n{}", mesh.metrics)
                };
                format!(
                    "Page: {} (Picket observes and changes nothing; press Ctrl-C to \
                     stop){metrics}\nTo add telemetry, see {} (Collector), {} (SDKs) or {} \
                     (Prometheus)",
                    mesh.page,
                    mesh.collector_file.display(),
                    mesh.sdk_file.display(),
                    mesh.remote_write_file.display()
                )
            }
            Self::Failed(why) => format!("Dashboard unavailable: {why}"),
        }
    }

    async fn stop(self) {
        match self {
            Self::Running(mesh) => mesh.stop().await,
            // Aborting the task stops its processes.
            Self::Starting(start) => start.abort(),
            Self::Disabled | Self::Failed(_) => {}
        }
    }
}

/// Redraws the report on a terminal. For a file or pipe, prints one line for each new or resolved
/// problem, and each conclusion.
#[derive(Default)]
struct ReportPrinter {
    shown: String,
    known: BTreeSet<String>,
    concluded: BTreeSet<String>,
    /// What the model gets. It stays on a terminal, which each drawing clears.
    notice: String,
    page: String,
}

impl ReportPrinter {
    fn show(
        &mut self,
        report: &ClusterReport<'_>,
        page: &str,
        now: picket_core::time::Timestamp,
    ) -> std::io::Result<()> {
        let mut out = std::io::stdout().lock();
        if out.is_terminal() {
            let text = format!("{}\n{}{page}\n", report.to_text(now), self.notice);
            if text != self.shown {
                // Move the cursor home and clear the screen, but keep the scrollback.
                write!(out, "\x1b[H\x1b[2J{}", visible::lines(&text))?;
                self.shown = text;
            }
            return out.flush();
        }
        if self.page != page {
            page.clone_into(&mut self.page);
            eprintln!("{page}");
        }
        let current = report.problem_headlines();
        if self.shown.is_empty() {
            self.shown = report.to_text(now);
            self.known = current;
            out.write_all(visible::lines(&self.shown).as_bytes())?;
            return out.flush();
        }
        for line in current.difference(&self.known) {
            writeln!(out, "new   {}", visible::line(line))?;
            if let Some(sentence) = report.suspect_of(line) {
                writeln!(out, "      {}", visible::line(&sentence))?;
            }
        }
        for line in self.known.difference(&current) {
            writeln!(out, "over  {}", visible::line(line))?;
        }
        let concluded = report.ended_investigations();
        for lines in concluded.difference(&self.concluded) {
            write!(out, "model {lines}")?;
        }
        self.concluded = concluded;
        self.known = current;
        out.flush()
    }
}
