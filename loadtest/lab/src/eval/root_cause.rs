//! `picket eval petshop` and `picket eval nezha`: measure root-cause ranking on public data sets.

use picket_evaluation::{Dataset, DatasetError, RootCauseReport, nezha, petshop};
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
    let data = options.data.clone();
    run(options.json, move |progress| {
        petshop::evaluate(&Dataset::open(&data)?, progress)
    })
    .await
}

/// Evaluates root-cause ranking on one day of Nezha.
///
/// # Errors
/// Returns an error if the data cannot be read.
pub async fn run_nezha(options: &NezhaOptions) -> anyhow::Result<()> {
    let (data, day) = (options.data.clone(), options.day.clone());
    run(options.json, move |progress| {
        nezha::evaluate(&Dataset::open(&data)?, &day, progress)
    })
    .await
}

/// Receives how many steps are done, and how many there are.
type OnProgress = Box<dyn FnMut(usize, usize) + Send>;

async fn run(
    json: bool,
    evaluate: impl FnOnce(OnProgress) -> Result<RootCauseReport, DatasetError> + Send + 'static,
) -> anyhow::Result<()> {
    let bar = if json {
        indicatif::ProgressBar::hidden()
    } else {
        indicatif::ProgressBar::new(1)
    };
    let moved = bar.clone();
    let progress: OnProgress = Box::new(move |done, total| {
        moved.set_length(total as u64);
        moved.set_position(done as u64);
    });
    let report = tokio::task::spawn_blocking(move || evaluate(progress)).await?;
    bar.finish_and_clear();
    let report = report?;
    if json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print_report(&report);
    }
    Ok(())
}

fn print_report(report: &RootCauseReport) {
    let top = |shares: [f64; 3]| {
        shares
            .map(|share| format!("{:.1} %", share * 100.0))
            .join(", ")
    };
    println!(
        "{:<32} {}",
        "true cause in top 1, 3, 5",
        top(report.live_ranking)
    );
    println!(
        "{:<32} {}",
        "the same by largest z-score",
        top(report.largest_z)
    );
    println!("{:<32} {}", "cases", report.cases);
    for case in &report.placed {
        match case.by_live_ranking {
            Some(1) => {}
            Some(rank) => println!("  {}: {} at rank {rank}", case.case, case.truth),
            None => println!("  {}: {} not among the suspects", case.case, case.truth),
        }
    }
}
