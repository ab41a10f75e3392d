//! `picket savings` without a mesh: advice on requests, from the history in a Prometheus.

mod nodes;
mod patch;
mod report;

use crate::commands::scan::{parse_namespace, printable};
use crate::commands::up::CALL_TIMEOUT_MS;
use crate::setup::price_files::PriceFiles;
use crate::setup::prometheus::PrometheusConnection;
use crate::setup::prometheus_search::search;
use anyhow::{Context as _, anyhow, ensure};
use indicatif::{ProgressBar, ProgressStyle};
use picket_agent_finops::cost::note_on_spot_nodes;
use picket_agent_finops::nodes::RemovableNodes;
use picket_agent_finops::sizing;
use picket_core::config::{Cluster, Span};
use picket_core::policy::{
    CPU_PERCENTILE, CPU_REQUEST_MIN_MILLICORES, HISTORY_DAYS_MIN, MEMORY_MARGIN_PERCENT,
    MEMORY_REQUEST_MIN_MIB, SettingSpec,
};
use picket_core::ports::PortError;
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use picket_inventory::{ClusterObjects, Kind, ProblemSubject};
use picket_kubernetes::{ApiObjects, Kubeconfig, ServiceAddress};
use picket_prometheus::UsageReader;
use report::AdviceReport;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The memory that a history takes grows with its length.
const HISTORY_DAYS_MAX: i64 = 90;
/// How often a server that has begun to answer may be unavailable before the command gives up.
pub(super) const RETRIES_MAX: u32 = 5;
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The flags for the configuration keys that errors name.
const FLAGS_OF_KEYS: [(&str, &str); 5] = [
    ("prometheus_ca_file", "--prometheus-ca-file"),
    ("prometheus_url", "--prometheus"),
    ("prometheus_token_file", "--prometheus-token-file"),
    ("prometheus_matchers", "--prometheus-matchers"),
    ("prometheus_headers", "--prometheus-header"),
];

/// Options of `picket savings`.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("source").multiple(true))]
pub struct SavingsOptions {
    /// Read the cluster of this kubeconfig context and its Prometheus, instead of a mesh.
    #[arg(long, value_name = "NAME", group = "source")]
    context: Option<String>,
    /// Path to the kubeconfig file. Defaults to $KUBECONFIG or ~/.kube/config.
    #[arg(long, value_name = "FILE", group = "source")]
    kubeconfig: Option<PathBuf>,
    /// Read the Prometheus-compatible server at this URL, instead of a mesh. Without --context,
    /// today's requests come from kube-state-metrics.
    #[arg(long, value_name = "URL", group = "source")]
    prometheus: Option<String>,
    /// File with the bearer token for that server.
    #[arg(long, value_name = "FILE", requires = "prometheus")]
    prometheus_token_file: Option<String>,
    /// PEM file of that server's CA.
    #[arg(long, value_name = "FILE", requires = "prometheus")]
    prometheus_ca_file: Option<String>,
    /// HTTP header for that server, as `Name: value`. May be repeated.
    #[arg(long, value_name = "HEADER", requires = "prometheus")]
    prometheus_header: Vec<String>,
    /// Label matchers that select the cluster's series, such as `cluster="east"`.
    #[arg(long, value_name = "MATCHERS", requires = "source")]
    prometheus_matchers: Option<String>,
    /// A label that tells clusters apart, if it has no usual name such as `cluster`.
    #[arg(long, value_name = "LABEL", requires = "source")]
    prometheus_cluster_label: Option<String>,
    /// Comma-separated namespaces to read. Defaults to all.
    #[arg(long, value_name = "NS", value_delimiter = ',', num_args = 1.., value_parser = parse_namespace, requires = "source")]
    namespace: Vec<String>,
    /// How much history to read, from 1h to 90d. Defaults to 14d.
    #[arg(long, value_name = "DURATION", value_parser = parse_history, requires = "source")]
    history: Option<Span>,
    /// Advise this percentile of the busiest pod's CPU use. Defaults to 95.
    #[arg(long, value_name = "N", requires = "source", value_parser = |text: &str| parse_setting(&CPU_PERCENTILE, text))]
    cpu_percentile: Option<f64>,
    /// Advise this many percent more memory than the peak. Defaults to 15.
    #[arg(long, value_name = "N", requires = "source", value_parser = |text: &str| parse_setting(&MEMORY_MARGIN_PERCENT, text))]
    memory_margin_percent: Option<f64>,
    /// Give no advice on fewer days of history. Defaults to 7.
    #[arg(long, value_name = "N", requires = "source", value_parser = |text: &str| parse_setting(&HISTORY_DAYS_MIN, text))]
    history_days_min: Option<f64>,
    /// Advise no container less CPU, for a provider that raises smaller requests. Defaults to 10.
    #[arg(long, value_name = "N", requires = "source", value_parser = |text: &str| parse_setting(&CPU_REQUEST_MIN_MILLICORES, text))]
    cpu_request_min_millicores: Option<f64>,
    /// Advise no container less memory. Defaults to 16.
    #[arg(long, value_name = "N", requires = "source", value_parser = |text: &str| parse_setting(&MEMORY_REQUEST_MIN_MIB, text))]
    memory_request_min_mib: Option<f64>,
    #[command(flatten)]
    repository: patch::RepositoryOptions,
    #[command(flatten)]
    files: PriceFiles,
    /// Print CSV, with one row for each container.
    #[arg(long, conflicts_with_all = ["json", "repo"], requires = "source")]
    csv: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

fn parse_history(text: &str) -> Result<Span, String> {
    let span: Span = text.parse()?;
    if !(HOUR_MS..=HISTORY_DAYS_MAX * DAY_MS).contains(&span.ms()) {
        return Err(format!("it must be from 1h to {HISTORY_DAYS_MAX}d"));
    }
    Ok(span)
}

fn parse_setting(spec: &SettingSpec, text: &str) -> Result<f64, String> {
    let number = text.parse::<f64>().ok();
    let allowed = number.filter(|number| (spec.min..=spec.max).contains(number));
    allowed.ok_or_else(|| format!("it must be a number from {} to {}", spec.min, spec.max))
}

impl SavingsOptions {
    /// Returns true if the options ask for the savings of a mesh.
    #[must_use]
    pub fn needs_mesh(&self) -> bool {
        let names_cluster = self.context.is_some() || self.kubeconfig.is_some();
        // A mesh has its own prices, so files with prices are meant for the current context.
        !names_cluster
            && self.prometheus.is_none()
            && self.files.is_empty()
            && !self.repository.is_given()
    }

