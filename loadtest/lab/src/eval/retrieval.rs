//! `picket eval retrieval`: measures the search of the live diagnosis on a set of runbooks and
//! alerts.

use anyhow::Context as _;
use picket_core::ports::Embedder;
use picket_diagnosis::Retriever;
use picket_embedding::{BertEmbedder, CrossEncoder};
use picket_evaluation::retrieval::{
    PIPELINES, RetrievalReport, choose_pipeline, evaluate, read_documents, read_families,
    read_queries, strip_alert_name,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often the spinner moves while the documents are embedded, because there is no progress to
/// show then.
const SPINNER_INTERVAL: Duration = Duration::from_millis(200);

/// Options of the retrieval evaluation.
#[derive(Clone, Debug, clap::Args)]
pub struct RetrievalOptions {
    /// Documents as JSON Lines with id, title and text. May be compressed with xz or gzip.
    #[arg(long, value_name = "FILE")]
    documents: PathBuf,
    /// Queries as JSON Lines with query, query_no_name and rel (ids of the relevant documents).
    #[arg(long, value_name = "FILE")]
    queries: PathBuf,
    /// Remove alert names from the queries, and titles and alert names from the documents.
    #[arg(long)]
    hard: bool,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Runs every query and prints the results.
///
/// # Errors
/// Returns an error if a file cannot be read or the embedding model is missing.
pub async fn run(options: &RetrievalOptions) -> anyhow::Result<()> {
    let bar = if options.json {
        indicatif::ProgressBar::hidden()
    } else {
        indicatif::ProgressBar::new_spinner()
    };
    let (given, shown) = (options.clone(), bar.clone());
    let report = tokio::task::spawn_blocking(move || evaluate_retrieval(&given, &shown)).await?;
    bar.finish_and_clear();
    let report = report?;
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{}", format_table(&report));
    }
    Ok(())
}

fn evaluate_retrieval(
    options: &RetrievalOptions,
    bar: &indicatif::ProgressBar,
) -> anyhow::Result<RetrievalReport> {
    let questions = read_queries(&options.queries, options.hard)?;
    let mut documents = read_documents(&options.documents)?;
    if options.hard {
        documents = documents.iter().map(strip_alert_name).collect();
    }
    let embedder = Arc::new(BertEmbedder::locate_and_load()?);
    bar.set_message(format!("embedding {} documents", documents.len()));
    bar.enable_steady_tick(SPINNER_INTERVAL);
    let retriever =
        Retriever::new(documents, Some(embedder)).context("the documents cannot be indexed")?;
    bar.set_message("searching");
    let started = Instant::now();
    let clock_ms = || started.elapsed().as_secs_f64() * 1000.0;
    let progress =
        |done: usize, total: usize| bar.set_message(format!("searching, {done} of {total}"));
    Ok(evaluate(&retriever, &questions, clock_ms, progress)?)
}

/// Options of the comparison of search pipelines.
#[derive(Clone, Debug, clap::Args)]
pub struct PipelineOptions {
    /// Documents as JSON Lines with id, title, text and path. The folder in the path is the family.
    #[arg(long, value_name = "FILE")]
    documents: PathBuf,
    /// Queries as JSON Lines with query and rel. Can be repeated.
    #[arg(long, value_name = "FILE", required = true)]
    queries: Vec<PathBuf>,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Runs every query through every pipeline and prints the cross-validation.
///
/// # Errors
/// Returns an error if a file cannot be read or a model is missing.
pub fn compare_pipelines(options: &PipelineOptions) -> anyhow::Result<()> {
    let mut queries = Vec::new();
    for file in &options.queries {
        queries.extend(read_queries(file, false)?);
    }
    let documents = read_documents(&options.documents)?;
    let families = read_families(&options.documents)?;
    let embedder: Arc<dyn Embedder> = Arc::new(BertEmbedder::locate_and_load()?);
    let reranker = Arc::new(CrossEncoder::locate_and_load()?);
    let report = choose_pipeline(&documents, &families, &queries, &embedder, reranker)?;
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        return Ok(());
    }
    println!("  recall@1 of {} queries", report.queries);
    for name in PIPELINES {
        let (recall, chosen, all) = (
            report.recall_at_1[name],
            report.chosen[name],
            report.families,
        );
        println!("  {name:<20} {recall:.3}, chosen for {chosen} of {all} families");
    }
    println!("  {:<20} {:.3}", "cross-validated", report.cross_validated);
    Ok(())
}

/// Formats the report as a text table.
fn format_table(report: &RetrievalReport) -> String {
    let percent = |share: f64| format!("{:.1} %", share * 100.0);
    let rows = [
        ("right document first", percent(report.recall_at_1)),
        (
            "right document among the first five",
            percent(report.recall_at_5),
        ),
        ("mean reciprocal rank", format!("{:.3}", report.mrr)),
        ("queries", report.queries.to_string()),
        (
            "queries whose documents are missing",
            report.queries_without_document.to_string(),
        ),
        ("documents", report.documents.to_string()),
        (
            "ms per query, median",
            format!("{:.1}", report.ms_per_query_p50),
        ),
        (
            "ms per query, 95th percentile",
            format!("{:.1}", report.ms_per_query_p95),
        ),
    ];
    let misses = report.misses.iter().map(|miss| {
        let place = miss
            .position
            .map_or_else(|| "not found".to_owned(), |at| format!("at rank {at}"));
        let right: Vec<_> = miss.relevant.iter().map(ToString::to_string).collect();
        let first = miss
            .first
            .as_ref()
            .map_or_else(|| "nothing".to_owned(), ToString::to_string);
        format!("  {} {place}; first {first}\n", right.join(" or "))
    });
    rows.iter()
        .map(|(what, value)| format!("  {what:<40} {value}\n"))
        .chain(misses)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_evaluation::retrieval::MissedQuery;

    #[test]
    fn table_and_json_are_complete() {
        let miss = MissedQuery {
            query: "it is slow".into(),
            position: Some(3),
            first: Some("other".into()),
            relevant: ["right".into()].into(),
        };
        let report = RetrievalReport {
            recall_at_1: 0.917,
            recall_at_5: 0.991,
            mrr: 0.9461,
            queries: 109,
            queries_without_document: 2,
            documents: 372,
            ms_per_query_p50: 31.21,
            ms_per_query_p95: 47.5,
            misses: vec![miss],
        };
        let table = format_table(&report);
        for number in [
            "91.7 %",
            "99.1 %",
            "0.946",
            "109",
            "372",
            "31.2",
            "47.5",
            "right at rank 3; first other",
        ] {
            assert!(table.contains(number), "{number} is missing from {table}");
        }
        let json = serde_json::to_value(&report).unwrap();
        for key in [
            "recall_at_1",
            "recall_at_5",
            "mrr",
            "queries",
            "documents",
            "ms_per_query_p50",
        ] {
            assert!(json[key].is_number(), "{key} is not a number in {json}");
        }
    }
}
