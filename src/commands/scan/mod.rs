//! `picket scan`: runs the checks of all agents once, on a cluster or on manifests.

mod checkout;
pub(crate) mod cluster;
mod files;
mod groups;
mod owners;
mod release;
mod renderings;
mod report;
mod sarif;
mod text;
mod unused_values;

pub(crate) use groups::{Listed, describe_groups};
pub(crate) use report::{CheckResults, printable};
pub(crate) use text::patch_command;

use crate::process::output::Output;
use anyhow::{Context as _, anyhow, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use picket_agent_runtime::{AgentProfile, Supplied};
use picket_agent_secops::{Exploits, Standard, unchecked_bindings};
use picket_built_in_agents::built_in_profiles;
use picket_core::finding::FindingSeverity;
use picket_core::ids::AgentKind;
use picket_inventory::{Kind, pluralise};
use picket_kubernetes::{ApiObjects, Kubeconfig};
use report::ScanReport;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

/// The terminal names at most this many inputs that were not checked, unless `--all` is set.
const SKIPPED_SHOWN_MAX: usize = 10;

/// Options of `picket scan`.
#[derive(Clone, Debug, clap::Args)]
pub struct ScanOptions {
    /// Files or folders with manifests, overlays or charts, or `-` for standard input. Without a
    /// path, Picket scans the cluster.
    #[arg(value_name = "PATH", conflicts_with_all = ["context", "kubeconfig"])]
    paths: Vec<PathBuf>,
    /// Values with which to render the charts in PATH. A later file overrides an earlier one.
    #[arg(long, value_name = "FILE", value_delimiter = ',', requires = "paths")]
    values: Vec<PathBuf>,
    /// Name of the kubeconfig context to use. Defaults to the current context.
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Path to the kubeconfig file. Defaults to $KUBECONFIG or ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Comma-separated namespaces to scan. Defaults to all. Manifests that name no namespace
    /// belong to the first one.
    #[arg(long, value_name = "NS", value_delimiter = ',', num_args = 1.., value_parser = parse_namespace)]
    namespace: Vec<String>,
    /// Run only the checks of this agent: sre, finops or secops.
    #[arg(long, value_name = "NAME", value_parser = parse_agent)]
    agent: Option<AgentKind>,
    /// Run only the checks of one Pod Security Standard: baseline or restricted, optionally with a
    /// version, as in `restricted@v1.34`. Exceptions do not apply.
    #[arg(long, value_name = "LEVEL[@VERSION]")]
    standard: Option<Standard>,
    #[command(flatten)]
    exploits: crate::setup::exploit_files::ExploitFiles,
    /// Print every finding with its fields and its patch, instead of one entry for each check.
    #[arg(long)]
    all: bool,
    /// Exit with status 1 if a finding has this severity or a higher one, if the result of a
    /// check is unknown, or if some input was not checked. Exceptions and a cluster's system components do not count.
    #[arg(long, value_name = "SEVERITY", ignore_case = true,
        value_parser = PossibleValuesParser::new(["low", "medium", "high", "critical"])
            .try_map(|name| serde_json::from_value::<FindingSeverity>(name.to_lowercase().into())))]
    fail_on: Option<FindingSeverity>,
    /// Let the scan pass although some input was not checked.
    #[arg(long)]
    allow_unchecked: bool,
    /// Address below which charts and remote bases may be fetched.
    #[arg(long, value_name = "URL")]
    allow: Vec<String>,
    /// The file that findings in standard input point to, unless Helm names their templates.
    #[arg(long, value_name = "FILE", default_value = "<stdin>")]
    stdin_name: String,
    /// Print SARIF 2.1.0, which code hosts show beside the manifests.
    #[arg(long, conflicts_with = "json")]
    sarif: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl ScanOptions {
    fn default_namespace(&self) -> &str {
        self.namespace.first().map_or("default", |name| name)
    }
}

/// Returns the kinds that the checks of these agents read.
pub(crate) fn kinds_read_by(agents: &[AgentProfile]) -> Vec<Kind> {
    let checks = agents.iter().flat_map(|agent| agent.checks);
    let kinds: BTreeSet<Kind> = checks.flat_map(|check| check.kinds).copied().collect();
    kinds.into_iter().collect()
}

fn parse_agent(name: &str) -> Result<AgentKind, String> {
    let kinds: Vec<_> = built_in_profiles().iter().map(|a| a.kind).collect();
    let found = kinds.iter().find(|k| k.as_str().eq_ignore_ascii_case(name));
    found.copied().ok_or_else(|| {
        let names: Vec<_> = kinds.iter().map(ToString::to_string).collect();
        format!("the agents are {}", names.join(", "))
    })
}

/// Refuses a path after `--namespace`, with which Picket would scan the cluster instead.
pub(crate) fn parse_namespace(name: &str) -> Result<String, &'static str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.is_empty() || name.starts_with('-') || !name.chars().all(is_allowed) {
        return Err("this is not the name of a namespace; write paths before --namespace");
    }
    Ok(name.to_owned())
}

