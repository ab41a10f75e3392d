//! `picket cost`.

mod clusters;

use crate::commands::scan::printable;
use crate::commands::{print_json, table};
use crate::process::startup::GlobalOptions;
use crate::setup::price_files::PriceFiles;
use anyhow::{Context as _, anyhow, ensure};
use picket_agent_finops::cost::{
    Bill, ClusterState, CostReport, Decimal, Grouping, Jump, allocate, to_f64,
};
use picket_inventory::pluralise;
use picket_kubernetes::Kubeconfig;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Options of `picket cost`.
#[derive(Clone, Debug, clap::Args)]
pub struct CostOptions {
    /// What to group by: namespace, cluster, workload, label:KEY, or service for the services in a
    /// bill. Defaults to namespace, or to service if there is only a bill.
    #[arg(long, value_name = "GROUP", value_parser = parse_by)]
    by: Option<By>,
    #[command(flatten)]
    files: PriceFiles,
    /// Comma-separated kubeconfig contexts. Defaults to the current context, or with --config to the
    /// clusters of that mesh.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    context: Vec<String>,
    /// Path to the kubeconfig file. Defaults to $KUBECONFIG or ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// URL of the Prometheus that knows what the containers of one context use, or `off`. By
    /// default, Picket searches the cluster.
    #[arg(long, value_name = "URL")]
    prometheus: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum By {
    Service,
    Pods(Grouping),
}

fn parse_by(text: &str) -> Result<By, &'static str> {
    Ok(By::Pods(match (text, text.strip_prefix("label:")) {
        ("service", _) => return Ok(By::Service),
        ("cluster", _) => Grouping::Cluster,
        ("namespace", _) => Grouping::Namespace,
        ("workload", _) => Grouping::Workload,
        (_, Some(key)) if !key.is_empty() => Grouping::Label(key.to_owned()),
        _ => return Err("use namespace, cluster, workload, label:KEY or service"),
    }))
}

/// Runs the command.
///
/// # Errors
/// Returns an error if a file cannot be used, or if there is neither a cluster nor a bill.
pub async fn run(options: &CostOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    // Errors quote files and servers.
    let done = report(options, global).await;
    done.map_err(|error| anyhow!(printable(&format!("{error:#}"))))
}

async fn report(options: &CostOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let names_cluster =
        !options.context.is_empty() || options.kubeconfig.is_some() || options.prometheus.is_some();
    // The last demo or `picket up` may be about other clusters than the user's.
    let wiring = global
        .names_config()
        .then(|| global.load_wiring())
        .transpose()?;
    let files = match &wiring {
        Some(wiring) if options.files.is_empty() => PriceFiles::from(&wiring.config.cost),
        _ => options.files.clone(),
    };
    let mut notes = Vec::new();
    let read = match &wiring {
        _ if options.by == Some(By::Service) => Ok(Vec::new()),
        Some(wiring) if !names_cluster => {
            let read = clusters::of_mesh(wiring, &mut notes).await;
            read.context("cannot read the mesh; --context NAME needs none")
        }
        _ => read_contexts(options, &mut notes).await,
    };
    let (mut clusters, servers): (Vec<_>, Vec<_>) = match read {
        Err(error) if files.has_bill() && !names_cluster => {
            notes.push(format!("the bill is not allocated to pods: {error:#}"));
            Vec::new()
        }
        read => read?,
    }
    .into_iter()
    .unzip();
    let mut empty = Bill::for_nodes_of(clusters.iter().map(|c| &c.objects));
    let mut sources = files.read(empty.clone())?;
    // Only the bill tells the period in which to look for nodes that are gone.
    let period = sources.bill.as_ref().and_then(|bill| bill.period);
    if let Some(period) = period.filter(|_| files.can_be_read_again()) {
        for (cluster, server) in clusters.iter_mut().zip(&servers) {
            cluster.replaced = clusters::replaced_nodes(server, period, &empty, &mut notes).await;
            cluster
                .replaced
                .iter()
                .for_each(|node| empty.add_node(&node.provider_id));
        }
        if clusters.iter().any(|cluster| !cluster.replaced.is_empty()) {
            sources = files.read(empty)?;
        }
    }
    notes.append(&mut sources.notes);
    let bill = sources.bill.as_ref();
    let mut report = match options.by.as_ref() {
        Some(By::Pods(by)) => allocate(&clusters, &sources, by),
        None if !clusters.is_empty() => allocate(&clusters, &sources, &Grouping::Namespace),
        _ => Ok(CostReport::by_service(
            bill.context("--by service needs --bill FILE")?,
        )),
    }
    .map_err(anyhow::Error::msg)?;
    report.notes.append(&mut notes);
    if let Some(count @ 1..) = bill.map(|bill| bill.rows_without_cost) {
        let rows = pluralise(count as usize, "row");
        report.notes.push(format!(
            "the sums leave out {rows} without an EffectiveCost"
        ));
    }
    let jumps = bill.map(Bill::jumps).unwrap_or_default();
    if options.json {
        return print_json(&to_json(&report, bill, &jumps));
    }
    print(&report, bill, &jumps);
    Ok(())
}

