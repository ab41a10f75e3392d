//! `picket eval`: measures the quality of detection, diagnosis and actions.

pub mod change_feed;
mod itbench;
mod nab;
mod recordings;
mod retrieval;
mod retry_budget;
mod root_cause;
pub mod scenarios;
mod week;
pub mod world;

use picket::process::startup::GlobalOptions;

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