/// Scans and prints the findings.
///
/// # Errors
/// Returns an error if nothing could be read, an input exceeds a limit, or `--fail-on` is met.
pub async fn run(options: &ScanOptions) -> anyhow::Result<ExitCode> {
    run_agents(built_in_profiles().into(), options).await
}

pub(crate) async fn run_agents(
    agents: Vec<AgentProfile>,
    options: &ScanOptions,
) -> anyhow::Result<ExitCode> {
    // Errors quote file names, manifests and servers.
    let scanned = scan(agents, options).await;
    scanned.map_err(|error| anyhow!(printable(&format!("{error:#}"))))?;
    Ok(ExitCode::SUCCESS)
}

async fn scan(mut agents: Vec<AgentProfile>, options: &ScanOptions) -> anyhow::Result<()> {
    agents.retain(|agent| options.agent.is_none_or(|kind| kind == agent.kind));
    ensure!(!agents.is_empty(), "this program has no such agent");
    let (mut supplied, mut exploits) = (Supplied::default(), Exploits::default());
    options.exploits.read_into(&mut exploits)?;
    supplied.insert(exploits);
    if let Some(standard) = options.standard {
        agents.retain(|agent| agent.kind == AgentKind::SecOps);
        let secops = agents
            .first_mut()
            .context("--standard needs the agent secops")?;
        secops.checks = standard.checks();
        supplied.insert(standard);
    }
    let now = picket_adapters::clock::wall_clock();
    let mut report = ScanReport::default();
    let check = |objects: &_| CheckResults::with_supplied(&agents, objects, &supplied, now);
    if options.paths.is_empty() {
        let access = Kubeconfig {
            file: options.kubeconfig.clone(),
            context: options.context.clone(),
        };
        let context = access
            .context_name()
            .context("without a PATH, Picket scans a cluster")?;
        let server = ApiObjects::new(access.client().await?, crate::commands::up::CALL_TIMEOUT_MS);
        let objects = cluster::read(&server, &kinds_read_by(&agents), &options.namespace)
            .await
            .with_context(|| format!("the cluster of context {context}"))?;
        (report.workloads, report.results) = (objects.workloads().count(), check(&objects));
    } else {
        let has_secops = agents.iter().any(|agent| agent.kind == AgentKind::SecOps);
        let check = |objects: &_| {
            let mut results = check(objects);
            if has_secops && options.standard.is_none() {
                results.unchecked = unchecked_bindings(objects);
            }
            results
        };
        files::scan(options, &mut report, &check).await?;
        explain_gaps(options, &report)?;
    }
    let mut output = std::io::BufWriter::new(Output);
    if options.sarif {
        serde_json::to_writer_pretty(&mut output, &sarif::to_sarif(&report, &agents))?;
    } else if options.json {
        serde_json::to_writer_pretty(&mut output, &report)?;
    } else {
        output.write_all(report.to_text(options.all).as_bytes())?;
    }
    writeln!(output)?;
    output.flush()?;
    if let Some(severity) = options.fail_on {
        ensure_below(&report.results, severity)?;
    }
    let is_named = |file: &str| options.paths.iter().any(|path| path.as_os_str() == file);
    let mut gaps = report.skipped.iter().filter(|one| {
        let file = &one.place.file;
        (options.fail_on.is_some() && !one.is_notice)
            || (one.is_broken && (is_named(file) || *file == options.stdin_name))
    });
    match gaps.next().filter(|_| !options.allow_unchecked) {
        None => Ok(()),
        Some(first) => Err(anyhow!(
            "the scan cannot pass, because it did not check {}, such as {}: {}; --allow-unchecked accepts that",
            pluralise(1 + gaps.count(), "input"),
            first.place,
            first.why
        )),
    }
}

fn explain_gaps(options: &ScanOptions, report: &ScanReport) -> anyhow::Result<()> {
    let shown = if options.all {
        usize::MAX
    } else {
        SKIPPED_SHOWN_MAX
    };
    for skipped in report.skipped.iter().take(shown) {
        let line = format!("skipped {}: {}", skipped.place, skipped.why);
        eprintln!("{}", printable(&line));
    }
    if let Some(more @ 1..) = report.skipped.len().checked_sub(shown) {
        eprintln!("skipped {more} more, which --all lists");
    }
    if report.objects == 0 && report.skipped.iter().all(|one| one.is_notice) {
        let why = match options.namespace.join(" or ") {
            names if names.is_empty() => "the input has no Kubernetes manifest".to_owned(),
            names => format!("no manifest is in namespace {names}"),
        };
        // A pipeline must not pass because the command before it printed nothing.
        ensure!(
            options.fail_on.is_none(),
            "--fail-on cannot pass, because {why}"
        );
        eprintln!("nothing was checked, because {why}");
    }
    Ok(())
}

fn ensure_below(results: &CheckResults, severity: FindingSeverity) -> anyhow::Result<()> {
    let count = results.open().filter(|f| f.severity >= severity).count();
    ensure!(
        count == 0,
        "--fail-on is met by {}",
        pluralise(count, "finding")
    );
    ensure!(
        results.unknown.is_empty(),
        "--fail-on cannot pass, because the result of {} is unknown",
        pluralise(results.unknown.len(), "check")
    );
    Ok(())
}
