//! `picket eval`: measures the quality of detection, diagnosis and actions.

mod itbench;
pub mod mesh;
mod nab;
mod recordings;
mod retrieval;
mod root_cause;
pub mod scenarios;
mod week;
pub mod world;

use indicatif::ProgressBar;
use picket::process::startup::GlobalOptions;
use picket_evaluation::Dataset;
use std::path::Path;

/// Measure accuracy.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum EvalCommand {
    /// Replay faults that were recorded on real pods, and score Picket beside two baselines.
    Recordings(recordings::RecordingOptions),
    /// Count false alarms and missed outages in a generated week of ordinary services.
    Week(week::WeekOptions),
    /// Evaluate the whole pipeline on simulated clusters, in one process on virtual time.
    Scenarios(scenarios::ScenarioOptions),
    /// Evaluate root-cause ranking on PetShop: top 1, 3 and 5.
    #[command(name = "petshop")]
    PetShop(root_cause::PetShopOptions),
    /// Evaluate root-cause ranking on one day of Nezha, using only metrics.
    Nezha(root_cause::NezhaOptions),
    /// Evaluate diagnosis on ITBench, using only alerts: rank of the cause, abstentions and
    /// actions.
    #[command(name = "itbench")]
    ItBench(itbench::ItBenchOptions),
    /// Evaluate the streaming detector on the Numenta Anomaly Benchmark.
    Nab(nab::NabOptions),
    /// Evaluate runbook search with alerts as queries: recall, reciprocal rank and latency.
    Retrieval(retrieval::RetrievalOptions),
    /// Compare runbook search with and without embeddings and the reranker, by cross-validation
    /// over families of alerts.
    Pipelines(retrieval::PipelineOptions),
}

/// Runs an evaluation.
///
/// # Errors
/// Returns an error if the evaluation cannot be set up, or if an invariant was violated.
pub async fn run(command: &EvalCommand, global: &GlobalOptions) -> anyhow::Result<()> {
    match command {
        EvalCommand::Recordings(options) => recordings::run(options, global).await,
        EvalCommand::Week(options) => week::run(options).await,
        EvalCommand::Scenarios(options) => scenarios::run(options).await,
        EvalCommand::PetShop(options) => root_cause::run_petshop(options).await,
        EvalCommand::Nezha(options) => root_cause::run_nezha(options).await,
        EvalCommand::ItBench(options) => itbench::run(options).await,
        EvalCommand::Nab(options) => nab::run(options).await,
        EvalCommand::Retrieval(options) => retrieval::run(options).await,
        EvalCommand::Pipelines(options) => retrieval::compare_pipelines(options),
    }
}

/// Runs an evaluation of a data set with a progress bar, and prints its report as JSON or as text.
async fn print_evaluation<R: serde::Serialize + Send + 'static>(
    json: bool,
    data: &Path,
    evaluate: impl FnOnce(&Dataset, &dyn Fn(usize, usize)) -> anyhow::Result<R> + Send + 'static,
    format: fn(&R) -> String,
) -> anyhow::Result<()> {
    let bar = if json {
        ProgressBar::hidden()
    } else {
        ProgressBar::new(0)
    };
    let (data, shown) = (data.to_owned(), bar.clone());
    let report = tokio::task::spawn_blocking(move || {
        evaluate(&Dataset::open(&data)?, &|done: usize, total: usize| {
            shown.set_length(total as u64);
            shown.set_position(done as u64);
        })
    })
    .await?;
    bar.finish_and_clear();
    let report = report?;
    if json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{}", format(&report));
    }
    Ok(())
}