    fn setting(&self, spec: &SettingSpec) -> f64 {
        let given = [
            (CPU_PERCENTILE, self.cpu_percentile),
            (MEMORY_MARGIN_PERCENT, self.memory_margin_percent),
            (HISTORY_DAYS_MIN, self.history_days_min),
            (CPU_REQUEST_MIN_MILLICORES, self.cpu_request_min_millicores),
            (MEMORY_REQUEST_MIN_MIB, self.memory_request_min_mib),
        ];
        let own = given.into_iter().find(|(known, _)| known.name == spec.name);
        own.and_then(|(_, value)| value).unwrap_or(spec.default)
    }
}

/// Returns `None` if the options name a Prometheus that needs no cluster, and name none.
pub(super) async fn connect_to_cluster(
    prometheus: Option<&str>,
    access: Kubeconfig,
) -> anyhow::Result<Option<ApiObjects>> {
    let is_direct = prometheus.is_some_and(|url| ServiceAddress::parse(url).is_none());
    if is_direct && access.context.is_none() && access.file.is_none() {
        return Ok(None);
    }
    let client = access.client().await?;
    Ok(Some(ApiObjects::new(client, CALL_TIMEOUT_MS)))
}

/// Reads the history and prints the advice.
///
/// # Errors
/// Returns an error if the cluster, the Prometheus or a file with prices cannot be read.
pub async fn run(options: &SavingsOptions) -> anyhow::Result<()> {
    advise(options).await.map_err(|error| name_flags(&error))
}

/// Replaces the configuration keys in an error with the flags that take their place.
pub(super) fn name_flags(error: &anyhow::Error) -> anyhow::Error {
    let text = printable(&format!("{error:#}"));
    anyhow!(
        FLAGS_OF_KEYS
            .iter()
            .fold(text, |text, (key, flag)| text.replace(key, flag))
    )
}

async fn advise(options: &SavingsOptions) -> anyhow::Result<()> {
    let cluster = Cluster {
        prometheus_url: options.prometheus.clone().unwrap_or_default(),
        prometheus_token_file: options.prometheus_token_file.clone().unwrap_or_default(),
        prometheus_ca_file: options.prometheus_ca_file.clone().unwrap_or_default(),
        prometheus_headers: options.prometheus_header.clone(),
        prometheus_matchers: options.prometheus_matchers.clone().unwrap_or_default(),
        prometheus_cluster_label: options.prometheus_cluster_label.clone().unwrap_or_default(),
        namespaces: options.namespace.clone(),
        ..Cluster::default()
    };
    let access = Kubeconfig {
        file: options.kubeconfig.clone(),
        context: options.context.clone(),
    };
    let server = connect_to_cluster(options.prometheus.as_deref(), access).await?;
    let mut listed = None;
    if let Some(server) = &server {
        let kinds = picket_agent_finops::nodes::KINDS;
        let objects = crate::commands::scan::cluster::read(server, kinds, &options.namespace).await;
        listed = Some(objects.context("the cluster")?);
    }
    let nothing = ClusterObjects::default();
    let prices = options.files.prices(listed.as_ref().unwrap_or(&nothing))?;

    let now = picket_adapters::clock::wall_clock();
    let length_ms = options
        .history
        .map_or(picket_prometheus::HISTORY_MS, Span::ms);
    let has_cluster = listed.is_some();
    let mut reader = match connect_to_prometheus(&cluster, server).await {
        Ok(connection) => Some(UsageReader::new(
            connection,
            &cluster,
            now.plus_ms(-length_ms),
        )),
        // The nodes that could go now need no usage.
        Err(error) if options.prometheus.is_none() && !options.repository.is_given() => {
            eprintln!("there is no advice: {}", name_flags(&error));
            None
        }
        Err(error) => return Err(error),
    };
    let mut histories = BTreeMap::new();
    if let Some(reader) = &mut reader {
        read_history(reader, now).await?;
        reader.set_workloads(
            sizing::workload_names(listed.as_ref().unwrap_or(&nothing)),
            now,
        );
        histories = reader.histories();
        if histories.is_empty() {
            eprintln!(
                "Prometheus has no CPU or memory use of workloads' containers in this time; it must \
                 scrape cAdvisor, which is part of the kubelet, and keep the labels `namespace` and `pod`"
            );
        }
    }
    let objects = match (listed, &mut reader) {
        (None, Some(reader)) => {
            let manifests = reader.read_manifests().await;
            let hint = "cannot read today's requests from kube-state-metrics; add --context to read them from the cluster";
            ClusterObjects::of_manifests(&manifests.context(hint)?)
        }
        (listed, _) => listed.unwrap_or_default(),
    };
    let settings = |spec: &SettingSpec, _: &ProblemSubject| options.setting(spec);
    let unknown = sizing::KINDS
        .iter()
        .filter_map(|kind| objects.why_unknown(*kind));
    let unknown: Vec<_> = unknown.collect();
    for why in unknown.iter().filter(|_| !options.json) {
        eprintln!("the advice may be incomplete: {}", printable(why));
    }
    if options.repository.is_given() {
        let steps = sizing::next_steps(&objects, &histories, settings, now, &prices);
        let patch = options
            .repository
            .patch(steps, &objects, has_cluster)
            .await?;
        return patch.print(options.json);
    }
    let advice = sizing::advise(&objects, &histories, settings, now);
    let nodes = has_cluster.then(|| RemovableNodes::find(&objects, advice.iter(), &prices));
    let mut report = AdviceReport::new(&advice, &prices, unknown);
    report.removable_nodes = nodes.as_ref().map(nodes::to_json);
    report.notes.extend(note_on_spot_nodes(
        objects.of_kind(Kind::Node),
        prices.basis,
    ));
    if options.json {
        return super::print_json(&report);
    }
    if options.csv {
        return report.print_csv();
    }
    if let Some(nodes) = &nodes {
        nodes::print(nodes);
    }
    report.print_table();
    Ok(())
}

pub(super) async fn connect_to_prometheus(
    cluster: &Cluster,
    server: Option<ApiObjects>,
) -> anyhow::Result<PrometheusConnection> {
    let url = cluster.prometheus_url.as_str();
    let (server, named) = match (server, ServiceAddress::parse(url)) {
        (Some(server), named) if url.is_empty() || named.is_some() => (server, named.transpose()?),
        _ => {
            return Ok(PrometheusConnection::Address(
                picket_prometheus::HttpTransport::new(cluster)?,
            ));
        }
    };
    ensure!(
        cluster.prometheus_headers.is_empty() && cluster.prometheus_token_file.is_empty(),
        "a token and headers need an address that begins with http:// or https://"
    );
    let through_proxy =
        |at: &ServiceAddress| PrometheusConnection::Service(Box::new(server.clone()), at.clone());
    if let Some(at) = named {
        return Ok(through_proxy(&at));
    }
    // The server is rarely in the chosen namespaces, but the user may see no others.
    for namespaces in [&[][..], cluster.namespaces.as_slice()] {
        let found = search(&server, namespaces, |at| Ok(through_proxy(at))).await;
        if let Some(at) =
            found.map_err(|why| anyhow!("{why}; name a server with --prometheus URL"))?
        {
            eprintln!("reading the Prometheus at {at}");
            return Ok(through_proxy(&at));
        }
    }
    anyhow::bail!(
        "the cluster has no Service that looks like a Prometheus; name a server with --prometheus URL"
    )
}

/// Shows a progress bar if standard error is a terminal.
async fn read_history(
    reader: &mut UsageReader<PrometheusConnection>,
    until: Timestamp,
) -> anyhow::Result<()> {
    let from = reader.read_until();
    let style = ProgressStyle::with_template(
        "reading the history {wide_bar:.dim} {percent} %, {eta} left",
    )?;
    let bar = ProgressBar::new(until.since_ms(from).unsigned_abs()).with_style(style);
    bar.tick();
    let mut retries = 0;
    while reader.read_until() < until {
        match reader.read_next(until).await {
            Err(PortError::Unavailable { .. })
                if reader.read_until() > from && retries < RETRIES_MAX =>
            {
                retries += 1;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            read => read?,
        }
        bar.set_position(reader.read_until().since_ms(from).unsigned_abs());
    }
    bar.finish_and_clear();
    Ok(())
}
