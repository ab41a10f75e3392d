//! Replays the history of a Prometheus.

use super::engine::Replay;
use super::{Progress, ReplayOptions, alerts};
use crate::commands::advice::{
    RETRIES_MAX, RETRY_PAUSE, connect_to_cluster, connect_to_prometheus,
};
use crate::setup::prometheus::PrometheusConnection;
use anyhow::Context as _;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::{Cluster, Config, Span};
use picket_core::ports::{PortError, PortResult};
use picket_core::signal::SignalBatch;
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp, format_duration_ms};
use picket_kubernetes::Kubeconfig;
use picket_prometheus::{PastReader, Prometheus, read_past_pods, require_one_cluster};
use std::ops::Range;
use std::sync::Arc;

/// The owners of pods are read for this much time at once.
const OWNERS_MS: i64 = 3 * HOUR_MS;
/// A longer time without samples is more than a slow scrape.
const GAP_MS: i64 = 10 * 60_000;

pub async fn run(
    config: &Config,
    options: &ReplayOptions,
    mut replay: Replay,
) -> anyhow::Result<()> {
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
    let connection = Arc::new(connect(options, &cluster).await?);
    let server = Prometheus::new(connection.clone());
    let checked = require_one_cluster(&server, &cluster).await;
    checked.context("check the server that --prometheus names")?;
    let since = options.since.unwrap_or(Span::from_ms(7 * DAY_MS));
    let now = picket_adapters::clock::wall_clock();
    let start = now.plus_ms(-since.ms());
    let no_data = format!(
        "Prometheus has no metrics of workloads in the last {since}; check --since, --namespace \
         and --prometheus-matchers, and that the series have the labels namespace and pod"
    );
    let mut reader = PastReader::open(
        Prometheus::new(connection),
        replay.cluster.clone(),
        &cluster.prometheus_matchers,
        &cluster.namespaces,
        &config.detection.request_metrics,
        &picket_detection::exporters::queried_series_names(config),
        start..now,
    )
    .await?;
    let progress = Progress::new(since.ms().unsigned_abs())?;
    let (mut last, mut owners_until, mut gaps) = (start, Timestamp(0), Vec::new());
    let failed = |at: Timestamp| format!("cannot read the metrics after {}", at.to_rfc3339());
    while let Some((at, batches)) = read_next(&mut reader).await.with_context(|| failed(last))? {
        if batches.is_empty() {
            continue;
        }
        // The agent reads these batches later, so it learns of their pods in time.
        replay.feed(at, batches).await?;
        if at > owners_until {
            owners_until = at.plus_ms(OWNERS_MS).min(now);
            let period = at.plus_ms(-GAP_MS)..owners_until;
            let read = read_past_pods(&server, &replay.cluster, &cluster, period).await;
            let workloads = read.unwrap_or_else(|error| {
                let what = format!("The owners of some pods could not be read: {error}.");
                let fix = "Their workloads come from their names, so check those above.";
                replay.note(BlindSpot::new("replay_owners", what, fix));
                Vec::new()
            });
            for names in &workloads {
                replay.register(names).await?;
            }
        }
        gaps.extend((at.since_ms(last) > GAP_MS).then_some(last..at));
        last = at;
        progress.show(at.since_ms(start).unsigned_abs());
    }
    gaps.extend((now.since_ms(last) > GAP_MS).then_some(last..now));
    let (mut report, unread) = (replay.finish().await?, reader.blind_spots());
    if report.workloads.is_empty() {
        let failure = unread.iter().find(|spot| spot.kind == "prometheus_query");
        let why = failure.map_or(no_data, |spot| format!("{} {}", spot.what, spot.fix));
        anyhow::bail!("{why}");
    }
    report.notes.extend(describe_gaps(&gaps, since));
    report.notes.extend(unread);
    match alerts::read(&server, &cluster, start..now, &report).await {
        Ok(alerts) => report.alerts = Some(alerts),
        Err(error) => report.notes.push(BlindSpot::new(
            "replay_alerts",
            format!("Your own alerts could not be read: {error}."),
            "Check that the server answers a query for ALERTS.",
        )),
    }
    report.notes.push(BlindSpot::new(
        "replay_metrics_only",
        "Metrics alone do not show logs, traces, Kubernetes events, changes of configuration or \
         what a rollback would restore.",
        "An installation also reads the cluster, so it finds more problems, causes and repairs.",
    ));
    report.notes.push(BlindSpot::new(
        "replay_learning",
        "The replay learns what is usual as it goes, so habitual spikes may count as harm at first.",
        "An installation begins by reading the week before.",
    ));
    progress.bar.finish_and_clear();
    if options.json {
        return crate::commands::print_json(&report.to_json());
    }
    report.print();
    Ok(())
}

/// One dropped connection must not cost the minutes that the replay has run.
async fn read_next(
    reader: &mut PastReader<Arc<PrometheusConnection>>,
) -> PortResult<Option<(Timestamp, Vec<SignalBatch>)>> {
    for _ in 0..RETRIES_MAX {
        match reader.next().await {
            Err(PortError::Unavailable { .. }) => {
                tokio::time::sleep(RETRY_PAUSE.mul_f64(0.5 + rand::random::<f64>())).await;
            }
            read => return read,
        }
    }
    reader.next().await
}

async fn connect(
    options: &ReplayOptions,
    cluster: &Cluster,
) -> anyhow::Result<PrometheusConnection> {
    let url = options.prometheus.as_deref();
    anyhow::ensure!(
        url.is_none_or(|url| url.contains("://")),
        "--prometheus: invalid URL: it must begin with http:// or https://"
    );
    let access = Kubeconfig {
        file: options.kubeconfig.clone(),
        context: options.context.clone(),
    };
    connect_to_prometheus(cluster, connect_to_cluster(url, access).await?).await
}

fn describe_gaps(gaps: &[Range<Timestamp>], since: Span) -> Option<BlindSpot> {
    let length_ms = |gap: &Range<Timestamp>| gap.end.since_ms(gap.start);
    let longest = gaps.iter().max_by_key(|gap| length_ms(gap))?;
    let what = format!(
        "Prometheus gave no metrics for {} of the last {since}. The longest gap is from {} to {}.",
        format_duration_ms(gaps.iter().map(length_ms).sum()),
        longest.start.to_rfc3339(),
        longest.end.to_rfc3339(),
    );
    let fix = "Nothing is known about that time; check the server's retention.";
    Some(BlindSpot::new("replay_gaps", what, fix))
}