async fn read_contexts(
    options: &CostOptions,
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<(ClusterState, picket_core::config::Cluster)>> {
    let mut contexts: BTreeSet<_> = options.context.iter().cloned().map(Some).collect();
    if contexts.is_empty() {
        contexts.insert(None);
    }
    let prometheus = options.prometheus.as_deref();
    ensure!(
        contexts.len() == 1 || matches!(prometheus, None | Some("off")),
        "--prometheus URL works with one context, because the pods of two may have the same name"
    );
    let mut all = Vec::new();
    for context in contexts {
        let file = options.kubeconfig.clone();
        all.push(clusters::of_context(&Kubeconfig { file, context }, prometheus, notes).await?);
    }
    Ok(all)
}

fn to_json(report: &CostReport, bill: Option<&Bill>, jumps: &[Jump]) -> Value {
    let list = |groups: &[(String, Decimal)]| -> Vec<Value> {
        let costs = groups.iter().map(|(name, cost)| (name, to_f64(*cost)));
        costs
            .map(|(name, cost)| json!({"name": name, "cost": cost}))
            .collect()
    };
    let jump = |jump: &Jump| {
        json!({"day": jump.date(), "spend": to_f64(jump.spend), "expected": to_f64(jump.expected),
            "grown": list(&jump.grown)})
    };
    let period = bill.and_then(|bill| bill.period);
    json!({
        "currency": report.currency.to_string(),
        "total": to_f64(report.total),
        "groups": list(&report.groups),
        "nodes": to_f64(report.nodes),
        "allocated": to_f64(report.allocated),
        "idle": to_f64(report.idle),
        "prices": report.basis.as_str(),
        "from": period.map(|(from, _)| from.to_rfc3339()),
        "until": period.map(|(_, until)| until.to_rfc3339()),
        "rows": bill.map(|bill| bill.rows),
        "jumps": Vec::from_iter(jumps.iter().map(jump)),
        "notes": report.notes,
    })
}

fn print(report: &CostReport, bill: Option<&Bill>, jumps: &[Jump]) {
    let groups = report.groups.iter();
    let rows = groups.map(|(name, cost)| [printable(name), format!("{:>12.2}", cost.round_dp(2))]);
    let currency = report.currency.to_string();
    let header = format!("{currency:>12}");
    table::print(
        ["NAME", &header],
        &Vec::from_iter(rows),
        "there are no costs",
    );
    let period = match bill.and_then(|bill| bill.period) {
        Some((from, until)) => format!("from {} until {}", from.to_rfc3339(), until.to_rfc3339()),
        None => format!("a month {}", report.basis),
    };
    println!(
        "\nthe total is {:.2} {currency} {period}",
        report.total.round_dp(2)
    );
    let jumps = jumps.iter().map(Jump::to_string);
    for line in jumps.chain(report.notes.iter().cloned()) {
        println!("{}", printable(&line));
    }
}
