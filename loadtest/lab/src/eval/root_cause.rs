//! `picket eval petshop` and `picket eval nezha`: measure root-cause ranking on public data sets.

use super::print_evaluation;
use picket_evaluation::{RootCauseReport, nezha, petshop};
use std::path::PathBuf;

/// Options of the PetShop evaluation.
#[derive(Clone, Debug, clap::Args)]
pub struct PetShopOptions {
    /// The data set: a folder, an archive, or a folder of archives.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Options of the Nezha evaluation.
#[derive(Clone, Debug, clap::Args)]
pub struct NezhaOptions {
    /// The data set: a folder, an archive, or a folder of archives.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Day to evaluate: 2022-08-22 (Online Boutique) or 2023-01-29 (Train Ticket).
    #[arg(long, value_name = "DATE")]
    day: String,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Evaluates root-cause ranking on PetShop.
///
/// # Errors
/// Returns an error if the data cannot be read.
pub async fn run_petshop(options: &PetShopOptions) -> anyhow::Result<()> {
    print_evaluation(
        options.json,
        &options.data,
        |set, progress| Ok(petshop::evaluate(set, progress)?),
        format_report,
    )
    .await
}

/// Evaluates root-cause ranking on one day of Nezha.
///
/// # Errors
/// Returns an error if the data cannot be read.
pub async fn run_nezha(options: &NezhaOptions) -> anyhow::Result<()> {
    let day = options.day.clone();
    print_evaluation(
        options.json,
        &options.data,
        move |set, progress| Ok(nezha::evaluate(set, &day, progress)?),
        format_report,
    )
    .await
}

fn format_report(report: &RootCauseReport) -> String {
    let top = |shares: [f64; 3]| shares.map(|share| format!("{:.1} %", share * 100.0));
    let rows = [
        (
            "true cause in top 1, 3, 5",
            top(report.live_ranking).join(", "),
        ),
        (
            "the same by largest z-score",
            top(report.largest_z).join(", "),
        ),
        ("cases", report.cases.to_string()),
    ];
    let rows = rows.map(|(name, value)| format!("{name:<32} {value}\n"));
    let misses = report.placed.iter().filter_map(|case| {
        let place = match case.by_live_ranking {
            Some(1) => return None,
            Some(rank) => format!("at rank {rank}"),
            None => "not among the suspects".to_owned(),
        };
        Some(format!("  {}: {} {place}\n", case.case, case.truth))
    });
    rows.into_iter().chain(misses).collect()
}
