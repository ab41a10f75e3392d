//! `picket replay`: shows what an installation would have reported about past telemetry.

mod alerts;
mod engine;
mod files;
mod past;
mod report;

use super::scan::parse_namespace;
use crate::process::startup::GlobalOptions;
use indicatif::{ProgressBar, ProgressStyle};
use picket_core::config::{Config, Span};
use picket_core::ids::AgentKind;
use picket_core::policy::{DETECTION_SENSITIVITY, Policy};
use picket_core::time::DAY_MS;
use std::path::{Path, PathBuf};

const PERIOD_DAYS_MAX: i64 = 90;

/// Options of `picket replay`.
#[derive(Clone, Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub struct ReplayOptions {
    /// File, directory or archive to replay: OTLP JSON from the Collector's file exporter, or NAB
    /// or PetShop data.
    path: Option<PathBuf>,
    /// Replay the history of the Prometheus in the cluster of this kubeconfig context. Defaults to
    /// the current context.
    #[arg(long, value_name = "NAME", conflicts_with = "path")]
    context: Option<String>,
    /// Path to the kubeconfig file. Defaults to $KUBECONFIG or ~/.kube/config.
    #[arg(long, value_name = "FILE", conflicts_with = "path")]
    kubeconfig: Option<PathBuf>,
    /// Replay the history of the Prometheus-compatible server at this URL instead.
    #[arg(long, value_name = "URL", conflicts_with = "path")]
    prometheus: Option<String>,
    /// How much of that history to replay, from 1m to 90d. Defaults to 7d.
    #[arg(long, value_name = "DURATION", value_parser = parse_period, conflicts_with = "path")]
    since: Option<Span>,
    /// Comma-separated namespaces to read from that server. Defaults to all.
    #[arg(long, value_name = "NS", value_delimiter = ',', num_args = 1.., value_parser = parse_namespace, conflicts_with = "path")]
    namespace: Vec<String>,
    /// File with the bearer token for that server.
    #[arg(long, value_name = "FILE", conflicts_with = "path")]
    prometheus_token_file: Option<String>,
    /// PEM file of that server's CA.
    #[arg(long, value_name = "FILE", conflicts_with = "path")]
    prometheus_ca_file: Option<String>,
    /// HTTP header for that server, as `Name: value`. May be repeated.
    #[arg(long, value_name = "HEADER", conflicts_with = "path")]
    prometheus_header: Vec<String>,
    /// Label matchers that select the cluster's series, such as `cluster="east"`.
    #[arg(long, value_name = "MATCHERS", conflicts_with = "path")]
    prometheus_matchers: Option<String>,
    /// A label that tells clusters apart, if it has no usual name such as `cluster`.
    #[arg(long, value_name = "LABEL", conflicts_with = "path")]
    prometheus_cluster_label: Option<String>,
    /// Use the sensitivity of detection in this policy, and show what it changes.
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Play files at most this many times as fast as real time. The result stays the same.
    #[arg(long, value_parser = parse_speed, requires = "path", conflicts_with_all = ["prometheus", "context", "kubeconfig"])]
    speed: Option<f64>,
    /// Stop playing files after this many seconds of real time.
    #[arg(long, requires = "path", conflicts_with_all = ["prometheus", "context", "kubeconfig"])]
    seconds: Option<u64>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

fn parse_period(text: &str) -> Result<Span, String> {
    let span: Span = text.parse()?;
    if !(60_000..=PERIOD_DAYS_MAX * DAY_MS).contains(&span.ms()) {
        return Err(format!("it must be from 1m to {PERIOD_DAYS_MAX}d"));
    }
    Ok(span)
}

fn parse_speed(text: &str) -> Result<f64, &'static str> {
    let speed = text.parse::<f64>().ok().filter(|speed| *speed > 0.0);
    speed.ok_or("it must be a number above 0")
}

/// Also checks the names and ranges of the settings, which are otherwise left to the coordinator.
fn read_policy(path: &Path) -> anyhow::Result<Policy> {
    let (policy, spec) = (
        super::policy_file::read(path)?.policy,
        DETECTION_SENSITIVITY,
    );
    for one in &policy.settings_of(AgentKind::Sre).0 {
        anyhow::ensure!(
            one.name == spec.name,
            "{}: the setting {:?} is unknown: the only setting of sre is {}",
            path.display(),
            one.name,
            spec.name
        );
        anyhow::ensure!(
            (spec.min..=spec.max).contains(&one.value),
            "{}: {} must be from {} to {}",
            path.display(),
            spec.name,
            spec.min,
            spec.max
        );
    }
    Ok(policy)
}

/// Runs the replay and prints its result.
///
/// # Errors
/// Returns an error if the telemetry, the configuration or the policy cannot be read.
pub async fn run(options: &ReplayOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    // The default file is that of the last demo, whose timing is not an installation's.
    let config = if global.names_config() {
        crate::setup::config_file::load(&global.config_file())?
    } else {
        Config::default()
    };
    let policy = options.policy.as_deref().map(read_policy);
    let clusters = &config.mesh.clusters;
    let own = clusters.iter().find(|one| {
        clusters.len() == 1 || options.prometheus.as_ref() == Some(&one.prometheus_url)
    });
    let cluster = own.map_or("recorded", |one| one.name.as_str());
    let mut replay = engine::Replay::new(&config, cluster.into(), policy.transpose()?.as_ref())?;
    for name in &options.namespace {
        replay.named.insert((name.clone(), "--namespace"));
    }
    match &options.path {
        Some(path) if path.to_string_lossy().contains("://") => {
            anyhow::bail!("to replay a server, put --prometheus before its URL")
        }
        Some(path) => files::run(path, options, replay).await,
        None => past::run(&config, options, replay)
            .await
            .map_err(|error| super::advice::name_flags(&error)),
    }
}

/// Shows a bar on a terminal, and elsewhere a line for each tenth.
struct Progress {
    bar: ProgressBar,
    length: u64,
}

impl Progress {
    fn new(length: u64) -> anyhow::Result<Self> {
        let style = "replaying {wide_bar:.dim} {percent} %, {eta} left";
        let bar = ProgressBar::new(length).with_style(ProgressStyle::with_template(style)?);
        bar.tick();
        Ok(Self { bar, length })
    }

    fn show(&self, position: u64) {
        let tenths = |position: u64| position * 10 / self.length.max(1);
        if self.bar.is_hidden() && tenths(position) > tenths(self.bar.position()) {
            eprintln!("replayed {} %", tenths(position) * 10);
        }
        self.bar.set_position(position);
    }
}
