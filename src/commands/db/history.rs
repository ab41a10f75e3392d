//! `picket db measures | audit`.

use crate::commands::{print_json, table};
use crate::roles::store::client::BusStore;
use crate::setup::wiring::Wiring;
use picket_core::config::Span;
use picket_core::ids::ServiceId;
use picket_store::{
    INTERVALS_PER_QUERY_MAX, MetricSummary, MetricSummaryQuery, RedactedAuditRecord,
    StoreClient as _, SummaryInterval, format_utc, read_all_pages,
};

#[derive(Clone, Debug, clap::Args)]
pub struct MeasuresArgs {
    /// The workload, as CLUSTER/NAMESPACE/NAME.
    #[arg(value_parser = |text: &str| ServiceId::try_from(text.to_owned()))]
    workload: ServiceId,
    /// How far to look back, such as `7d`.
    #[arg(long, default_value = "1h", value_name = "TIME")]
    since: Span,
    /// Time resolution: 1m, 10m or 1h.
    #[arg(long, default_value = "1m", value_name = "TIME", value_parser = parse_step)]
    step: SummaryInterval,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct AuditArgs {
    /// How far to look back, such as `30d`.
    #[arg(long, default_value = "14d", value_name = "TIME")]
    since: Span,
    /// Print JSON, with details and hashes.
    #[arg(long)]
    json: bool,
}

fn parse_step(text: &str) -> Result<SummaryInterval, &'static str> {
    let ms = text.parse().ok().map(|span: Span| span.ms());
    let step = SummaryInterval::ALL
        .into_iter()
        .find(|step| Some(step.ms()) == ms);
    step.ok_or("the step must be 1m, 10m or 1h")
}

pub async fn print_stored_metrics(wiring: &Wiring, args: &MeasuresArgs) -> anyhow::Result<()> {
    let measures = read_stored_metrics(wiring, args).await?;
    if args.json {
        return print_json(&measures);
    }
    let row = |measure: &MetricSummary| {
        let MetricSummary {
            series, summary, ..
        } = measure;
        let figures = [
            summary.mean(),
            summary.min,
            summary.quantile(0.95),
            summary.max,
        ];
        let [mean, min, p95, max] = figures.map(|figure| format!("{figure:.3}"));
        let count = summary.count.to_string();
        [
            series.clone(),
            format_utc(measure.at),
            count,
            mean,
            min,
            p95,
            max,
        ]
    };
    table::print(
        ["SERIES", "TIME", "COUNT", "MEAN", "MIN", "P95", "MAX"],
        &measures.iter().map(row).collect::<Vec<_>>(),
        &format!(
            "no stored metrics of {} for this period and step",
            args.workload
        ),
    );
    Ok(())
}

async fn read_stored_metrics(
    wiring: &Wiring,
    args: &MeasuresArgs,
) -> anyhow::Result<Vec<MetricSummary>> {
    let (bus, service, step) = (
        wiring.connect_bus().await?,
        args.workload.clone(),
        args.step,
    );
    let store = BusStore(&bus);
    let names = store.series(service).await?;
    let status = store.status().await?;
    let kept_ms = status.keep_measures_ms.into_iter().fold(0, i64::max);
    let first = step.interval_start(status.now.plus_ms(-args.since.ms().min(kept_ms)));
    let mut all = Vec::new();
    for series in names {
        let pages = (0..).map(|page| first.plus_ms(page * INTERVALS_PER_QUERY_MAX * step.ms()));
        for from in pages.take_while(|from| *from <= status.now) {
            let query = MetricSummaryQuery {
                service: args.workload.clone(),
                series: series.clone(),
                step,
                from,
                until: status.now,
            };
            all.extend(store.measures(query).await?);
        }
    }
    Ok(all)
}

pub async fn print_audit_records(wiring: &Wiring, args: &AuditArgs) -> anyhow::Result<()> {
    let (bus, since_ms) = (wiring.connect_bus().await?, args.since.ms());
    let store = BusStore(&bus);
    let mut all = read_all_pages(|after| store.audit(since_ms, after)).await?;
    all.sort_by_key(|copy| (copy.record.entry.at, copy.record.seq));
    if args.json {
        return print_json(&all);
    }
    let row = |RedactedAuditRecord { cluster, record }| {
        [
            format_utc(record.entry.at),
            cluster.to_string(),
            record.seq.to_string(),
            record.entry.kind,
            record.entry.subject,
        ]
    };
    table::print(
        ["TIME", "CLUSTER", "NUMBER", "EVENT", "SUBJECT"],
        &all.into_iter().map(row).collect::<Vec<_>>(),
        "no audit records in this time range",
    );
    Ok(())
}
